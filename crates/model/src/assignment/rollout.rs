//! How a rollout goes on: a machine without clock that hears how the released agents fare, and says whether the next
//! batch may go, or why not. Whoever carries it out writes a batch down before its offers leave, so that nothing is
//! lost or done twice; after a restart the machine is made anew from what was written.

mod machine;
mod released;

use std::time::Duration;

use crate::states::StagePhase;
use opamp_proto::InstanceUid;

pub use machine::Rollout;
pub use released::Incarnation;

use crate::time::UnixMillis;

/// How many restarts after an agent applied the revision are a loop.
pub const RESTART_LOOP: u8 = 3;

/// How long a released agent may take to say APPLIED, whether it is connected or not.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(300);

/// What stopped a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Of which kind.
    pub kind: FaultKind,
    /// The agent that it was seen on.
    pub agent: Option<InstanceUid>,
    /// What the agent or the operator says.
    pub text: String,
}

states! {
    /// The kind of a fault.
    pub enum FaultKind {
        /// An agent could not apply the revision.
        Failed = "failed",
        /// An agent that was well is not any more.
        HealthLost = "health lost",
        /// An agent gave no answer in time.
        NoAnswer = "no answer",
        /// The agents of a batch left, and none of them has applied the revision: it may be what ended them.
        Left = "left",
        /// An operator wants it so.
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

/// What to do now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Nothing before this time, unless something is heard. `None`: nothing at all.
    Wait(Option<UnixMillis>),
    /// Release so many agents.
    Release(u64),
    /// Ask an operator to approve the next stage.
    AskApproval,
    /// Pause or roll back.
    Stop(Fault),
    /// Everybody has it.
    Finish,
}

/// What a stage waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Answers, of which the first is due at this time.
    Applying(UnixMillis),
    /// The end of its soak time.
    Soaking(UnixMillis),
    /// Agents that are disconnected, or whose delivery is in doubt.
    Verifying,
    /// An operator.
    AwaitingApproval,
}

impl Phase {
    /// The words in the API and the CLI.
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

/// Where a rollout stands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Status {
    /// `None` once the stage has passed.
    pub phase: Option<Phase>,
    /// Agents that were released.
    pub released: u64,
    /// Those that run the revision and have passed every gate so far.
    pub healthy: u64,
    /// Those that count against the failure budget.
    pub failed: u64,
    /// How many the budget allows.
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
    /// All of them.
    pub agents: u64,
    /// Those that report health, and were healthy.
    pub health: u64,
    /// Those that report the health of their components.
    pub components: u64,
    /// Those whose delivery is judged.
    pub telemetry: u64,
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
            validation: self.validation + other.validation,
        }
    }
}

/// The size of a batch for so many agents: at least one.
pub fn batch_size(agents: u64, percent: u8) -> u64 {
    (agents * u64::from(percent.clamp(1, 100))).div_ceil(100).max(1)
}

#[cfg(test)]
mod churn_tests;
#[cfg(test)]
mod gate_tests;
#[cfg(test)]
mod tests;
