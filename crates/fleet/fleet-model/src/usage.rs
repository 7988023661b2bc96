//! What each source of telemetry sends.
//!
//! A supervisor's [`meter`] sums its Collector's counts into a [`report`]. The leader's [`Ledger`] adds reports to
//! [`frame`]s, one for each step of time, whose series the [`catalog`] names. Agents with the same labels share their
//! series, so neither the storage nor a [`table`] grows with the fleet. [`watch`] finds the sources that stop or flood,
//! and [`rollout`] what a change has saved.

mod absence;
pub mod cadence;
pub mod catalog;
pub mod conditions;
pub mod frame;
mod ledger;
pub mod loss;
pub mod meter;
pub mod report;
pub mod rollout;
mod succession;
pub mod table;
#[cfg(test)]
mod tests;
pub mod watch;

use std::fmt;
use std::time::Duration;

pub use ledger::{Batch, Ledger, Record, RecordKey, Sender};
use model::chart::{RETENTION, Tier, days};
use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::assignment::delivery::Signal;

pub const MINUTES: Tier = tier(Duration::from_mins(1), Duration::from_hours(4));
pub const HOURS: Tier = tier(Duration::from_hours(1), days(10));
pub const TIERS: [Tier; 4] =
    [MINUTES, tier(Duration::from_mins(10), days(2)), HOURS, tier(Duration::from_hours(6), RETENTION)];

const fn tier(step: Duration, retention: Duration) -> Tier {
    Tier { step, retention, chunk_steps: 1 }
}

stored_states! {
    /// What a series is named after.
    pub enum Kind {
        Service = "service",
        Container = "container",
        File = "file",
        /// Data without a name, and all data of a Collector that does not count sources.
        Receiver = "receiver",
        Host = "host",
        Exporter = "exporter",
        /// All that a receiver takes in, before the processors.
        Input = "input",
        /// Only rows of a table have this kind.
        Severity = "severity",
        /// The sources beyond a limit.
        Other = "other",
    }

    /// Spans and metric points have no severity.
    pub enum Severity {
        None = "none",
        Debug = "debug",
        Info = "info",
        Warn = "warn",
        Error = "error",
        /// Anything but debug, from a Collector that tells only those two apart.
        Other = "other",
    }

    /// Each record is counted once in each of these, and each has frames of its own.
    pub enum Dimension {
        Sources = "sources",
        Hosts = "hosts",
        Exporters = "exporters",
        Inputs = "inputs",
    }
}

/// Records by [`Severity`].
pub type Records = [u64; Severity::ALL.len()];

pub fn sum(records: &Records) -> u64 {
    records.iter().copied().fold(0, u64::saturating_add)
}

/// Records without a severity.
pub const fn unclassified(count: u64) -> Records {
    [count, 0, 0, 0, 0, 0]
}

fn add_records(total: &mut Records, more: &Records) {
    for (total, more) in total.iter_mut().zip(more) {
        *total = total.saturating_add(*more);
    }
}

/// One signal of a source, or of a host, an exporter or a receiver's input.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Source {
    pub signal: Signal,
    pub kind: Kind,
    pub name: String,
    /// Its deployment environment or Kubernetes namespace, if it has one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub environment: String,
}

impl Source {
    pub fn new(signal: Signal, kind: Kind, name: impl Into<String>) -> Self {
        Self { signal, kind, name: name.into(), environment: String::new() }
    }

    pub const fn dimension(&self) -> Dimension {
        match self.kind {
            Kind::Host => Dimension::Hosts,
            Kind::Exporter => Dimension::Exporters,
            Kind::Input => Dimension::Inputs,
            _ => Dimension::Sources,
        }
    }

    /// Such as `service cart`, as findings name it.
    pub fn subject(&self) -> String {
        format!("{} {}", self.kind.as_str(), self.name)
    }

    /// What stands for this one beyond a limit.
    fn overflow(&self) -> Self {
        let kind = if self.dimension() == Dimension::Sources { Kind::Other } else { self.kind };
        Self::new(self.signal, kind, Kind::Other.as_str())
    }
}

/// Such as `service cart in prod`.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.subject())?;
        if self.environment.is_empty() { Ok(()) } else { write!(f, " in {}", self.environment) }
    }
}

/// The bytes of a record as OTLP, for a source that nothing has measured.
pub const fn typical_bytes(signal: Signal) -> u32 {
    match signal {
        Signal::Logs | Signal::Profiles => 400,
        Signal::Traces => 500,
        Signal::Metrics => 150,
    }
}

/// Counts belong to a time of day. What expires does so in running time, so that a wrong clock deletes nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct Now {
    pub wall: WallTime,
    pub running: RunningTime,
}
