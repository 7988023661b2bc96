//! The rollout state machine. It has no clock: it takes the status of released agents and decides whether the next
//! batch may start. The caller persists each batch before sending its offers, so that nothing is lost or repeated, and
//! rebuilds the machine from the store after a restart.

mod machine;
mod released;

use std::time::Duration;

pub use machine::Rollout;
use model::time::RunningTime;
use opamp_proto::InstanceUid;
pub use released::Incarnation;

use crate::states::StagePhase;

/// Number of restarts after applying the revision that counts as a restart loop.
pub const RESTART_LOOP: u8 = 3;

/// Timeout for a released agent to report APPLIED, whether or not it is connected.
pub const APPLY_TIMEOUT: Duration = Duration::from_secs(300);

/// The failure that stopped a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    /// The affected agent.
    pub agent: Option<InstanceUid>,
    /// Message from the agent or the operator.
    pub text: String,
}

states! {
    pub enum FaultKind {
        /// An agent could not apply the revision.
        Failed = "failed",
        /// A healthy agent became unhealthy.
        HealthLost = "health lost",
        /// An agent did not respond in time.
        NoAnswer = "no answer",
        /// A batch's agents left before any of them applied the revision, which may have terminated them.
        Left = "left",
        /// Stopped by an operator.
        Operator = "operator",
        /// An agent keeps restarting.
        RestartLoop = "restart loop",
        /// An agent disconnected and stayed away.
        Disconnected = "disconnected",
        /// An agent stopped delivering telemetry.
        Telemetry = "telemetry",
        /// No connected agent matches the canary selector.
        NoCanary = "no canary",
    }
}

/// The next action for a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Wait until this time or the next agent update. `None` means no deadline.
    Wait(Option<RunningTime>),
    /// Release this many agents.
    Release(u64),
    /// Ask an operator to approve the next stage.
    AskApproval,
    /// Pause or roll back.
    Stop(Fault),
    /// No agent is left to release. [`Rollout::is_proven`] tells whether the target can be settled.
    Finish,
}

/// What a stage waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Agent responses; holds the earliest deadline.
    Applying(RunningTime),
    /// The end of its soak time.
    Soaking(RunningTime),
    /// Agents that are disconnected, or whose delivery is in doubt.
    Verifying,
    /// An operator.
    AwaitingApproval,
}

impl Phase {
    /// Returns the name used by the API and CLI.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Applying(_) => StagePhase::Applying,
            Self::Soaking(_) => StagePhase::Soaking,
            Self::Verifying => StagePhase::Verifying,
            Self::AwaitingApproval => StagePhase::AwaitingApproval,
        }
        .as_str()
    }
}

/// Why the telemetry gate holds a stage after its soak time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// A shared outage could hide a fault of the revision.
    Outage,
    /// A scrape or batch is awaited.
    Traffic,
}

/// Progress of a rollout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Status {
    /// `None` once the stage has passed.
    pub phase: Option<Phase>,
    pub doubt: Option<Doubt>,
    /// Agents that were released.
    pub released: u64,
    /// Those that run the revision and have passed every gate so far.
    pub healthy: u64,
    /// Those that count against the failure budget.
    pub failed: u64,
    /// Number of failures that the budget allows.
    pub allowed: u64,
    /// Those that the telemetry gate watches.
    pub measured: u64,
    /// What the gates have covered so far.
    pub coverage: Coverage,
}

/// How many agents each gate applies to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// Total number of agents.
    pub agents: u64,
    /// Those that report health, and were healthy.
    pub health: u64,
    /// Those that report the health of their components.
    pub components: u64,
    /// Agents whose telemetry delivery is checked.
    pub telemetry: u64,
    /// Agents that the telemetry gate watches, but could not judge. `telemetry` does not count them.
    pub unjudged: u64,
    /// Collectors that applied the revision while the telemetry gate got no metrics from them.
    pub unseen: u64,
    /// In a plan, those that can validate the revision first. Later, those that did.
    pub validation: u64,
}

impl Coverage {
    /// The coverage of both groups of agents.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            agents: self.agents + other.agents,
            health: self.health + other.health,
            components: self.components + other.components,
            telemetry: self.telemetry + other.telemetry,
            unjudged: self.unjudged + other.unjudged,
            unseen: self.unseen + other.unseen,
            validation: self.validation + other.validation,
        }
    }
}

/// Returns the batch size for a number of agents; at least 1.
pub fn batch_size(agents: u64, percent: u8) -> u64 {
    (agents * u64::from(percent.clamp(1, 100))).div_ceil(100).max(1)
}

/// Returns the order in which a rollout releases agents. It is independent of where and when an agent was created.
pub fn shuffle_key(uid: InstanceUid, id: model::AssignmentId) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325u64 ^ id.0.cast_unsigned();
    for byte in uid.as_bytes() {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash
}

#[cfg(test)]
mod arrival_tests;
#[cfg(test)]
mod churn_tests;
#[cfg(test)]
mod gate_tests;
#[cfg(test)]
mod rest_tests;
#[cfg(test)]
mod tests;
