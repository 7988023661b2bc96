//! Assignments decide which configuration an agent should run. An assignment binds a configuration to the agents that
//! match a selector, and a rollout moves it from one revision to another in batches. This module is pure.
//!
//! This file defines the core types. `desired` computes what one agent gets, `apply_status` its progress, and `rollout`
//! which agents are released next, according to a `strategy` and the gate in `delivery`. `fleet-store` persists the
//! state, and `fleet-core` acts on it.

use std::fmt;
use std::str::FromStr;

use model::selector::Selector;
use model::time::RunningTime;
use model::{AssignmentId, ConfigId, RevisionId};

pub mod actions;
pub mod apply_status;
pub mod conditions;
pub mod damper;
pub mod delivery;
pub mod desired;
pub mod index;
pub mod pairing;
pub mod reason;
pub mod recovery;
pub mod rollout;
pub mod slot;
pub mod slot_status;
pub mod strategy;

pub use apply_status::{ApplyStatus, ConfigPlacement, ConfigState, ReportedStatus};
pub use damper::Damper;
pub use desired::{Desired, DesiredSource, desired};
pub use rollout::{Fault, FaultKind, Rollout, Step};
pub use slot::Slot;
pub use strategy::Strategy;
use strategy::{OnFailure, RolloutRecord, Soaks, VolumeDrop};

/// Default batch size, as a percentage of the agents.
pub const DEFAULT_BATCH_PERCENT: u8 = 10;

states! {
    /// The state of an assignment.
    pub enum AssignmentState {
        /// A rollout is in progress.
        Rolling = "rolling",
        /// A rollout waits for an operator.
        Paused = "paused",
        /// No connected agent is left to release. A target that remains is not proven, and reaches later agents in stages.
        Done = "done",
        /// A rollout was aborted. Agents that have the new revision keep it, and no others get it.
        Aborted = "aborted",
        /// The assignment is being removed. Its agents are offered the empty configuration.
        Clearing = "clearing",
        /// A gate failed, and the released agents are returning to their previous revisions.
        RollingBack = "rolling back",
        /// The rollback has finished. No other agents get the target.
        RolledBack = "rolled back",
    }
}

impl fmt::Display for AssignmentState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Error from parsing an `AssignmentState`.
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

/// Binds a configuration to the agents that match a selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    pub id: AssignmentId,
    /// The assigned configuration.
    pub config: ConfigId,
    /// The slot in which it competes with other assignments.
    pub slot: Slot,
    /// The agents that it applies to.
    pub selector: Selector,
    /// If two assignments match, the higher priority wins. On a tie, the older one wins.
    pub priority: i32,
    pub state: AssignmentState,
    /// The revision for agents without a grant, or `None` until the first rollout finishes.
    pub settled: Option<RevisionId>,
    /// The revision being rolled out, or `None` if there is no rollout.
    pub target: Option<RevisionId>,
    /// Batch size as a percentage of the agents, 1 to 100.
    pub batch_percent: u8,
    /// The batch percentage of the current or last rollout, which may have been started with its own value.
    pub rollout_percent: u8,
    /// Number of agents per batch in the rollout.
    pub batch_size: u64,
    /// Number of batches released.
    pub batches: u32,
    /// The default strategy of its rollouts.
    pub strategy: Strategy,
    /// The strategy of the current or last rollout.
    pub rollout_strategy: Strategy,
    /// When that rollout started.
    pub rollout_started: RunningTime,
    /// Whether an operator has approved its next stage.
    pub approval: ApprovalState,
    /// Why it is paused or was rolled back.
    pub pause: Option<Fault>,
    /// The revisions that go with the builds of a package. See [`Self::active_pairing`].
    pub pairing: Option<pairing::Pairing>,
    /// The user who created it.
    pub created_by: String,
    pub created_at: RunningTime,
    /// When an operator or the rollout last changed it.
    pub updated_at: RunningTime,
    /// Incremented on every change.
    pub version: u64,
}

impl Assignment {
    /// The canary selector, if the next stage is the canary stage. A settled revision needs none.
    pub fn next_canary(&self) -> Option<Selector> {
        if self.batches > 0 || self.settled == self.target {
            return None;
        }
        Selector::parse_stored(self.rollout_strategy.canary()?).ok()
    }

    /// The soak times of its current or last rollout.
    pub fn soaks(&self) -> Soaks {
        self.rollout_strategy.soaks(self.rollout_percent)
    }

    /// This assignment, paused because no agent matches its canary selector.
    #[must_use]
    pub fn paused_for_canary(&self, now: RunningTime) -> Self {
        let selector = self.rollout_strategy.canary().unwrap_or_default();
        let text = format!(
            "no connected agent matches the canary selector {selector}; connect one or change it, then resume"
        );
        let pause = Some(Fault { kind: FaultKind::NoCanary, agent: None, text });
        Self { state: AssignmentState::Paused, pause, updated_at: now, ..self.clone() }
    }

    /// Returns the revision that its agents should converge on: the target, or else the settled one.
    pub fn goal(&self) -> Option<RevisionId> {
        self.target.or(self.settled)
    }

    /// Its pairing, unless its own rollout has settled another revision since.
    pub fn active_pairing(&self) -> Option<&pairing::Pairing> {
        self.pairing.as_ref().filter(|pairing| self.settled == Some(pairing.settled))
    }

    /// Whether an agent with this revision is where the assignment wants it, because its build calls for the revision.
    pub fn is_paired_to(&self, revision: Option<RevisionId>) -> bool {
        let pairing = self.active_pairing().filter(|_| self.goal() == self.settled);
        pairing.zip(revision).is_some_and(|(pairing, revision)| pairing.has(revision))
    }

    /// The revision that its agents have; `None` if its last rollout has left them on different ones, or with none.
    pub fn resting_revision(&self) -> Option<RevisionId> {
        match self.state {
            AssignmentState::Done => self.goal(),
            AssignmentState::RolledBack => self.settled,
            _ => None,
        }
    }

    /// Whether no stage of a rollout to this revision is left.
    pub fn is_done_with(&self, revision: RevisionId) -> bool {
        self.state == AssignmentState::Done && self.settled == Some(revision)
    }

    /// This assignment with one more pair, which also closes its last rollout. `None` without a resting revision.
    pub fn with_pair(&self, pair: pairing::Pair, now: RunningTime) -> Option<Self> {
        let settled = self.resting_revision()?;
        let pairing = self.active_pairing().filter(|pairing| pairing.settled == settled).cloned();
        Some(Self {
            state: AssignmentState::Done,
            settled: Some(settled),
            target: None,
            pause: None,
            pairing: Some(pairing.unwrap_or_else(|| pairing::Pairing::new(settled)).with(pair)),
            updated_at: now,
            ..self.clone()
        })
    }

    /// Whether a rollout, a rollback or its removal has begun and not ended.
    pub const fn is_in_progress(&self) -> bool {
        use AssignmentState::{Clearing, Paused, Rolling, RollingBack};
        matches!(self.state, Rolling | Paused | RollingBack | Clearing)
    }

    /// Whether a gate has rejected its target, and its agents are back or on their way.
    pub const fn is_rolled_back(&self) -> bool {
        matches!(self.state, AssignmentState::RollingBack | AssignmentState::RolledBack)
    }

    /// Whether its target can still be released to more agents.
    pub const fn is_open(&self) -> bool {
        use AssignmentState::{Done, Paused, Rolling};
        self.target.is_some() && matches!(self.state, Rolling | Paused | Done)
    }

    /// Whether its rollout watches every agent that has the target, because they get it without a grant.
    pub fn has_implicit_grants(&self) -> bool {
        self.target.is_some()
            && self.settled == self.target
            && RolloutRecord::of(self).is_none_or(|record| !record.is_catch_up)
    }

    /// Whether a fault rolls its rollout back, instead of pausing it.
    pub fn rolls_back_for(&self, fault: FaultKind) -> bool {
        // A revision that is already settled has no previous one to return to.
        if self.settled == self.target {
            return false;
        }
        // No rollback reaches agents that have followed their new settings to another server.
        if self.slot == Slot::Opamp && matches!(fault, FaultKind::Left | FaultKind::Disconnected) {
            return false;
        }
        self.rollout_strategy.on_failure == Some(OnFailure::Rollback)
    }

    /// The assignment after another rollout has rejected its goal.
    #[must_use]
    pub fn rejected_by(&self, other: AssignmentId, fault: &Fault, now: RunningTime) -> Self {
        let text = format!("in rollout {other}, which has the same revision: {}", fault.text);
        Self {
            state: AssignmentState::RollingBack,
            settled: self.settled.filter(|settled| Some(*settled) != self.goal()),
            target: self.goal(),
            pause: Some(Fault { text, ..fault.clone() }),
            updated_at: now,
            ..self.clone()
        }
    }

    /// The drop in volume that has stopped its rollout, if one has.
    pub fn observed_drop(&self) -> VolumeDrop {
        let is_cause = self.pause.as_ref().is_some_and(|fault| fault.kind == FaultKind::Telemetry);
        if !is_cause {
            return VolumeDrop::default();
        }
        RolloutRecord::of(self).unwrap_or_default().observed_drop
    }

    /// A retry that starts from the first stage measures again. Otherwise the open findings stand.
    pub fn restart_review(&mut self) {
        if self.batches == 0 {
            self.forget_findings();
        }
    }

    /// Keeps only those that were accepted.
    pub fn forget_findings(&mut self) {
        if let Some(review) = &mut self.rollout_strategy.review {
            review.findings.retain(|finding| finding.is_accepted);
            review.remarks = crate::finding::Remarks::default();
            review.share = crate::finding::Share::default();
        }
    }

    /// The record of its current rollout, created if needed.
    pub fn record_mut(&mut self) -> &mut RolloutRecord {
        let new = RolloutRecord { started: self.rollout_started, ..RolloutRecord::default() };
        let record = RolloutRecord::of(self).unwrap_or(new);
        self.rollout_strategy.record.insert(record)
    }

    /// The assignment after its rollout ran out of agents before it proved the target.
    #[must_use]
    pub fn suspended(&self, now: RunningTime) -> Self {
        let mut next = Self { state: AssignmentState::Done, pause: None, updated_at: now, ..self.clone() };
        next.record_mut().closed_stage = self.batches;
        next
    }

    /// The assignment after agents arrived that need stages. A suspended rollout continues; otherwise a new one
    /// catches them up with the settled revision.
    #[must_use]
    pub fn reopened(&self, now: RunningTime) -> Self {
        let mut next = Self { state: AssignmentState::Rolling, updated_at: now, ..self.clone() };
        if self.target.is_none() {
            let RolloutRecord { answer, unfrozen, .. } = RolloutRecord::of(self).unwrap_or_default();
            next.target = self.settled;
            next.batches = 0;
            next.approval = ApprovalState::NotRequested;
            next.rollout_started = now;
            *next.record_mut() = RolloutRecord {
                started: now,
                is_catch_up: true,
                answer,
                unfrozen,
                ..RolloutRecord::default()
            };
        }
        next
    }
}

/// The approval of a rollout's next stage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ApprovalState {
    /// The current stage has not passed, or needs no approval.
    #[default]
    NotRequested,
    /// The stage has passed, and the rollout is waiting for approval.
    Pending,
    /// An operator approved the next stage.
    Approved,
}

/// An agent's current or previous server-provided content in one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SlotContent {
    /// This revision, which may belong to another resource.
    Revision(RevisionId),
    /// Nothing from the server: its own configuration or the empty one, no package, or no own telemetry.
    Empty,
    /// Something that the server cannot offer again.
    Unknown,
}

impl SlotContent {
    /// The revision, if it is one.
    pub const fn revision(self) -> Option<RevisionId> {
        if let Self::Revision(revision) = self { Some(revision) } else { None }
    }
}

/// The record that a rollout released a revision to one agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    /// The released revision.
    pub revision: RevisionId,
    /// The batch that released it.
    pub batch: u32,
    /// Whether the agent was healthy at release.
    pub was_healthy: bool,
    /// Whether an operator resumed the rollout despite this agent's fault.
    pub forgiven: bool,
    pub at: RunningTime,
    /// What a rollback returns it to.
    pub previous: SlotContent,
    /// Whether it was rolled back, so that it should run `previous`.
    pub reverted: bool,
    /// The gate that it failed.
    pub failure: Option<FaultKind>,
    /// Its telemetry delivery before the release.
    pub baseline: Option<delivery::Baseline>,
}

impl Grant {
    /// Creates a grant with no previous state or baseline.
    pub const fn new(revision: RevisionId, batch: u32, was_healthy: bool, at: RunningTime) -> Self {
        Self {
            revision,
            batch,
            was_healthy,
            forgiven: false,
            at,
            previous: SlotContent::Unknown,
            reverted: false,
            failure: None,
            baseline: None,
        }
    }

    /// Whether the agent failed a gate, and no operator has ignored that.
    pub const fn has_open_failure(&self) -> bool {
        self.failure.is_some() && !self.forgiven
    }

    /// Returns what the agent should run.
    pub const fn content(&self) -> SlotContent {
        if self.reverted { self.previous } else { SlotContent::Revision(self.revision) }
    }

    /// Whether the agent is part of a rollout to this revision.
    pub fn is_for(&self, target: RevisionId) -> bool {
        self.revision == target && !self.reverted
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An assignment that matches all agents.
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
            rollout_started: RunningTime(0),
            approval: ApprovalState::NotRequested,
            pause: None,
            pairing: None,
            created_by: "admin".to_owned(),
            created_at: RunningTime(0),
            updated_at: RunningTime(0),
            version: 1,
        }
    }

    #[test]
    fn a_stored_rollout_without_a_choice_pauses_and_so_does_a_move_to_another_server() {
        let stored = Assignment { target: Some(RevisionId(1)), slot: Slot::Opamp, ..assignment(1) };
        assert!(!stored.rolls_back_for(FaultKind::Failed));
        let new = Assignment { rollout_strategy: stored.strategy.for_new_rollout(), ..stored };
        assert!(new.rolls_back_for(FaultKind::Failed));
        assert!(!new.rolls_back_for(FaultKind::Left));
        assert!(Assignment { slot: Slot::Config, ..new }.rolls_back_for(FaultKind::Left));
    }

    #[test]
    fn states_round_trip() {
        for state in AssignmentState::ALL {
            assert_eq!(state.as_str().parse(), Ok(state));
        }
        assert_eq!("over".parse::<AssignmentState>(), Err(UnknownState));
    }
}
