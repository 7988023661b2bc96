//! The telemetry gate on a virtual clock. Agents report every 10 s and are updated after the fifth report.

use proptest::prelude::*;

use super::*;

/// Accepted, sent, lost, stalled.
type Counts = (u32, u32, u32, bool);

const HEALTHY: Counts = (100, 100, 0, false);
const QUIET: Counts = (0, 0, 0, false);
const DEAD_ENDPOINT: Counts = (100, 0, 0, true);
const LOGS: Scope = Scope::Signal(2);
const EXPORTER: Scope = Scope::Exporter(1);
const UPDATED: UnixMillis = UnixMillis(50_000);

fn samples(counts: impl IntoIterator<Item = Counts>) -> Vec<Sample> {
    let sample = |((accepted, sent, lost, stalled), number): (Counts, i64)| Sample {
        from: UnixMillis(number * 10_000),
        to: UnixMillis(number * 10_000 + 10_000),
        signals: [Flow::default(), Flow::default(), Flow { accepted, sent, lost }, Flow::default()],
        exporters: Exporters { stalled: stalled.into(), ..Exporters::default() },
    };
    counts.into_iter().zip(0..).map(sample).collect()
}

fn verdict_at(before: [Counts; 5], after: &[Counts], other: Counts, delay: u64) -> Verdict {
    let all = samples(before.into_iter().chain(after.iter().copied()));
    let now = all.last().unwrap().to.after(Duration::from_secs(delay));
    let mut others = ControlGroup::default();
    others.add(&Sample { from: now.before(Duration::from_secs(10)), to: now, ..samples([other])[0] }, now);
    Baseline::of(&all[..5], UPDATED).unwrap().evaluate(&all, update(0), &others, now)
}

fn update(hold: u64) -> Update {
    let (confirm, hold) = (Duration::from_secs(30), Duration::from_secs(hold));
    Update { released: UPDATED, applied: UPDATED, pending_since: UPDATED, confirm, hold }
}

/// The verdict after each report. `shape` gets every sample with its number; the first after the update is 0.
fn verdicts(reports: usize, hold: u64, shape: impl Fn(&mut Sample, i64)) -> Vec<Verdict> {
    let mut all = samples(vec![HEALTHY; 5 + reports]);
    all.iter_mut().zip(-5..).for_each(|(sample, number)| shape(sample, number));
    let baseline = Baseline::of(&all[..5], UPDATED).unwrap();
    let evaluate =
        |last: usize| baseline.evaluate(&all[..=last], update(hold), &ControlGroup::default(), all[last].to);
    (5..all.len()).map(evaluate).collect()
}

fn verdict(before: Counts, after: &[Counts]) -> Verdict {
    verdict_at([before; 5], after, HEALTHY, 0)
}

#[test]
fn each_symptom_fails_once_confirmed() {
    for (after, symptom, scope) in [
        (DEAD_ENDPOINT, Symptom::Stalled, EXPORTER),
        ((100, 100, 0, true), Symptom::Stalled, EXPORTER),
        ((100, 0, 100, false), Symptom::Loss, LOGS),
        ((70, 70, 30, false), Symptom::Loss, LOGS),
        ((100, 5, 0, false), Symptom::Undelivered, LOGS),
        (QUIET, Symptom::Idle, LOGS),
    ] {
        assert_eq!(verdict(HEALTHY, &[after; 2]), Verdict::Pending, "{symptom:?}");
        assert_eq!(verdict(HEALTHY, &[after; 3]), Verdict::Failing(symptom, scope));
        assert_eq!(
            verdict(HEALTHY, &[HEALTHY, HEALTHY, after, after, after]),
            Verdict::Failing(symptom, scope),
            "late"
        );
        assert_eq!(
            verdict(HEALTHY, &[after, after, HEALTHY]),
            Verdict::Delivering,
            "a slow start: {symptom:?}"
        );
    }
}

#[test]
fn filtering_and_less_traffic_are_not_failures() {
    assert_eq!(verdict(HEALTHY, &[(100, 20, 0, false); 6]), Verdict::Delivering);
    assert_eq!(verdict(HEALTHY, &[(1, 1, 0, false); 6]), Verdict::Delivering);
    assert_eq!(verdict(QUIET, &[QUIET]), Verdict::Delivering);
}

#[test]
fn preexisting_failures_are_ignored() {
    for broken in [DEAD_ENDPOINT, (100, 50, 50, false), (100, 0, 0, false)] {
        assert_eq!(verdict(broken, &[broken; 6]), Verdict::Delivering, "{broken:?}");
    }
}

#[test]
fn sporadic_traffic_is_waited_for_and_gaps_do_not_hide_a_failure() {
    let (before, dropped) = ([HEALTHY, QUIET, QUIET, HEALTHY, QUIET], (100, 0, 100, false));
    assert_eq!(verdict_at(before, &[QUIET; 2], HEALTHY, 0), Verdict::Pending);
    assert_eq!(verdict_at(before, &[QUIET; 3], HEALTHY, 0), Verdict::Delivering);
    assert_eq!(
        verdict_at(before, &[dropped, QUIET, dropped], HEALTHY, 0),
        Verdict::Failing(Symptom::Loss, LOGS)
    );
}

#[test]
fn shared_outage_holds_the_rollout_and_shared_idleness_does_not() {
    assert_eq!(verdict_at([HEALTHY; 5], &[DEAD_ENDPOINT; 20], (100, 0, 100, false), 0), Verdict::Pending);
    assert_eq!(verdict_at([HEALTHY; 5], &[QUIET; 20], QUIET, 0), Verdict::Delivering);
    assert_eq!(
        verdict_at([HEALTHY; 5], &[DEAD_ENDPOINT; 3], QUIET, 0),
        Verdict::Failing(Symptom::Stalled, EXPORTER)
    );
}

#[test]
fn reports_from_before_the_update_prove_nothing_and_silence_fails() {
    assert_eq!(verdict_at([HEALTHY; 5], &[], HEALTHY, 45), Verdict::Pending);
    assert_eq!(verdict_at([HEALTHY; 5], &[], HEALTHY, 46), Verdict::Failing(Symptom::Silent, Scope::Agent));
    assert_eq!(Baseline::of(&samples([HEALTHY]), UnixMillis(56_000)), None);
    assert_eq!(Baseline::of(&[], UPDATED), None);
}

#[test]
fn a_signal_that_is_dropped_fails_while_the_others_flow() {
    let results = verdicts(3, 0, |sample, number| {
        sample.signals[0] = Flow { accepted: 23, sent: 23, lost: 0 };
        sample.signals[2] = Flow { accepted: 77, sent: if number < 0 { 77 } else { 0 }, lost: 0 };
    });
    assert_eq!(results, [Verdict::Pending, Verdict::Pending, Verdict::Failing(Symptom::Undelivered, LOGS)]);
}

#[test]
fn an_exporter_fails_beside_one_that_works_and_one_that_was_broken() {
    let before = Exporters { sending: 1 | 2, stalled: 4, losing: 8, starved: 16 };
    for (after, symptom) in [
        (Exporters { stalled: 4 | 1, ..before }, Symptom::Stalled),
        (Exporters { losing: 8 | 1, ..before }, Symptom::Loss),
        (Exporters { starved: 16 | 1, ..before }, Symptom::Starved),
    ] {
        let after = Exporters { sending: 2, ..after };
        let results =
            verdicts(3, 0, |sample, number| sample.exporters = if number < 0 { before } else { after });
        assert_eq!(results[2], Verdict::Failing(symptom, EXPORTER));
    }
    assert_eq!(verdicts(6, 0, |sample, _| sample.exporters = before), [Verdict::Delivering; 6]);
}

#[test]
fn exporters_are_evaluated_at_any_bit_position() {
    assert_eq!(bits(1 << 63 | 4).collect::<Vec<_>>(), [4, 1 << 63]);
    let (sending, bit) = (u64::MAX, 1 << 40);
    let others = Exporters { sending: !bit, ..Exporters::default() };
    for (after, symptom) in [
        (Exporters { stalled: bit, ..others }, Symptom::Stalled),
        (Exporters { losing: bit, ..others }, Symptom::Loss),
        (Exporters { starved: bit, ..others }, Symptom::Starved),
    ] {
        let before = Exporters { sending, ..Exporters::default() };
        let results =
            verdicts(3, 0, |sample, number| sample.exporters = if number < 0 { before } else { after });
        assert_eq!(results[2], Verdict::Failing(symptom, Scope::Exporter(bit)));
    }
}

#[test]
fn intermittently_fed_exporter_may_be_starved() {
    let results = verdicts(6, 0, |sample, number| {
        sample.exporters = Exporters {
            sending: (number == -2).into(),
            starved: (number != -2).into(),
            ..Exporters::default()
        };
    });
    assert_eq!(results, [Verdict::Delivering; 6]);
}

#[test]
fn a_steady_loss_is_tolerated_up_to_the_margin() {
    let before = (100, 70, 30, false);
    assert_eq!(verdict(before, &[(100, 61, 39, false); 3]), Verdict::Delivering);
    assert_eq!(verdict(before, &[(100, 59, 41, false); 3]), Verdict::Failing(Symptom::Loss, LOGS));
}

#[test]
fn a_symptom_is_shared_in_the_scope_in_which_the_others_have_it() {
    let mut sample = samples([(100, 0, 0, false)])[0];
    sample.exporters.starved = 1;
    let shares = |sample: &Sample, scope, symptom| {
        let mut others = ControlGroup::default();
        others.add(sample, sample.to);
        others.shares(scope, symptom)
    };
    assert!(shares(&sample, Scope::Agent, Symptom::Undelivered));
    assert!(shares(&sample, EXPORTER, Symptom::Starved));
    sample.signals[0] = Flow { accepted: 100, sent: 100, lost: 0 };
    assert!(shares(&sample, LOGS, Symptom::Undelivered));
    assert!(!shares(&sample, Scope::Agent, Symptom::Undelivered));
    assert_eq!(sample.sent_per_second().to_string(), "10");
}

#[test]
fn long_batches_are_waited_for_and_do_not_hide_a_dead_endpoint() {
    let run_with_hold = |is_dead: bool| {
        verdicts(40, 120, move |sample, number| {
            // The two signals are flushed at different times.
            for (index, phase) in [(0, 7), (2, 11)] {
                let sent = if number < 0 { 100 } else { 1200 * u32::from(!is_dead && number % 12 == phase) };
                sample.signals[index] = Flow { accepted: 100, sent, lost: 0 };
                sample.exporters.stalled |= u64::from(sent == 0) << index;
            }
        })
    };
    assert_eq!(run_with_hold(false), [&[Verdict::Pending; 11][..], &[Verdict::Delivering; 29]].concat());
    assert_eq!(run_with_hold(true)[13..15], [Verdict::Pending, Verdict::Failing(Symptom::Stalled, EXPORTER)]);
}

#[test]
fn legacy_baseline_with_only_a_total_is_supported() {
    let stored = r#"{"sent_per_million":1000000,"lost_permille":0,"interval_seconds":10,"idle":false,"steady":true,"stalled":true}"#;
    let baseline: Baseline = serde_json::from_str(stored).unwrap();
    let evaluate = |counts| {
        baseline.evaluate(&samples([counts; 8]), update(0), &ControlGroup::default(), UnixMillis(80_000))
    };
    assert_eq!(evaluate((100, 100, 0, true)), Verdict::Delivering);
    assert_eq!(evaluate(DEAD_ENDPOINT), Verdict::Failing(Symptom::Undelivered, Scope::Agent));
    let new = Baseline::with_components(Baseline::of(&samples([HEALTHY; 5]), UPDATED), u64::MAX);
    assert_eq!(serde_json::from_str(&serde_json::to_string(&new).unwrap()).ok(), new);
}

proptest! {
    #[test]
    fn an_agent_that_behaves_as_before_never_fails(
        counts in (0..5000u32, 0..5000u32, 0..5000u32, any::<bool>()), reports in 1..20usize,
    ) {
        prop_assert!(!matches!(verdict(counts, &vec![counts; reports]), Verdict::Failing(..)));
    }

    #[test]
    fn extreme_counts_do_not_fail_on_one_sample(before in any::<[Counts; 5]>(), after in prop::collection::vec(any::<Counts>(), 0..2)) {
        prop_assert!(!matches!(verdict_at(before, &after, HEALTHY, 0), Verdict::Failing(..)), "one sample is never enough");
    }
}
