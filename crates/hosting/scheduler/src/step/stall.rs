//! The deadline for waits that have none of their own, such as for a dependency that stays unhealthy, an old replica that
//! is never removed, or a free address.

use std::time::Duration;

use hosting_model::hosting::{DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectSnapshot, Replica};
use model::RunningTime;

use super::{Change, Step, finalize};
use crate::adoption::{self, Progress};
use crate::host_view::{HostView, Presence};
use crate::readiness::{MIN_DEADLINE_MS, deadline_ms};

impl Step {
    /// Rolls back a deployment that has made no progress within a service's deadline, and ends such a rollback. It does
    /// nothing while there are changes to make or a timer is pending.
    pub fn end_if_stalled(&mut self, snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) {
        let Some(deployment) = &snapshot.deployment else { return };
        let is_running = deployment.state == DeploymentState::Running;
        // The Compose containers have a deadline of their own, and must be restored before a rollback ends.
        let is_adopting = adoption::pending(snapshot).is_some()
            && (!is_running || adoption::stopped(snapshot, hosts, now) == Progress::Waiting);
        let is_reconnecting =
            hosts.iter().any(|it| it.presence == Presence::Awaited && snapshot.hosts().contains(&it.host.id));
        if !self.changes.is_empty() || self.requeue_at.is_some() || is_adopting || is_reconnecting {
            return;
        }
        let progress_at =
            snapshot.containers().map(|it| last_progress(snapshot, it)).fold(deployment.created_at, Ord::max);
        let overdue = deployment.items.iter().find_map(|item: &DeploymentItem| {
            let target = if is_running { item.to.as_ref() } else { item.from.as_ref() };
            let limit = Duration::from_millis(
                target.and_then(|id| snapshot.releases.get(id)).map_or(MIN_DEADLINE_MS, deadline_ms),
            );
            (now >= progress_at.after(limit) && !finalize::is_converged(snapshot, hosts, item, target))
                .then_some((item, limit))
        });
        let Some((item, limit)) = overdue else { return };
        let description = self
            .pending_reasons
            .get(&item.service_id)
            .map_or("its old replicas to be removed", String::as_str);
        let (name, message) =
            (&item.service_name, format!("timed out after {} s waiting for {description}", limit.as_secs()));
        let (state, reason) = if is_running {
            let outcome = ItemOutcome::Failed(message.clone());
            self.changes.push(Change::Item { service_id: item.service_id.clone(), outcome });
            (DeploymentState::RollingBack, format!("{name}: {message}"))
        } else {
            let cause = deployment.reason.as_deref().unwrap_or_default();
            (DeploymentState::RolledBack, format!("{cause}; {name} was not fully rolled back: {message}"))
        };
        self.changes.push(Change::Deployment { state, reason: Some(reason) });
    }
}

/// Returns when a replica last made progress. For one that is being removed, this includes its stop grace period.
fn last_progress(snapshot: &ProjectSnapshot, replica: &Replica) -> RunningTime {
    let release = snapshot.release_of(replica).filter(|_| replica.phase == Phase::Removing);
    replica.phase_since.after(Duration::from_millis(release.map_or(0, |it| it.spec.container.stop.grace_ms)))
}
