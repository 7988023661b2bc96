//! Canary settings of a service, and canary progress of a deployment.

use host_proto::canary::Comparison;
use model::RunningTime;
pub use model::stages::{Approval, MAX_SOAK, MAX_STAGES};
use serde::{Deserialize, Serialize};

/// `x-muster.canary`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CanarySpec {
    /// Increasing percentages of requests, each below 100.
    pub stages: Vec<u8>,
    /// Minimum duration of a stage.
    pub soak_ms: u64,
    /// The stages after which an operator must approve.
    pub approval: Approval,
    /// Minimum number of requests per release in a stage.
    pub min_requests: u64,
    /// Maximum increase in the error rate, in hundredths of a percentage point.
    pub max_error_increase: u32,
    /// Maximum increase in p95 latency, in hundredths of a percent.
    pub max_latency_increase: u32,
    /// Action after a soak with too few requests.
    pub on_low_traffic: LowTraffic,
    /// Whether a client address always gets the same release.
    pub sticky: bool,
}

impl Default for CanarySpec {
    fn default() -> Self {
        Self {
            stages: vec![5, 25, 50],
            soak_ms: 60_000,
            approval: Approval::None,
            min_requests: 50,
            max_error_increase: 100,
            max_latency_increase: 10_000,
            on_low_traffic: LowTraffic::Wait,
            sticky: false,
        }
    }
}

stored_states! {
    /// Action after a soak with too few requests to evaluate.
    pub enum LowTraffic {
        /// The stage lasts until there are enough, or an operator approves.
        Wait = "wait",
        Continue = "continue",
        Rollback = "rollback",
    }

    /// The state of a canary stage.
    pub enum StageState {
        Pending = "pending",
        Soaking = "soaking",
        /// The soak ended with too few requests to evaluate.
        LowTraffic = "too little traffic",
        AwaitingApproval = "awaiting approval",
        Passed = "passed",
        /// The stage ended with too few requests to evaluate.
        Unjudged = "not judged",
        Failed = "failed",
        /// The deployment ended first.
        Cancelled = "cancelled",
    }
}

impl StageState {
    /// Whether an operator can end the stage.
    pub const fn accepts_approval(self) -> bool {
        matches!(self, Self::LowTraffic | Self::AwaitingApproval)
    }

    /// Whether it has a result.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Passed | Self::Unjudged | Self::Failed | Self::Cancelled)
    }
}

/// One stage of a deployment's canary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// The new release's share of requests.
    pub percent: u8,
    pub state: StageState,
    pub started_at: Option<RunningTime>,
    /// Who approved the stage.
    pub approved_by: Option<String>,
    /// Request statistics at the last state change.
    pub traffic: Comparison,
}

impl CanarySpec {
    /// The stages of a new deployment.
    pub fn pending_stages(&self) -> Vec<Stage> {
        let stage = |percent: &u8| Stage {
            percent: *percent,
            state: StageState::Pending,
            started_at: None,
            approved_by: None,
            traffic: Comparison::default(),
        };
        self.stages.iter().map(stage).collect()
    }
}
