//! The telemetry gate, in whole rollouts over model Collectors on a virtual clock.

mod collector;
mod coverage;
mod findings;
mod fleet;
mod seeded;
mod window;

use std::ops::Range;

use collector::{Flaw, Outage, Pipeline, Traffic, at};
use fleet::{End, Outcome, Scenario};
use proptest::prelude::{any, prop, prop_assert, proptest};

use super::*;
use crate::assignment::rollout::Doubt;
use crate::assignment::strategy::VolumeDrop;

const LOGS: Pipeline = Pipeline::new(Signal::Logs, "filelog", "otlp", Traffic::Steady);
const SHOP: Pipeline = Pipeline::new(Signal::Logs, "filelog/shop", "otlp/shop", Traffic::Steady);
const IDLE: Pipeline = Pipeline::new(Signal::Traces, "otlp", "otlp", Traffic::Idle);
const FOR_EVER: i64 = i64::MAX;

const fn scraped(interval: i64) -> Pipeline {
    Pipeline::new(Signal::Metrics, "hostmetrics", "otlp/metrics", Traffic::Scraped(interval))
}

fn outage(seconds: Range<i64>) -> Outage {
    Outage { seconds, is_permanent: false }
}

#[track_caller]
fn assert_ends(scenario: &Scenario, end: &End) -> Outcome {
    let outcome = scenario.run();
    assert_eq!(outcome.end, *end, "{outcome:?} of {scenario:?}");
    outcome
}

/// Checks that the first stage is rolled back, for a reason that ends like this.
#[track_caller]
fn assert_rolled_back(scenario: &Scenario, reason: &str) -> Outcome {
    let outcome = scenario.run();
    let is_named = matches!(&outcome.end, End::RolledBack(text) if text.ends_with(reason));
    assert!(is_named && outcome.released == 1, "{outcome:?} of {scenario:?}");
    outcome
}

#[test]
fn a_wrong_key_is_rolled_back_under_any_traffic_beside_a_steady_pipeline() {
    for (traffic, within) in [
        (Traffic::Steady, 70),
        (Traffic::Scraped(30), 100),
        (Traffic::Scraped(60), 160),
        (Traffic::Bursty(60), 900),
    ] {
        for (agents, history) in [(1, 600), (2, 600), (2, 15), (2, 0)] {
            let pipeline = Pipeline { traffic, ..scraped(0) };
            let scenario = Scenario::new(&[LOGS, pipeline], &[LOGS, pipeline.with(Flaw::WrongKey)]);
            let scenario = Scenario { agents, history, ..scenario };
            let outcome = assert_rolled_back(&scenario, "requests fail (metrics to otlp/metrics)");
            assert!(outcome.second <= within, "{outcome:?} of {scenario:?}");
        }
    }
}

#[test]
fn a_backend_that_discards_data_fails_a_revision_if_that_is_new_and_lasts() {
    let discarded = [LOGS.with(Flaw::Discarded(FOR_EVER))];
    for agents in [1, 2] {
        let scenario = Scenario { agents, ..Scenario::new(&[LOGS], &discarded) };
        assert_rolled_back(&scenario, "(logs to otlp): partial success: too old");
    }
    assert_ends(&Scenario::new(&discarded, &discarded), &End::Done);
    assert_ends(&Scenario::new(&[LOGS], &[LOGS.with(Flaw::Discarded(3))]), &End::Done);
    let shared = Scenario { canary_before: Some(vec![LOGS]), ..Scenario::new(&discarded, &discarded) };
    assert!(matches!(shared.run().end, End::Waiting(_)), "an unchanged agent has the same fault");
}

#[test]
fn a_new_receiver_that_cannot_read_its_only_file_is_rolled_back() {
    let partly = SHOP.with(Flaw::Unreadable);
    let denied = [LOGS, Pipeline { traffic: Traffic::Idle, ..partly }];
    assert_rolled_back(&Scenario::new(&[LOGS], &denied), "(logs from filelog/shop): permission denied");
    assert_ends(&Scenario::new(&denied, &denied), &End::Done);
    let notes = assert_ends(&Scenario::new(&[LOGS], &[LOGS, partly]), &End::Done).review.remarks.lines();
    assert_eq!(notes, ["Warning: filelog/shop cannot read a file: permission denied."]);
}

#[test]
fn reports_of_steady_delivery_do_not_wake_a_soaking_rollout() {
    let outcome = assert_ends(&Scenario::new(&[LOGS], &[LOGS]), &End::Done);
    assert!(outcome.rested >= 5, "{outcome:?}");
}

#[test]
fn retries_do_not_hide_a_dead_endpoint() {
    for pipeline in
        [LOGS, scraped(60), Pipeline { has_queue: false, ..LOGS }, Pipeline { batch: 120, ..LOGS }]
    {
        let scenario = Scenario::new(&[SHOP, pipeline], &[SHOP, pipeline.with(Flaw::DeadEndpoint)]);
        let outcome = assert_rolled_back(
            &scenario,
            &format!("sends none ({} to {})", pipeline.signal.as_str(), pipeline.exporter),
        );
        assert!(outcome.second <= 180 + 2 * pipeline.batch, "{outcome:?} of {scenario:?}");
    }
}

#[test]
fn a_new_or_renamed_exporter_must_deliver() {
    let renamed = Pipeline { exporter: "otlp/new", ..scraped(60) };
    for before in [&[LOGS, scraped(60)][..], &[LOGS]] {
        assert_ends(&Scenario::new(before, &[LOGS, renamed]), &End::Done);
        assert_rolled_back(
            &Scenario::new(before, &[LOGS, renamed.with(Flaw::WrongKey)]),
            "(metrics to otlp/new)",
        );
    }
    assert_ends(&Scenario::new(&[LOGS], &[LOGS, renamed.with(Flaw::NoInput)]), &End::NotJudged);
}

#[test]
fn a_lost_pipeline_is_rolled_back() {
    let no_input = scraped(60).with(Flaw::NoInput);
    for (lost, after, reason) in [
        (scraped(60), &[LOGS][..], "a pipeline is gone (metrics to otlp/metrics)"),
        (scraped(60), &[LOGS, no_input], "a receiver no longer gets data (metrics from hostmetrics)"),
        (SHOP, &[LOGS], "a receiver no longer gets data (logs from filelog/shop)"),
        (SHOP, &[LOGS, SHOP.with(Flaw::DropsAll)], "an exporter no longer gets data (logs to otlp/shop)"),
        (scraped(60), &[LOGS, Pipeline { exporter: "debug", ..scraped(60) }], "(metrics to otlp/metrics)"),
    ] {
        let outcome = assert_rolled_back(&Scenario::new(&[LOGS, lost], after), reason);
        assert!(outcome.second <= 160 && outcome.observed_drop.0[lost.signal as usize] == 100, "{outcome:?}");
    }
    let young = Scenario { history: 15, ..Scenario::new(&[LOGS, scraped(60)], &[LOGS]) };
    assert_eq!(assert_rolled_back(&young, "a pipeline is gone (metrics to otlp/metrics)").second, 80);
    let young = Scenario { history: 45, ..Scenario::new(&[LOGS, SHOP], &[LOGS]) };
    assert_eq!(assert_rolled_back(&young, "(logs from filelog/shop)").second, WAIT_LIMIT.as_secs() as i64);
}

#[test]
fn ordinary_changes_pass_without_delay() {
    let before = [LOGS, scraped(30), IDLE];
    for changed in [
        scraped(30),
        scraped(300),
        Pipeline { kept: 20, ..scraped(30) },
        Pipeline { receiver: "host_metrics", ..scraped(30) },
        Pipeline { exporter: "otlp_http", has_queue: false, ..scraped(30) },
    ] {
        let outcome = assert_ends(&Scenario::new(&before, &[LOGS, changed, IDLE]), &End::Done);
        assert!(outcome.second <= 90, "{outcome:?} with {changed:?}");
    }
    assert_ends(&Scenario::new(&[LOGS, SHOP], &[LOGS, Pipeline { exporter: "debug", ..SHOP }]), &End::Done);
}

#[test]
fn long_batches_are_waited_for() {
    let outcome = assert_ends(&Scenario::new(&[LOGS], &[Pipeline { batch: 120, ..LOGS }]), &End::Done);
    assert_eq!(outcome.second, 240);
}

#[test]
fn an_accepted_drop_is_a_bound_for_one_signal() {
    let sampled = Scenario::new(&[LOGS, scraped(30)], &[Pipeline { kept: 4, ..LOGS }, scraped(30)]);
    let drop = assert_rolled_back(&sampled, "of the expected volume (logs)").observed_drop;
    assert_eq!(drop, VolumeDrop([0, 0, 96, 0]));
    let retry = |after: &[Pipeline], drop| Scenario {
        accepted_drop: Some(drop),
        after: after.to_vec(),
        ..sampled.clone()
    };
    assert_ends(&retry(&sampled.after, drop), &End::Done);
    assert_rolled_back(&retry(&[LOGS.with(Flaw::DropsAll), scraped(30)], drop), ")");
    let all_logs = VolumeDrop([0, 0, 100, 0]);
    assert_ends(&retry(&[scraped(30)], all_logs), &End::Done);
    assert_rolled_back(&retry(&[], all_logs), "(metrics to otlp/metrics)");
    let outcome =
        assert_rolled_back(&retry(&[LOGS.with(Flaw::WrongKey), scraped(30)], all_logs), "(logs to otlp)");
    assert_eq!(outcome.observed_drop, VolumeDrop::default());
}

#[test]
fn an_agent_without_traffic_is_not_judged() {
    assert_ends(&Scenario::new(&[IDLE], &[IDLE.with(Flaw::WrongKey)]), &End::NotJudged);
    let idle_canary = Scenario { canary_before: Some(vec![IDLE]), ..Scenario::new(&[LOGS], &[IDLE]) };
    assert_ends(
        &Scenario { outage: outage(-50..FOR_EVER), ..idle_canary },
        &End::Waiting(Some(Doubt::Outage)),
    );
    let rare = Pipeline { traffic: Traffic::Scraped(9999), ..SHOP };
    let after = [LOGS, Pipeline { traffic: Traffic::Idle, ..SHOP }];
    let silent = Scenario { history: 60, agents: 1, ..Scenario::new(&[LOGS, rare], &after) };
    assert_eq!(assert_ends(&silent, &End::NotJudged).second, WAIT_LIMIT.as_secs() as i64);
}

#[test]
fn a_revision_that_cannot_deliver_waits_for_an_outage_to_end_and_is_then_rolled_back() {
    for flaw in [Flaw::WrongKey, Flaw::DeadEndpoint, Flaw::DropsAll] {
        for (agents, is_permanent) in [(1, false), (1, true), (2, false), (2, true)] {
            let outage = Outage { seconds: -90..FOR_EVER, is_permanent };
            let scenario = Scenario { agents, outage, ..Scenario::new(&[LOGS], &[LOGS.with(flaw)]) };
            assert_eq!(assert_ends(&scenario, &End::Waiting(Some(Doubt::Outage))).released, 1);
        }
        let scenario = Scenario { outage: outage(-90..400), ..Scenario::new(&[LOGS], &[LOGS.with(flaw)]) };
        assert!(assert_rolled_back(&scenario, ")").second > 400);
    }
}

#[test]
fn an_outage_at_any_point_of_a_good_rollout_blames_nobody() {
    for (seed, start) in (0..).zip((-100..150).step_by(7)) {
        for pipelines in [&[LOGS][..], &[scraped(60)], &[LOGS, scraped(30)]] {
            let outage = Outage { seconds: start..start + 100 + 9 * seed, is_permanent: seed % 3 == 0 };
            let server_restart = (seed % 4 == 0).then_some(100);
            let scenario = Scenario {
                seed: seed as u64,
                history: 200,
                outage,
                server_restart,
                ..Scenario::new(pipelines, pipelines)
            };
            assert_ends(&scenario, &End::Done);
        }
    }
}

#[test]
fn a_single_agent_is_not_blamed_for_an_outage_that_begins_before_with_or_after_its_update() {
    for start in [-200, -25, -3, 0, 5, 40] {
        let scenario = Scenario { agents: 1, outage: outage(start..500), ..Scenario::new(&[LOGS], &[LOGS]) };
        assert!(assert_ends(&scenario, &End::Done).second >= 500);
    }
}

#[test]
fn an_agent_that_was_failing_alone_is_not_judged_unless_the_revision_repairs_it() {
    let broken = [LOGS.with(Flaw::DeadEndpoint)];
    let repaired = Scenario { canary_before: Some(broken.to_vec()), ..Scenario::new(&[LOGS], &[LOGS]) };
    assert_ends(&repaired, &End::Done);
    let outcome = Scenario { agents: 3, batch_percent: 33, after: broken.to_vec(), ..repaired }.run();
    assert!(matches!(outcome.end, End::RolledBack(_)) && outcome.released == 2, "{outcome:?}");
}

#[test]
fn a_revision_that_repairs_the_whole_fleet_is_not_held_by_a_pipeline_without_traffic() {
    let rare = Pipeline { traffic: Traffic::Scraped(9999), ..SHOP };
    for before in [rare, rare.with(Flaw::WrongKey)] {
        let after = [LOGS, Pipeline { traffic: Traffic::Idle, ..SHOP }];
        let scenario =
            Scenario { history: 60, ..Scenario::new(&[LOGS.with(Flaw::WrongKey), before], &after) };
        assert_eq!(assert_ends(&scenario, &End::NotJudged).released, 2);
    }
}

/// The verdict after each report of an agent without witnesses, which had twenty before its update. A report
/// is its accepted, refused, sent and failed items; `None` is one that does not arrive.
fn verdicts(
    baseline: Option<Baseline>,
    before: [u32; 4],
    after: &[Option<[u32; 4]>],
) -> Vec<(Verdict, String)> {
    let (mut window, mut trial, mut total) = (Window::default(), Trial::default(), [0u64; 4]);
    let mut record = |window: &mut Window, second: i64, counts: [u32; 4]| {
        total = std::array::from_fn(|index| total[index] + u64::from(counts[index]));
        let [accepted, refused, sent, failed] = total;
        let series = [
            (
                (Role::Receiver, "otlp".into(), Signal::Logs),
                Counts { accepted, refused, ..Counts::default() },
            ),
            ((Role::Exporter, "otlp".into(), Signal::Logs), Counts { sent, failed, ..Counts::default() }),
        ];
        let report =
            Report { time: second as u64 * 1_000_000_000, series: series.into(), ..Report::default() };
        window.record(report, at(second));
    };
    (1..=20).for_each(|number| record(&mut window, number * 10, before));
    let baseline = baseline.or_else(|| Baseline::of(&window, at(200))).unwrap();
    let update =
        Update { released: at(200), applied: at(200), confirm: Duration::from_secs(30), ..Update::default() };
    let judge = |(counts, number): (&Option<[u32; 4]>, i64)| {
        counts.iter().for_each(|counts| record(&mut window, number * 10, *counts));
        trial.observe(&baseline, window.reading(), update, at(number * 10));
        (trial.judge(&Witnesses::default(), at(number * 10)), trial.reason(&ChangedComponents::default()))
    };
    after.iter().zip(21..).map(judge).collect()
}

const HEALTHY: [u32; 4] = [100, 0, 100, 0];

#[test]
fn losses_silence_and_an_end_of_traffic_fail_once_confirmed_even_after_a_good_start() {
    for (counts, reason) in [
        (Some([70, 30, 70, 0]), "refuses or drops more"),
        (Some([0, 100, 0, 0]), "refuses or drops more"),
        (Some([100, 0, 70, 30]), "refuses or drops more"),
        (Some([100, 0, 5, 0]), "under 10%"),
        (Some([0; 4]), "a receiver no longer gets data"),
        (None, "stopped reporting"),
    ] {
        let all = verdicts(None, HEALTHY, &[&[Some(HEALTHY)][..], &[counts; 6], &[Some(HEALTHY)]].concat());
        assert!(all[..3].iter().all(|(verdict, _)| *verdict != Verdict::Failing), "{all:?}");
        assert!(all[6].0 == Verdict::Failing && all[6].1.contains(reason), "{all:?}");
        assert_eq!([all[0].0, all[7].0], [Verdict::Delivering; 2]);
    }
}

#[test]
fn a_steady_loss_is_tolerated_up_to_the_margin() {
    let last = |sent| verdicts(None, [100, 0, 70, 30], &[Some([100, 0, sent, 100 - sent]); 4])[3].0;
    assert_eq!([last(61), last(59)], [Verdict::Delivering, Verdict::Failing]);
}

#[test]
fn baselines_of_earlier_releases_are_supported() {
    let flow = r#""sent_per_million":1000000,"lost_permille":0,"idle":false,"steady":true"#;
    let signals = format!(r#","signals":[{{{flow}}},{{{flow}}},{{{flow}}},{{{flow}}}],"steady_exporters":4"#);
    for more in ["", &signals] {
        let baseline = serde_json::from_str(&format!(r#"{{{flow},"interval_seconds":10{more}}}"#)).unwrap();
        let last = |counts| verdicts(Some(baseline), HEALTHY, &[Some(counts); 6])[5].0;
        assert_eq!([last(HEALTHY), last([100, 0, 0, 0])], [Verdict::Delivering, Verdict::Failing]);
    }
}

proptest! {
    #[test]
    fn an_agent_that_behaves_as_before_never_fails(counts in prop::array::uniform4(0..5000u32), reports in 1..20usize) {
        let all = verdicts(None, counts, &vec![Some(counts); reports]);
        prop_assert!(all.iter().all(|(verdict, _)| *verdict != Verdict::Failing));
    }

    #[test]
    fn one_report_is_never_enough_to_fail(before in any::<[u32; 4]>(), after in any::<[u32; 4]>()) {
        prop_assert!(verdicts(None, before, &[Some(after)])[0].0 != Verdict::Failing);
    }
}
