//! Routes that list an assignment's agents and preview the agents that it would match.

use axum::Json;
use axum::extract::State;
use fleet_api::assignments::{
    AgentAssignment, AgentAssignmentList, AssignedAgent, AssignedPage, AssignedQuery, Companion, Preview,
    PreviewAgent, PreviewRequest, RevisionRef,
};
use fleet_api::impact::ImpactList;
use fleet_core::preview::change::{Change, Draft};
use fleet_core::preview::{Proposal, missing_components};
use fleet_model::assignment::{DEFAULT_BATCH_PERCENT, Strategy};
use fleet_model::states::PreviewEffect;
use fleet_model::{Assignment, ConfigState, ConnectionState, Slot};
use fleet_plan::Plan;
use fleet_store::{AgentQuery, AssignmentPreview, PreviewOutcome, RevisionRow};
use model::Selector;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{LargeBody, Parameters, PathParam};

use super::assignments::{find, percent, revision_of, selector};
use super::upgrades::Upgrade;
use super::{drafts, strategy};
use crate::context::Context;
use crate::plans::{ChangePlan, Refused};

/// Maximum number of rollouts that a preview takes into account besides its own.
const MAX_COMPANIONS: usize = 500;

/// Lists the agents governed by an assignment.
#[utoipa::path(get, path = "/assignments/{id}/agents", operation_id = "list_assigned_agents", tag = "assignments",
    params(("id" = String, Path, description = "The assignment's id."), AssignedQuery),
    responses((status = OK, description = "A page of agents.", body = AssignedPage)))]
pub(super) async fn agents(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    parameters: Parameters,
) -> Result<Json<AssignedPage>, ApiError> {
    let parameters = parameters.only(&["state", "limit", "cursor"])?;
    let plan = context.configs.plan();
    let found = find(&plan, &id)?;
    let state = parameters.parse("state", "a configuration state, or waiting", |text| match text {
        "waiting" => Some(ConfigState::Unmanaged),
        other => other.parse().ok(),
    })?;
    let query = AgentQuery {
        scope: caller.scope().cloned(),
        assignment: Some(found.id),
        slot: found.slot,
        config_state: state.filter(|state| *state != ConfigState::Unmanaged),
        waiting: state == Some(ConfigState::Unmanaged),
        cursor: parameters
            .parse("cursor", "the next_cursor of the previous page", |text| text.parse().ok())?,
        limit: parameters.limit()?,
        ..AgentQuery::default()
    };
    let mut page = context.fleet.list(query).await?;
    if found.slot != Slot::Config {
        let uids = page.items.iter().filter_map(|agent| agent.instance_uid.parse().ok()).collect();
        let mut placements = context.store.slot_placements(found.slot, uids).await?;
        for agent in &mut page.items {
            let placement = agent.instance_uid.parse().ok().and_then(|uid| placements.remove(&uid));
            let state = placement.and_then(|placement| agent_assignment(&plan, &placement));
            let (state, revision, reason) = match state {
                Some(state) => (state.state, state.revision, state.reason),
                None => (ConfigState::Unmanaged.into(), None, None),
            };
            agent.config.state = state;
            agent.config.revision = revision;
            agent.config.reason = reason;
        }
    }
    let goal = found.goal().and_then(|id| plan.revision(id)).map(|loaded| loaded.number);
    let items = page.items.into_iter().map(|agent| AssignedAgent {
        released: agent.config.revision.is_some() && agent.config.revision == goal,
        instance_uid: agent.instance_uid,
        name: agent.name,
        host: agent.host,
        connection: agent.state,
        state: agent.config.state,
        revision: agent.config.revision,
        error: agent.config.reason,
    });
    Ok(Json(AssignedPage { items: items.collect(), next_cursor: page.next_cursor, total: page.total }))
}

/// Previews what a revision would delete or stop, which agents would get it, and why others would not. Changes nothing.
#[utoipa::path(post, path = "/assignments/preview", operation_id = "preview_assignment", tag = "assignments",
    request_body = PreviewRequest, responses((status = OK, description = "The agents that would receive \
         it.", body = Preview)))]
pub(super) async fn preview(
    State(context): State<Context>,
    caller: Caller,
    LargeBody(request): LargeBody<PreviewRequest>,
) -> Result<Json<Preview>, ApiError> {
    let PreviewRequest { config, revision, priority, batch_percent, assignment, limit, with, files, .. } =
        request;
    let started = tokio::time::Instant::now();
    let is_draft = !files.is_empty();
    if is_draft && (revision.is_some() || !with.is_empty()) {
        return Err(ApiError::unprocessable(
            Some("files".to_owned()),
            "files conflicts with revision and with",
        ));
    }
    let (draft, slot) = match is_draft {
        true => drafts::next_revision(&context, &caller, &config, files).await?,
        false => saved_revision(&context, &caller, &config, revision).await?,
    };
    let row = &draft.row;
    let plan = context.configs.plan();
    let existing = find_visible(&context, &caller, &plan, assignment.as_deref()).await?;
    let slot = existing.map(|one| one.slot).filter(|it| *it == Slot::Layer(row.config)).unwrap_or(slot);
    let (percent, requested) = (percent(batch_percent)?, strategy::parse(request.strategy)?);
    let (percent, effective_strategy) = match existing {
        Some(one) => strategy::inherit(&context, (one, row), percent, requested).await?,
        None => (percent.unwrap_or(DEFAULT_BATCH_PERCENT), requested.for_new_rollout()),
    };
    let priority = priority.or(existing.map(|one| one.priority)).unwrap_or(0);
    let limit = limit.unwrap_or(100).clamp(1, 500);
    let selector = selector(&caller, &request.selector)?;
    crate::context::check_selector(&caller, &selector)?;
    let proposal = Proposal { id: existing.map(|one| one.id), slot, selector: &selector, priority };
    let mut found = context.configs.preview(proposal, row.id, limit).await?;
    let upgrade = Upgrade { context: &context, caller: &caller, proposal, version: row };
    let carried = upgrade.resolve(&request.configs).await?;
    let ChangePlan { impact, refused, .. } = match is_draft {
        true => context.plan_change(&caller, Change::Draft(proposal, &draft), limit).await?,
        false if !carried.is_empty() => {
            context.plan_change(&caller, Change::Upgrade(proposal, row, &carried), limit).await?
        }
        false => plan_rollout(&context, &caller, (existing, proposal, row), with, limit).await?,
    };
    count_refused(&context, (slot, row), &refused, &mut found).await?;
    let canaries = count_canaries(&context, &caller, proposal, row, &effective_strategy).await?;
    let stages = effective_strategy.stage_sizes(percent, found.would_apply, canaries);
    let missing_components =
        missing_components::find(&context.configs, proposal, row.id, draft.files.clone(), limit).await?;
    let (coverage, effects) = context.configs.coverage(&context.server, proposal, row.id, draft.files).await;
    let base = super::base::find(&context, &plan, existing, slot, &selector, row).await?;
    let leaving = leaving(&context, existing, proposal, limit).await?;
    let mut preview = Preview {
        build_check: None,
        base_revision: base.revision,
        warnings: base.warnings,
        matched: found.matched,
        gets: found.would_apply,
        changes: found.would_apply,
        offline: found.offline,
        incapable: found.not_configurable,
        outranked: found.outranked,
        overridden: found.overridden,
        batches: u32::try_from(stages.len()).unwrap_or(u32::MAX),
        total: found.matched,
        agents: found.agents.into_iter().map(|agent| preview_agent(&plan, slot, agent, &refused)).collect(),
        impact,
        leaving,
        gates: Some(strategy::gates(coverage, (slot, effects), &effective_strategy, percent)),
        missing_components,
        stages,
        strategy: fleet_api::strategy::with_defaults(&effective_strategy, percent),
    };
    upgrade.note_configs(&mut preview);
    if request.check_build {
        upgrade.add_check(&mut preview, (&request.configs, &carried), started).await?;
    }
    Ok(Json(preview))
}

/// Counts the agents whose offer would be withheld as not configurable.
async fn count_refused(
    context: &Context,
    (slot, row): (Slot, &RevisionRow),
    refused: &Refused,
    found: &mut AssignmentPreview,
) -> Result<(), ApiError> {
    let placements = context.store.slot_placements(slot, refused.keys().copied().collect()).await?;
    for (agent, _) in refused.values() {
        let count = match agent.connected {
            _ if placements.get(&agent.uid).is_some_and(|it| it.revision == Some(row.id)) => {
                &mut found.already_applied
            }
            true => &mut found.would_apply,
            false => &mut found.offline,
        };
        *count = count.saturating_sub(1);
        found.not_configurable += 1;
    }
    Ok(())
}

/// The agents that an assignment would lose by a new selector or priority.
async fn leaving(
    context: &Context,
    existing: Option<&Assignment>,
    proposal: Proposal<'_>,
    limit: u32,
) -> Result<ImpactList, ApiError> {
    let mut list = ImpactList::default();
    let Some(existing) = existing else { return Ok(list) };
    let detail = match existing.slot.is_layer() {
        true => "loses the layer, unless another rollout has it or it is all that the agent runs",
        false => "keeps what it has, unless another rollout applies",
    };
    for agent in context.configs.leaving(existing, proposal).await? {
        crate::plans::add(&mut list, &agent, detail, limit);
    }
    Ok(list)
}

async fn saved_revision(
    context: &Context,
    caller: &Caller,
    config: &str,
    number: Option<u32>,
) -> Result<(Draft, Slot), ApiError> {
    let (row, slot) = revision_of(context, caller, config, number).await?;
    let stored = context.store.revision_by_id(row.id).await?;
    let (config, row, files) = stored.ok_or_else(|| super::revisions::config_not_found(config))?;
    Ok((Draft { config, row, files }, slot))
}

/// How many connected agents the strategy's canary selector would reach.
async fn count_canaries(
    context: &Context,
    caller: &Caller,
    proposal: Proposal<'_>,
    row: &RevisionRow,
    strategy: &Strategy,
) -> Result<u64, ApiError> {
    let Some(Ok(canary)) = strategy.canary().map(Selector::parse_stored) else { return Ok(0) };
    crate::context::check_selector(caller, &canary)?;
    let both = Selector::try_new([proposal.selector.requirements(), canary.requirements()].concat());
    let both =
        both.map_err(|error| ApiError::unprocessable(Some("strategy.canary".into()), error.to_string()))?;
    Ok(context.configs.preview(Proposal { selector: &both, ..proposal }, row.id, 1).await?.would_apply)
}

/// Plans a rollout together with its companions, or a change to an assignment's selector or priority.
async fn plan_rollout(
    context: &Context,
    caller: &Caller,
    (existing, proposal, row): (Option<&Assignment>, Proposal<'_>, &RevisionRow),
    companions: Vec<Companion>,
    limit: u32,
) -> Result<ChangePlan, ApiError> {
    if companions.len() > MAX_COMPANIONS {
        let detail = format!("with can have at most {MAX_COMPANIONS} rollouts");
        return Err(ApiError::unprocessable(Some("with".to_owned()), detail));
    }
    let (plan, mut resolved) = (context.configs.plan(), Vec::new());
    for Companion { config, revision, selector: text, priority, assignment } in companions {
        let (row, slot) = revision_of(context, caller, &config, Some(revision)).await?;
        let known = find_visible(context, caller, &plan, assignment.as_deref()).await?;
        let priority = priority.or(known.map(|one| one.priority)).unwrap_or(0);
        let slot = known.map(|one| one.slot).filter(|it| *it == Slot::Layer(row.config)).unwrap_or(slot);
        resolved.push((known.map(|one| one.id), slot, selector(caller, &text)?, priority, row));
    }
    let mut others = Vec::new();
    for (id, slot, selector, priority, row) in &resolved {
        others.push((Proposal { id: *id, slot: *slot, selector, priority: *priority }, row));
    }
    let is_retargeted = |one: &&Assignment| {
        one.goal() == Some(row.id) && (&one.selector, one.priority) != (proposal.selector, proposal.priority)
    };
    let change = match existing.filter(is_retargeted) {
        Some(one) => Change::Retarget(one, proposal),
        None => Change::Rollout(proposal, row, &others),
    };
    context.plan_change(caller, change, limit).await
}

async fn find_visible<'p>(
    context: &Context,
    caller: &Caller,
    plan: &'p Plan,
    id: Option<&str>,
) -> Result<Option<&'p Assignment>, ApiError> {
    let Some(id) = id else { return Ok(None) };
    let (found, is_visible) = (find(plan, id)?, super::scope::visible(&context.configs, caller).await?);
    let missing = || ApiError::not_found(format!("there is no rollout {}", found.id));
    is_visible(found.id).then_some(Some(found)).ok_or_else(missing)
}

fn preview_agent(
    plan: &Plan,
    slot: Slot,
    agent: fleet_store::PreviewAgent,
    refused: &Refused,
) -> PreviewAgent {
    let non_empty = |text: String| (!text.is_empty()).then_some(text);
    let (outcome, reason) = match agent.outcome {
        _ if refused.contains_key(&agent.uid) => {
            (PreviewEffect::NotConfigurable, refused.get(&agent.uid).map(|(_, reason)| reason.clone()))
        }
        PreviewOutcome::WouldApply => (PreviewEffect::Gets, None),
        PreviewOutcome::AlreadyApplied => (PreviewEffect::HasIt, None),
        PreviewOutcome::Offline => (PreviewEffect::Offline, Some("receives it on reconnect".to_owned())),
        PreviewOutcome::NotConfigurable if slot.accepted_by(agent.capabilities) => {
            (PreviewEffect::NotConfigurable, Some("no build for its os.type and host.arch".to_owned()))
        }
        PreviewOutcome::NotConfigurable => {
            (PreviewEffect::NotConfigurable, Some(slot.unsupported_message().to_owned()))
        }
        PreviewOutcome::Unapproved => {
            (PreviewEffect::NotConfigurable, Some("the agent is not approved".to_owned()))
        }
        PreviewOutcome::Overridden => (PreviewEffect::Overridden, Some("pinned to a revision".to_owned())),
        PreviewOutcome::Outranked(id) => {
            (PreviewEffect::Outranked, Some(format!("rollout {id} takes precedence")))
        }
    };
    let state = agent.current.as_ref().map(|placement| placement.state.as_str().to_owned());
    let current = agent.current.and_then(|placement| placement.revision).and_then(|id| plan.revision(id));
    PreviewAgent {
        instance_uid: agent.uid.to_string(),
        name: non_empty(agent.name),
        host: non_empty(agent.host),
        connection: if agent.connected { ConnectionState::Connected } else { ConnectionState::Disconnected }
            .into(),
        outcome: outcome.into(),
        reason,
        now: current.map(|loaded| RevisionRef { config: loaded.config.clone(), revision: loaded.number }),
        state,
    }
}

/// Lists the layers, packages and connection profiles that are assigned to an agent.
#[utoipa::path(get, path = "/agents/{uid}/assignments", operation_id = "list_agent_assignments", tag = "assignments",
    params(("uid" = String, Path, description = "The agent's instance_uid.")),
    responses((status = OK, description = "Each with its state on the agent.", body = AgentAssignmentList)))]
pub(super) async fn agent_assignments(
    State(context): State<Context>,
    _: Caller,
    PathParam(uid): PathParam,
) -> Result<Json<AgentAssignmentList>, ApiError> {
    let uid = crate::context::instance_uid(&uid)?;
    super::overrides::require_agent(&context, uid).await?;
    let (placements, plan) = (context.store.agent_slots(uid).await?, context.configs.plan());
    Ok(Json(AgentAssignmentList {
        items: placements.iter().filter_map(|placement| agent_assignment(&plan, placement)).collect(),
    }))
}

fn agent_assignment(plan: &Plan, placement: &fleet_model::ConfigPlacement) -> Option<AgentAssignment> {
    let assignment = plan.assignment(placement.assignment?)?;
    let released = placement.revision.and_then(|id| plan.revision(id));
    Some(AgentAssignment {
        assignment: assignment.id.to_string(),
        kind: assignment.slot.kind().to_owned(),
        config: plan.revision(assignment.goal()?)?.config.clone(),
        revision: released.map(|loaded| loaded.number),
        version: released.and_then(|loaded| loaded.version()),
        state: placement.state.as_str().to_owned(),
        reason: (!placement.reason.is_empty()).then(|| plan.secrets.mask(&placement.reason)),
    })
}
