//! Previews of pinning an agent and of clearing an assignment. Assignment previews are in `targeting`.

use axum::Json;
use axum::extract::State;
use fleet_api::assignments::NewOverride;
use fleet_api::impact::Impact;
use fleet_core::preview::impact::Planned;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use super::assignments::{find, revision_of};
use super::overrides::require_agent;
use crate::context::Context;

/// Maximum number of stopped Collectors listed.
const MAX_LISTED: u32 = 100;

/// Previews what deleting an assignment with `clear` would delete or stop. Changes nothing.
#[utoipa::path(get, path = "/assignments/{id}/clear-preview", operation_id = "preview_clear", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "What would be deleted or stopped.", body = Impact)))]
pub(super) async fn preview_clear(
    State(context): State<Context>,
    _: Caller,
    PathParam(id): PathParam,
) -> Result<Json<Impact>, ApiError> {
    let plan = context.configs.plan();
    Ok(Json(context.configs.clear_impact(find(&plan, &id)?, MAX_LISTED).await?))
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
    Ok(Json(context.configs.impact(Planned::Pin(uid), &row, MAX_LISTED).await?.0))
}
