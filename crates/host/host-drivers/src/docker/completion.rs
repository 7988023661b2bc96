//! Tells a finished job from a stopped server, which often exits with 0 too. The evidence is short-lived, so the result
//! is stored. `UnlessCompleted`, which the engine lacks, stores it in the container's restart policy: `on-failure` while
//! it runs, and `no` once it has completed. The engine's own policies must stay as they are, and use a marker.
//! Without evidence, a container that has run counts as not completed: rerunning a job matches `docker compose up`,
//! while leaving a server down is an outage.

use std::time::Duration;

use bollard::models::{
    ContainerInspectResponse, ContainerState, ContainerStateStatusEnum as Status, ContainerUpdateBody,
    RestartPolicy, RestartPolicyNameEnum as Policy,
};
use reconcile::StepError;

use super::errors::with_timeout;
use super::markers::Marker;
use super::{Engine, labels};

const TIMEOUT: Duration = Duration::from_secs(10);

impl Engine {
    /// Whether a container has completed. Stores the answer.
    pub(super) async fn track_completion(
        &self,
        id: &str,
        found: &ContainerInspectResponse,
    ) -> Result<bool, StepError> {
        let container_labels = found.config.as_ref().and_then(|it| it.labels.as_ref());
        let Some(state) = &found.state else { return Ok(false) };
        let policy = found.host_config.as_ref().and_then(|it| it.restart_policy.as_ref()?.name);
        if container_labels.is_some_and(|it| it.contains_key(labels::UNLESS_COMPLETED)) {
            self.track_in_policy(id, state, policy).await
        } else if matches!(policy, Some(Policy::NO | Policy::ON_FAILURE)) {
            self.track_in_marker(id, state).await
        } else {
            Ok(false)
        }
    }

    async fn track_in_marker(&self, id: &str, state: &ContainerState) -> Result<bool, StepError> {
        let marker = Marker::Unfinished(id);
        let completed = match (state.status, state.exit_code) {
            (Some(Status::EXITED), Some(0)) => {
                self.lifecycle(id).await?.exited_by_itself().unwrap_or_else(|| !self.markers.has(marker))
            }
            (Some(Status::RUNNING | Status::RESTARTING), _) => false,
            _ => return Ok(false),
        };
        self.markers.set(marker, !completed);
        Ok(completed)
    }

    async fn track_in_policy(
        &self,
        id: &str,
        state: &ContainerState,
        policy: Option<Policy>,
    ) -> Result<bool, StepError> {
        let desired_policy = match (state.status, state.exit_code) {
            (Some(Status::EXITED), Some(0)) => {
                let completed =
                    policy == Some(Policy::NO) || self.lifecycle(id).await?.exited_by_itself() == Some(true);
                if completed { Policy::NO } else { Policy::ON_FAILURE }
            }
            // It was stopped on purpose. With `on-failure`, the engine would start it at the next boot.
            (Some(Status::EXITED), _) => Policy::UNLESS_STOPPED,
            (Some(Status::RUNNING | Status::RESTARTING), _) => Policy::ON_FAILURE,
            _ => return Ok(false),
        };
        if policy != Some(desired_policy) {
            let restart_policy =
                Some(RestartPolicy { name: Some(desired_policy), maximum_retry_count: None });
            let call = self
                .docker
                .update_container(id, ContainerUpdateBody { restart_policy, ..Default::default() });
            with_timeout(TIMEOUT, "set restart policy", call).await?;
        }
        Ok(desired_policy == Policy::NO)
    }
}
