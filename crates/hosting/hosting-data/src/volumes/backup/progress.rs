//! Follows a backup: running on a host, and uploading until it is verified at the target (H56, H57).

use host_proto::id::TaskId;
use host_proto::task::Outcome;
use hosting_api::volumes::BackupMode;
use hosting_model::dump;
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use model::alert::event::Event;
use scheduler::Presence;
use server_base::blobs::s3::describe;
use server_base::clock;
use server_base::http::problem::ApiError;

use super::deletion::delete_files;
use super::goes_to_bucket;
use crate::Context;
use crate::volumes::continuous::fallback::Attempts;
use crate::volumes::continuous::log::Log;
use crate::volumes::records::{BackupFailure, BackupRecord, BackupState, BackupWarning, ScheduleRecord};
use crate::volumes::target::{TargetRecord, remote};
use crate::volumes::{self, notify_changed, scan, schedule, transfer};

/// A dump of this size has content. An empty tar archive has 10 KiB.
const MAX_EMPTY_DUMP_BYTES: u64 = 16 << 10;
const RETRY: backoff::Exponential = backoff::Exponential::seconds(5, 15 * 60);

/// How a backup's task has ended.
struct TaskEnd {
    failure: Option<BackupFailure>,
    /// The digest of what the host sent.
    digest: Option<String>,
    xattrs: bool,
    has_stopped: bool,
    has_open_database: bool,
    noted_by: Option<String>,
    log: Option<Log>,
}

impl TaskEnd {
    /// Returns false if the backup is no longer running.
    fn apply(&self, backup: &mut BackupRecord) -> bool {
        if backup.state != BackupState::Running {
            return false;
        }
        backup.xattrs = self.xattrs;
        if self.has_stopped && backup.mode == BackupMode::Live {
            backup.mode = BackupMode::Stop;
            backup.warnings = vec![BackupWarning::Stopped.to_string()];
        }
        if self.has_open_database && backup.is_default {
            backup.has_open_database = true;
            backup.warnings = vec![BackupWarning::OpenDatabase.to_string()];
        }
        backup.noted_by.clone_from(&self.noted_by);
        backup.log.clone_from(&self.log);
        backup.failure.clone_from(&self.failure);
        let is_received =
            backup.file.as_ref().is_some_and(|file| Some(&file.content_digest) == self.digest.as_ref());
        if backup.failure.is_none() && !is_received {
            backup.failure = Some(BackupFailure::NotReceived);
        }
        if backup.failure.is_none() {
            backup.state = BackupState::Uploading;
        } else {
            backup.state = BackupState::Failed;
            backup.file = None;
            backup.finished_at = Some(clock::now());
        }
        true
    }
}

/// Advances a running backup once its host has reported.
pub(crate) async fn await_host(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let Some(end) = task_end(context, backup).await? else { return Ok(()) };
    let finish = move |stored: &mut BackupRecord| end.apply(stored);
    let changes = context.backups.changes.lock().await;
    let Some(backup) = context.store.change_record(&backup.id, None, finish).await? else { return Ok(()) };
    drop(changes);
    if backup.state == BackupState::Failed {
        let _ = tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await;
        if !schedule::retry_default(context, &backup).await? {
            report_failure(context, &backup).await?;
        }
    }
    notify_changed(context, &backup.project);
    Ok(())
}

/// `None` while the task runs. Cancels the task of a host that went offline before its file arrived.
async fn task_end(context: &Context, backup: &BackupRecord) -> Result<Option<TaskEnd>, ApiError> {
    let Some(task) = &backup.task else { return Ok(None) };
    if let Some(outcome) = volumes::outcome(context, &task.id).await? {
        return check_outcome(context, backup, &task.id, outcome).await.map(Some);
    }
    // The file is here, and the host can still report once it is back.
    if backup.file.is_some() {
        return Ok(None);
    }
    if context.services.live.presence(&task.host) != Presence::Offline {
        return Ok(None);
    }
    context.store.write_tasks(vec![TaskWrite::Cancel(task.id.clone())], Vec::new(), clock::now()).await?;
    let failure = Some(BackupFailure::HostOffline { host: backup.host.clone() });
    Ok(Some(TaskEnd {
        failure,
        digest: None,
        xattrs: false,
        has_stopped: false,
        has_open_database: false,
        noted_by: None,
        log: backup.log.clone(),
    }))
}

async fn check_outcome(
    context: &Context,
    backup: &BackupRecord,
    task: &TaskId,
    outcome: Outcome,
) -> Result<TaskEnd, ApiError> {
    let digest = outcome.digest.clone();
    let Outcome { xattrs, has_stopped, has_open_database, .. } = outcome;
    let mut noted_by = None;
    if let Some(task) = backup.task.as_ref().filter(|_| outcome.is_noted) {
        noted_by = context.store.host(task.host.as_str()).await?.map(|host| host.instance_id);
    }
    let mut log = backup.log.clone();
    let failure = if outcome.is_empty_volume() {
        Some(BackupFailure::EmptyVolume)
    } else if let Some(error) = volumes::failure(outcome) {
        Some(BackupFailure::Task(error))
    } else if let Some(log) = &mut log {
        let last_line = volumes::last_line(context, task.clone()).await?;
        log.begin(last_line, clock::now()).err()
    } else if backup.mode == BackupMode::Dump {
        reject_empty_dump(context, backup).await?
    } else {
        None
    };
    Ok(TaskEnd { failure, digest, xattrs, has_stopped, has_open_database, noted_by, log })
}

/// Returns why a dump whose command succeeded is no backup. A compressor writes a header even without input.
async fn reject_empty_dump(
    context: &Context,
    backup: &BackupRecord,
) -> Result<Option<BackupFailure>, ApiError> {
    let path = context.backups.directory.join(&backup.key);
    let identity = volumes::identity(context).await?;
    let start =
        server_base::tasks::blocking(move || transfer::read_start(&path, &[identity], MAX_EMPTY_DUMP_BYTES));
    Ok(match start.await.map_err(|error| ApiError::internal(&error))? {
        Ok(start) if start.len() as u64 == MAX_EMPTY_DUMP_BYTES || !dump::is_empty(&start) => None,
        Ok(_) => Some(BackupFailure::EmptyDump),
        Err(error) => Some(BackupFailure::UnreadableDump { error: error.to_string() }),
    })
}

pub(crate) async fn report_failure(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    if backup.temporary || backup.is_quick {
        return Ok(());
    }
    let BackupRecord { project, volume, id, .. } = backup;
    let others: Vec<BackupRecord> = context.store.records(Filter::Project(Some(project.clone()))).await?;
    let record = context.store.record::<ScheduleRecord>(&format!("{project}/{volume}")).await?;
    let is_repeat = record.is_some_and(|record| Attempts::of(&record, &others).repeats_failure(backup));
    if is_repeat || backup.is_still_empty(&others) {
        return schedule::apply_retention(context, backup).await;
    }
    let reason = backup.error().unwrap_or_default();
    let event = Event::backup_failed(id, project, volume, &reason);
    tracing::warn!(backup = id, "{}", event.text);
    context.store.raise_event(event, clock::now()).await?;
    schedule::apply_retention(context, backup).await
}

/// Uploads, verifies or deletes a backup's file. After a failure it is tried again, with backoff.
pub(crate) async fn transfer(context: Context, backup: BackupRecord) {
    if let Err(error) = attempt_transfer(&context, &backup).await {
        tracing::warn!(backup = backup.id, "cannot update a backup: {}", error.detail());
        tokio::time::sleep(RETRY.delay(0)).await;
    }
    notify_changed(&context, &backup.project);
}

async fn attempt_transfer(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let target = context.store.record::<TargetRecord>(&backup.target).await?;
    let result = match backup.state {
        BackupState::Deleting => delete_files(context, backup, target).await.map_err(BackupFailure::Storage),
        BackupState::Verifying => scan::verify(context, backup, target).await.map_err(BackupFailure::Storage),
        _ => upload(context, backup, target).await,
    };
    if let Err(failure) = result {
        return schedule_retry(context, backup, failure).await;
    }
    match backup.state {
        BackupState::Deleting => {
            context.store.delete_record::<BackupRecord>(&backup.id, None).await?;
            Ok(())
        }
        // A verification records its own result.
        BackupState::Verifying => Ok(()),
        _ => succeed(context, backup).await,
    }
}

async fn upload(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<(), BackupFailure> {
    let file = backup.file.as_ref().ok_or(BackupFailure::NoFile)?;
    let stored = match remote(context, target, &backup.key).map_err(BackupFailure::Storage)? {
        None => transfer::read_local(context, backup).await,
        Some(object) => {
            if let Err(error) = object.write(&context.backups.directory.join(&backup.key)).await {
                return Err(BackupFailure::Upload {
                    target: backup.target.clone(),
                    error: error.to_string(),
                });
            }
            object.read(None).await
        }
    };
    let unverified = |error| BackupFailure::Verification { target: backup.target.clone(), error };
    let chunks = stored.map_err(describe).map_err(unverified)?;
    transfer::verify(chunks, file).await.map_err(unverified)
}

async fn succeed(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let finish = |stored: &mut BackupRecord| {
        if stored.state != BackupState::Uploading {
            return false;
        }
        stored.state = BackupState::Succeeded;
        stored.failure = None;
        stored.finished_at = Some(clock::now());
        true
    };
    let has_succeeded = context.store.change_record(&backup.id, None, finish).await?.is_some();
    // A target that is back after an outage may be a new, empty one.
    if backup.failures > 0 {
        context.backups.scan_due.notify_one();
    }
    // The local file goes only once the verified copy in the bucket is on record.
    if has_succeeded && goes_to_bucket(context, backup) {
        let _ = tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await;
    }
    schedule::apply_retention(context, backup).await
}

async fn schedule_retry(
    context: &Context,
    backup: &BackupRecord,
    failure: BackupFailure,
) -> Result<(), ApiError> {
    let state = backup.state;
    let record_failure = move |stored: &mut BackupRecord| {
        if stored.state != state {
            return false;
        }
        stored.retry_at = clock::now().after(RETRY.delay(stored.failures));
        stored.failure = Some(failure.clone());
        stored.failures = stored.failures.saturating_add(1);
        true
    };
    match context.store.change_record(&backup.id, None, record_failure).await? {
        // An upload is reported once, however often it is retried.
        Some(backup) if backup.failures == 1 && state == BackupState::Uploading => {
            report_failure(context, &backup).await
        }
        _ => Ok(()),
    }
}
