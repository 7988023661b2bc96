//! Verdicts for sequences of exports, on a virtual clock.

use super::*;

const INTERVAL: Duration = Duration::from_secs(10);
const PLAIN: &str = "{endpoint: a}";

fn exporters(id: &str, settings: &str) -> Exporters {
    let text = format!(
        "# {METRICS_PATH}\nexporters: {{{id}: {settings}}}\n\
         service: {{pipelines: {{logs: {{receivers: [otlp], exporters: [{id}]}}}}}}"
    );
    Exporters::of(Some(&[(CONFIG_FILE.to_owned(), text.into())].into()))
}

struct Sim {
    queues: Queues,
    now: Moment,
    sent: u64,
}

impl Sim {
    fn new(settings: &str) -> Self {
        let queues = Queues::new(Moment(0), exporters("otlp", settings), INTERVAL).unwrap();
        Self { queues, now: Moment(0), sent: 0 }
    }

    /// Records the next export, and judges a restart into `next` that became ready just before it.
    fn export_for(&mut self, next: &Exporters, sent: u64, queued: u64, in_flight: u64) -> DrainVerdict {
        let since = self.now;
        self.now = since + INTERVAL;
        self.sent += sent;
        let mut report = Report::default();
        let counts = report.series.entry((Role::Exporter, "otlp".into(), Signal::Logs)).or_default();
        counts.sent = self.sent;
        counts.queued = Some(queued);
        counts.in_flight = Some(in_flight);
        self.queues.record(self.now, &report);
        self.queues.verdict(self.now, since, next)
    }

    fn export(&mut self, sent: u64, queued: u64) -> DrainVerdict {
        self.export_for(&exporters("otlp", PLAIN), sent, queued, queued.min(10))
    }
}

fn blocked() -> DrainVerdict {
    DrainVerdict::Blocked(["otlp".to_owned()].into())
}

#[test]
fn a_restart_waits_for_a_new_export_but_not_for_one_that_never_comes() {
    let (mut sim, next) = (Sim::new(PLAIN), exporters("otlp", PLAIN));
    assert_eq!(sim.export(100, 0), DrainVerdict::Restart);
    assert_eq!(sim.queues.verdict(Moment(24_999), Moment(12_000), &next), DrainVerdict::Wait);
    assert_eq!(sim.queues.verdict(Moment(25_000), Moment(12_000), &next), DrainVerdict::Restart);
}

#[test]
fn an_outage_holds_a_restart_from_its_first_request_to_its_last_retry() {
    let mut sim = Sim::new(PLAIN);
    sim.export(100, 0);
    assert_eq!(sim.export(98, 1), DrainVerdict::Wait);
    for queued in 1..10 {
        assert_eq!(sim.export(0, queued * 50), blocked());
    }
    assert_eq!(sim.export(1000, 2), blocked());
    assert_eq!(sim.export(100, 0), DrainVerdict::Restart);
}

#[test]
fn the_last_retries_of_an_outage_shorter_than_the_interval_are_awaited() {
    let mut sim = Sim::new(PLAIN);
    sim.export(100, 0);
    assert_eq!(sim.export(20, 40), DrainVerdict::Wait);
    assert_eq!(sim.export(170, 3), DrainVerdict::Wait);
    assert_eq!(sim.export(106, 0), DrainVerdict::Restart);
}

#[test]
fn a_queue_that_shrinks_slowly_after_an_outage_is_awaited_to_its_earlier_level() {
    let by_items = "{endpoint: a, sending_queue: {sizer: items}}";
    for settings in [PLAIN, by_items] {
        let mut sim = Sim::new(settings);
        sim.export(100, 3);
        sim.export(0, 1000);
        (1..20).rev().for_each(|step| assert_eq!(sim.export(150, step * 50), blocked(), "{settings}"));
        assert_eq!(sim.export(150, 4), DrainVerdict::Restart);
    }
}

#[test]
fn a_full_queue_on_a_throttling_backend_is_a_backlog_although_it_does_not_grow() {
    let mut sim = Sim::new(PLAIN);
    (0..10).for_each(|_| assert_eq!(sim.export(20, 1000), DrainVerdict::Wait));
    assert_eq!(sim.queues.verdict(sim.now, Moment(0), &exporters("otlp", PLAIN)), blocked());
}

#[test]
fn a_busy_exporter_restarts_at_its_usual_level() {
    let mut sim = Sim::new(PLAIN);
    sim.export(9000, 5);
    assert_eq!(sim.export(9000, 7), DrainVerdict::Wait);
    assert_eq!(sim.export(9000, 5), DrainVerdict::Restart);
}

#[test]
fn a_queue_that_keeps_growing_is_reported_after_a_minute() {
    let mut sim = Sim::new(PLAIN);
    (1..=6).for_each(|step| assert_eq!(sim.export(100, step * 10), DrainVerdict::Wait));
    assert_eq!(sim.queues.verdict(sim.now, Moment(0), &exporters("otlp", PLAIN)), blocked());
}

#[test]
fn a_change_to_the_exporter_waits_only_while_the_exporter_may_recover() {
    let changes = [("otlp", "{endpoint: b}"), ("otlp", "{endpoint: a, timeout: 9s}"), ("debug", "{}")];
    for next in changes.map(|(id, settings)| exporters(id, settings)) {
        assert_eq!(Sim::new(PLAIN).export_for(&next, 0, 50, 10), DrainVerdict::Restart, "it never worked");
        let mut sim = Sim::new(PLAIN);
        sim.export(100, 0);
        (0..29).for_each(|_| assert_eq!(sim.export_for(&next, 0, 50, 10), blocked()));
        assert_eq!(sim.export_for(&next, 0, 50, 10), DrainVerdict::Restart);
        assert_eq!(sim.export(0, 50), blocked(), "an unrelated change still waits");
    }
}

#[test]
fn requests_in_flight_count_and_a_batch_that_is_being_filled_does_not() {
    let batching = "{endpoint: a, sending_queue: {batch: {flush_timeout: 60s}}}";
    let (mut sim, next) = (Sim::new(batching), exporters("otlp", batching));
    assert_eq!(sim.export_for(&next, 0, 500, 0), DrainVerdict::Restart);
    assert_eq!(sim.export_for(&next, 0, 600, 1), blocked());

    let unqueued = "{endpoint: a, sending_queue: {enabled: false}}";
    assert_eq!(Sim::new(unqueued).export_for(&exporters("otlp", unqueued), 0, 0, 1), blocked());
}

#[test]
fn an_exporter_that_batches_by_default_restarts_unless_its_consumers_are_all_busy() {
    for settings in [PLAIN, "{endpoint: a, sending_queue: {batch: {min_size: 500}}}"] {
        let (mut sim, next) = (Sim::new(settings), exporters("otlp", settings));
        assert_eq!(sim.export_for(&next, 9000, 200, 0), DrainVerdict::Restart, "{settings}");
        assert_eq!(sim.export_for(&next, 0, 1, 0), DrainVerdict::Restart, "{settings}");
        (0..10).for_each(|_| assert_eq!(sim.export_for(&next, 20, 1000, 10), DrainVerdict::Wait));
        assert_eq!(sim.export_for(&next, 0, 1000, 10), blocked(), "{settings}");
    }
}

#[test]
fn requests_pile_up_behind_a_single_consumer() {
    let serial = "{endpoint: a, sending_queue: {num_consumers: 1}}";
    let (mut sim, next) = (Sim::new(serial), exporters("otlp", serial));
    (0..10).for_each(|_| assert_eq!(sim.export_for(&next, 20, 1000, 1), DrainVerdict::Wait));
}

#[test]
fn a_persistent_queue_is_awaited_only_if_the_change_abandons_it() {
    let stored = "{endpoint: a, sending_queue: {storage: file_storage}}";
    for (id, verdict) in [("otlp", DrainVerdict::Restart), ("otlp/vendor", blocked())] {
        let (mut sim, next) = (Sim::new(stored), exporters(id, stored));
        sim.export_for(&next, 10, 0, 0);
        assert_eq!(sim.export_for(&next, 0, 5, 1), verdict, "{id}");
    }
}

#[test]
fn local_exporters_are_not_watched() {
    assert!(Queues::new(Moment(0), exporters("file/a", "{path: a}"), INTERVAL).is_none());
}
