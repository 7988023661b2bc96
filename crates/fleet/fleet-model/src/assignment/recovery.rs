//! What agents get after the database lost changes, through a restore or a failover. An agent may run something newer
//! than the database knows, so each is compared once, whenever it connects. One that differs keeps what it runs until
//! a person answers for its assignment, and then until a stage releases it.

use std::time::Duration;

use model::RunningTime;
use serde::{Deserialize, Serialize};

use super::strategy::RolloutRecord;
use super::{
    Assignment, AssignmentState, ConfigPlacement, ConfigState, DEFAULT_BATCH_PERCENT, Grant, RevisionId,
    Slot, Strategy,
};
use crate::ReasonKind;

/// For how long after a loss an unknown agent is assumed to have enrolled in the lost history.
const ENROLMENT_WINDOW: Duration = Duration::from_hours(7 * 24);

/// What the server knows about lost history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Recovery {
    /// When the database was last found to have lost changes.
    pub lost_at: Option<RunningTime>,
    /// Since when unattended work waits for a person.
    pub frozen_since: Option<RunningTime>,
}

/// A person's decision about an assignment's agents that differ from the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Each follows the database once a stage releases it.
    Staged,
    /// They follow the database at once, because there is no revision to roll out.
    AtOnce,
    /// They keep what they run.
    Keep,
}

/// How an agent's report compares with its offer. Later variants weigh more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// It already has the offer.
    Same,
    /// It has never had one.
    Nothing,
    /// It lacks the capability to report what it has.
    Unreported,
    /// It has another one.
    Other,
    /// Its report is still incomplete.
    Awaited,
}

/// What happens to an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OfferVerdict {
    Offer,
    /// The agent keeps what it runs.
    Keep,
    /// It is withheld until the agent has reported its full state.
    Wait,
}

/// The stored key of the slots that share one offer and one status.
pub const fn part(slot: Slot) -> i64 {
    match slot {
        Slot::Config | Slot::Layer(_) => 0,
        Slot::Opamp | Slot::Telemetry | Slot::Other => -1,
        Slot::Package(id) => id.0,
    }
}

impl ConfigPlacement {
    /// Whether the agent keeps what it runs because the database lost changes.
    pub fn is_kept(&self) -> bool {
        self.cause == ReasonKind::Kept
    }

    /// Whether the agent is not offered its revision, and therefore proves nothing about it.
    pub fn is_withheld(&self) -> bool {
        self.is_kept() || self.state == ConfigState::NotConfigurable
    }
}

impl Recovery {
    /// Judges the offer to an agent that no person has released. `is_new` is whether it enrolled in this session.
    pub fn verdict(self, evidence: Evidence, is_new: bool, now: RunningTime) -> OfferVerdict {
        let Some(lost_at) = self.lost_at else { return OfferVerdict::Offer };
        let is_newcomer = is_new && self.frozen_since.is_none();
        match evidence {
            Evidence::Same | Evidence::Nothing => OfferVerdict::Offer,
            Evidence::Unreported if is_newcomer => OfferVerdict::Offer,
            Evidence::Other if is_newcomer && now.since(lost_at) > ENROLMENT_WINDOW => OfferVerdict::Offer,
            Evidence::Unreported | Evidence::Other => OfferVerdict::Keep,
            Evidence::Awaited => OfferVerdict::Wait,
        }
    }

    /// The answer given for an assignment since the last loss.
    pub fn answer(self, assignment: &Assignment) -> Option<Answer> {
        let (lost_at, answer) = RolloutRecord::of(assignment)?.answer?;
        (Some(lost_at) == self.lost_at).then_some(answer)
    }

    /// Whether a rollout is from before the last loss, and may have gone further than the database knows.
    pub fn may_be_outdated(self, assignment: &Assignment) -> bool {
        self.lost_at.is_some() && self.answer(assignment).is_none()
    }

    /// Records a person's answer for the assignment's current rollout.
    pub fn set_answer(self, assignment: &mut Assignment, answer: Answer) {
        if let Some(lost_at) = self.lost_at {
            assignment.record_mut().answer = Some((lost_at, answer));
        }
    }

    /// Lets the assignment's current rollout go on during the freeze, because a person has changed it.
    pub fn unfreeze(self, assignment: &mut Assignment) {
        if self.frozen_since.is_some() {
            assignment.record_mut().unfrozen = self.frozen_since;
        }
    }

    /// Lets a rollout that a person has just started go ahead, in stages.
    pub fn start_rollout(self, assignment: &mut Assignment) {
        self.unfreeze(assignment);
        self.set_answer(assignment, Answer::Staged);
        let is_staged = !assignment.rollout_strategy.is_immediate(assignment.rollout_percent);
        if self.lost_at.is_some() && is_staged && assignment.settled == assignment.target {
            assignment.record_mut().is_catch_up = true;
        }
    }

    /// Whether the assignment's rollout must stand still.
    pub fn is_frozen(self, assignment: &Assignment) -> bool {
        self.frozen_since.is_some()
            && RolloutRecord::of(assignment).and_then(|record| record.unfrozen) != self.frozen_since
    }

    /// Whether an agent with this grant follows the assignment, whatever it runs.
    pub fn releases(self, assignment: &Assignment, grant: Option<&Grant>) -> bool {
        match self.answer(assignment) {
            Some(Answer::Staged) => grant.is_some_and(|grant| grant.at >= assignment.rollout_started),
            Some(Answer::AtOnce) => true,
            Some(Answer::Keep) | None => false,
        }
    }

    /// Whether the assignment's agents that differ wait for a person rather than for a stage.
    pub fn needs_answer(self, assignment: &Assignment) -> bool {
        match self.answer(assignment) {
            None => true,
            Some(Answer::Staged) => assignment.state != AssignmentState::Done && !assignment.is_open(),
            Some(Answer::AtOnce | Answer::Keep) => false,
        }
    }

    /// Whether an assignment that is done may have to release more stages.
    pub fn may_reopen(self, assignment: &Assignment) -> bool {
        assignment.state == AssignmentState::Done
            && (assignment.target.is_some() || self.answer(assignment) == Some(Answer::Staged))
    }

    /// Whether a connected agent of an assignment that is done waits for a stage.
    pub fn awaits_stage(self, assignment: &Assignment, placement: &ConfigPlacement) -> bool {
        if !self.may_reopen(assignment) || placement.state == ConfigState::NotConfigurable {
            return false;
        }
        if placement.is_kept() {
            return self.answer(assignment) == Some(Answer::Staged);
        }
        assignment.target.is_some_and(|target| placement.revision != Some(target))
    }
}

impl Assignment {
    /// The revision that agents return to. The target of a rollout that was stopped is not one.
    pub fn return_revision(&self) -> Option<RevisionId> {
        match self.state {
            AssignmentState::Rolling | AssignmentState::Done => self.goal(),
            AssignmentState::Clearing => None,
            _ => self.settled,
        }
    }

    /// The batch size and strategy of that return: the assignment's own, but never a single batch.
    pub fn return_strategy(&self) -> (u8, Strategy) {
        let canary = self.strategy.canary.clone().filter(|_| self.return_revision() != self.settled);
        let strategy = Strategy { canary, ..self.strategy.clone() };
        match strategy.is_single_batch(self.batch_percent) {
            true => (DEFAULT_BATCH_PERCENT, Strategy { stages: None, ..strategy }),
            false => (self.batch_percent, strategy),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::assignment;
    use super::*;

    const LOST: RunningTime = RunningTime(1_000);
    const FROZEN: Recovery = Recovery { lost_at: Some(LOST), frozen_since: Some(LOST) };
    const THAWED: Recovery = Recovery { frozen_since: None, ..FROZEN };

    #[test]
    fn an_agent_that_may_differ_keeps_what_it_runs_however_late_it_returns() {
        let later = LOST.after(ENROLMENT_WINDOW * 2);
        for (recovery, evidence, is_new, now, expected) in [
            (Recovery::default(), Evidence::Other, false, LOST, OfferVerdict::Offer),
            (FROZEN, Evidence::Same, false, LOST, OfferVerdict::Offer),
            (FROZEN, Evidence::Nothing, true, LOST, OfferVerdict::Offer),
            (FROZEN, Evidence::Awaited, false, LOST, OfferVerdict::Wait),
            (FROZEN, Evidence::Unreported, true, LOST, OfferVerdict::Keep),
            (FROZEN, Evidence::Other, true, later, OfferVerdict::Keep),
            (THAWED, Evidence::Other, false, later, OfferVerdict::Keep),
            (THAWED, Evidence::Other, true, LOST, OfferVerdict::Keep),
            (THAWED, Evidence::Other, true, later, OfferVerdict::Offer),
            (THAWED, Evidence::Unreported, true, LOST, OfferVerdict::Offer),
        ] {
            assert_eq!(
                recovery.verdict(evidence, is_new, now),
                expected,
                "{recovery:?} {evidence:?} {is_new}"
            );
        }
    }

    #[test]
    fn an_answer_covers_one_loss_and_only_grants_made_since() {
        let mut one = Assignment { rollout_started: RunningTime(2_000), ..assignment(1) };
        let grant = |at| Grant::new(RevisionId(1), 1, true, RunningTime(at));
        assert!(FROZEN.needs_answer(&one) && FROZEN.is_frozen(&one));
        assert!(!FROZEN.releases(&one, Some(&grant(2_000))));
        FROZEN.start_rollout(&mut one);
        assert!(!FROZEN.needs_answer(&one) && !FROZEN.is_frozen(&one));
        assert!(FROZEN.releases(&one, Some(&grant(2_000))));
        assert!(!FROZEN.releases(&one, Some(&grant(500))) && !FROZEN.releases(&one, None));
        assert!(FROZEN.needs_answer(&Assignment { state: AssignmentState::Aborted, ..one.clone() }));
        let again = Recovery { lost_at: Some(RunningTime(9_000)), frozen_since: Some(RunningTime(9_000)) };
        assert!(again.needs_answer(&one) && again.is_frozen(&one));
    }

    #[test]
    fn the_return_is_staged_and_skips_a_revision_that_was_stopped() {
        let (settled, target) = (Some(RevisionId(1)), Some(RevisionId(2)));
        let one = |state| Assignment { state, settled, target, batch_percent: 100, ..assignment(1) };
        assert_eq!(one(AssignmentState::Rolling).return_revision(), target);
        assert_eq!(one(AssignmentState::Paused).return_revision(), settled);
        let (percent, strategy) = one(AssignmentState::Done).return_strategy();
        assert_eq!(strategy.stage_sizes(percent, 20, 0).len(), 10);
    }
}
