//! A service without `restart` may be a server or a job. What it has been so far decides whether exit code 0 completes it.

use model::hosting::{ProjectWorld, Release, Service};
use model::service::{Restart, ServiceSpec};

/// A service that is always restarted and has not failed stays so. Releases of older versions are all like that, and the
/// same files must not replace their containers.
pub(super) fn keep_restarting(current: Option<&Release>, has_failed: bool, spec: &mut ServiceSpec) {
    let was_always = current.is_some_and(|it| it.spec.container.restart == Restart::Always);
    if was_always && !has_failed && spec.container.restart == Restart::UnlessCompleted {
        spec.container.restart = Restart::Always;
    }
}

/// Whether a release must keep running because the replicas that it replaces do.
pub(super) fn replaces_running(
    world: &ProjectWorld,
    service: &Service,
    current: Option<&Release>,
    next: &Release,
) -> bool {
    match current.filter(|it| it.container_hash == next.container_hash) {
        Some(same) => same.spec.update.replaces_running,
        None => {
            next.spec.container.restart == Restart::UnlessCompleted
                && world.replicas_of(&service.id).any(scheduler::judge::takes_traffic)
        }
    }
}
