//! The stored forms of backups, restores and schedules, and their API views.

mod schedule;
#[cfg(test)]
mod tests;

use host_proto::id::{DataSetId, HostId, TaskId, VolumeId};
use hosting_api::volumes::{Backup, BackupMode, BackupOptions, ContinuousPart, Restore};
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_model::service::StorageKind;
use hosting_model::service::backup::Engine;
pub(crate) use hosting_model::states::{BackupState, RestoreState};
use hosting_store::backups::{Record, Table};
use model::{RunningTime, WallTime};
pub(crate) use schedule::ScheduleRecord;
use scheduler::storage::{DatabaseElsewhere, database_elsewhere, database_service};
use serde::{Deserialize, Serialize, Serializer};
use server_base::clock;

pub(crate) use super::backup_failure::BackupFailure;
use super::continuous::log::{Log, Replay};
use super::lines::{self, Line};
use super::repository::SnapshotRecord;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BackupRecord {
    pub(crate) id: String,
    pub(crate) project: String,
    pub(crate) volume: String,
    pub(crate) host: String,
    /// These three are absent if it could not start, and in the files of earlier releases.
    pub(crate) data_set: Option<DataSetId>,
    pub(crate) installation: Option<String>,
    /// The installation that its own was restored or recovered from, if any.
    pub(crate) predecessor: Option<String>,
    pub(crate) line: Line,
    /// Absent if it could not start.
    pub(crate) task: Option<HostTask>,
    pub(crate) state: BackupState,
    #[serde(flatten, with = "super::backup_failure::stored")]
    pub(crate) failure: Option<BackupFailure>,
    pub(crate) mode: BackupMode,
    /// Whether the host stops the containers for a live copy if it finds a database other than SQLite.
    pub(crate) may_stop: bool,
    /// The service that ran the dump command.
    pub(crate) service: Option<String>,
    pub(crate) restore_command: Option<String>,
    /// Set for a dump with Muster's own commands.
    pub(crate) engine: Option<Engine>,
    /// Whether it was taken for an isolated copy, and is deleted with it.
    pub(crate) temporary: bool,
    /// Whether the host gives a live copy up if it finds a database other than SQLite.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) fails_if_stop_needed: bool,
    /// Whether it is given up if it takes long, which is no failure to report.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_quick: bool,
    /// Whether it is of a replaced volume, whose data is older than the backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_of_replaced_volume: bool,
    /// The deployment that it was taken before.
    pub(crate) deployment: Option<i64>,
    pub(crate) target: String,
    /// The file's path below the target, and below the server's backup directory.
    pub(crate) key: String,
    pub(crate) location: String,
    pub(crate) file: Option<BackupFile>,
    /// Set for a backup in a repository. Its `file` then only names the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<SnapshotRecord>,
    /// The space that its data needs when it is restored, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) data_bytes: Option<u64>,
    /// Whether it is an outside dump that waits to be loaded. It is also `temporary`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_import: bool,
    /// The file size at the last verification triggered by a scan.
    pub(crate) scanned_size: Option<u64>,
    /// Whether the archive may have extended attributes.
    pub(crate) xattrs: bool,
    /// Number of consecutive failed uploads or deletions, and the time of the next retry.
    pub(crate) failures: u32,
    pub(crate) retry_at: RunningTime,
    pub(crate) scheduled: bool,
    /// Whether a default schedule took it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_default: bool,
    /// Whether a default schedule has copied the files of a running database.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_open_database: bool,
    /// Whether it is a dump that a continuous schedule took in place of a base.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_fallback: bool,
    /// `History::lost_at` when it began.
    pub(crate) lost_at: Option<RunningTime>,
    pub(crate) created_by: String,
    /// Wall time, because a backup outlives its database.
    pub(crate) created_at: WallTime,
    pub(crate) finished_at: Option<RunningTime>,
    /// When its own project last returned to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) restored_at: Option<WallTime>,
    /// The instance of the host's agent that has noted it beside the data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) noted_by: Option<String>,
    /// Whether it is the last one from before its host returned to an earlier state. It never expires.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_ahead: bool,
    pub(crate) warnings: Vec<String>,
    /// Set for the base of a continuous backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log: Option<Log>,
    /// Set for a restore point, which has no file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) point: Option<RestorePoint>,
}

/// The task that takes a backup. Stored as a pair.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct HostTask {
    pub(crate) id: TaskId,
    pub(crate) host: HostId,
}

impl Serialize for HostTask {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.id, &self.host).serialize(serializer)
    }
}

/// A time in the log of a base backup. Stored as a pair.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct RestorePoint {
    pub(crate) base: String,
    pub(crate) at: WallTime,
}

impl Serialize for RestorePoint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.base, &self.at).serialize(serializer)
    }
}

/// Checksums and size of a stored backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BackupFile {
    /// `sha256:…` of the zstd stream.
    pub(crate) content_digest: String,
    /// SHA-256 and size of the encrypted file.
    pub(crate) sha256: String,
    pub(crate) size: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RestoreRecord {
    pub(crate) id: String,
    pub(crate) project: String,
    pub(crate) items: Vec<RestoreVolume>,
    pub(crate) services: Vec<String>,
    pub(crate) host_id: HostId,
    pub(crate) host: String,
    pub(crate) empty_volumes: bool,
    pub(crate) state: RestoreState,
    /// The task of this state, and when the state began.
    pub(crate) task: Option<TaskId>,
    pub(crate) since: RunningTime,
    pub(crate) error: Option<String>,
    pub(crate) created_by: String,
    pub(crate) created_at: RunningTime,
    /// `History::lost_at` when it was created.
    #[serde(default)]
    pub(crate) lost_at: Option<RunningTime>,
    /// The deployment that waits for it.
    #[serde(default)]
    pub(crate) deployment: Option<i64>,
    /// The volumes as they were before the switch.
    #[serde(default)]
    pub(crate) previous: Vec<VolumePlacement>,
    /// Whether its dumps are loaded.
    #[serde(default)]
    pub(crate) is_loaded: bool,
    /// Whether its task swaps the files of directories.
    #[serde(default)]
    pub(crate) is_swapping: bool,
    /// Whether it failed because its host or agent went away, which says nothing about its backups.
    #[serde(default)]
    pub(crate) was_interrupted: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) evacuation: Option<Evacuation>,
    /// How the site of its services answered before the switch.
    #[serde(default)]
    pub(crate) baselines: hosting_model::hosting::traffic::Baselines,
    /// Whether the files of its directories are swapped.
    #[serde(default)]
    pub(crate) has_swapped: bool,
    #[serde(default)]
    pub(crate) is_cancelled: bool,
    /// The restore whose replaced volumes it returns to. Its items then have no backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) undoes: Option<String>,
    /// Whether the data from before it is in use again.
    #[serde(default)]
    pub(crate) is_undone: bool,
}

/// The services that leave a dead host at a restore's switch, including those that have nothing to restore.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Evacuation {
    pub(crate) host: HostId,
    pub(crate) services: std::collections::BTreeSet<String>,
}

/// One backup of a restore.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RestoreVolume {
    pub(crate) backup: String,
    pub(crate) digest: String,
    pub(crate) volume: String,
    /// The new volume.
    pub(crate) volume_id: VolumeId,
    /// The data set that the new volume continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) data_set: Option<DataSetId>,
    /// Set for a dump.
    pub(crate) load: Option<DumpLoad>,
    /// Whether that command is Muster's own for PostgreSQL, for which a host adapts the dump.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_postgres_dump: bool,
    /// Set for an archive that a temporary container compares with its manifest before the switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trial: Option<DumpLoad>,
    /// Whether the dump is loaded before the switch, beside the running service.
    #[serde(default)]
    pub(crate) is_beside: bool,
    #[serde(default)]
    pub(crate) replay: Option<Replay>,
    #[serde(default)]
    pub(crate) xattrs: bool,
    /// How much its host reads.
    #[serde(default)]
    pub(crate) bytes: u64,
    /// Where its new volume goes. Absent for a deployment, whose volumes stay on their hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) host: Option<HostId>,
    /// Absent if the volume had no data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replaces: Option<PreviousData>,
}

/// Where a volume's data was before a restore. A directory has no placement that would say so.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PreviousData {
    pub(crate) host: HostId,
    pub(crate) data_set: DataSetId,
}

/// The command that loads a dump, and the service that runs it. Stored as a pair.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct DumpLoad {
    pub(crate) service: String,
    pub(crate) command: String,
}

impl Serialize for DumpLoad {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.service, &self.command).serialize(serializer)
    }
}

impl Record for BackupRecord {
    const TABLE: Table = Table::Backups;

    fn id(&self) -> String {
        self.id.clone()
    }

    fn project(&self) -> &str {
        &self.project
    }

    fn is_active(&self) -> bool {
        !matches!(self.state, BackupState::Succeeded | BackupState::Failed | BackupState::Missing)
    }
}

impl Record for RestoreRecord {
    const TABLE: Table = Table::Restores;

    fn id(&self) -> String {
        self.id.clone()
    }

    fn project(&self) -> &str {
        &self.project
    }

    fn is_active(&self) -> bool {
        !matches!(self.state, RestoreState::Succeeded | RestoreState::Failed)
    }
}

/// A warning about a backup or a schedule.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupWarning {
    #[error(
        "{service} is a database, and a live copy of its files may not restore; use --mode stop or --dump-command"
    )]
    LiveDatabase { service: String },
    #[error("it has what the restore of {path} replaced; a restore or a recovery takes it only by its ID")]
    BeforeFileRestore { path: String },
    #[error(transparent)]
    Elsewhere(DatabaseElsewhere),
    #[error(
        "it was copied while in use, and a database in it other than SQLite may not restore; x-muster.backup_before_deploy: true stops the service for a safe copy"
    )]
    CopiedInUse,
    #[error(
        "it has a database that was running, and may not restore; x-muster.backup: daily stops the service for a safe copy"
    )]
    OpenDatabase,
    #[error(
        "its services were stopped, because its files include a database other than SQLite; x-muster.backup.mode: live copies them in use"
    )]
    Stopped,
    #[error("the volume is empty; {last_with_files} is its last backup with files")]
    Emptied { last_with_files: String },
    #[error(
        "later changes to x-muster.backup of {service} have no effect until muster backups unschedule {schedule}"
    )]
    ReplacesDeclaration { service: String, schedule: String },
}

/// Why a backup of a volume in this mode may not restore its database.
pub(super) fn mode_warning(
    snapshot: &ProjectSnapshot,
    volume: &str,
    mode: BackupMode,
) -> Option<BackupWarning> {
    if let Some(elsewhere) = database_elsewhere(snapshot, volume) {
        return Some(BackupWarning::Elsewhere(elsewhere));
    }
    if mode != BackupMode::Live {
        return None;
    }
    let service = database_service(snapshot, volume)?.to_owned();
    Some(BackupWarning::LiveDatabase { service })
}

impl BackupRecord {
    /// When it began, in running time.
    pub(crate) fn started_at(&self) -> RunningTime {
        clock::from_wall(self.created_at)
    }

    /// The time that restoring it returns to.
    pub(crate) fn restores_to(&self) -> WallTime {
        if let Some(period) = self.log.as_ref().and_then(|log| log.period) {
            return period.until;
        }
        self.point.as_ref().map_or(self.created_at, |point| point.at)
    }

    /// Its failure, for display.
    pub(crate) fn error(&self) -> Option<String> {
        let failure = self.failure.as_ref()?;
        // The server refuses an empty snapshot only of a volume that should have files.
        if self.found_nothing() && self.snapshot.is_some() {
            return Some(format!(
                "{failure}; restore it if its data is lost, or put a file such as .keep into it if it may be empty"
            ));
        }
        Some(failure.to_string())
    }

    pub(crate) fn is_running_for(&self, project: &str, volume: &str) -> bool {
        self.state == BackupState::Running && self.project == project && self.volume == volume
    }

    /// Whether another backup of a volume must wait for it. Nobody waits for a default one, which only reads.
    pub(crate) fn blocks_others_of(&self, project: &str, volume: &str) -> bool {
        self.is_running_for(project, volume) && !self.is_default
    }

    pub(super) fn is_running_on(&self, host: &HostId) -> bool {
        self.state == BackupState::Running && self.task.as_ref().is_some_and(|task| task.host == *host)
    }

    /// The size of its file, as received or as a scan found it, and of what it added to its repository. `None` if it never
    /// had a file.
    pub(super) fn stored_size(&self) -> Option<u64> {
        let file = self.file.as_ref().map(|file| file.size).or(self.scanned_size)?;
        Some(file.saturating_add(self.snapshot.as_ref().map_or(0, |snapshot| snapshot.added_bytes)))
    }

    /// The path of its repository below its target.
    pub(super) fn repository(&self) -> Option<&str> {
        self.snapshot.as_ref().map(|snapshot| snapshot.repository.as_str())
    }

    /// Whether it is a backup of a volume without files.
    pub(crate) fn is_empty(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| snapshot.is_empty)
    }

    /// Whether a backup among `others` shows that its volume has had data.
    pub(super) fn volume_had_files(&self, others: &[Self]) -> bool {
        let has_files = |other: &Self| {
            let is_kept = other.is_restorable() || other.state == BackupState::Verifying;
            is_kept && !other.is_empty()
        };
        others.iter().any(|other| other.volume == self.volume && has_files(other))
    }

    /// Enters a state whose transfer is due at once.
    pub(super) fn queue_transfer(&mut self, state: BackupState) {
        self.state = state;
        self.failure = None;
        self.failures = 0;
        self.retry_at = RunningTime::default();
    }

    /// Whether it failed because the volume has no files, so that nothing can be lost.
    pub(crate) fn found_nothing(&self) -> bool {
        self.mode != BackupMode::Dump && self.failure == Some(BackupFailure::EmptyVolume)
    }

    /// Whether it found nothing in the files of an app, and no backup among `others` ever has. That is no fault.
    pub(crate) fn is_still_empty(&self, others: &[Self]) -> bool {
        let is_scheduled_live_copy = self.scheduled && self.mode == BackupMode::Live;
        let has_no_files = self.found_nothing() || (self.is_empty() && self.is_restorable());
        is_scheduled_live_copy && has_no_files && !self.volume_had_files(others)
    }

    pub(crate) fn is_restorable(&self) -> bool {
        matches!(self.state, BackupState::Uploading | BackupState::Succeeded)
    }

    /// Whether it counts as the last success of a volume that is backed up with these options. A quick backup stays on
    /// the server, so it does not stand in for one in a bucket.
    pub(crate) fn protects_like(&self, options: &BackupOptions) -> bool {
        let is_on_target = options.target.as_ref().is_none_or(|target| *target == self.target);
        self.state == BackupState::Succeeded && (is_on_target || !self.is_quick)
    }

    /// Whether it has the files of the volume, and needs no command to load it.
    pub(crate) fn is_archive(&self) -> bool {
        self.mode != BackupMode::Dump || self.engine.is_some_and(Engine::dumps_archive)
    }

    pub(crate) fn load_command(&self) -> Option<String> {
        self.restore_command.clone().or_else(|| self.engine?.load_command())
    }

    pub(crate) fn view(&self) -> Backup {
        let base = self.log.as_ref().map(|log| ContinuousPart::Base { log_bytes: log.bytes });
        let point = self.point.clone().map(|point| ContinuousPart::RestorePoint { base: point.base });
        Backup {
            data_set: self.data_set.as_ref().map(ToString::to_string),
            installation: self.installation.clone(),
            line: lines::relation(self, None),
            latest: None,
            continuous: base.or(point),
            restores_to: Some(clock::rfc3339(self.restores_to())),
            id: self.id.clone(),
            project: self.project.clone(),
            volume: self.volume.clone(),
            host: self.host.clone(),
            state: self.state.into(),
            error: self.error().or_else(|| self.log.as_ref()?.error.clone()),
            mode: self.mode,
            target: self.target.clone(),
            location: self.location.clone(),
            size_bytes: self.stored_size().filter(|_| self.file.is_some()),
            data_bytes: self.data_bytes,
            repository: self.repository().map(str::to_owned),
            snapshot: self.snapshot.as_ref().and_then(|snapshot| snapshot.id.clone()),
            sha256: self.file.as_ref().map(|file| file.sha256.clone()),
            restorable: self.is_restorable(),
            restore_command: self.restore_command.clone(),
            database: self.engine.map(|engine| engine.title().to_owned()),
            deployment: self.deployment.map(|number| number.to_string()),
            scheduled: self.scheduled,
            created_by: self.created_by.clone(),
            created_at: clock::rfc3339(self.created_at),
            finished_at: self.finished_at.map(clock::rfc3339),
            warnings: self.warnings.clone(),
        }
    }
}

impl RestoreVolume {
    /// An item whose new volume has its data already.
    pub(super) fn without_backup(volume: String, volume_id: VolumeId) -> Self {
        Self {
            backup: String::new(),
            digest: String::new(),
            volume,
            volume_id,
            data_set: None,
            load: None,
            is_postgres_dump: false,
            trial: None,
            is_beside: false,
            replay: None,
            xattrs: false,
            bytes: 0,
            host: None,
            replaces: None,
        }
    }

    /// The backup whose file is restored.
    pub(crate) fn source(&self) -> &str {
        self.replay.as_ref().map_or(&self.backup, |replay| &replay.base)
    }

    /// Whether the service itself loads the dump, after the switch.
    pub(crate) const fn loads_in_service(&self) -> bool {
        self.load.is_some() && !self.is_beside
    }

    pub(crate) fn is_directory(&self) -> bool {
        StorageKind::of(&self.volume).is_bind_mount()
    }
}

impl RestoreRecord {
    pub(crate) fn restores(&self, volume: &str) -> bool {
        self.items.iter().any(|item| item.volume == volume)
    }

    /// Whether a service has to load a dump itself.
    pub(super) fn has_dumps_to_load(&self) -> bool {
        self.items.iter().any(RestoreVolume::loads_in_service)
    }

    pub(super) fn has_directories(&self) -> bool {
        self.items.iter().any(RestoreVolume::is_directory)
    }

    /// Whether this is one of its new volumes.
    pub(super) fn fills(&self, volume: &VolumeId) -> bool {
        self.items.iter().any(|item| item.volume_id == *volume)
    }

    pub(crate) fn reads(&self, backup: &str) -> bool {
        self.items.iter().any(|item| item.backup == backup || item.source() == backup)
    }

    /// Whether it has ended with other data in use. A deployment's restore is undone with that deployment.
    pub(super) fn can_be_undone(&self) -> bool {
        let has_effect = (self.is_loaded || self.has_swapped) && !self.is_undone;
        has_effect && !self.is_active() && self.deployment.is_none()
    }

    pub(crate) fn view(&self) -> Restore {
        let backups = self.items.iter().filter(|_| self.undoes.is_none()).map(|item| item.backup.clone());
        Restore {
            id: self.id.clone(),
            project: self.project.clone(),
            backups: backups.collect(),
            progress: None,
            awaited_host: None,
            cancelled: self.is_cancelled,
            undoes: self.undoes.clone(),
            undoable: self.can_be_undone(),
            volumes: self.items.iter().map(|item| item.volume.clone()).collect(),
            services: self.services.clone(),
            host: self.host.clone(),
            state: self.state.into(),
            error: self.error.clone(),
            created_by: self.created_by.clone(),
            created_at: clock::rfc3339(self.created_at),
            finished_at: (!self.is_active()).then(|| clock::rfc3339(self.since)),
        }
    }
}
