//! Renders rollout strategies for the API and the audit log.

use fleet_model::assignment::Strategy;
use fleet_model::assignment::strategy::OnFailure;
use fleet_model::finding::{Finding, Review};

use crate::assignments::{RolloutFinding, RolloutStrategy};

/// Converts a strategy to its API type, with only the fields that are set.
pub fn json(strategy: &Strategy) -> RolloutStrategy {
    RolloutStrategy {
        soak_seconds: strategy.soak_seconds,
        later_soak_seconds: strategy.later_soak_seconds,
        stages: strategy.stages.as_ref().map(|stages| stages.iter().copied().map(u32::from).collect()),
        canary: strategy.canary.clone(),
        approval: strategy.approval.map(String::from),
        failure_budget: strategy.failure_budget.map(|budget| budget.to_string()),
        on_failure: strategy.on_failure.map(String::from),
        telemetry_gate: strategy.telemetry_gate,
        accept: strategy.accept.clone(),
    }
}

/// Like `json`, but fills in what a rollout with this strategy and a batch size of `percent` does.
pub fn with_defaults(strategy: &Strategy, percent: u8) -> RolloutStrategy {
    let soaks = strategy.soaks(percent);
    json(&strategy.clone().merged_over(&Strategy {
        soak_seconds: Some(soaks.first.as_secs()),
        later_soak_seconds: Some(soaks.later.as_secs()),
        stages: Some(Vec::new()),
        canary: Some(String::new()),
        approval: Some(Default::default()),
        failure_budget: Some(strategy.budget()),
        on_failure: Some(OnFailure::Pause),
        telemetry_gate: Some(true),
        accepted_drop: None,
        accept: Vec::new(),
        review: None,
        record: None,
    }))
}

pub fn findings(review: &Review) -> Vec<RolloutFinding> {
    let json = |finding: &Finding| RolloutFinding {
        id: finding.id(),
        kind: finding.change.kind().into(),
        signal: finding.signal.into(),
        detail: finding.detail.clone(),
        accepted: finding.is_accepted,
    };
    review.findings.iter().map(json).collect()
}
