//! Staged rollouts: the strategy, and a rollout's stage, gate coverage and timeline.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// How a rollout proceeds. In a request, omitted fields keep the assignment's value or the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RolloutStrategy {
    /// How long the first stage must stay healthy, up to 7 days. Default: 60, or 0 for a single batch of 100%.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub soak_seconds: Option<u64>,
    /// The same for later stages. Default: a quarter of `soak_seconds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub later_soak_seconds: Option<u64>,
    /// Up to 20 increasing, cumulative percentages, such as `[1, 10, 50]`; a final 100 is implied. Empty: equal
    /// batches of `batch_percent`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stages: Option<Vec<u32>>,
    /// A selector for the agents of an extra first stage. Empty: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<String>,
    /// After which stages an operator must approve: `none` (default), `first` or `every`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<states::StageApproval>)]
    pub approval: Option<String>,
    /// How many agents may fail: a count such as `2`, or a share of the released agents such as `5%`. Default: `0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_budget: Option<String>,
    /// `rollback` (default) or `pause`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<states::OnFailure>)]
    pub on_failure: Option<String>,
    /// Whether to check by their own metrics that Collectors deliver. Default: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub telemetry_gate: Option<bool>,
    /// Up to 64 IDs of findings that are intended, such as `dropped/logs/service cart`. A final `*` stands for any text.
    /// They hold for one revision, so only a request that starts a rollout takes them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<String>,
}

impl RolloutStrategy {
    /// Whether no field is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Progress of the current or last rollout.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutStage {
    /// How many stages were released.
    pub number: u32,
    /// While `rolling`: `applying`, `soaking`, `verifying` (a gate lacks evidence) or `awaiting approval`.
    #[schema(value_type = Option<states::StagePhase>, required)]
    pub phase: Option<String>,
    /// While `soaking`, when that ends at the earliest, RFC 3339.
    #[schema(required)]
    pub soak_ends_at: Option<String>,
    /// Agents that failed a gate and count against the failure budget.
    pub failures: u64,
    /// How many the budget allows for the agents released so far.
    pub failures_allowed: u64,
    /// Released agents that the telemetry gate watches.
    pub telemetry_agents: u64,
    /// Agents that an automatic rollback returns to their previous revision.
    pub reverted: u64,
    /// Agents that cannot be rolled back, because the server does not have their previous configuration.
    pub not_reverted: u64,
    /// When the rollout started, RFC 3339.
    pub started_at: String,
    /// The drop in volume that a retry accepted, as a percentage by signal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub accepted_drop: BTreeMap<String, u32>,
    /// The drop in volume that stopped the rollout. A retry can accept it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub observed_drop: BTreeMap<String, u32>,
    /// What the revision does to the data, most serious first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<RolloutFinding>,
    /// What was compared, and what was not.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data_notes: Vec<String>,
    /// Up to ten sources whose next records the stage waits for, each with its host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
}

/// A change in the data that a plan or a stage has shown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutFinding {
    /// What a strategy's `accept` takes, such as `dropped/logs/service cart`.
    #[serde(default)]
    pub id: String,
    /// Such as `dropped records`.
    #[schema(value_type = states::EffectKind)]
    pub kind: String,
    /// `traces`, `metrics`, `logs` or `profiles`.
    pub signal: String,
    /// Such as `drops all logs of service cart for otlp`.
    pub detail: String,
    /// Whether a person has accepted it, or it needs nobody to.
    pub accepted: bool,
}

/// Body and response of `/rollout-policy`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutPolicy {
    /// Whether a rollout will `stop` for a finding that nobody has accepted, or only `report` it.
    #[schema(value_type = states::OnFindings)]
    pub on_findings: String,
}

/// The number of agents that each gate of a rollout covers. `null` means that the gate is disabled; 0, that it covers
/// no agents.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GateCoverage {
    /// In a preview, the connected agents that would get the revision. Later, the agents released so far.
    pub agents: u64,
    /// Those that report health and were healthy before.
    pub health: u64,
    /// Those that report the health of their components.
    #[schema(required)]
    pub components: Option<u64>,
    /// Those whose delivery is checked using their own metrics.
    #[schema(required)]
    pub telemetry: Option<u64>,
    /// Why the telemetry gate covers no agent, if it is on and does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub telemetry_gap: Option<String>,
    /// In a preview, the agents that can validate the revision before the first stage. Later, those that accepted it.
    #[schema(required)]
    pub validation: Option<u64>,
}

/// Response of `GET /assignments/{id}/timeline`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RolloutTimeline {
    /// Samples of the current or last rollout, oldest first: one at each change of stage or state, and one every
    /// 2 seconds or 1% of the rollout's age.
    pub points: Vec<RolloutPoint>,
}

/// A sample of a rollout's progress.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RolloutPoint {
    /// RFC 3339 timestamp.
    pub at: String,
    /// The assignment's state.
    #[schema(value_type = states::AssignmentState)]
    pub state: String,
    /// How many stages were released.
    pub stage: u32,
    /// Agents that were released.
    pub released: u64,
    /// Of those, how many run the revision and have passed every gate so far.
    pub healthy: u64,
    /// Of those, how many failed a gate.
    pub failed: u64,
    /// Of those, how many are back on their previous revision.
    pub reverted: u64,
    /// Mean items sent per second by a released agent; `null` without own metrics.
    #[schema(required)]
    pub updated_sent_per_second: Option<f64>,
    /// The same for the assignment's other agents.
    #[schema(required)]
    pub others_sent_per_second: Option<f64>,
}
