//! Follows a backup: running on a host, and uploading until it is verified at the target (H56, H57).

use host_proto::task::Outcome;
use hosting_api::volumes::{BackupMode, SERVER_TARGET};
use hosting_model::dump;
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use model::alert::event::Event;
use scheduler::Presence;
use server_base::blobs::location::BlobLocation;
use server_base::blobs::s3::describe;
use server_base::clock;
use server_base::http::problem::ApiError;

use super::deletion::delete_files;
use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState};
use crate::volumes::target::{TargetRecord, remote};
use crate::volumes::{notify_changed, scan, schedule, transfer};

/// A dump of this size has content. An empty tar archive has 10 KiB.
const MAX_EMPTY_DUMP_BYTES: u64 = 16 << 10;
const RETRY: backoff::Exponential = backoff::Exponential::seconds(5, 15 * 60);

/// Advances a running backup once its host has reported.
pub(crate) async fn await_host(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let Some((task, host)) = &backup.task else { return Ok(()) };
    let outcome = match crate::volumes::outcome(context, task).await? {
        Some(outcome) => outcome,
        None if backup.file.is_none() && context.services.live.presence(host) == Presence::Offline => {
            context
                .store
                .write_tasks(vec![TaskWrite::Cancel(task.clone())], Vec::new(), clock::now())
                .await?;
            Outcome::failed(format!("host {} went offline", backup.host))
        }
        None => return Ok(()),
    };
    let (digest, xattrs, failure) =
        (outcome.digest.clone(), outcome.xattrs, crate::volumes::failure(outcome));
    let mut log = backup.log.clone();
    let failure = match failure {
        None if let Some(log) = &mut log => {
            log.begin(crate::volumes::last_line(context, task.clone()).await?, clock::now()).err()
        }
        None if backup.mode == BackupMode::Dump => reject_empty_dump(context, backup).await?,
        failure => failure,
    };
    let finish = move |it: &mut BackupRecord| {
        let was_running = it.state == BackupState::Running;
        let received = it.file.as_ref().is_some_and(|it| Some(&it.content_digest) == digest.as_ref());
        it.error = failure
            .clone()
            .or_else(|| (!received).then(|| "the server did not receive what the host sent".into()));
        it.state = BackupState::Uploading;
        it.xattrs = xattrs;
        it.log.clone_from(&log);
        if it.error.is_some() {
            it.state = BackupState::Failed;
            it.file = None;
            it.finished_at = Some(clock::now().0);
        }
        was_running
    };
    let changes = context.backups.changes.lock().await;
    let Some(backup) = context.store.change_record(&backup.id, None, finish).await? else { return Ok(()) };
    drop(changes);
    if backup.state == BackupState::Failed {
        let _ = tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await;
        report_failure(context, &backup).await?;
    }
    notify_changed(context, &backup.project);
    Ok(())
}

/// Returns why a dump whose command succeeded is no backup. A compressor writes a header even without input.
async fn reject_empty_dump(context: &Context, backup: &BackupRecord) -> Result<Option<String>, ApiError> {
    let (path, identity) =
        (context.backups.directory.join(&backup.key), crate::volumes::identity(context).await?);
    let start =
        server_base::tasks::blocking(move || transfer::read_start(&path, &[identity], MAX_EMPTY_DUMP_BYTES));
    Ok(match start.await.map_err(|error| ApiError::internal(&error))? {
        Ok(start) if start.len() as u64 == MAX_EMPTY_DUMP_BYTES || !dump::is_empty(&start) => None,
        Ok(_) => Some("the dump is empty; check the dump command with muster exec".to_owned()),
        Err(error) => Some(format!("cannot read the dump that the host sent: {error}")),
    })
}

pub(crate) async fn report_failure(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    if backup.temporary {
        return Ok(());
    }
    let BackupRecord { project, volume, id, error, .. } = backup;
    let others: Vec<BackupRecord> = context.store.records(Filter::Project(Some(project.clone()))).await?;
    if backup.is_still_empty(&others) {
        return schedule::apply_retention(context, backup).await;
    }
    let reason = error.as_deref().unwrap_or_default();
    let event = Event::backup_failed(id, project, volume, reason);
    tracing::warn!(backup = id, "{}", event.text);
    context.store.raise_event(event, clock::now()).await?;
    schedule::apply_retention(context, backup).await
}

/// Uploads, verifies or deletes a backup's file. After a failure it is tried again, with backoff.
pub(crate) async fn transfer(context: Context, backup: BackupRecord) {
    let attempt = async {
        let target = context.store.record::<TargetRecord>(&backup.target).await?;
        let result = match backup.state {
            BackupState::Deleting => delete_files(&context, &backup, target).await,
            BackupState::Verifying => scan::verify(&context, &backup, target).await,
            _ => upload(&context, &backup, target).await,
        };
        match result {
            Ok(()) if backup.state == BackupState::Deleting => {
                Ok(context.store.delete_record::<BackupRecord>(&backup.id, None).await.map(drop)?)
            }
            Ok(()) if backup.state == BackupState::Verifying => Ok(()),
            Ok(()) => succeed(&context, &backup).await,
            Err(error) => schedule_retry(&context, &backup, error).await,
        }
    };
    if let Err(error) = attempt.await {
        tracing::warn!(backup = backup.id, "cannot update a backup: {}", error.detail());
        tokio::time::sleep(RETRY.delay(0)).await;
    }
    notify_changed(&context, &backup.project);
}

async fn upload(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<(), String> {
    let file = backup.file.as_ref().ok_or("it has no file")?;
    let stored = match remote(context, target, &backup.key)? {
        None => transfer::read_local(context, backup).await.map_err(describe),
        Some(object) => {
            let written = object.write(&context.backups.directory.join(&backup.key)).await;
            written.map_err(|error| format!("cannot upload to {}: {error}", backup.target))?;
            object.read(None).await.map_err(describe)
        }
    };
    let verified = async { transfer::verify(stored?, file).await }.await;
    verified.map_err(|error| format!("cannot verify the copy at {}: {error}", backup.target))
}

async fn succeed(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let finish = |it: &mut BackupRecord| {
        let was_uploading = it.state == BackupState::Uploading;
        it.state = BackupState::Succeeded;
        it.error = None;
        it.finished_at = Some(clock::now().0);
        was_uploading
    };
    let is_uploaded = backup.target != SERVER_TARGET
        || matches!(context.blobs.backend().location(), BlobLocation::S3 { .. });
    if context.store.change_record(&backup.id, None, finish).await?.is_some() && is_uploaded {
        let _ = tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await;
    }
    schedule::apply_retention(context, backup).await
}

async fn schedule_retry(context: &Context, backup: &BackupRecord, error: String) -> Result<(), ApiError> {
    let state = backup.state;
    let record_failure = move |it: &mut BackupRecord| {
        it.retry_at = clock::now().after(RETRY.delay(it.failures)).0;
        it.error = Some(error.clone());
        it.failures = it.failures.saturating_add(1);
        it.state == state
    };
    match context.store.change_record(&backup.id, None, record_failure).await? {
        Some(backup) if backup.failures == 1 && state == BackupState::Uploading => {
            report_failure(context, &backup).await
        }
        _ => Ok(()),
    }
}
