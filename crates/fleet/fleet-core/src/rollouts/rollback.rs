//! Completes an automatic rollback. A rollback starts with one transaction that marks the grants as reverted. From then
//! on each agent's desired revision is its previous one, so a server crash interrupts only this wait.

use fleet_model::assignment::rollout::APPLY_TIMEOUT;
use fleet_model::assignment::{ApplyStatus, SlotContent};
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use model::{AssignmentId, RunningTime};
use server_base::clock;
use store::StoreError;

use super::Rollouts;
use super::candidates::STAGED_RECONNECT_GRACE;

pub(super) struct RollbackProgress {
    /// Agents that are back on their previous revision.
    pub(super) reverted: u64,
    awaited: u64,
}

impl Rollouts {
    pub(super) fn rollback_progress(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        now: RunningTime,
    ) -> RollbackProgress {
        let just_restarted =
            assignment.updated_at < self.started && now.since(self.started) < STAGED_RECONNECT_GRACE;
        let mut reverted = 0;
        let mut awaited = 0;
        for (uid, grant) in plan.reverted(assignment) {
            // It has nothing to return to.
            if grant.previous == SlotContent::Unknown && assignment.settled.is_none() {
                continue;
            }
            let agent = self.configs.observe(&self.server, assignment, uid, false);
            match agent.filter(|agent| !agent.silent).and_then(|agent| agent.apply_status()) {
                Some(ApplyStatus::Applied) => reverted += 1,
                Some(ApplyStatus::Applying | ApplyStatus::Waiting) => awaited += 1,
                Some(ApplyStatus::Failed | ApplyStatus::Unanswered | ApplyStatus::Held) => {}
                // It is offered its previous revision when it reconnects.
                None => awaited += u64::from(just_restarted),
            }
        }
        RollbackProgress { reverted, awaited }
    }

    /// Ends a rollback once its connected agents have responded.
    pub(super) async fn finish_rollback(&self, id: AssignmentId) -> Result<(), StoreError> {
        let _changing = self.configs.change_lock.lock().await;
        let plan = self.configs.plan();
        let now = clock::now();
        let Some(assignment) =
            plan.assignment(id).filter(|assignment| assignment.state == AssignmentState::RollingBack)
        else {
            return Ok(());
        };
        let is_overdue = now.since(assignment.updated_at.max(self.started)) >= APPLY_TIMEOUT;
        if !is_overdue
            && (!self.is_synced(assignment) || self.rollback_progress(&plan, assignment, now).awaited > 0)
        {
            return Ok(());
        }
        let updated =
            Assignment { state: AssignmentState::RolledBack, updated_at: now, ..assignment.clone() };
        self.commit_change(&plan, AssignmentChange::of(updated)).await
    }
}
