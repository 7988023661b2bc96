//! Computes an agent's desired configuration. Reports, pushes and restarts all use this one function.

use super::{Assignment, AssignmentId, AssignmentState, RevisionId, SlotContent};

/// The source of a desired revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum DesiredSource {
    /// A per-agent override.
    Override,
    Assignment(AssignmentId),
}

/// An agent's desired configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Desired {
    /// Nothing is assigned; the agent keeps its current configuration.
    Unmanaged,
    /// An assignment matches, but its rollout has not reached the agent.
    Waiting(AssignmentId),
    Revision(DesiredSource, RevisionId),
    /// The assignment is withdrawn: the agent gets the empty configuration or, after a rollback, its previous one.
    Clear(AssignmentId),
}

impl Desired {
    /// Returns the winning assignment.
    pub const fn assignment(self) -> Option<AssignmentId> {
        match self {
            Self::Waiting(id) | Self::Clear(id) | Self::Revision(DesiredSource::Assignment(id), _) => {
                Some(id)
            }
            Self::Unmanaged | Self::Revision(DesiredSource::Override, _) => None,
        }
    }

    pub const fn revision(self) -> Option<RevisionId> {
        match self {
            Self::Revision(_, revision) => Some(revision),
            _ => None,
        }
    }
}

/// Sorts assignments by precedence: highest priority first, then oldest first.
pub fn order(assignments: &mut [Assignment]) {
    assignments.sort_by_key(|assignment| (std::cmp::Reverse(assignment.priority), assignment.id));
}

/// Returns an agent's desired configuration. `assignments` are those that match it, sorted by `order`. `granted`
/// returns the agent's grant from an assignment's rollout.
pub fn desired<'a>(
    pinned: Option<RevisionId>,
    mut assignments: impl Iterator<Item = &'a Assignment>,
    granted: impl Fn(AssignmentId) -> Option<SlotContent>,
) -> Desired {
    if let Some(revision) = pinned {
        return Desired::Revision(DesiredSource::Override, revision);
    }
    let Some(first) = assignments.next() else { return Desired::Unmanaged };
    let granted = granted(first.id);
    if first.state == AssignmentState::Clearing {
        // Only clear agents that received a revision from this assignment.
        return match granted.or(first.settled.map(SlotContent::Revision)) {
            Some(_) => Desired::Clear(first.id),
            None => Desired::Unmanaged,
        };
    }
    if granted == Some(SlotContent::Empty) {
        return Desired::Clear(first.id);
    }
    match granted.and_then(SlotContent::revision).or(first.settled) {
        Some(revision) => Desired::Revision(DesiredSource::Assignment(first.id), revision),
        None => Desired::Waiting(first.id),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::assignment;
    use super::*;

    const NONE: fn(AssignmentId) -> Option<SlotContent> = |_| None;

    fn settled(id: i64, revision: i64) -> Assignment {
        Assignment { settled: Some(RevisionId(revision)), ..assignment(id) }
    }

    #[test]
    fn an_override_wins_over_every_assignment() {
        let all = [settled(1, 11)];
        let actual = desired(Some(RevisionId(5)), all.iter(), NONE);
        assert_eq!(actual, Desired::Revision(DesiredSource::Override, RevisionId(5)));
    }

    #[test]
    fn highest_priority_wins_then_oldest() {
        let mut all = vec![settled(1, 11), settled(2, 12), settled(3, 13)];
        all[1].priority = 7;
        all[2].priority = 7;
        order(&mut all);
        let actual = desired(None, all.iter(), NONE);
        assert_eq!(actual, Desired::Revision(DesiredSource::Assignment(AssignmentId(2)), RevisionId(12)));
    }

    #[test]
    fn rollout_applies_only_to_granted_agents() {
        let rolling = Assignment { target: Some(RevisionId(12)), ..settled(1, 11) };
        let granted = desired(None, [&rolling].into_iter(), |_| Some(SlotContent::Revision(RevisionId(12))));
        assert_eq!(granted.revision(), Some(RevisionId(12)));
        assert_eq!(desired(None, [&rolling].into_iter(), NONE).revision(), Some(RevisionId(11)));
        let first = Assignment { settled: None, ..rolling };
        assert_eq!(desired(None, [&first].into_iter(), NONE), Desired::Waiting(AssignmentId(1)));
    }

    #[test]
    fn clearing_affects_only_agents_that_received_a_revision() {
        let clearing = Assignment { state: AssignmentState::Clearing, ..settled(1, 11) };
        assert_eq!(desired(None, [&clearing].into_iter(), NONE), Desired::Clear(AssignmentId(1)));
        let nothing = Assignment { settled: None, ..clearing };
        assert_eq!(desired(None, [&nothing].into_iter(), NONE), Desired::Unmanaged);
    }

    #[test]
    fn rollback_restores_previous_or_settled_revision() {
        let given = |assignment: &Assignment, given| desired(None, [assignment].into_iter(), |_| Some(given));
        assert_eq!(given(&settled(1, 11), SlotContent::Empty), Desired::Clear(AssignmentId(1)));
        assert_eq!(given(&settled(1, 11), SlotContent::Unknown).revision(), Some(RevisionId(11)));
        assert_eq!(given(&assignment(1), SlotContent::Unknown), Desired::Waiting(AssignmentId(1)));
    }

    #[test]
    fn unmatched_agent_is_unmanaged() {
        assert_eq!(desired(None, std::iter::empty(), NONE), Desired::Unmanaged);
    }
}
