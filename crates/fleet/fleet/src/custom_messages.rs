//! /api/v1/agents/{uid}/custom-messages, and requests to a supervisor: validation and recent output.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use base64::prelude::{BASE64_STANDARD, Engine};
use fleet_api::commands::{
    CustomMessage, CustomMessageList, MAX_CUSTOM_DATA_BYTES, NewCustomMessage, Validation, ValidationRequest,
};
use fleet_api::history::AgentOutput;
use fleet_core::custom_messages::{LogEntry, MAX_NAME_BYTES};
use fleet_model::states::CustomMessageDirection;
use model::Role;
use opamp_proto::server::SendError;
use opamp_proto::wire;
use opamp_server::Direction;
use serde_json::json;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{LargeBody, Parameters, PathParam};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use crate::context::{Context, instance_uid};
use crate::targets;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(list, send)).routes(routes!(validate_config)).routes(routes!(output))
}

/// Validates a configuration on one matching agent under Muster's supervisor, without saving or applying it. Requires
/// the operator role.
#[utoipa::path(post, path = "/agents/validate-config", operation_id = "validate_config_on_agent", tag = "configs",
    request_body = ValidationRequest, responses((status = OK, description = "The agent's verdict.", body = Validation)))]
async fn validate_config(
    State(context): State<Context>,
    caller: Caller,
    LargeBody(request): LargeBody<ValidationRequest>,
) -> Result<Json<Validation>, ApiError> {
    caller.require(Role::Operator)?;
    crate::configs::check_secrets(&context, &caller, &request.files)?;
    let agents =
        targets::resolve(&context.store, &caller, None, Some(request.selector.clone()), false).await?;
    // The agent is given the secrets that the files reference.
    let entry = caller.entry("config.validate", "agents".to_owned());
    context.store.record_action(entry.with(None, Some(json!({ "selector": request.selector })))).await?;
    Ok(Json(context.configs.validate_files(&context.server, agents, request.files, request.config).await?))
}

/// Fetches the recent output of an agent under Muster's supervisor. Requires the operator role.
#[utoipa::path(get, path = "/agents/{uid}/output", operation_id = "show_agent_output", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "Up to 64 KiB, across restarts of the agent.", body = AgentOutput)))]
async fn output(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<AgentOutput>, ApiError> {
    // A supervisor that polls over HTTP sees the request within 30 s by default.
    const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);
    caller.require(Role::Operator)?;
    let uid = instance_uid(&uid)?;
    targets::require_agent(&context.store, uid).await?;
    let agent = context.server.agents().get(uid).filter(|agent| agent.data().is_approved());
    let agent = agent.ok_or_else(|| ApiError::conflict("the agent is not connected, or not approved"))?;
    match context.server.handler().custom_messages.output(&agent, RESPONSE_TIMEOUT).await {
        Ok(Some(text)) => {
            Ok(Json(AgentOutput { text: context.configs.plan().secrets.scrubber.scrub_text(&text) }))
        }
        Err(SendError::Unsupported) => Err(ApiError::conflict(
            "this agent does not report its output; run it under a current `muster supervisor`",
        )),
        _ => Err(ApiError::unavailable("the agent did not respond", Duration::from_secs(5))),
    }
}

/// Lists the recent custom messages to and from an agent. Requires the operator role.
#[utoipa::path(get, path = "/agents/{uid}/custom-messages", operation_id = "list_custom_messages", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid."),
        ("after" = Option<u64>, Query, description = "Only messages with a higher sequence number.")),
    responses((status = OK, description = "At most 100 messages, with stored secrets masked.", body = CustomMessageList)))]
async fn list(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
    parameters: Parameters,
) -> Result<Json<CustomMessageList>, ApiError> {
    caller.require(Role::Operator)?;
    let after = parameters.only(&["after"])?.parse("after", "a sequence number", |text| text.parse().ok())?;
    let uid = instance_uid(&uid)?;
    targets::require_agent(&context.store, uid).await?;
    let logged = context.server.handler().custom_messages.after(uid, after.unwrap_or(0));
    Ok(Json(CustomMessageList { items: logged.into_iter().map(|one| to_api(&context, one)).collect() }))
}

/// Queues a custom message for a connected agent. Messages are delivered in order, at most once. Requires the operator
/// role.
#[utoipa::path(post, path = "/agents/{uid}/custom-messages", operation_id = "send_custom_message", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")), request_body = NewCustomMessage,
    responses((status = ACCEPTED, description = "The queued message.", body = CustomMessage)))]
async fn send(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
    LargeBody(new): LargeBody<NewCustomMessage>,
) -> Result<(StatusCode, Json<CustomMessage>), ApiError> {
    caller.require(Role::Operator)?;
    let (uid, message) = (instance_uid(&uid)?, validate(new)?);
    targets::require_agent(&context.store, uid).await?;
    let offline = || ApiError::conflict(format!("agent {uid} is not connected"));
    let agent = context.server.agents().get(uid).ok_or_else(offline)?;
    if !agent.data().is_approved() {
        return Err(ApiError::conflict(format!("agent {uid} is not approved")));
    }
    let capability = message.capability.clone();
    let details = json!({ "capability": capability, "type": message.r#type, "size": message.data.len() });
    // Audited first: a message cannot be recalled if the audit log then fails.
    context
        .store
        .record_action(caller.entry("agent.send", format!("agent/{uid}")).with(None, Some(details)))
        .await?;
    let logged =
        context.server.handler().custom_messages.send(&agent, message).map_err(|error| match error {
            SendError::Unsupported => ApiError::conflict(format!(
                "agent {uid} has not announced the custom capability {capability:?}"
            )),
            SendError::QueueFull => {
                ApiError::unavailable("the agent's message queue is full", Duration::from_secs(5))
            }
            _ => offline(),
        })?;
    Ok((StatusCode::ACCEPTED, Json(to_api(&context, logged))))
}

fn validate(new: NewCustomMessage) -> Result<wire::CustomMessage, ApiError> {
    for (field, text) in [("capability", &new.capability), ("type", &new.kind)] {
        if !(1..=MAX_NAME_BYTES).contains(&text.len()) {
            return Err(ApiError::parameter(field, format!("{field} must have 1 to {MAX_NAME_BYTES} bytes")));
        }
    }
    let data = BASE64_STANDARD
        .decode(new.content)
        .map_err(|_| ApiError::parameter("content", "content must be base64"))?;
    if data.len() > MAX_CUSTOM_DATA_BYTES {
        return Err(ApiError::too_large(MAX_CUSTOM_DATA_BYTES));
    }
    Ok(wire::CustomMessage { capability: new.capability, r#type: new.kind, data: data.into() })
}

fn to_api(context: &Context, logged: LogEntry) -> CustomMessage {
    let LogEntry { sequence, at, direction, capability, kind, size, data } = logged;
    let plan = context.configs.plan();
    let content = data.map(|data| {
        let mut masked = Vec::with_capacity(data.len());
        for chunk in data.utf8_chunks() {
            masked.extend(plan.secrets.scrubber.scrub_text(chunk.valid()).bytes());
            masked.extend(chunk.invalid());
        }
        BASE64_STANDARD.encode(masked)
    });
    let direction = if direction == Direction::ToAgent {
        CustomMessageDirection::ToAgent
    } else {
        CustomMessageDirection::FromAgent
    }
    .into();
    CustomMessage { sequence, at: rfc3339(at), direction, capability, kind, content, size: size as u64 }
}
