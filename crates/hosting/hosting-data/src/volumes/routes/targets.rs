//! Routes for backup targets and the backup key.

use age::secrecy::ExposeSecret;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting_api::volumes::{
    BackupKey, BackupList, BackupTarget, BackupTargetList, SERVER_TARGET, SetBackupTarget,
};
use hosting_store::backups::{Filter, Record};
use model::{Role, RunningTime};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use super::find;
use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState, ScheduleRecord};
use crate::volumes::target::{FILE_SAVED, OFFSITE, TargetRecord, is_safe_name, offsite_name};
use crate::volumes::target_checks::{change, probe};
use crate::volumes::{self, backup, identity, invalid};

/// Lists backup targets.
#[utoipa::path(get, path = "/backup-targets", operation_id = "list_backup_targets", tag = "services",
    responses((status = OK, description = "The targets.", body = BackupTargetList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<BackupTargetList>, ApiError> {
    let location = backup::target_location(&context, SERVER_TARGET).await?;
    let server = BackupTarget { name: SERVER_TARGET.to_owned(), location, ..BackupTarget::default() };
    let others: Vec<TargetRecord> = context.store.records(Filter::Project(None)).await?;
    let offsite = offsite_name(&context).await?;
    let view = |target: &TargetRecord| BackupTarget {
        offsite: Some(&target.name) == offsite.as_ref(),
        ..target.view()
    };
    // A scoped caller only needs the names, to choose a target.
    let redact = |target: BackupTarget| match caller.scope() {
        Some(_) => BackupTarget { name: target.name, ..BackupTarget::default() },
        None => target,
    };
    Ok(Json(BackupTargetList {
        items: [server].into_iter().chain(others.iter().rev().map(view)).map(redact).collect(),
    }))
}

/// Adds an S3 target or changes its settings, if a test object can be written and read. Requires the admin role.
#[utoipa::path(put, path = "/backup-targets/{name}", operation_id = "set_backup_target", tag = "services",
    request_body = SetBackupTarget, params(("name" = String, Path, description = "The target's name.")),
    responses((status = OK, description = "The target.", body = BackupTarget)))]
pub(super) async fn set(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(request): Body<SetBackupTarget>,
) -> Result<Json<BackupTarget>, ApiError> {
    caller.require(Role::Admin)?;
    if name == SERVER_TARGET || !is_safe_name(&name) {
        return Err(ApiError::parameter(
            "name",
            "a target's name has letters, digits, - _ and ., and is not \"server\"",
        ));
    }
    if context.history.is_drill() {
        return Err(ApiError::conflict(
            "this server is a drill, and writes to no bucket; set the target on the real server",
        ));
    }
    let wanted = request.offsite;
    let mut target = TargetRecord::new(&context, name.clone(), request)?;
    let settings = target.settings(&context).map_err(ApiError::conflict)?;
    match probe::run(&settings).await {
        Ok(facts) => target.keeps_versions = facts.keeps_versions,
        Err(error) => return Err(invalid("location", format!("cannot use {}: {error}", target.location))),
    }
    let changes = context.backups.changes.lock().await;
    let before = context.store.record::<TargetRecord>(&name).await?;
    if let Some(old) = &before {
        if old.location != target.location && !change::corrects_endpoint(old, &target) {
            require_no_backups(&context, &name).await?;
        }
        change::require_same_backups(&context, old, &target).await?;
    }
    let is_unchanged = before.as_ref().is_some_and(|old| old.settings(&context) == target.settings(&context));
    let entry = caller.entry("backup-target.set", format!("backup-target/{name}"));
    let entry = entry.with(
        before.as_ref().map(|old| serde_json::json!(old.view())),
        Some(serde_json::json!(target.view())),
    );
    context.store.put_record(target.clone(), Vec::new(), Some(entry), clock::now()).await?;
    if let Some(old) = &before
        && change::corrects_endpoint(old, &target)
    {
        correct_locations(&context, old, &target).await?;
    }
    retry_transfers(&context, &name).await?;
    drop(changes);
    let current = offsite_name(&context).await?;
    let was_offsite = current.as_ref() == Some(&name);
    let offsite = wanted.unwrap_or(was_offsite || current.is_none());
    // The recovery file has the target's settings, so a change to them outdates it too.
    let is_same_offsite = was_offsite && is_unchanged;
    if offsite && !is_same_offsite {
        set_offsite(&context, Some(&name)).await?;
    } else if was_offsite && !offsite {
        set_offsite(&context, None).await?;
    }
    volumes::scan::scan_or_warn(&context, &name).await;
    Ok(Json(BackupTarget { offsite, ..target.view() }))
}

/// A backup shows its location for a download by hand.
async fn correct_locations(
    context: &Context,
    old: &TargetRecord,
    new: &TargetRecord,
) -> Result<(), ApiError> {
    for backup in context.store.records::<BackupRecord>(Filter::Project(None)).await? {
        if backup.target != new.name {
            continue;
        }
        let location = backup.location.replacen(&old.location, &new.location, 1);
        let correct = move |stored: &mut BackupRecord| {
            stored.location.clone_from(&location);
            true
        };
        context.store.change_record(&backup.id, None, correct).await?;
    }
    Ok(())
}

/// Once a target works again, its transfers need not wait out their backoff.
async fn retry_transfers(context: &Context, target: &str) -> Result<(), ApiError> {
    let waiting: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    for backup in waiting.iter().filter(|backup| backup.target == target) {
        let retry = |stored: &mut BackupRecord| {
            let was_delayed = stored.retry_at != RunningTime::default();
            stored.retry_at = RunningTime::default();
            was_delayed
        };
        context.store.change_record(&backup.id, None, retry).await?;
    }
    Ok(())
}

async fn set_offsite(context: &Context, name: Option<&str>) -> Result<(), ApiError> {
    context.store.put_setting(FILE_SAVED, "false").await?;
    context.store.put_setting(OFFSITE, name.unwrap_or_default()).await?;
    for project in context.store.projects().await? {
        volumes::declared::mirror(context, &project.name).await?;
        volumes::notify_changed(context, &project.name);
    }
    context.backups.offsite_changed.notify_one();
    Ok(())
}

/// Compares a target's files with the list of backups, and verifies those that differ. Requires the operator role.
#[utoipa::path(post, path = "/backup-targets/{name}/scan", operation_id = "scan_backup_target", tag = "services",
    params(("name" = String, Path, description = "The target's name.")),
    responses((status = OK, description = "The backups that are being verified.", body = BackupList)))]
pub(super) async fn scan(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<BackupList>, ApiError> {
    caller.require(Role::Operator)?;
    if name != SERVER_TARGET {
        find::<TargetRecord>(&context, "backup target", &name).await?;
    }
    let started = volumes::scan::scan(&context, &name).await?;
    context.store.record_action(caller.entry("backup-target.scan", format!("backup-target/{name}"))).await?;
    Ok(Json(BackupList { items: started.iter().map(BackupRecord::view).collect() }))
}

/// Removes a target that no backup or schedule uses. Requires the admin role.
#[utoipa::path(delete, path = "/backup-targets/{name}", operation_id = "delete_backup_target", tag = "services",
    params(("name" = String, Path, description = "The target's name.")),
    responses((status = NO_CONTENT, description = "Removed.")))]
pub(super) async fn delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    if name == SERVER_TARGET {
        return Err(ApiError::conflict("the target \"server\" is built in"));
    }
    let changes = context.backups.changes.lock().await;
    find::<TargetRecord>(&context, "backup target", &name).await?;
    require_no_backups(&context, &name).await?;
    let mut schedules: Vec<ScheduleRecord> = context.store.records(Filter::Project(None)).await?;
    // A default schedule returns to the server's disk.
    schedules.retain(|schedule| !schedule.is_default);
    if let Some(schedule) = schedules.iter().find(|schedule| schedule.options.target.as_ref() == Some(&name))
    {
        return Err(ApiError::conflict(format!(
            "the schedule of {} uses {name}; change or remove it first",
            schedule.id()
        )));
    }
    let entry = caller.entry("backup-target.delete", format!("backup-target/{name}"));
    context.store.delete_record::<TargetRecord>(&name, Some(entry)).await?;
    drop(changes);
    if offsite_name(&context).await? == Some(name) {
        set_offsite(&context, None).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn require_no_backups(context: &Context, name: &str) -> Result<(), ApiError> {
    let trash = context.store.trash().await?;
    if let Some(entry) = trash.iter().find(|entry| entry.backup().is_some_and(|backup| backup.target == name))
    {
        let text = format!(
            "{name} holds backups that are in the trash; purge them first: muster trash purge {}",
            entry.id
        );
        return Err(ApiError::conflict(text));
    }
    let backups: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
    for backup in backups.iter().filter(|backup| backup.target == name) {
        let may_become_restorable = matches!(backup.state, BackupState::Running | BackupState::Verifying);
        if backup.is_restorable() || may_become_restorable {
            let text = format!("{name} holds backups, such as {}; delete them first", backup.id);
            return Err(ApiError::conflict(text));
        }
    }
    Ok(())
}

/// Returns the age identity that decrypts all volume backups. Requires the admin role.
#[utoipa::path(post, path = "/backup-key/export", operation_id = "export_backup_key", tag = "services",
    responses((status = OK, description = "The key.", body = BackupKey)))]
pub(super) async fn export_key(
    State(context): State<Context>,
    caller: Caller,
) -> Result<Json<BackupKey>, ApiError> {
    caller.require(Role::Admin)?;
    let identity = identity(&context).await?;
    context.store.record_action(caller.entry("backup-key.export", "backup-key")).await?;
    context.store.put_setting(crate::volumes::KEY_EXPORTED, "true").await?;
    Ok(Json(BackupKey {
        recipient: identity.to_public().to_string(),
        identity: identity.to_string().expose_secret().to_owned(),
    }))
}
