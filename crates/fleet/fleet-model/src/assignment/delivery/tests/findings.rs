//! Changes in volume that leave delivery working.

use fastrand::Rng;

use super::*;
use crate::finding::{Finding, OnFindings};
use crate::states::Area;

fn stopping(before: &[Pipeline], after: &[Pipeline]) -> Scenario {
    Scenario { on_findings: OnFindings::Stop, ..Scenario::new(before, after) }
}

#[test]
fn a_drop_or_a_multiplication_stops_the_first_stage_beside_bursty_traffic() {
    let bursty = Pipeline { traffic: Traffic::Bursty(60), ..IDLE };
    for (before, after, reason) in [
        (LOGS, Pipeline { kept: 40, ..LOGS }, "logs to otlp fell from 100 a second to 40"),
        (LOGS, Pipeline { kept: 40, exporter: "otlp/new", ..LOGS }, "otlp/new fell from 100 a second to 40"),
        (LOGS, Pipeline { kept: 200, ..LOGS }, "logs to otlp rose from 100 a second to 200"),
        (LOGS, Pipeline { items: 70, ..LOGS }, "logs from filelog fell from 100 a second to 70"),
        (scraped(60), scraped(2), "a second to 50"),
    ] {
        let outcome = assert_rolled_back(&stopping(&[before, bursty], &[after, bursty]), reason);
        assert!(outcome.second <= 65, "{outcome:?}");
        let reported = assert_ends(&Scenario::new(&[before], &[after]), &End::Done);
        assert_eq!(reported.review.open().count(), 1, "{reported:?}");
    }
}

#[test]
fn a_change_in_traffic_that_unchanged_agents_share_is_no_finding() {
    for items in [30, 1000] {
        assert_ends(&Scenario { load: Some(items), ..stopping(&[LOGS], &[LOGS]) }, &End::Done);
        let edit = Edit { keeps_receivers: true, ..Edit::default() };
        assert_ends(
            &Scenario { load: Some(items), agents: 1, edit, ..stopping(&[LOGS], &[LOGS]) },
            &End::Done,
        );
    }
}

#[test]
fn a_closed_listener_stops_a_later_stage_and_a_young_collector_that_lose_a_sender() {
    let edit = Edit { closes_listener: true, ..Edit::default() };
    let [all, local] = [6, 3].map(|items| [Pipeline { items, ..LOGS }]);
    let reason = "logs from filelog fell from 6 a second to 3";
    assert_rolled_back(&Scenario { edit, history: 25, ..stopping(&all, &local) }, reason);
    let later = Scenario { edit, canary_before: Some(local.to_vec()), ..stopping(&all, &local) };
    assert_eq!(assert_ends(&later, &End::RolledBack(reason.to_owned())).released, 2);
    assert_ends(&Scenario { edit, ..stopping(&local, &local) }, &End::Done);
}

#[test]
fn a_source_whose_end_the_plan_named_is_not_missed() {
    let mut edit = Edit::default();
    edit.retire(Role::Receiver, SHOP.receiver, Signal::Logs);
    edit.retire(Role::Exporter, SHOP.exporter, Signal::Logs);
    assert!(assert_ends(&Scenario { edit, ..stopping(&[LOGS, SHOP], &[LOGS]) }, &End::Done).second <= 90);
}

#[test]
fn a_sporadic_source_is_awaited_once_and_named() {
    let audit = |traffic| Pipeline { receiver: "filelog/audit", traffic, ..SHOP };
    let scenario = stopping(&[LOGS, audit(Traffic::Scraped(9999))], &[LOGS, audit(Traffic::Idle)]);
    let outcome = assert_ends(&Scenario { history: 60, ..scenario }, &End::NotJudged);
    assert!(outcome.second <= WAIT_LIMIT.as_secs() as i64 + 30, "{outcome:?}");
    assert!(outcome.review.lines().concat().contains("filelog/audit had no logs"), "{outcome:?}");
}

/// An edit that the revision's text shows to affect only logs.
fn of_logs(area: Area, id: &str) -> ChangedComponents {
    let signals = Signal::ALL.map(|signal| signal == Signal::Logs);
    ChangedComponents { all: vec![ChangedComponent { area, id: id.to_owned(), signals }], is_complete: true }
}

const LOSSY: Pipeline = LOGS.with(Flaw::RejectedEvery(25));

#[test]
fn going_from_no_loss_to_some_stops_and_names_the_changed_component() {
    for agents in [1, 2] {
        let changed = of_logs(Area::Exporter, "otlp");
        let scenario = Scenario { agents, changed, ..stopping(&[LOGS], &[LOSSY]) };
        let outcome =
            assert_rolled_back(&scenario, "logs, and none before the update (changed: exporter otlp)");
        assert_eq!(Vec::from_iter(outcome.review.open().map(Finding::id)), ["lost/logs/exporter otlp"]);
    }
}

#[test]
fn a_loss_that_is_old_shared_or_single_is_no_finding() {
    assert_ends(&stopping(&[LOSSY], &[LOSSY]), &End::Done);
    let renamed = Pipeline { exporter: "otlp/new", ..LOSSY };
    assert_ends(&Scenario { agents: 1, ..stopping(&[LOSSY], &[renamed]) }, &End::Done);
    assert_ends(&Scenario { canary_before: Some(vec![LOGS]), ..stopping(&[LOSSY], &[LOSSY]) }, &End::Done);
    for (agents, seconds) in [(1, 15..16), (2, 19..22), (2, 19..70)] {
        let outage = Outage { seconds, is_permanent: true };
        assert_ends(&Scenario { agents, outage, ..stopping(&[LOGS], &[LOGS]) }, &End::Done);
    }
}

#[test]
fn a_stage_waits_only_for_the_signals_that_the_edit_can_affect() {
    let logs = Pipeline { exporter: "otlp/logs", ..LOGS };
    let seconds = |changed| {
        let no_scrape = Pipeline { traffic: Traffic::Idle, ..scraped(60) };
        let scenario = Scenario { changed, ..stopping(&[logs, scraped(60)], &[logs, no_scrape]) };
        let outcome = scenario.run();
        (outcome.end == End::Done).then_some(outcome.second)
    };
    assert!(seconds(of_logs(Area::Processor, "filter")).is_some_and(|second| second <= 90));
    assert_eq!(seconds(ChangedComponents::default()), None);
    // The agent's local files send metrics to the exporter that the revision uses only for logs.
    assert_eq!(seconds(of_logs(Area::Exporter, "otlp/metrics")), None);
}

/// The gate is told nothing about the edit, so every check applies.
fn harmless(seed: u64) -> Scenario {
    let mut rng = Rng::with_seed(seed);
    let mut before = [LOGS, SHOP, IDLE][..rng.usize(1..=3)].to_vec();
    for pipeline in &mut before {
        pipeline.items = rng.u64(5..500);
        pipeline.kept = [100, 100, 60][rng.usize(..3)];
        pipeline.traffic = match rng.u8(..5) {
            0 | 1 => Traffic::Bursty(rng.i64(5..=120)),
            2 | 3 => Traffic::Daily(rng.i64(0..24)),
            _ => Traffic::Idle,
        };
    }
    let mut after = before.clone();
    match rng.u8(..4) {
        0 => after[0].exporter = "otlp/new",
        1 => after[0].receiver = "filelog/new",
        2 => after[0].batch = rng.i64(2..45),
        _ => {}
    }
    let history = [30, 90, 300, 600][rng.usize(..4)];
    Scenario { seed, agents: rng.usize(1..=4), history, ..stopping(&before, &after) }
}

#[test]
fn at_most_one_in_a_hundred_good_rollouts_stops_under_bursty_daily_and_idle_traffic() {
    let first = 20_000;
    let ends = (first..first + 1000).map(|seed| (seed, harmless(seed).run().end));
    let stopped: Vec<_> = ends.filter(|(_, end)| !matches!(end, End::Done | End::NotJudged)).collect();
    println!("{} of 1000 stopped: {stopped:?}", stopped.len());
    assert!(stopped.len() <= 10);
}
