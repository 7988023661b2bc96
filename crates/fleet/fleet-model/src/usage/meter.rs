//! The supervisor's side: sums a Collector's counts, remembers which sources it has carried, and decides when to send
//! a report. Times are on the machine's clock, and only their differences leave it.

mod edits;
mod size;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use model::WallTime;
use serde::{Deserialize, Serialize};

use self::edits::Applied;
pub use self::edits::Edit;
pub use self::size::Sampled;
use self::size::Size;
use super::cadence::Cadence;
use super::catalog::START_PERIOD;
use super::loss::{FlowMeter, Flows, Process};
use super::report::{Ack, Count, MAX_EXTRAS, MAX_SOURCES, Report, Run, Shortfall, Target, mean_size, millis};
use super::watch::STEADY_TIME;
use super::{Dimension, Kind, Records, Source, add_records, sum, unclassified};
use crate::assignment::delivery::{self, Signal};

/// The most sources, measured sizes and targets in memory.
const MAX_KNOWN: usize = 5000;
/// A source that has been silent for this long counts as retired.
pub const RETIRED_AFTER: Duration = Duration::from_hours(24);
/// A report is repeated after this time, in case a leader failed before it stored it.
const REPEAT_AFTER: Duration = Duration::from_secs(90);
const MAX_INTERVAL: Duration = Duration::from_mins(5);
/// A longer time between two ticks is a suspended machine or a step of its clock, and nobody's silence.
const MAX_TICK: Duration = Duration::from_secs(30);
/// Covers the default scrape interval of a minute.
const MIN_TARGET_MEMORY: Duration = Duration::from_secs(150);
/// A source that sends once a minute has no pause.
const MAX_GAP: Duration = Duration::from_secs(90);

/// What a meter knows of one source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    /// Since the last report.
    records: Records,
    /// The meter's uptime at its last record.
    seen: Duration,
    /// The receivers that may bring it.
    receivers: BTreeSet<String>,
    #[serde(skip)]
    cadence: Cadence,
    /// The uptime at its first record after its last pause, and its records since.
    #[serde(default)]
    run_began: Duration,
    #[serde(default)]
    run_records: u64,
    /// Whether it has sent nothing since an edit that touched it.
    #[serde(default)]
    is_unconfirmed: bool,
    /// The uptime at its first record, until it is known whether it is another source under a new name.
    #[serde(default)]
    new_since: Option<Duration>,
}

impl Known {
    fn add(&mut self, records: &Records, uptime: Duration) {
        if self.run_records == 0 || uptime.saturating_sub(self.seen) > MAX_GAP {
            self.run_began = uptime;
            self.run_records = 0;
        }
        self.run_records = self.run_records.saturating_add(sum(records));
        add_records(&mut self.records, records);
        self.seen = uptime;
        self.cadence.add(uptime, sum(records));
    }

    /// Its run, if that is young or has ended.
    fn notable_run(&self) -> Option<Run> {
        let length = self.seen.saturating_sub(self.run_began);
        let run = Run {
            length_ms: millis(length),
            records: self.run_records,
            is_first: self.run_began < START_PERIOD,
        };
        (!self.receivers.is_empty() && (length < STEADY_TIME || sum(&self.records) == 0)).then_some(run)
    }
}

/// A source that a Collector has carried lately.
#[derive(Debug, Clone)]
pub struct Carried {
    pub source: Source,
    pub receivers: BTreeSet<String>,
    /// The time since its last record.
    pub idle: Duration,
    pub cadence: Cadence,
}

/// The meter's uptime at a target's first failed scrape and at its latest.
#[derive(Debug, Clone, Copy)]
struct Outage {
    first: Duration,
    last: Duration,
    interval: Duration,
}

/// What a meter keeps across a restart of the supervisor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    next_id: u64,
    uptime: Duration,
    sources: Vec<(Source, Known)>,
    sizes: Vec<(Source, u32)>,
    unacknowledged: VecDeque<(Report, WallTime)>,
    #[serde(default)]
    flows: Flows,
}

#[derive(Debug, Default)]
pub struct Meter {
    pub flows: FlowMeter,
    next_id: u64,
    /// For how long a Collector has run. A source is silent only in that time.
    uptime: Duration,
    is_running: bool,
    ticked_at: WallTime,
    sources: BTreeMap<Source, Known>,
    /// Whether the Collector sends a part of its requests, which then measure all sizes.
    pub is_sampling: bool,
    pub shortfall: Option<Shortfall>,
    sampled: BTreeMap<Source, Size>,
    /// From captures and comparisons. Without environments, which a processor may add after those.
    sizes: BTreeMap<Source, u32>,
    applied: Option<Applied>,
    /// Those that no report has had yet.
    renames: Vec<(Source, Source)>,
    outages: BTreeMap<(String, String), Outage>,
    /// When the next report's time began.
    since: WallTime,
    interval: Duration,
    /// Each with its end. There are two only after a stop.
    unacknowledged: VecDeque<(Report, WallTime)>,
    sent_at: Option<WallTime>,
}

impl Saved {
    /// The state of a new meter. The server takes an ID that it has just seen for a repetition, so it must be random.
    pub fn new(random: u32) -> Self {
        Self { next_id: random.into(), ..Self::default() }
    }
}

impl Meter {
    pub fn new(saved: Saved, now: WallTime) -> Self {
        let Saved { next_id, uptime, sources, sizes, unacknowledged, flows } = saved;
        Self {
            flows: FlowMeter::new(flows),
            next_id,
            uptime,
            sources: sources.into_iter().collect(),
            sizes: sizes.into_iter().collect(),
            unacknowledged,
            ticked_at: now,
            since: now,
            ..Self::default()
        }
    }

    /// The state for a supervisor that follows a crash. It has no counts, which may have been reported meanwhile.
    pub fn checkpoint(&self) -> Saved {
        let without_records = |known: &Known| Known { records: Records::default(), ..known.clone() };
        Saved {
            // Far beyond any ID that this meter can still use.
            next_id: self.next_id.wrapping_add(1 << 24),
            uptime: self.uptime,
            sources: self
                .sources
                .iter()
                .map(|(source, known)| (source.clone(), without_records(known)))
                .collect(),
            sizes: self.sizes.clone().into_iter().collect(),
            unacknowledged: VecDeque::new(),
            flows: Flows::default(),
        }
    }

    /// Ends the metering. Returns the reports to send on the way out, and the state that repeats them after a restart.
    pub fn stop(&mut self, now: WallTime) -> (Vec<Report>, Saved) {
        self.tick(now, false);
        // The server recognises only its last two reports. A third one stays in the counts.
        if self.unacknowledged.len() < 2 {
            self.cut(now);
        }
        let saved = Saved {
            next_id: self.next_id,
            sources: self.sources.clone().into_iter().collect(),
            unacknowledged: self.unacknowledged.clone(),
            flows: self.flows.take(),
            ..self.checkpoint()
        };
        (self.aged(now).collect(), saved)
    }

    /// Advances the time. `is_running` says whether a Collector counts from now on.
    pub fn tick(&mut self, now: WallTime, is_running: bool) {
        if self.is_running {
            self.uptime += now.since(self.ticked_at).min(MAX_TICK);
        }
        self.ticked_at = now;
        self.is_running = is_running;
    }

    /// Adds records that came through some of these receivers.
    pub fn add(&mut self, source: Source, records: &Records, receivers: &[&str], now: WallTime) {
        self.tick(now, self.is_running);
        let has_room = self.sources.len() < MAX_KNOWN || self.sources.contains_key(&source);
        let source = if has_room { source } else { source.overflow() };
        let (uptime, is_new) = (self.uptime, !self.sources.contains_key(&source));
        let is_reloading = self.is_reloading();
        let known = self.sources.entry(source.clone()).or_default();
        if is_new {
            known.new_since = Some(uptime);
        }
        known.add(records, uptime);
        let has_appeared = known.is_unconfirmed || is_new;
        known.is_unconfirmed &= is_reloading;
        for receiver in receivers {
            if !known.receivers.contains(*receiver) {
                known.receivers.insert((*receiver).to_owned());
            }
        }
        if has_appeared {
            self.appeared(&source);
        }
    }

    /// Adds an export of the Collector's own metrics. An exporter's count is what its backend has accepted.
    pub fn record_own_metrics(&mut self, report: delivery::Report, process: Option<Process>, now: WallTime) {
        for (exporter, sent) in self.flows.record(report, process, now) {
            self.add(
                Source::new(exporter.signal, Kind::Exporter, exporter.id),
                &unclassified(sent),
                &[],
                now,
            );
        }
    }

    /// Stops expecting the sources that may have come through a receiver that is gone. Removing one takes a
    /// confirmation, so their silence is intended. Those that go on sending are known again at once.
    pub fn forget(&mut self, is_gone: impl Fn(&Source, &str) -> bool) {
        for (source, known) in &mut self.sources {
            if known.receivers.iter().any(|receiver| is_gone(source, receiver)) {
                known.receivers.clear();
            }
        }
    }

    /// For how long Collectors have run under this meter.
    pub fn uptime(&self, now: WallTime) -> Duration {
        self.uptime + if self.is_running { now.since(self.ticked_at).min(MAX_TICK) } else { Duration::ZERO }
    }

    /// The sources that have sent within this time, and still have their receivers.
    pub fn carried(&self, within: Duration, now: WallTime) -> Vec<Carried> {
        let carried = |(source, known): (&Source, &Known)| Carried {
            source: source.clone(),
            receivers: known.receivers.clone(),
            idle: self.uptime(now).saturating_sub(known.seen),
            cadence: known.cadence.clone(),
        };
        let named = self
            .sources
            .iter()
            .filter(|(source, known)| source.kind != Kind::Other && !known.receivers.is_empty());
        named.map(carried).filter(|carried| carried.idle <= within).collect()
    }

    /// A source's records in the slots that begin after this uptime.
    pub fn records_after(&self, source: &Source, uptime: Duration) -> u64 {
        self.sources.get(source).map_or(0, |known| known.cadence.records_after(uptime))
    }

    /// The sources that send much less than they did some minutes ago.
    pub fn low_sources(&self) -> impl Iterator<Item = &Source> {
        let is_recent = |known: &Known| self.uptime.saturating_sub(known.seen) < super::watch::MIN_SILENCE;
        let low = self
            .sources
            .iter()
            .filter(move |(_, known)| is_recent(known) && known.cadence.is_low(self.uptime));
        low.map(|(source, _)| source)
    }

    /// Records the result of a scrape.
    pub fn scraped(&mut self, job: String, instance: String, is_up: bool) {
        let (key, now) = ((job, instance), self.uptime);
        if is_up {
            self.outages.remove(&key);
        } else if self.outages.len() < MAX_KNOWN || self.outages.contains_key(&key) {
            let outage =
                self.outages.entry(key).or_insert(Outage { first: now, last: now, interval: MAX_INTERVAL });
            if now > outage.last {
                outage.interval = now.saturating_sub(outage.last);
            }
            outage.last = now;
        }
    }

    /// Adds a sampled request.
    pub fn sample(&mut self, request: BTreeMap<Source, Sampled>, now: WallTime) {
        let uptime = self.uptime(now);
        for (source, sample) in request.into_iter().filter(|(_, sample)| sample.records > 0.0) {
            if self.sampled.len() == MAX_KNOWN && !self.sampled.contains_key(&source) {
                self.sampled.retain(|_, size| uptime.saturating_sub(size.sampled_at) < STEADY_TIME);
            }
            if self.sampled.len() < MAX_KNOWN || self.sampled.contains_key(&source) {
                self.sampled.entry(source).or_default().add(sample, uptime);
            }
        }
    }

    /// Records the mean record sizes of a capture or a comparison. One of the kind `Other` stands for the sources of its
    /// signal that have none.
    pub fn measured(&mut self, sizes: BTreeMap<Source, u32>) {
        if self.sizes.len() + sizes.len() > MAX_KNOWN {
            self.sizes.clear();
        }
        self.sizes.extend(sizes);
    }

    /// A new connection may lead to a server that has lost the last report.
    pub const fn reconnected(&mut self) {
        self.sent_at = None;
    }

    pub fn acknowledge(&mut self, ack: Ack) {
        self.interval = Duration::from_millis(ack.interval_ms).min(MAX_INTERVAL);
        if let Some(index) = self.unacknowledged.iter().position(|(report, _)| report.id == Some(ack.id)) {
            self.unacknowledged.drain(..=index);
        }
    }

    /// The reports to send now, in order. Call it only while connected.
    pub fn poll(&mut self, now: WallTime) -> Vec<Report> {
        // A clock that was set back must not hold reports up.
        let has_passed = |since: WallTime, time: Duration| now < since || now.since(since) >= time;
        if self.unacknowledged.is_empty() && has_passed(self.since, self.interval) {
            self.cut(now);
            self.sent_at = None;
        }
        if self.sent_at.is_some_and(|sent_at| !has_passed(sent_at, REPEAT_AFTER)) {
            return Vec::new();
        }
        self.sent_at = Some(now);
        self.aged(now).collect()
    }

    fn aged(&self, now: WallTime) -> impl Iterator<Item = Report> {
        let aged = move |(report, end): &(Report, WallTime)| Report {
            age_ms: millis(now.since(*end)),
            ..report.clone()
        };
        self.unacknowledged.iter().map(aged)
    }

    /// Moves the counts into a new report, unless there is nothing to say.
    fn cut(&mut self, now: WallTime) {
        let length_ms = millis(now.since(self.since));
        self.since = now;
        self.find_renames();
        let (counts, targets_down) = (self.take_counts(), self.targets_down());
        let flows = self.flows.take();
        let touched = self.take_touched(now);
        let has_changes = touched.is_some() || !self.renames.is_empty();
        if counts.is_empty() && targets_down.is_empty() && flows.is_empty() && !has_changes {
            return;
        }
        let report = Report {
            id: Some(self.next_id),
            length_ms,
            age_ms: 0,
            counts,
            targets_down,
            flows,
            touched,
            renames: self.renames.drain(..self.renames.len().min(MAX_EXTRAS)).collect(),
            shortfall: self.shortfall,
        };
        self.next_id = self.next_id.wrapping_add(1);
        self.unacknowledged.push_back((report, now));
    }

    fn take_counts(&mut self) -> Vec<Count> {
        let (mut sending, mut idle, mut components) = (Vec::new(), Vec::new(), Vec::new());
        for (source, known) in &mut self.sources {
            let record_bytes = match self.is_sampling {
                true => self.sampled.get(source).map(Size::bytes),
                false => size_of(&self.sizes, source),
            };
            let run = known.notable_run();
            let count = Count {
                source: source.clone(),
                records: std::mem::take(&mut known.records),
                idle_ms: millis(self.uptime.saturating_sub(known.seen)),
                record_bytes,
                run,
            };
            match (source.dimension(), count.is_zero()) {
                (Dimension::Sources, false) => sending.push(count),
                (Dimension::Sources, true) if !known.receivers.is_empty() => idle.push(count),
                (_, false) => components.push(count),
                (_, true) => {}
            }
        }
        // The longest silences are the first to go, since the server has already heard of them.
        idle.sort_by_key(|count| count.idle_ms);
        idle.retain(|count| count.source.kind != Kind::Other && count.idle_ms < millis(RETIRED_AFTER));
        let kept: BTreeSet<_> =
            sending.iter().chain(idle.iter().take(MAX_SOURCES)).map(|count| &count.source).collect();
        self.sources.retain(|source, _| kept.contains(source));
        // A source that has only just paused proves nothing, and must not crowd out one that has stopped.
        idle.retain(|count| count.idle_ms >= millis(super::watch::MIN_SILENCE) / 2);
        // A stopped Collector is no witness, but it expects its sources again when it runs.
        idle.retain(|_| self.is_running);
        idle.truncate(MAX_EXTRAS);
        [largest(sending, MAX_SOURCES), largest(components, MAX_EXTRAS), idle].concat()
    }

    fn targets_down(&mut self) -> Vec<Target> {
        // A target that is no longer scraped has no result that would end its outage.
        let uptime = self.uptime;
        self.outages
            .retain(|_, it| uptime.saturating_sub(it.last) < (it.interval * 5 / 2).max(MIN_TARGET_MEMORY));
        let target = |((job, instance), outage): (&(String, String), &Outage)| Target {
            job: job.clone(),
            instance: instance.clone(),
            down_ms: millis(outage.last.saturating_sub(outage.first)),
        };
        self.outages.iter().map(target).filter(|target| target.down_ms > 0).take(MAX_EXTRAS).collect()
    }
}

fn size_of(sizes: &BTreeMap<Source, u32>, source: &Source) -> Option<u32> {
    let own = sizes.get(&Source::new(source.signal, source.kind, &source.name));
    own.or_else(|| sizes.get(&whole_signal(source.signal))).copied()
}

/// The key of the mean size over all sources of a signal.
pub fn whole_signal(signal: Signal) -> Source {
    Source::new(signal, Kind::Other, Kind::Other.as_str())
}

/// Keeps the largest counts, and adds up the others for each signal.
fn largest(mut counts: Vec<Count>, limit: usize) -> Vec<Count> {
    counts.sort_by_key(|count| Reverse(sum(&count.records)));
    let mut others = BTreeMap::<Source, Vec<Count>>::new();
    for count in counts.split_off(limit.min(counts.len())) {
        others.entry(count.source.overflow()).or_default().push(count);
    }
    for (source, parts) in others {
        let mut records = Records::default();
        parts.iter().for_each(|part| add_records(&mut records, &part.records));
        counts.push(Count { record_bytes: mean_size(parts.iter()), ..Count::new(source, records) });
    }
    counts
}
