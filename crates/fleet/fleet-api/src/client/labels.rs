//! Client methods for labels, forgetting agents and saved views.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::agents::{ForgetAgents, ForgottenAgents};
use crate::impact::Impact;
use crate::labels::{LabelChange, LabelOutcome};
use crate::views::{NewView, View, ViewList};

impl Client {
    /// `POST /labels`.
    pub async fn change_labels(&self, change: &LabelChange) -> Result<LabelOutcome, ClientError> {
        self.send(Method::POST, "/labels", Some(change)).await
    }

    /// `POST /labels/preview`.
    pub async fn preview_labels(&self, change: &LabelChange) -> Result<Impact, ClientError> {
        self.send(Method::POST, "/labels/preview", Some(change)).await
    }

    /// `POST /agents/forget`.
    pub async fn forget_agents(&self, request: &ForgetAgents) -> Result<ForgottenAgents, ClientError> {
        self.send(Method::POST, "/agents/forget", Some(request)).await
    }

    /// `GET /views`.
    pub async fn views(&self) -> Result<ViewList, ClientError> {
        self.get("/views").await
    }

    /// `POST /views`.
    pub async fn create_view(&self, view: &NewView) -> Result<View, ClientError> {
        self.send(Method::POST, "/views", Some(view)).await
    }

    /// `DELETE /views/{id}`.
    pub async fn delete_view(&self, id: &str) -> Result<(), ClientError> {
        self.delete(&format!("/views/{}", percent_encode(id))).await
    }
}
