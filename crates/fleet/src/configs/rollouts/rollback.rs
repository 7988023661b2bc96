//! The end of an automatic rollback. It starts with one transaction that marks the grants as reverted. From then on
//! each agent's desired revision is its previous one, so a server crash interrupts nothing but this wait.

use model::assignment::rollout::ANSWER_WITHIN;
use model::assignment::{Given, Standing};
use model::{Assignment, AssignmentId, AssignmentState, UnixMillis};
use server_base::clock;
use store::{AssignmentChange, StoreError};

use super::super::Plan;
use super::Rollouts;
use super::candidates::STAGED_RECONNECT_GRACE;

impl Rollouts {
    /// How many agents are back on their previous revision, and how many are still awaited.
    pub(super) fn returned(&self, plan: &Plan, assignment: &Assignment, now: UnixMillis) -> (u64, u64) {
        let just_restarted =
            assignment.updated_at < self.started && now.since(self.started) < STAGED_RECONNECT_GRACE;
        let (mut back, mut awaited) = (0, 0);
        for (uid, grant) in plan.reverted(assignment) {
            if grant.previous == Given::Unknown && assignment.settled.is_none() {
                continue;
            }
            let agent = self.configs.observe(&self.server, assignment, uid, false);
            match agent.filter(|agent| !agent.silent).and_then(|agent| agent.standing()) {
                Some(Standing::Applied) => back += 1,
                Some(Standing::Applying | Standing::Waiting) => awaited += 1,
                Some(Standing::Failed | Standing::Unanswered) => {}
                // It is offered its previous revision when it reconnects.
                None => awaited += u64::from(just_restarted),
            }
        }
        (back, awaited)
    }

    /// Ends a rollback once its connected agents have answered.
    pub(super) async fn finish_rollback(&self, id: AssignmentId) -> Result<(), StoreError> {
        let _changing = self.configs.changing.lock().await;
        let (plan, now) = (self.configs.plan(), clock::now());
        let Some(assignment) = plan.assignment(id).filter(|one| one.state == AssignmentState::RollingBack)
        else {
            return Ok(());
        };
        let is_overdue = now.since(assignment.updated_at.max(self.started)) >= ANSWER_WITHIN;
        if !is_overdue && (!self.is_synced(assignment) || self.returned(&plan, assignment, now).1 > 0) {
            return Ok(());
        }
        let to = Assignment { state: AssignmentState::RolledBack, updated_at: now, ..assignment.clone() };
        self.carry_out(&plan, AssignmentChange::of(to)).await
    }
}
