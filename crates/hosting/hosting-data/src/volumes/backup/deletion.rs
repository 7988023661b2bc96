//! Moves backups to the trash, and deletes their files.

use hosting_api::volumes::SERVER_TARGET;
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use hosting_store::trash::{Deletion, Entry, Item, TrashedBackup};
use serde_json::json;
use server_base::blobs::location::BlobLocation;
use server_base::blobs::s3::describe;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use crate::Context;
use crate::volumes::continuous::folder::Folder;
use crate::volumes::notify_changed;
use crate::volumes::records::{BackupRecord, BackupState, RestoreRecord};
use crate::volumes::target::{TargetRecord, remote};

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
    if backup.file.is_none() && backup.scanned_size.is_none() {
        return Ok(());
    }
    if backup.log.is_some() {
        Folder::of(context, backup).await?.delete().await?;
    }
    match remote(context, target, &backup.key)? {
        Some(object) => object.delete().await.map_err(describe),
        None => Ok(()),
    }
}

/// Moves a backup to the trash. One that has no file, or was taken only for a rehearsal, is purged.
pub(crate) async fn delete(
    context: &Context,
    backup: &BackupRecord,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let has_file = backup.file.is_some() || backup.scanned_size.is_some();
    if !has_file || backup.temporary || matches!(backup.state, BackupState::Running | BackupState::Deleting) {
        return purge(context, backup, entry).await;
    }
    let _changes = context.backups.changes.lock().await;
    require_unused(context, backup).await?;
    let is_in_bucket = backup.target != SERVER_TARGET
        || matches!(context.blobs.backend().location(), BlobLocation::S3 { .. });
    let trashed = TrashedBackup {
        volume: backup.volume.clone(),
        target: backup.target.clone(),
        size: backup.file.as_ref().map(|it| it.size).or(backup.scanned_size),
        is_local: !is_in_bucket || backup.state == BackupState::Uploading,
        created_at: backup.started_at(),
    };
    let reason = if entry.action == "backup.delete" { "deleted" } else { "expired" };
    let deletion = Deletion::new(
        &entry.actor.name,
        format!("{reason}; taken at {:.19}Z", clock::rfc3339(trashed.created_at)),
    );
    let trashed = Entry::new(&backup.id, &backup.project, Item::Backup(trashed), deletion, entry.at);
    context
        .store
        .put_in_trash(trashed, entry.with(Some(json!({ "location": backup.location })), None))
        .await?;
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
    if let Some((task, _)) = backup.task.as_ref().filter(|_| backup.state == BackupState::Running) {
        context.store.write_tasks(vec![TaskWrite::Cancel(task.clone())], Vec::new(), clock::now()).await?;
    }
    let mark = |it: &mut BackupRecord| {
        mark_for_purge(it);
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
    if let Some(point) =
        others.iter().find(|it| it.is_restorable() && it.point.as_ref().is_some_and(|it| it.0 == backup.id))
    {
        return Err(ApiError::conflict(format!(
            "restore point {} needs this backup; remove that first",
            point.id
        )));
    }
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    match restores.iter().find(|it| it.reads(&backup.id)) {
        Some(restore) => Err(ApiError::conflict(format!("restore {} is using this backup", restore.id))),
        None => Ok(()),
    }
}

pub(crate) fn mark_for_purge(backup: &mut BackupRecord) {
    backup.state = BackupState::Deleting;
    backup.error = None;
    backup.failures = 0;
    backup.retry_at = 0;
}

/// Exempts a backup from retention, which would otherwise expire one from the trash again.
pub(crate) const fn keep(backup: &mut BackupRecord) {
    backup.scheduled = false;
}
