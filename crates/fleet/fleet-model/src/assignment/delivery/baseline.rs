//! What an agent delivered before its update. It has a fixed size, because each grant holds one.

use std::time::Duration;

use model::time::RunningTime;
use serde::{Deserialize, Serialize};

use super::stream::Stream;
use super::{ComponentError, Flow, Reading, Role, Signal, Skipped, WAIT_LIMIT, Window, bit};

/// The most streams in a baseline. The others are judged as new ones.
const MAX_KNOWN: usize = 16;
/// For how many reports traffic must have been regular before the gate relies on its period.
const ESTABLISHED_REPORTS: u32 = 12;
/// The reporting interval of Muster's supervisor.
const DEFAULT_INTERVAL_SECONDS: u16 = 10;
/// An interval whose silence timeout covers the first report of a Collector that reports once a minute.
const UNKNOWN_INTERVAL_SECONDS: u16 = 20;

/// A stream's bit in a set of streams.
const fn key_bit(key: u16) -> u64 {
    1 << (key % 64)
}

/// How a stream behaved, in the order of importance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Past {
    Failing,
    /// It had just begun to fail, or one request was slow.
    Faltering,
    Regular,
    /// Regular, but for so short a time that it may be one burst.
    Recent,
    /// It had traffic, but not regularly, or too little history to tell.
    Irregular,
    Idle,
}

impl Past {
    fn of(stream: &Stream, reading: &Reading, period: Option<Duration>) -> Self {
        if let Some(streak) = stream.failure {
            if streak.is_confirmed() {
                return Self::Failing;
            }
            if stream.role == Role::Exporter {
                return Self::Faltering;
            }
        }
        if period.is_some() {
            let is_established = stream.history >> ESTABLISHED_REPORTS != 0;
            return if is_established { Self::Regular } else { Self::Recent };
        }
        let quiet_for = match stream.success {
            Some(success) => reading.at().since(success.to),
            None if stream.history == 0 => Duration::MAX,
            None => reading.interval * stream.history.trailing_zeros(),
        };
        if quiet_for <= WAIT_LIMIT * 2 { Self::Irregular } else { Self::Idle }
    }

    pub(super) const fn was_failing(self) -> bool {
        matches!(self, Self::Failing | Self::Faltering)
    }
}

/// A receiver or exporter of one signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownStream {
    pub(super) key: u16,
    pub(super) role: Role,
    pub(super) signal: Signal,
    pub(super) past: Past,
    /// The time from one scrape or batch to the next; 0 unless it is regular.
    period_seconds: u16,
    /// An exporter with a queue is in every report, so its absence proves that it was removed.
    pub(super) has_queue: bool,
    /// Its usual items, and how far one report strays from that, in thousandths per second.
    #[serde(default)]
    rate: (u32, u32),
}

impl KnownStream {
    fn of(stream: &Stream, reading: &Reading) -> Self {
        let period =
            stream.period().map(|reports| reading.interval * reports).filter(|period| *period <= WAIT_LIMIT);
        let past = Past::of(stream, reading, period);
        Self {
            key: stream.key,
            role: stream.role,
            signal: stream.signal,
            past,
            period_seconds: if past.was_failing() { 0 } else { period.unwrap_or_default().as_secs() as u16 },
            has_queue: stream.total.queued.is_some(),
            rate: (stream.rate.usual, stream.rate.deviation),
        }
    }

    /// Items per second.
    pub(super) fn rate(&self) -> f64 {
        f64::from(self.rate.0) / 1000.0
    }

    /// The standard deviation of its rate, as a share of the rate.
    pub(super) fn variation(&self) -> f64 {
        f64::from(self.rate.1) / f64::from(self.rate.0.max(1))
    }

    pub(super) fn period(&self) -> Duration {
        Duration::from_secs(self.period_seconds.into())
    }
}

/// The volume of one signal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Volume {
    /// Items sent per million accepted; 0 if it sent none.
    sent_per_million: u32,
    /// The share of lost items.
    lost_permille: u16,
}

impl Volume {
    /// The more lenient of two measurements: an outage, or the flush after it, distorts the recent one, and a change in
    /// traffic outdates the long one.
    fn of(lifetime: Flow, recent: Flow) -> Self {
        let ratio = |flow: Flow| (1e6 * flow.sent as f64 / flow.accepted as f64).ceil() as u32;
        let measured = [lifetime, recent].into_iter().filter(|flow| flow.accepted > 0 && flow.sent > 0);
        Self {
            sent_per_million: measured.map(ratio).min().unwrap_or(0),
            lost_permille: (1000.0 * lifetime.loss().max(recent.loss())) as u16,
        }
    }

    /// Items sent per item accepted.
    pub(super) fn ratio(self) -> f64 {
        f64::from(self.sent_per_million) / 1e6
    }

    pub(super) fn loss(self) -> f64 {
        f64::from(self.lost_permille) / 1000.0
    }
}

/// An agent's delivery and health before its update. Stored with its grant, as JSON.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    /// When it was taken. A Collector that started later runs the new revision.
    pub(super) taken: RunningTime,
    /// Its reporting interval; 0 if it reports no metrics.
    interval_seconds: u16,
    /// Whether it had not reported yet.
    pub(super) is_blank: bool,
    /// Stands in for `signals` in the baselines of early releases.
    #[serde(flatten)]
    total: Volume,
    signals: Option<[Volume; 4]>,
    streams: [Option<KnownStream>; MAX_KNOWN],
    /// Its unhealthy components, each by the [`bit`] of its path.
    pub unhealthy: u64,
    /// The seconds behind the rates of its streams, up to 255; 0 if one report is all there is.
    pub(super) history_seconds: u8,
    /// For each signal, whether its processors dropped anything.
    pub(super) filters: [bool; 4],
    /// For each signal, whether a backend had discarded anything lately.
    pub(super) discards: [bool; 4],
    /// The receivers that could not open a file, each by the [`bit`] of its ID.
    unreadable: u64,
    /// The streams that had lost items lately, each by the bit of its key; `None` if that is unknown.
    losing: Option<u64>,
    /// Whether its counters are compared with what they were. That is done in the first stage that leaves the settled
    /// revision, and in every stage if a listener closes.
    pub is_compared: bool,
    /// The ID of the comparison that its supervisor was asked for.
    pub comparison: Option<u32>,
    /// If its supervisor answers only with a finding: for how long that is awaited.
    pub quiet_seconds: Option<u8>,
    /// Why its supervisor was not asked.
    pub skipped: Option<Skipped>,
}

impl Baseline {
    /// For an agent that has since been given another revision.
    #[must_use]
    pub fn without_comparison(self) -> Self {
        let skipped = self.comparison.map(|_| Skipped::NoBase).or(self.skipped);
        Self { is_compared: false, comparison: None, quiet_seconds: None, skipped, ..self }
    }

    /// The baseline of an agent; `None` if it is not reporting.
    pub fn of(window: &Window, now: RunningTime) -> Option<Self> {
        let reading = window.reading().filter(|reading| !reading.is_silent(now))?;
        let watched = reading.streams.iter().filter(|stream| stream.is_present && stream.is_watched());
        let mut known: Vec<_> = watched.map(|stream| KnownStream::of(stream, reading)).collect();
        known.sort_by_key(|stream| stream.past);
        let lifetime = reading.flows(|stream| &stream.total);
        let (recent, _) = window.recent();
        let losing = reading.streams.iter().filter(|stream| stream.has_lost_lately());
        Some(Self {
            taken: now,
            interval_seconds: reading.interval.as_secs() as u16,
            history_seconds: if reading.reports > 1 {
                reading.at().since(reading.started).as_secs().min(255) as u8
            } else {
                0
            },
            filters: Signal::ALL.map(|signal| reading.filtered(signal) > 0),
            discards: Signal::ALL.map(|signal| reading.discards(signal).next().is_some()),
            unreadable: reading.unreadable_files().fold(0, |set, error| set | bit(&[error.id.as_str()])),
            losing: Some(losing.fold(0, |set, stream| set | key_bit(stream.key))),
            signals: Some(std::array::from_fn(|index| Volume::of(lifetime[index], recent[index]))),
            streams: std::array::from_fn(|index| known.get(index).copied()),
            ..Self::default()
        })
    }

    /// The baseline of an agent that has no history, but will report once it runs a configuration.
    pub fn blank(now: RunningTime) -> Self {
        Self { taken: now, interval_seconds: DEFAULT_INTERVAL_SECONDS, is_blank: true, ..Self::default() }
    }

    /// Like [`Self::blank`], for a Collector that is asked to report to the server, at an interval of its own.
    pub fn awaited(now: RunningTime) -> Self {
        Self { interval_seconds: UNKNOWN_INTERVAL_SECONDS, ..Self::blank(now) }
    }

    /// Takes over the delivery from before a revision that failed. What that revision broke would otherwise count as
    /// normal, and the next one would pass with the same fault.
    #[must_use]
    pub fn with_delivery_of(self, earlier: Self) -> Self {
        if earlier.is_blank || !earlier.has_metrics() {
            return self;
        }
        let Self { total, signals, streams, filters, discards, unreadable, losing, .. } = earlier;
        Self { is_blank: false, total, signals, streams, filters, discards, unreadable, losing, ..self }
    }

    /// Adds the unhealthy components to a delivery baseline. Returns `None` if there is nothing to store.
    pub fn with_components(delivery: Option<Self>, unhealthy: u64) -> Option<Self> {
        let baseline = Self { unhealthy, ..delivery.unwrap_or_default() };
        (baseline != Self::default()).then_some(baseline)
    }

    /// Takes a reading from before the update, which may wait for the end of an outage. An exporter that delivers again
    /// has no fault of its own that could excuse the revision.
    pub(crate) fn note_recoveries(&mut self, reading: &Reading) -> bool {
        let taken = self.taken;
        let works =
            |stream: &&Stream| stream.failure.is_none() && stream.success.is_some_and(|span| span.to > taken);
        self.clear_faults(|known| reading.streams.iter().filter(works).any(|stream| stream.key == known.key))
    }

    /// Records that these exporters had failed in an outage, and not by themselves. Returns whether that is new.
    pub(super) fn clear_faults(&mut self, was_in_outage: impl Fn(&KnownStream) -> bool) -> bool {
        let mut is_changed = false;
        for known in self.streams.iter_mut().flatten() {
            if (known.role, known.past) == (Role::Exporter, Past::Failing) && was_in_outage(known) {
                known.past = Past::Faltering;
                is_changed = true;
            }
        }
        is_changed
    }

    /// Whether the agent reports metrics.
    pub const fn has_metrics(&self) -> bool {
        self.interval_seconds > 0
    }

    pub(super) fn interval(&self) -> Duration {
        Duration::from_secs(self.interval_seconds.into())
    }

    /// Whether it has enough reports after the first to tell steady traffic from one burst.
    pub(super) fn knows_variation(&self) -> bool {
        u16::from(self.history_seconds) >= (self.interval_seconds.min(100) * 5 / 2).max(45)
    }

    pub(super) fn was_unreadable(&self, error: &ComponentError) -> bool {
        self.unreadable & bit(&[error.id.as_str()]) != 0
    }

    /// Whether a stream is known to have lost nothing lately. One that is new may be a losing one under another name.
    pub(super) fn was_lossless(&self, stream: &Stream) -> bool {
        let Some(losing) = self.losing else { return false };
        if self.stream(stream.key).is_some() {
            return losing & key_bit(stream.key) == 0;
        }
        let mut of_signal = self.streams().filter(|known| known.signal == stream.signal);
        of_signal.all(|known| losing & key_bit(known.key) == 0)
    }

    pub(super) fn volume(&self, signal: Signal) -> Volume {
        self.signals.map_or(self.total, |all| all[signal as usize])
    }

    pub(super) fn streams(&self) -> impl Iterator<Item = &KnownStream> {
        self.streams.iter().map_while(Option::as_ref)
    }

    /// The set of its streams whose traffic is sporadic, for which the gate waits longest.
    pub(crate) fn sporadic(&self) -> u64 {
        self.streams()
            .filter(|known| known.past == Past::Irregular)
            .fold(0, |set, known| set | key_bit(known.key))
    }

    pub(super) fn stream(&self, key: u16) -> Option<&KnownStream> {
        self.streams().find(|known| known.key == key)
    }

    /// Whether it lists every stream that the agent had.
    pub(super) const fn is_complete(&self) -> bool {
        self.streams[MAX_KNOWN - 1].is_none() && (self.is_blank || self.taken.0 != 0)
    }
}
