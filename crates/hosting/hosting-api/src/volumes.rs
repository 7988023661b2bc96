//! Volumes and their backups.

mod restores;
mod schedules;
mod targets;

use api_base::status::Condition;
pub use restores::{NewRestore, Restore, RestoreList, RestoreProgress, StartedRestore};
pub use schedules::{
    BackupRetention, BackupSchedule, NewRestoreTest, RestoreTest, RestoreTestList, RestoreTestSchedule,
    RetentionChange, SetBackupSchedule,
};
use serde::{Deserialize, Serialize};
pub use targets::{
    BackupKey, BackupTarget, BackupTargetList, KeyFile, ServerBackup, ServerBackupCopy, SetBackupTarget,
};
use utoipa::ToSchema;

use crate::states;

/// The built-in target: a directory on the server's disk.
pub const SERVER_TARGET: &str = "server";

/// Response of `GET /volumes`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeList {
    /// By project and name.
    pub items: Vec<HostVolume>,
    /// Whether these volumes have backups, and nobody has exported the key that decrypts them.
    #[serde(default)]
    pub key_needs_export: bool,
}

/// A project's volume on one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HostVolume {
    /// Volume ID.
    pub id: String,
    /// Its project.
    pub project: String,
    /// Its name in the project.
    pub name: String,
    /// Its name in Docker.
    pub docker_name: String,
    /// The ID of its data. A restore or a move keeps it, and an empty start changes it.
    #[serde(default)]
    pub data_set: String,
    /// Its host's name.
    pub host: String,
    /// Whether that host is connected.
    pub host_online: bool,
    /// `in_use`, `unused`, `restoring`, `replaced` (by a restore) or `deleting`.
    #[schema(value_type = states::VolumeState)]
    pub state: String,
    /// The services that mount it.
    pub services: Vec<String>,
    /// When it was created, RFC 3339.
    pub created_at: String,
    /// Its backup schedule.
    #[schema(required)]
    pub schedule: Option<BackupSchedule>,
    /// The defaults of its backups and of a change to its schedule: its schedule, or what `backup: daily` would give it.
    #[serde(default)]
    pub policy: Option<BackupSchedule>,
    /// Its most recent backup, in any state.
    #[schema(required)]
    pub last_backup: Option<Backup>,
    /// When its most recent successful backup started, or the end of its log, RFC 3339.
    #[schema(required)]
    pub last_success_at: Option<String>,
    /// The database that Muster can dump from it, such as `PostgreSQL`.
    #[serde(default)]
    pub database: Option<String>,
    /// Its most recent restore test, in any state.
    #[serde(default)]
    pub last_restore_test: Option<RestoreTest>,
    /// When a restore or a restore test of it last succeeded, RFC 3339.
    #[serde(default)]
    pub last_restored_at: Option<String>,
    /// Whether that was a restore test, which left the volume as it was.
    #[serde(default)]
    pub last_restore_was_test: bool,
    /// Whether it exists, has one writer and is backed up, the worst first.
    #[serde(default)]
    pub conditions: Vec<Condition>,
    /// The periods in which continuous backups can restore any time, the oldest first.
    #[serde(default)]
    pub restorable_periods: Vec<RestorablePeriod>,
    /// Whether its schedule can be continuous.
    #[serde(default)]
    pub supports_continuous: bool,
}

/// The times from one to another, RFC 3339, by the database's clock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestorablePeriod {
    /// The first time.
    pub from: String,
    /// The last time.
    pub until: String,
}

/// What a continuous backup has at its target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ContinuousPart {
    /// A base backup, and the log that follows it.
    Base {
        /// The size of the log before compression.
        log_bytes: u64,
    },
    /// A place in the log of a base. It has no file.
    RestorePoint {
        /// The base's ID.
        base: String,
    },
}

/// How a backup gets consistent data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupMode {
    /// Stop the containers that mount the volume while its files are copied.
    #[default]
    Stop,
    /// Copy the files while the containers run.
    Live,
    /// Save the standard output of a command that runs in the service's container.
    Dump,
}

impl BackupMode {
    /// Its name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::Live => "live",
            Self::Dump => "dump",
        }
    }
}

/// How and where to back up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupOptions {
    /// The target's name. Default: the schedule's, else the off-site target, else `server`.
    pub target: Option<String>,
    /// Default: `dump` if there is a dump command, else the schedule's mode, else that of `backup: daily`.
    pub mode: Option<BackupMode>,
    /// A shell command that writes the dump to standard output. A recognised database needs none.
    pub dump_command: Option<String>,
    /// A shell command that loads the dump from standard input.
    pub restore_command: Option<String>,
    /// The service that runs these commands. Default: the only one that mounts the volume.
    pub service: Option<String>,
}

/// Body of `POST /backups`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBackup {
    /// The project.
    pub project: String,
    /// The volume's name, or its ID if several hosts have a volume of that name.
    pub volume: String,
    /// Backup mode and target.
    #[serde(default)]
    pub options: BackupOptions,
}

/// Response of `GET /backups`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupList {
    /// Newest first.
    pub items: Vec<Backup>,
}

/// A backup of one volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Backup {
    /// Backup ID.
    pub id: String,
    /// The project.
    pub project: String,
    /// The volume.
    pub volume: String,
    /// The data set that it holds. An empty start begins another one.
    #[serde(default)]
    pub data_set: Option<String>,
    /// The installation that took it. A restore or a recovery of the server begins another one.
    #[serde(default)]
    pub installation: Option<String>,
    /// How it is related to the data that its volume has.
    #[serde(default)]
    pub line: BackupLine,
    /// In a list, whether it is the latest of its volume. If several are, they end different lines, and a person must choose.
    #[serde(default)]
    pub latest: Option<bool>,
    /// The host that it was taken on.
    pub host: String,
    /// `running`; `uploading` (on the server's disk, not verified at the target); `succeeded`; `failed`; `deleting`;
    /// `verifying` (a scan discovered its file or flagged it for verification); `missing` (its file no longer exists).
    #[schema(value_type = states::BackupState)]
    pub state: String,
    /// Why it failed, or why the last upload or deletion did.
    #[schema(required)]
    pub error: Option<String>,
    /// The consistency mode.
    pub mode: BackupMode,
    /// The target's name.
    pub target: String,
    /// The file's `s3://` URL, or its path on the server. Empty for a user with a scope.
    pub location: String,
    /// What it has newly stored: the encrypted file, and the data that it added to its repository.
    #[schema(required)]
    pub size_bytes: Option<u64>,
    /// The total size of its data once restored, if known.
    #[serde(default)]
    pub data_bytes: Option<u64>,
    /// The path of its restic repository below the target. Absent for a dump or a tar archive.
    #[serde(default)]
    pub repository: Option<String>,
    /// The ID of its snapshot in that repository.
    #[serde(default)]
    pub snapshot: Option<String>,
    /// SHA-256 of the encrypted file, in hexadecimal.
    #[schema(required)]
    pub sha256: Option<String>,
    /// Whether it can be restored.
    pub restorable: bool,
    /// The command that loads a dump.
    #[schema(required)]
    pub restore_command: Option<String>,
    /// The database that Muster dumped with its own commands, such as `PostgreSQL`.
    #[serde(default)]
    pub database: Option<String>,
    /// The deployment that it was taken before.
    #[serde(default)]
    pub deployment: Option<String>,
    /// Set if it belongs to a continuous backup.
    #[serde(default)]
    pub continuous: Option<ContinuousPart>,
    /// The time that restoring it returns to, RFC 3339: when it started, or the end of its log.
    #[serde(default)]
    pub restores_to: Option<String>,
    /// Whether a schedule started it. Retention applies only to those.
    pub scheduled: bool,
    /// Who started it.
    pub created_by: String,
    /// When it started, RFC 3339.
    pub created_at: String,
    /// When it was verified or failed, RFC 3339.
    #[schema(required)]
    pub finished_at: Option<String>,
    /// Why it may not restore although it succeeds.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// How a backup is related to the data that its volume has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupLine {
    /// This server or a predecessor took it of that data.
    #[default]
    Current,
    /// It is of other data under the same name, as from before an empty start.
    OtherDataSet,
    /// Another server took it.
    OtherInstallation,
    /// It has writes that the volume lacks, because its host has returned to an earlier state.
    Ahead,
}
