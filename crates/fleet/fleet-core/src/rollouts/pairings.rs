//! Keeps a paired assignment's settled revision in step with the rollouts of its package. Its agents follow their builds
//! whatever it shows, so this changes no offer.

use fleet_model::assignment::pairing::Pairing;
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use server_base::clock;
use store::StoreError;

use super::Rollouts;

impl Rollouts {
    pub(super) async fn settle_pairings(&self) -> Result<(), StoreError> {
        if next_change(&self.configs.plan()).is_none() {
            return Ok(());
        }
        let _changing = self.configs.change_lock.lock().await;
        for _ in 0..self.configs.plan().assignments().len() {
            let plan = self.configs.plan();
            let Some(change) = next_change(&plan) else { break };
            self.commit_change(&plan, change).await?;
        }
        Ok(())
    }
}

fn next_change(plan: &Plan) -> Option<AssignmentChange> {
    plan.assignments().iter().find_map(|assignment| change(plan, assignment))
}

fn change(plan: &Plan, assignment: &Assignment) -> Option<AssignmentChange> {
    let pairing = assignment.pairing.as_ref()?;
    // Its own rollout comes first.
    if assignment.state != AssignmentState::Done || assignment.target.is_some() {
        return None;
    }
    if assignment.active_pairing().is_none() {
        let ended = Assignment { pairing: None, ..assignment.clone() };
        return Some(AssignmentChange { settle: true, ..AssignmentChange::of(ended) });
    }
    let settled = plan.revision_to_settle(pairing);
    if settled == pairing.settled {
        return None;
    }
    let updated = Assignment {
        settled: Some(settled),
        pairing: Some(Pairing { settled, ..pairing.clone() }),
        updated_at: clock::now(),
        ..assignment.clone()
    };
    let ran = (settled > pairing.settled).then_some(pairing.settled);
    Some(AssignmentChange { ran, settle: true, ..AssignmentChange::of(updated) })
}
