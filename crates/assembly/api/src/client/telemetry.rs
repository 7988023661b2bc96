//! Client methods for staged rollouts and Collector pipelines.

use reqwest::Method;

use super::{Client, ClientError, path_part};
use crate::assignments::{Assignment, RolloutTimeline, StagedAssignment, StagedPatch, StagedRevision};
use crate::telemetry::PipelineGraph;

impl Client {
    /// `POST /assignments`, with a strategy.
    pub async fn create_staged_assignment(&self, new: &StagedAssignment) -> Result<Assignment, ClientError> {
        self.send(Method::POST, "/assignments", Some(new)).await
    }

    /// `PATCH /assignments/{id}`, with a strategy.
    pub async fn change_staged_assignment(
        &self,
        id: &str,
        if_match: Option<&str>,
        patch: &StagedPatch,
    ) -> Result<Assignment, ClientError> {
        let path = format!("/assignments/{}", path_part(id));
        self.exchange((Method::PATCH, &path), if_match, Some(patch)).await.map(|response| response.value)
    }

    /// `POST /assignments/{id}/revision`, with a strategy.
    pub async fn set_staged_revision(
        &self,
        id: &str,
        set: &StagedRevision,
    ) -> Result<Assignment, ClientError> {
        self.send(Method::POST, &format!("/assignments/{}/revision", path_part(id)), Some(set)).await
    }

    /// `POST /assignments/{id}/approve`.
    pub async fn approve_stage(&self, id: &str, if_match: Option<&str>) -> Result<Assignment, ClientError> {
        let path = format!("/assignments/{}/approve", path_part(id));
        self.exchange((Method::POST, &path), if_match, None::<&()>).await.map(|response| response.value)
    }

    /// `GET /assignments/{id}/timeline`.
    pub async fn rollout_timeline(&self, id: &str) -> Result<RolloutTimeline, ClientError> {
        self.get(&format!("/assignments/{}/timeline", path_part(id))).await
    }

    /// `GET /agents/{uid}/pipelines`.
    pub async fn agent_pipelines(&self, uid: &str) -> Result<PipelineGraph, ClientError> {
        self.get(&format!("/agents/{}/pipelines", path_part(uid))).await
    }
}
