//! What each Collector receives, sends and loses, from its own metrics.
//!
//! A supervisor's [`FlowMeter`] adds [`Flows`] to its usage reports, which count once across any restart. The leader's
//! [`History`] keeps them by Collector and component, and follows each loss as an `episode`. A [`Tally`] sums a range.
//! `Reading::flows_of_interval` decides which failures are losses.

mod conditions;
mod discards;
mod episode;
mod history;
mod meter;
mod tally;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use episode::Episode;
pub use history::{CollectorRecord, FlowFrame, History, Shard};
pub use meter::FlowMeter;
use serde::{Deserialize, Serialize};
pub use tally::{CollectorTotals, Step, Summary, Tally, Totals};

use crate::assignment::delivery::{MAX_STREAMS, Role, Signal};

/// No figure of one report is larger, so that any number of them can be added up.
const MAX_FIGURE: u64 = 1 << 46;
/// The number of [`Figures`]. The last one is a peak, and the others are counters.
const FIGURES: usize = 10;
const PEAK: usize = FIGURES - 1;

/// One signal of a receiver or an exporter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Component {
    pub role: Role,
    pub id: String,
    pub signal: Signal,
}

/// What became of records. Each lost record is in one figure only.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[u64; FIGURES]", into = "[u64; FIGURES]")]
pub struct Figures {
    /// Accepted by a receiver.
    pub received: u64,
    /// Accepted by a backend.
    pub sent: u64,
    /// Refused by a receiver, lost or not.
    pub refused: u64,
    /// Handed back by an exporter, for the sender to try again.
    pub returned: u64,
    /// Lost: the backend rejected them, or the retries ran out.
    pub failed: u64,
    /// Lost: the exporter's queue was full.
    pub overflowed: u64,
    /// Lost: the backend answered with a partial success.
    pub discarded: u64,
    /// Lost: they were queued in memory when the Collector died. An estimate.
    pub abandoned: u64,
    /// Lost: refused by a receiver that has no sender to try again.
    pub dropped: u64,
    /// The longest queue, in the queue's own unit, which is requests by default.
    pub queued: u64,
}

impl From<[u64; FIGURES]> for Figures {
    fn from(values: [u64; FIGURES]) -> Self {
        let [received, sent, refused, returned, failed, overflowed, discarded, abandoned, dropped, queued] =
            values;
        Self { received, sent, refused, returned, failed, overflowed, discarded, abandoned, dropped, queued }
    }
}

impl From<Figures> for [u64; FIGURES] {
    fn from(figures: Figures) -> Self {
        figures.values()
    }
}

/// Combines two values of the figure with this index.
fn combine(index: usize, one: u64, other: u64) -> u64 {
    if index == PEAK { one.max(other) } else { one.saturating_add(other) }
}

impl Figures {
    /// The order is that of reports and of stored frames.
    const fn values(self) -> [u64; FIGURES] {
        let Self {
            received,
            sent,
            refused,
            returned,
            failed,
            overflowed,
            discarded,
            abandoned,
            dropped,
            queued,
        } = self;
        [received, sent, refused, returned, failed, overflowed, discarded, abandoned, dropped, queued]
    }

    pub fn add(&mut self, more: Self) {
        let (own, more) = (self.values(), more.values());
        let sum: [u64; FIGURES] = std::array::from_fn(|index| combine(index, own[index], more[index]));
        *self = sum.into();
    }

    pub fn lost(&self) -> u64 {
        [self.failed, self.overflowed, self.discarded, self.abandoned, self.dropped]
            .into_iter()
            .fold(0, u64::saturating_add)
    }

    /// The lost part of what a component in this role is done with. A whole Collector counts as an exporter.
    pub fn lost_share(&self, role: Role) -> f64 {
        let passed = if role == Role::Receiver { self.received } else { self.sent };
        self.lost() as f64 / (self.lost() as f64 + passed as f64).max(1.0)
    }

    /// How most of the lost records were lost; `None` if none were.
    pub fn main_cause(&self) -> Option<&'static str> {
        let causes = [
            (self.dropped, "the pipeline refused them, and nothing sends them again"),
            (self.abandoned, "they were queued in memory when the Collector died"),
            (self.discarded, "the backend discarded them"),
            (self.overflowed, "the queue was full"),
            (self.failed, "the backend rejected them, or the retries ran out"),
        ];
        let losses = causes.into_iter().filter(|(records, _)| *records > 0);
        losses.max_by_key(|(records, _)| *records).map(|(_, cause)| cause)
    }
}

/// A Collector's process. The times count from its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    pub uptime_ms: u64,
    pub cpu_ms: u64,
    /// The resident set; in a usage report, its peak.
    pub memory_bytes: u64,
}

/// The part of a usage report that comes from a Collector's own metrics.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flows {
    pub streams: Vec<(Component, Figures)>,
    pub process: Option<Process>,
}

impl Flows {
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.process.is_none()
    }

    /// Whether what an agent has sent is within the limits.
    pub(super) fn is_valid(&self) -> bool {
        let is_valid = |(component, figures): &(Component, Figures)| {
            component.role != Role::Processor && figures.values().iter().all(|value| *value <= MAX_FIGURE)
        };
        self.streams.len() <= MAX_STREAMS && self.streams.iter().all(is_valid)
    }
}

/// What a supervisor knows of an exporter from the configuration and the log. No counter says this.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExporterTraits {
    /// Its queue is on disk.
    pub is_persistent: bool,
    /// Its queue makes the caller wait for the backend's answer.
    pub waits_for_result: bool,
    /// Whether its errors reach the receivers. `None` leaves that to their counts of refusals.
    pub reaches_receivers: Option<bool>,
    /// Whether the last request that it gave up was worth another try.
    pub is_retryable: bool,
}

/// By the exporter's ID and signal.
pub type Exporters = BTreeMap<(String, Signal), ExporterTraits>;
