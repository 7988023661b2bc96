//! Overrides: pins of single agents to a revision, which take precedence over assignments.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use fleet_api::assignments::{NewOverride, Override as OverrideJson};
use fleet_core::preview::change::Change;
use fleet_store::Override;
use model::Role;
use opamp_proto::InstanceUid;
use serde_json::json;
use server_base::clock;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};

use super::assignments::revision_of;
use crate::context::Context;

/// Pins an agent to a revision, overriding assignments. Requires the operator role.
#[utoipa::path(put, path = "/agents/{uid}/config", operation_id = "pin_agent", tag = "assignments",
    params(("uid" = String, Path, description = "The agent's instance_uid.")), request_body = NewOverride,
    responses((status = OK, description = "The agent is pinned.", body = OverrideJson)))]
pub(super) async fn pin(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
    Body(NewOverride { config, revision }): Body<NewOverride>,
) -> Result<Json<OverrideJson>, ApiError> {
    caller.require(Role::Operator)?;
    let uid = crate::context::instance_uid(&uid)?;
    require_agent(&context, uid).await?;
    super::revisions::require_config_name(&config)?;
    let (row, _) = revision_of(&context, &caller, &config, revision).await?;
    let number = row.number;
    let entry = caller.entry("agent.pin", format!("agent/{uid}"));
    let entry = entry.with(None, Some(json!({ "config": config, "revision": number })));
    let pin = Override { uid, revision: row.id, created_by: caller.name(), created_at: clock::now() };
    let (created_by, created_at) = (pin.created_by.clone(), rfc3339(pin.created_at));
    let planned = context.plan(&caller, Change::Pin(uid, Some(row.id))).await?;
    context.configs.pin(&context.server, uid, Some(pin), entry).await?;
    let effects = context.confirm(&caller, planned, None).await?;
    Ok(Json(OverrideJson { config, revision: number, created_by, created_at, effects }))
}

/// Unpins an agent so that it follows assignments again. Requires the operator role.
#[utoipa::path(delete, path = "/agents/{uid}/config", operation_id = "unpin_agent", tag = "assignments",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = NO_CONTENT, description = "The agent follows its assignments again.")))]
pub(super) async fn unpin(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let uid = crate::context::instance_uid(&uid)?;
    let entry = caller.entry("agent.unpin", format!("agent/{uid}"));
    let planned = context.plan(&caller, Change::Pin(uid, None)).await?;
    match context.configs.pin(&context.server, uid, None, entry).await? {
        true => context.confirm(&caller, planned, None).await.map(|_| StatusCode::NO_CONTENT),
        false => Err(ApiError::not_found(format!("agent {uid} is not pinned"))),
    }
}

pub(super) async fn require_agent(context: &Context, uid: InstanceUid) -> Result<(), ApiError> {
    let binding = context.store.agent_binding(uid).await?;
    binding.map(drop).ok_or_else(|| ApiError::not_found(format!("there is no agent {uid}")))
}
