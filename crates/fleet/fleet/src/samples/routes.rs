//! /api/v1/agents/{uid}/samples. Every route requires the operator role.

use agent_config::data_diff::{records, volume};
use agent_config::sampling::wire::{self, Capture, CapturePlan, Request, Response};
use agent_config::sampling::{MAX_PIPELINES, MAX_RECORDS, MAX_SAMPLE_BYTES, MAX_SECONDS, signal_of};
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderName, StatusCode, header};
use fleet_api::samples::{Sample, SampleChange, SampleContent, SampleList, SamplePlan, SampleRequest};
use fleet_core::configs::config_tracker::sanitize_text;
use fleet_store::samples::{self as stored, MAX_SAMPLES};
use model::Role;
use opamp_proto::InstanceUid;
use opamp_proto::wire::Message as _;
use serde_json::json;
use server_base::clock::{self, rfc3339};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam, PathParams};
use server_base::routes;
use utoipa_axum::router::OpenApiRouter;

use super::{RETENTION, exchange, merged, open, sealed_as};
use crate::context::{Context, instance_uid};
use crate::targets;

const DEFAULT_RECORDS: u32 = 1000;
const DEFAULT_SECONDS: u32 = 10;
const MAX_PIPELINE_BYTES: usize = 1024;
/// Allows for the names of a sample's receivers.
const MAX_STORED_BYTES: usize = MAX_SAMPLE_BYTES + (64 << 10);

type SamplePath = PathParams<(String, String)>;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list, take))
        .routes(routes!(plan))
        .routes(routes!(show, change, remove))
        .routes(routes!(download))
}

async fn authorize(context: &Context, caller: &Caller, uid: &str) -> Result<InstanceUid, ApiError> {
    caller.require(Role::Operator)?;
    let uid = instance_uid(uid)?;
    targets::require_agent(&context.store, uid).await?;
    Ok(uid)
}

fn validate(request: SampleRequest) -> Result<Capture, ApiError> {
    let bounded = |field: &str, value: u32, max: u32| match (1..=max).contains(&value) {
        true => Ok(value),
        false => Err(ApiError::parameter(field, format!("{field} must be from 1 to {max}"))),
    };
    let pipeline = request.pipeline.unwrap_or_default();
    if pipeline.len() > MAX_PIPELINE_BYTES {
        return Err(ApiError::parameter("pipeline", format!("pipeline exceeds {MAX_PIPELINE_BYTES} bytes")));
    }
    Ok(Capture {
        pipeline,
        records: bounded("records", request.records.unwrap_or(DEFAULT_RECORDS), MAX_RECORDS)?,
        seconds: bounded("seconds", request.seconds.unwrap_or(DEFAULT_SECONDS), MAX_SECONDS)?,
        restart: request.restart,
        accept_loss: request.accept_loss,
    })
}

async fn ask(context: &Context, uid: InstanceUid, request: Request) -> Result<Response, ApiError> {
    let response = exchange::ask(context, uid, &request).await;
    response.map_err(|reason| ApiError::conflict(format!("the agent cannot take a sample: {reason}")))
}

fn to_api(uid: InstanceUid, row: stored::Sample) -> Sample {
    Sample {
        id: row.id,
        agent: uid.to_string(),
        signal: signal_of(&row.pipeline).map(String::from).unwrap_or_default(),
        pipeline: row.pipeline,
        receivers: row.receivers,
        records: row.records,
        bytes: row.bytes,
        duration_ms: row.duration_ms,
        taken_at: rfc3339(row.taken_at),
        taken_by: row.taken_by,
        expires_at: row.expires_at.map(rfc3339),
    }
}

/// Shows what a capture would do to an agent's Collector.
#[utoipa::path(post, path = "/agents/{uid}/samples/plan", operation_id = "plan_sample", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")), request_body = SampleRequest,
    responses((status = OK, description = "The plan.", body = SamplePlan)))]
async fn plan(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
    Body(request): Body<SampleRequest>,
) -> Result<Json<SamplePlan>, ApiError> {
    let uid = authorize(&context, &caller, &uid).await?;
    let request = Request { plan: Some(validate(request)?), ..Request::default() };
    let CapturePlan { with_restart, without_restart, losses } = ask(&context, uid, request).await?.plan;
    let restart = !with_restart.is_empty();
    let mut lines = vec![match restart {
        true => format!(
            "Sampling {} restarts the Collector twice, to add a tap and to remove it. Each restart waits for its \
             queues, and senders must retry for a moment.",
            with_restart.join(", ")
        ),
        false => format!(
            "A second Collector reads {}. The running one is not touched.",
            without_restart.join(", ")
        ),
    }];
    lines.extend(losses.iter().map(|loss| format!("! {loss}")));
    lines.push("Operators can read the sample. It is deleted after 24 hours unless it is saved.".to_owned());
    Ok(Json(SamplePlan { restart, losses, without_restart, lines }))
}

/// Captures the first records that enter an agent's pipelines, and responds when it has ended. The agent's supervisor
/// must allow samples.
#[utoipa::path(post, path = "/agents/{uid}/samples", operation_id = "take_sample", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")), request_body = SampleRequest,
    responses((status = CREATED, description = "A sample of each pipeline that got records.", body = SampleList)))]
async fn take(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
    Body(request): Body<SampleRequest>,
) -> Result<(StatusCode, Json<SampleList>), ApiError> {
    let uid = authorize(&context, &caller, &uid).await?;
    let (details, capture) = (json!(request), validate(request)?);
    // Audited first: a capture cannot be recalled if the audit log then fails.
    context
        .store
        .record_action(caller.entry("agent.sample", format!("agent/{uid}")).with(None, Some(details)))
        .await?;
    let response = ask(&context, uid, Request { capture: Some(capture), ..Request::default() }).await?;
    let now = clock::now();
    let seal = |sample: &wire::Sample| -> Result<_, ApiError> {
        let id = hex::encode(server_base::random::bytes::<6>().map_err(|error| ApiError::internal(&error))?);
        let sealed = context.sealer.seal(&sealed_as(uid, &id), &sample.encode_to_vec());
        let row = stored::Sample {
            id,
            pipeline: sanitize_text(&sample.pipeline),
            receivers: sample.inputs.iter().map(|input| sanitize_text(&input.receiver)).collect(),
            records: sample.inputs.iter().map(|input| input.telemetry.count() as u64).sum(),
            bytes: sample.inputs.iter().map(|input| input.telemetry.size() as u64).sum(),
            duration_ms: sample.duration_ms.into(),
            taken_by: caller.name(),
            taken_at: now,
            expires_at: Some(now.after(RETENTION)),
        };
        Ok((row, sealed.map_err(|error| ApiError::internal(&error))?.ciphertext))
    };
    if response.samples.len() > MAX_PIPELINES
        || response.samples.iter().any(|it| it.encoded_len() > MAX_STORED_BYTES)
    {
        return Err(ApiError::conflict("the agent sent a sample that exceeds the limits"));
    }
    let rows = response.samples.iter().map(seal).collect::<Result<Vec<_>, _>>()?;
    let items = rows.iter().map(|(row, _)| to_api(uid, row.clone())).collect();
    if !context.store.add_samples(uid, rows).await? {
        return Err(ApiError::conflict("the agent was removed during the capture"));
    }
    Ok((StatusCode::CREATED, Json(SampleList { items, notes: response.notes })))
}

/// Lists an agent's samples. Requires the operator role.
#[utoipa::path(get, path = "/agents/{uid}/samples", operation_id = "list_samples", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "At most 32 saved samples and 32 others.", body = SampleList)))]
async fn list(
    State(context): State<Context>,
    caller: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<SampleList>, ApiError> {
    let uid = authorize(&context, &caller, &uid).await?;
    let rows = context.store.samples(uid, clock::now()).await?;
    Ok(Json(SampleList { items: rows.into_iter().map(|row| to_api(uid, row)).collect(), notes: Vec::new() }))
}

/// Shows a sample's records. Requires the operator role.
#[utoipa::path(get, path = "/agents/{uid}/samples/{id}", operation_id = "show_sample", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid."),
        ("id" = String, Path, description = "The sample's ID.")),
    responses((status = OK, description = "The sample.", body = SampleContent)))]
async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParams((uid, id)): SamplePath,
) -> Result<Json<SampleContent>, ApiError> {
    let uid = authorize(&context, &caller, &uid).await?;
    let opened = open(&context, uid, &id).await?;
    let all = merged(&opened.inputs);
    Ok(Json(SampleContent { sample: to_api(uid, opened.row), records: records(&all), volume: volume(&all) }))
}

/// Downloads a sample as OTLP JSON. Requires the operator role.
#[utoipa::path(get, path = "/agents/{uid}/samples/{id}/otlp", operation_id = "download_sample", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid."),
        ("id" = String, Path, description = "The sample's ID.")),
    responses((status = OK, description = "One export request.", body = String, content_type = "application/x-ndjson")))]
async fn download(
    State(context): State<Context>,
    caller: Caller,
    PathParams((uid, id)): SamplePath,
) -> Result<([(HeaderName, String); 2], String), ApiError> {
    let uid = authorize(&context, &caller, &uid).await?;
    let text = merged(&open(&context, uid, &id).await?.inputs).to_json();
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"sample-{id}.json\"")),
    ];
    Ok((headers, text))
}

/// Saves a sample, or lets it expire again. Requires the operator role.
#[utoipa::path(patch, path = "/agents/{uid}/samples/{id}", operation_id = "change_sample", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid."),
        ("id" = String, Path, description = "The sample's ID.")), request_body = SampleChange,
    responses((status = OK, description = "The sample.", body = Sample)))]
async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParams((uid, id)): SamplePath,
    Body(SampleChange { saved }): Body<SampleChange>,
) -> Result<Json<Sample>, ApiError> {
    let uid = authorize(&context, &caller, &uid).await?;
    let mut row = open(&context, uid, &id).await?.row;
    row.expires_at = (!saved).then(|| row.expires_at.unwrap_or_else(|| clock::now().after(RETENTION)));
    let details = json!({ "sample": id, "saved": saved });
    let entry = caller.entry("agent.sample_update", format!("agent/{uid}")).with(None, Some(details));
    if !context.store.set_sample_expiry(uid, id, row.expires_at, entry).await? {
        return Err(ApiError::conflict(format!("the agent has {MAX_SAMPLES} saved samples; delete one")));
    }
    Ok(Json(to_api(uid, row)))
}

/// Deletes a sample. Requires the operator role.
#[utoipa::path(delete, path = "/agents/{uid}/samples/{id}", operation_id = "delete_sample", tag = "agents",
    params(("uid" = String, Path, description = "The agent's instance_uid."),
        ("id" = String, Path, description = "The sample's ID.")),
    responses((status = NO_CONTENT, description = "Deleted.")))]
async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParams((uid, id)): SamplePath,
) -> Result<StatusCode, ApiError> {
    let uid = authorize(&context, &caller, &uid).await?;
    open(&context, uid, &id).await?;
    let entry =
        caller.entry("agent.sample_delete", format!("agent/{uid}")).with(Some(json!({ "sample": id })), None);
    context.store.delete_sample(id, entry).await?;
    Ok(StatusCode::NO_CONTENT)
}
