//! Serialises the rollouts of a base and its layers. An agent is in the open stage of only one at a time, and is
//! subject to the gates of the one that released it last. Revisions that need each other share their stages instead.

use fleet_model::assignment::rollout::Phase;
use fleet_model::assignment::slot_status::Coupling;
use fleet_model::assignment::{ApprovalState, FaultKind, Grant, Rollout};
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use model::RunningTime;
use opamp_proto::InstanceUid;

use super::Rollouts;

/// The assignments whose grants change other parts of the same agents' configuration.
pub(super) fn neighbours<'p>(plan: &'p Plan, assignment: &Assignment) -> Vec<&'p Assignment> {
    let is_neighbour = |one: &&Assignment| {
        assignment.slot.is_config()
            && one.slot.is_config()
            && one.slot != assignment.slot
            && one.target.is_some()
    };
    plan.assignments().iter().filter(is_neighbour).collect()
}

/// Whether another rollout has released an agent since this grant, which had passed its stage or was stuck by then.
pub(super) fn is_superseded(
    plan: &Plan,
    neighbours: &[&Assignment],
    uid: InstanceUid,
    grant: &Grant,
) -> bool {
    let is_later = |one: &&Assignment| {
        one.settled != one.target && plan.grant(one.id, uid).is_some_and(|it| it.at > grant.at)
    };
    grant.failure.is_none() && neighbours.iter().any(is_later)
}

/// Whether an agent runs a revision that has failed on it, or that stopped its rollout in this agent's stage.
fn is_affected_by_failure(plan: &Plan, assignment: &Assignment, uid: InstanceUid) -> bool {
    let is_stopped = assignment.pause.as_ref().is_some_and(|fault| fault.kind != FaultKind::Operator);
    plan.grant(assignment.id, uid).is_some_and(|grant| {
        !grant.reverted
            && !grant.forgiven
            && (grant.failure.is_some() || (is_stopped && grant.batch == assignment.batches))
    })
}

impl Rollouts {
    fn coupling(&self, assignment: &Assignment, uid: InstanceUid) -> Coupling {
        self.configs.observe(&self.server, assignment, uid, false).map(|it| it.coupling).unwrap_or_default()
    }

    /// Such an agent is open to other rollouts, because one of them may be what ends the outage.
    fn awaits_outage(&self, assignment: &Assignment, uid: InstanceUid) -> bool {
        self.running.get(&assignment.id).is_some_and(|(_, rollout)| rollout.awaits_outage(uid))
    }

    /// When another rollout's stage brought the revision to an agent. Dating its grant back keeps both gates in force.
    pub(super) fn carried_at(&self, plan: &Plan, one: &Assignment, uid: InstanceUid) -> Option<RunningTime> {
        let at = neighbours(plan, one).iter().filter_map(|it| Some(plan.grant(it.id, uid)?.at)).max();
        at.filter(|_| self.coupling(one, uid) == Coupling::Carried)
    }

    /// Returns a predicate for whether another rollout is still testing an agent or rolling it back, or would get past
    /// its own stage with it.
    pub(super) fn busy_predicate<'a>(
        &'a self,
        plan: &'a Plan,
        assignment: &'a Assignment,
        now: RunningTime,
    ) -> impl Fn(InstanceUid) -> bool + use<'a> {
        let machine = |one: &'a Assignment| {
            let rollout = self.running.get(&one.id).map(|(_, rollout)| rollout);
            let phase = rollout.and_then(|rollout| rollout.status(now).phase);
            (one, rollout, phase.is_some_and(|phase| phase != Phase::AwaitingApproval))
        };
        let others: Vec<_> = neighbours(plan, assignment).into_iter().map(machine).collect();
        let tests = move |&(one, rollout, is_open): &(&Assignment, Option<&Rollout>, bool), uid| {
            let is_known = rollout.is_some_and(|rollout| rollout.has(uid));
            match (one.state, plan.grant(one.id, uid)) {
                (AssignmentState::RollingBack, Some(grant)) => grant.reverted,
                // This rollout may be the fix for what holds the agent in the other one.
                _ if rollout.is_some_and(|rollout| rollout.is_held(uid)) => false,
                // A state machine learns of its new stage in the next iteration.
                (AssignmentState::Rolling, Some(grant)) => {
                    !grant.reverted && grant.batch == one.batches && (is_open || !is_known)
                }
                (AssignmentState::Rolling, None) => is_open && is_known,
                _ => false,
            }
        };
        let gated = others.iter().filter(|it| {
            it.0.approval == ApprovalState::Pending || plan.grants(it.0.id).any(|(uid, _)| tests(it, uid))
        });
        let gated: Vec<_> = gated.map(|it| it.0.id).collect();
        move |uid| match (!others.is_empty()).then(|| self.coupling(assignment, uid)) {
            None | Some(Coupling::Carried) => false,
            Some(Coupling::Carries(id)) if gated.contains(&id) => true,
            Some(_) => others.iter().any(|it| tests(it, uid) && !self.awaits_outage(it.0, uid)),
        }
    }

    /// Removes candidates affected by another rollout's failure and sorts busy ones last. Returns `None` if the rollout
    /// must wait, because it has not been tried on any agent and no candidate is left.
    pub(super) fn order_candidates(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        mut candidates: Vec<(InstanceUid, bool)>,
        now: RunningTime,
    ) -> Option<Vec<(InstanceUid, bool)>> {
        let others = neighbours(plan, assignment);
        if others.is_empty() || candidates.is_empty() {
            return Some(candidates);
        }
        let has_failed = |uid| others.iter().any(|one| is_affected_by_failure(plan, one, uid));
        // Its own earlier revision may be the cause of that failure, and this rollout the repair.
        let is_suspect =
            |uid| self.configs.observe(&self.server, assignment, uid, false).is_some_and(|it| it.is_unproven);
        candidates.retain(|&(uid, _)| {
            !has_failed(uid) || is_affected_by_failure(plan, assignment, uid) || is_suspect(uid)
        });
        if assignment.batches == 0 && self.configs.recovery().may_be_outdated(assignment) {
            // The same order gives the same first stage again.
            return Some(candidates).filter(|it| !it.is_empty());
        }
        let is_busy = self.busy_predicate(plan, assignment, now);
        candidates.sort_by_cached_key(|(uid, _)| {
            let coupling = self.coupling(assignment, *uid);
            let is_shared = has_failed(*uid) || others.iter().any(|one| self.awaits_outage(one, *uid));
            (coupling != Coupling::Carried, is_busy(*uid), is_shared, coupling != Coupling::Free)
        });
        (!candidates.is_empty() || assignment.batches > 0).then_some(candidates)
    }
}
