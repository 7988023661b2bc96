//! Rollouts under constant agent churn, on a virtual clock.

use super::super::strategy::RolloutRecord;
use super::super::tests::assignment;
use super::super::{ApplyStatus, Assignment, Grant, RevisionId, Strategy};
use super::tests::uid;
use super::*;

/// Seconds per tick.
const TICK: i64 = 5;

/// What a revision does to an agent 10 s after its release.
#[derive(Debug, Clone, Copy, PartialEq)]
enum RevisionEffect {
    Nothing,
    Unhealthy,
    Crashes,
    ShutsDown,
}

/// Returns the final step and the size of each stage.
fn roll_out(
    agents: u64,
    per_minute: u64,
    strategy: Strategy,
    effect: RevisionEffect,
    mut seed: u64,
) -> (Step, Vec<u64>) {
    let batch_size = batch_size(agents, 10);
    let mut config = Assignment { batch_size, rollout_strategy: strategy, ..assignment(1) };
    let mut rollout = Rollout::new(batch_size, Some(APPLY_TIMEOUT));
    // Each pod's number, and when it was released.
    let mut pods: Vec<(u64, Option<i64>)> = (0..agents).map(|number| (number, None)).collect();
    let (mut replaced, mut others, mut stages) = (0, 0, Vec::new());
    for second in (TICK..6 * 3600).step_by(TICK as usize) {
        let now = RunningTime(second * 1000);
        rollout.configure(&config);
        while replaced < per_minute * second as u64 / 60 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let new = (agents + replaced, None);
            let (old, released) = std::mem::replace(&mut pods[((seed >> 33) % agents) as usize], new);
            rollout.update_presence(uid(old), false, None, now);
            rollout.set_departed(uid(old), true);
            (replaced, others) = (replaced + 1, others + u64::from(released.is_none()));
        }
        rollout.set_others_departed(others);
        for (uid, age) in pods.iter().filter_map(|(number, at)| Some((uid(*number), second - (*at)?))) {
            let has_effect = |expected| effect == expected && age >= 10;
            rollout.update_status(uid, ApplyStatus::Applied, Some(!has_effect(RevisionEffect::Unhealthy)));
            rollout.update_presence(
                uid,
                !has_effect(RevisionEffect::Crashes) && !has_effect(RevisionEffect::ShutsDown),
                None,
                now,
            );
            rollout.set_departed(uid, has_effect(RevisionEffect::ShutsDown));
        }
        rollout.evaluate(now);
        let candidates = pods.iter().filter(|(_, released)| released.is_none()).count() as u64;
        match rollout.step(now, candidates) {
            Step::Wait(_) => {}
            Step::Release(size) => {
                config.rollout_strategy.record =
                    Some(RolloutRecord { fleet: rollout.fleet_size(candidates), ..RolloutRecord::default() });
                config.batches += 1;
                stages.push(size);
                for (number, released) in pods.iter_mut().filter(|pod| pod.1.is_none()).take(size as usize) {
                    rollout.release(uid(*number), &Grant::new(RevisionId(2), config.batches, true, now));
                    *released = Some(second);
                }
                if size == candidates {
                    rollout.drain();
                }
            }
            end => return (end, stages),
        }
    }
    (Step::Wait(None), stages)
}

fn staged() -> Strategy {
    Strategy { stages: Some(vec![1, 10, 50]), ..Strategy::default() }
}

/// With 2% of the agents replaced each minute.
fn good_revisions_finish_and_bad_ones_stop(agents: u64, rounds: u64) {
    for seed in 0..rounds {
        let run = |effect| roll_out(agents, agents / 50, Strategy::default(), effect, seed);
        let (end, stages) = run(RevisionEffect::Nothing);
        assert_eq!((end, stages.len()), (Step::Finish, 10), "seed {seed}: {stages:?}");
        let (effect, kind) = [
            (RevisionEffect::Unhealthy, FaultKind::HealthLost),
            (RevisionEffect::Crashes, FaultKind::Disconnected),
            (RevisionEffect::ShutsDown, FaultKind::Left),
        ][seed as usize % 3];
        let (end, stages) = run(effect);
        assert!(matches!(&end, Step::Stop(fault) if fault.kind == kind), "seed {seed}: {end:?}");
        assert_eq!(stages, [agents / 10], "seed {seed}: {effect:?}");
    }
}

#[test]
fn under_churn_good_revisions_finish_and_bad_ones_stop_in_the_first_stage() {
    good_revisions_finish_and_bad_ones_stop(200, 9);
}

#[test]
fn stages_are_sized_once_while_a_pod_is_replaced_every_five_seconds() {
    for seed in 0..5 {
        let (end, stages) = roll_out(500, 12, staged(), RevisionEffect::Nothing, seed);
        assert_eq!((end, &stages[..3], stages.len()), (Step::Finish, &[5, 45, 200][..], 4), "seed {seed}");
    }
}

#[test]
fn a_rollout_ends_although_most_agents_are_replaced_within_a_soak() {
    let slow = Strategy { soak_seconds: Some(900), later_soak_seconds: Some(900), ..staged() };
    let (end, stages) = roll_out(200, 12, slow, RevisionEffect::Nothing, 1);
    assert!(end == Step::Finish && stages.len() <= 5, "{end:?} after {stages:?}");
}

#[test]
fn releases_one_agent_at_a_time_while_none_survives_the_soak() {
    for (agents, expected) in [(100, &[1, 1, 1][..]), (2, &[1, 1])] {
        let (end, stages) = roll_out(agents, 0, staged(), RevisionEffect::ShutsDown, 0);
        assert!(matches!(&end, Step::Stop(fault) if fault.kind == FaultKind::Left), "{end:?}");
        assert_eq!(stages, expected);
    }
}

mod full {
    #[test]
    #[ignore = "runs in make test-full"]
    fn of_10_000_agents_under_churn_20_good_revisions_finish_and_20_bad_ones_stop() {
        super::good_revisions_finish_and_bad_ones_stop(10_000, 20);
    }
}
