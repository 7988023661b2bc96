//! Routes that cancel and undo restores.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hosting::context::plans::{DryRun, preview, retry_on_conflict};
use hosting::context::scope::require_no_host_access;
use hosting_api::volumes::Restore;
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;

use super::{find_for, restore_view};
use crate::Context;
use crate::volumes::records::RestoreRecord;
use crate::volumes::restore;

/// Cancels a restore. Requires the operator role.
#[utoipa::path(post, path = "/restores/{id}/cancel", operation_id = "cancel_restore", tag = "services",
    params(("id" = String, Path, description = "The restore's ID.")),
    responses((status = OK, description = "The restore, which ends shortly.", body = Restore)))]
pub(super) async fn cancel(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(id): PathParam,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    find_for::<RestoreRecord>(&context, &caller, "restore", &id).await?;
    let (record, plan) =
        restore::cancel(&context, &id, dry_run, caller.entry("restore.cancel", "project")).await?;
    if dry_run {
        return Ok(preview(plan));
    }
    Ok(Json(restore_view(&context, &caller, &record)).into_response())
}

/// Returns services to the data that a restore has replaced. Later writes are kept. Requires the operator role.
#[utoipa::path(post, path = "/restores/{id}/undo", operation_id = "undo_restore", tag = "services",
    params(("id" = String, Path, description = "The restore's ID.")),
    responses((status = CREATED, description = "The restore that undoes it.", body = Restore)))]
pub(super) async fn undo(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(id): PathParam,
) -> Response {
    retry_on_conflict(|| try_undo(&context, &caller, dry_run, &id)).await
}

async fn try_undo(context: &Context, caller: &Caller, dry_run: bool, id: &str) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let undone: RestoreRecord = find_for(context, caller, "restore", id).await?;
    require_no_host_access(&context.store, caller, &undone.project).await?;
    let (record, plan) = restore::undo(context, id, dry_run, caller.entry("restore.undo", "project")).await?;
    if dry_run {
        return Ok(preview(plan));
    }
    Ok((StatusCode::CREATED, Json(restore_view(context, caller, &record))).into_response())
}
