//! /api/v1/assignments: maps configurations to agents. See `rollouts` for pausing and resuming, `targeting` for
//! the agents that an assignment matches, and `overrides` for pins.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fleet_api::assignments::{
    Assignment as AssignmentJson, AssignmentPage, AssignmentPatch, AssignmentQuery, DeleteAssignment,
    NewAssignment, Retry, SetRevision,
};
use fleet_api::impact::PlannedEffect;
use fleet_core::assignments::NewRollout;
use fleet_core::preview::Proposal;
use fleet_core::preview::change::Change;
use fleet_model::assignment::slot::LAYER_PREFIX;
use fleet_model::assignment::{DEFAULT_BATCH_PERCENT, Strategy};
use fleet_model::finding::{Finding, OnFindings, Review};
use fleet_model::{Assignment, AssignmentState, Slot};
use fleet_plan::Plan;
use fleet_store::RevisionRow;
use model::{AssignmentId, Role, Selector};
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, Parameters, PathParam};
use server_base::http::version::{IfMatch, WithEtag};
use store::Expected;

use super::revisions::config_not_found as unknown_config;
use super::upgrades::Upgrade;
use super::{config_json, policy, strategy};
use crate::context::Context;
use crate::plans::ChangePlan;

/// Lists assignments, highest priority first.
#[utoipa::path(get, path = "/assignments", operation_id = "list_assignments", tag = "assignments",
    params(AssignmentQuery),
    responses((status = OK, description = "A page of results.", body = AssignmentPage)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<AssignmentPage>, ApiError> {
    let parameters = parameters.only(&["config", "state", "limit", "cursor"])?;
    let state: Option<AssignmentState> = parameters.parse(
        "state",
        "rolling, paused, done, aborted, clearing, rolling back or rolled back",
        |text| text.parse().ok(),
    )?;
    let after =
        parameters.parse("cursor", "the next_cursor of the previous page", |text| text.parse().ok())?;
    let (after, limit): (usize, _) = (after.unwrap_or(0), parameters.limit()? as usize);
    let plan = context.configs.plan();
    let matches_config = |assignment: &&Assignment| {
        let config = assignment.goal().and_then(|id| plan.revision(id)).map(|loaded| loaded.config.as_str());
        parameters.get("config").is_none_or(|name| config == Some(name))
    };
    let is_visible = super::scope::visible(&context.configs, &caller).await?;
    let matches_state = |assignment: &&Assignment| {
        is_visible(assignment.id) && state.is_none_or(|state| assignment.state == state)
    };
    let all: Vec<_> = plan.assignments().iter().filter(matches_state).filter(matches_config).collect();
    let total = all.len();
    let page: Vec<_> = all.into_iter().skip(after).take(limit).collect();
    let stats = config_json::AssignmentStats::load(&context, &plan, page.iter().copied()).await?;
    let items: Vec<_> =
        page.into_iter().map(|assignment| config_json::assignment(&stats, assignment)).collect();
    let next = after + items.len();
    let next_cursor = (next < total).then(|| next.to_string());
    Ok(Json(AssignmentPage { items, next_cursor, total: total as u64 }))
}

/// Assigns a revision to agents matching a selector and starts a rollout. Requires the operator role.
#[utoipa::path(post, path = "/assignments", operation_id = "create_assignment", tag = "assignments",
    request_body = NewAssignment,
    responses((status = CREATED, description = "The rollout has started.", body = AssignmentJson)))]
pub(super) async fn create(
    State(context): State<Context>,
    caller: Caller,
    Body(new): Body<NewAssignment>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let NewAssignment {
        config,
        revision,
        selector: text,
        priority,
        batch_percent,
        configs,
        strategy: requested,
    } = new;
    let parsed_strategy = strategy::parse(requested)?;
    let (row, slot) = revision_of(&context, &caller, &config, revision).await?;
    let (priority, batch_percent) = (priority.unwrap_or(0), percent(batch_percent)?);
    let selector = selector(&caller, &text)?;
    let text = if caller.scope().is_some() { selector.to_string() } else { text };
    let details = json!({ "config": config, "revision": row.number, "selector": text, "priority": priority,
        "batch_percent": batch_percent.unwrap_or(DEFAULT_BATCH_PERCENT),
        "strategy": fleet_api::strategy::with_defaults(&parsed_strategy.for_new_rollout(), batch_percent.unwrap_or(DEFAULT_BATCH_PERCENT)) });
    let proposal = Proposal { id: None, slot, selector: &selector, priority };
    Upgrade { context: &context, caller: &caller, proposal, version: &row }.carry(&configs).await?;
    let rollout = NewRollout {
        config: row.config,
        slot,
        revision: row.id,
        selector,
        priority,
        batch_percent: batch_percent.unwrap_or(DEFAULT_BATCH_PERCENT),
        strategy: parsed_strategy,
        author: caller.name(),
    };
    let (created, effects) = start(&context, &caller, &row, rollout, details).await?;
    Ok((StatusCode::CREATED, respond_with(&context, created, effects).await?).into_response())
}

/// Plans and starts a new rollout, and confirms its effects. `details` go to the audit log.
pub(super) async fn start(
    context: &Context,
    caller: &Caller,
    row: &RevisionRow,
    mut rollout: NewRollout,
    details: serde_json::Value,
) -> Result<(Assignment, Vec<PlannedEffect>), ApiError> {
    let proposal =
        Proposal { id: None, slot: rollout.slot, selector: &rollout.selector, priority: rollout.priority };
    let planned = context.plan(caller, Change::Rollout(proposal, row, &[])).await?;
    rollout.strategy = expecting(&planned, rollout.strategy, policy::on_findings(context).await?);
    let entry = caller.entry("assignment.create", "assignment").with(None, Some(details));
    let created = context.configs.assign(&context.server, rollout, entry).await?;
    let effects = context.confirm(caller, planned, confirmed_rollout(&created, row)).await?;
    Ok((created, effects))
}

/// What a rollout's effects are confirmed for. Those of a package come from paired revisions, and hold for each agent.
fn confirmed_rollout(
    assignment: &Assignment,
    row: &RevisionRow,
) -> Option<(AssignmentId, model::RevisionId)> {
    assignment.slot.is_config().then_some((assignment.id, row.id))
}

/// Shows an assignment and its rollout progress.
#[utoipa::path(get, path = "/assignments/{id}", operation_id = "show_assignment", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")),
    responses((status = OK, description = "The assignment.", body = AssignmentJson)))]
pub(super) async fn show(
    State(context): State<Context>,
    _: Caller,
    PathParam(id): PathParam,
) -> Result<Response, ApiError> {
    let plan = context.configs.plan();
    let found = find(&plan, &id)?;
    respond(&context, found.clone()).await
}

/// Updates an assignment's selector, priority, batch size or strategy. Requires the operator role.
#[utoipa::path(patch, path = "/assignments/{id}", operation_id = "change_assignment", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id.")), request_body = AssignmentPatch,
    responses((status = OK, description = "The updated assignment.", body = AssignmentJson)))]
pub(super) async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
    Body(patch): Body<AssignmentPatch>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let (id, entry) = (assignment_id(&id)?, caller.entry("assignment.change", format!("assignment/{id}")));
    let new_selector = patch.selector.as_deref().map(|text| selector(&caller, text)).transpose()?;
    let batch_percent = percent(patch.batch_percent)?;
    let parsed_strategy = strategy::with_batch(strategy::parse_settings(patch.strategy)?, batch_percent);
    let plan = context.configs.plan();
    let planned = match plan.assignment(id).filter(|_| new_selector.is_some() || patch.priority.is_some()) {
        Some(found) => {
            let selector = new_selector.as_ref().unwrap_or(&found.selector);
            let priority = patch.priority.unwrap_or(found.priority);
            context
                .plan(&caller, Change::Retarget(found, Proposal { selector, priority, ..found.into() }))
                .await?
        }
        None => ChangePlan::default(),
    };
    let amend = move |assignment: &mut Assignment| {
        assignment.strategy = parsed_strategy.clone().merged_over(&assignment.strategy);
        assignment.rollout_strategy = parsed_strategy.merged_over(&assignment.rollout_strategy);
        if let Some(selector) = new_selector {
            assignment.selector = selector;
        }
        assignment.priority = patch.priority.unwrap_or(assignment.priority);
        assignment.batch_percent = batch_percent.unwrap_or(assignment.batch_percent);
        assignment.rollout_percent = batch_percent.unwrap_or(assignment.rollout_percent);
    };
    let changed = context.configs.amend(&context.server, id, version.0, amend, entry).await?;
    respond_with(&context, changed, context.confirm(&caller, planned, None).await?).await
}

/// Rolls out a revision; an older one that has run rolls back, the same one retries. Requires the operator role.
#[utoipa::path(post, path = "/assignments/{id}/revision", operation_id = "set_assignment_revision",
    tag = "assignments", params(("id" = String, Path, description = "The assignment's id.")),
    request_body = SetRevision,
    responses((status = OK, description = "The rollout has started.", body = AssignmentJson)))]
pub(super) async fn set_revision(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
    Body(SetRevision { revision, batch_percent, configs, strategy: requested }): Body<SetRevision>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let plan = context.configs.plan();
    let found = find(&plan, &id)?;
    let requested = (percent(batch_percent)?, strategy::parse(requested)?);
    if !configs.is_empty()
        && let Some((row, _)) = context.store.revision(found.config, revision).await?
    {
        let upgrade = Upgrade { context: &context, caller: &caller, proposal: found.into(), version: &row };
        upgrade.carry(&configs).await?;
    }
    roll_out(&context, &caller, (found, version), revision, requested).await
}

/// Rolls the current revision out again, after a rollback, pause or abort, or to agents that failed. Requires the
/// operator role.
#[utoipa::path(post, path = "/assignments/{id}/retry", operation_id = "retry_assignment",
    tag = "assignments", params(("id" = String, Path, description = "The assignment's id.")),
    request_body = Retry,
    responses((status = OK, description = "The rollout has started.", body = AssignmentJson)))]
pub(super) async fn retry(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
    Body(retry): Body<Retry>,
) -> Result<Response, ApiError> {
    caller.require(Role::Operator)?;
    let plan = context.configs.plan();
    let found = find(&plan, &id)?;
    let revision = found.goal().and_then(|id| plan.revision(id)).map_or(0, |goal| goal.number);
    if let Some(expected) = retry.revision.filter(|expected| *expected != revision) {
        return Err(ApiError::conflict(format!(
            "the rollout is at revision {revision}, not {expected}; see `muster rollouts show {id}`"
        )));
    }
    if found.state == AssignmentState::Clearing {
        let entry = caller.entry("assignment.clear", format!("assignment/{id}"));
        let retried = context.configs.retry_removal(&context.server, found.id, version.0, entry).await?;
        return respond(&context, retried).await;
    }
    let (last, mut requested) = (&found.rollout_strategy, strategy::parse(retry.strategy)?);
    requested.accepted_drop = last.accepted_drop;
    if retry.accept_findings {
        let drop = last.accepted_drop.unwrap_or_default().max(found.observed_drop());
        requested.accepted_drop = Some(drop).filter(|it| !it.is_none());
        requested.review.clone_from(&last.review);
        requested.review.iter_mut().for_each(Review::accept_all);
    }
    for (signal, percent) in retry.accept_drop {
        let invalid =
            |error| ApiError::unprocessable(Some("accept_drop".to_owned()), format!("accept_drop: {error}"));
        let drop = requested.accepted_drop.unwrap_or_default().with(&signal, percent);
        requested.accepted_drop = Some(drop.map_err(invalid)?);
        let review = requested.review.get_or_insert_with(|| last.review.clone().unwrap_or_default());
        review.accept_within(review.tolerated.with(&signal, percent).map_err(invalid)?);
    }
    let batch_percent = percent(retry.batch_percent)?;
    let requested = (batch_percent, requested);
    let response = roll_out(&context, &caller, (found, version), revision, requested.clone()).await?;
    // The rollouts of a secret's next value were rolled back together, and the value needs all of them.
    for other in plan.staged_by(found).map(|secret| plan.staging(secret)).unwrap_or_default() {
        let is_in_scope = caller.scope().is_none_or(|scope| scope.allows_selector(&other.selector));
        if other.id != found.id && other.is_rolled_back() && is_in_scope {
            roll_out(&context, &caller, (other, IfMatch(Expected::default())), revision, requested.clone())
                .await?;
        }
    }
    Ok(response)
}

/// Plans and starts a rollout of an existing assignment, with a batch size and strategy that override its own.
async fn roll_out(
    context: &Context,
    caller: &Caller,
    (found, version): (&Assignment, IfMatch),
    revision: u32,
    (batch_percent, requested): (Option<u8>, Strategy),
) -> Result<Response, ApiError> {
    let row = context.store.revision(found.config, revision).await?.map(|(row, _)| row);
    let row =
        row.ok_or_else(|| ApiError::not_found(format!("the configuration has no revision {revision}")))?;
    let id = found.id;
    let (percent, strategy) = strategy::inherit(context, (found, &row), batch_percent, requested).await?;
    let entry = caller.entry("assignment.set-revision", format!("assignment/{id}"));
    let planned = context.plan(caller, Change::Rollout(found.into(), &row, &[])).await?;
    // Nothing may delay the way back.
    let is_revert = is_revert(context, found, &row).await?;
    let on_findings = if is_revert { OnFindings::Report } else { policy::on_findings(context).await? };
    let batch = (percent, expecting(&planned, strategy, on_findings));
    let changed = context.configs.set_revision(&context.server, id, version.0, row.id, batch, entry).await?;
    respond_with(context, changed, context.confirm(caller, planned, confirmed_rollout(found, &row)).await?)
        .await
}

/// Whether a revision is a rollback, or has the files of the rollback target, as after `git revert`.
async fn is_revert(context: &Context, assignment: &Assignment, row: &RevisionRow) -> Result<bool, ApiError> {
    if strategy::is_rollback(context, assignment, row).await? {
        return Ok(true);
    }
    let Some(number) = context.store.rollback_revisions().await?.remove(&assignment.id) else {
        return Ok(false);
    };
    let target = context.store.revision(assignment.config, number).await?;
    Ok(target.is_some_and(|(target, _)| target.hash == row.hash))
}

/// Makes the telemetry gate expect what a plan has named.
fn expecting(plan: &ChangePlan, mut strategy: Strategy, on_findings: OnFindings) -> Strategy {
    let drop = strategy.accepted_drop.unwrap_or_default().max(plan.drop);
    let review = strategy.review.get_or_insert_default();
    review.on_findings = on_findings;
    review.declare(std::mem::take(&mut strategy.accept));
    plan.findings.iter().for_each(|it| review.add(Finding { is_accepted: true, ..it.clone() }, drop));
    Strategy {
        accepted_drop: if plan.drop.is_none() { strategy.accepted_drop } else { Some(drop) },
        ..strategy
    }
}

/// Deletes an assignment. Its agents keep their configuration, or with `clear` get an empty one first.
/// Requires the operator role.
#[utoipa::path(delete, path = "/assignments/{id}", operation_id = "delete_assignment", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id."), DeleteAssignment),
    responses((status = NO_CONTENT, description = "Deleted."),
        (status = ACCEPTED, description = "The assignment is deleted once its agents are cleared.")))]
pub(super) async fn remove(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    version: IfMatch,
    parameters: Parameters,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let parameters = parameters.only(&["clear"])?;
    let clear = parameters.parse("clear", "true or false", |text| text.parse().ok())?.unwrap_or(false);
    let action = if clear { "assignment.clear" } else { "assignment.delete" };
    let (id, entry) = (assignment_id(&id)?, caller.entry(action, format!("assignment/{id}")));
    let plan = context.configs.plan();
    let found = find(&plan, &id.to_string())?;
    let planned =
        context.plan(&caller, if clear { Change::Clear(found) } else { Change::Remove(found) }).await?;
    context.configs.unassign(&context.server, id, version.0, clear, entry).await?;
    context.confirm(&caller, planned, None).await?;
    Ok(if clear { StatusCode::ACCEPTED } else { StatusCode::NO_CONTENT })
}

/// Returns a configuration's revision (the latest by default) and the slot that the name implies.
pub(super) async fn revision_of(
    context: &Context,
    caller: &Caller,
    config: &str,
    number: Option<u32>,
) -> Result<(RevisionRow, Slot), ApiError> {
    let layer = config.strip_prefix(LAYER_PREFIX).filter(|name| !name.contains('/'));
    let config = layer.unwrap_or(config);
    let mut row = context
        .store
        .config(config)
        .await?
        .filter(|_| caller.can_access_config(config))
        .ok_or_else(|| unknown_config(config))?;
    if layer.is_some() {
        row.slot = Slot::Layer(row.id);
    }
    let Some(number) = number else { return Ok((row.latest, row.slot)) };
    let found = context.store.revision(row.id, number).await?.map(|(revision, _)| (revision, row.slot));
    found.ok_or_else(|| ApiError::not_found(format!("{config} has no revision {number}")))
}

pub(super) async fn respond(context: &Context, assignment: Assignment) -> Result<Response, ApiError> {
    respond_with(context, assignment, Vec::new()).await
}

async fn respond_with(
    context: &Context,
    assignment: Assignment,
    effects: Vec<PlannedEffect>,
) -> Result<Response, ApiError> {
    let plan = context.configs.plan();
    let stats = config_json::AssignmentStats::load(context, &plan, [&assignment]).await?;
    let json = AssignmentJson { effects, ..config_json::assignment(&stats, &assignment) };
    Ok(WithEtag(assignment.version, Json(json)).into_response())
}

pub(crate) fn find<'p>(plan: &'p Plan, id: &str) -> Result<&'p Assignment, ApiError> {
    let id = assignment_id(id)?;
    plan.assignment(id).ok_or_else(|| ApiError::not_found(format!("there is no rollout {id}")))
}

pub(crate) fn assignment_id(text: &str) -> Result<AssignmentId, ApiError> {
    let number = text.parse().map_err(|_| ApiError::parameter("id", "the rollout ID must be a number"))?;
    Ok(AssignmentId(number))
}

/// Parses a selector and narrows it to the caller's scope.
pub(super) fn selector(caller: &Caller, text: &str) -> Result<Selector, ApiError> {
    let selector = Selector::parse(text)
        .map_err(|error| ApiError::unprocessable(Some("selector".to_owned()), error.to_string()))?;
    super::scope::enforce_scope(caller, selector)
}

pub(super) fn percent(percent: Option<u32>) -> Result<Option<u8>, ApiError> {
    let Some(percent) = percent else { return Ok(None) };
    match u8::try_from(percent) {
        Ok(percent @ 1..=100) => Ok(Some(percent)),
        _ => Err(ApiError::unprocessable(
            Some("batch_percent".to_owned()),
            "the batch size must be 1 to 100 percent",
        )),
    }
}
