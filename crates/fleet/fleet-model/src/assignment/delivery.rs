//! Whether a Collector delivers its telemetry, judged from its own metrics.
//!
//! A [`Window`] turns an agent's reports into one `stream` per component and signal, which remembers its last success
//! and any failure since. An agent's Delivering condition is [`Reading::delivery`] of those streams. The telemetry gate
//! reads the same streams: a [`Trial`] compares them with the agent's [`Baseline`], and `suspicion` asks [`Witnesses`]
//! whether a symptom is the revision's fault or a shared outage. `loss` finds the counted losses that stop
//! short of that, `shift` the changes in volume that no counter of losses shows, and `notes` has what a supervisor adds.

mod baseline;
mod enlistment;
mod flows;
mod loss;
mod notes;
mod reach;
mod shift;
mod stream;
mod suspicion;
mod trial;
mod window;
mod witnesses;

use std::fmt;
use std::time::Duration;

pub use baseline::Baseline;
pub use enlistment::{Enlistment, MAX_REPORTING, Skipped};
use model::time::RunningTime;
pub use notes::{
    CompareRequest, Comparison, ComponentError, MAX_ERRORS, MAX_SOURCE_WAIT, MAX_SOURCES, Notes, Oversized,
    Pending, source_key,
};
pub use reach::{ChangedComponent, ChangedComponents, Reach};
use serde::{Deserialize, Serialize};
pub use stream::Counts;
pub use trial::{Edit, Expectations, Verdict};
pub(super) use trial::{Trial, Update};
pub use window::{MAX_STREAMS, Reading, Report, Window};
pub(super) use witnesses::Witnesses;

/// The longest that the gate waits for traffic without a regular period, and for other agents to show whether a
/// backend works.
pub const WAIT_LIMIT: Duration = Duration::from_mins(5);
/// An exporter's default retry delay grows to 30 s, plus up to half of that as jitter.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(45);

/// The names of [`Signal::ALL`].
pub const SIGNALS: [&str; 4] = ["traces", "metrics", "logs", "profiles"];

stored_states! {
    /// A kind of telemetry.
    pub enum Signal {
        Traces = "traces",
        Metrics = "metrics",
        Logs = "logs",
        Profiles = "profiles",
    }

    /// A kind of component that counts items.
    pub enum Role {
        Receiver = "receiver",
        Processor = "processor",
        Exporter = "exporter",
    }

    /// How an exporter or a receiver fails.
    pub enum Cause {
        /// Its requests neither succeed nor fail: the backend is unreachable, or asks it to retry.
        Stalled = "stalled",
        /// Its requests fail for good: the backend rejects them, the retries ran out or the queue is full.
        Rejected = "rejected",
        /// A receiver refuses all data, as when the memory limiter is active.
        Refused = "refused",
        /// The backend answers that it has discarded some or all of the data.
        Discarded = "discarded",
        /// A receiver cannot open a file, and has had no data since.
        Unreadable = "unreadable",
    }
}

/// An exporter or a receiver that has failed since its last success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The component's ID, as the agent reported it. It names a receiver if the cause is `Refused` or `Unreadable`.
    pub exporter: String,
    pub signal: Signal,
    pub cause: Cause,
    pub since: RunningTime,
    /// What the component logged, masked; empty if that is unknown.
    #[serde(default)]
    pub error: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (role, symptom) = match self.cause {
            Cause::Stalled => (Role::Exporter, "queues data and sends none"),
            Cause::Rejected => (Role::Exporter, "drops data because its requests fail"),
            Cause::Refused => (Role::Receiver, "refuses all data, as it does at a memory limit"),
            Cause::Discarded => (Role::Exporter, "sends data that its backend discards"),
            Cause::Unreadable => (Role::Receiver, "gets no data and cannot read a file"),
        };
        write!(f, "{} {} ({}) {symptom}", role.as_str(), self.exporter, self.signal.as_str())
    }
}

/// Whether an agent delivers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    Delivering,
    /// It reports, and has had nothing to send.
    Idle,
    /// Never empty; the oldest failure comes first.
    Failing(Vec<Failure>),
    /// Its metrics have stopped arriving, or say nothing about the present yet.
    Unknown,
}

/// The time between two reports, on the server's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Span {
    from: RunningTime,
    to: RunningTime,
}

impl Span {
    fn length(self) -> Duration {
        self.to.since(self.from)
    }
}

/// Item counts of one signal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Flow {
    /// Accepted by receivers.
    accepted: u64,
    /// Sent by exporters.
    sent: u64,
    /// Refused by receivers or dropped by exporters.
    lost: u64,
}

impl Flow {
    fn of(counts: &Counts) -> Self {
        Self {
            accepted: counts.accepted,
            sent: counts.sent,
            lost: counts.refused.saturating_add(counts.failed),
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            accepted: self.accepted.saturating_add(other.accepted),
            sent: self.sent.saturating_add(other.sent),
            lost: self.lost.saturating_add(other.lost),
        }
    }

    fn minus(self, other: Self) -> Self {
        Self {
            accepted: self.accepted.saturating_sub(other.accepted),
            sent: self.sent.saturating_sub(other.sent),
            lost: self.lost.saturating_sub(other.lost),
        }
    }

    /// The share of lost items.
    fn loss(self) -> f64 {
        self.lost as f64 / (self.lost as f64 + self.sent as f64).max(1.0)
    }
}

/// The same in every release and on every machine.
pub fn hash(parts: &[&str]) -> u64 {
    let bytes = parts.iter().flat_map(|part| part.bytes().chain([0]));
    bytes
        .fold(0xcbf2_9ce4_8422_2325u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Stands for a stream in a baseline.
fn stream_key(role: Role, id: &str, signal: Signal) -> u16 {
    (hash(&[role.as_str(), id, signal.as_str()]) >> 48) as u16
}

/// A name's bit in a set of components. Such a set has a fixed size, since there is one for each agent. Two names that
/// share a bit can hide a fault of one of them, but cause no false alarm.
pub fn bit(parts: &[&str]) -> u64 {
    1 << (hash(parts) >> 58)
}

#[cfg(test)]
mod tests;
