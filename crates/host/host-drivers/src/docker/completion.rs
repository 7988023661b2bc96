//! Implements the restart policy `UnlessCompleted`. A stopped server often exits with 0, like a finished job, so the
//! engine's event log is used to distinguish them. That log is short and is lost when the engine restarts, so the
//! result is stored in the container's restart policy: `on-failure` while it runs, and `no` once it has completed.
//! Without evidence, a container counts as not completed: rerunning a job matches `docker compose up`, while leaving a
//! server down is an outage.

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::models::{
    ContainerInspectResponse, ContainerStateStatusEnum as Status, ContainerUpdateBody, EventMessage,
    RestartPolicy, RestartPolicyNameEnum as Policy,
};
use bollard::query_parameters::EventsOptions;
use futures_util::TryStreamExt as _;
use reconcile::StepError;

use super::errors::with_timeout;
use super::{Engine, labels};

const TIMEOUT: Duration = Duration::from_secs(10);

impl Engine {
    /// Whether a container has completed. Updates its restart policy to match.
    pub(super) async fn track_completion(
        &self,
        id: &str,
        found: &ContainerInspectResponse,
    ) -> Result<bool, StepError> {
        let container_labels = found.config.as_ref().and_then(|it| it.labels.as_ref());
        let state = found
            .state
            .as_ref()
            .filter(|_| container_labels.is_some_and(|it| it.contains_key(labels::UNLESS_COMPLETED)));
        let Some(state) = state else { return Ok(false) };
        let policy = found.host_config.as_ref().and_then(|it| it.restart_policy.as_ref()?.name);
        let desired_policy = match (state.status, state.exit_code) {
            (Some(Status::EXITED), Some(0)) => {
                let actions =
                    |events: Vec<EventMessage>| Vec::from_iter(events.into_iter().filter_map(|it| it.action));
                let completed =
                    policy == Some(Policy::NO) || exited_by_itself(&actions(self.lifecycle(id).await?));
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

    /// Returns the code of a container's last exit. The engine clears it when it restarts the container.
    pub(super) async fn last_exit_code(&self, id: &str) -> Option<i64> {
        let events = self.lifecycle(id).await.ok()?;
        events.into_iter().rev().find_map(|it| it.actor?.attributes?.get("exitCode")?.parse().ok())
    }

    /// Returns the container's start, kill, stop and die events that are still in the engine's event log, oldest first.
    async fn lifecycle(&self, id: &str) -> Result<Vec<EventMessage>, StepError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let actions = ["start", "kill", "stop", "die"].map(str::to_owned).to_vec();
        let options = EventsOptions {
            since: Some("1".to_owned()),
            until: Some(format!("{}.{:09}", now.as_secs(), now.subsec_nanos())),
            filters: Some(HashMap::from([
                ("container".to_owned(), vec![id.to_owned()]),
                ("event".to_owned(), actions),
            ])),
        };
        with_timeout(TIMEOUT, "list events", self.docker.events(Some(options)).try_collect()).await
    }
}

/// Whether the only event since the last start is `die`.
fn exited_by_itself(actions: &[String]) -> bool {
    actions.iter().rev().take_while(|it| *it != "start").eq(["die"])
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_an_exit_that_no_signal_caused_is_a_completion() {
        for (log, expected) in [
            ("start die", true),
            ("die", true),
            ("start kill die stop start die", true),
            ("start kill die", false),
            ("die stop", false),
            ("start die start", false),
            ("", false),
        ] {
            let actions: Vec<_> = log.split_whitespace().map(str::to_owned).collect();
            assert_eq!(super::exited_by_itself(&actions), expected, "{log}");
        }
    }
}
