//! Infers whether a service without `restart` is a server or a job. Its history decides whether exit code 0 counts as
//! completion.

use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::{Restart, ServiceSpec};

/// Keeps `Restart::Always` for a service that has it and has not failed. Releases from older versions all use it, and
/// deploying the same files must not replace their containers.
pub(super) fn keep_restarting(current: Option<&Release>, has_failed: bool, spec: &mut ServiceSpec) {
    let was_always = current.is_some_and(|it| it.spec.container.restart == Restart::Always);
    if was_always && !has_failed && spec.container.restart == Restart::UnlessCompleted {
        spec.container.restart = Restart::Always;
    }
}

/// Whether a release must keep running because the replicas that it replaces do.
pub(super) fn replaces_running(
    snapshot: &ProjectSnapshot,
    service: &Service,
    current: Option<&Release>,
    next: &Release,
) -> bool {
    match current.filter(|it| it.container_hash == next.container_hash) {
        Some(same) => same.spec.update.replaces_running,
        None => {
            next.spec.container.restart == Restart::UnlessCompleted
                && snapshot.replicas_of(&service.id).any(scheduler::readiness::takes_traffic)
        }
    }
}
