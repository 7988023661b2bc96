//! Agents that arrive late, or whose offers are held, on a virtual clock that ticks once a second.

use super::super::strategy::Approval;
use super::super::tests::assignment;
use super::super::{ApplyStatus, Assignment, AssignmentState, Grant, RevisionId, Strategy};
use super::tests::uid;
use super::*;

/// The rollout task and what it stores. Agents are released in the order of their numbers.
struct Simulation {
    assignment: Assignment,
    grants: Vec<Grant>,
    /// The agents that the server knows, connected or not.
    known: u64,
    now: RunningTime,
    /// What released agents report.
    report: (ApplyStatus, Option<bool>),
}

impl Simulation {
    fn new(known: u64, stages: &[u8]) -> Self {
        let rollout_strategy = Strategy { stages: Some(stages.to_vec()), ..Strategy::default() };
        let batch_size = batch_size(known, 10);
        let assignment =
            Assignment { target: Some(RevisionId(2)), batch_size, rollout_strategy, ..assignment(1) };
        let report = (ApplyStatus::Applied, Some(true));
        Self { assignment, grants: Vec::new(), known, now: RunningTime(0), report }
    }

    /// Starts or reopens the rollout with a new machine, and runs it until it ends, stops or has waited for an hour.
    /// `connected` is the number of connected agents after so many stages. Returns the size of each new stage.
    fn run(&mut self, connected: impl Fn(u32) -> u64) -> Vec<u64> {
        self.assignment = self.assignment.reopened(self.now);
        let (mut rollout, mut stages) = (Rollout::new(1, Some(APPLY_TIMEOUT)), Vec::new());
        for _ in 0..3600 {
            self.now = self.now.after(Duration::from_secs(1));
            rollout.configure(&self.assignment);
            for (number, grant) in (0..).zip(&self.grants) {
                if !rollout.has(uid(number)) {
                    rollout.release(uid(number), grant);
                }
                rollout.update_status(uid(number), self.report.0, self.report.1);
            }
            rollout.evaluate(self.now);
            let released = self.grants.len() as u64;
            let candidates = connected(self.assignment.batches) - released;
            match rollout.step(self.now, candidates) {
                Step::Wait(_) => continue,
                Step::Release(size) => {
                    self.assignment.record_mut().fleet = rollout.fleet_size(candidates);
                    self.assignment.batches += 1;
                    let grant = Grant::new(RevisionId(2), self.assignment.batches, true, self.now);
                    self.grants.extend((0..size).map(|_| grant));
                    stages.push(size);
                    if size == candidates {
                        rollout.drain();
                    }
                    continue;
                }
                Step::Finish if rollout.is_proven(self.now, self.known.saturating_sub(released), 0) => {
                    self.assignment.state = AssignmentState::Done;
                    self.assignment.settled = self.assignment.target.take();
                }
                Step::Finish => self.assignment = self.assignment.suspended(self.now),
                Step::Stop(_) | Step::AskApproval => self.assignment.state = AssignmentState::Paused,
            }
            break;
        }
        stages
    }

    fn is_settled(&self) -> bool {
        self.assignment.settled.is_some()
    }
}

#[test]
fn a_rollout_to_nobody_is_done_but_proves_nothing() {
    let mut sim = Simulation::new(0, &[]);
    assert_eq!(sim.run(|_| 0), [0; 0]);
    assert_eq!(
        (sim.assignment.state, sim.now, sim.is_settled()),
        (AssignmentState::Done, RunningTime(1000), false)
    );
    assert_eq!(sim.run(|_| 200), [20; 10], "batches are sized for those that arrive");
    assert!(sim.is_settled());
}

#[test]
fn a_bad_revision_harms_only_the_first_stage_of_those_that_arrive() {
    let mut sim = Simulation::new(0, &[]);
    sim.run(|_| 0);
    sim.report = (ApplyStatus::Applied, Some(false));
    assert_eq!((sim.run(|_| 10), sim.assignment.state), (vec![1], AssignmentState::Paused));
}

#[test]
fn one_agent_proves_a_revision_that_matches_no_other() {
    let mut sim = Simulation::new(0, &[]);
    sim.run(|_| 0);
    assert_eq!((sim.run(|_| 1), sim.is_settled()), (vec![1], true));
}

#[test]
fn agents_that_return_after_the_first_stage_get_the_remaining_stages() {
    let mut sim = Simulation::new(10, &[10, 50, 100]);
    assert_eq!((sim.run(|stage| if stage == 0 { 10 } else { 1 }), sim.is_settled()), (vec![1], false));
    assert_eq!((sim.run(|_| 2), sim.is_settled()), (vec![1], false));
    assert_eq!((sim.run(|_| 10), sim.is_settled()), (vec![3, 5], true));
}

#[test]
fn a_few_agents_that_never_return_do_not_keep_a_revision_open() {
    for (remaining, is_settled) in [(9, true), (8, false)] {
        let mut sim = Simulation::new(10, &[]);
        sim.run(|stage| if stage == 0 { 10 } else { remaining });
        assert_eq!(sim.is_settled(), is_settled, "{remaining} remain");
    }
    let mut narrowed = Simulation::new(10, &[]);
    narrowed.known = 1;
    narrowed.run(|stage| if stage == 0 { 10 } else { 1 });
    assert!(narrowed.is_settled(), "agents that no longer match are not missing");
}

fn stage_of_two(strategy: Strategy) -> Rollout {
    let mut one = Assignment { batches: 1, rollout_strategy: strategy, ..assignment(1) };
    one.record_mut().fleet = 2;
    let mut rollout = Rollout::new(1, Some(APPLY_TIMEOUT));
    rollout.configure(&one);
    (0..2)
        .for_each(|number| rollout.release(uid(number), &Grant::new(RevisionId(2), 1, true, RunningTime(0))));
    rollout
}

fn without_soak() -> Strategy {
    Strategy { soak_seconds: Some(0), ..Strategy::default() }
}

#[test]
fn ignored_failures_and_an_absent_majority_prove_nothing() {
    let (mut rollout, now) = (stage_of_two(without_soak()), RunningTime(1));
    (0..2).for_each(|number| rollout.update_status(uid(number), ApplyStatus::Failed, None));
    rollout.ignore_failures(now);
    assert_eq!((rollout.step(now, 0), rollout.is_proven(now, 0, 0)), (Step::Finish, false));
    rollout.update_status(uid(0), ApplyStatus::Applied, None);
    assert!(rollout.is_proven(now, 2, 2) && !rollout.is_proven(now, 3, 3));
}

#[test]
fn an_approval_is_not_skipped_by_being_away() {
    let mut sim = Simulation::new(10, &[90]);
    sim.assignment.rollout_strategy.approval = Some(Approval::First);
    assert_eq!((sim.run(|stage| if stage == 0 { 10 } else { 9 }), sim.is_settled()), (vec![9], false));
    assert_eq!((sim.run(|_| 10), sim.assignment.state), (vec![], AssignmentState::Paused));
}

#[test]
fn a_catch_up_is_sized_for_the_agents_that_are_behind() {
    let mut sim = Simulation::new(1000, &[]);
    sim.assignment.settled = sim.assignment.target.take();
    assert_eq!(sim.run(|_| 20), [2; 10]);
}

#[test]
fn a_held_agent_neither_fails_nor_passes_and_keeps_the_rollout_going() {
    let (mut rollout, now) = (stage_of_two(without_soak()), RunningTime(0).after(APPLY_TIMEOUT * 9));
    (0..2).for_each(|number| rollout.update_status(uid(number), ApplyStatus::Held, Some(true)));
    assert_eq!((rollout.evaluate(now), rollout.step(now, 8)), (vec![], Step::Wait(None)));
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(true));
    assert_eq!((rollout.step(now, 8), rollout.step(now, 0)), (Step::Release(1), Step::Wait(None)));
    rollout.update_status(uid(1), ApplyStatus::Waiting, Some(true));
    assert_eq!(rollout.step(now, 0), Step::Wait(Some(now.after(APPLY_TIMEOUT))));
}

#[test]
fn a_held_stage_that_disconnects_is_awaited_and_then_replaced_by_one_agent() {
    let (mut rollout, now) =
        (stage_of_two(Strategy { stages: Some(vec![20, 90]), ..without_soak() }), RunningTime(1));
    for number in 0..2 {
        rollout.update_status(uid(number), ApplyStatus::Held, Some(true));
        rollout.update_presence(uid(number), false, None, now);
    }
    assert_eq!(
        (rollout.step(now, 8), rollout.step(now.after(APPLY_TIMEOUT), 8)),
        (Step::Wait(None), Step::Release(1))
    );
}
