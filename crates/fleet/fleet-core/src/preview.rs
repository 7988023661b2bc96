//! Computes which agents an assignment would reach, for previews and for sizing a new rollout.

pub mod build_check;
pub mod change;
pub mod missing_components;
pub(crate) mod render;
pub mod view;

use std::collections::{HashMap, HashSet};

use fleet_model::assignment::{ApprovalState, DEFAULT_BATCH_PERCENT, Strategy};
use fleet_model::{Assignment, AssignmentState, Slot};
use fleet_plan::Plan;
use fleet_store::{AssignmentPreview, MatchCounts, PreviewQuery};
use model::{AssignmentId, ConfigId, RevisionId, RunningTime, Selector};
use store::StoreError;

use crate::configs::Configs;

/// An existing or proposed assignment.
#[derive(Debug, Clone, Copy)]
pub struct Proposal<'a> {
    /// `None` for a new one.
    pub id: Option<AssignmentId>,
    pub slot: Slot,
    pub selector: &'a Selector,
    pub priority: i32,
}

impl<'a> From<&'a Assignment> for Proposal<'a> {
    fn from(assignment: &'a Assignment) -> Self {
        Self {
            id: Some(assignment.id),
            slot: assignment.slot,
            selector: &assignment.selector,
            priority: assignment.priority,
        }
    }
}

impl Proposal<'_> {
    /// The assignment after its rollout of a revision of `config`.
    pub(super) fn settled(self, config: ConfigId, revision: RevisionId) -> Assignment {
        Assignment {
            id: self.id.unwrap_or(AssignmentId(i64::MAX)),
            config,
            slot: self.slot,
            selector: self.selector.clone(),
            priority: self.priority,
            state: AssignmentState::Done,
            settled: Some(revision),
            target: None,
            batch_percent: DEFAULT_BATCH_PERCENT,
            rollout_percent: DEFAULT_BATCH_PERCENT,
            batch_size: 1,
            batches: 0,
            strategy: Strategy::default(),
            rollout_strategy: Strategy::default(),
            rollout_started: RunningTime(0),
            approval: ApprovalState::NotRequested,
            pause: None,
            pairing: None,
            created_by: String::new(),
            created_at: RunningTime(0),
            updated_at: RunningTime(0),
            version: 0,
        }
    }
}

impl Configs {
    /// Returns the agents that would get a revision.
    pub async fn preview(
        &self,
        proposal: Proposal<'_>,
        revision: RevisionId,
        limit: u32,
    ) -> Result<AssignmentPreview, StoreError> {
        let query = preview_query(&self.plan(), proposal, revision, limit);
        self.store.preview(query).await
    }

    /// How many connected agents a rollout would reach.
    pub(super) async fn eligible(
        &self,
        proposal: Proposal<'_>,
        revision: RevisionId,
    ) -> Result<u64, StoreError> {
        Ok(self.preview(proposal, revision, 1).await?.would_apply)
    }

    /// How many agents each assignment in these slots matches.
    pub async fn match_counts(
        &self,
        plan: &Plan,
        wanted: HashSet<Slot>,
    ) -> Result<HashMap<AssignmentId, MatchCounts>, StoreError> {
        let mut slots: HashMap<Slot, Vec<_>> = HashMap::new();
        for assignment in plan.assignments().iter().filter(|one| wanted.contains(&one.slot)) {
            slots.entry(assignment.slot).or_default().push((assignment.id, assignment.selector.clone()));
        }
        self.store.match_counts(slots.into_iter().collect(), None).await
    }
}

pub(super) fn preview_query(
    plan: &Plan,
    proposal: Proposal<'_>,
    revision: RevisionId,
    limit: u32,
) -> PreviewQuery {
    let Proposal { id, slot, selector, priority } = proposal;
    // A new assignment is newer than all others.
    let effective_id = id.unwrap_or(AssignmentId(i64::MAX));
    let has_precedence = |one: &&Assignment| {
        one.slot == slot
            && one.id != effective_id
            && !plan.ranks_last(one)
            && (one.priority > priority || (one.priority == priority && one.id < effective_id))
    };
    let higher_priority =
        plan.assignments().iter().filter(has_precedence).map(|one| (one.id, one.selector.clone())).collect();
    let platforms = plan.catalogue.platform_selectors(revision);
    PreviewQuery {
        slot,
        selector: selector.clone(),
        higher_priority,
        platforms,
        revision: Some(revision),
        limit,
    }
}
