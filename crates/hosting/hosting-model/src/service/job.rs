//! Jobs of a service: commands that run to completion in a container like its replicas.

use serde::{Deserialize, Serialize};

use crate::schedule::Schedule;

/// Default job timeout.
pub const DEFAULT_TIMEOUT_MS: u64 = 3_600_000;
/// Maximum job timeout: one week.
pub const MAX_TIMEOUT_MS: u64 = 7 * 24 * 3_600_000;

/// A job, as a release stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// Overrides the service's command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// How long a run may take.
    pub timeout_ms: u64,
    /// It runs once before each release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pre_deploy: bool,
    /// A cron expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// The time zone of the schedule; UTC when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// What happens when a run is due before the last one has ended.
    #[serde(default)]
    pub overlap: Overlap,
    /// Whether to run the latest occurrence that was missed while the server was down.
    pub catch_up: bool,
}

impl JobSpec {
    /// The parsed schedule, if it has one.
    pub fn cron(&self) -> Option<Schedule> {
        Schedule::parse(self.schedule.as_deref()?, self.timezone.as_deref()).ok()
    }
}

stored_states! {
    /// What happens when a run is due before the last one has ended.
    #[derive(Default)]
    pub enum Overlap {
        /// The new run is skipped.
        #[default]
        Skip = "skip",
        /// The new run waits. At most one does.
        Queue = "queue",
        /// The old run is cancelled.
        Replace = "replace",
        /// Both run.
        Allow = "allow",
    }
}
