//! Converts rollout strategies and stages between API and model types.

use agent_config::gate::Effects;
use fleet_api::assignments::{GateCoverage, RolloutStage, RolloutStrategy};
use fleet_model::assignment::rollout::{Coverage, Phase, Status};
use fleet_model::assignment::strategy::RolloutRecord;
use fleet_model::assignment::{ApprovalState, SlotContent, Strategy};
use fleet_model::finding::{MAX_FINDINGS, is_valid_declaration};
use fleet_model::states::StagePhase;
use fleet_model::{Assignment, AssignmentState, Slot};
use fleet_plan::Plan;
use fleet_store::RevisionRow;
use model::Selector;
use model::stages::{MAX_SOAK, MAX_STAGES};
use serde::de::DeserializeOwned;
use server_base::clock::rfc3339;
use server_base::http::problem::ApiError;

use crate::context::Context;

fn invalid(field: &str, rule: impl std::fmt::Display) -> ApiError {
    ApiError::unprocessable(Some(format!("strategy.{field}")), format!("strategy.{field}: {rule}"))
}

fn parse_enum<T: DeserializeOwned>(
    field: &str,
    text: Option<String>,
    rule: &str,
) -> Result<Option<T>, ApiError> {
    text.map(|text| serde_json::from_value(text.into()).map_err(|_| invalid(field, rule))).transpose()
}

/// Parses and validates a requested strategy.
pub(super) fn parse(requested: RolloutStrategy) -> Result<Strategy, ApiError> {
    let RolloutStrategy { soak_seconds, later_soak_seconds, telemetry_gate, .. } = requested;
    for (field, seconds) in [("soak_seconds", soak_seconds), ("later_soak_seconds", later_soak_seconds)] {
        if seconds.is_some_and(|seconds| seconds > MAX_SOAK.as_secs()) {
            return Err(invalid(field, "must be at most 7 days"));
        }
    }
    let is_valid = |stages: &[u32]| {
        stages.len() <= MAX_STAGES
            && stages.is_sorted_by(|a, b| a < b)
            && stages.iter().all(|percent| (1..=100).contains(percent))
    };
    if !requested.stages.as_deref().is_none_or(is_valid) {
        return Err(invalid("stages", "use up to 20 increasing percentages from 1 to 100, such as 1,10,50"));
    }
    if requested.accept.len() > MAX_FINDINGS {
        return Err(invalid("accept", "use up to 64 IDs of findings; a final * stands for any text"));
    }
    if let Some(id) = requested.accept.iter().find(|id| !is_valid_declaration(id)) {
        let rule = format!(
            "{id:.100} does not begin with a kind of finding and a signal, and no entry may accept every signal; \
             use `dropped/traces/*` or `dropped/logs/service cart`, as `muster rollouts show` lists them"
        );
        return Err(invalid("accept", rule));
    }
    let canary =
        requested.canary.map(|text| Selector::parse(&text).map_err(|error| invalid("canary", error)));
    let budget =
        requested.failure_budget.map(|text| text.parse().map_err(|error| invalid("failure_budget", error)));
    Ok(Strategy {
        soak_seconds,
        later_soak_seconds,
        stages: requested.stages.map(|stages| stages.into_iter().map(|percent| percent as u8).collect()),
        canary: canary.transpose()?.map(|selector| selector.to_string()),
        approval: parse_enum("approval", requested.approval, "use none, first or every")?,
        failure_budget: budget.transpose()?,
        on_failure: parse_enum("on_failure", requested.on_failure, "use pause or rollback")?,
        telemetry_gate,
        accepted_drop: None,
        accept: requested.accept,
        review: None,
        record: None,
    })
}

/// Like [`parse`], for the lasting settings of an assignment.
pub(super) fn parse_settings(requested: RolloutStrategy) -> Result<Strategy, ApiError> {
    if !requested.accept.is_empty() {
        return Err(invalid("accept", "it holds for one revision; pass it to `set-revision` or `retry`"));
    }
    parse(requested)
}

/// A batch size in a request replaces inherited stages.
pub(super) fn with_batch(requested: Strategy, percent: Option<u8>) -> Strategy {
    Strategy { stages: requested.stages.or_else(|| percent.map(|_| Vec::new())), ..requested }
}

/// Whether a revision is an older one that the assignment has run. One that was only saved, or whose rollout stopped,
/// is as unproven as a new one.
pub(super) async fn is_rollback(
    context: &Context,
    assignment: &Assignment,
    revision: &RevisionRow,
) -> Result<bool, ApiError> {
    let current = assignment.goal().and_then(|id| Some(context.configs.plan().revision(id)?.number));
    if current <= Some(revision.number) {
        return Ok(false);
    }
    if assignment.settled == Some(revision.id) {
        return Ok(true);
    }
    Ok(context.store.has_run(assignment.id, revision.id).await?)
}

/// The batch size and strategy of a rollout of an existing assignment to `revision`.
pub(super) async fn inherit(
    context: &Context,
    (assignment, revision): (&Assignment, &RevisionRow),
    percent: Option<u8>,
    requested: Strategy,
) -> Result<(u8, Strategy), ApiError> {
    let requested = with_batch(requested, percent);
    // A rollback goes to all agents at once: the bad revision must be removed quickly, and the older one is proven.
    if is_rollback(context, assignment, revision).await? {
        let percent = percent.unwrap_or(100);
        return Ok((percent, requested.merged_over(&assignment.strategy.for_revert(percent))));
    }
    let is_retry = assignment.target == Some(revision.id);
    let base =
        if is_retry { assignment.rollout_strategy.clone() } else { assignment.strategy.for_new_rollout() };
    // Another rollout of the current revision keeps the pace of the last one.
    let is_repeat = assignment.goal() == Some(revision.id);
    let keeps_batches =
        is_repeat && requested.stages.is_none() && assignment.rollout_strategy.stages().is_empty();
    let percent = percent.or(keeps_batches.then_some(assignment.rollout_percent));
    Ok((percent.unwrap_or(assignment.batch_percent), with_batch(requested, percent).merged_over(&base)))
}

/// Returns a rollout's current stage. `status` is the latest status of its state machine.
pub(super) fn stage(
    plan: &Plan,
    assignment: &Assignment,
    status: Option<&Status>,
    awaited: Option<&Vec<String>>,
) -> RolloutStage {
    let review = assignment.rollout_strategy.review.clone().unwrap_or_default();
    let mut stage = RolloutStage {
        findings: fleet_api::strategy::findings(&review),
        data_notes: review.lines(),
        number: assignment.batches,
        started_at: rfc3339(assignment.rollout_started),
        accepted_drop: assignment.rollout_strategy.accepted_drop.unwrap_or_default().by_signal(),
        observed_drop: assignment.observed_drop().by_signal(),
        ..Default::default()
    };
    let mut released = 0;
    for (_, grant) in
        plan.grants(assignment.id).filter(|(_, grant)| Some(grant.revision) == assignment.target)
    {
        let is_stuck = grant.previous == SlotContent::Unknown && assignment.settled.is_none();
        released += 1;
        stage.failures += u64::from(grant.has_open_failure());
        stage.reverted += u64::from(grant.reverted && !is_stuck);
        stage.not_reverted += u64::from(grant.reverted && is_stuck);
    }
    stage.failures_allowed = assignment.rollout_strategy.budget().allows(released);
    if assignment.state != AssignmentState::Rolling {
        return stage;
    }
    // The stored approval is newer than the state machine's status.
    let is_pending = assignment.approval == ApprovalState::Pending
        && assignment.rollout_strategy.needs_approval(assignment.batches);
    let phase = match status.and_then(|status| status.phase) {
        _ if is_pending => Some(Phase::AwaitingApproval),
        phase => phase.filter(|phase| *phase != Phase::AwaitingApproval),
    };
    stage.phase = Some(phase.map_or(StagePhase::Applying.as_str(), Phase::as_str).to_owned());
    if let Some(Phase::Soaking(until)) = phase {
        stage.soak_ends_at = Some(rfc3339(until));
    }
    if let Some(status) = status {
        stage.failures_allowed = status.allowed;
        stage.telemetry_agents = status.measured;
        stage.waiting_for = awaited.cloned().unwrap_or_default();
    }
    stage
}

const fn telemetry_gap(coverage: Coverage) -> Option<&'static str> {
    if coverage.agents == 0 || coverage.telemetry > 0 {
        return None;
    }
    if coverage.unjudged > 0 && coverage.unseen == 0 {
        return Some("the agents had too little traffic to judge");
    }
    // Only Muster's supervisor validates, and it passes on whatever metrics a Collector has.
    if coverage.validation > 0 {
        return Some(
            "lost data goes unnoticed; it takes a healthy Collector with service.telemetry.metrics on",
        );
    }
    Some(
        "lost data goes unnoticed; it takes a healthy Collector with service.telemetry.metrics on, and either \
         `muster supervisor` or a supervisor with reports_own_metrics and a revision without metric readers",
    )
}

/// Restricts the possible coverage to the gates that this strategy enables. Agents other than Collectors are not
/// expected to have components or pipelines.
pub(super) fn gates(
    possible: Coverage,
    (slot, effects): (Slot, Effects),
    strategy: &Strategy,
    percent: u8,
) -> GateCoverage {
    let soaks = !strategy.soaks(percent).longest().is_zero();
    let Coverage { components, telemetry, unjudged, validation, .. } = possible;
    let is_for_sdks = slot.is_config() && !slot.is_layer() && !effects.is_for_collectors;
    let has_collectors = !is_for_sdks || components + telemetry + unjudged + validation > 0;
    let measures =
        soaks && has_collectors && strategy.telemetry_gate != Some(false) && slot != Slot::Telemetry;
    let validates = slot.is_config() && !strategy.is_immediate(percent);
    GateCoverage {
        agents: possible.agents,
        health: possible.health,
        components: (soaks && has_collectors).then_some(possible.components),
        telemetry: measures.then_some(possible.telemetry),
        telemetry_gap: telemetry_gap(possible).filter(|_| measures).map(str::to_owned),
        validation: (validates && has_collectors).then_some(possible.validation),
    }
}

/// Returns the gate coverage of an assignment's current or last rollout, or `None` if it was not recorded.
pub(super) fn recorded_coverage(
    plan: &Plan,
    assignment: &Assignment,
    status: Option<&Status>,
) -> Option<GateCoverage> {
    let live = status.filter(|_| assignment.state == AssignmentState::Rolling);
    // A Collector that the gate watches has no metrics while it restarts.
    let live = live.map(|Status { coverage, measured, .. }| Coverage {
        telemetry: coverage.telemetry.max(measured.saturating_sub(coverage.unjudged)),
        ..*coverage
    });
    let coverage = live.or(RolloutRecord::of(assignment).map(|record| record.coverage))?;
    let revision = assignment.goal().and_then(|id| plan.revision(id));
    let effects = revision.map(|revision| revision.gate_effects()).unwrap_or_default();
    Some(gates(
        coverage,
        (assignment.slot, effects),
        &assignment.rollout_strategy,
        assignment.rollout_percent,
    ))
}

/// Validates a configuration name with the same rules as the routes.
pub fn check_config_name(name: &str) -> Result<(), ApiError> {
    crate::names::config_name(name.to_owned()).map(drop)
}

/// Validates rollout settings with the same rules as the routes.
pub fn check_rollout(batch_percent: Option<u32>, requested: &RolloutStrategy) -> Result<(), ApiError> {
    super::assignments::percent(batch_percent)?;
    parse(requested.clone()).map(drop)
}
