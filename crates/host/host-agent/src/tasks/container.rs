//! Runs the container of a job. The reconciler creates and removes it; this starts it, at most once, and waits.

use std::time::Duration;

use host_drivers::docker::job::{JobContainer, is_transient};
use host_proto::DesiredState;
use host_proto::id::ReplicaId;
use host_proto::task::{Outcome, Status};
use reconcile::Action;

use super::Task;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long the reconciler gets to finish the container's networks.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(task: &Task, replica: &ReplicaId) -> Outcome {
    // A job that ended while the agent was down has its own outcome, even if its timeout has passed since.
    let ended = match task.resumed {
        true => find(task, replica).await.is_some_and(|it| it.exit_code.is_some()),
        false => false,
    };
    let outcome = if ended {
        Ok(supervise(task, replica).await)
    } else {
        task.run_with_limits(supervise(task, replica)).await
    };
    let container = find(task, replica).await;
    if let (Err(_), Some(container)) = (&outcome, &container) {
        let _ = apply(task, Action::Stop { container: container.id.clone(), grace_ms: None }).await;
        copy_output(task, container).await;
    }
    for name in container.into_iter().flat_map(|it| it.anonymous_volumes) {
        tokio::spawn(delete_when_unused(task.engine().await, name));
    }
    outcome.unwrap_or_else(|stopped| stopped)
}

async fn supervise(task: &Task, replica: &ReplicaId) -> Outcome {
    let marker = task.directory.join("container");
    let mut snapshot = task.context.snapshot.clone();
    drop(tokio::time::timeout(SETTLE_TIMEOUT, snapshot.wait_for(|it| !it.in_progress)).await);
    loop {
        // If the container was deleted, the reconciler has created another one, which must not run the job again.
        let started = std::fs::read_to_string(&marker).ok();
        let same = |it: &JobContainer| started.as_ref().is_none_or(|id| *id == it.id);
        let Some(container) = find(task, replica).await.filter(same) else {
            return Outcome::new(Status::Lost, "its container was removed before the result was known");
        };
        if container.is_new {
            if let Err(error) = crate::atomic::replace(&marker, &[container.id.as_bytes()]) {
                return Outcome::failed(format!("{}: {error}", marker.display()));
            }
            match apply(task, Action::Start { container: container.id.clone() }).await {
                Err(error) if !is_transient(&error) => return Outcome::failed(error.text),
                Ok(()) | Err(_) => {}
            }
        }
        // After the exit this reads once more, because following can miss the last lines.
        let followed = copy_output(task, &container).await;
        match container.exit_code {
            Some(0) => return Outcome { exit_code: Some(0), ..Outcome::default() },
            Some(code) => {
                let oom = if container.oom_killed { " after exceeding its memory limit" } else { "" };
                return Outcome {
                    exit_code: Some(code),
                    ..Outcome::failed(format!("it exited with code {code}{oom}"))
                };
            }
            None => tokio::time::sleep(if followed { RETRY_INTERVAL / 10 } else { RETRY_INTERVAL }).await,
        }
    }
}

/// Copies the output that the log does not have yet, until the container stops. Returns whether following the output
/// succeeded.
async fn copy_output(task: &Task, container: &JobContainer) -> bool {
    let mut skip = usize::try_from(task.log.size()).unwrap_or(usize::MAX);
    let copy = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes);
        task.log.write(text.get(skip..).unwrap_or_default());
        skip = skip.saturating_sub(text.len());
    };
    task.engine().await.follow_output(&container.id, copy).await.is_ok()
}

/// Retries until the engine responds, because an error does not mean that the container is gone.
pub(super) async fn find(task: &Task, replica: &ReplicaId) -> Option<JobContainer> {
    loop {
        match task.engine().await.job_container(replica).await {
            Ok(found) => return found,
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}

pub(super) async fn apply(task: &Task, action: Action) -> Result<(), reconcile::StepError> {
    task.engine().await.apply(&action, &DesiredState::empty("", 0)).await
}

/// Removing a container keeps its anonymous volumes, and a job would leave one behind on every run. The engine refuses
/// this until the container is gone.
pub(super) async fn delete_when_unused(engine: std::sync::Arc<host_drivers::docker::Engine>, name: String) {
    let action = Action::DeleteVolume { name };
    for delay in backoff::Exponential::seconds(1, 2_048).delays(12) {
        tokio::time::sleep(delay).await;
        if engine.apply(&action, &DesiredState::empty("", 0)).await.is_ok() {
            return;
        }
    }
}
