//! /api/v1/rollout-policy: whether rollouts stop for their findings.

use axum::Json;
use axum::extract::State;
use fleet_api::assignments::RolloutPolicy;
use fleet_model::finding::OnFindings;
use model::Role;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::Body;

use crate::context::Context;

/// A migration sets it to `report` in a database that is upgraded.
pub(crate) const SETTING: &str = "on_findings";

pub(super) async fn on_findings(context: &Context) -> Result<OnFindings, ApiError> {
    Ok(context.store.setting(SETTING).await?.as_deref().and_then(OnFindings::of).unwrap_or(OnFindings::Stop))
}

/// Shows whether rollouts stop when they change the data.
#[utoipa::path(get, path = "/rollout-policy", operation_id = "show_rollout_policy", tag = "assignments",
    responses((status = OK, description = "The policy.", body = RolloutPolicy)))]
pub(super) async fn show(State(context): State<Context>, _: Caller) -> Result<Json<RolloutPolicy>, ApiError> {
    Ok(Json(RolloutPolicy { on_findings: on_findings(&context).await?.into() }))
}

/// Sets the policy for the rollouts that start from now on. Requires the admin role.
#[utoipa::path(put, path = "/rollout-policy", operation_id = "set_rollout_policy", tag = "assignments",
    request_body = RolloutPolicy, responses((status = OK, description = "The policy.", body = RolloutPolicy)))]
pub(super) async fn set(
    State(context): State<Context>,
    caller: Caller,
    Body(policy): Body<RolloutPolicy>,
) -> Result<Json<RolloutPolicy>, ApiError> {
    caller.require(Role::Admin)?;
    let invalid =
        || ApiError::unprocessable(Some("on_findings".to_owned()), "on_findings: use stop or report");
    let action = OnFindings::of(&policy.on_findings).ok_or_else(invalid)?;
    let before = json!({ "on_findings": on_findings(&context).await? });
    let entry = caller.entry("rollout-policy.set", "rollout-policy").with(Some(before), Some(json!(policy)));
    context.store.record_action(entry).await?;
    context.store.put_setting(SETTING, action.as_str()).await?;
    Ok(Json(policy))
}
