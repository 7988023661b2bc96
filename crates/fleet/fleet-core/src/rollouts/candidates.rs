//! Selects the agents that a rollout can release next, and detects when clearing is complete.

use std::time::Duration;

use fleet_model::assignment::recovery::Answer;
use fleet_model::assignment::rollout::shuffle_key;
use fleet_model::assignment::{ApplyStatus, Desired};
use fleet_model::{Assignment, ConfigState};
use fleet_plan::Plan;
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::Rollouts;
use crate::configs::Configs;
use crate::configs::observed::Observed;

/// How long after a server start a rollout waits for agents to reconnect and fill its next batch.
const RECONNECT_GRACE: Duration = Duration::from_secs(10);
/// The reconnect grace period for a rollout that soaks, and for a rollback.
pub(super) const STAGED_RECONNECT_GRACE: Duration = Duration::from_secs(60);

impl Rollouts {
    /// Whether there are too few candidates only because the server has just restarted. Going on would release a short
    /// batch, or end the rollout early.
    pub(super) async fn awaits_reconnects(
        &self,
        assignment: &Assignment,
        candidates: u64,
    ) -> Result<bool, StoreError> {
        let soak = assignment.rollout_strategy.soaks(assignment.rollout_percent).0;
        let grace = if soak.is_zero() { RECONNECT_GRACE } else { STAGED_RECONNECT_GRACE };
        let just_restarted = assignment.created_at < self.started && clock::now().since(self.started) < grace;
        if !just_restarted || candidates >= assignment.batch_size || assignment.settled == assignment.target {
            return Ok(false);
        }
        Ok(self.unreleased(assignment).await? > candidates)
    }

    /// The connected agents that the rollout could release, in an order that spreads a batch over the fleet.
    pub(super) async fn candidates(
        &self,
        assignment: &Assignment,
        target: RevisionId,
    ) -> Vec<(InstanceUid, bool)> {
        let (server, configs, assignment) = (self.server.clone(), self.configs.clone(), assignment.clone());
        let scan = move || {
            let (id, mut found) = (assignment.id, Vec::new());
            let takes_kept = configs.recovery().answer(&assignment) == Some(Answer::Staged);
            configs.observe_all(&server, &assignment, |uid, agent| {
                if !takes_kept && agent.slot_status.as_ref().is_some_and(|it| it.placement.is_kept()) {
                    return;
                }
                found.extend(
                    candidate_health(agent, id, target)
                        .map(|is_healthy| (shuffle_key(uid, id), uid, is_healthy)),
                );
            });
            found.sort_unstable();
            found.dedup_by_key(|(_, uid, _)| *uid);
            found.into_iter().map(|(_, uid, is_healthy)| (uid, is_healthy)).collect()
        };
        server_base::tasks::blocking(scan).await.unwrap_or_default()
    }

    /// Deletes a clearing assignment once every agent that had its configuration has responded.
    pub(super) async fn clear(&self, assignment: &Assignment) -> Result<(), StoreError> {
        let (id, mut is_pending) = (assignment.id, false);
        self.configs.observe_all(&self.server, assignment, |_, agent| {
            let answered = matches!(
                agent.apply_status(),
                Some(ApplyStatus::Applied | ApplyStatus::Failed | ApplyStatus::Unanswered)
            );
            is_pending |=
                !answered && agent.slot_status.as_ref().is_some_and(|it| it.desired == Desired::Clear(id));
        });
        let counts = self.store.assignment_counts().await?;
        // Agents that never received anything from it have nothing to clear.
        let has_nothing = |state| matches!(state, ConfigState::Unmanaged | ConfigState::NotConfigurable);
        let is_open = |count: &fleet_store::AssignmentCount| {
            count.assignment == id
                && !count.connected
                && !has_nothing(count.state)
                && (count.revision.is_some() || count.state != ConfigState::InSync)
        };
        if is_pending || counts.iter().any(is_open) {
            return Ok(());
        }
        let configs = &self.configs;
        let _changing = configs.change_lock.lock().await;
        let entry = AuditEntry::system(clock::now(), "assignment.cleared", format!("assignment/{id}"));
        self.store.delete_assignment(id, entry).await?;
        let mut next = Plan::clone(&configs.plan());
        next.remove(id);
        next.load_revisions(&self.store).await?;
        configs.set_plan(next);
        self.hub.assignments_changed([id]);
        Configs::decide_all(&self.server).await;
        Ok(())
    }
}

/// Returns whether a candidate is healthy, or `None` if the agent is not a candidate. A candidate belongs to this
/// assignment, accepts configurations, is not silent and does not have the target yet.
fn candidate_health(agent: &Observed, id: AssignmentId, target: RevisionId) -> Option<bool> {
    let slot_status = agent.slot_status.as_ref()?;
    let desired = slot_status.desired;
    let is_pending = desired.assignment() == Some(id) && desired.revision() != Some(target);
    let is_capable = slot_status.is_capable();
    (is_pending && is_capable && !agent.silent).then_some(agent.healthy != Some(false))
}
