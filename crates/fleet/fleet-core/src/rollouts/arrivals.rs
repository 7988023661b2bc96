//! Ends a rollout that has no candidates left, and reopens it when agents arrive that must not skip its stages.

use std::collections::HashSet;
use std::time::Duration;

use fleet_model::assignment::Rollout;
use fleet_model::assignment::rollout::APPLY_TIMEOUT;
use fleet_model::{Assignment, ConfigPlacement, ConfigState};
use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use model::{AssignmentId, RevisionId, RunningTime};
use server_base::clock;
use store::StoreError;
use tokio::time::Instant;

use super::Rollouts;
use super::steps::finish;

/// How often the store is searched for waiting agents that sent no update, such as those that were silent.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);
/// Agents that were lost this shortly before a rollout began are expected back.
const RECENT: Duration = Duration::from_secs(3600);

/// The assignments that agents wait for.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    assignments: HashSet<AssignmentId>,
    searched_at: Option<Instant>,
}

impl Rollouts {
    /// Notes a connected agent's placement, in case it waits for a stage.
    pub(super) fn note_arrival(&mut self, plan: &Plan, placement: &ConfigPlacement) {
        self.arrivals.assignments.extend(self.configs.awaited_assignment(plan, placement));
    }

    /// Reopens the rollouts that agents wait for.
    pub(super) async fn reopen_all(&mut self) -> Result<(), StoreError> {
        let configs = self.configs.clone();
        let recovery = self.configs.recovery();
        let plan = configs.plan();
        if self.arrivals.searched_at.is_none_or(|at| at.elapsed() >= SEARCH_INTERVAL) {
            if plan.assignments().iter().any(|assignment| recovery.may_reopen(assignment)) {
                let placements = self.store.connected_placements().await?;
                placements.iter().for_each(|placement| self.note_arrival(&plan, placement));
            }
            self.arrivals.searched_at = Some(Instant::now());
        }
        for id in std::mem::take(&mut self.arrivals.assignments) {
            let _changing = configs.change_lock.lock().await;
            let plan = configs.plan();
            let Some(assignment) = plan.assignment(id) else { continue };
            if !recovery.may_reopen(assignment) {
                continue;
            }
            if recovery.is_frozen(assignment) {
                self.arrivals.assignments.insert(id);
                continue;
            }
            self.commit_change(&plan, AssignmentChange::of(assignment.reopened(clock::now()))).await?;
        }
        Ok(())
    }

    /// Whether agents may run a stage that the database has lost. Another one would double the harm of a bad
    /// revision, so the rollout waits for them to reconnect, and for the answer to their hold.
    pub(super) async fn may_have_lost_stage(&self, assignment: &Assignment) -> Result<bool, StoreError> {
        let recovery = self.configs.recovery();
        let Some(lost_at) = recovery.lost_at else { return Ok(false) };
        if !recovery.may_be_outdated(assignment) {
            return Ok(false);
        }
        let waited = clock::now().since(lost_at.max(self.started));
        let is_early = assignment.batches == 0 && waited < self.absence_timeout.unwrap_or(APPLY_TIMEOUT);
        if is_early && self.absent(&self.configs.plan(), assignment).await? > 0 {
            return Ok(true);
        }
        Ok(self.store.kept_counts().await?.iter().any(|(id, _)| *id == Some(assignment.id)))
    }

    /// The change that ends a rollout: it settles a proven target, and leaves any other open. `None` while missing
    /// agents may still be reconnecting after a restart.
    pub(super) async fn end(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        target: RevisionId,
        now: RunningTime,
    ) -> Result<Option<AssignmentChange>, StoreError> {
        let Some(rollout) = self.rollout(assignment.id) else { return Ok(None) };
        if assignment.settled == Some(target) || self.is_proven(plan, assignment, rollout, now).await? {
            let ran = rollout.has_working_agent().then_some(target);
            return Ok(Some(AssignmentChange { ran, ..finish(assignment, target, now) }));
        }
        let is_reconnecting = assignment.batches > 0
            && assignment.updated_at < self.started
            && now.since(self.started) < self.absence_timeout.unwrap_or(APPLY_TIMEOUT);
        Ok((!is_reconnecting).then(|| AssignmentChange::of(assignment.suspended(now))))
    }

    async fn is_proven(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        rollout: &Rollout,
        now: RunningTime,
    ) -> Result<bool, StoreError> {
        if !rollout.is_proven(now, 0, 0) {
            return Ok(false);
        }
        let unreleased = self.unreleased(assignment).await?;
        Ok(rollout.is_proven(now, unreleased, self.absent(plan, assignment).await?))
    }

    /// How many of an assignment's agents are offline and expected back.
    async fn absent(&self, plan: &Plan, assignment: &Assignment) -> Result<u64, StoreError> {
        let rivals = plan.assignments().iter().filter(|rival| rival.slot == assignment.slot);
        let rivals = rivals.map(|rival| (rival.id, rival.selector.clone())).collect();
        let since = assignment.rollout_started.before(RECENT);
        let counts = self.store.match_counts(vec![(assignment.slot, rivals)], Some(since)).await?;
        Ok(counts.get(&assignment.id).map_or(0, |count| count.offline))
    }

    /// How many of an assignment's known agents lack its target, connected or not.
    pub(super) async fn unreleased(&self, assignment: &Assignment) -> Result<u64, StoreError> {
        let counts = self.store.assignment_counts().await?;
        let unreleased = counts.iter().filter(|count| {
            count.assignment == assignment.id
                && count.revision != assignment.target
                && count.state != ConfigState::NotConfigurable
        });
        Ok(unreleased.map(|count| count.agents).sum())
    }
}
