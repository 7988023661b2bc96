//! Client methods for labels, ephemeral agents and saved views.

use reqwest::Method;

use super::{Client, ClientError, path_part};
use crate::agents::{ForgetAgents, ForgottenAgents};
use crate::labels::{LabelChange, LabelOutcome, Labels};
use crate::tokens::{AgentTokenList, CreatedToken, NewAgentToken};
use crate::views::{NewView, View, ViewList};

impl Client {
    /// `PUT /agents/{uid}/labels`.
    pub async fn set_labels(&self, uid: &str, labels: &Labels) -> Result<Labels, ClientError> {
        self.send(Method::PUT, &format!("/agents/{}/labels", path_part(uid)), Some(labels)).await
    }

    /// `POST /labels`.
    pub async fn change_labels(&self, change: &LabelChange) -> Result<LabelOutcome, ClientError> {
        self.send(Method::POST, "/labels", Some(change)).await
    }

    /// `GET /tokens`, including the settings that each token applies to its agents.
    pub async fn agent_tokens(&self) -> Result<AgentTokenList, ClientError> {
        self.get("/tokens").await
    }

    /// `POST /tokens`, with labels or an expiry for the token's agents.
    pub async fn create_agent_token(&self, token: &NewAgentToken) -> Result<CreatedToken, ClientError> {
        self.send(Method::POST, "/tokens", Some(token)).await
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
        self.delete(&format!("/views/{}", path_part(id))).await
    }
}
