//! The telemetry gate on a virtual clock. Agents report every 10 s and are updated after the fifth report.

use proptest::prelude::*;

use super::*;

/// Accepted, sent, lost, stalled.
type Counts = (u64, u64, u64, bool);

const FINE: Counts = (100, 100, 0, false);
const QUIET: Counts = (0, 0, 0, false);
const DEAD_ENDPOINT: Counts = (100, 0, 0, true);
const UPDATED: UnixMillis = UnixMillis(50_000);

fn samples(counts: impl IntoIterator<Item = Counts>) -> Vec<Sample> {
    let sample = |((accepted, sent, lost, stalled), number): (Counts, i64)| Sample {
        from: UnixMillis(number * 10_000),
        to: UnixMillis(number * 10_000 + 10_000),
        accepted,
        sent,
        lost,
        stalled,
    };
    counts.into_iter().zip(0..).map(sample).collect()
}

fn verdict_at(before: [Counts; 5], after: &[Counts], other: Counts, delay: u64) -> Verdict {
    let all = samples(before.into_iter().chain(after.iter().copied()));
    let now = all.last().unwrap().to.after(Duration::from_secs(delay));
    let mut others = Others::default();
    others.add(&Sample { from: now.before(Duration::from_secs(10)), to: now, ..samples([other])[0] }, now);
    let update = Update { released: UPDATED, applied: UPDATED, confirm: Duration::from_secs(30) };
    Baseline::of(&all[..5], UPDATED).unwrap().judge(&all, update, &others, now)
}

fn verdict(before: Counts, after: &[Counts]) -> Verdict {
    verdict_at([before; 5], after, FINE, 0)
}

#[test]
fn each_way_to_stop_delivering_fails_once_it_has_lasted() {
    for (after, symptom) in [
        (DEAD_ENDPOINT, Symptom::Stalled),
        ((100, 100, 0, true), Symptom::Stalled),
        ((100, 0, 100, false), Symptom::Loss),
        ((70, 70, 30, false), Symptom::Loss),
        ((100, 5, 0, false), Symptom::Undelivered),
        (QUIET, Symptom::Idle),
    ] {
        assert_eq!(verdict(FINE, &[after; 2]), Verdict::Pending, "{symptom:?}");
        assert_eq!(verdict(FINE, &[after; 3]), Verdict::Failing(symptom));
        assert_eq!(verdict(FINE, &[FINE, FINE, after, after, after]), Verdict::Failing(symptom), "late");
        assert_eq!(verdict(FINE, &[after, after, FINE]), Verdict::Delivering, "a slow start: {symptom:?}");
    }
}

#[test]
fn filtering_and_less_traffic_are_not_failures() {
    assert_eq!(verdict(FINE, &[(100, 20, 0, false); 6]), Verdict::Delivering);
    assert_eq!(verdict(FINE, &[(1, 1, 0, false); 6]), Verdict::Delivering);
    assert_eq!(verdict(QUIET, &[QUIET]), Verdict::Delivering);
}

#[test]
fn what_was_broken_before_does_not_count() {
    for broken in [DEAD_ENDPOINT, (100, 50, 50, false), (100, 0, 0, false)] {
        assert_eq!(verdict(broken, &[broken; 6]), Verdict::Delivering, "{broken:?}");
    }
}

#[test]
fn sporadic_traffic_is_waited_for_and_gaps_do_not_hide_a_failure() {
    let (before, dropped) = ([FINE, QUIET, QUIET, FINE, QUIET], (100, 0, 100, false));
    assert_eq!(verdict_at(before, &[QUIET; 2], FINE, 0), Verdict::Pending);
    assert_eq!(verdict_at(before, &[QUIET; 3], FINE, 0), Verdict::Delivering);
    assert_eq!(verdict_at(before, &[dropped, QUIET, dropped], FINE, 0), Verdict::Failing(Symptom::Loss));
}

#[test]
fn an_outage_that_the_others_share_holds_the_rollout_and_shared_quiet_does_not() {
    assert_eq!(verdict_at([FINE; 5], &[DEAD_ENDPOINT; 20], (100, 0, 100, false), 0), Verdict::Pending);
    assert_eq!(verdict_at([FINE; 5], &[QUIET; 20], QUIET, 0), Verdict::Delivering);
    assert_eq!(verdict_at([FINE; 5], &[DEAD_ENDPOINT; 3], QUIET, 0), Verdict::Failing(Symptom::Stalled));
}

#[test]
fn reports_from_before_the_update_prove_nothing_and_silence_fails() {
    assert_eq!(verdict_at([FINE; 5], &[], FINE, 45), Verdict::Pending);
    assert_eq!(verdict_at([FINE; 5], &[], FINE, 46), Verdict::Failing(Symptom::Silent));
    assert_eq!(Baseline::of(&samples([FINE]), UnixMillis(56_000)), None);
    assert_eq!(Baseline::of(&[], UPDATED), None);
}

proptest! {
    #[test]
    fn an_agent_that_behaves_as_before_never_fails(
        counts in (0..5000u64, 0..5000u64, 0..5000u64, any::<bool>()), reports in 1..20usize,
    ) {
        prop_assert!(!matches!(verdict(counts, &vec![counts; reports]), Verdict::Failing(_)));
    }

    #[test]
    fn extreme_counts_are_judged(before in any::<[Counts; 5]>(), after in prop::collection::vec(any::<Counts>(), 0..2)) {
        prop_assert!(!matches!(verdict_at(before, &after, FINE, 0), Verdict::Failing(_)), "one sample is never enough");
    }
}
