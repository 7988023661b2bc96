//! An agent's rendered configuration and the layers that it comes from.

use axum::Json;
use axum::extract::State;
use fleet_api::layers::RenderedConfig;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;

use super::drafts::run_blocking;
use super::overrides::require_agent;
use crate::context::Context;

/// Shows the files that an agent is offered, with the base, layers and variables that they are made of.
#[utoipa::path(get, path = "/agents/{uid}/config/rendered", operation_id = "render_agent_config", tag = "assignments",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "The files, secrets masked.", body = RenderedConfig)))]
pub(super) async fn render_agent_config(
    State(context): State<Context>,
    _: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<RenderedConfig>, ApiError> {
    let uid = crate::context::instance_uid(&uid)?;
    require_agent(&context, uid).await?;
    let Some(agent) = context.configs.stored_agent(uid).await? else {
        let empty = RenderedConfig {
            withheld: Some("the agent is not approved, or does not accept remote configuration".to_owned()),
            ..RenderedConfig::default()
        };
        return Ok(Json(empty));
    };
    let plan = context.configs.plan();
    Ok(Json(run_blocking(move || agent.describe(&plan)).await?))
}
