//! Restores one file or directory into a volume that stays in use. The volume is backed up first, which is the way back,
//! and then its host puts the files in place. These restores are few and short, so one setting lists them.

use std::time::Duration;

use host_proto::id::{HostId, VolumeId};
use host_proto::task::backup::RestoreItem;
use host_proto::task::{JobKind, repository::FEATURE};
use hosting_api::backup_data::{FileRestore, FileRestoreState};
use hosting_api::services::Plan;
use hosting_api::volumes::{BackupMode, BackupOptions};
use hosting_core::services::tasks::new_id;
use hosting_model::hosting::{ProjectSnapshot, RiskKind, Task, TaskKind, VolumePlacement};
use hosting_store::tasks::TaskWrite;
use scheduler::Presence;
use scheduler::storage::database_service;
use scheduler::storage::directories::with_directories;
use serde::{Deserialize, Serialize};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use store::{AuditEntry, StoreError};

use super::{FileRefusal, Source, paths};
use crate::Context;
use crate::volumes::backup::request::find_volume_for_mode;
use crate::volumes::backup::{self, Need, Trigger};
use crate::volumes::records::{BackupRecord, BackupState, BackupWarning, HostTask};
use crate::volumes::refusal::BackupRefusal;
use crate::volumes::{self, load, notify_changed, repository, save};

/// The setting with the restores, oldest first.
const RESTORES: &str = "file_restores";
const MAX_FINISHED: usize = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Stored {
    view: FileRestore,
    /// The path as the host reads it.
    encoded_path: String,
    volume_id: VolumeId,
    created_by: String,
    task: Option<HostTask>,
}

impl Stored {
    const fn is_active(&self) -> bool {
        matches!(self.view.state, FileRestoreState::Saving | FileRestoreState::Restoring)
    }

    fn end(&mut self, error: Option<String>) {
        self.view.state =
            if error.is_some() { FileRestoreState::Failed } else { FileRestoreState::Succeeded };
        self.view.error = error;
    }
}

async fn all(context: &Context) -> Result<Vec<Stored>, StoreError> {
    load(context, RESTORES).await
}

/// Adds a restore, or replaces its earlier state.
async fn put(context: &Context, restore: &Stored) -> Result<(), StoreError> {
    let _changes = context.backups.files.changes.lock().await;
    let mut restores = all(context).await?;
    restores.retain(|other| other.view.id != restore.view.id);
    restores.push(restore.clone());
    if restores.len() > MAX_FINISHED
        && let Some(oldest) = restores.iter().position(|other| !other.is_active())
    {
        restores.remove(oldest);
    }
    save(context, RESTORES, &restores).await?;
    notify_changed(context, &restore.view.project);
    Ok(())
}

pub(super) async fn find(context: &Context, id: &str) -> Result<Option<FileRestore>, StoreError> {
    Ok(all(context).await?.into_iter().map(|restore| restore.view).find(|view| view.id == id))
}

/// Whether a host is restoring files of a backup.
pub(in crate::volumes) async fn is_read_by(
    context: &Context,
    host: &HostId,
    backup: &str,
) -> Result<bool, StoreError> {
    let mut restores = all(context).await?;
    restores.retain(|restore| restore.is_active() && restore.view.backup == backup);
    Ok(restores.iter().filter_map(|restore| restore.task.as_ref()).any(|task| task.host == *host))
}

/// The restores that have not ended, and still need their backups.
pub(in crate::volumes) async fn active(context: &Context) -> Result<Vec<FileRestore>, StoreError> {
    Ok(all(context).await?.into_iter().filter(Stored::is_active).map(|restore| restore.view).collect())
}

/// A restore that has been checked.
pub(super) struct Planned {
    restore: Stored,
    pub(super) plan: Plan,
}

pub(super) async fn plan(context: &Context, backup: &BackupRecord, typed: &str) -> Result<Planned, ApiError> {
    let found = Source::open(context, backup).await?.inspect(typed, |_, found| Ok(found)).await?;
    let entry = found.entry.ok_or(FileRefusal::WholeVolume)?;
    let snapshot = with_directories(&volumes::project(context, &backup.project).await?);
    let name = volumes::restore::destination(&snapshot, backup);
    let volume = find_volume_for_mode(&snapshot, &name, Some(BackupMode::Live))?;
    if let Some(service) = database_service(&snapshot, &name) {
        return Err(FileRefusal::Database { service: service.to_owned(), volume: name }.into());
    }
    crate::busy::require_idle(context, &snapshot).await?;
    for other in active(context).await? {
        if other.project == snapshot.project.name && other.volume == name {
            return Err(BackupRefusal::Busy { volume: name, operation: other.id }.into());
        }
    }
    let host = volumes::require_host(context, &volume.host_id).await?;
    if !context.services.live.supports(&volume.host_id, FEATURE) {
        return Err(FileRefusal::OldAgent { host }.into());
    }
    let view = FileRestore {
        id: new_id()?.as_str().replace("tsk_", "frs_"),
        project: snapshot.project.name.clone(),
        volume: name,
        backup: backup.id.clone(),
        path: paths::display(&found.path),
        state: FileRestoreState::Saving,
        previous_backup: None,
        error: None,
    };
    let plan = describe(&view, backup, entry.kind, &host);
    let encoded_path = paths::encode(&found.path);
    let volume_id = volume.id.clone();
    Ok(Planned {
        restore: Stored { view, encoded_path, volume_id, created_by: String::new(), task: None },
        plan,
    })
}

fn describe(restore: &FileRestore, backup: &BackupRecord, kind: restic::EntryKind, host: &str) -> Plan {
    let FileRestore { project, volume, path, .. } = restore;
    let summary =
        format!("Restore {path} into {project}/{volume} on {host}. All other files stay as they are.");
    let time = clock::rfc3339(backup.created_at);
    let risk =
        RiskKind::EarlierData.to(&[volume, path], format!("{path} returns to {time:.19}Z ({})", backup.id));
    let mut lines = vec!["+ a backup is taken first, which keeps what is replaced".to_owned()];
    if kind == restic::EntryKind::Directory {
        lines.push(format!("= files that were added to {path} since then stay"));
    }
    lines.push(
        "= its services keep running, and stop for a moment only if a database file is replaced".to_owned(),
    );
    Plan { project: project.clone(), ..Plan::new(summary, vec![risk], lines) }
}

impl Planned {
    pub(super) async fn start(self, context: &Context, entry: AuditEntry) -> Result<FileRestore, ApiError> {
        let mut restore = Stored { created_by: entry.actor.name.clone(), ..self.restore };
        let need = Need::Named(BackupOptions { mode: Some(BackupMode::Live), ..BackupOptions::default() });
        let backing_up = AuditEntry { action: "backup.start", ..entry.clone() };
        let project = restore.view.project.clone();
        let previous =
            backup::start(context, &project, restore.volume_id.as_str(), need, backing_up, Trigger::Request)
                .await?;
        // It has the damage that is being repaired, so the next restore must not take it for the latest backup.
        let warning = BackupWarning::BeforeFileRestore { path: restore.view.path.clone() }.to_string();
        let mark = move |stored: &mut BackupRecord| {
            stored.warnings.push(warning.clone());
            stored.is_of_replaced_volume = true;
            true
        };
        context.store.change_record(&previous.id, None, mark).await?;
        restore.view.previous_backup = Some(previous.id);
        let object = format!("volume/{project}/{}", restore.view.volume);
        context.store.record_action(entry.with_object(object).with(None, Some(json!(restore.view)))).await?;
        put(context, &restore).await?;
        Ok(restore.view)
    }
}

pub(crate) async fn run(context: Context) {
    context.run_workflow(FileRestores(&context)).await;
}

struct FileRestores<'a>(&'a Context);

impl Workflow for FileRestores<'_> {
    const NAME: &'static str = "file restores";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        let mut active = all(self.0).await?;
        active.retain(Stored::is_active);
        let wake = if active.is_empty() { Wake::OnTrigger } else { Wake::After(POLL_INTERVAL) };
        for restore in active {
            match restore.task.clone() {
                Some(task) => await_host(self.0, restore, task).await?,
                None => await_backup(self.0, restore).await?,
            }
        }
        Ok(wake)
    }
}

async fn await_backup(context: &Context, mut restore: Stored) -> Result<(), ApiError> {
    let id = restore.view.previous_backup.clone().unwrap_or_default();
    let refusal = match context.store.record::<BackupRecord>(&id).await? {
        Some(previous) if previous.state == BackupState::Running => return Ok(()),
        Some(previous) if previous.is_restorable() => None,
        // An empty volume has nothing to lose.
        Some(previous) if previous.found_nothing() => {
            restore.view.previous_backup = None;
            None
        }
        failed => {
            restore.view.previous_backup = None;
            let reason =
                failed.and_then(|previous| previous.error()).unwrap_or_else(|| "it was deleted".to_owned());
            Some(format!("the backup of what would be replaced failed: {reason}"))
        }
    };
    let error = match refusal {
        Some(refusal) => refusal,
        None => match dispatch(context, &mut restore).await {
            Ok(()) => return Ok(()),
            Err(error) => error.detail().to_owned(),
        },
    };
    restore.end(Some(format!("nothing was changed, because {error}")));
    Ok(put(context, &restore).await?)
}

/// Fails unless the volume that the restore began with is the one in use, and stays so.
async fn same_volume<'a>(
    context: &Context,
    snapshot: &'a ProjectSnapshot,
    restore: &Stored,
) -> Result<&'a VolumePlacement, ApiError> {
    crate::busy::require_no_replacement(context, snapshot).await?;
    let volume = find_volume_for_mode(snapshot, &restore.view.volume, Some(BackupMode::Live))?;
    if volume.id != restore.volume_id {
        return Err(ApiError::conflict("the volume was replaced or moved meanwhile"));
    }
    Ok(volume)
}

/// A move or the restore of a whole volume does not wait for a file, and may leave it behind.
async fn require_in_use(context: &Context, restore: &Stored) -> Result<(), ApiError> {
    let snapshot = with_directories(&volumes::project(context, &restore.view.project).await?);
    same_volume(context, &snapshot, restore).await.map(drop)
}

async fn dispatch(context: &Context, restore: &mut Stored) -> Result<(), ApiError> {
    let _changes = context.backups.changes.lock().await;
    let snapshot = with_directories(&volumes::project(context, &restore.view.project).await?);
    // The backup that was just taken would not have the files of another volume.
    let volume = same_volume(context, &snapshot, restore).await?;
    volumes::require_host(context, &volume.host_id).await?;
    let backup: BackupRecord =
        context.store.record(&restore.view.backup).await?.ok_or(StoreError::Missing("backup"))?;
    let item = RestoreItem {
        backup_id: backup.id.clone(),
        digest: backup.file.as_ref().map(|file| file.content_digest.clone()).unwrap_or_default(),
        into: Some(backup::files_of(&snapshot, volume)?),
        replay: None,
        is_postgres_dump: false,
        snapshot: repository::access(context, &backup, &volume.host_id).await?,
        paths: vec![restore.encoded_path.clone()],
    };
    let names = [restore.view.project.as_str(), "", ""];
    let task = Task::new(new_id()?, TaskKind::Restore, names, &restore.created_by, clock::now());
    restore.task = Some(HostTask { id: task.id.clone(), host: volume.host_id.clone() });
    restore.view.state = FileRestoreState::Restoring;
    let writes = volumes::launch(context, task, &volume.host_id, JobKind::Restore { items: vec![item] })?;
    // After a crash between these two, the restore fails for lack of its task. It never runs twice.
    put(context, restore).await?;
    context.store.write_tasks(writes, Vec::new(), clock::now()).await?;
    notify_changed(context, &restore.view.project);
    Ok(())
}

async fn await_host(context: &Context, mut restore: Stored, task: HostTask) -> Result<(), ApiError> {
    if let Some(outcome) = volumes::outcome(context, &task.id).await? {
        let mut error = volumes::failure(outcome);
        if error.is_none()
            && let Err(doubt) = require_in_use(context, &restore).await
        {
            error = Some(format!("the files were written, but may not be in use: {}", doubt.detail()));
        }
        restore.end(error);
    } else if context.services.live.presence(&task.host) == Presence::Offline {
        context.store.write_tasks(vec![TaskWrite::Cancel(task.id)], Vec::new(), clock::now()).await?;
        restore.end(Some("its host went offline, and may have restored some of the files".to_owned()));
    } else {
        return Ok(());
    }
    Ok(put(context, &restore).await?)
}
