//! Client methods for assignments, rollouts and overrides.

use api_base::client::{percent_encode, with_query};
use api_base::{ClientError, TaggedResponse};
use reqwest::Method;

use super::Client;
use crate::assignments::{
    AssignedPage, AssignedQuery, Assignment, AssignmentPage, AssignmentPatch, AssignmentQuery, NewAssignment,
    NewOverride, Override, Preview, PreviewRequest, Reason, Retry, RolloutPolicy, SetRevision,
};
use crate::impact::Impact;
use crate::layers::RenderedConfig;

fn path(id: &str) -> String {
    format!("/assignments/{}", percent_encode(id))
}

impl Client {
    /// `GET /assignments`.
    pub async fn assignments(&self, query: &AssignmentQuery) -> Result<AssignmentPage, ClientError> {
        let AssignmentQuery { config, state, limit, cursor } = query.clone();
        let limit = limit.map(|limit| limit.to_string());
        let parameters = [("config", config), ("state", state), ("limit", limit), ("cursor", cursor)];
        self.get(&with_query("/assignments", &parameters)).await
    }

    /// `GET /assignments/{id}`.
    pub async fn assignment_status(&self, id: &str) -> Result<Assignment, ClientError> {
        self.get(&path(id)).await
    }

    /// `POST /assignments`.
    pub async fn create_assignment(&self, new: &NewAssignment) -> Result<Assignment, ClientError> {
        self.send(Method::POST, "/assignments", Some(new)).await
    }

    /// `GET /assignments/{id}`.
    pub async fn assignment(&self, id: &str) -> Result<TaggedResponse<Assignment>, ClientError> {
        self.exchange((Method::GET, &path(id)), None, None::<&()>).await
    }

    /// `PATCH /assignments/{id}`.
    pub async fn change_assignment(
        &self,
        id: &str,
        if_match: Option<&str>,
        patch: &AssignmentPatch,
    ) -> Result<Assignment, ClientError> {
        self.exchange((Method::PATCH, &path(id)), if_match, Some(patch)).await.map(|response| response.value)
    }

    /// `POST /assignments/{id}/revision`.
    pub async fn set_revision(
        &self,
        id: &str,
        if_match: Option<&str>,
        set: &SetRevision,
    ) -> Result<Assignment, ClientError> {
        let path = path(id) + "/revision";
        self.exchange((Method::POST, &path), if_match, Some(set)).await.map(|response| response.value)
    }

    /// `POST /assignments/{id}/retry`.
    pub async fn retry_assignment(&self, id: &str, retry: &Retry) -> Result<Assignment, ClientError> {
        self.send(Method::POST, &(path(id) + "/retry"), Some(retry)).await
    }

    /// `POST /assignments/{id}/pause`.
    pub async fn pause_assignment(
        &self,
        id: &str,
        reason: Option<String>,
    ) -> Result<Assignment, ClientError> {
        self.send(Method::POST, &(path(id) + "/pause"), Some(&Reason { reason })).await
    }

    /// `POST /assignments/{id}/resume`.
    pub async fn resume_assignment(&self, id: &str) -> Result<Assignment, ClientError> {
        self.send(Method::POST, &(path(id) + "/resume"), None::<&()>).await
    }

    /// `GET /rollout-policy`.
    pub async fn rollout_policy(&self) -> Result<RolloutPolicy, ClientError> {
        self.get("/rollout-policy").await
    }

    /// `PUT /rollout-policy`.
    pub async fn set_rollout_policy(&self, policy: &RolloutPolicy) -> Result<RolloutPolicy, ClientError> {
        self.send(Method::PUT, "/rollout-policy", Some(policy)).await
    }

    /// `POST /assignments/{id}/abort`.
    pub async fn abort_assignment(
        &self,
        id: &str,
        reason: Option<String>,
    ) -> Result<Assignment, ClientError> {
        self.send(Method::POST, &(path(id) + "/abort"), Some(&Reason { reason })).await
    }

    /// `DELETE /assignments/{id}`.
    pub async fn delete_assignment(
        &self,
        id: &str,
        if_match: Option<&str>,
        clear: bool,
    ) -> Result<(), ClientError> {
        let path = format!("{}?clear={clear}", path(id));
        self.exchange::<(), serde_json::Value>((Method::DELETE, &path), if_match, None).await.map(drop)
    }

    /// `GET /assignments/{id}/agents`.
    pub async fn assigned_agents(
        &self,
        id: &str,
        query: &AssignedQuery,
    ) -> Result<AssignedPage, ClientError> {
        let AssignedQuery { state, limit, cursor } = query.clone();
        let limit = limit.map(|limit| limit.to_string());
        let path = path(id) + "/agents";
        self.get(&with_query(&path, &[("state", state), ("limit", limit), ("cursor", cursor)])).await
    }

    /// `POST /assignments/preview`.
    pub async fn preview(&self, request: &PreviewRequest) -> Result<Preview, ClientError> {
        self.send(Method::POST, "/assignments/preview", Some(request)).await
    }

    /// `GET /agents/{uid}/config/rendered`.
    pub async fn rendered_config(&self, uid: &str) -> Result<RenderedConfig, ClientError> {
        self.get(&format!("/agents/{}/config/rendered", percent_encode(uid))).await
    }

    /// `GET /assignments/{id}/clear-preview`.
    pub async fn preview_clear(&self, id: &str) -> Result<Impact, ClientError> {
        self.get(&(path(id) + "/clear-preview")).await
    }

    /// `GET /assignments/{id}/delete-preview`.
    pub async fn preview_delete(&self, id: &str) -> Result<Impact, ClientError> {
        self.get(&(path(id) + "/delete-preview")).await
    }

    /// `GET /agents/{uid}/config/unpin-preview`.
    pub async fn preview_unpin(&self, uid: &str) -> Result<Impact, ClientError> {
        self.get(&format!("/agents/{}/config/unpin-preview", percent_encode(uid))).await
    }

    /// `POST /agents/{uid}/config/preview`.
    pub async fn preview_pin(&self, uid: &str, pin: &NewOverride) -> Result<Impact, ClientError> {
        self.send(Method::POST, &format!("/agents/{}/config/preview", percent_encode(uid)), Some(pin)).await
    }

    /// `PUT /agents/{uid}/config`.
    pub async fn pin_agent(&self, uid: &str, pin: &NewOverride) -> Result<Override, ClientError> {
        self.send(Method::PUT, &format!("/agents/{}/config", percent_encode(uid)), Some(pin)).await
    }

    /// `DELETE /agents/{uid}/config`.
    pub async fn unpin_agent(&self, uid: &str) -> Result<(), ClientError> {
        self.delete(&format!("/agents/{}/config", percent_encode(uid))).await
    }
}
