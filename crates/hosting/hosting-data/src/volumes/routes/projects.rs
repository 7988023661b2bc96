//! Routes for the backups of whole projects, and for their timelines.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hosting::context::plans::{DryRun, preview};
use hosting::context::scope::require_no_host_access;
use hosting_api::project_backups::{NewProjectBackup, ProjectBackup, ProjectBackupVolume, ProjectPointList};
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};

use super::{backup_view, hide_addresses, load_projects};
use crate::Context;
use crate::volumes::points::runs::{self, PartState, Run};
use crate::volumes::records::{BackupRecord, BackupState};
use crate::volumes::{self, points};

/// Backs up all of a project's data: the databases first, and then the files. Requires the operator role.
#[utoipa::path(post, path = "/project-backups", operation_id = "start_project_backup", tag = "services",
    request_body = NewProjectBackup,
    responses((status = CREATED, description = "The running backup.", body = ProjectBackup)))]
pub(super) async fn start(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    Body(request): Body<NewProjectBackup>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    require_no_host_access(&context.store, &caller, &request.project).await?;
    let entry = caller.entry("backup.start", "volume");
    let (run, plan) = runs::plan(&context, request, entry.actor.name.clone()).await?;
    if dry_run {
        return Ok(preview(plan));
    }
    let run = runs::start(&context, run, entry).await?;
    Ok((StatusCode::CREATED, Json(view(&context, &caller, run).await?)).into_response())
}

/// Shows one of the latest backups of whole projects.
#[utoipa::path(get, path = "/project-backups/{id}", operation_id = "show_project_backup", tag = "services",
    params(("id" = String, Path, description = "Its ID.")),
    responses((status = OK, description = "The backup.", body = ProjectBackup)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<ProjectBackup>, ApiError> {
    let run = runs::find(&context, &id).await?.filter(|run| caller.can_access_project(&run.project));
    let run = run.ok_or_else(|| ApiError::not_found(format!("project backup {id:?} not found")))?;
    Ok(Json(view(&context, &caller, run).await?))
}

async fn view(context: &Context, caller: &Caller, run: Run) -> Result<ProjectBackup, ApiError> {
    let mut volumes = Vec::new();
    let mut finished = true;
    for part in run.parts {
        let mut shown = ProjectBackupVolume { volume: part.volume, backup: None, error: None };
        match part.state {
            PartState::Waiting => finished = false,
            PartState::Refused(reason) => shown.error = Some(reason),
            PartState::Started(id) => match context.store.record::<BackupRecord>(&id).await? {
                Some(backup) if backup.state != BackupState::Deleting => {
                    let own = backup_view(caller, &backup);
                    let is_under_way = matches!(backup.state, BackupState::Running | BackupState::Uploading);
                    finished &= !is_under_way || backup.failure.is_some();
                    shown.error = own.error.clone().filter(|_| backup.state != BackupState::Succeeded);
                    shown.backup = Some(own);
                }
                _ => shown.error = Some("its backup was deleted".to_owned()),
            },
        }
        hide_addresses(caller, &mut shown.error);
        volumes.push(shown);
    }
    Ok(ProjectBackup { id: run.id, project: run.project, volumes, finished })
}

/// Lists the points in time that whole projects can return to.
#[utoipa::path(get, path = "/restore-points", operation_id = "list_restore_points", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project.")),
    responses((status = OK, description = "The points.", body = ProjectPointList)))]
pub(super) async fn timeline(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<Json<ProjectPointList>, ApiError> {
    let mut projects = match query.only(&["project"])?.get("project") {
        Some(name) => vec![volumes::project(&context, name).await?],
        None => load_projects(&context).await?,
    };
    projects
        .retain(|snapshot| caller.can_access_project(&snapshot.project.name) && !snapshot.project.is_copy());
    let mut items = Vec::new();
    for snapshot in &projects {
        items.extend(points::timeline(&context, snapshot).await?);
    }
    Ok(Json(ProjectPointList { items }))
}
