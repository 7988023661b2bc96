//! Previews of pinning and unpinning an agent, and of removing an assignment. Assignment previews are in `targeting`.

use axum::Json;
use axum::extract::State;
use fleet_api::assignments::NewOverride;
use fleet_api::impact::Impact;
use fleet_core::preview::change::Change;
use fleet_model::Slot;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use super::assignments::{find, revision_of};
use super::overrides::require_agent;
use crate::context::Context;

const RESTORES_EXECUTABLE: &str = "Agents under Muster's supervisor return to the executable that they were installed \
    with. Other agents remove the package.";

/// Previews what deleting an assignment with `clear` would delete or stop. Changes nothing.
#[utoipa::path(get, path = "/assignments/{id}/clear-preview", operation_id = "preview_clear", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "What would be deleted or stopped.", body = Impact)))]
pub(super) async fn preview_clear(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<Impact>, ApiError> {
    let plan = context.configs.plan();
    let assignment = find(&plan, &id)?;
    let mut impact = context.preview(&caller, Change::Clear(assignment)).await?;
    if !assignment.slot.is_config() && impact.changed_agents > 0 {
        impact.data_notes.insert(0, format!("Together with the build: {}", impact.summary));
    }
    let is_addon = plan
        .catalogue
        .builds
        .iter()
        .any(|build| build.row.package == assignment.config && build.row.file.addon);
    match assignment.slot {
        Slot::Package(_) if is_addon => "Its agents uninstall the package.".clone_into(&mut impact.summary),
        Slot::Package(_) => RESTORES_EXECUTABLE.clone_into(&mut impact.summary),
        Slot::Telemetry => "Its agents stop sending their own telemetry.".clone_into(&mut impact.summary),
        _ => {}
    }
    Ok(Json(impact))
}

/// Previews what deleting an assignment without `clear` would change. Changes nothing.
#[utoipa::path(get, path = "/assignments/{id}/delete-preview", operation_id = "preview_delete", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "What would change.", body = Impact)))]
pub(super) async fn preview_delete(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<Impact>, ApiError> {
    let plan = context.configs.plan();
    let assignment = find(&plan, &id)?;
    let mut impact = context.preview(&caller, Change::Remove(assignment)).await?;
    if !assignment.slot.is_config() {
        "Its agents follow the next matching rollout, or keep what they have."
            .clone_into(&mut impact.summary);
    }
    Ok(Json(impact))
}

/// Previews what pinning an agent to a revision would delete, stop or withhold. Changes nothing.
#[utoipa::path(post, path = "/agents/{uid}/config/preview", operation_id = "preview_pin", tag = "assignments",
    params(("uid" = String, Path, description = "The agent's instance_uid.")), request_body = NewOverride,
    responses((status = OK, description = "What would be deleted, stopped or withheld.", body = Impact)))]
pub(super) async fn preview_pin(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
    Body(NewOverride { config, revision }): Body<NewOverride>,
) -> Result<Json<Impact>, ApiError> {
    let uid = crate::context::instance_uid(&uid)?;
    require_agent(&context, uid).await?;
    super::revisions::require_config_name(&config)?;
    let (row, _) = revision_of(&context, &caller, &config, revision).await?;
    Ok(Json(context.preview(&caller, Change::Pin(uid, Some(row.id))).await?))
}

/// Previews what unpinning an agent would change. Changes nothing.
#[utoipa::path(get, path = "/agents/{uid}/config/unpin-preview", operation_id = "preview_unpin", tag = "assignments",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "What would change.", body = Impact)))]
pub(super) async fn preview_unpin(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<Impact>, ApiError> {
    let uid = crate::context::instance_uid(&uid)?;
    require_agent(&context, uid).await?;
    Ok(Json(context.preview(&caller, Change::Pin(uid, None)).await?))
}
