//! The restart policy `UnlessCompleted`. A server that is stopped often exits with 0, like a job that has finished, so the
//! engine's event log tells the two apart. That log is short and ends with the engine, so the container's own restart
//! policy records the answer: `on-failure` while it runs, and `no` once it has completed. Without evidence a container has
//! not completed: running a job again is what `docker compose up` does, while leaving a server down is an outage.

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::models::{
    ContainerInspectResponse, ContainerStateStatusEnum as Status, ContainerUpdateBody, RestartPolicy,
    RestartPolicyNameEnum as Policy,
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
        let own_labels = found.config.as_ref().and_then(|it| it.labels.as_ref());
        let state = found
            .state
            .as_ref()
            .filter(|_| own_labels.is_some_and(|it| it.contains_key(labels::UNLESS_COMPLETED)));
        let Some(state) = state else { return Ok(false) };
        let policy = found.host_config.as_ref().and_then(|it| it.restart_policy.as_ref()?.name);
        let wanted = match (state.status, state.exit_code) {
            (Some(Status::EXITED), Some(0)) => {
                let completed = policy == Some(Policy::NO) || exited_by_itself(&self.lifecycle(id).await?);
                if completed { Policy::NO } else { Policy::ON_FAILURE }
            }
            // It was stopped on purpose. With `on-failure`, the engine would start it at the next boot.
            (Some(Status::EXITED), _) => Policy::UNLESS_STOPPED,
            (Some(Status::RUNNING | Status::RESTARTING), _) => Policy::ON_FAILURE,
            _ => return Ok(false),
        };
        if policy != Some(wanted) {
            let restart_policy = Some(RestartPolicy { name: Some(wanted), maximum_retry_count: None });
            let call = self
                .docker
                .update_container(id, ContainerUpdateBody { restart_policy, ..Default::default() });
            with_timeout(TIMEOUT, "set restart policy", call).await?;
        }
        Ok(wanted == Policy::NO)
    }

    /// The starts, stops and exits of a container that the engine still remembers, oldest first.
    async fn lifecycle(&self, id: &str) -> Result<Vec<String>, StepError> {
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
        let events = self.docker.events(Some(options)).map_ok(|it| it.action.unwrap_or_default());
        with_timeout(TIMEOUT, "list events", events.try_collect()).await
    }
}

/// Whether nothing but an exit follows the last start.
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
