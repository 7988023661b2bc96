//! One agent's own metrics in memory: the state of each stream, and the last minute of item counts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::time::RunningTime;
use serde::{Deserialize, Serialize};

use super::stream::{Counts, Stream};
use super::{Cause, ComponentError, Delivery, Failure, Flow, MAX_RETRY_DELAY, Notes, Role, Signal, Span};
use crate::usage::report::Count;
use crate::usage::{self, Kind, Source};

/// The most combinations of component and signal that are read from one report.
pub const MAX_STREAMS: usize = 256;
/// Samples that end within this time of the latest are averaged. This covers a minute, the usual scrape interval.
const AVERAGING_WINDOW: Duration = Duration::from_secs(55);
/// The reporting interval is the longest of this many samples, because a Collector reports early when it stops.
const MIN_SAMPLES: usize = 3;
const MAX_SAMPLES: usize = 64;
/// The longest reporting interval.
const MAX_INTERVAL: Duration = Duration::from_secs(120);
/// An agent without a report for this long has no rate. Upstream's supervisor reports once a minute.
const STALE_AFTER: Duration = Duration::from_secs(75);
/// Added to three reporting intervals before an agent counts as silent.
const SILENCE_MARGIN: Duration = Duration::from_secs(15);

/// One export of a Collector's own metrics.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The earliest start of a counter, in nanoseconds on the agent's clock. It changes when the Collector restarts.
    pub start: u64,
    /// When the counters were read, on the same clock.
    pub time: u64,
    /// Whether the counters have delta temporality.
    pub is_delta: bool,
    /// By the component's kind, ID and signal.
    pub series: BTreeMap<(Role, Box<str>, Signal), Counts>,
}

/// An agent's streams as of its latest report. Cloning it does not copy them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// The interval of the latest report.
    pub(super) span: Span,
    /// When the Collector started, on the server's clock.
    pub(super) started: RunningTime,
    /// The usual time between reports.
    pub(super) interval: Duration,
    /// Whether the only report so far covers the whole life of a Collector that has run for long.
    is_lifetime: bool,
    #[serde(with = "crate::shared")]
    pub(super) streams: Arc<Vec<Stream>>,
    /// The reports since the Collector started or this server first heard of it, up to 255.
    pub(super) reports: u8,
    pub(super) notes: Option<Box<Notes>>,
}

/// How long an agent that reports at this interval may be silent.
pub(super) fn silence_timeout(interval: Duration) -> Duration {
    interval * 3 + SILENCE_MARGIN
}

impl Reading {
    /// When the report arrived.
    pub const fn at(&self) -> RunningTime {
        self.span.to
    }

    pub(super) fn is_silent(&self, now: RunningTime) -> bool {
        now.since(self.at()) > silence_timeout(self.interval)
    }

    /// Whether the agent delivers. A failing exporter stays so until it has a success or is removed.
    pub fn delivery(&self, now: RunningTime) -> Delivery {
        if self.is_silent(now) || self.is_lifetime {
            return Delivery::Unknown;
        }
        let mut failures: Vec<_> = self.streams.iter().filter_map(|stream| self.failure(stream)).collect();
        failures.extend(self.errors().filter_map(|error| self.logged_loss(error)));
        // A failing exporter makes receivers refuse data too, and is then the cause to name.
        if failures.iter().any(|failure| failure.cause != Cause::Refused) {
            failures.retain(|failure| failure.cause != Cause::Refused);
        }
        failures.sort_by_key(|failure| failure.since);
        let is_sending =
            |stream: &Stream| stream.role == Role::Exporter && stream.has_succeeded && stream.history != 0;
        if !failures.is_empty() {
            Delivery::Failing(failures)
        } else if self.streams.iter().any(is_sending) {
            Delivery::Delivering
        } else {
            Delivery::Idle
        }
    }

    fn errors(&self) -> impl Iterator<Item = &ComponentError> {
        self.notes.iter().flat_map(|notes| &notes.errors)
    }

    /// The last error that a component has logged for a signal.
    pub fn error(&self, role: Role, id: &str, signal: Signal) -> Option<&ComponentError> {
        self.errors().find(|error| {
            error.role == role && error.id == id && error.signal.is_none_or(|own| own == signal)
        })
    }

    /// What the exporters of a signal have logged about data that a backend took and discarded.
    pub(super) fn discards(&self, signal: Signal) -> impl Iterator<Item = &ComponentError> {
        self.errors().filter(move |error| {
            error.is_loss && error.role == Role::Exporter && error.signal == Some(signal)
        })
    }

    /// What receivers have logged about files that they still cannot open.
    pub(super) fn unreadable_files(&self) -> impl Iterator<Item = &ComponentError> {
        self.errors().filter(|error| error.is_loss && error.role == Role::Receiver)
    }

    fn stream(&self, role: Role, id: &str, signal: Signal) -> Option<&Stream> {
        self.streams.iter().find(|stream| (stream.role, &*stream.id, stream.signal) == (role, id, signal))
    }

    fn failure(&self, stream: &Stream) -> Option<Failure> {
        let streak = stream.failure.filter(|streak| streak.is_confirmed())?;
        let logged = self.error(stream.role, &stream.id, stream.signal);
        Some(Failure {
            exporter: stream.id.to_string(),
            signal: stream.signal,
            cause: streak.cause,
            since: streak.first.from,
            error: logged.map(|error| error.message.clone()).unwrap_or_default(),
        })
    }

    /// A loss that only the log shows, once it has lasted. An unreadable file beside readable ones is ordinary.
    fn logged_loss(&self, error: &ComponentError) -> Option<Failure> {
        let has_lasted = error.first_age.saturating_sub(error.last_age) > self.interval * 2;
        if !error.is_loss || !has_lasted || !error.is_recent() {
            return None;
        }
        let signal = error.signal?;
        let since = self.at().before(error.first_age);
        let success = self.stream(error.role, &error.id, signal).and_then(|stream| stream.success);
        let cause = match error.role {
            Role::Exporter => Cause::Discarded,
            _ if success.is_some_and(|span| span.from > since.after(self.interval)) => return None,
            _ => Cause::Unreadable,
        };
        Some(Failure { exporter: error.id.clone(), signal, cause, since, error: error.message.clone() })
    }

    /// The items of a signal that processors have dropped since the Collector started.
    pub(super) fn filtered(&self, signal: Signal) -> u64 {
        let all =
            self.streams.iter().filter(|stream| (stream.role, stream.signal) == (Role::Processor, signal));
        // What the memory limiter refuses, the sender tries again.
        let filters = all.filter(|stream| !stream.id.starts_with("memory_limiter"));
        filters
            .map(|stream| stream.total.accepted.saturating_sub(stream.total.sent))
            .fold(0, u64::saturating_add)
    }

    /// For each signal, the sum of `counts` over its receivers and exporters.
    pub(super) fn flows(&self, counts: fn(&Stream) -> &Counts) -> [Flow; 4] {
        let mut flows = [Flow::default(); 4];
        for stream in self.streams.iter().filter(|stream| stream.role != Role::Processor) {
            let flow = &mut flows[stream.signal as usize];
            *flow = flow.plus(Flow::of(counts(stream)));
        }
        flows
    }

    fn seconds(&self) -> f64 {
        self.span.length().as_secs_f64().max(0.1)
    }

    /// Items sent per second in the latest interval.
    pub fn sent_per_second(&self) -> f64 {
        self.flows(|stream| &stream.increase).iter().map(|flow| flow.sent as f64).sum::<f64>()
            / self.seconds()
    }

    /// What the receivers took in and the exporters sent in the latest interval. `None` if that may include what an
    /// earlier server or supervisor has counted, which is so if the Collector started before `listening_since`.
    pub fn usage(&self, listening_since: RunningTime) -> Option<usage::report::Report> {
        if self.span.from < listening_since && self.span.from == self.started {
            return None;
        }
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut counts = Vec::new();
        for stream in self.streams.iter().filter(|stream| stream.is_present) {
            let (kind, records) = match stream.role {
                Role::Receiver => (Kind::Receiver, stream.increase.accepted),
                Role::Exporter => (Kind::Exporter, stream.increase.sent),
                Role::Processor => continue,
            };
            let count =
                Count::new(Source::new(stream.signal, kind, &*stream.id), usage::unclassified(records));
            let idle = stream.success.filter(|_| records == 0).map(|success| self.at().since(success.to));
            counts.push(Count { idle_ms: millis(idle.unwrap_or_default()), ..count });
        }
        let flows = self.flows_of_interval(&usage::loss::Exporters::new());
        Some(usage::report::Report {
            length_ms: millis(self.span.length()),
            counts,
            flows,
            ..Default::default()
        })
    }

    /// A component's counts in the latest interval, and the interval's length in seconds.
    pub fn increase(&self, role: Role, id: &str, signal: Signal) -> Option<(Counts, f64)> {
        let stream = self.stream(role, id, signal)?;
        stream.is_present.then(|| (stream.increase, self.seconds()))
    }
}

/// An agent's own metrics. Its size is bounded by `MAX_SAMPLES` and `MAX_STREAMS`.
#[derive(Debug, Clone, Default)]
pub struct Window {
    /// The start and time of the last report, on the agent's clock.
    start: u64,
    time: u64,
    /// When the first report of this run arrived.
    first_report: RunningTime,
    reading: Option<Reading>,
    /// Oldest first.
    samples: Vec<(Span, [Flow; 4])>,
}

impl Window {
    /// `None` before the first report.
    pub const fn reading(&self) -> Option<&Reading> {
        self.reading.as_ref()
    }

    /// When the last report arrived.
    pub fn last_report_at(&self) -> Option<RunningTime> {
        self.reading().map(Reading::at)
    }

    /// Replaces what the supervisor adds to the reports. It repeats that, so notes before the first report can go.
    pub fn set_notes(&mut self, notes: Notes) {
        if let Some(reading) = &mut self.reading {
            reading.notes = (notes != Notes::default()).then(|| Box::new(notes));
        }
    }

    /// Applies a report that arrived at `now`.
    pub fn record(&mut self, report: Report, now: RunningTime) {
        let Report { start, time, is_delta, series } = report;
        let is_first = self.reading.is_none();
        // A counter appears with its first increment, and may have been created before those of earlier reports.
        let is_same_run = start == self.start || (start < self.start && time > self.time);
        let is_restart = is_first || (!is_same_run && !is_delta);
        // A retry, or an export without counters.
        if time == 0 || (!is_restart && start == self.start && time <= self.time) {
            return;
        }
        // Only the length is taken from the agent's clock, which may be off.
        let since = if is_restart || time <= self.time { start } else { start.max(self.time) };
        let span = Span { from: now.before(Duration::from_nanos(time.saturating_sub(since))), to: now };
        self.start = start;
        self.time = time;
        let reading = self.reading.get_or_insert_default();
        reading.span = span;
        reading.is_lifetime = is_first && span.length() > MAX_INTERVAL;
        let streams = Arc::make_mut(&mut reading.streams);
        if is_restart {
            reading.started = span.from;
            reading.reports = 0;
            self.first_report = now;
            streams.iter_mut().for_each(Stream::restart);
        }
        merge(streams, series, is_delta);
        reading.reports = reading.reports.saturating_add(1);
        for stream in streams.iter_mut() {
            let items = stream.handled(&stream.increase);
            // In the first report, senders reconnect and files are caught up on. A scrape in it is like any other.
            let since = if stream.signal == Signal::Metrics { reading.started } else { self.first_report };
            stream.rate.record(items, span.length(), now.since(since));
            if reading.is_lifetime {
                stream.classify_lifetime(now);
            } else {
                stream.classify(span);
            }
        }
        self.samples.push((span, reading.flows(|stream| &stream.increase)));
        let recent = self.samples.iter().filter(|(old, _)| now.since(old.to) < AVERAGING_WINDOW).count();
        self.samples.drain(..self.samples.len().saturating_sub(recent.clamp(MIN_SAMPLES, MAX_SAMPLES)));
        let lengths = self.samples.iter().rev().take(MIN_SAMPLES).map(|(span, _)| span.length());
        let longest = lengths.filter(|length| *length <= MAX_INTERVAL).max();
        reading.interval = longest.unwrap_or(MAX_INTERVAL).max(Duration::from_secs(1));
    }

    fn current(&self, now: RunningTime) -> Option<&Reading> {
        self.reading().filter(|reading| now.since(reading.at()) < STALE_AFTER)
    }

    /// The flow of each signal in the last minute, and the time that it covers.
    pub(super) fn recent(&self) -> ([Flow; 4], Duration) {
        let latest = self.last_report_at().unwrap_or_default();
        let samples = self.samples.iter().filter(|(span, _)| latest.since(span.to) < AVERAGING_WINDOW);
        let mut sum = [Flow::default(); 4];
        let mut time = Duration::ZERO;
        for (span, flows) in samples {
            sum = std::array::from_fn(|index| sum[index].plus(flows[index]));
            time += span.length();
        }
        (sum, time)
    }

    /// Spans, metric points and log records sent, and items lost, per second; `None` if it has stopped reporting.
    pub fn rates(&self, now: RunningTime) -> Option<[f32; 4]> {
        self.current(now)?;
        let (flows, time) = self.recent();
        let [traces, metrics, logs, _] = flows.map(|flow| flow.sent as f32);
        let lost = flows.iter().map(|flow| flow.lost as f32).sum();
        Some([traces, metrics, logs, lost].map(|count| count / time.as_secs_f32().max(0.1)))
    }

    /// The exporters that have queued data and recently sent none, which a shutdown would drop, and whether each has
    /// sent nothing for longer than a batch usually waits. `None` if that is unknown: the first report covers the
    /// Collector's whole life.
    pub fn backlogs(&self, now: RunningTime) -> Option<Vec<(&str, bool)>> {
        let reading = self.current(now)?;
        let queued = reading.streams.iter().filter(|stream| stream.increase.queued > Some(0));
        if self.samples.len() < 2 && queued.clone().next().is_some() {
            return None;
        }
        let is_within = |at: Option<RunningTime>, time| at.is_some_and(|at| reading.at().since(at) < time);
        let blocked = queued.filter(|stream| is_within(stream.backlog_at, MAX_RETRY_DELAY));
        let backlogs = blocked.filter_map(|stream| {
            let is_stuck = !is_within(stream.drained_at, STALE_AFTER);
            // Only a batch waits while nothing is in flight. Newer exporters batch without a setting that says so.
            (is_stuck || stream.increase.is_retrying()).then_some((&*stream.id, is_stuck))
        });
        Some(backlogs.collect())
    }
}

/// Counts a report in streams that are sorted like it. A stream that is gone is kept for a while, so that its
/// period survives a restart and the gate can name it.
fn merge(streams: &mut Vec<Stream>, series: BTreeMap<(Role, Box<str>, Signal), Counts>, is_delta: bool) {
    let mut series = series.into_iter().peekable();
    let mut added = Vec::new();
    for stream in streams.iter_mut() {
        let name = (stream.role, &stream.id, stream.signal);
        while let Some(new) = series.next_if(|((role, id, signal), _)| (*role, id, *signal) < name) {
            added.push(new);
        }
        let counts = series.next_if(|((role, id, signal), _)| (*role, id, *signal) == name);
        stream.count(counts.map(|(_, counts)| counts), is_delta);
    }
    added.extend(series);
    let has_room = streams.len() + added.len() <= MAX_STREAMS;
    streams.retain(|stream| stream.is_present || (stream.history != 0 && has_room));
    if added.is_empty() {
        return;
    }
    added.truncate(MAX_STREAMS.saturating_sub(streams.len()));
    streams.reserve_exact(added.len());
    for ((role, id, signal), counts) in added {
        let mut stream = Stream::new(role, id, signal);
        stream.count(Some(counts), is_delta);
        streams.push(stream);
    }
    streams.sort_by(|a, b| (a.role, &a.id, a.signal).cmp(&(b.role, &b.id, b.signal)));
}
