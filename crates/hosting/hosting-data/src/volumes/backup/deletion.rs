//! Moves backups to the trash, and deletes their files.

use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use hosting_store::trash::{Deletion, Entry, Item, TrashedBackup};
use serde_json::json;
use server_base::blobs::s3::describe;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use super::goes_to_bucket;
use crate::Context;
use crate::volumes::continuous::folder::Folder;
use crate::volumes::records::{BackupRecord, BackupState, RestoreRecord};
use crate::volumes::refusal::BackupRefusal;
use crate::volumes::target::{TargetRecord, remote};
use crate::volumes::writers::{WRITERS, Writers};
use crate::volumes::{installation, load, notify_changed, repository};

pub(super) async fn delete_files(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<(), String> {
    if backup.key.is_empty() {
        return Ok(());
    }
    match tokio::fs::remove_file(context.backups.directory.join(&backup.key)).await {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.to_string()),
        _ => {}
    }
    let detail = |error: ApiError| error.detail().to_owned();
    if backup.stored_size().is_none() {
        return release_unfinished(context, backup).await.map_err(detail);
    }
    if target.is_some() && is_left_to_its_writer(context, backup).await.map_err(detail)? {
        return Ok(());
    }
    if backup.log.is_some() {
        Folder::of(context, backup).await?.delete().await?;
    }
    if let Some(object) = remote(context, target, &backup.key)? {
        object.delete().await.map_err(describe)?;
    }
    // Only now, because a scan would bring back a backup that still has its file.
    repository::prune::release(context, backup).await.map_err(detail)
}

/// Gives up what a backup without a file has added to its repository.
pub(super) async fn release_unfinished(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    if backup.snapshot.is_none() {
        return Ok(());
    }
    // The server from which this one was restored may have finished it.
    if goes_to_bucket(context, backup)
        && backup.installation != Some(installation::current(context).await?.id)
    {
        return Ok(());
    }
    repository::prune::release(context, backup).await
}

/// Whether only the record of a backup in a bucket is deleted, because the server that took it may still count on its file.
async fn is_left_to_its_writer(context: &Context, backup: &BackupRecord) -> Result<bool, ApiError> {
    if context.history.is_drill() {
        return Ok(true);
    }
    let own = installation::current(context).await?;
    let writers: Writers = load(context, WRITERS).await?;
    let writer = backup.installation.as_deref().or(own.predecessor());
    Ok(writer.is_some_and(|id| writers.active(clock::now()).contains(&id)))
}

/// Moves a backup to the trash on request.
pub(crate) async fn delete(
    context: &Context,
    backup: &BackupRecord,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    move_to_trash(context, backup, "deleted", entry).await
}

/// Moves a backup to the trash at the end of its retention.
pub(crate) async fn expire(
    context: &Context,
    backup: &BackupRecord,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    move_to_trash(context, backup, "expired", entry).await
}

/// A backup that has no complete file, or was taken only for a rehearsal, is purged instead.
async fn move_to_trash(
    context: &Context,
    backup: &BackupRecord,
    reason: &str,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let has_complete_file = backup.stored_size().is_some()
        && !matches!(backup.state, BackupState::Running | BackupState::Deleting);
    if !has_complete_file || backup.temporary {
        return purge(context, backup, entry).await;
    }
    let _changes = context.backups.changes.lock().await;
    require_unused(context, backup).await?;
    let trashed = TrashedBackup {
        volume: backup.volume.clone(),
        target: backup.target.clone(),
        size: backup.stored_size(),
        is_local: !goes_to_bucket(context, backup) || backup.state == BackupState::Uploading,
        created_at: backup.started_at(),
    };
    let deletion = Deletion::new(
        &entry.actor.name,
        format!("{reason}; taken at {:.19}Z", clock::rfc3339(trashed.created_at)),
    );
    let trashed = Entry::new(&backup.id, &backup.project, Item::Backup(trashed), deletion, entry.at);
    let entry = entry.with(Some(json!({ "location": backup.location })), None);
    context.store.put_in_trash(trashed, entry).await?;
    notify_changed(context, &backup.project);
    Ok(())
}

/// Cancels a backup if it is running, and schedules its files for deletion, without the trash.
pub(crate) async fn purge(
    context: &Context,
    backup: &BackupRecord,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let _changes = context.backups.changes.lock().await;
    require_unused(context, backup).await?;
    if backup.state == BackupState::Running
        && let Some(task) = &backup.task
    {
        context.store.write_tasks(vec![TaskWrite::Cancel(task.id.clone())], Vec::new(), clock::now()).await?;
    }
    let mark = |stored: &mut BackupRecord| {
        mark_for_purge(stored);
        true
    };
    let entry = entry.with(Some(json!({ "location": backup.location })), None);
    context.store.change_record(&backup.id, Some(entry), mark).await?;
    notify_changed(context, &backup.project);
    Ok(())
}

async fn require_unused(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let others: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(backup.project.clone()))).await?;
    for other in others {
        let is_in_its_log = other.point.as_ref().is_some_and(|point| point.base == backup.id);
        if is_in_its_log && other.is_restorable() {
            return Err(BackupRefusal::NeededByRestorePoint { point: other.id }.into());
        }
    }
    for restore in crate::volumes::files::restore::active(context).await? {
        if restore.backup == backup.id {
            return Err(BackupRefusal::NeededByRestore { restore: restore.id }.into());
        }
    }
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    match restores.iter().find(|restore| restore.reads(&backup.id)) {
        Some(restore) => Err(BackupRefusal::NeededByRestore { restore: restore.id.clone() }.into()),
        None => Ok(()),
    }
}

pub(crate) fn mark_for_purge(backup: &mut BackupRecord) {
    backup.queue_transfer(BackupState::Deleting);
}

/// Exempts a backup from retention, which would otherwise expire one from the trash again.
pub(crate) const fn keep(backup: &mut BackupRecord) {
    backup.scheduled = false;
}
