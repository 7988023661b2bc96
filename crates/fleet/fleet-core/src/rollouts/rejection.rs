//! Keeps other rollouts from passing on a revision that one has rejected. They are rolled back while the first one still
//! is *rolling back*, because only afterwards does it give up its agents.

use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use model::AssignmentId;
use server_base::clock;
use store::StoreError;

use super::Rollouts;

impl Rollouts {
    /// Completes what a restart of the server has interrupted.
    pub(super) async fn spread_rejections(&self) -> Result<(), StoreError> {
        let plan = self.configs.plan();
        for assignment in plan.in_progress() {
            self.spread_rejection(assignment.id).await?;
        }
        Ok(())
    }

    /// If this rollout is rolling back, rolls back those that share its fate.
    pub(super) async fn spread_rejection(&self, id: AssignmentId) -> Result<(), StoreError> {
        let is_rolling_back = |assignment: &&Assignment| assignment.state == AssignmentState::RollingBack;
        if self.configs.plan().assignment(id).filter(is_rolling_back).is_none() {
            return Ok(());
        }
        let _changing = self.configs.change_lock.lock().await;
        let plan = self.configs.plan();
        let Some(failed) = plan.assignment(id).filter(is_rolling_back) else { return Ok(()) };
        let Some(fault) = &failed.pause else { return Ok(()) };
        for other in plan.assignments() {
            if self.shares_rejection(&plan, failed, other).await? {
                let updated = other.rejected_by(id, fault, clock::now());
                let change = AssignmentChange { revert: true, ..AssignmentChange::of(updated) };
                self.commit_change(&self.configs.plan(), change).await?;
            }
        }
        Ok(())
    }

    async fn shares_rejection(
        &self,
        plan: &Plan,
        failed: &Assignment,
        other: &Assignment,
    ) -> Result<bool, StoreError> {
        if other.slot != failed.slot || other.goal() != failed.target || other.is_rolled_back() {
            return Ok(false);
        }
        // An operator has started it in spite of the failure.
        if other.rollout_started > failed.updated_at {
            return Ok(false);
        }
        // A secret has one value, so the next one passes everywhere or nowhere.
        if plan.staged_by(failed).is_some() {
            return Ok(true);
        }
        // Only a rollout without a settled revision gives its agents to another.
        if failed.settled.is_some() || !other.is_open() || other.settled == other.target {
            return Ok(false);
        }
        let reverted: Vec<_> = plan.reverted(failed).map(|(uid, _)| uid).collect();
        let count = reverted.len();
        let unmatched = self.store.unclaimed_agents(reverted, other.selector.clone(), Vec::new()).await?;
        Ok(unmatched.len() < count)
    }
}
