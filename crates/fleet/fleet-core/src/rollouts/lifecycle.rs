//! Lifecycle of rollout state machines: created when a rollout or the server starts, and dropped when the rollout ends.

use std::collections::HashMap;

use fleet_model::assignment::{ApplyStatus, Desired, Rollout};
use fleet_model::{Assignment, AssignmentState, ConfigState, Grant};
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use server_base::clock;
use store::StoreError;

use super::sequence::{is_superseded, neighbours};
use super::{Rollouts, is_assumed};
use crate::configs::live::immediate_grant;
use crate::plan::Plan;

impl Rollouts {
    /// Creates state machines for new rollouts and drops those of finished ones.
    pub(super) async fn sync_machines(&mut self) -> Result<(), StoreError> {
        // Wait for any change in progress. Otherwise no agent has the new revision yet, and an immediate rollout would
        // finish unmonitored.
        let configs = self.configs.clone();
        let _changing = configs.change_lock.lock().await;
        let (plan, synced) = (self.configs.plan(), configs.sync().await);
        self.synced = synced.is_complete.then(|| plan.clone());
        if synced.members_changed {
            self.started = clock::now();
        }
        let recovery = configs.recovery();
        if std::mem::replace(&mut self.recovery, recovery) != recovery {
            // Soak times and deadlines start again, because the clock may have jumped.
            self.started = clock::now();
            self.running.clear();
        }
        self.running.retain(|id, ((target, started), _)| {
            plan.assignment(*id).is_some_and(|one| {
                (one.state, one.target, one.rollout_started)
                    == (AssignmentState::Rolling, Some(*target), *started)
            })
        });
        self.validations.retain(|id, _| plan.assignment(*id).is_some_and(|one| one.target.is_some()));
        self.record_departures(&plan, synced.departures);
        let mut result = Ok(());
        for assignment in plan.assignments() {
            if let (AssignmentState::Rolling, Some(target)) = (assignment.state, assignment.target) {
                result = result.and(self.sync_machine(&plan, assignment.id, target).await);
            }
        }
        for (uid, slot, update) in synced.updates {
            self.apply_update(&plan, (uid, slot), &update);
        }
        result
    }

    /// Creates or updates a rollout's state machine. The rollout may predate this server's start. Agents that had
    /// applied the revision are not awaited. The others get a new deadline, since they could not respond while no
    /// server ran.
    async fn sync_machine(
        &mut self,
        plan: &Plan,
        id: AssignmentId,
        target: RevisionId,
    ) -> Result<(), StoreError> {
        let Some(assignment) = plan.assignment(id) else { return Ok(()) };
        let exists = self.running.contains_key(&id);
        let mut rollout = match self.running.remove(&id) {
            Some((_, rollout)) => rollout,
            None => Rollout::new(assignment.batch_size, self.absence_timeout),
        };
        if !exists {
            rollout.set_hold(super::coverage::hold(plan, assignment));
        }
        rollout.configure(assignment);
        let mut fresh = Vec::new();
        if !exists && assignment.has_implicit_grants() {
            self.configs.observe_all(&self.server, assignment, |uid, observed| {
                fresh.extend(immediate_grant(observed, assignment, target).map(|grant| (uid, grant)));
            });
        }
        let neighbours = neighbours(plan, assignment);
        for (uid, grant) in plan.grants(id).filter(|(_, grant)| grant.is_for(target)) {
            let grant =
                &Grant { forgiven: grant.forgiven || is_superseded(plan, &neighbours, uid, grant), ..*grant };
            match rollout.has(uid) {
                false if self.is_reassigned(uid, assignment) => {}
                false => fresh.push((uid, *grant)),
                true if grant.forgiven => rollout.ignore_agent(uid),
                true => {}
            }
        }
        let placements = match exists || assignment.has_implicit_grants() {
            true => HashMap::new(),
            false => {
                self.store
                    .slot_placements(assignment.slot, fresh.iter().map(|(uid, _)| *uid).collect())
                    .await?
            }
        };
        for (uid, grant) in fresh {
            rollout.release(uid, &Grant { at: grant.at.max(self.started).min(clock::now()), ..grant });
            let placement = placements.get(&uid).filter(|placement| placement.revision == Some(target));
            if placement.is_some_and(|placement| {
                matches!(placement.state, ConfigState::InSync | ConfigState::Drifted)
            }) {
                rollout.update_status(uid, ApplyStatus::Applied, None);
            }
            if let Some(observed) = self.configs.observe(&self.server, assignment, uid, false)
                && let Some(slot_status) = observed.slot_status
                && let Some(apply_status) = slot_status.apply_status
            {
                rollout.update_status(uid, apply_status, observed.healthy);
                rollout.set_assumed(uid, is_assumed(apply_status, &slot_status.placement));
            }
        }
        self.running.insert(id, ((target, assignment.rollout_started), rollout));
        Ok(())
    }

    /// Whether another assignment or an override has taken an agent since it was released, or it keeps what it runs.
    fn is_reassigned(&self, uid: InstanceUid, assignment: &Assignment) -> bool {
        let slot_status =
            self.configs.observe(&self.server, assignment, uid, false).and_then(|one| one.slot_status);
        slot_status.is_some_and(|one| {
            one.placement.is_kept()
                || (one.desired != Desired::Unmanaged && one.desired.assignment() != Some(assignment.id))
        })
    }
}
