//! Rollout strategies and stages between the API and the model.

use api::assignments::{GateCoverage, RolloutStage, RolloutStrategy};
use model::assignment::rollout::{Coverage, Phase, Status};
use model::assignment::strategy::{MAX_SOAK, MAX_STAGES, Record};
use model::assignment::{ApprovalState, Given, Strategy};
use model::states::StagePhase;
use model::{Assignment, AssignmentState, Selector, Slot};
use serde::de::DeserializeOwned;
use server_base::clock::rfc3339;
use server_base::http::problem::ApiError;
use store::RevisionRow;

use crate::configs::Plan;

fn invalid(field: &str, rule: impl std::fmt::Display) -> ApiError {
    ApiError::unprocessable(Some(format!("strategy.{field}")), format!("strategy.{field}: {rule}"))
}

fn word<T: DeserializeOwned>(field: &str, text: Option<String>, rule: &str) -> Result<Option<T>, ApiError> {
    text.map(|text| serde_json::from_value(text.into()).map_err(|_| invalid(field, rule))).transpose()
}

impl crate::Runtime {
    /// Checks a configuration's name as the routes do.
    pub fn check_config_name(name: &str) -> Result<(), ApiError> {
        super::configs::config_name(name.to_owned()).map(drop)
    }

    /// Checks how an assignment is to roll out as the routes do.
    pub fn check_rollout(batch_percent: Option<u32>, asked: &RolloutStrategy) -> Result<(), ApiError> {
        super::assignments::percent(batch_percent)?;
        parse(asked.clone()).map(drop)
    }
}

/// Validates what a request asks for.
pub(super) fn parse(asked: RolloutStrategy) -> Result<Strategy, ApiError> {
    let RolloutStrategy { soak_seconds, later_soak_seconds, telemetry_gate, .. } = asked;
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
    if !asked.stages.as_deref().is_none_or(is_valid) {
        return Err(invalid("stages", "use up to 20 increasing percentages from 1 to 100, such as 1,10,50"));
    }
    let canary = asked.canary.map(|text| Selector::parse(&text).map_err(|error| invalid("canary", error)));
    let budget =
        asked.failure_budget.map(|text| text.parse().map_err(|error| invalid("failure_budget", error)));
    Ok(Strategy {
        soak_seconds,
        later_soak_seconds,
        stages: asked.stages.map(|stages| stages.into_iter().map(|percent| percent as u8).collect()),
        canary: canary.transpose()?.map(|selector| selector.to_string()),
        approval: word("approval", asked.approval, "use none, first or every")?,
        failure_budget: budget.transpose()?,
        on_failure: word("on_failure", asked.on_failure, "use pause or rollback")?,
        telemetry_gate,
        record: None,
    })
}

/// A batch size in a request replaces inherited stages.
pub(super) fn with_batch(asked: Strategy, percent: Option<u8>) -> Strategy {
    Strategy { stages: asked.stages.or_else(|| percent.map(|_| Vec::new())), ..asked }
}

/// The batch size and strategy of a rollout of an existing assignment to `revision`.
pub(super) fn inherit(
    plan: &Plan,
    (assignment, revision): (&Assignment, &RevisionRow),
    percent: Option<u8>,
    asked: Strategy,
) -> (u8, Strategy) {
    let asked = with_batch(asked, percent);
    let goal = assignment.goal().and_then(|id| plan.revision(id));
    // Going back is for everybody at once: a bad revision is to go, and the older one is known.
    if goal.is_some_and(|goal| revision.number < goal.number) {
        let percent = percent.unwrap_or(100);
        return (percent, asked.over(&assignment.strategy.going_back(percent)));
    }
    let is_retry = assignment.target == Some(revision.id);
    let base = if is_retry { &assignment.rollout_strategy } else { &assignment.strategy };
    (percent.unwrap_or(assignment.batch_percent), asked.over(base))
}

/// Only the fields that are set.
pub(super) fn json(strategy: &Strategy) -> RolloutStrategy {
    RolloutStrategy {
        soak_seconds: strategy.soak_seconds,
        later_soak_seconds: strategy.later_soak_seconds,
        stages: strategy.stages.as_ref().map(|stages| stages.iter().copied().map(u32::from).collect()),
        canary: strategy.canary.clone(),
        approval: strategy.approval.map(String::from),
        failure_budget: strategy.failure_budget.map(|budget| budget.to_string()),
        on_failure: strategy.on_failure.map(String::from),
        telemetry_gate: strategy.telemetry_gate,
    }
}

/// Every field, with the defaults for a batch size of `percent`.
pub(in crate::configs) fn in_effect(strategy: &Strategy, percent: u8) -> RolloutStrategy {
    let (first, later) = strategy.soaks(percent);
    json(&strategy.clone().over(&Strategy {
        soak_seconds: Some(first.as_secs()),
        later_soak_seconds: Some(later.as_secs()),
        stages: Some(Vec::new()),
        canary: Some(String::new()),
        approval: Some(Default::default()),
        failure_budget: Some(strategy.budget()),
        on_failure: Some(Default::default()),
        telemetry_gate: Some(true),
        record: None,
    }))
}

/// Where a rollout stands. `status` is what its machine last said.
pub(super) fn stage(plan: &Plan, one: &Assignment, status: Option<&Status>) -> RolloutStage {
    let mut stage =
        RolloutStage { number: one.batches, started_at: rfc3339(one.rollout_started), ..Default::default() };
    let mut released = 0;
    for (_, grant) in plan.grants(one.id).filter(|(_, grant)| Some(grant.revision) == one.target) {
        let is_stuck = grant.previous == Given::Unknown && one.settled.is_none();
        released += 1;
        stage.failures += u64::from(grant.failure.is_some() && !grant.forgiven);
        stage.reverted += u64::from(grant.reverted && !is_stuck);
        stage.not_reverted += u64::from(grant.reverted && is_stuck);
    }
    stage.failures_allowed = one.rollout_strategy.budget().allows(released);
    if one.state != AssignmentState::Rolling {
        return stage;
    }
    // The stored approval is newer than the machine's status.
    let is_pending =
        one.approval == ApprovalState::Pending && one.rollout_strategy.needs_approval(one.batches);
    let phase = match status.and_then(|status| status.phase) {
        _ if is_pending => Some(Phase::AwaitingApproval),
        phase => phase.filter(|phase| *phase != Phase::AwaitingApproval),
    };
    stage.phase = Some(phase.map_or(StagePhase::Applying.as_str(), Phase::as_str).to_owned());
    if let Some(Phase::Soaking(until)) = phase {
        stage.soak_ends_at = Some(rfc3339(until));
    }
    if let Some(status) = status {
        (stage.failures_allowed, stage.telemetry_agents) = (status.allowed, status.measured);
    }
    stage
}

/// What the gates of a rollout with this strategy cover of what they could.
pub(super) fn gates(could: Coverage, slot: Slot, strategy: &Strategy, percent: u8) -> GateCoverage {
    let (first, later) = strategy.soaks(percent);
    let soaks = !first.max(later).is_zero();
    let measures = soaks && strategy.telemetry_gate != Some(false) && slot != Slot::Telemetry;
    let validates = slot.is_config() && !strategy.is_at_once(percent);
    let mut gates = GateCoverage::default();
    (gates.agents, gates.health) = (could.agents, could.health);
    gates.components = soaks.then_some(could.components);
    gates.telemetry = measures.then_some(could.telemetry);
    gates.validation = validates.then_some(could.validation);
    gates
}

/// What the gates of an assignment's current or last rollout have covered; `None` if that was not recorded.
pub(super) fn covered(one: &Assignment, status: Option<&Status>) -> Option<GateCoverage> {
    let live = status.filter(|_| one.state == AssignmentState::Rolling).map(|status| status.coverage);
    let coverage = live.or(Record::of(one).map(|record| record.coverage))?;
    Some(gates(coverage, one.slot, &one.rollout_strategy, one.rollout_percent))
}
