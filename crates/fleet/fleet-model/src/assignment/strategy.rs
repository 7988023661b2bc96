//! How a rollout proceeds: stage sizes, soak times, approvals, the failure budget and what a failure causes.

mod drop;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

pub use model::stages::{Approval, MAX_SOAK, MAX_STAGES};
use serde::{Deserialize, Serialize};

pub use self::drop::{InvalidDrop, VolumeDrop};
use super::recovery::Answer;
use super::rollout::{Coverage, batch_size};
use crate::finding::Review;

/// The soak time of the first stage, unless the rollout is a single batch.
pub const DEFAULT_SOAK: Duration = Duration::from_secs(60);

/// Rollout options set by an operator; `None` means the default. Stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Strategy {
    /// The soak time of the first stage.
    pub soak_seconds: Option<u64>,
    /// The soak time of later stages.
    pub later_soak_seconds: Option<u64>,
    /// Increasing, cumulative percentages. Empty: equal batches.
    pub stages: Option<Vec<u8>>,
    /// The selector of an extra first stage. Empty: none.
    pub canary: Option<String>,
    /// After which stages an operator must approve.
    pub approval: Option<Approval>,
    /// How many agents may fail.
    pub failure_budget: Option<Budget>,
    /// Action when the failure budget is exceeded. A rollout [starts with one](Self::for_new_rollout), and pauses without.
    pub on_failure: Option<OnFailure>,
    /// Whether delivery is watched.
    pub telemetry_gate: Option<bool>,
    /// The drop in volume that the telemetry gate tolerates. A retry or a plan sets it, for one revision.
    pub accepted_drop: Option<VolumeDrop>,
    /// The findings that a request accepts in advance. They move to the review.
    #[serde(skip)]
    pub accept: Vec<String>,
    /// What one revision does to the data. Set when its rollout starts.
    pub review: Option<Review>,
    /// State stored by the rollout that uses this strategy. Not set by operators.
    pub record: Option<RolloutRecord>,
}

/// How long a stage's agents run the revision before the next stage begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Soaks {
    pub first: Duration,
    pub later: Duration,
}

impl Soaks {
    pub fn longest(self) -> Duration {
        self.first.max(self.later)
    }
}

/// Persisted state of a rollout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RolloutRecord {
    /// The rollout's start time. A retry inherits the strategy, so this tells its record from that of an earlier
    /// rollout.
    pub started: model::RunningTime,
    /// The number of agents that its stages are sized for; 0 before the first.
    pub fleet: u64,
    /// What its gates covered.
    pub coverage: Coverage,
    /// The stage at which it last ran out of agents. The gates no longer watch the agents released until then.
    pub closed_stage: u32,
    /// Whether it only brings the settled revision to agents that kept something else.
    pub is_catch_up: bool,
    /// A loss of the database's history, and a person's answer to it.
    pub answer: Option<(model::RunningTime, Answer)>,
    /// The start of a freeze during which a person let it go on.
    pub unfrozen: Option<model::RunningTime>,
    /// The drop in volume that stopped it. Accepting this drop lets a retry pass.
    pub observed_drop: VolumeDrop,
}

impl RolloutRecord {
    /// The record of an assignment's current or last rollout.
    pub fn of(assignment: &super::Assignment) -> Option<Self> {
        assignment.rollout_strategy.record.filter(|record| record.started == assignment.rollout_started)
    }
}

stored_states! {
    /// The action to take when a gate fails.
    pub enum OnFailure {
        /// The rollout waits for an operator.
        Pause = "pause",
        /// Each released agent returns to its previous revision.
        Rollback = "rollback",
    }
}

/// How many agents may fail before a rollout stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Budget {
    /// A number of agents.
    Agents(u32),
    /// A share of the agents released so far, rounded down.
    Percent(u8),
}

impl Budget {
    /// The failures that are tolerated among `released` agents.
    pub fn allows(self, released: u64) -> u64 {
        match self {
            Self::Agents(count) => count.into(),
            Self::Percent(percent) => released * u64::from(percent) / 100,
        }
    }
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agents(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// Error from parsing a `Budget`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("use a number of agents such as 2, or a whole percentage below 100 such as 5%")]
pub struct InvalidBudget;

impl FromStr for Budget {
    type Err = InvalidBudget;

    fn from_str(text: &str) -> Result<Self, InvalidBudget> {
        let budget = match text.strip_suffix('%') {
            Some(percent) => percent.parse().ok().filter(|percent| *percent < 100).map(Self::Percent),
            None => text.parse().ok().map(Self::Agents),
        };
        budget.ok_or(InvalidBudget)
    }
}

impl Strategy {
    /// This strategy, with its unset fields taken from `base`.
    #[must_use]
    pub fn merged_over(self, base: &Self) -> Self {
        Self {
            soak_seconds: self.soak_seconds.or(base.soak_seconds),
            later_soak_seconds: self.later_soak_seconds.or(base.later_soak_seconds),
            stages: self.stages.or_else(|| base.stages.clone()),
            canary: self.canary.or_else(|| base.canary.clone()),
            approval: self.approval.or(base.approval),
            failure_budget: self.failure_budget.or(base.failure_budget),
            on_failure: self.on_failure.or(base.on_failure),
            telemetry_gate: self.telemetry_gate.or(base.telemetry_gate),
            accepted_drop: self.accepted_drop.or(base.accepted_drop),
            review: self.review.or_else(|| base.review.clone()),
            accept: self.accept,
            record: base.record,
        }
    }

    /// Returns the strategy for a rollout of a new revision, which rolls back unless an operator chose to pause.
    #[must_use]
    pub fn for_new_rollout(&self) -> Self {
        Self { on_failure: self.on_failure.or(Some(OnFailure::Rollback)), ..self.clone() }
    }

    /// Returns the strategy for a rollout to an older revision. Nothing may delay it or bring the newer revision back.
    #[must_use]
    pub fn for_revert(&self, percent: u8) -> Self {
        Self {
            soak_seconds: self.soak_seconds.filter(|_| percent < 100),
            later_soak_seconds: self.later_soak_seconds.filter(|_| percent < 100),
            failure_budget: self.failure_budget,
            telemetry_gate: self.telemetry_gate,
            ..Self::default()
        }
    }

    /// The cumulative percentages; empty for equal batches.
    pub fn stages(&self) -> &[u8] {
        self.stages.as_deref().unwrap_or_default()
    }

    pub fn canary(&self) -> Option<&str> {
        self.canary.as_deref().filter(|text| !text.is_empty())
    }

    /// The review, if its findings stop the rollout.
    pub fn stopping_review(&self) -> Option<&Review> {
        self.review.as_ref().filter(|review| review.stops() && self.telemetry_gate != Some(false))
    }

    pub fn budget(&self) -> Budget {
        self.failure_budget.unwrap_or(Budget::Agents(0))
    }

    pub(super) fn is_single_batch(&self, percent: u8) -> bool {
        self.canary().is_none() && self.stages().first().copied().unwrap_or(percent) >= 100
    }

    /// The soak times of the first stage and of later ones, for a batch size of `percent`.
    pub fn soaks(&self, percent: u8) -> Soaks {
        let default = if self.is_single_batch(percent) { Duration::ZERO } else { DEFAULT_SOAK };
        let first = self.soak_seconds.map_or(default, Duration::from_secs);
        let later = Duration::from_secs(self.later_soak_seconds.unwrap_or(first.as_secs() / 4));
        Soaks { first, later }
    }

    /// Whether the target can be settled at the start: no agent is held back, soaked or rolled back, so no grants are
    /// needed.
    pub fn is_immediate(&self, percent: u8) -> bool {
        self.is_single_batch(percent)
            && self.soaks(percent).first.is_zero()
            && self.on_failure != Some(OnFailure::Rollback)
    }

    /// Whether an operator must approve before the stage after this one.
    pub fn needs_approval(&self, stage: u32) -> bool {
        match self.approval.unwrap_or_default() {
            Approval::None => false,
            Approval::First => stage == 1,
            Approval::Every => stage > 0,
        }
    }

    /// How many of `candidates` the next stage takes, other than a canary stage. Percentages refer to `fleet`.
    pub fn next_stage(&self, batch: u64, fleet: u64, released: u64, candidates: u64) -> u64 {
        if self.stages().is_empty() {
            return candidates.min(batch.max(1));
        }
        let mut totals = self.stages().iter().map(|percent| batch_size(fleet, *percent));
        match totals.find(|total| *total > released) {
            Some(total) if total < fleet => candidates.min(total - released),
            _ => candidates,
        }
    }

    /// The size of each stage for `agents`, of which `canaries` match the canary selector. Only a canary stage
    /// can be empty.
    pub fn stage_sizes(&self, percent: u8, agents: u64, canaries: u64) -> Vec<u64> {
        let mut sizes = Vec::from_iter(self.canary().map(|_| canaries));
        let mut released = canaries;
        while released < agents {
            let size = self.next_stage(batch_size(agents, percent), agents, released, agents - released);
            sizes.push(size);
            released += size;
        }
        sizes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn staged(stages: &[u8]) -> Strategy {
        Strategy { stages: Some(stages.to_vec()), ..Strategy::default() }
    }

    #[test]
    fn stages_grow_to_their_cumulative_share_and_cover_all_agents() {
        let canary = |strategy| Strategy { canary: Some("a=b".into()), ..strategy };
        assert_eq!(staged(&[1, 10, 50]).stage_sizes(10, 1000, 0), [10, 90, 400, 500]);
        assert_eq!(staged(&[1, 10, 50]).stage_sizes(10, 3, 0), [1, 1, 1], "no stage is empty");
        assert_eq!(canary(staged(&[1, 10, 100])).stage_sizes(10, 1000, 25), [25, 75, 900]);
        assert_eq!(canary(staged(&[])).stage_sizes(40, 10, 1), [1, 4, 4, 1]);
        assert_eq!(staged(&[5]).stage_sizes(10, 0, 0), [0u64; 0]);
    }

    #[test]
    fn only_a_single_batch_has_no_soak_by_default() {
        let seconds = |strategy: &Strategy, percent| {
            let Soaks { first, later } = strategy.soaks(percent);
            (first.as_secs(), later.as_secs(), strategy.is_immediate(percent))
        };
        let default = Strategy::default();
        assert_eq!(seconds(&default, 10), (60, 15, false));
        assert_eq!(seconds(&default, 100), (0, 0, true));
        assert_eq!(seconds(&staged(&[10]), 100), (60, 15, false));
        assert_eq!(
            seconds(&Strategy { canary: Some("a=b".into()), ..default.clone() }, 100),
            (60, 15, false)
        );
        assert_eq!(seconds(&Strategy { soak_seconds: Some(8), ..default.clone() }, 100), (8, 2, false));
        assert_eq!(
            seconds(&Strategy { on_failure: Some(OnFailure::Rollback), ..default }, 100),
            (0, 0, false)
        );
    }

    #[test]
    fn a_new_rollout_rolls_back_unless_told_to_pause() {
        let pausing = Strategy { on_failure: Some(OnFailure::Pause), ..Strategy::default() };
        assert_eq!(pausing.for_new_rollout(), pausing);
        assert_eq!(Strategy::default().for_new_rollout().on_failure, Some(OnFailure::Rollback));
        assert!(!Strategy::default().for_new_rollout().is_immediate(100));
    }

    #[test]
    fn revert_drops_options_that_would_delay_or_undo_it() {
        let staged = Strategy {
            soak_seconds: Some(600),
            canary: Some("a=b".into()),
            approval: Some(Approval::Every),
            on_failure: Some(OnFailure::Rollback),
            ..staged(&[1])
        };
        assert!(staged.for_revert(100).is_immediate(100));
        assert_eq!(staged.for_revert(50), Strategy { soak_seconds: Some(600), ..Strategy::default() });
    }

    #[test]
    fn budgets_round_trip_and_round_down() {
        for (text, allowed) in [("0", 0), ("3", 3), ("5%", 1), ("99%", 38)] {
            let budget: Budget = text.parse().unwrap();
            assert_eq!((budget.to_string().as_str(), budget.allows(39)), (text, allowed));
        }
        for text in ["", "%", "100%", "-1", "1.5%", "two"] {
            assert_eq!(text.parse::<Budget>(), Err(InvalidBudget), "{text}");
        }
    }
}
