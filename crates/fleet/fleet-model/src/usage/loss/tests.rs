//! Loss from a Collector's counters, through its supervisor and the store, to the figures and the condition.

use std::collections::BTreeMap;
use std::time::Duration;

use model::chart::Tier;
use model::{Calendar, RunningTime, WallTime};

use super::{ExporterTraits, Figures, Process, Shard, Summary};
use crate::assignment::delivery::{Counts, Report, Role, Signal};
use crate::usage::meter::{Meter, Saved};
use crate::usage::report::Ack;
use crate::usage::table::Period;
use crate::usage::{Ledger, Now, RecordKey, Sender};

const START: WallTime = WallTime(1_800_000_000_000);
const INTERVAL: Duration = Duration::from_secs(10);
const EXPORTER: &str = "otlp_http";

/// What one component counts in an interval.
type Increase = (Role, &'static str, Counts);

fn receiver(id: &'static str, accepted: u64, refused: u64) -> Increase {
    (Role::Receiver, id, Counts { accepted, refused, ..Counts::default() })
}

fn limiter(passed: u64, refused: u64) -> Increase {
    (
        Role::Processor,
        "memory_limiter",
        Counts { accepted: passed + refused, sent: passed, ..Counts::default() },
    )
}

fn exporter(sent: u64, failed: u64, unqueued: u64, queued: Option<u64>) -> Increase {
    (
        Role::Exporter,
        EXPORTER,
        Counts { sent, failed: failed + unqueued, unqueued, queued, ..Counts::default() },
    )
}

/// A thousand records, of which the backend rejects some.
fn rejecting(failed: u64) -> [Increase; 2] {
    [receiver("otlp", 1000, 0), exporter(1000 - failed, failed, 0, Some(0))]
}

struct World {
    now: WallTime,
    interval: Duration,
    traits: ExporterTraits,
    started: WallTime,
    counters: Report,
    meter: Meter,
    sender: Sender,
    ledger: Ledger,
    records: BTreeMap<RecordKey, String>,
    receipts: Vec<u8>,
    frames: BTreeMap<(Shard, Tier, WallTime), Vec<u8>>,
}

fn nanos(time: WallTime) -> u64 {
    time.0.unsigned_abs() * 1_000_000
}

impl World {
    fn new(traits: ExporterTraits) -> Self {
        let mut world = Self {
            now: START,
            interval: INTERVAL,
            traits,
            started: START,
            counters: Report::default(),
            meter: Meter::new(Saved::new(1), START),
            sender: Sender { uid: [1; 16], host: "web-1".to_owned(), ..Sender::default() },
            ledger: Ledger::default(),
            records: BTreeMap::new(),
            receipts: Vec::new(),
            frames: BTreeMap::new(),
        };
        world.start_collector();
        world
    }

    fn now(&self) -> Now {
        Now { wall: self.now, running: RunningTime(self.now.0) }
    }

    fn start_collector(&mut self) {
        self.started = self.now;
        self.counters = Report { start: nanos(self.now), ..Report::default() };
        self.meter.flows.configure([((EXPORTER.to_owned(), Signal::Logs), self.traits)].into(), true);
    }

    /// Lets an interval pass, and exports the Collector's metrics to the supervisor.
    fn export(&mut self, increases: &[Increase]) {
        self.now = self.now.after(self.interval);
        for (role, id, more) in increases {
            let total = self.counters.series.entry((*role, (*id).into(), Signal::Logs)).or_default();
            *total = Counts {
                accepted: total.accepted + more.accepted,
                refused: total.refused + more.refused,
                sent: total.sent + more.sent,
                failed: total.failed + more.failed,
                unqueued: total.unqueued + more.unqueued,
                ..*more
            };
        }
        self.counters.time = nanos(self.now);
        let uptime_ms = (self.now.0 - self.started.0).unsigned_abs();
        let process = Process { uptime_ms, cpu_ms: uptime_ms / 4, memory_bytes: 1 << 26 };
        self.meter.record_own_metrics(self.counters.clone(), Some(process), self.now);
    }

    /// Stores the supervisor's reports. The acknowledgements may get lost.
    fn serve(&mut self, acknowledges: bool) {
        let now = self.now();
        for report in self.meter.poll(self.now) {
            self.ledger.add(&self.sender, &report.checked(str::to_owned).unwrap(), now);
        }
        self.ledger.expire(now);
        let batch = self.ledger.flush();
        for (key, frame) in batch.flows {
            let stored = self.frames.entry(key).or_default();
            *stored = frame.added_to(stored);
        }
        for (key, record) in batch.records {
            self.records.remove(&key);
            self.records.extend(record.map(|record| (key, serde_json::to_string(&record).unwrap())));
        }
        if let Some(receipts) = batch.receipts {
            self.receipts = receipts;
        }
        for id in batch.acks.into_values().filter(|_| acknowledges) {
            self.meter.acknowledge(Ack { id, interval_ms: 0 });
        }
    }

    fn pass(&mut self, increases: &[Increase]) {
        self.export(increases);
        self.serve(true);
    }

    fn restart_server(&mut self) {
        let records = self.records.iter().map(|((_, id), body)| (*id, serde_json::from_str(body).unwrap()));
        self.ledger = Ledger::load(records.collect(), &self.receipts, &[], self.now());
        self.meter.reconnected();
    }

    fn restart_supervisor(&mut self) {
        let saved = serde_json::to_string(&self.meter.stop(self.now).1).unwrap();
        self.meter = Meter::new(serde_json::from_str(&saved).unwrap(), self.now);
        self.start_collector();
    }

    fn summary(&self) -> Summary {
        let period = Period::new(START, self.now, self.now);
        let mut tally = self.ledger.losses.tally(period.clone(), (None, None), |_| true, self.now().running);
        for ((shard, tier, start), stored) in &self.frames {
            if *tier == period.tier && period.range.contains(start) {
                tally.add(*shard, &[(*start, stored.clone())]);
            }
        }
        tally.finish()
    }

    fn figures(&self) -> Figures {
        self.summary().totals.figures
    }

    fn problems(&self) -> Vec<String> {
        let subjects = self.ledger.losses.subjects(self.now(), &Calendar::default(), str::to_owned);
        subjects.into_iter().flat_map(|subject| subject.conditions).map(|it| it.message).collect()
    }

    /// The minutes until a loss of `failed` records in every `period`th interval is a problem.
    fn minutes_until_problem(&mut self, failed: u64, period: u64, limit: u64) -> Option<u64> {
        let is_problem = |step: &u64| {
            self.pass(&rejecting(if step.is_multiple_of(period) { failed } else { 0 }));
            !self.problems().is_empty()
        };
        (1..=limit * 6).find(is_problem).map(|step| step.div_ceil(6))
    }
}

#[test]
fn each_lost_record_counts_once_and_one_that_is_sent_again_not_at_all() {
    let unknown = ExporterTraits::default();
    let batched = ExporterTraits { reaches_receivers: Some(false), ..unknown };
    let retrying = ExporterTraits { reaches_receivers: Some(true), ..unknown };
    let transient = ExporterTraits { is_retryable: true, ..unknown };
    let waiting = ExporterTraits { waits_for_result: true, ..unknown };
    let on_disk = ExporterTraits { is_persistent: true, ..transient };
    let (queue, full) = (Some(0), exporter(70, 0, 30, Some(9)));
    // Failed, overflowed and dropped.
    let cases = [
        ("rejected", unknown, vec![receiver("otlp", 100, 0), exporter(70, 30, 0, queue)], [30, 0, 0]),
        ("full, after a batch", unknown, vec![receiver("otlp", 100, 0), full], [0, 30, 0]),
        ("full, the sender is told", unknown, vec![receiver("otlp/a", 70, 30), full], [0, 0, 0]),
        ("full, a request is under way", unknown, vec![receiver("otlp", 70, 28), full], [0, 0, 0]),
        ("full, no sender", unknown, vec![receiver("file_log", 70, 30), full], [0, 30, 0]),
        ("full, the receiver retries", retrying, vec![receiver("file_log", 70, 0), full], [0, 0, 0]),
        ("full, the receiver gives up", retrying, vec![receiver("file_log", 70, 10), full], [0, 10, 0]),
        ("full, and limited", unknown, vec![receiver("otlp", 100, 50), limiter(100, 50), full], [0, 30, 0]),
        ("full, and other refusals", batched, vec![receiver("otlp", 100, 50), full], [0, 30, 0]),
        ("limited, with a sender", unknown, vec![receiver("splunk_hec", 5, 50), limiter(5, 50)], [0, 0, 0]),
        ("limited, a scraper", unknown, vec![receiver("prometheus", 5, 50), limiter(5, 50)], [0, 0, 50]),
        ("no queue, 400", unknown, vec![receiver("otlp", 70, 30), exporter(70, 30, 0, None)], [30, 0, 0]),
        ("no queue, 503", transient, vec![receiver("otlp", 70, 30), exporter(70, 30, 0, None)], [0, 0, 0]),
        (
            "no queue, a file",
            unknown,
            vec![receiver("filelog", 70, 30), exporter(70, 30, 0, None)],
            [30, 0, 0],
        ),
        ("waits, 400", waiting, vec![receiver("otlp", 70, 30), exporter(70, 30, 30, queue)], [30, 0, 0]),
        ("retries ran out, on disk", on_disk, vec![exporter(0, 30, 0, Some(5))], [30, 0, 0]),
        ("shutdown, on disk", on_disk, vec![exporter(0, 30, 0, None)], [0, 0, 0]),
        ("shutdown, in memory", transient, vec![exporter(0, 30, 0, None)], [30, 0, 0]),
    ];
    for (name, traits, increases, expected) in cases {
        let mut world = World::new(traits);
        world.pass(&increases);
        let figures = world.figures();
        assert_eq!([figures.failed, figures.overflowed, figures.dropped], expected, "{name}");
        assert_eq!(figures.lost(), expected.iter().sum::<u64>(), "{name}");
    }
}

#[test]
fn a_counter_that_is_older_than_the_others_is_no_restart() {
    let mut world = World::new(ExporterTraits::default());
    world.pass(&rejecting(10));
    world.counters.start -= 1000;
    world.pass(&rejecting(10));
    assert_eq!((world.figures().sent, world.figures().lost()), (1980, 20));
}

#[test]
fn the_figures_are_the_backends_across_restarts_of_anything() {
    for seed in 0..20 {
        let (mut random, mut world) = (fastrand::Rng::with_seed(seed), World::new(ExporterTraits::default()));
        let mut lost = 0;
        for _ in 0..100 {
            let failed = random.u64(..500);
            lost += failed;
            world.export(&rejecting(failed));
            match random.u8(..10) {
                0 => world.start_collector(),
                1 => world.restart_supervisor(),
                2 => world.restart_server(),
                3 => world.serve(false),
                _ => world.serve(true),
            }
        }
        for _ in 0..2 {
            world.restart_server();
            world.pass(&[]);
        }
        let summary = world.summary();
        let figures = summary.totals.figures;
        assert_eq!(
            (figures.received, figures.sent, figures.lost()),
            (100_000, 100_000 - lost, lost),
            "{seed}"
        );
        assert_eq!(summary.steps.iter().map(|step| step.lost).sum::<u64>(), lost, "{seed}");
        let resources = summary.collectors[0].resources;
        assert_eq!((resources.cpu_cores(), resources.memory_bytes()), (Some(0.25), Some(1 << 26)), "{seed}");
    }
}

#[test]
fn a_crash_loses_a_queue_in_memory_but_not_one_on_disk_or_one_that_has_drained() {
    for (is_persistent, drains, expected) in [(false, false, 1500), (true, false, 0), (false, true, 0)] {
        let mut world = World::new(ExporterTraits { is_persistent, ..ExporterTraits::default() });
        // A filter drops half.
        world.pass(&[receiver("otlp", 1000, 0), exporter(500, 0, 0, Some(0))]);
        for size in 1..=3 {
            world.pass(&[receiver("otlp", 1000, 0), exporter(0, 0, 0, Some(10 * size))]);
        }
        if drains {
            world.pass(&[exporter(1500, 0, 0, None)]);
        }
        world.start_collector();
        world.pass(&[]);
        assert_eq!((world.figures().abandoned, world.figures().queued), (expected, 30));
    }
}

#[test]
fn partial_successes_are_lost_and_not_sent_although_the_log_is_sampled() {
    for per_second in [1, 5, 20] {
        let mut world = World::new(ExporterTraits::default());
        for _ in 0..120 {
            let requests = 10 * per_second;
            for request in (0..requests).filter(|it: &u64| *it < 10 || (it - 9).is_multiple_of(100)) {
                let at = world.now.after(Duration::from_millis(request * 1000 / per_second));
                world.meter.flows.discarded(EXPORTER, Signal::Logs, 2, at);
            }
            world.pass(&[exporter(100 * requests, 0, 0, Some(0))]);
        }
        let (figures, truth) = (world.figures(), 2400 * per_second);
        assert!(figures.discarded.abs_diff(truth) <= truth / 100, "{figures:?}, not {truth}");
        assert_eq!(figures.sent + figures.discarded, 120_000 * per_second);
    }
}

#[test]
fn a_sustained_loss_is_a_problem_however_small_its_bursts() {
    // 2 % all the time, 2 % in rare requests, one record a minute, and one record an hour.
    for (failed, period, minutes) in [(20, 1, 4), (420, 21, 7), (1, 6, 4), (1, 360, 240)] {
        let mut world = World::new(ExporterTraits::default());
        assert_eq!(world.minutes_until_problem(failed, period, 300), Some(minutes), "{failed} in {period}");
    }
}

#[test]
fn one_outage_and_rare_losses_are_figures_but_no_problem() {
    let mut world = World::new(ExporterTraits::default());
    assert_eq!(world.minutes_until_problem(1000, 1, 2), None);
    assert_eq!(world.minutes_until_problem(1, 500, 340), None);
    assert_eq!(world.figures().lost(), 12_004);
}

#[test]
fn a_loss_that_moves_from_agent_to_agent_is_sustained() {
    let mut world = World::new(ExporterTraits::default());
    for agent in 1..=4 {
        assert_eq!(world.problems(), Vec::<String>::new());
        world.sender.uid = [agent; 16];
        world.minutes_until_problem(1, 6, 1);
    }
    assert_eq!(world.problems().len(), 1);
    assert_eq!(world.summary().collectors.len(), 4);
}

#[test]
fn the_problem_says_where_and_since_when_outlasts_a_restart_and_ends_with_the_loss() {
    let mut world = World::new(ExporterTraits::default());
    assert_eq!(world.minutes_until_problem(0, 1, 10), None);
    let began = world.now;
    world.minutes_until_problem(300, 1, 10);
    world.restart_server();
    let message = "The exporter otlp_http keeps losing log records on web-1: 5700 so far (30.0%), because the backend \
                   rejected them, or the retries ran out.";
    assert_eq!(world.problems(), [message]);
    let summary = world.summary();
    let (component, totals) = &summary.components[0];
    assert_eq!((component.id.as_str(), totals.losing_since), (EXPORTER, Some(began)));
    for _ in 0..31 {
        assert_eq!(world.problems().len(), 1);
        world.pass(&rejecting(0));
    }
    assert_eq!((world.problems().len(), world.summary().totals.losing_since), (0, None));
    assert_eq!(world.minutes_until_problem(1, 6, 1), None, "one more loss begins anew");
}

#[test]
fn a_month_of_retries_that_succeed_loses_nothing_and_is_no_problem() {
    let (mut random, mut world) = (fastrand::Rng::with_seed(1), World::new(ExporterTraits::default()));
    world.interval = Duration::from_mins(4);
    let (mut queued, mut sent) = (0, 0);
    for _ in 0..30 * 360 - 1 {
        let (accepted, refused) = (random.u64(1..5000), random.u64(1..5000));
        queued += accepted;
        let increases = match random.u8(..20) {
            // The backend asks for retries, the queue is full too, or the memory limiter refuses.
            0 | 1 => [receiver("otlp", accepted, 0), limiter(accepted, 0), exporter(0, 0, 0, Some(queued))],
            2 => [
                receiver("otlp", accepted, refused),
                limiter(accepted + refused, 0),
                exporter(0, 0, refused, Some(queued)),
            ],
            kind => {
                let refused = if kind == 3 { refused } else { 0 };
                sent += queued;
                let drained = exporter(std::mem::take(&mut queued), 0, 0, Some(0));
                [receiver("otlp", accepted, refused), limiter(accepted, refused), drained]
            }
        };
        world.pass(&increases);
        match random.u16(..500) {
            0 if queued == 0 => world.restart_supervisor(),
            1 => world.restart_server(),
            _ => {}
        }
        assert_eq!(world.problems(), Vec::<String>::new());
    }
    world.pass(&[]);
    let figures = world.figures();
    assert_eq!((figures.sent, figures.lost()), (sent, 0));
    assert!(figures.refused > figures.returned && figures.returned > 0, "{figures:?}");
}
