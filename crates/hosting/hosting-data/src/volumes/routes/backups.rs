//! Routes for backups, their schedules, and restores.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use host_proto::id::DataSetId;
use hosting::context::plans::{DryRun, preview};
use hosting::context::scope::{may_place, require_no_host_access, require_project};
use hosting_api::volumes::{
    Backup, BackupList, BackupSchedule, NewBackup, NewRestore, Restore, RestoreList, SetBackupSchedule,
    StartedRestore,
};
use hosting_store::backups::Filter;
use model::Role;
use scheduler::storage::directories::with_directories;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};

use super::{backup_view, find, find_for, restore_view};
use crate::Context;
use crate::volumes::records::{BackupRecord, RestoreRecord, ScheduleRecord};
use crate::volumes::{self, backup, declared, lines, notify_changed, schedule};

fn project_filter(query: &Parameters) -> Filter {
    Filter::Project(query.get("project").map(str::to_owned))
}

/// Lists backups of volumes.
#[utoipa::path(get, path = "/backups", operation_id = "list_backups", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project."),
        ("volume" = Option<String>, Query, description = "Filter by volume name.")),
    responses((status = OK, description = "The backups.", body = BackupList)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<Json<BackupList>, ApiError> {
    let query = query.only(&["project", "volume"])?;
    let mut backups: Vec<BackupRecord> = context.store.records(project_filter(&query)).await?;
    backups.retain(|backup| {
        caller.can_access_project(&backup.project)
            && !backup.is_import
            && !hosting_model::hosting::copy::is_copy(&backup.project)
            && query.get("volume").is_none_or(|name| backup.volume == name)
    });
    Ok(Json(BackupList { items: views_with_lines(&context, &caller, &backups).await? }))
}

/// Compares each backup with the data in use, and marks the latest of each volume.
async fn views_with_lines(
    context: &Context,
    caller: &Caller,
    backups: &[BackupRecord],
) -> Result<Vec<Backup>, ApiError> {
    let mut by_volume = BTreeMap::<_, Vec<_>>::new();
    for backup in backups {
        by_volume.entry((&backup.project, &backup.volume)).or_default().push(backup);
    }
    let mut views = BTreeMap::new();
    for ((project, volume), own) in by_volume {
        let data_set = data_set_in_use(context, project, volume).await?;
        let choices = lines::choices(own.iter().copied(), data_set.as_ref());
        for backup in own {
            let line = lines::relation(backup, data_set.as_ref());
            let latest = Some(choices.iter().any(|choice| choice.id == backup.id));
            views.insert(&backup.id, Backup { line, latest, ..backup_view(caller, backup) });
        }
    }
    Ok(backups.iter().filter_map(|backup| views.remove(&backup.id)).collect())
}

async fn data_set_in_use(
    context: &Context,
    project: &str,
    volume: &str,
) -> Result<Option<DataSetId>, ApiError> {
    let snapshot = context.store.project(project).await?;
    Ok(snapshot.and_then(|snapshot| lines::data_set_of(&with_directories(&snapshot), volume)))
}

/// Starts a backup of a volume. Requires the operator role.
#[utoipa::path(post, path = "/backups", operation_id = "start_backup", tag = "services", request_body = NewBackup,
    responses((status = CREATED, description = "The running backup.", body = Backup)))]
pub(super) async fn start(
    State(context): State<Context>,
    caller: Caller,
    Body(request): Body<NewBackup>,
) -> Result<(StatusCode, Json<Backup>), ApiError> {
    caller.require(Role::Operator)?;
    require_no_host_access(&context.store, &caller, &request.project).await?;
    // A schedule that was just deployed then counts this backup as its first.
    declared::mirror(&context, &request.project).await?;
    let entry = caller.entry("backup.start", "volume");
    let need = backup::Need::Named(request.options);
    let backup =
        backup::start(&context, &request.project, &request.volume, need, entry, backup::Trigger::Request)
            .await?;
    Ok((StatusCode::CREATED, Json(backup_view(&caller, &backup))))
}

/// Shows a backup.
#[utoipa::path(get, path = "/backups/{id}", operation_id = "show_backup", tag = "services",
    params(("id" = String, Path, description = "The backup's ID.")),
    responses((status = OK, description = "The backup.", body = Backup)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<Backup>, ApiError> {
    let backup: BackupRecord = find_for(&context, &caller, "backup", &id).await?;
    let data_set = data_set_in_use(&context, &backup.project, &backup.volume).await?;
    Ok(Json(Backup { line: lines::relation(&backup, data_set.as_ref()), ..backup_view(&caller, &backup) }))
}

/// Moves a backup to the trash, or cancels a running one. Requires the admin role.
#[utoipa::path(delete, path = "/backups/{id}", operation_id = "delete_backup", tag = "services",
    params(("id" = String, Path, description = "The backup's ID.")),
    responses((status = NO_CONTENT, description = "It is in the trash, or cancelled.")))]
pub(super) async fn delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Admin)?;
    let found = find(&context, "backup", &id).await?;
    backup::delete(&context, &found, caller.entry("backup.delete", format!("backup/{id}"))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Sets a volume's backup schedule. Requires the operator role.
#[utoipa::path(put, path = "/backup-schedules", operation_id = "set_backup_schedule", tag = "services",
    request_body = SetBackupSchedule,
    responses((status = OK, description = "The schedule.", body = BackupSchedule)))]
pub(super) async fn set_schedule(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    Body(request): Body<SetBackupSchedule>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    require_no_host_access(&context.store, &caller, &request.project).await?;
    let entry = caller.entry("backup-schedule.set", format!("volume/{}/{}", request.project, request.volume));
    let _changes = context.backups.changes.lock().await;
    let planned = schedule::change::plan(&context, request).await?;
    if dry_run {
        return Ok(preview(planned.plan));
    }
    Ok(Json(planned.save(&context, entry).await?).into_response())
}

/// Removes a volume's backup schedule. Its backups are kept. Requires the operator role.
#[utoipa::path(delete, path = "/backup-schedules", operation_id = "delete_backup_schedule", tag = "services",
    params(("project" = String, Query, description = "The project."),
        ("volume" = String, Query, description = "The volume's name.")),
    responses((status = NO_CONTENT, description = "Removed.")))]
pub(super) async fn delete_schedule(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let query = query.only(&["project", "volume"])?;
    let project = query.get("project").unwrap_or_default();
    let volume = query.get("volume").unwrap_or_default();
    let id = format!("{project}/{volume}");
    if let Some(snapshot) = context.store.project(project).await? {
        let schedule = declared::schedule_of(&context, &snapshot, volume).await?;
        if schedule.as_ref().is_some_and(|schedule| schedule.is_default) {
            return Err(ApiError::conflict(format!(
                "{id} is backed up by default; to end that, set x-muster.backup of its service to false, and deploy"
            )));
        }
        if let Some(service) = schedule.and_then(|schedule| schedule.declared_by) {
            return Err(ApiError::conflict(format!(
                "the schedule of {id} is declared in x-muster.backup of {service}; remove it there, and deploy"
            )));
        }
    }
    let entry = caller.entry("backup-schedule.delete", format!("volume/{id}"));
    if !context.store.delete_record::<ScheduleRecord>(&id, Some(entry)).await? {
        return Err(ApiError::not_found(format!("volume {id:?} has no backup schedule")));
    }
    declared::mirror(&context, project).await?;
    notify_changed(&context, project);
    Ok(StatusCode::NO_CONTENT)
}

/// Lists restores.
#[utoipa::path(get, path = "/restores", operation_id = "list_restores", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project.")),
    responses((status = OK, description = "The restores.", body = RestoreList)))]
pub(super) async fn restores(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<Json<RestoreList>, ApiError> {
    let mut restores: Vec<RestoreRecord> =
        context.store.records(project_filter(&query.only(&["project"])?)).await?;
    restores.retain(|restore| caller.can_access_project(&restore.project));
    let items = restores.iter().map(|restore| restore_view(&context, &caller, restore)).collect();
    Ok(Json(RestoreList { items }))
}

/// Restores backups into new volumes and switches their services to them. Requires the operator role.
#[utoipa::path(post, path = "/restores", operation_id = "start_restore", tag = "services", request_body = NewRestore,
    responses((status = CREATED, description = "The running restore, or the plan of a dry run.", body = StartedRestore)))]
pub(super) async fn restore(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    Body(mut request): Body<NewRestore>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    if caller.scope().is_some() {
        check_restore(&context, &caller, &request).await?;
    }
    if let Some(command) = &request.restore_command {
        backup::check_command("restore_command", command)?;
    }
    request.dry_run |= dry_run;
    let (restore, plan) =
        volumes::restore::start(&context, request, caller.entry("restore.start", "project")).await?;
    if dry_run {
        return Ok(preview(plan));
    }
    let project = volumes::project(&context, &restore.project).await?.project;
    let lock = hosting::services::kinds::lock_json(&context, &caller, &project);
    Ok((StatusCode::CREATED, Json(StartedRestore { restore: restore.view(), lock })).into_response())
}

/// Refuses a restore that reads or writes outside the caller's scope.
async fn check_restore(context: &Context, caller: &Caller, request: &NewRestore) -> Result<(), ApiError> {
    if let Some(origin) = &request.all_of {
        require_project(caller, origin)?;
        require_no_host_access(&context.store, caller, request.project.as_ref().unwrap_or(origin)).await?;
    }
    for id in &request.backups {
        let backup: BackupRecord = find_for(context, caller, "backup", id).await?;
        require_no_host_access(&context.store, caller, request.project.as_ref().unwrap_or(&backup.project))
            .await?;
    }
    if let Some(name) = &request.host
        && !context.store.host(name).await?.is_some_and(|host| may_place(caller, &host))
    {
        return Err(ApiError::not_found(format!("there is no host {name:.64} in your scope")));
    }
    Ok(())
}

/// Shows a restore.
#[utoipa::path(get, path = "/restores/{id}", operation_id = "show_restore", tag = "services",
    params(("id" = String, Path, description = "The restore's ID.")),
    responses((status = OK, description = "The restore.", body = Restore)))]
pub(super) async fn show_restore(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<Restore>, ApiError> {
    Ok(Json(restore_view(&context, &caller, &find_for(&context, &caller, "restore", &id).await?)))
}
