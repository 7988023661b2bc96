//! Selects the agents that a rollout can release next, and detects when clearing is complete.

use std::time::Duration;

use fleet_model::assignment::recovery::Answer;
use fleet_model::assignment::rollout::shuffle_key;
use fleet_model::assignment::{ApplyStatus, Desired};
use fleet_model::{Assignment, ConfigState, Slot};
use fleet_plan::Plan;
use model::RevisionId;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::{Candidate, Rollouts};
use crate::configs::Configs;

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
        let soak = assignment.soaks().first;
        let grace = if soak.is_zero() { RECONNECT_GRACE } else { STAGED_RECONNECT_GRACE };
        let just_restarted = assignment.created_at < self.started && clock::now().since(self.started) < grace;
        if !just_restarted || candidates >= assignment.batch_size || assignment.settled == assignment.target {
            return Ok(false);
        }
        Ok(self.unreleased(assignment).await? > candidates)
    }

    /// The connected agents that the rollout could release, in an order that spreads a batch over the fleet.
    pub(super) async fn candidates(&self, assignment: &Assignment, target: RevisionId) -> Vec<Candidate> {
        let server = self.server.clone();
        let configs = self.configs.clone();
        let assignment = assignment.clone();
        let scan = move || {
            let id = assignment.id;
            let mut found = Vec::new();
            let takes_kept = configs.recovery().answer(&assignment) == Some(Answer::Staged);
            configs.observe_lacking(&server, &assignment, target, |uid, agent| {
                let Some(status) = &agent.slot_status else { return };
                if agent.silent || !status.is_capable() {
                    return;
                }
                // After lost history, an agent keeps what it runs until a person has answered.
                if status.placement.is_kept() && !takes_kept {
                    return;
                }
                // Only its build can change that revision.
                if assignment.is_paired_to(status.desired.revision()) {
                    return;
                }
                if status.desired.assignment() == Some(id) && status.desired.revision() != Some(target) {
                    let candidate = Candidate { uid, is_healthy: agent.healthy != Some(false) };
                    found.push((shuffle_key(uid, id), candidate));
                }
            });
            found.sort_unstable();
            found.dedup_by_key(|(_, candidate)| candidate.uid);
            found.into_iter().map(|(_, candidate)| candidate).collect()
        };
        server_base::tasks::blocking(scan).await.unwrap_or_default()
    }

    /// Deletes a clearing assignment once every agent that had its configuration has responded.
    pub(super) async fn clear(&self, assignment: &Assignment) -> Result<(), StoreError> {
        let id = assignment.id;
        let mut is_pending = false;
        self.configs.observe_all(&self.server, assignment, |_, agent| {
            let answered = match agent.apply_status() {
                Some(ApplyStatus::Applied | ApplyStatus::Unanswered) => true,
                // Without the rollout, nothing would show that the package is still there, or retry its removal.
                Some(ApplyStatus::Failed) => !matches!(assignment.slot, Slot::Package(_)),
                _ => false,
            };
            is_pending |= !answered
                && agent.slot_status.as_ref().is_some_and(|status| status.desired == Desired::Clear(id));
        });
        let counts = self.store.assignment_counts().await?;
        if is_pending || counts.iter().any(|count| count.assignment == id && is_offline_and_uncleared(count))
        {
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

fn is_offline_and_uncleared(count: &fleet_store::AssignmentCount) -> bool {
    if count.connected {
        return false;
    }
    match count.state {
        // Agents that never received anything from the assignment have nothing to clear.
        ConfigState::Unmanaged | ConfigState::NotConfigurable => false,
        ConfigState::InSync => count.revision.is_some(),
        _ => true,
    }
}
