//! Inspects a container for its start time, exit status and last log lines. Each inspection costs a call, so it runs
//! only when the container list shows a change.

use std::time::Duration;

use bollard::models::{ContainerInspectResponse, ContainerStateStatusEnum, HealthStatusEnum};
use bollard::query_parameters::InspectContainerOptions;
use host_proto::report::{HealthState, latest_oom_kills};
use host_proto::trim::failure_excerpt;
use reconcile::{Container, ContainerState, Details, StepError};

use super::Engine;
use super::errors::with_timeout;
use super::lifecycle::{Exit, Lifecycle};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of log lines that a failed container's excerpt is taken from.
const LAST_LINES: usize = 200;
/// Maximum length of each line, in characters.
const MAX_LINE_CHARS: usize = 500;

impl Engine {
    /// Inspects a container. Returns its details, its health if it is running, and its image reference. Reads its last
    /// log lines if it failed. `before` is its previous inspection.
    pub(crate) async fn details(
        &self,
        container: &Container,
        before: Option<&Details>,
    ) -> Result<(Details, Option<HealthState>, String), StepError> {
        let call = self.docker.inspect_container(&container.id, None::<InspectContainerOptions>);
        let found = with_timeout(TIMEOUT, "inspect", call).await?;
        let live_health = health_if_running(&found);
        let reference = found.config.as_ref().and_then(|it| it.image.clone()).unwrap_or_default();
        let completed = self.track_completion(&container.id, &found).await?;
        let warning = self.warnings().get(&container.id).cloned();
        let is_limited = found.host_config.as_ref().is_some_and(|it| it.memory > Some(0));
        let mut details = Details { completed, warning, ..details(found) };
        if is_limited || details.oom_killed || details.restarts > 0 {
            let lifecycle = self.lifecycle(&container.id).await.unwrap_or_default();
            add_history(&mut details, &lifecycle, before);
        }
        if failed(container, &details) {
            let lines = self
                .last_lines(&container.id, LAST_LINES)
                .await
                .unwrap_or_else(|| before.map(|it| it.last_log_lines.clone()).unwrap_or_default());
            details.last_log_lines = failure_excerpt(lines)
                .iter()
                .map(|line| line.chars().take(MAX_LINE_CHARS).collect())
                .collect();
        }
        Ok((details, live_health, reference))
    }
}

/// Adds what the engine clears when it restarts a container: its last exit, which tells a crash from a planned exit, and
/// its OOM kills.
fn add_history(details: &mut Details, lifecycle: &Lifecycle, before: Option<&Details>) {
    let earlier_kills = before.into_iter().flat_map(|it| it.oom_kills.clone());
    details.oom_kills = latest_oom_kills(earlier_kills.chain(lifecycle.oom_kills()));
    let remembered = before.map(|it| Exit { code: it.exit_code, is_out_of_memory: it.oom_killed });
    let has_exited = details.restarts > 0 || details.exit_code.is_some();
    let exit = lifecycle.last_exit().or(remembered).filter(|_| has_exited);
    details.exit_code = details.exit_code.or(exit.and_then(|it| it.code));
    details.oom_killed = exit.is_some_and(|it| it.is_out_of_memory);
}

/// Returns the health of a running container.
fn health_if_running(found: &ContainerInspectResponse) -> Option<HealthState> {
    let state = found.state.as_ref()?;
    let is_running = state.status == Some(ContainerStateStatusEnum::RUNNING);
    let status = state.health.as_ref().and_then(|health| health.status);
    let health = match status {
        Some(HealthStatusEnum::STARTING) => HealthState::Starting,
        Some(HealthStatusEnum::HEALTHY) => HealthState::Healthy,
        Some(HealthStatusEnum::UNHEALTHY) => HealthState::Unhealthy,
        Some(HealthStatusEnum::NONE | HealthStatusEnum::EMPTY) | None => HealthState::None,
    };
    is_running.then_some(health)
}

fn failed(container: &Container, details: &Details) -> bool {
    let ended = matches!(
        container.state,
        ContainerState::Exited | ContainerState::Restarting | ContainerState::Dead | ContainerState::Created
    );
    let abnormal =
        details.exit_code.is_some_and(|code| code != 0) || details.error.is_some() || details.oom_killed;
    (ended && abnormal) || details.restarts > 0 || container.health == HealthState::Unhealthy
}

fn details(found: ContainerInspectResponse) -> Details {
    let state = found.state.unwrap_or_default();
    let is_zero_time = |time: &String| time.starts_with("0001-");
    // The engine reports a restarting container as running even between attempts.
    let running = state.running.unwrap_or_default() && !state.restarting.unwrap_or_default();
    let check = state.health.filter(|it| it.status != Some(HealthStatusEnum::HEALTHY)).and_then(|health| {
        let last = health.log?.pop()?;
        let output = last.output.unwrap_or_default();
        let failed = last.exit_code.is_some_and(|code| code != 0);
        failed.then(|| format!("health check: {}", output.trim()))
    });
    Details {
        started_at: state.started_at.filter(|time| !is_zero_time(time)),
        exit_code: state.exit_code.filter(|_| !running),
        completed: false,
        oom_killed: state.oom_killed.unwrap_or_default(),
        oom_kills: Vec::new(),
        layer_databases: Vec::new(),
        layer_uploads: Vec::new(),
        error: state.error.filter(|error| !error.is_empty()).or(check),
        restarts: found.restart_count.and_then(|count| u64::try_from(count).ok()).unwrap_or_default(),
        pid: state.pid.and_then(|pid| u32::try_from(pid).ok()).filter(|pid| *pid != 0),
        last_log_lines: Vec::new(),
        resolved_image: None,
        warning: None,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_healthy_container_shows_no_earlier_health_check_error() {
        let error = |status: &str| {
            let health = serde_json::json!({"Status": status, "Log": [{"ExitCode": -1, "Output": "engine restarted"}]});
            super::details(serde_json::from_value(serde_json::json!({"State": {"Health": health}})).unwrap())
                .error
        };
        assert_eq!(error("healthy"), None);
        assert_eq!(error("unhealthy").as_deref(), Some("health check: engine restarted"));
    }
}
