//! The window's arithmetic and bounds, and the Delivering condition that is read from it.

use super::collector::{Collector, Flaw, Outage, Pipeline, at};
use super::*;

const SECOND: u64 = 1_000_000_000;

fn report(start: u64, time: u64, sent: u64, queued: u64) -> Report {
    let counts = Counts { sent, queued: Some(queued), ..Counts::default() };
    let series = [((Role::Exporter, "otlp".into(), Signal::Logs), counts)].into();
    Report { start: start * SECOND, time: time * SECOND, is_delta: false, series }
}

/// Runs a Collector for some seconds, and returns its delivery after each.
fn deliveries(collector: &mut Collector, seconds: Range<i64>, outage: &Outage) -> Vec<Delivery> {
    let tick = |second| {
        collector.tick(second, outage);
        collector.window.reading().map_or(Delivery::Unknown, |reading| reading.delivery(at(second)))
    };
    seconds.map(tick).collect()
}

fn failing(exporter: &str, signal: Signal, cause: Cause, since: i64) -> Delivery {
    Delivery::Failing(vec![Failure {
        exporter: exporter.to_owned(),
        error: String::new(),
        signal,
        cause,
        since: at(since),
    }])
}

#[test]
fn counters_become_increases_across_restarts_and_retries() {
    let mut window = Window::default();
    let reports = [(5, 15, 100, 0), (5, 25, 250, 1), (5, 25, 250, 1), (5, 35, 250, 2), (40, 44, 400, 0)];
    let increases = reports.map(|(start, time, sent, queued)| {
        window.record(report(start, time, sent, queued), at(time as i64));
        let (counts, seconds) =
            window.reading().unwrap().increase(Role::Exporter, "otlp", Signal::Logs).unwrap();
        (seconds, counts.sent)
    });
    assert_eq!(increases, [(10.0, 100), (10.0, 150), (10.0, 150), (10.0, 0), (4.0, 400)]);
    assert_eq!(window.reading().unwrap().increase(Role::Exporter, "otlp", Signal::Traces), None);
}

#[test]
fn deltas_are_not_restarts_and_an_omitted_counter_does_not_clear_a_failure() {
    let mut window = Window::default();
    let failed = ((Role::Exporter, "otlp".into(), Signal::Logs), Counts { failed: 5, ..Counts::default() });
    for time in [10, 20, 30, 40] {
        let series = [failed.clone()].into_iter().filter(|_| time == 10).collect();
        window.record(Report { is_delta: true, series, ..report(time - 10, time, 0, 0) }, at(time as i64));
    }
    assert_eq!(window.reading().unwrap().delivery(at(40)), failing("otlp", Signal::Logs, Cause::Rejected, 0));
}

#[test]
fn rates_are_averaged_over_a_minute_and_expire() {
    let mut window = Window::default();
    for time in (10..=150).step_by(10) {
        window.record(report(0, time, time / 60 * 600, 0), at(time as i64));
    }
    assert_eq!(window.rates(at(155)), Some([0.0, 0.0, 10.0, 0.0]));
    assert_eq!(window.rates(at(230)), None);
}

#[test]
fn an_agent_that_keeps_inventing_components_takes_bounded_memory() {
    let mut window = Window::default();
    for time in 1..20 {
        let counts = Counts { accepted: 1, ..Counts::default() };
        let series =
            (0..200).map(|id| ((Role::Receiver, format!("{time}/{id}").into(), Signal::Logs), counts));
        window.record(Report { series: series.collect(), ..report(0, time, 0, 0) }, at(time as i64));
        assert_eq!(window.reading().unwrap().streams.len(), 200);
    }
}

#[test]
fn a_failing_exporter_is_cleared_only_by_a_success() {
    let broken = [LOGS, scraped(60).with(Flaw::WrongKey)];
    let (mut collector, none) = (Collector::start(&broken, 0, 1), Outage::default());
    let mut all = deliveries(&mut collector, 1..421, &none);
    collector.restart(&[LOGS, Pipeline { traffic: Traffic::Idle, ..scraped(60) }], 420);
    all.extend(deliveries(&mut collector, 421..1200, &none));
    let rejected = failing("otlp/metrics", Signal::Metrics, Cause::Rejected, 0);
    assert!(all[29..].iter().all(|delivery| *delivery == rejected), "{all:?}");
    collector.restart(&[LOGS, scraped(60)], 1200);
    assert_eq!(deliveries(&mut collector, 1201..1211, &none).pop(), Some(Delivery::Delivering));
}

#[test]
fn retries_do_not_hide_an_outage_and_a_short_one_is_not_reported() {
    for has_queue in [true, false] {
        let mut collector = Collector::start(&[Pipeline { has_queue, ..LOGS }], 0, 1);
        let short = deliveries(&mut collector, 1..101, &outage(31..38));
        assert!(short[9..].iter().all(|delivery| *delivery == Delivery::Delivering), "{short:?}");
        let long = deliveries(&mut collector, 101..131, &outage(101..999)).pop();
        assert_eq!(long, Some(failing("otlp", Signal::Logs, Cause::Stalled, 100)));
        collector.restart(&[scraped(60)], 130);
        let removed = deliveries(&mut collector, 131..141, &Outage::default()).pop();
        assert_eq!(removed, Some(Delivery::Delivering));
    }
}

#[test]
fn a_receiver_that_keeps_refusing_everything_is_failing_and_one_refusal_is_not() {
    let (mut window, mut total, mut time) = (Window::default(), Counts::default(), 0);
    let mut delivery = |intervals: &[(u64, u64)]| {
        for (accepted, refused) in intervals {
            time += 10;
            total.accepted += accepted;
            total.refused += refused;
            let mut report = report(0, time, total.accepted, 0);
            report.series.insert((Role::Receiver, "otlp".into(), Signal::Logs), total);
            window.record(report, at(time as i64));
        }
        window.reading().unwrap().delivery(at(time as i64))
    };
    assert_eq!(delivery(&[(9, 0), (0, 1), (0, 0), (0, 0), (0, 0)]), Delivery::Delivering);
    let refusing = delivery(&[(9, 0), (0, 9), (0, 9), (0, 9), (0, 0)]);
    assert_eq!(refusing, failing("otlp", Signal::Logs, Cause::Refused, 60));
    assert_eq!(delivery(&[(9, 0)]), Delivery::Delivering);
}

#[test]
fn data_that_waits_for_its_batch_is_no_failure() {
    let mut window = Window::default();
    for time in (10..=120).step_by(10) {
        let mut report = report(0, time, 100, time);
        report.series.values_mut().for_each(|counts| counts.in_flight = Some(0));
        window.record(report, at(time as i64));
    }
    assert_eq!(window.reading().unwrap().delivery(at(120)), Delivery::Delivering);
    assert_eq!(window.backlogs(at(120)), Some(vec![("otlp", true)]));
}

#[test]
fn a_batch_that_has_just_begun_is_no_backlog_but_a_retry_is() {
    for (in_flight, expected) in [(0, vec![]), (1, vec![("otlp", false)])] {
        let mut window = Window::default();
        for (time, sent, queued) in [(10, 100, 0), (20, 200, 0), (30, 200, 3)] {
            let mut report = report(0, time, sent, queued);
            report.series.values_mut().for_each(|counts| counts.in_flight = Some(in_flight));
            window.record(report, at(time as i64));
        }
        assert_eq!(window.backlogs(at(30)), Some(expected));
    }
}

#[test]
fn delivery_is_unknown_without_a_recent_interval() {
    let mut window = Window::default();
    let mut delivery = |time: u64, sent, now| {
        window.record(report(0, time, sent, 0), at(time as i64));
        window.reading().unwrap().delivery(at(now))
    };
    assert_eq!(delivery(3600, 500, 3600), Delivery::Unknown, "the first report after a server restart");
    assert_eq!(delivery(3610, 600, 3655), Delivery::Delivering);
    assert_eq!(delivery(3610, 600, 3656), Delivery::Unknown);
    assert_eq!(Baseline::of(&window, at(3656)), None);
}

#[test]
fn readings_and_baselines_survive_json() {
    let mut collector = Collector::start(&[LOGS, scraped(30).with(Flaw::DeadEndpoint)], 0, 1);
    deliveries(&mut collector, 1..100, &Outage::default());
    let (reading, baseline) = (collector.window.reading().cloned(), Baseline::of(&collector.window, at(100)));
    let stored = (reading, Baseline::with_components(baseline, u64::MAX));
    assert_eq!(serde_json::from_str(&serde_json::to_string(&stored).unwrap()).ok(), Some(stored));
}
