//! Backup schedules, their retention, and restore tests.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::BackupOptions;
use crate::states;

/// Which scheduled backups to keep. A backup is kept if any rule selects it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupRetention {
    /// The most recent backups.
    pub last: u32,
    /// The last backup of each of this many days (UTC) that have one.
    pub daily: u32,
    /// The last backup of each of this many weeks that have one.
    pub weekly: u32,
    /// The last backup of each of this many months that have one.
    pub monthly: u32,
}

/// The rules of a retention to set. The others stay as they are, or are 0 in a new schedule.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetentionChange {
    /// The most recent backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<u32>,
    /// The last backup of each of this many days (UTC) that have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub daily: Option<u32>,
    /// The last backup of each of this many weeks that have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weekly: Option<u32>,
    /// The last backup of each of this many months that have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub monthly: Option<u32>,
}

/// Body of `PUT /backup-schedules`. It sets the volume's schedule, and keeps what it does not name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBackupSchedule {
    /// The project.
    pub project: String,
    /// The volume's name.
    pub volume: String,
    /// A cron expression such as `0 3 * * *`, or `hourly`, `daily`, `weekly`, `monthly` or `continuous`.
    pub cron: String,
    /// When a continuous backup takes its bases. Default: `daily`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_schedule: Option<String>,
    /// An IANA time zone. Default: that of the current schedule, or UTC.
    pub time_zone: Option<String>,
    /// Default: that of the current schedule, or the last 7, 7 daily and 4 weekly ones.
    pub retention: Option<RetentionChange>,
    /// Backup mode and target. Default: those of the volume's policy.
    #[serde(default)]
    pub options: BackupOptions,
    /// When to test the latest backup. Default: as in the current schedule, or weekly for a recognised database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_test: Option<RestoreTestSchedule>,
}

/// When a volume's latest backup is restored in isolation and checked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreTestSchedule {
    /// A cron expression, in the time zone of the backup schedule. In a request, `off` ends the tests.
    pub cron: String,
    /// A shell command that must succeed in the service's container. Default: read every table of a recognised database.
    pub check: Option<String>,
}

/// Body of `POST /restore-tests`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRestoreTest {
    /// The project.
    pub project: String,
    /// The volume's name.
    pub volume: String,
    /// The ID of one of its backups. Default: the latest.
    pub backup: Option<String>,
    /// A shell command that must succeed in the service's container. Default: that of the schedule.
    pub check: Option<String>,
}

/// Response of `GET /restore-tests`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreTestList {
    /// Newest first.
    pub items: Vec<RestoreTest>,
}

/// A restore of a backup into an isolated copy of its service, and a check of the result.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreTest {
    /// Restore test ID.
    pub id: String,
    /// The project.
    pub project: String,
    /// The volume.
    pub volume: String,
    /// The backup's ID.
    pub backup: String,
    /// `running`, `passed`, `failed` or `cancelled`.
    #[schema(value_type = states::RestoreTestState)]
    pub state: String,
    /// Why it did not pass.
    #[schema(required)]
    pub error: Option<String>,
    /// The last line that the check printed.
    #[schema(required)]
    pub output: Option<String>,
    /// Who started it.
    pub created_by: String,
    /// When it started, RFC 3339.
    pub created_at: String,
    /// When it ended, RFC 3339.
    #[schema(required)]
    pub finished_at: Option<String>,
}

/// A volume's backup schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupSchedule {
    /// The cron expression.
    pub cron: String,
    /// Its time zone.
    pub time_zone: String,
    /// Which backups are kept.
    pub retention: BackupRetention,
    /// Backup mode and target.
    pub options: BackupOptions,
    /// The service whose `x-muster.backup` declares it, if one does.
    #[serde(default)]
    pub declared_by: Option<String>,
    /// Whether it is the daily backup that data gets if no file or command says otherwise.
    #[serde(default)]
    pub by_default: bool,
    /// When the latest backup is tested.
    #[serde(default)]
    pub restore_test: Option<RestoreTestSchedule>,
    /// Whether the log is streamed, and `cron` schedules the bases.
    #[serde(default)]
    pub continuous: bool,
    /// When the next backup starts, RFC 3339.
    #[schema(required)]
    pub next_at: Option<String>,
    /// Why its backups may not restore although they succeed.
    #[serde(default)]
    pub warnings: Vec<String>,
}
