//! Follows a backup: running on a host, and uploading until it is verified at the target (H56, H57).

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

use super::deletion::{delete_files, release_unfinished};
use super::goes_to_bucket;
use crate::Context;
use crate::volumes::continuous::fallback::Attempts;
use crate::volumes::continuous::log::Log;
use crate::volumes::records::{
    BackupFailure, BackupRecord, BackupState, BackupWarning, HostTask, ScheduleRecord,
};
use crate::volumes::repository::snapshots;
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
    data_bytes: Option<u64>,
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
        backup.data_bytes = self.data_bytes.or(backup.data_bytes);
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
        after_failure(context, &backup).await?;
    }
    notify_changed(context, &backup.project);
    Ok(())
}

async fn after_failure(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let _ = tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await;
    release_unfinished(context, backup).await?;
    if schedule::retry_default(context, backup).await? {
        return Ok(());
    }
    report_failure(context, backup).await
}

/// Whether [`await_host`] would now check a snapshot.
pub(crate) async fn has_reported_snapshot(
    context: &Context,
    backup: &BackupRecord,
) -> Result<bool, ApiError> {
    match (&backup.snapshot, &backup.task) {
        (Some(_), Some(task)) => Ok(volumes::outcome(context, &task.id).await?.is_some()),
        _ => Ok(false),
    }
}

/// Runs [`await_host`], and goes straight on to the upload if it may.
pub(crate) async fn accept_snapshot(context: Context, backup: BackupRecord, may_transfer: bool) {
    if let Err(error) = await_host(&context, &backup).await {
        tracing::warn!(backup = backup.id, "cannot update a backup: {}", error.detail());
        return tokio::time::sleep(RETRY.delay(0)).await;
    }
    let accepted = context.store.record::<BackupRecord>(&backup.id).await.ok().flatten();
    if may_transfer && let Some(backup) = accepted.filter(|backup| backup.state == BackupState::Uploading) {
        transfer(context, backup).await;
    }
}

/// `None` while the task runs. Cancels the task of a host that went offline before its file arrived.
async fn task_end(context: &Context, backup: &BackupRecord) -> Result<Option<TaskEnd>, ApiError> {
    let Some(task) = &backup.task else { return Ok(None) };
    if let Some(outcome) = volumes::outcome(context, &task.id).await? {
        return check_outcome(context, backup, task, outcome).await.map(Some);
    }
    // The data is here, and the host can still report once it is back.
    if backup.file.is_some() || backup.snapshot.as_ref().is_some_and(|snapshot| snapshot.id.is_some()) {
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
        data_bytes: None,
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
    task: &HostTask,
    outcome: Outcome,
) -> Result<TaskEnd, ApiError> {
    let mut digest = outcome.digest.clone();
    let summary = outcome.snapshot.clone();
    let Outcome { data_bytes, xattrs, has_stopped, has_open_database, .. } = outcome;
    let mut noted_by = None;
    if outcome.is_noted {
        noted_by = context.store.host(task.host.as_str()).await?.map(|host| host.instance_id);
    }
    let mut log = backup.log.clone();
    let failure = if outcome.is_empty_volume() {
        Some(BackupFailure::EmptyVolume)
    } else if let Some(error) = volumes::failure(outcome) {
        Some(BackupFailure::Task(error))
    } else if let Some(summary) = summary {
        let accepted = Box::pin(snapshots::accept(context, backup, &task.host, *summary)).await;
        digest = accepted.as_ref().ok().cloned();
        accepted.err()
    } else if let Some(log) = &mut log {
        let last_line = volumes::last_line(context, task.id.clone()).await?;
        log.begin(last_line, clock::now()).err()
    } else if backup.mode == BackupMode::Dump {
        reject_empty_dump(context, backup).await?
    } else {
        None
    };
    Ok(TaskEnd { failure, digest, data_bytes, xattrs, has_stopped, has_open_database, noted_by, log })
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
    // An agent that sends tar cannot back up an empty volume. Whoever asked for the backup sees that it found nothing.
    let has_nothing_to_lose =
        !backup.scheduled && backup.found_nothing() && !backup.volume_had_files(&others);
    if is_repeat || has_nothing_to_lose || backup.is_still_empty(&others) {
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
    match result {
        Ok(()) => {}
        // No retry brings back what a repository has lost.
        Err(failure @ BackupFailure::Incomplete { .. }) => return fail(context, backup, failure).await,
        Err(failure) => return schedule_retry(context, backup, failure).await,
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
    // The file comes last, so that one in a bucket stands for a complete backup.
    if backup.snapshot.is_some() {
        snapshots::upload(context, backup).await?;
    }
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

async fn fail(context: &Context, backup: &BackupRecord, failure: BackupFailure) -> Result<(), ApiError> {
    let give_up = move |stored: &mut BackupRecord| {
        if stored.state != BackupState::Uploading {
            return false;
        }
        stored.state = BackupState::Failed;
        stored.failure = Some(failure.clone());
        stored.file = None;
        stored.finished_at = Some(clock::now());
        true
    };
    match context.store.change_record(&backup.id, None, give_up).await? {
        Some(failed) => after_failure(context, &failed).await,
        None => Ok(()),
    }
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
    if has_succeeded && backup.is_default && backup.is_empty() {
        schedule::look_again(context, backup).await?;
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
