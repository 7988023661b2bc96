//! Keeps the stored state of offline agents true when their assignment moves to another revision, or back. Each
//! iteration handles one page of agents, so a large fleet delays nothing. A new leader starts from the first page.

use fleet_model::assignment::Desired;
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use fleet_store::assignments::OfflinePlacement;
use model::{AssignmentId, RevisionId};
use store::StoreError;

use super::Rollouts;

/// What decides the revision of an assignment's offline agents.
type Basis = (AssignmentId, Option<RevisionId>, bool);

fn basis(assignment: &Assignment) -> Basis {
    let is_undone = assignment.is_rolled_back() || assignment.state == AssignmentState::Clearing;
    (assignment.id, assignment.settled, is_undone)
}

#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The assignments when the last sweep began.
    assignments: Vec<Basis>,
    /// Set during a sweep.
    cursor: Option<i64>,
}

/// Whether the agent will be offered something else when it returns.
fn has_missed(plan: &Plan, placement: &OfflinePlacement) -> bool {
    let Some(assignment) = plan.assignment(placement.assignment) else { return placement.is_missed };
    match plan.desired(assignment.slot, placement.uid, Some(assignment.id)) {
        Desired::Revision(_, revision) => {
            revision != placement.revision && !assignment.is_paired_to(Some(placement.revision))
        }
        Desired::Clear(_) => true,
        Desired::Unmanaged | Desired::Waiting(_) => placement.is_missed,
    }
}

impl Rollouts {
    pub(super) async fn review_offline_agents(&mut self) -> Result<(), StoreError> {
        let plan = self.configs.plan();
        if self.sweep.cursor.is_none() {
            let assignments: Vec<_> = plan.assignments().iter().map(basis).collect();
            if assignments != self.sweep.assignments {
                self.sweep = Sweep { assignments, cursor: Some(0) };
            }
        }
        let Some(cursor) = self.sweep.cursor else { return Ok(()) };
        let (mut stale, next) = self.store.offline_placements(cursor).await?;
        stale.retain(|placement| has_missed(&plan, placement) != placement.is_missed);
        if !stale.is_empty() {
            let uids: Vec<_> = stale.iter().map(|placement| placement.uid).collect();
            self.store.toggle_missed(stale).await?;
            self.hub.changed(uids.iter().copied());
        }
        self.sweep.cursor = next;
        Ok(())
    }
}
