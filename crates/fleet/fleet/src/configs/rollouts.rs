//! Routes to pause, resume, approve and abort a rollout, and to show its timeline; the source of its alerts.

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use fleet_api::assignments::{Assignment as AssignmentJson, Reason, RolloutPoint, RolloutTimeline};
use fleet_store::assignments::RolloutSample;
use model::Role;
use model::alert::Owner;
use model::condition::{ObjectKind, Subject};
use model::scope::required_labels;
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::http::version::IfMatch;
use store::StoreError;

use super::assignments::{assignment_id, find, respond};
use super::conditions::subject_name;
use super::config_json::AssignmentStats;
use crate::context::Context;

/// Maximum length of a reason, in characters.
const MAX_REASON: usize = 500;

/// Registers the conditions of assignments. Call it on the leader.
pub fn watch_rollouts(context: &Context) {
    let owned = context.clone();
    server_base::status::watch(context, &[ObjectKind::Rollout], move || subjects(owned.clone()));
}

async fn subjects(context: Context) -> Result<Vec<Subject>, StoreError> {
    let plan = context.configs.plan();
    if plan.assignments().is_empty() {
        return Ok(Vec::new());
    }
    let stats = AssignmentStats::for_conditions(&context, &plan).await?;
    let subject = |assignment: &fleet_model::Assignment| {
        let config = assignment.goal().and_then(|id| plan.revision(id)).map(|goal| goal.config.clone());
        let owner =
            Owner::Assignment(config.unwrap_or_default(), required_labels(&assignment.selector, false));
        let path = format!("/assignments/{}", assignment.id);
        Subject::new(subject_name(assignment), owner, path, stats.conditions(assignment))
    };
    Ok(plan.assignments().iter().map(subject).collect())
}

/// Pauses a rollout. Requires the operator role.
#[utoipa::path(post, path = "/assignments/{id}/pause", operation_id = "pause_assignment", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")), request_body = Reason,
    responses((status = OK, description = "Paused.", body = AssignmentJson)))]
pub(super) async fn pause(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
    Body(reason): Body<Reason>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let (id, entry) = (assignment_id(&id)?, caller.entry("assignment.pause", format!("assignment/{id}")));
    let text = reason_text(&context, reason, || format!("paused by {}", caller.name()))?;
    let paused = context.configs.pause(&context.server, id, version.0, text, entry).await?;
    respond(&context, paused).await
}

/// Resumes a paused rollout, ignoring the failures seen so far. Requires the operator role.
#[utoipa::path(post, path = "/assignments/{id}/resume", operation_id = "resume_assignment", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "Resumed.", body = AssignmentJson)))]
pub(super) async fn resume(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let (id, entry) = (assignment_id(&id)?, caller.entry("assignment.resume", format!("assignment/{id}")));
    let resumed = context.configs.resume(&context.server, id, version.0, entry).await?;
    respond(&context, resumed).await
}

/// Aborts a rollout. Agents that have the new revision keep it; no others get it. Requires the operator
/// role.
#[utoipa::path(post, path = "/assignments/{id}/abort", operation_id = "abort_assignment", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")), request_body = Reason,
    responses((status = OK, description = "Aborted.", body = AssignmentJson)))]
pub(super) async fn abort(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
    Body(reason): Body<Reason>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let (id, entry) = (assignment_id(&id)?, caller.entry("assignment.abort", format!("assignment/{id}")));
    let text = reason_text(&context, reason, || format!("aborted by {}", caller.name()))?;
    let aborted = context.configs.abort(&context.server, id, version.0, text, entry).await?;
    respond(&context, aborted).await
}

/// Approves the next stage of a rollout that awaits approval. Requires the operator role.
#[utoipa::path(post, path = "/assignments/{id}/approve", operation_id = "approve_stage", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "Approved.", body = AssignmentJson)))]
pub(super) async fn approve(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let (id, entry) = (assignment_id(&id)?, caller.entry("assignment.approve", format!("assignment/{id}")));
    let approved = context.configs.approve(&context.server, id, version.0, entry).await?;
    respond(&context, approved).await
}

/// Shows the timeline of the current or last rollout.
#[utoipa::path(get, path = "/assignments/{id}/timeline", operation_id = "show_rollout_timeline", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "The samples.", body = RolloutTimeline)))]
pub(super) async fn timeline(
    State(context): State<Context>,
    _: Caller,
    PathParam(id): PathParam,
) -> Result<Json<RolloutTimeline>, ApiError> {
    let id = find(&context.configs.plan(), &id)?.id;
    let point =
        |RolloutSample { at, state, stage, released, healthy, failed, reverted, rates }| RolloutPoint {
            at: rfc3339(at),
            state: state.to_string(),
            stage,
            released,
            healthy,
            failed,
            reverted,
            updated_sent_per_second: rates[0],
            others_sent_per_second: rates[1],
        };
    let samples = context.store.rollout_samples(id).await?;
    Ok(Json(RolloutTimeline { points: samples.into_iter().map(point).collect() }))
}

fn reason_text(
    context: &Context,
    reason: Reason,
    default: impl FnOnce() -> String,
) -> Result<String, ApiError> {
    let text = reason.reason.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
    let Some(text) = text else { return Ok(default()) };
    if text.chars().count() > MAX_REASON || model::name::check_visible(&text).is_err() {
        let detail = format!("the reason must be one line of at most {MAX_REASON} printable characters");
        return Err(ApiError::unprocessable(Some("reason".to_owned()), detail));
    }
    Ok(context.configs.plan().secrets.mask(&text))
}
