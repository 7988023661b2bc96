//! Volumes, their backups and restores, backup schedules and backup targets.

use api_base::status::Condition;
use serde::{Deserialize, Serialize};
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

/// Body of `POST /restores`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewRestore {
    /// Backup IDs, one per volume. The services switch to all of the new volumes at once.
    pub backups: Vec<String>,
    /// Restore all the data of this project, to `at` or to its latest point. The server chooses the backups, and
    /// refuses if `backups` names others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all_of: Option<String>,
    /// The host to restore on. Default: the volume's host if it is online, else any eligible host.
    pub host: Option<String>,
    /// The project to restore into. Default: the one that was backed up.
    pub project: Option<String>,
    /// What `project` is: `production` or `staging`. Required if it is another project, and nobody has stated its kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<states::SettableProjectKind>)]
    pub kind: Option<String>,
    /// When a service moves, start it with empty copies of the volumes that are not restored.
    pub empty_volumes: bool,
    /// Overrides the command that loads a dump.
    pub restore_command: Option<String>,
    /// Restore the volumes of `backups` to this time, RFC 3339, from whichever of their continuous backups covers it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Require only the space of the backups themselves, and not what their data occupied.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignore_space: bool,
    /// Check the request and return the plan, and change nothing.
    pub dry_run: bool,
}

/// Response of `POST /restores`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StartedRestore {
    /// The restore.
    #[serde(flatten)]
    pub restore: Restore,
    /// The login of its project, if that is locked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<crate::services::kinds::ProjectLock>,
}

/// Response of `GET /restores`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreList {
    /// Newest first.
    pub items: Vec<Restore>,
}

/// A restore into new volumes, and the switch to them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Restore {
    /// Restore ID.
    pub id: String,
    /// The project.
    pub project: String,
    /// The backups' IDs; none for an undo.
    pub backups: Vec<String>,
    /// The volumes' names, in the same order.
    pub volumes: Vec<String>,
    /// The services that restart.
    pub services: Vec<String>,
    /// The host of the new volumes.
    pub host: String,
    /// `planned` (dry run), `copying`, `starting`, `loading` (a dump), `succeeded` or `failed`.
    #[schema(value_type = states::RestoreState)]
    pub state: String,
    /// How much of its backups has been read, while it reads them.
    #[serde(default)]
    pub progress: Option<RestoreProgress>,
    /// The host that it waits for, because that may have switched before the server's database lost history.
    #[serde(default)]
    pub awaited_host: Option<String>,
    /// Whether someone has cancelled it. It then ends as `failed`.
    #[serde(default)]
    pub cancelled: bool,
    /// The restore that it undoes.
    #[serde(default)]
    pub undoes: Option<String>,
    /// Whether it has ended with other data in use, and has not been undone.
    #[serde(default)]
    pub undoable: bool,
    /// Why it failed.
    #[schema(required)]
    pub error: Option<String>,
    /// Who started it.
    pub created_by: String,
    /// When it started, RFC 3339.
    pub created_at: String,
    /// When it ended, RFC 3339.
    #[schema(required)]
    pub finished_at: Option<String>,
}

/// How far a restore has read its backups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreProgress {
    /// What the hosts have read.
    pub done_bytes: u64,
    /// The size of the backups. A dump counts with its compressed size.
    pub total_bytes: u64,
    /// For how long the target has not answered, if that is more than a few seconds.
    #[schema(required)]
    pub stalled_seconds: Option<u64>,
}

/// Response of `GET /backup-targets`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupTargetList {
    /// `server` first, then by name.
    pub items: Vec<BackupTarget>,
}

/// Where backups are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupTarget {
    /// Target name.
    pub name: String,
    /// `s3://BUCKET/PREFIX`, or a directory on the server.
    pub location: String,
    /// The S3 endpoint, unless it is AWS.
    #[schema(required)]
    pub endpoint: Option<String>,
    /// The S3 region.
    #[schema(required)]
    pub region: Option<String>,
    /// The access key's ID.
    #[schema(required)]
    pub access_key_id: Option<String>,
    /// Whether it gets the server's own backups, and declared backups that name no target.
    #[serde(default)]
    pub offsite: bool,
    /// Whether its bucket keeps deleted objects as versions, so that only a lifecycle rule frees their space.
    #[serde(default)]
    pub keeps_versions: bool,
}

/// Body of `PUT /backup-targets/{name}`. The server writes, reads and deletes a test object before it saves the target.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBackupTarget {
    /// `s3://BUCKET` or `s3://BUCKET/PREFIX`.
    pub location: String,
    /// The URL of an S3-compatible service. Default: AWS.
    pub endpoint: Option<String>,
    /// Default: `us-east-1`.
    pub region: Option<String>,
    /// The access key's ID.
    pub access_key_id: String,
    /// The secret key. It is never returned.
    pub secret_access_key: String,
    /// A CA certificate to trust for the endpoint, in PEM.
    pub ca_pem: Option<String>,
    /// Whether it is the off-site target. Default: it becomes that if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offsite: Option<bool>,
}

/// Response of `POST /backup-key/export`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupKey {
    /// The age public key.
    pub recipient: String,
    /// The age identity that decrypts every backup of this server.
    pub identity: String,
}

/// Body of `POST /backup-key/import`, and response of `POST /backup-key/recovery-file`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyFile {
    /// A recovery file, or an exported backup key.
    pub text: String,
}

/// Response of `GET /server-backup`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerBackup {
    /// The off-site target's name.
    #[schema(required)]
    pub target: Option<String>,
    /// The installation that this server's backups name.
    #[serde(default)]
    pub installation: Option<String>,
    /// The installation that it was restored or recovered from.
    #[serde(default)]
    pub predecessor: Option<String>,
    /// When the latest backup there was taken, RFC 3339. Without a target, that of the one on the server's disk.
    #[schema(required)]
    pub taken_at: Option<String>,
    /// The latest backup on the server's disk, and on each host that has confirmed a copy.
    #[serde(default)]
    pub copies: Vec<ServerBackupCopy>,
    /// Whether a backup has been asked for, and has not ended.
    pub pending: bool,
    /// Why the last attempt failed.
    #[schema(required)]
    pub error: Option<String>,
    /// Whether someone has fetched the recovery file since the target was last set.
    pub recovery_file_saved: bool,
}

/// A backup of the server on a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerBackupCopy {
    /// The host's name, or null for the server's own disk.
    #[schema(required)]
    pub host: Option<String>,
    /// When the backup was taken, RFC 3339.
    pub taken_at: String,
    /// Whether the disk also had room for all images, packages and older backups.
    pub complete: bool,
}

impl std::fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyFile").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for SetBackupTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetBackupTarget").field("location", &self.location).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupKey").field("recipient", &self.recipient).finish_non_exhaustive()
    }
}
