//! Lifecycle of rollout state machines: created when a rollout or the server starts, and dropped when the rollout ends.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use fleet_model::assignment::{ApplyStatus, Rollout};
use fleet_model::{Assignment, AssignmentState, ConfigState, Grant};
use fleet_plan::Plan;
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use server_base::clock;
use store::StoreError;

use super::Rollouts;
use super::sequence::{is_superseded, neighbours};
use crate::configs::live::immediate_grant;
use crate::preview::preview_query;

impl Rollouts {
    /// Creates state machines for new rollouts and drops those of finished ones.
    pub(super) async fn sync_machines(&mut self) -> Result<(), StoreError> {
        // Wait for any change in progress. Otherwise no agent has the new revision yet, and an immediate rollout would
        // finish unmonitored.
        let configs = self.configs.clone();
        let _changing = configs.change_lock.lock().await;
        let (plan, synced) = (self.configs.plan(), configs.sync().await);
        let is_new_plan = self.synced.as_ref().is_none_or(|known| !Arc::ptr_eq(known, &plan));
        self.synced = synced.is_complete.then(|| plan.clone());
        if synced.members_changed {
            self.started = clock::now();
        }
        self.started = self.started.max(clock::resumed_at());
        let recovery = configs.recovery();
        if std::mem::replace(&mut self.recovery, recovery) != recovery {
            // Soak times and deadlines start again, because the rollouts were frozen.
            self.started = clock::now();
            self.running.clear();
        }
        self.running.retain(|id, ((target, started), _)| {
            plan.assignment(*id).is_some_and(|one| {
                (one.state, one.target, one.rollout_started)
                    == (AssignmentState::Rolling, Some(*target), *started)
            })
        });
        self.former.retain(|id, _| !is_new_plan && self.running.contains_key(id));
        self.validations.retain(|id, _| plan.assignment(*id).is_some_and(|one| one.target.is_some()));
        self.record_departures(&plan, synced.departures);
        let mut result = Ok(());
        for assignment in plan.in_progress() {
            if let (AssignmentState::Rolling, Some(target)) = (assignment.state, assignment.target) {
                result = result.and(self.sync_machine(&plan, assignment.id, target, is_new_plan).await);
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
        is_new_plan: bool,
    ) -> Result<(), StoreError> {
        let Some(assignment) = plan.assignment(id) else { return Ok(()) };
        // Without a new plan, only a former agent that returns can change the machine's agents.
        if let Some(known) = self.former.remove(&id)
            && self.former_agents(plan, (assignment, target), known.iter().copied().collect()).await? == known
        {
            self.former.insert(id, known);
            return Ok(());
        }
        // A disconnected agent reports nothing, so the machine's own agents are checked whenever the plan changes.
        let machine = self.running.get(&id).filter(|_| !is_new_plan);
        let is_unchecked = |uid| machine.is_none_or(|(_, rollout)| !rollout.has(uid));
        let unchecked = plan.grants(id).filter(|(uid, grant)| grant.is_for(target) && is_unchecked(*uid));
        let unchecked = unchecked.map(|(uid, _)| uid).collect();
        let left = self.former_agents(plan, (assignment, target), unchecked).await?;
        let exists = self.running.contains_key(&id);
        let mut rollout = match self.running.remove(&id) {
            Some((_, rollout)) => rollout,
            None => Rollout::new(assignment.batch_size, self.absence_timeout),
        };
        if !exists {
            rollout.set_expectations(super::coverage::expectations(plan, assignment));
        }
        rollout.configure(assignment);
        let mut fresh = Vec::new();
        if !exists && assignment.has_implicit_grants() {
            self.configs.observe_all(&self.server, assignment, |uid, observed| {
                fresh.extend(immediate_grant(observed, assignment, target).map(|grant| (uid, grant)));
            });
        }
        let granted = || plan.grants(id).filter(|(_, grant)| grant.is_for(target));
        for (uid, grant) in granted() {
            match rollout.has(uid) {
                _ if left.contains(&uid) => rollout.forget(uid),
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
            if exists && grant.at < assignment.updated_at {
                // It matches again, so it has only now been offered the revision.
                rollout.record_progress(uid, clock::now());
            }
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
                rollout.set_assumed(uid, slot_status.placement.is_assumed(apply_status));
            }
        }
        let neighbours = neighbours(plan, assignment);
        let superseded = granted().filter(|(uid, grant)| is_superseded(plan, &neighbours, *uid, grant));
        superseded.for_each(|(uid, _)| rollout.supersede(uid));
        self.running.insert(id, ((target, assignment.rollout_started), rollout));
        self.former.insert(id, left);
        Ok(())
    }

    /// Those of these agents that no longer match, that another assignment or a pin has taken, or that are offered nothing.
    async fn former_agents(
        &self,
        plan: &Plan,
        (assignment, target): (&Assignment, RevisionId),
        uids: Vec<InstanceUid>,
    ) -> Result<HashSet<InstanceUid>, StoreError> {
        self.server.handler().counters.record_agent_checks(uids.len());
        let (mut former, mut unseen) = (HashSet::new(), Vec::new());
        for uid in uids {
            let Some(agent) =
                self.configs.observe(&self.server, assignment, uid, false).filter(|it| it.is_described)
            else {
                unseen.push(uid);
                continue;
            };
            let own = agent.slot_status.filter(|it| it.desired.assignment() == Some(assignment.id));
            former.extend(own.is_none_or(|it| it.placement.is_withheld()).then_some(uid));
        }
        if !unseen.is_empty() {
            former.extend(
                unseen.iter().filter(|uid| assignment.slot.is_config() && plan.pinned(**uid).is_some()),
            );
            let query = preview_query(plan, assignment.into(), target, 0);
            let rivals = query.higher_priority.into_iter().map(|(_, selector)| selector).collect();
            former.extend(self.store.unclaimed_agents(unseen, query.selector, rivals).await?);
        }
        Ok(former)
    }
}
