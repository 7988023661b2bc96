//! `x-muster.backup`: a service's own backup schedule.

use serde::{Deserialize, Serialize};

pub use crate::database::Engine;

/// Maximum length of a dump, restore or check command, in bytes.
pub const MAX_COMMAND_BYTES: usize = 8192;
/// The schedule that also streams PostgreSQL's log, and the default of its `max_log`.
pub const CONTINUOUS: &str = "continuous";
pub const DEFAULT_MAX_LOG_MIB: u32 = 1024;
/// The most that one retention rule can keep.
pub const MAX_KEPT: u32 = 10_000;

/// What a service declares about backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupPolicy {
    /// Its data needs no backup, as with a cache.
    Off,
    Scheduled(Box<BackupSpec>),
}

/// A declared backup schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupSpec {
    pub cron: String,
    /// The default is UTC.
    pub timezone: Option<String>,
    /// The default is the off-site target, or else the server's disk.
    pub target: Option<String>,
    /// The default is a dump if there is a command for one, else a copy of the files.
    pub mode: Option<Mode>,
    pub dump_command: Option<String>,
    pub restore_command: Option<String>,
    pub retention: Retention,
    pub restore_test: RestoreTestSpec,
    /// The mounts that need no backup, by mount point or source.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
    /// Set for `continuous`, where `cron` schedules the bases: the most log that PostgreSQL keeps for Muster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_log_mib: Option<u32>,
}

impl BackupSpec {
    /// `backup: daily`, which also gives the defaults of every other way to take a backup.
    pub fn daily() -> Self {
        Self { cron: expand_schedule("daily", BACKUP_HOUR), ..Self::default() }
    }
}

/// How many of the latest, daily, weekly and monthly backups are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub last: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
}

impl Default for Retention {
    fn default() -> Self {
        Self { last: 7, daily: 7, weekly: 4, monthly: 0 }
    }
}

impl Retention {
    /// Whether any rule keeps fewer backups than in `other`.
    pub const fn keeps_less_than(self, other: Self) -> bool {
        self.last < other.last
            || self.daily < other.daily
            || self.weekly < other.weekly
            || self.monthly < other.monthly
    }
}

/// When the latest backup is tested. By default, a recognised database is tested weekly and nothing else is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreTestSpec {
    pub off: bool,
    pub cron: Option<String>,
    /// A shell command that must succeed on the restored data.
    pub check: Option<String>,
}

stored_states! {
    /// How a backup gets consistent data.
    pub enum Mode {
        Dump = "dump",
        Stop = "stop",
        Live = "live",
    }
}

/// The cron expression for `hourly`, `daily`, `weekly` or `monthly`, at `hour` o'clock. Other text is returned as it is.
pub fn expand_schedule(text: &str, hour: u8) -> String {
    match text {
        "hourly" => "0 * * * *".to_owned(),
        "daily" => format!("0 {hour} * * *"),
        "weekly" => format!("0 {hour} * * 0"),
        "monthly" => format!("0 {hour} 1 * *"),
        _ => text.to_owned(),
    }
}

/// The hours for [`expand_schedule`]. A test follows the night's backup.
pub const BACKUP_HOUR: u8 = 3;
pub const TEST_HOUR: u8 = 4;

impl super::ServiceSpec {
    /// Its declared backup schedule.
    pub fn backup_schedule(&self) -> Option<&BackupSpec> {
        match &self.backup {
            Some(BackupPolicy::Scheduled(spec)) => Some(spec),
            Some(BackupPolicy::Off) | None => None,
        }
    }
}
