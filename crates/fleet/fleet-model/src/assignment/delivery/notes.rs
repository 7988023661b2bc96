//! What Muster's supervisor knows beyond its Collector's counters. It sends this as JSON, and sends no record.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Role, Signal};
use crate::finding::Finding;

/// The most components with an error.
pub const MAX_ERRORS: usize = 32;
/// Longer than the delay between two retries, and than the usual time between two scrapes.
const RECENT: Duration = Duration::from_secs(90);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    pub comparison: Option<Comparison>,
    pub errors: Vec<ComponentError>,
}

/// Asks a supervisor to compare its next configuration with the one that it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareRequest {
    pub id: u32,
    /// For how long it may collect records.
    pub seconds: u32,
}

/// The answer to a [`CompareRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    pub id: u32,
    pub findings: Vec<Finding>,
    /// The records that the new configuration exported, and how many of them have another body or other attributes.
    pub records: u64,
    pub changed: u64,
    pub not_compared: Vec<String>,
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
