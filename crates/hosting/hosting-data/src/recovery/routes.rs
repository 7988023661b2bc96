//! Routes for the recovery file, the keys of other servers, and the server's own backup.

use std::collections::BTreeSet;

use age::secrecy::ExposeSecret;
use axum::Json;
use axum::extract::State;
use hosting_api::volumes::{BackupList, KeyFile, ServerBackup};
use hosting_store::backups::Filter;
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::Body;
use server_base::routes;
use server_base::{clock, lock};
use utoipa_axum::router::OpenApiRouter;

use super::{RecoveryFile, daily, preparation, save, sender};
use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState};
use crate::volumes::target::{FILE_SAVED, offsite};
use crate::volumes::{IMPORTED_SECRET, KEY_EXPORTED, identities, installation, invalid, notify_changed};

const MAX_IMPORTED_KEYS: usize = 100;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show)).routes(routes!(recovery_file)).routes(routes!(import_key))
}

/// Shows the state of the server's own backups. Requires the admin role.
#[utoipa::path(get, path = "/server-backup", operation_id = "show_server_backup", tag = "services",
    responses((status = OK, description = "Its state.", body = ServerBackup)))]
async fn show(State(context): State<Context>, caller: Caller) -> Result<Json<ServerBackup>, ApiError> {
    caller.require(Role::Admin)?;
    // Read first: once an attempt has ended, its result is stored.
    let attempts = [&context.recovery.attempts, &context.recovery.daily].map(|it| lock(it).clone());
    let own = installation::current(&context).await?;
    let copies = daily::list(&context, &own).await?;
    let target = offsite(&context).await?;
    let taken_at = match &target {
        Some(target) => sender::series(&context, &own, target).await?.taken_at.map(clock::rfc3339),
        None => copies.first().map(|copy| copy.taken_at.clone()),
    };
    Ok(Json(ServerBackup {
        taken_at,
        copies,
        predecessor: own.predecessor().map(str::to_owned),
        installation: Some(own.id),
        target: target.map(|target| target.name),
        pending: attempts.iter().any(|attempts| attempts.asked > attempts.answered),
        error: attempts.into_iter().find_map(|attempts| attempts.error),
        recovery_file_saved: preparation(&context).await?.is_file_saved,
    }))
}

/// Returns the recovery file, and starts a backup of the server. Requires the admin role.
#[utoipa::path(post, path = "/backup-key/recovery-file", operation_id = "export_recovery_file", tag = "services",
    responses((status = OK, description = "The file, with the backup key and, if there is a bucket, its secret key.", body = KeyFile)))]
async fn recovery_file(State(context): State<Context>, caller: Caller) -> Result<Json<KeyFile>, ApiError> {
    caller.require(Role::Admin)?;
    if context.history.is_drill() {
        return Err(ApiError::conflict(
            "this server is a drill, and is not backed up; save the real server's file",
        ));
    }
    let target = offsite(&context).await?.map(|target| target.settings(&context));
    let target = target.transpose().map_err(ApiError::conflict)?;
    let mut imported = identities(&context).await?;
    let file = RecoveryFile { identity: imported.remove(0), imported, target };
    context.store.record_action(caller.entry("backup-key.export", "backup-key/recovery-file")).await?;
    save(&context, KEY_EXPORTED, &true).await?;
    save(&context, FILE_SAVED, &true).await?;
    lock(&context.recovery.attempts).asked += 1;
    context.backups.offsite_changed.notify_one();
    lock(&context.recovery.daily).asked += 1;
    context.recovery.daily_asked.notify_one();
    Ok(Json(KeyFile { text: file.text() }))
}

/// Adds another server's backup key, so that its volume backups can be restored. Requires the admin role.
#[utoipa::path(post, path = "/backup-key/import", operation_id = "import_backup_key", tag = "services", request_body = KeyFile,
    responses((status = OK, description = "The backups that are being verified again.", body = BackupList)))]
async fn import_key(
    State(context): State<Context>,
    caller: Caller,
    Body(file): Body<KeyFile>,
) -> Result<Json<BackupList>, ApiError> {
    caller.require(Role::Admin)?;
    let file = RecoveryFile::parse(&file.text).map_err(|reason| invalid("text", reason))?;
    let _changes = context.backups.changes.lock().await;
    let keys = identities(&context).await?.into_iter().skip(1).chain(file.identities());
    let keys: BTreeSet<_> = keys.map(|key| format!("{}\n", key.to_string().expose_secret())).collect();
    if keys.len() > MAX_IMPORTED_KEYS {
        return Err(invalid("text", format!("a server can import at most {MAX_IMPORTED_KEYS} keys")));
    }
    let sealed = context.sealer.seal(IMPORTED_SECRET, String::from_iter(keys).as_bytes());
    context
        .store
        .put_secret(IMPORTED_SECRET, sealed.map_err(|error| ApiError::internal(&error))?, clock::now())
        .await?;
    context.store.record_action(caller.entry("backup-key.import", "backup-key")).await?;
    let mut items = Vec::new();
    for mut backup in context.store.records::<BackupRecord>(Filter::Project(None)).await? {
        if !may_have_other_key(&backup) {
            continue;
        }
        backup.state = BackupState::Verifying;
        backup.failure = None;
        // A verification that began without the key sees the new time, and does not store its result.
        backup.retry_at = clock::now();
        context.store.put_record(backup.clone(), Vec::new(), None, clock::now()).await?;
        notify_changed(&context, &backup.project);
        items.push(backup.view());
    }
    Ok(Json(BackupList { items }))
}

/// Whether a scan has found a backup that has never been decrypted.
fn may_have_other_key(backup: &BackupRecord) -> bool {
    let is_unread = backup.scanned_size.is_some() && backup.file.is_none();
    is_unread && matches!(backup.state, BackupState::Failed | BackupState::Verifying)
}
