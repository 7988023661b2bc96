//! Which configuration an agent is to run. An assignment binds a configuration to the agents of a selector; a
//! rollout brings it from one revision to another in batches. Pure: who is asked for, and what an answer means.
//!
//! Reading order: this file for the nouns, [`desired`] for what one agent gets, [`standing`] for how far it is,
//! [`rollout`] for who is next, by a [`strategy`] and the gate in [`delivery`]. `store` has the rows, `fleet` acts.

use std::fmt;
use std::str::FromStr;

use crate::selector::Selector;
use crate::time::UnixMillis;

pub mod damper;
pub mod delivery;
pub mod desired;
pub mod rollout;
pub mod slot;
pub mod standing;
pub mod strategy;

pub use damper::Damper;
pub use desired::{By, Desired, desired};
pub use rollout::{Fault, FaultKind, Rollout, Step};
pub use slot::Slot;
pub use standing::{ConfigState, Held, Place, Standing};
pub use strategy::Strategy;

/// The number of a configuration in the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct ConfigId(pub i64);

/// The number of a revision in the database; unique over all configurations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct RevisionId(pub i64);

/// The number of an assignment in the database; a smaller one is older.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct AssignmentId(pub i64);

impl fmt::Display for AssignmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// How many percent of the agents a batch has when nobody says otherwise.
pub const DEFAULT_BATCH_PERCENT: u8 = 10;

states! {
    /// Where an assignment stands.
    pub enum AssignmentState {
        /// A rollout is under way.
        Rolling = "rolling",
        /// A rollout waits for an operator.
        Paused = "paused",
        /// Every agent gets the settled revision.
        Done = "done",
        /// A rollout was given up: who has the new revision keeps it, nobody else gets it.
        Aborted = "aborted",
        /// The assignment is being taken away: agents are offered the empty configuration.
        Clearing = "clearing",
        /// A gate failed, and the released agents are returning to their previous revisions.
        RollingBack = "rolling back",
        /// They have. Nobody else gets the target.
        RolledBack = "rolled back",
    }
}

impl fmt::Display for AssignmentState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A word that is no state of an assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("use rolling, paused, done, aborted, clearing, rolling back or rolled back")]
pub struct UnknownState;

impl FromStr for AssignmentState {
    type Err = UnknownState;

    fn from_str(text: &str) -> Result<Self, UnknownState> {
        let text = text.replace(['_', '-'], " ");
        Self::ALL.into_iter().find(|state| state.as_str() == text).ok_or(UnknownState)
    }
}

/// A configuration for the agents of a selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// Its number.
    pub id: AssignmentId,
    /// What is assigned.
    pub config: ConfigId,
    /// The slot in which it competes with other assignments.
    pub slot: Slot,
    /// To whom.
    pub selector: Selector,
    /// The higher one wins where two assignments match; of equal ones the older.
    pub priority: i32,
    /// Where it stands.
    pub state: AssignmentState,
    /// What everybody gets to whom no rollout granted anything; `None` before the first rollout is through.
    pub settled: Option<RevisionId>,
    /// Where the rollout goes; `None` while there is none.
    pub target: Option<RevisionId>,
    /// How many percent of the agents a batch has, 1 to 100.
    pub batch_percent: u8,
    /// The same for the current or last rollout, which may have been started with its own value.
    pub rollout_percent: u8,
    /// How many agents a batch of the rollout has.
    pub batch_size: u64,
    /// How many batches were released.
    pub batches: u32,
    /// The default strategy of its rollouts.
    pub strategy: Strategy,
    /// The strategy of the current or last rollout.
    pub rollout_strategy: Strategy,
    /// When that rollout started.
    pub rollout_started: UnixMillis,
    /// Whether an operator has approved its next stage.
    pub approval: ApprovalState,
    /// Why it is paused or was rolled back.
    pub pause: Option<Fault>,
    /// Who made it.
    pub created_by: String,
    /// When.
    pub created_at: UnixMillis,
    /// When an operator or the rollout changed it last.
    pub updated_at: UnixMillis,
    /// Counts the changes.
    pub version: u64,
}

impl Assignment {
    /// What its agents are to come to: where the rollout goes, else what is settled.
    pub fn goal(&self) -> Option<RevisionId> {
        self.target.or(self.settled)
    }
}

/// The approval of a rollout's next stage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ApprovalState {
    /// The current stage has not passed, or needs none.
    #[default]
    NotAsked,
    /// It has passed, and the rollout waits.
    Pending,
    /// An operator gave it.
    Given,
}

/// What an agent has or had from the server in one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Given {
    /// This revision, which may be another resource's.
    Revision(RevisionId),
    /// Nothing from the server: its own configuration or the empty one, no package, or no own telemetry.
    Empty,
    /// Something that the server cannot offer again.
    Unknown,
}

impl Given {
    /// The revision, if it is one.
    pub const fn revision(self) -> Option<RevisionId> {
        if let Self::Revision(revision) = self { Some(revision) } else { None }
    }
}

/// What a rollout gave to one agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    /// What it is to run.
    pub revision: RevisionId,
    /// With which batch.
    pub batch: u32,
    /// Whether it was well at that time.
    pub was_healthy: bool,
    /// Whether an operator went on in spite of its fault.
    pub forgiven: bool,
    /// When.
    pub at: UnixMillis,
    /// What a rollback returns it to.
    pub previous: Given,
    /// Whether it was rolled back, and is to run `previous`.
    pub reverted: bool,
    /// The gate that it failed.
    pub failure: Option<FaultKind>,
    /// How it delivered telemetry before.
    pub baseline: Option<delivery::Baseline>,
}

impl Grant {
    /// A grant that knows nothing of the agent's past.
    pub const fn new(revision: RevisionId, batch: u32, was_healthy: bool, at: UnixMillis) -> Self {
        let (previous, forgiven, reverted) = (Given::Unknown, false, false);
        Self { revision, batch, was_healthy, forgiven, at, previous, reverted, failure: None, baseline: None }
    }

    /// What the agent is to run.
    pub const fn given(&self) -> Given {
        if self.reverted { self.previous } else { Given::Revision(self.revision) }
    }

    /// Whether the agent is part of a rollout to this revision.
    pub fn is_for(&self, target: RevisionId) -> bool {
        self.revision == target && !self.reverted
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An assignment of everything to everybody.
    pub(crate) fn assignment(id: i64) -> Assignment {
        Assignment {
            id: AssignmentId(id),
            config: ConfigId(1),
            slot: Slot::Config,
            selector: Selector::everything(),
            priority: 0,
            state: AssignmentState::Done,
            settled: None,
            target: None,
            batch_percent: DEFAULT_BATCH_PERCENT,
            batch_size: 1,
            rollout_percent: 10,
            batches: 0,
            strategy: Strategy::default(),
            rollout_strategy: Strategy::default(),
            rollout_started: UnixMillis(0),
            approval: ApprovalState::NotAsked,
            pause: None,
            created_by: "admin".to_owned(),
            created_at: UnixMillis(0),
            updated_at: UnixMillis(0),
            version: 1,
        }
    }

    #[test]
    fn states_read_back() {
        for state in AssignmentState::ALL {
            assert_eq!(state.as_str().parse(), Ok(state));
        }
        assert_eq!("over".parse::<AssignmentState>(), Err(UnknownState));
    }
}
