//! A model of the Collector, with exporterhelper's defaults: a queue of 1,000 requests, ten consumers, and retries that
//! back off from 5 s to 30 s with jitter and give up after five minutes. It advances in steps of one second.

use std::ops::Range;
use std::time::Duration;

use fastrand::Rng;
use model::time::RunningTime;

use crate::assignment::delivery::{ComponentError, Counts, Notes, Report, Role, Signal, Window};

const QUEUE_CAPACITY: u64 = 1000;
const CONSUMERS: usize = 10;
const MAX_ELAPSED: i64 = 300;
const REPORT_INTERVAL: i64 = 10;
const ITEMS_PER_REQUEST: u64 = 100;
/// The agent's clock is ahead of the server's by this many seconds.
const CLOCK_OFFSET: i64 = 100_000;

/// When a pipeline gets a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Traffic {
    Steady,
    /// One second after the start, and then at this interval.
    Scraped(i64),
    /// For up to 30 s at a time, with exponentially distributed pauses of this mean.
    Bursty(i64),
    /// Every second, in an amount that follows the time of day from this hour on, with noise.
    Daily(i64),
    Idle,
}

/// What is wrong with a pipeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The backend rejects its requests for good.
    WrongKey,
    /// The backend rejects one request for good in this many seconds.
    RejectedEvery(i64),
    /// Its requests are retried in vain.
    DeadEndpoint,
    /// The backend answers with a partial success, for this many seconds after the start.
    Discarded(i64),
    /// Its receiver cannot open one of its files.
    Unreadable,
    DropsAll,
    NoInput,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Pipeline {
    pub(super) signal: Signal,
    pub(super) receiver: &'static str,
    pub(super) exporter: &'static str,
    pub(super) traffic: Traffic,
    pub(super) flaw: Option<Flaw>,
    /// The percentage of items that its processors keep.
    pub(super) kept: u64,
    /// The items in one request.
    pub(super) items: u64,
    /// How many seconds its processors collect items.
    pub(super) batch: i64,
    pub(super) has_queue: bool,
}

impl Pipeline {
    pub(super) const fn new(
        signal: Signal,
        receiver: &'static str,
        exporter: &'static str,
        traffic: Traffic,
    ) -> Self {
        Self {
            signal,
            receiver,
            exporter,
            traffic,
            flaw: None,
            kept: 100,
            items: ITEMS_PER_REQUEST,
            batch: 1,
            has_queue: true,
        }
    }

    pub(super) const fn with(self, flaw: Flaw) -> Self {
        Self { flaw: Some(flaw), ..self }
    }
}

/// A time in which the backend is down for all agents.
#[derive(Debug, Clone, Default)]
pub(super) struct Outage {
    pub(super) seconds: Range<i64>,
    /// Whether its errors are permanent, so that nothing is retried.
    pub(super) is_permanent: bool,
}

#[derive(Debug)]
struct Request {
    items: u64,
    first_attempt: i64,
    next_attempt: i64,
    backoff: f64,
}

/// A pipeline in one run of the Collector.
#[derive(Debug)]
struct Running {
    pipeline: Pipeline,
    burst: Range<i64>,
    batched: u64,
    /// The queued requests that no consumer has taken, and their items.
    waiting: (u64, u64),
    in_flight: Vec<Request>,
    accepted: u64,
    sent: u64,
    failed: u64,
    has_exported: bool,
}

impl Running {
    fn new(pipeline: Pipeline, burst: Range<i64>) -> Self {
        let in_flight = Vec::new();
        Self {
            pipeline,
            burst,
            batched: 0,
            waiting: (0, 0),
            in_flight,
            accepted: 0,
            sent: 0,
            failed: 0,
            has_exported: false,
        }
    }

    fn receive(&mut self, second: i64, uptime: i64, rng: &mut Rng) {
        let has_request = match self.pipeline.traffic {
            Traffic::Steady | Traffic::Daily(_) => true,
            Traffic::Scraped(interval) => uptime % interval == 1,
            Traffic::Bursty(mean) => {
                if second >= self.burst.end {
                    let start = second + ((-(1.0 - rng.f64()).ln() * mean as f64) as i64).min(500);
                    self.burst = start..start + rng.i64(1..=30);
                }
                second >= self.burst.start
            }
            Traffic::Idle => false,
        };
        // Without a queue, the receiver waits for the exporter.
        let is_blocked = !self.pipeline.has_queue && !self.in_flight.is_empty();
        if has_request && !is_blocked && self.pipeline.flaw != Some(Flaw::NoInput) {
            let items = self.request_size(second, rng);
            self.accepted += items;
            if self.pipeline.flaw != Some(Flaw::DropsAll) {
                self.batched += items * self.pipeline.kept / 100;
            }
        }
        if self.batched > 0 && uptime % self.pipeline.batch == 0 {
            let items = std::mem::take(&mut self.batched);
            match self.queued() < QUEUE_CAPACITY {
                true => self.waiting = (self.waiting.0 + 1, self.waiting.1 + items),
                false => self.failed += items,
            }
        }
    }

    fn request_size(&self, second: i64, rng: &mut Rng) -> u64 {
        let Traffic::Daily(hour) = self.pipeline.traffic else { return self.pipeline.items };
        let angle = (hour * 3600 + second) as f64 / 86_400.0 * std::f64::consts::TAU;
        (self.pipeline.items as f64 * (1.0 + 0.9 * angle.sin()) * (0.5 + rng.f64())) as u64
    }

    fn queued(&self) -> u64 {
        self.waiting.0 + self.in_flight.len() as u64
    }

    fn export(&mut self, second: i64, outage: &Outage, rng: &mut Rng) {
        let is_down = outage.seconds.contains(&second);
        let is_retried = self.pipeline.flaw == Some(Flaw::DeadEndpoint) || (is_down && !outage.is_permanent);
        let is_rejected = match self.pipeline.flaw {
            Some(Flaw::RejectedEvery(seconds)) => second % seconds == 0,
            flaw => flaw == Some(Flaw::WrongKey),
        };
        let mut index = 0;
        while index < self.in_flight.len() || (self.waiting.0 > 0 && index < CONSUMERS) {
            if index == self.in_flight.len() {
                let items = self.waiting.1 / self.waiting.0;
                self.waiting = (self.waiting.0 - 1, self.waiting.1 - items);
                self.in_flight.push(Request {
                    items,
                    first_attempt: second,
                    next_attempt: second,
                    backoff: 5.0,
                });
                self.has_exported = true;
            }
            let request = &mut self.in_flight[index];
            if request.next_attempt <= second && is_retried {
                request.next_attempt = second + (request.backoff * (0.5 + rng.f64())).ceil() as i64;
                request.backoff = (request.backoff * 1.5).min(30.0);
            }
            if request.next_attempt > second && request.next_attempt <= request.first_attempt + MAX_ELAPSED {
                index += 1;
            } else if is_retried || is_down || is_rejected {
                self.failed += self.in_flight.swap_remove(index).items;
            } else {
                self.sent += self.in_flight.swap_remove(index).items;
            }
        }
    }

    fn logged_error(&self, uptime: i64) -> Option<ComponentError> {
        let (role, id, message, seconds) = match self.pipeline.flaw? {
            Flaw::Discarded(seconds) => {
                (Role::Exporter, self.pipeline.exporter, "partial success: too old", seconds)
            }
            Flaw::Unreadable => (Role::Receiver, self.pipeline.receiver, "permission denied", uptime),
            _ => return None,
        };
        Some(ComponentError {
            role,
            id: id.to_owned(),
            signal: Some(self.pipeline.signal),
            message: message.to_owned(),
            is_loss: true,
            first_age: Duration::from_secs(uptime as u64),
            last_age: Duration::from_secs((uptime - seconds.min(uptime)) as u64),
        })
    }

    fn add_to(&self, report: &mut Report) {
        let Pipeline { signal, receiver, exporter, has_queue, .. } = self.pipeline;
        if self.accepted > 0 {
            let counts = Counts { accepted: self.accepted, ..Counts::default() };
            report.series.insert((Role::Receiver, receiver.into(), signal), counts);
        }
        if has_queue || self.has_exported {
            let queued = has_queue.then(|| self.queued());
            let in_flight = self.has_exported.then_some(self.in_flight.len() as u64);
            let counts =
                Counts { sent: self.sent, failed: self.failed, queued, in_flight, ..Counts::default() };
            report.series.insert((Role::Exporter, exporter.into(), signal), counts);
        }
    }
}

/// A Collector, and the server's window of its metrics.
#[derive(Debug)]
pub(super) struct Collector {
    started: i64,
    pipelines: Vec<Running>,
    rng: Rng,
    pub(super) window: Window,
}

impl Collector {
    /// Its bursty pipelines begin with a burst, so that each pipeline that is not idle has had traffic.
    pub(super) fn start(pipelines: &[Pipeline], second: i64, seed: u64) -> Self {
        let pipelines = pipelines.iter().map(|it| Running::new(*it, second..second + 3)).collect();
        Self { started: second, pipelines, rng: Rng::with_seed(seed), window: Window::default() }
    }

    /// Starts again with other pipelines. The counters reset, and the queues are lost.
    pub(super) fn restart(&mut self, pipelines: &[Pipeline], second: i64) {
        // The final export races with the shutdown.
        if self.rng.bool() && second > self.started {
            self.report(second);
        }
        let restart = |pipeline: &Pipeline| {
            let before = self.pipelines.iter().find(|it| it.pipeline.traffic == pipeline.traffic);
            Running::new(*pipeline, before.map_or(0..0, |it| it.burst.clone()))
        };
        self.pipelines = pipelines.iter().map(restart).collect();
        self.started = second;
    }

    /// Changes the size of the requests that it gets.
    pub(super) fn set_load(&mut self, items: u64) {
        self.pipelines.iter_mut().for_each(|running| running.pipeline.items = items);
    }

    pub(super) fn tick(&mut self, second: i64, outage: &Outage) {
        let uptime = second - self.started;
        if uptime <= 0 {
            return;
        }
        for running in &mut self.pipelines {
            running.receive(second, uptime, &mut self.rng);
            if running.queued() > 0 {
                running.export(second, outage, &mut self.rng);
            }
        }
        if uptime % REPORT_INTERVAL == 0 {
            self.report(second);
        }
    }

    fn report(&mut self, second: i64) {
        let nanos = |second: i64| (second + CLOCK_OFFSET) as u64 * 1_000_000_000;
        let mut report = Report { start: nanos(self.started), time: nanos(second), ..Report::default() };
        self.pipelines.iter().for_each(|running| running.add_to(&mut report));
        self.window.record(report, at(second));
        let uptime = second - self.started;
        let errors: Vec<_> =
            self.pipelines.iter().filter_map(|running| running.logged_error(uptime)).collect();
        if !errors.is_empty() {
            self.window.set_notes(Notes { errors, ..Notes::default() });
        }
    }
}

/// The server's clock at a second of the simulation.
pub(super) const fn at(second: i64) -> RunningTime {
    RunningTime((second + 10_000) * 1000)
}
