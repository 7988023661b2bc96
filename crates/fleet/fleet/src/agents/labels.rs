//! Routes for single-agent and bulk label changes. Changes apply to selectors immediately, so affected agents are
//! offered a new configuration.

use axum::Json;
use axum::extract::State;
use fleet_api::impact::{Impact, PlannedEffect};
use fleet_api::labels::{LabelChange, LabelOutcome, Labels};
use fleet_core::preview::change::Change;
use fleet_store::{LabelReport, LabelTarget};
use model::label::{self, InvalidLabel};
use model::{Role, Selector};
use opamp_proto::InstanceUid;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::http::version::{IfMatch, WithEtag};
use store::AuditEntry;

use super::inventory::agent_not_found;
use crate::context::{Context, instance_uid};

/// Maximum number of agents listed in one request. Larger sets need a selector.
const MAX_LISTED_AGENTS: usize = 1000;

/// Shows the labels of an agent.
#[utoipa::path(get, path = "/agents/{uid}/labels", operation_id = "show_labels", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "The labels, with their version as ETag.", body = Labels)))]
pub(super) async fn show(
    State(context): State<Context>,
    _: Caller,
    PathParam(uid): PathParam,
) -> Result<WithEtag<Json<Labels>>, ApiError> {
    let uid = instance_uid(&uid)?;
    let labels = context.store.labels(uid).await?;
    if labels.is_empty() && context.store.agent_binding(uid).await?.is_none() {
        return Err(agent_not_found(uid));
    }
    Ok(WithEtag(label::version(&labels), Json(Labels { labels })))
}

/// Replaces the labels of an agent. Requires the operator role.
#[utoipa::path(put, path = "/agents/{uid}/labels", operation_id = "set_labels", tag = "agents",
    request_body = Labels,
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "The updated labels.", body = Labels)))]
pub(super) async fn replace(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
    IfMatch(versions): IfMatch,
    Body(Labels { labels }): Body<Labels>,
) -> Result<WithEtag<Json<Labels>>, ApiError> {
    caller.require(Role::Operator)?;
    let uid = instance_uid(&uid)?;
    let change = model::LabelChange::replacing(labels.clone()).map_err(|error| invalid("labels", &error))?;
    let entry = caller.entry("label.change", format!("agent/{uid}"));
    let (report, _) = apply_change(&context, &caller, LabelTarget::One(uid, versions), change, entry).await?;
    if report.matched == 0 {
        return Err(agent_not_found(uid));
    }
    Ok(WithEtag(label::version(&labels), Json(Labels { labels })))
}

/// Sets and removes labels of many agents. Requires the operator role.
#[utoipa::path(post, path = "/labels", operation_id = "change_labels", tag = "agents",
    request_body = LabelChange,
    responses((status = OK, description = "The number of agents matched and changed.", body = LabelOutcome)))]
pub(super) async fn change(
    State(context): State<Context>,
    caller: Caller,
    Body(body): Body<LabelChange>,
) -> Result<Json<LabelOutcome>, ApiError> {
    caller.require(Role::Operator)?;
    let details = json!({
        "selector": &body.selector, "agents": &body.agents, "set": &body.set, "remove": &body.remove,
    });
    let (target, change) = parse(body)?;
    let entry = caller.entry("label.change", "agents").with(None, Some(details));
    let (report, effects) = apply_change(&context, &caller, target, change, entry).await?;
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let LabelReport { matched, changed, over_limit: full } = report;
    Ok(Json(LabelOutcome {
        matched: count(matched),
        changed: count(changed.len()),
        full: count(full.len()),
        effects,
    }))
}

/// Previews what a label change would do to the agents' configurations. Changes nothing. Requires the operator role.
#[utoipa::path(post, path = "/labels/preview", operation_id = "preview_labels", tag = "agents",
    request_body = LabelChange, responses((status = OK, description = "What would change.", body = Impact)))]
pub(super) async fn preview(
    State(context): State<Context>,
    caller: Caller,
    Body(body): Body<LabelChange>,
) -> Result<Json<Impact>, ApiError> {
    caller.require(Role::Operator)?;
    let (target, change) = parse(body)?;
    let (_, uids) = resolve(&context, &caller, target, &change).await?;
    Ok(Json(context.preview(&caller, Change::Labels(&uids, &change)).await?))
}

fn parse(body: LabelChange) -> Result<(LabelTarget, model::LabelChange), ApiError> {
    let LabelChange { selector, agents, set, remove } = body;
    let change = model::LabelChange::try_new(set, remove).map_err(|error| invalid("set", &error))?;
    if change.is_empty() {
        return Err(ApiError::unprocessable(Some("set".to_owned()), "specify labels to set or remove"));
    }
    Ok((target(selector, agents)?, change))
}

async fn apply_change(
    context: &Context,
    caller: &Caller,
    target: LabelTarget,
    change: model::LabelChange,
    entry: AuditEntry,
) -> Result<(LabelReport, Vec<PlannedEffect>), ApiError> {
    let (target, uids) = resolve(context, caller, target, &change).await?;
    let planned = context.plan(caller, Change::Labels(&uids, &change)).await?;
    let report = context.configs.label(&context.server, target, change, entry).await?;
    context.hub.changed(report.changed.iter().map(|(uid, _)| *uid));
    Ok((report, context.confirm(caller, planned, None).await?))
}

/// Restricts a target to the caller's scope, and lists its agents. Fails unless the scope permits the change for all of
/// them.
async fn resolve(
    context: &Context,
    caller: &Caller,
    target: LabelTarget,
    change: &model::LabelChange,
) -> Result<(LabelTarget, Vec<InstanceUid>), ApiError> {
    let uids = match &target {
        LabelTarget::Selector(selector) => {
            context.store.target_agents(selector.clone(), caller.scope().cloned(), true).await?
        }
        LabelTarget::Agents(uids) => uids.clone(),
        LabelTarget::One(uid, _) => vec![*uid],
    };
    let Some(scope) = caller.scope() else { return Ok((target, uids)) };
    let (constraints, mut in_scope) =
        (crate::configs::scope::label_constraints(&context.configs, scope).await?, Vec::new());
    for (uid, before) in context.store.labels_of(uids).await? {
        if scope.allows_agent(&before) {
            constraints.check(&before, change.apply(&before).as_ref().unwrap_or(&before))?;
            in_scope.push(uid);
        }
    }
    let is_one = matches!(target, LabelTarget::One(..)) && !in_scope.is_empty();
    Ok((if is_one { target } else { LabelTarget::Agents(in_scope.clone()) }, in_scope))
}

fn target(selector: Option<String>, agents: Option<Vec<String>>) -> Result<LabelTarget, ApiError> {
    let field_error = |field: &str, detail: String| ApiError::unprocessable(Some(field.to_owned()), detail);
    match (selector, agents) {
        (Some(text), None) => {
            let selector =
                Selector::parse(&text).map_err(|error| field_error("selector", error.to_string()))?;
            Ok(LabelTarget::Selector(selector))
        }
        (None, Some(uids)) if uids.len() <= MAX_LISTED_AGENTS => {
            let uids = uids.iter().map(|uid| uid.parse());
            let uids: Result<_, opamp_proto::uid::InvalidUid> = uids.collect();
            uids.map(LabelTarget::Agents).map_err(|error| field_error("agents", error.to_string()))
        }
        (None, Some(_)) => Err(field_error(
            "agents",
            format!("specify at most {MAX_LISTED_AGENTS} agents, or use a selector"),
        )),
        (Some(_), Some(_)) | (None, None) => Err(field_error(
            "selector",
            "specify either a selector (which may be empty) or agents".to_owned(),
        )),
    }
}

fn invalid(field: &str, error: &InvalidLabel) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), error.to_string())
}
