//! A rollout on a virtual clock.

use proptest::prelude::*;

use super::super::{ApplyStatus, Grant, RevisionId};
use super::released::Released;
use super::*;

pub(super) fn uid(number: u64) -> InstanceUid {
    let mut bytes = [1; 16];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    InstanceUid::try_from_slice(&bytes).unwrap()
}

fn grant(at: i64) -> Grant {
    Grant::new(RevisionId(2), 1, true, RunningTime(at))
}

fn released(count: u64, size: u64) -> Rollout {
    let mut rollout = Rollout::new(size, Some(APPLY_TIMEOUT));
    (0..count).for_each(|number| rollout.release(uid(number), &grant(0)));
    rollout
}

fn expect_fault(step: Step) -> Fault {
    match step {
        Step::Stop(fault) => fault,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_batch_is_a_share_of_the_agents_and_at_least_one() {
    assert_eq!(batch_size(1000, 10), 100);
    assert_eq!(batch_size(5, 10), 1);
    assert_eq!(batch_size(11, 10), 2);
    assert_eq!(batch_size(0, 10), 1);
    assert_eq!(batch_size(7, 100), 7);
}

#[test]
fn next_batch_starts_after_the_previous_one_applied() {
    let mut rollout = released(2, 2);
    assert_eq!(rollout.step(RunningTime(5), 8), Step::Wait(Some(RunningTime(300_000))));
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(true));
    rollout.update_status(uid(1), ApplyStatus::Applying, Some(true));
    assert!(matches!(rollout.step(RunningTime(5), 8), Step::Wait(_)));
    rollout.update_status(uid(1), ApplyStatus::Applied, None);
    assert_eq!(rollout.step(RunningTime(5), 8), Step::Release(2));
    assert_eq!(rollout.step(RunningTime(5), 1), Step::Release(1));
    assert_eq!(rollout.step(RunningTime(5), 0), Step::Finish);
}

#[test]
fn the_first_failure_stops_it() {
    let mut rollout = released(3, 3);
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(true));
    rollout.update_status(uid(1), ApplyStatus::Failed, Some(true));
    let fault = expect_fault(rollout.step(RunningTime(5), 8));
    assert_eq!((fault.kind, fault.agent), (FaultKind::Failed, Some(uid(1))));
}

#[test]
fn lost_health_stops_rollout_but_preexisting_unhealthiness_does_not() {
    let mut rollout = released(1, 1);
    rollout.update_status(uid(0), ApplyStatus::Applying, Some(false));
    assert!(matches!(rollout.step(RunningTime(5), 8), Step::Wait(_)), "it restarts while it applies");
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(false));
    assert_eq!(expect_fault(rollout.step(RunningTime(5), 8)).kind, FaultKind::HealthLost);
    let mut unhealthy = Rollout::new(1, Some(APPLY_TIMEOUT));
    unhealthy.release(uid(0), &Grant { was_healthy: false, ..grant(0) });
    unhealthy.update_status(uid(0), ApplyStatus::Applied, Some(false));
    assert_eq!(unhealthy.step(RunningTime(5), 8), Step::Release(1));
}

#[test]
fn health_that_is_lost_later_stops_it_too() {
    let mut rollout = released(1, 1);
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(true));
    rollout.release(uid(1), &grant(1000));
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(false));
    let fault = expect_fault(rollout.step(RunningTime(2000), 8));
    assert_eq!((fault.kind, fault.agent), (FaultKind::HealthLost, Some(uid(0))));
}

#[test]
fn unresponsive_connected_agent_stops_rollout_after_five_minutes() {
    let rollout = released(1, 1);
    assert!(matches!(rollout.step(RunningTime(299_999), 8), Step::Wait(_)));
    assert_eq!(expect_fault(rollout.step(RunningTime(300_000), 8)).kind, FaultKind::NoAnswer);
    let mut unanswered = released(1, 1);
    unanswered.update_status(uid(0), ApplyStatus::Unanswered, None);
    assert_eq!(expect_fault(unanswered.step(RunningTime(5), 8)).kind, FaultKind::NoAnswer);
}

const MINUTE: i64 = 60_000;

#[test]
fn slow_poller_gets_three_poll_intervals() {
    let mut rollout = released(2, 2);
    rollout.update_presence(uid(0), true, Some(Duration::from_secs(600)), RunningTime(0));
    rollout.update_presence(uid(1), true, Some(Duration::from_secs(30)), RunningTime(0));
    rollout.update_status(uid(1), ApplyStatus::Applied, None);
    assert_eq!(rollout.step(RunningTime(6 * MINUTE), 8), Step::Wait(Some(RunningTime(30 * MINUTE))));
    assert_eq!(expect_fault(rollout.step(RunningTime(30 * MINUTE), 8)).agent, Some(uid(0)));
    assert_eq!(rollout.response_timeout(uid(0)), Duration::from_secs(1800));
    assert_eq!(rollout.response_timeout(uid(1)), APPLY_TIMEOUT);
}

#[test]
fn disconnect_before_response_is_no_fault_and_reconnect_resets_timeout() {
    let mut rollout = released(2, 2);
    rollout.update_status(uid(1), ApplyStatus::Applied, None);
    rollout.update_presence(uid(0), false, None, RunningTime(MINUTE));
    rollout.update_status(uid(0), ApplyStatus::Unanswered, None);
    assert_eq!(rollout.step(RunningTime(5 * MINUTE), 8), Step::Wait(Some(RunningTime(6 * MINUTE))));
    assert_eq!(rollout.step(RunningTime(6 * MINUTE), 8), Step::Release(2), "it holds up nobody");
    rollout.update_presence(uid(0), true, None, RunningTime(7 * MINUTE));
    rollout.update_status(uid(0), ApplyStatus::Waiting, None);
    assert_eq!(rollout.step(RunningTime(8 * MINUTE), 8), Step::Wait(Some(RunningTime(12 * MINUTE))));
    assert_eq!(expect_fault(rollout.step(RunningTime(12 * MINUTE), 8)).kind, FaultKind::NoAnswer);
}

#[test]
fn fully_disconnected_batch_blocks_the_next() {
    let mut rollout = released(2, 2);
    (0..2).for_each(|number| rollout.update_presence(uid(number), false, None, RunningTime(MINUTE)));
    for candidates in [8, 0] {
        let fault = expect_fault(rollout.step(RunningTime(100 * MINUTE), candidates));
        assert_eq!((fault.kind, fault.agent), (FaultKind::Left, Some(uid(0))), "nor is it settled for all");
    }
    assert_eq!(rollout.timed_out_disconnects(RunningTime(100 * MINUTE)), [uid(0), uid(1)]);
    rollout.update_presence(uid(1), true, None, RunningTime(100 * MINUTE));
    rollout.update_status(uid(1), ApplyStatus::Applied, None);
    assert_eq!(rollout.step(RunningTime(101 * MINUTE), 8), Step::Release(2));
    // What an earlier batch did says nothing about the last one.
    rollout.release(uid(2), &Grant { batch: 2, ..grant(101 * MINUTE) });
    rollout.update_presence(uid(2), false, None, RunningTime(102 * MINUTE));
    assert_eq!(expect_fault(rollout.step(RunningTime(200 * MINUTE), 8)).kind, FaultKind::Left);
    assert!(rollout.ignore_failures(RunningTime(200 * MINUTE)).is_empty());
    rollout.ignore_agent(uid(2));
    assert_eq!(rollout.step(RunningTime(200 * MINUTE), 8), Step::Release(2));
}

#[test]
fn absence_timeout_is_configurable() {
    for (absence, minutes) in [(Some(Duration::from_secs(60)), 2), (Some(Duration::from_secs(3600)), 61)] {
        let mut rollout = Rollout::new(1, absence);
        rollout.release(uid(0), &grant(0));
        rollout.update_presence(uid(0), false, None, RunningTime(MINUTE));
        assert_eq!(
            rollout.step(RunningTime(minutes * MINUTE - 1), 8),
            Step::Wait(Some(RunningTime(minutes * MINUTE)))
        );
        assert_eq!(expect_fault(rollout.step(RunningTime(minutes * MINUTE), 8)).kind, FaultKind::Left);
    }
    let mut rollout = Rollout::new(1, None);
    rollout.release(uid(0), &grant(0));
    rollout.update_presence(uid(0), false, None, RunningTime(MINUTE));
    assert_eq!(rollout.step(RunningTime(1000 * MINUTE), 8), Step::Wait(None), "without end");
}

#[test]
fn resume_ignores_existing_faults_but_not_new_ones() {
    let mut rollout = released(2, 2);
    rollout.update_status(uid(0), ApplyStatus::Failed, None);
    rollout.update_status(uid(1), ApplyStatus::Applied, None);
    assert_eq!(rollout.ignore_failures(RunningTime(5)), [uid(0)]);
    assert_eq!(rollout.step(RunningTime(5), 8), Step::Release(2));
    rollout.update_status(uid(1), ApplyStatus::Failed, None);
    assert_eq!(expect_fault(rollout.step(RunningTime(5), 8)).agent, Some(uid(1)));
}

#[derive(Debug, Clone)]
enum Event {
    Tick,
    Report(u64, ApplyStatus, Option<bool>),
    Resume,
    Seconds(u16),
    Presence(u64, bool),
}

fn any_event() -> impl Strategy<Value = Event> {
    let apply_status = prop_oneof![
        6 => Just(ApplyStatus::Applied),
        1 => Just(ApplyStatus::Applying),
        1 => Just(ApplyStatus::Failed),
    ];
    prop_oneof![
        4 => Just(Event::Tick),
        8 => (0..20u64, apply_status, any::<Option<bool>>()).prop_map(|(n, s, h)| Event::Report(n, s, h)),
        1 => Just(Event::Resume),
        1 => (0..200u16).prop_map(Event::Seconds),
        2 => (0..20u64, any::<bool>()).prop_map(|(n, connected)| Event::Presence(n, connected)),
    ]
}

proptest! {
    /// At most one batch is in progress, and no agent is released while a fault is unresolved.
    #[test]
    fn at_most_one_batch_is_unsettled(size in 1..7u64, events in prop::collection::vec(any_event(), 0..120)) {
        let (mut rollout, mut next, mut now) = (Rollout::new(size, Some(APPLY_TIMEOUT)), 0u64, RunningTime(0));
        for event in events {
            match event {
                Event::Report(number, apply_status, healthy) => rollout.update_status(uid(number), apply_status, healthy),
                Event::Resume => drop(rollout.ignore_failures(now)),
                Event::Presence(number, connected) => rollout.update_presence(uid(number), connected, None, now),
                Event::Seconds(seconds) => now = RunningTime(now.0 + i64::from(seconds) * 1000),
                Event::Tick => {
                    let before = rollout.clone();
                    match rollout.step(now, 20 - next) {
                        Step::Release(count) => {
                            prop_assert!(count <= size && count > 0);
                            let is_over = |one: &Released| one.is_settled() || one.disconnected_at.is_some_and(|_| now >= one.due());
                            prop_assert!(before.released.values().all(is_over));
                            prop_assert!(before.released.values().all(|one| one.fault(before.gates(), now).is_none()));
                            for number in next..next + count {
                                rollout.release(uid(number), &Grant { at: now, ..grant(0) });
                            }
                            next += count;
                        }
                        Step::AskApproval => prop_assert!(false, "no approval was asked for"),
                        Step::Finish => prop_assert_eq!(next, 20),
                        Step::Stop(fault) => prop_assert!(fault.agent.is_some_and(|uid| before.has(uid))),
                        Step::Wait(Some(due)) => prop_assert!(due > now),
                        Step::Wait(None) => prop_assert!(before.released.values().any(|one| one.disconnected_at.is_some())),
                    }
                }
            }
        }
    }
}
