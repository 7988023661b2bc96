//! What Muster's supervisor knows beyond its Collector's counters. It sends this as JSON, and sends no record.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Role, Signal};
use crate::finding::Finding;

/// The most components with an error.
pub const MAX_ERRORS: usize = 32;
/// The most sources in a request or a result.
pub const MAX_SOURCES: usize = 256;
/// The longest that a comparison waits for a source.
pub const MAX_SOURCE_WAIT: Duration = Duration::from_mins(3);
/// Longer than the delay between two retries, and than the usual time between two scrapes.
const RECENT: Duration = Duration::from_secs(90);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    pub comparison: Option<Comparison>,
    pub errors: Vec<ComponentError>,
    /// Set while a comparison lasts longer than it was asked to.
    pub pending: Option<Pending>,
    /// The [`source_key`] of each source that sends much less than usual here. It can excuse an updated agent.
    pub low_sources: Vec<u32>,
    pub oversized: Option<Oversized>,
}

/// The requests that receivers have rejected since a compared revision lowered their size limit. The Collector counts
/// none of their items.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Oversized {
    /// The ID of the [`CompareRequest`].
    pub id: u32,
    pub findings: Vec<Finding>,
}

/// A comparison that waits for slow sources.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pending {
    pub id: u32,
    /// Such as `metric points of service cart on web-1`. Empty during the replays.
    pub awaited: Vec<String>,
}

/// Stands for a source between agents. `subject` is its name in a finding.
pub fn source_key(signal: Signal, subject: &str) -> u32 {
    (super::hash(&[signal.as_str(), subject]) >> 32) as u32
}

/// Asks a supervisor to compare its next configuration with the one that it runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareRequest {
    pub id: u32,
    /// For how long it may collect records.
    pub seconds: u32,
    /// The sources that others have compared. With this list, it compares only if it has another source, and answers
    /// only with a finding or a source that it has missed.
    #[serde(default)]
    pub known: Option<Vec<u32>>,
    /// An earlier request, whose old configuration takes the place of the one that it runs.
    #[serde(default)]
    pub base: Option<u32>,
    /// The sources that earlier stages have compared, for which it need not wait.
    #[serde(default)]
    pub compared: Vec<u32>,
}

impl CompareRequest {
    pub fn needs_replay(&self, sources: &[u32]) -> bool {
        self.known.as_ref().is_none_or(|known| sources.iter().any(|source| !known.contains(source)))
    }

    /// Whether an earlier stage has compared a source.
    pub fn has_compared(&self, source: u32) -> bool {
        self.compared.iter().chain(self.known.iter().flatten()).any(|known| *known == source)
    }

    pub fn needs_answer(&self, comparison: &Comparison) -> bool {
        self.known.is_none()
            || !comparison.findings.is_empty()
            || !comparison.shrunk.is_empty()
            || !comparison.unseen.is_empty()
    }
}

/// The answer to a [`CompareRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    pub id: u32,
    pub findings: Vec<Finding>,
    /// The records that the old configuration exported.
    pub records: u64,
    /// A hash of each service, container or file that they came from.
    pub sources: Vec<u32>,
    /// The changes that lose nothing, such as an added attribute.
    pub reports: Vec<String>,
    pub not_compared: Vec<String>,
    /// The sources whose counts have fallen after a change that no replay can show. Other agents may excuse them.
    pub shrunk: Vec<Finding>,
    /// The sources that sent nothing in time, each with its host.
    pub unseen: Vec<String>,
}

/// The last error that a component has logged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComponentError {
    pub role: Role,
    pub id: String,
    pub signal: Option<Signal>,
    pub message: String,
    /// Whether it is a loss that no counter shows: a backend's partial success, or a file that cannot be read.
    pub is_loss: bool,
    /// The time since the first and since the latest error of this series.
    pub first_age: Duration,
    pub last_age: Duration,
}

impl ComponentError {
    pub fn is_recent(&self) -> bool {
        self.last_age < RECENT
    }
}
