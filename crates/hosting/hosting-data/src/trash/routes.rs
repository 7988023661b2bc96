//! /api/v1/trash: lists, restores and purges what was deleted.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use host_proto::id::ProjectId;
use hosting::context::plans::{DryRun, preview, retry_on_conflict, with_plan};
use hosting::services::service_json;
use hosting_api::services::{Deployment, Plan};
use hosting_api::trash::{TrashEntry, TrashList};
use hosting_core::services::trash::{self, is_restorable};
use hosting_model::hosting::RiskKind;
use hosting_model::states::TrashKind;
use hosting_store::trash::{Entry, Item};
use model::Role;
use scheduler::trash::is_scratch;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use super::{contents, object, time_left};
use crate::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .merge(with_plan(routes!(restore)))
        .merge(with_plan(routes!(purge)))
}

/// Lists the deleted volumes, backups and projects.
#[utoipa::path(get, path = "/trash", operation_id = "list_trash", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project.")),
    responses((status = OK, description = "The trash.", body = TrashList)))]
async fn list(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<Json<TrashList>, ApiError> {
    let query = query.only(&["project"])?;
    let hosts = service_json::hosts(&context).await?;
    let mut items = Vec::new();
    for entry in context.store.trash().await? {
        let project = &entry.project;
        if !caller.can_access_project(project) {
            continue;
        }
        if query.get("project").is_some_and(|wanted| wanted != project) {
            continue;
        }
        if entry.volume().is_some_and(|volume| is_scratch(project, volume)) {
            continue;
        }
        let (kind, name, location) = match &entry.item {
            Item::Volume(volume) => (
                TrashKind::Volume,
                format!("{project}/{}", volume.spec.name.base),
                Some(service_json::host_name(&hosts, &volume.host_id)),
            ),
            Item::Backup(backup) => {
                (TrashKind::Backup, format!("{project}/{}", backup.volume), Some(backup.target.clone()))
            }
            Item::Project(_) => (TrashKind::Project, project.clone(), None),
        };
        let time_left = time_left(&context, &entry).filter(|_| !entry.is_purging);
        items.push(TrashEntry {
            kind: kind.into(),
            name,
            location,
            size_bytes: entry.backup().and_then(|backup| backup.size),
            deleted_at: clock::rfc3339(entry.deleted_at),
            expires_at: time_left.map(|left| clock::rfc3339(clock::now().after(left))),
            purging: entry.is_purging,
            id: entry.id,
            project: entry.project,
            reason: entry.deletion.reason,
            deleted_by: entry.deletion.by,
        });
    }
    Ok(Json(TrashList {
        items,
        retention_seconds: context.trash_retention.0.map(|retention| retention.as_secs()),
    }))
}

async fn find(context: &Context, caller: &Caller, id: &str) -> Result<Entry, ApiError> {
    let found =
        context.store.trash_entry(id).await?.filter(|entry| caller.can_access_project(&entry.project));
    found.ok_or_else(|| ApiError::not_found(format!("{id:.64} is not in the trash; see muster trash list")))
}

/// Brings back a volume, a backup or a project. Requires the operator role, and admin for a project.
#[utoipa::path(post, path = "/trash/{id}/restore", operation_id = "restore_from_trash", tag = "services",
    params(("id" = String, Path, description = "The ID of the volume, backup or project."),
        ("switch" = Option<bool>, Query,
            description = "If another volume has taken this one's name, restart its services on this one.")),
    responses((status = CREATED, description = "The deployment that starts a project's services.", body = Deployment),
        (status = NO_CONTENT, description = "Restored.")))]
async fn restore(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(id): PathParam,
    query: Parameters,
) -> Result<Response, ApiError> {
    // A project's releases may have host access, domains and hosts that no scope would grant today.
    caller.require(if id.parse::<ProjectId>().is_ok() { Role::Admin } else { Role::Operator })?;
    let switch = query.only(&["switch"])?.parse("switch", "true or false", |text| text.parse().ok())?;
    let request = super::restore::Request { dry_run, switch: switch.unwrap_or(false) };
    let attempt = || async {
        let entry = find(&context, &caller, &id).await?;
        if !is_restorable(&entry) {
            return Err(ApiError::conflict(format!("{id} is being purged, and cannot be restored")));
        }
        super::restore::restore(&context, &caller, &entry, request).await
    };
    Ok(retry_on_conflict(attempt).await)
}

/// Deletes a volume, a backup, or a project with its volumes, for good. Requires the admin role.
#[utoipa::path(delete, path = "/trash/{id}", operation_id = "purge_from_trash", tag = "services",
    params(("id" = String, Path, description = "The ID of the volume, backup or project.")),
    responses((status = NO_CONTENT, description = "It is being deleted.")))]
async fn purge(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(id): PathParam,
) -> Result<Response, ApiError> {
    caller.require(Role::Admin)?;
    let entry = find(&context, &caller, &id).await?;
    if dry_run {
        return Ok(preview(purge_plan(&context, &entry).await?));
    }
    super::purge(&context, &entry, caller.entry("trash.purge", object(&entry))).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn purge_plan(context: &Context, entry: &Entry) -> Result<Plan, ApiError> {
    let all = context.store.trash().await?;
    let hosts = service_json::hosts(context).await?;
    let project = &entry.project;
    let mut destructive = Vec::new();
    let mut lines = Vec::new();
    for part in contents(entry, &all).filter(|part| is_restorable(part)) {
        if let Some(volume) = trash::volume(part) {
            let host = service_json::host_name(&hosts, &volume.placement.host_id);
            let name = format!("the Docker volume {} on {host}", volume.engine_name());
            if volume.is_deletable() {
                let text = format!("deletes {name} with all its data");
                destructive.push(RiskKind::DeletedData.to(&[&volume.engine_name(), &host], text));
            } else {
                lines.push(format!("= {name} is external, and is kept"));
            }
        } else if let Some(backup) = part.backup() {
            let volume = &backup.volume;
            let target = &backup.target;
            let time = clock::rfc3339(backup.created_at);
            destructive.push(RiskKind::FewerBackups.to(
                &[project, volume],
                format!("deletes the backup of {project}/{volume} of {time:.19}Z from {target}"),
            ));
        } else {
            destructive.push(RiskKind::DeletedFiles.to(
                &[project],
                format!(
                    "deletes the releases, files, variables and secrets of the removed project {project}"
                ),
            ));
        }
    }
    let summary =
        format!("Purge {} from the trash. This cannot be undone.", object(entry).replacen('/', " ", 1));
    Ok(Plan { project: project.clone(), ..Plan::new(summary, destructive, lines) })
}
