//! /api/v1/agents: the inventory.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use fleet_api::agents::{
    AgentDetail, AgentPage, AgentQuery as AgentParameters, AttributeKeyQuery, AttributeKeys, ForgetAgents,
    ForgottenAgents,
};
use fleet_model::ConfigState;
use fleet_model::condition::ConditionFilter;
use fleet_store::{AgentQuery, AgentSort, ForgetOutcome, HealthFilter, SortKey};
use model::{Role, Selector};
use opamp_proto::InstanceUid;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};

use crate::agent_conditions;
use crate::context::{Context, instance_uid};

const PARAMETERS: [&str; 11] = [
    "selector",
    "q",
    "state",
    "health",
    "condition",
    "config_state",
    "config",
    "replaced",
    "sort",
    "limit",
    "cursor",
];
/// Maximum length of a selector or search text, checked before parsing.
const MAX_TEXT: usize = 4096;

/// Lists agents.
#[utoipa::path(get, path = "/agents", operation_id = "list_agents", tag = "agents", params(AgentParameters),
    responses((status = OK, description = "A page of the inventory.", body = AgentPage)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<AgentPage>, ApiError> {
    let query = AgentQuery { scope: caller.scope().cloned(), ..query(parameters)? };
    crate::context::check_selector(&caller, &query.selector)?;
    let needs_health = matches!(query.health, Some(HealthFilter::Healthy | HealthFilter::Unhealthy));
    let mut page = context.fleet.list(query).await?;
    // The database hears of a disconnect a moment after the sessions that the rows are completed from.
    let stale = page.items.extract_if(.., |it| needs_health && it.healthy.is_none()).count();
    page.total = page.total.saturating_sub(stale as u64);
    agent_conditions::fill(&context, &mut page.items).await?;
    Ok(Json(page))
}

fn query(parameters: Parameters) -> Result<AgentQuery, ApiError> {
    let parameters = parameters.only(&PARAMETERS)?;
    for name in ["selector", "q", "cursor"] {
        if parameters.get(name).is_some_and(|text| text.len() > MAX_TEXT) {
            return Err(ApiError::parameter(name, format!("{name} is longer than {MAX_TEXT} bytes")));
        }
    }
    let defaults = AgentQuery::default();
    let selector = match parameters.get("selector") {
        Some(text) => {
            Selector::parse(text).map_err(|error| ApiError::parameter("selector", error.to_string()))?
        }
        None => Selector::everything(),
    };
    Ok(AgentQuery {
        selector,
        text: parameters.get("q").map(str::to_owned),
        state: parameters.parse("state", "connected, silent or disconnected", |text| text.parse().ok())?,
        health: parameters.parse("health", "healthy, unhealthy or unknown", health)?,
        condition: parameters.parse("condition", ConditionFilter::CHOICES, ConditionFilter::parse)?,
        config_state: parameters.parse("config_state", &config_state_choices(), |text| text.parse().ok())?,
        config: parameters.get("config").map(str::to_owned),
        include_replaced: parameters
            .parse("replaced", "true or false", |text| text.parse().ok())?
            .unwrap_or(false),
        sort: parameters.parse("sort", &sort_choices(), AgentSort::parse)?.unwrap_or(defaults.sort),
        cursor: parameters
            .parse("cursor", "the next_cursor of the previous page", |text| text.parse().ok())?,
        limit: parameters.parse("limit", "a number from 1 to 500", limit)?.unwrap_or(defaults.limit),
        ..defaults
    })
}

pub(super) fn health(text: &str) -> Option<HealthFilter> {
    match text {
        "healthy" => Some(HealthFilter::Healthy),
        "unhealthy" => Some(HealthFilter::Unhealthy),
        "unknown" => Some(HealthFilter::Unknown),
        _ => None,
    }
}

pub(super) fn config_state_choices() -> String {
    format!("one of {}", ConfigState::ALL.map(ConfigState::as_str).join(", "))
}

pub(super) fn sort_choices() -> String {
    let keys = SortKey::ALL.map(SortKey::as_str).join(", ");
    format!("one of {keys}, prefixed with - to reverse the order")
}

fn limit(text: &str) -> Option<u32> {
    text.parse().ok().filter(|limit| (1..=AgentQuery::MAX_LIMIT).contains(limit))
}

/// Lists the attribute and label keys available to selectors.
#[utoipa::path(get, path = "/agents/attribute-keys", operation_id = "list_attribute_keys", tag = "agents",
    params(AttributeKeyQuery),
    responses((status = OK, description = "The keys, sorted.", body = AttributeKeys)))]
pub(super) async fn attribute_keys(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<AttributeKeys>, ApiError> {
    let parameters = parameters.only(&["prefix", "limit"])?;
    let prefix = parameters.get("prefix").unwrap_or_default();
    if prefix.len() > MAX_TEXT {
        return Err(ApiError::parameter("prefix", format!("prefix is longer than {MAX_TEXT} bytes")));
    }
    let limit = parameters.limit()?;
    let Some(scope) = caller.scope() else {
        return Ok(Json(AttributeKeys {
            items: context.store.attribute_keys(prefix.to_owned(), limit).await?,
        }));
    };
    let keys = context.store.attribute_keys(prefix.to_owned(), AgentQuery::MAX_LIMIT).await?;
    let mut items = context.store.keys_in(scope.clone(), keys).await?;
    items.truncate(limit as usize);
    Ok(Json(AttributeKeys { items }))
}

/// Shows one agent in full.
#[utoipa::path(get, path = "/agents/{uid}", operation_id = "show_agent", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "The agent.", body = AgentDetail)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<AgentDetail>, ApiError> {
    let uid = instance_uid(&uid)?;
    let mut agent = context.fleet.detail(uid).await?.ok_or_else(|| agent_not_found(uid))?;
    agent_conditions::fill(&context, std::slice::from_mut(&mut agent.summary)).await?;
    let hashes = [
        agent.offered.as_mut().map(|it| &mut it.hash),
        agent.effective_config.as_mut().map(|it| &mut it.hash),
        agent.remote_config_status.as_mut().map(|it| &mut it.hash),
    ];
    hashes.into_iter().flatten().for_each(|hash| caller.mask_hash(&context.sealer, hash));
    Ok(Json(agent))
}

/// Removes a disconnected agent. Requires the operator role.
#[utoipa::path(delete, path = "/agents/{uid}", operation_id = "forget_agent", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = NO_CONTENT, description = "Removed. The agent must enrol again if it reconnects.")))]
pub(super) async fn forget(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let uid = instance_uid(&uid)?;
    match context.fleet.forget(uid, caller.entry("agent.forget", format!("agent/{uid}"))).await? {
        ForgetOutcome::Done => {
            tracing::info!(agent = %uid, user = %caller.name(), "agent {uid} removed");
            Ok(StatusCode::NO_CONTENT)
        }
        ForgetOutcome::Connected => Err(ApiError::conflict(
            "the agent is connected and would enrol again; stop it first, or revoke its token",
        )),
        ForgetOutcome::Unknown => Err(agent_not_found(uid)),
    }
}

/// Removes disconnected agents, with their labels and pins. Requires the operator role.
#[utoipa::path(post, path = "/agents/forget", operation_id = "forget_agents", tag = "agents",
    request_body = ForgetAgents,
    responses((status = OK, description = "The agents that were removed.", body = ForgottenAgents)))]
pub(super) async fn forget_many(
    State(context): State<Context>,
    caller: Caller,
    Body(request): Body<ForgetAgents>,
) -> Result<Json<ForgottenAgents>, ApiError> {
    caller.require(Role::Operator)?;
    let uids =
        crate::targets::resolve(&context.store, &caller, request.agents, request.selector, true).await?;
    let before = match request.disconnected_seconds.min(u32::MAX.into()) {
        0 => model::RunningTime(i64::MAX),
        seconds => clock::now().before(Duration::from_secs(seconds)),
    };
    let entry = (!request.dry_run).then(|| caller.entry("agent.forget", "agents"));
    let removed = context.fleet.forget_all(&uids, before, entry).await?;
    let outcome = ForgottenAgents {
        kept: (uids.len() - removed.len()) as u64,
        forgotten: removed.iter().map(ToString::to_string).collect(),
    };
    Ok(Json(outcome))
}

pub(super) fn agent_not_found(uid: InstanceUid) -> ApiError {
    ApiError::not_found(format!("there is no agent {uid}"))
}
