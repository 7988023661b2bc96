//! A rollout that rests, compared with one that is evaluated at every turn.

use proptest::prelude::*;

use super::super::delivery::Baseline;
use super::super::tests::assignment;
use super::super::{ApplyStatus, Assignment, Grant, RevisionId, Strategy};
use super::tests::uid;
use super::*;

const AGENTS: u64 = 3;

/// A rollout whose agents have applied the revision at time 0.
fn soaking(soak_seconds: u64, absence_timeout: Option<Duration>) -> Rollout {
    let rollout_strategy = Strategy { soak_seconds: Some(soak_seconds), ..Strategy::default() };
    let mut rollout = Rollout::new(AGENTS, absence_timeout);
    rollout.configure(&Assignment { batches: 1, rollout_strategy, ..assignment(1) });
    for uid in (0..AGENTS).map(uid) {
        rollout.release(uid, &Grant::new(RevisionId(2), 1, true, RunningTime(0)));
        rollout.update_status(uid, ApplyStatus::Applied, Some(true));
        rollout.update_presence(uid, true, None, RunningTime(0));
    }
    rollout
}

#[test]
fn a_rollout_rests_after_a_scan_until_a_change_or_its_deadline() {
    let (mut rollout, now) = (soaking(60, None), RunningTime(10_000));
    assert!(rollout.waits(now) && !rollout.is_resting(now));
    rollout.mark_scanned();
    assert!(rollout.waits(now));
    let times = [10_000, 69_999, 70_000];
    assert_eq!(times.map(|at| rollout.is_resting(RunningTime(at))), [true, true, false]);
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(true));
    rollout.update_presence(uid(0), true, Some(Duration::from_secs(30)), now);
    rollout.forget(uid(AGENTS));
    assert!(rollout.is_resting(now));
    rollout.update_presence(uid(0), false, None, now);
    assert!(rollout.waits(now) && !rollout.is_resting(now));
}

#[test]
fn a_measured_rollout_rests_until_an_agents_metrics_are_overdue() {
    let mut rollout = soaking(600, None);
    let baseline = Some(Baseline::blank(RunningTime(0)));
    rollout.release(uid(0), &Grant { baseline, ..Grant::new(RevisionId(2), 1, true, RunningTime(0)) });
    rollout.update_status(uid(0), ApplyStatus::Applied, Some(true));
    let rests_after_scan = |rollout: &mut Rollout, scanned: i64, stepped: i64| {
        rollout.measure(uid(0), true, None, RunningTime(scanned));
        rollout.judge_delivery(Vec::new, RunningTime(scanned));
        rollout.mark_scanned();
        assert!(rollout.waits(RunningTime(stepped)));
        rollout.is_resting(RunningTime(stepped))
    };
    assert!(!rests_after_scan(&mut rollout, 0, 0), "it is not measured before its soak begins");
    assert!(rests_after_scan(&mut rollout, 1_000, 1_000));
    assert_eq!([59_999, 60_000].map(|at| rollout.is_resting(RunningTime(at))), [true, false]);

    let mut uncollected = rollout.clone();
    uncollected.measure(uid(0), false, None, RunningTime(2_000));
    assert!(!uncollected.is_resting(RunningTime(2_000)));

    assert!(!rests_after_scan(&mut rollout, 59_999, 60_001), "the deadline passed after the scan");
    assert!(!rests_after_scan(&mut rollout, 61_000, 61_000), "silence is a symptom");
}

fn change(rollout: &mut Rollout, (kind, agent, flag): (u8, u64, bool), now: RunningTime) {
    let uid = uid(agent);
    match kind {
        0 => rollout.update_status(uid, ApplyStatus::Applied, Some(flag)),
        1 => rollout.update_status(uid, if flag { ApplyStatus::Waiting } else { ApplyStatus::Held }, None),
        2 => rollout.update_presence(uid, flag, None, now),
        3 => rollout.update_presence(uid, true, Some(Duration::from_secs(if flag { 120 } else { 5 })), now),
        4 => rollout.set_departed(uid, flag),
        5 => rollout.set_assumed(uid, flag),
        6 => rollout.check_components(uid, Some(flag.into()), now),
        7 => rollout.observe(uid, Incarnation { started: 1 + u64::from(flag), session: 1 }, now),
        8 => rollout.record_progress(uid, now),
        9 if flag => rollout.ignore_agent(uid),
        9 => rollout.forget(uid),
        _ => rollout.release(uid, &Grant::new(RevisionId(2), 1, flag, now)),
    }
}

proptest! {
    #[test]
    fn a_resting_rollout_misses_no_step_and_no_failure(
        soak in prop::sample::select(vec![0, 20, 600]),
        absence in prop::sample::select(vec![None, Some(Duration::from_secs(100))]),
        script in prop::collection::vec(((0..11u8, 0..AGENTS, any::<bool>()), prop_oneof![1..20i64, 1..400i64]), 1..12),
    ) {
        let (mut resting, mut awake, mut now) = (soaking(soak, absence), soaking(soak, absence), RunningTime(0));
        for (event, seconds) in script {
            change(&mut resting, event, now);
            change(&mut awake, event, now);
            for _ in 0..seconds {
                now = now.after(Duration::from_secs(1));
                if !resting.is_resting(now) {
                    resting.mark_scanned();
                }
                let failed = awake.evaluate(now);
                let waits = failed.is_empty() && matches!(awake.step(now, 1), Step::Wait(_));
                prop_assert_eq!((resting.waits(now), resting.status(now)), (waits, awake.status(now)));
                for (uid, kind) in failed {
                    resting.record(uid, kind);
                    awake.record(uid, kind);
                }
            }
        }
    }
}
