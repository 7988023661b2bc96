//! The deadline for waits that have none of their own, such as for a dependency that stays unhealthy, an old replica that
//! is never removed, or a free address.

use std::time::Duration;

use hosting_model::hosting::{Deployment, DeploymentState, FailureNote, Phase, Replica};
use model::RunningTime;

use super::{Step, Updater, removal};
use crate::adoption::{self, Progress};
use crate::data_steps::reverted_to;
use crate::decide::FoundFailure;
use crate::host_view::Presence;
use crate::verdict::limits;

impl Updater<'_> {
    /// Fails a deployment that has made no progress within a service's deadline, and ends such a rollback. It does nothing
    /// while there are changes to make or a timer is pending.
    pub(super) fn end_if_stalled(&self, step: &mut Step) -> Result<(), FoundFailure> {
        let Self { snapshot, hosts, now, .. } = *self;
        let Some(deployment) = &snapshot.deployment else { return Ok(()) };
        if !step.changes.is_empty() || step.requeue_at.is_some() {
            return Ok(());
        }
        if self.awaits_compose(deployment) {
            return Ok(());
        }
        // Nothing is decided about a host that may be reconnecting (OFF-4).
        let mut awaited = hosts.iter().filter(|view| view.presence == Presence::Awaited);
        if awaited.any(|view| snapshot.hosts().contains(&view.host.id)) {
            return Ok(());
        }
        let is_running = deployment.state == DeploymentState::Running;
        let progress = snapshot.containers().map(|replica| self.last_progress(replica));
        let progress_at = progress.fold(deployment.created_at, Ord::max);
        for item in self.scope.items() {
            let target = if is_running { item.to.as_ref() } else { reverted_to(deployment, item) };
            // Its removal waits for another service, whose deadline counts.
            if target.is_none() && removal::is_serving(snapshot, &item.service_id) {
                continue;
            }
            let release = target.and_then(|id| snapshot.releases.get(id));
            let limit = release.map_or(limits::HOST, limits::to_progress);
            if now < progress_at.after(limit) || self.is_converged(item, target) {
                continue;
            }
            let awaited = step.pending_reasons.get(&item.service_id);
            let awaited = awaited.map_or("its old replicas to be removed", String::as_str);
            let cause = format!("timed out after {} s waiting for {awaited}", limit.as_secs());
            if is_running {
                return Err(self.failure_of(&item.service_id, cause));
            }
            let mut failure = deployment.failure.clone().unwrap_or_default();
            failure.notes.push(FailureNote::Unrestored { service: item.service_name.clone(), cause });
            self.end_rollback(deployment, step, failure);
            break;
        }
        Ok(())
    }

    /// Returns when a replica last made progress. For one that is being removed, this includes its stop grace period.
    pub(super) fn last_progress(&self, replica: &Replica) -> RunningTime {
        if replica.phase != Phase::Removing {
            return replica.phase_since;
        }
        let grace_ms = self.snapshot.release_of(replica).map_or(0, |it| it.spec.container.stop.grace_ms);
        replica.phase_since.after(Duration::from_millis(grace_ms))
    }

    /// Whether the deployment waits for the Compose containers that it adopts.
    fn awaits_compose(&self, deployment: &Deployment) -> bool {
        if adoption::pending(self.snapshot).is_none() {
            return false;
        }
        // They must be restored before a rollback ends.
        if deployment.state != DeploymentState::Running {
            return true;
        }
        // Their stop has a deadline of its own.
        adoption::stopped(self.snapshot, self.hosts, self.now) == Progress::Waiting
    }
}
