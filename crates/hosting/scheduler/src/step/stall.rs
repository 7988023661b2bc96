//! The deadline for waits that have none of their own, such as for a dependency that stays unhealthy, an old replica that
//! is never removed, or a free address.

use std::time::Duration;

use hosting_model::hosting::{Deployment, DeploymentItem, DeploymentState, Phase, ProjectSnapshot, Replica};
use model::RunningTime;

use super::{Change, Step, finalize, removal};
use crate::adoption::{self, Progress};
use crate::host_view::{HostView, Presence};
use crate::verdict::limits;

impl Step {
    /// Rolls back a deployment that has made no progress within a service's deadline, and ends such a rollback. It does
    /// nothing while there are changes to make or a timer is pending.
    pub fn end_if_stalled(&mut self, snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) {
        let Some(deployment) = &snapshot.deployment else { return };
        if !self.changes.is_empty() || self.requeue_at.is_some() {
            return;
        }
        if awaits_compose(snapshot, deployment, hosts, now) {
            return;
        }
        // Nothing is decided about a host that may be reconnecting (OFF-4).
        let mut awaited = hosts.iter().filter(|view| view.presence == Presence::Awaited);
        if awaited.any(|view| snapshot.hosts().contains(&view.host.id)) {
            return;
        }
        let progress = snapshot.containers().map(|replica| last_progress(snapshot, replica));
        let progress_at = progress.fold(deployment.created_at, Ord::max);
        for item in &deployment.items {
            let target = if deployment.state == DeploymentState::Running {
                item.to.as_ref()
            } else {
                item.from.as_ref()
            };
            // Its removal waits for another service, whose deadline counts.
            if target.is_none() && removal::is_serving(snapshot, &item.service_id) {
                continue;
            }
            let release = target.and_then(|id| snapshot.releases.get(id));
            let limit = release.map_or(limits::HOST, limits::to_progress);
            if now >= progress_at.after(limit) && !finalize::is_converged(snapshot, hosts, item, target) {
                return self.time_out(deployment, item, limit);
            }
        }
    }

    fn time_out(&mut self, deployment: &Deployment, item: &DeploymentItem, limit: Duration) {
        let awaited = self
            .pending_reasons
            .get(&item.service_id)
            .map_or("its old replicas to be removed", String::as_str);
        let message = format!("timed out after {} s waiting for {awaited}", limit.as_secs());
        if deployment.state == DeploymentState::Running {
            return self.roll_back(&item.service_id, &item.service_name, message);
        }
        let cause = deployment.reason.as_deref().unwrap_or_default();
        let reason = format!("{cause}; {} was not fully rolled back: {message}", item.service_name);
        self.changes.push(Change::Deployment { state: DeploymentState::RolledBack, reason: Some(reason) });
    }
}

/// Returns when a replica last made progress. For one that is being removed, this includes its stop grace period.
fn last_progress(snapshot: &ProjectSnapshot, replica: &Replica) -> RunningTime {
    if replica.phase != Phase::Removing {
        return replica.phase_since;
    }
    let grace_ms = snapshot.release_of(replica).map_or(0, |release| release.spec.container.stop.grace_ms);
    replica.phase_since.after(Duration::from_millis(grace_ms))
}

/// Whether the deployment waits for the Compose containers that it adopts.
fn awaits_compose(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    hosts: &[HostView],
    now: RunningTime,
) -> bool {
    if adoption::pending(snapshot).is_none() {
        return false;
    }
    // They must be restored before a rollback ends.
    if deployment.state != DeploymentState::Running {
        return true;
    }
    // Their stop has a deadline of its own.
    adoption::stopped(snapshot, hosts, now) == Progress::Waiting
}
