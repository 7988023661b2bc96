//! /api/v1/agents/{uid}/timeline and /messages: an agent's event history and live message capture.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use fleet_api::history::{Messages, Timeline};
use model::Role;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;

use super::inventory::agent_not_found;
use crate::context::{Context, instance_uid};

/// Shows an agent's event timeline, newest first.
#[utoipa::path(get, path = "/agents/{uid}/timeline", operation_id = "show_timeline", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "The recorded timeline events.", body = Timeline)))]
pub(super) async fn timeline(
    State(context): State<Context>,
    _: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<Timeline>, ApiError> {
    let uid = instance_uid(&uid)?;
    context.fleet.timeline(uid).await?.map(Json).ok_or_else(|| agent_not_found(uid))
}

/// Shows an agent's recent messages in both directions. Requires the operator role. Messages are captured
/// only while being polled, so the first response is empty.
#[utoipa::path(get, path = "/agents/{uid}/messages", operation_id = "show_messages", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "The messages captured since watching started.", body = Messages)))]
pub(super) async fn messages(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<Messages>, ApiError> {
    caller.require(Role::Operator)?;
    let uid = instance_uid(&uid)?;
    if context.store.agent_binding(uid).await?.is_none() {
        return Err(agent_not_found(uid));
    }
    let capture = context.server.handler().captures.poll(uid, clock::now());
    let wait = Duration::from_secs(60);
    let capture =
        capture.ok_or_else(|| ApiError::unavailable("too many agents are being watched at once", wait))?;
    Ok(Json(super::messages::messages(capture, &context.configs.plan().secrets.scrubber)))
}
