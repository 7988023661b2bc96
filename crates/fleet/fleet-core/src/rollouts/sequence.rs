//! Serialises the rollouts of a base and its layers. An agent is in the open stage of only one at a time, and is
//! subject to the gates of the one that released it last. Revisions that need each other share their stages instead.

use fleet_model::assignment::rollout::Phase;
use fleet_model::assignment::slot_status::Coupling;
use fleet_model::assignment::{ApprovalState, FaultKind, Grant, Rollout};
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use model::RunningTime;
use opamp_proto::InstanceUid;

use super::{Candidate, Rollouts};

/// The assignments whose grants change other parts of the same agents' configuration.
pub(super) fn neighbours<'p>(plan: &'p Plan, assignment: &Assignment) -> Vec<&'p Assignment> {
    if !assignment.slot.is_config() {
        return Vec::new();
    }
    let rollouts = plan.assignments().iter().filter(|other| other.target.is_some());
    rollouts.filter(|other| other.slot.is_config() && other.slot != assignment.slot).collect()
}

/// Whether another rollout has released an agent since this grant, which had passed its stage or was stuck by then.
pub(super) fn is_superseded(
    plan: &Plan,
    neighbours: &[&Assignment],
    uid: InstanceUid,
    grant: &Grant,
) -> bool {
    let is_later = |other: &&Assignment| {
        other.settled != other.target && plan.grant(other.id, uid).is_some_and(|later| later.at > grant.at)
    };
    grant.failure.is_none() && neighbours.iter().any(is_later)
}

/// Whether an agent runs a revision that has failed on it, or that stopped its rollout in this agent's stage.
fn is_affected_by_failure(plan: &Plan, assignment: &Assignment, uid: InstanceUid) -> bool {
    let Some(grant) = plan.grant(assignment.id, uid) else { return false };
    if grant.reverted || grant.forgiven {
        return false;
    }
    let is_stopped = assignment.pause.as_ref().is_some_and(|fault| fault.kind != FaultKind::Operator);
    grant.failure.is_some() || (is_stopped && grant.batch == assignment.batches)
}

/// The rollout of another part of the same agents' configuration.
struct Neighbour<'a> {
    assignment: &'a Assignment,
    rollout: Option<&'a Rollout>,
    /// Whether its current stage has yet to pass the gates.
    is_stage_open: bool,
}

impl Neighbour<'_> {
    /// Whether it is testing an agent or rolling it back.
    fn occupies(&self, plan: &Plan, uid: InstanceUid) -> bool {
        let grant = plan.grant(self.assignment.id, uid);
        match self.assignment.state {
            AssignmentState::Rolling => {}
            AssignmentState::RollingBack => return grant.is_some_and(|grant| grant.reverted),
            _ => return false,
        }
        // The rollout that asks may be the fix for what holds the agent in this one.
        if self.rollout.is_some_and(|rollout| rollout.is_held(uid)) {
            return false;
        }
        let is_known = self.rollout.is_some_and(|rollout| rollout.has(uid));
        let Some(grant) = grant else { return self.is_stage_open && is_known };
        if grant.reverted || grant.batch != self.assignment.batches {
            return false;
        }
        // A state machine learns of its new stage in the next iteration.
        self.is_stage_open || !is_known
    }

    /// Whether its next stage has to wait.
    fn is_gated(&self, plan: &Plan) -> bool {
        self.assignment.approval == ApprovalState::Pending
            || plan.grants(self.assignment.id).any(|(uid, _)| self.occupies(plan, uid))
    }
}

/// The order in which candidates are released. Earlier fields weigh more, and `false` goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReleaseOrder {
    lacks_revision: bool,
    is_busy: bool,
    shares_fault: bool,
    is_coupled: bool,
}

impl Rollouts {
    fn coupling(&self, assignment: &Assignment, uid: InstanceUid) -> Coupling {
        self.configs
            .observe(&self.server, assignment, uid, false)
            .map(|agent| agent.coupling)
            .unwrap_or_default()
    }

    /// Such an agent is open to other rollouts, because one of them may be what ends the outage.
    fn awaits_outage(&self, assignment: &Assignment, uid: InstanceUid) -> bool {
        self.rollout(assignment.id).is_some_and(|rollout| rollout.awaits_outage(uid))
    }

    /// When another rollout's stage brought the revision to an agent. Dating its grant back keeps both gates in force.
    pub(super) fn carried_at(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        uid: InstanceUid,
    ) -> Option<RunningTime> {
        let at =
            neighbours(plan, assignment).iter().filter_map(|other| Some(plan.grant(other.id, uid)?.at)).max();
        at.filter(|_| self.coupling(assignment, uid) == Coupling::Carried)
    }

    /// Returns a predicate for whether another rollout is still testing an agent or rolling it back, or would get past
    /// its own stage with it.
    pub(super) fn busy_predicate<'a>(
        &'a self,
        plan: &'a Plan,
        assignment: &'a Assignment,
        now: RunningTime,
    ) -> impl Fn(InstanceUid) -> bool + use<'a> {
        let mut others = Vec::new();
        let mut gated = Vec::new();
        for other in neighbours(plan, assignment) {
            let rollout = self.rollout(other.id);
            let phase = rollout.and_then(|rollout| rollout.status(now).phase);
            let is_stage_open = phase.is_some_and(|phase| phase != Phase::AwaitingApproval);
            let neighbour = Neighbour { assignment: other, rollout, is_stage_open };
            if neighbour.is_gated(plan) {
                gated.push(other.id);
            }
            others.push(neighbour);
        }
        move |uid| {
            if others.is_empty() {
                return false;
            }
            match self.coupling(assignment, uid) {
                Coupling::Carried => false,
                Coupling::Carries(id) if gated.contains(&id) => true,
                _ => others
                    .iter()
                    .any(|other| other.occupies(plan, uid) && !self.awaits_outage(other.assignment, uid)),
            }
        }
    }

    /// Removes candidates affected by another rollout's failure and sorts busy ones last. Returns `None` if the rollout
    /// must wait, because it has not been tried on any agent and no candidate is left.
    pub(super) fn order_candidates(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        mut candidates: Vec<Candidate>,
        now: RunningTime,
    ) -> Option<Vec<Candidate>> {
        let others = neighbours(plan, assignment);
        if others.is_empty() || candidates.is_empty() {
            return Some(candidates);
        }
        let has_failed = |uid| others.iter().any(|other| is_affected_by_failure(plan, other, uid));
        // Its own earlier revision may be the cause of that failure, and this rollout the repair.
        let is_suspect = |uid| {
            self.configs.observe(&self.server, assignment, uid, false).is_some_and(|agent| agent.is_unproven)
        };
        candidates.retain(|&Candidate { uid, .. }| {
            !has_failed(uid) || is_affected_by_failure(plan, assignment, uid) || is_suspect(uid)
        });
        if assignment.batches == 0 && self.configs.recovery().may_be_outdated(assignment) {
            // The same order gives the same first stage again.
            return (!candidates.is_empty()).then_some(candidates);
        }
        let is_busy = self.busy_predicate(plan, assignment, now);
        candidates.sort_by_cached_key(|Candidate { uid, .. }| {
            let coupling = self.coupling(assignment, *uid);
            let shares_fault = has_failed(*uid) || others.iter().any(|other| self.awaits_outage(other, *uid));
            ReleaseOrder {
                lacks_revision: coupling != Coupling::Carried,
                is_busy: is_busy(*uid),
                shares_fault,
                is_coupled: coupling != Coupling::Free,
            }
        });
        (!candidates.is_empty() || assignment.batches > 0).then_some(candidates)
    }
}
