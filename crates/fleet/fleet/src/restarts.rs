//! /api/v1/restarts.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use fleet_api::commands::{AgentRestart, NewAgentRestart, RestartedAgent};
use fleet_core::restarts::{self, BeginError, Options};
use fleet_model::restart::{DEFAULT_BATCH_PERCENT, is_pending};
use fleet_model::states::RestartState;
use fleet_store::RestartRow;
use model::Role;
use opamp_proto::InstanceUid;
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::context::Context;
use crate::targets;

const MAX_AGENTS: usize = 10_000;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(create)).routes(routes!(show))
}

/// Restarts the selected agents in stages, and stops if one does not come back. Requires the operator role.
#[utoipa::path(post, path = "/restarts", operation_id = "restart_agents", tag = "agents", request_body = NewAgentRestart,
    responses((status = CREATED, description = "The restart. Poll it until it is done.", body = AgentRestart)))]
async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewAgentRestart>,
) -> Result<(StatusCode, Json<AgentRestart>), ApiError> {
    caller.require(Role::Operator)?;
    let seconds = new.timeout_seconds.unwrap_or(120);
    if !(1..=3600).contains(&seconds) {
        return Err(ApiError::parameter(
            "timeout_seconds",
            "the timeout must be between 1 second and 1 hour",
        ));
    }
    let batch_percent = match new.batch_percent {
        Some(percent @ 1..=100) => percent as u8,
        Some(_) => {
            return Err(ApiError::parameter("batch_percent", "the batch size must be between 1 and 100"));
        }
        None if new.selector.is_some() => DEFAULT_BATCH_PERCENT,
        None => 100,
    };
    let options =
        Options { batch_percent, timeout: Duration::from_secs(seconds), keeps_queues: !new.lose_queues };
    let entry = caller.entry("agent.restart", "restart").with(None, Some(json!(new)));
    let uids = targets::resolve(&context.store, &caller, new.agents, new.selector, false).await?;
    if uids.is_empty() {
        return Err(ApiError::not_found("no agents match"));
    }
    if uids.len() > MAX_AGENTS {
        let detail =
            format!("{} agents match; at most {MAX_AGENTS} can be restarted in one request", uids.len());
        return Err(ApiError::parameter("selector", detail));
    }
    if !new.lose_queues {
        require_no_loss(&context, &uids).await?;
    }
    let id = match restarts::begin(&context.server, uids, options, entry).await {
        Ok(id) => id,
        Err(BeginError::Store(error)) => return Err(error.into()),
        Err(error) => return Err(ApiError::internal(&error)),
    };
    Ok((StatusCode::CREATED, show(State(context), caller, PathParam(id.to_string())).await?))
}

async fn require_no_loss(context: &Context, uids: &[InstanceUid]) -> Result<(), ApiError> {
    let losses = restarts::queue_losses(&context.server, uids).await?;
    let Some((uid, effects)) = losses.first() else { return Ok(()) };
    let effects = Vec::from_iter(effects.iter().map(ToString::to_string)).join(", ");
    let others = if losses.len() > 1 { format!(" and {} more", losses.len() - 1) } else { String::new() };
    Err(ApiError::conflict(format!(
        "on agent {uid}{others}, {effects}; wait until it is sent, or use `muster agents restart --lose-queues`"
    )))
}

/// Shows the outcome of a restart. The last 100 are kept.
#[utoipa::path(get, path = "/restarts/{id}", operation_id = "show_restart", tag = "agents",
    params(("id" = String, Path, description = "The restart's id.")),
    responses((status = OK, description = "The restart.", body = AgentRestart)))]
async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
) -> Result<Json<AgentRestart>, ApiError> {
    let number = id.parse().map_err(|_| ApiError::parameter("id", "the id of a restart is a number"))?;
    let mut rows = context.store.restart(number).await?;
    if caller.scope().is_some() {
        let labels = context.store.labels_of(rows.iter().map(|row| row.uid).collect()).await?;
        let mut is_visible = labels.iter().map(|(_, labels)| caller.can_access_agent(labels));
        rows.retain(|_| is_visible.next() == Some(true));
    }
    if rows.is_empty() {
        return Err(ApiError::not_found(format!("restart {id} not found")));
    }
    let done = rows.iter().all(|row| !is_pending(&row.state));
    Ok(Json(AgentRestart { id, done, agents: rows.into_iter().map(restarted_agent).collect() }))
}

fn restarted_agent(row: RestartRow) -> RestartedAgent {
    let RestartRow { uid, name, host, state, reports_result, error } = row;
    let evidence = match (reports_result, RestartState::of(&state)) {
        (true, Some(RestartState::TimedOut)) => {
            Some("the agent has not reported a result yet; the command may be lost, and is not sent again")
        }
        (_, Some(RestartState::Skipped)) => {
            Some("not sent: an earlier stage failed, its queue did not drain, or the server was restored")
        }
        (true, _) => None,
        (false, Some(RestartState::Requested)) => Some("this agent reports no result"),
        (false, Some(RestartState::Restarted)) => {
            Some("this agent reports no result, but its start time changed")
        }
        (false, Some(RestartState::Reconnected)) => {
            Some("this agent reports no result, so it may not have restarted")
        }
        (false, Some(RestartState::Unhealthy)) => Some("this agent reports no result, and is unhealthy"),
        (false, Some(RestartState::TimedOut)) => Some("this agent reports no result, and no new start time"),
        (false, _) => None,
    };
    let detail = error.or(evidence.map(str::to_owned));
    RestartedAgent { instance_uid: uid.to_string(), name, host, state, reports_result, detail }
}
