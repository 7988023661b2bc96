//! The stored forms of backups, restores and schedules, and their API views. Times are Unix milliseconds.

use host_proto::id::{HostId, TaskId, VolumeId};
use host_proto::task::backup::EMPTY_VOLUME;
use hosting_api::volumes::{
    Backup, BackupMode, BackupOptions, BackupRetention, BackupSchedule, ContinuousPart, Restore,
    RestoreTestSchedule,
};
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_model::schedule::Schedule;
pub(crate) use hosting_model::states::{BackupState, RestoreState};
use hosting_store::backups::{Record, Table};
use model::{RunningTime, WallTime};
use scheduler::storage::{Engine, MountPoints, database_service};
use serde::{Deserialize, Serialize};
use server_base::clock;

use super::continuous::log::{Log, Replay};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BackupRecord {
    pub(crate) id: String,
    pub(crate) project: String,
    pub(crate) volume: String,
    pub(crate) host: String,
    /// The task and its host. Absent if it could not start.
    pub(crate) task: Option<(TaskId, HostId)>,
    pub(crate) state: BackupState,
    pub(crate) error: Option<String>,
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
    /// The deployment that it was taken before.
    pub(crate) deployment: Option<i64>,
    pub(crate) target: String,
    /// The file's path below the target, and below the server's backup directory.
    pub(crate) key: String,
    pub(crate) location: String,
    pub(crate) file: Option<BackupFile>,
    /// The file size at the last verification triggered by a scan.
    pub(crate) scanned_size: Option<u64>,
    /// Whether the archive may have extended attributes.
    pub(crate) xattrs: bool,
    /// Number of consecutive failed uploads or deletions, and the time of the next retry.
    pub(crate) failures: u32,
    pub(crate) retry_at: i64,
    pub(crate) scheduled: bool,
    /// `History::lost_at` when it began.
    pub(crate) lost_at: Option<RunningTime>,
    pub(crate) created_by: String,
    /// Wall time, because a backup outlives its database.
    pub(crate) created_at: i64,
    pub(crate) finished_at: Option<i64>,
    pub(crate) warnings: Vec<String>,
    /// Set for the base of a continuous backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log: Option<Log>,
    /// Set for a restore point, which has no file: its base, and its time in that log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) point: Option<(String, WallTime)>,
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
    pub(crate) since: i64,
    pub(crate) error: Option<String>,
    pub(crate) created_by: String,
    pub(crate) created_at: i64,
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
}

/// One backup of a restore.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RestoreVolume {
    pub(crate) backup: String,
    pub(crate) digest: String,
    pub(crate) volume: String,
    /// The new volume.
    pub(crate) volume_id: VolumeId,
    /// For a dump: the service and the command that load it.
    pub(crate) load: Option<(String, String)>,
    /// Whether the dump is loaded before the switch, beside the running service.
    #[serde(default)]
    pub(crate) is_beside: bool,
    #[serde(default)]
    pub(crate) replay: Option<Replay>,
    #[serde(default)]
    pub(crate) xattrs: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ScheduleRecord {
    pub(crate) project: String,
    pub(crate) volume: String,
    pub(crate) cron: String,
    pub(crate) time_zone: String,
    pub(crate) retention: BackupRetention,
    pub(crate) options: BackupOptions,
    /// Occurrences until this time have been handled.
    pub(crate) checked_at: i64,
    /// When an operator set it.
    #[serde(default)]
    pub(crate) set_at: i64,
    /// `History::lost_at` at that time.
    #[serde(default)]
    pub(crate) lost_at: Option<RunningTime>,
    /// Where services have written to the volume since then.
    #[serde(default)]
    pub(crate) covered: MountPoints,
    /// The service whose `x-muster.backup` it mirrors; `None` if it was set by command.
    #[serde(default)]
    pub(crate) declared_by: Option<String>,
    /// Whether its first backup is due without waiting for an occurrence.
    #[serde(default)]
    pub(crate) starts_early: bool,
    /// Set if it is continuous.
    #[serde(default)]
    pub(crate) max_log_mib: Option<u32>,
    #[serde(default)]
    pub(crate) restore_test: Option<RestoreTestSchedule>,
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

impl Record for ScheduleRecord {
    const TABLE: Table = Table::Schedules;

    fn id(&self) -> String {
        format!("{}/{}", self.project, self.volume)
    }

    fn project(&self) -> &str {
        &self.project
    }
}

fn time(at: i64) -> String {
    clock::rfc3339(RunningTime(at))
}

/// Why a backup of a volume in this mode may not restore.
pub(crate) fn warnings(snapshot: &ProjectSnapshot, volume: &str, mode: BackupMode) -> Vec<String> {
    let database = database_service(snapshot, volume).filter(|_| mode == BackupMode::Live);
    Vec::from_iter(database.map(|service| {
        format!(
            "{service} is a database, and a live copy of its files may not restore; use --mode stop or --dump-command"
        )
    }))
}

impl BackupRecord {
    /// When it began, in running time.
    pub(crate) fn started_at(&self) -> RunningTime {
        clock::from_wall(WallTime(self.created_at))
    }

    /// The time that restoring it returns to.
    pub(crate) fn restores_to(&self) -> WallTime {
        let until = self.log.as_ref().and_then(|it| it.period).map(|it| it.until);
        until.or(self.point.as_ref().map(|it| it.1)).unwrap_or(WallTime(self.created_at))
    }

    /// Whether it failed because the volume has no files, so that nothing can be lost.
    pub(crate) fn found_nothing(&self) -> bool {
        self.mode != BackupMode::Dump && self.error.as_ref().is_some_and(|it| it.ends_with(EMPTY_VOLUME))
    }

    /// Whether it found nothing in the files of an app, and no backup among `others` ever has. That is no fault.
    pub(crate) fn is_still_empty(&self, others: &[Self]) -> bool {
        self.scheduled
            && self.mode == BackupMode::Live
            && self.found_nothing()
            && !others.iter().any(|it| it.volume == self.volume && it.is_restorable())
    }

    pub(crate) fn is_restorable(&self) -> bool {
        matches!(self.state, BackupState::Uploading | BackupState::Succeeded)
    }

    /// Whether it is a tar archive of the volume, and needs no command to load it.
    pub(crate) fn is_archive(&self) -> bool {
        self.mode != BackupMode::Dump || self.engine.is_some_and(Engine::dumps_archive)
    }

    pub(crate) fn load_command(&self) -> Option<String> {
        self.restore_command.clone().or_else(|| self.engine?.load_command())
    }

    pub(crate) fn view(&self) -> Backup {
        let base = self.log.as_ref().map(|it| ContinuousPart::Base { log_bytes: it.bytes });
        let point = self.point.clone().map(|(base, _)| ContinuousPart::RestorePoint { base });
        Backup {
            continuous: base.or(point),
            restores_to: Some(clock::rfc3339(self.restores_to())),
            id: self.id.clone(),
            project: self.project.clone(),
            volume: self.volume.clone(),
            host: self.host.clone(),
            state: self.state.into(),
            error: self.error.clone().or_else(|| self.log.as_ref()?.error.clone()),
            mode: self.mode,
            target: self.target.clone(),
            location: self.location.clone(),
            size_bytes: self.file.as_ref().map(|it| it.size),
            sha256: self.file.as_ref().map(|it| it.sha256.clone()),
            restorable: self.is_restorable(),
            restore_command: self.restore_command.clone(),
            database: self.engine.map(|it| it.title().to_owned()),
            deployment: self.deployment.map(|it| it.to_string()),
            scheduled: self.scheduled,
            created_by: self.created_by.clone(),
            created_at: clock::rfc3339(WallTime(self.created_at)),
            finished_at: self.finished_at.map(time),
            warnings: self.warnings.clone(),
        }
    }
}

impl RestoreVolume {
    /// The backup whose file is restored.
    pub(crate) fn source(&self) -> &str {
        self.replay.as_ref().map_or(&self.backup, |it| &it.base)
    }

    /// Whether the service itself loads the dump, after the switch.
    pub(crate) const fn loads_in_service(&self) -> bool {
        self.load.is_some() && !self.is_beside
    }
}

impl RestoreRecord {
    pub(crate) fn reads(&self, backup: &str) -> bool {
        self.items.iter().any(|it| it.backup == backup || it.source() == backup)
    }

    pub(crate) fn view(&self) -> Restore {
        Restore {
            id: self.id.clone(),
            project: self.project.clone(),
            backups: self.items.iter().map(|it| it.backup.clone()).collect(),
            volumes: self.items.iter().map(|it| it.volume.clone()).collect(),
            services: self.services.clone(),
            host: self.host.clone(),
            state: self.state.into(),
            error: self.error.clone(),
            created_by: self.created_by.clone(),
            created_at: time(self.created_at),
            finished_at: (!self.is_active()).then(|| time(self.since)),
        }
    }
}

impl ScheduleRecord {
    pub(crate) fn schedule(&self) -> Option<Schedule> {
        Schedule::parse(&self.cron, Some(&self.time_zone)).ok().map(|it| it.on(clock::calendar()))
    }

    pub(crate) fn view(&self, snapshot: &ProjectSnapshot) -> BackupSchedule {
        BackupSchedule {
            cron: self.cron.clone(),
            time_zone: self.time_zone.clone(),
            retention: self.retention,
            options: self.options.clone(),
            declared_by: self.declared_by.clone(),
            continuous: self.max_log_mib.is_some(),
            restore_test: self.restore_test.clone(),
            next_at: self.schedule().and_then(|it| it.next(clock::now())).map(clock::rfc3339),
            warnings: warnings(snapshot, &self.volume, self.options.mode.unwrap_or_default()),
        }
    }
}
