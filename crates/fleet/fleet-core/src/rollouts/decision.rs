//! Turns the step of a rollout's state machine into a change, once the server knows enough about the fleet to take it.

use fleet_model::Assignment;
use fleet_model::assignment::{ApprovalState, FaultKind, Step};
use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use model::{RevisionId, RunningTime};
use store::StoreError;

use super::validation::Outcome;
use super::{Candidate, Rollouts, steps};

pub(super) enum Decision {
    Wait,
    Change(AssignmentChange),
    /// A stage that takes every candidate.
    ReleaseAll(AssignmentChange),
}

impl Rollouts {
    pub(super) async fn decide(
        &mut self,
        plan: &Plan,
        assignment: &Assignment,
        target: RevisionId,
        now: RunningTime,
    ) -> Result<Decision, StoreError> {
        let Some(rollout) = self.rollout(assignment.id) else { return Ok(Decision::Wait) };
        // Finding the candidates takes a scan of the fleet, so first assume that there is one.
        match rollout.step(now, 1) {
            Step::Wait(_) => return Ok(Decision::Wait),
            Step::Stop(fault) => return self.stop(plan, assignment, fault, now).await.map(Decision::Change),
            Step::Release(_) | Step::AskApproval | Step::Finish => {}
        }
        // A failure on the known agents is enough to stop, but proceeding requires all servers to be in sync.
        if !self.is_synced(assignment) {
            return Ok(Decision::Wait);
        }
        if self.may_have_lost_stage(assignment).await? {
            return Ok(Decision::Wait);
        }
        let candidates = self.candidates(assignment, target).await;
        let Some(candidates) = self.order_candidates(plan, assignment, candidates, now) else {
            return Ok(Decision::Wait);
        };
        if self.awaits_reconnects(assignment, candidates.len() as u64).await? {
            return Ok(Decision::Wait);
        }
        self.proceed(plan, assignment, target, candidates, now).await
    }

    async fn proceed(
        &mut self,
        plan: &Plan,
        assignment: &Assignment,
        target: RevisionId,
        candidates: Vec<Candidate>,
        now: RunningTime,
    ) -> Result<Decision, StoreError> {
        let Some(rollout) = self.rollout(assignment.id) else { return Ok(Decision::Wait) };
        let count = candidates.len();
        let fleet = rollout.fleet_size(count as u64);
        let mut validated = 0;
        let change = match rollout.step(now, count as u64) {
            Step::Wait(_) => None,
            Step::Stop(fault) => Some(self.stop(plan, assignment, fault, now).await?),
            Step::AskApproval => Some(ask_approval(plan, assignment, now)),
            Step::Release(_) if plan.awaits_proof(assignment, now) => None,
            Step::Release(size) => match self.validation(assignment, &candidates) {
                Outcome::Pending => None,
                Outcome::Rejected(fault) => Some(self.stop(plan, assignment, fault, now).await?),
                Outcome::Passed(agents) => {
                    validated = agents;
                    self.release(plan, assignment, target, candidates, size, now).await?
                }
            },
            // A pending canary stage prevents the rollout from finishing, even if no agent is connected.
            Step::Finish if assignment.next_canary().is_some() => {
                self.release(plan, assignment, target, candidates, 0, now).await?
            }
            Step::Finish => self.end(plan, assignment, target, now).await?,
        };
        let Some(mut change) = change else { return Ok(Decision::Wait) };
        if change.assignment.pause.as_ref().is_some_and(|fault| fault.kind == FaultKind::NoCanary) {
            change.event = steps::event(plan, &change.assignment);
        }
        if change.grant.is_empty() {
            return Ok(Decision::Change(change));
        }
        let record = change.assignment.record_mut();
        record.fleet = fleet;
        record.coverage.validation += validated;
        Ok(if change.grant.len() == count { Decision::ReleaseAll(change) } else { Decision::Change(change) })
    }
}

fn ask_approval(plan: &Plan, assignment: &Assignment, now: RunningTime) -> AssignmentChange {
    let pending = Assignment { approval: ApprovalState::Pending, updated_at: now, ..assignment.clone() };
    AssignmentChange { event: steps::event(plan, &pending), ..AssignmentChange::of(pending) }
}
