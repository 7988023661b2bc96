//! Lifecycle of rollout state machines: created when a rollout or the server starts, and dropped when the rollout ends.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use fleet_model::assignment::{ApplyStatus, Rollout};
use fleet_model::{Assignment, AssignmentState, ConfigPlacement, ConfigState, Grant};
use fleet_plan::Plan;
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use server_base::clock;
use store::StoreError;

use super::sequence::{is_superseded, neighbours};
use super::{Machine, Rollouts};
use crate::configs::live::immediate_grant;
use crate::configs::observed::Observed;
use crate::preview::preview_query;

impl Rollouts {
    /// Creates state machines for new rollouts and drops those of finished ones.
    pub(super) async fn sync_machines(&mut self) -> Result<(), StoreError> {
        // Wait for any change in progress. Otherwise no agent has the new revision yet, and an immediate rollout would
        // finish unmonitored.
        let configs = self.configs.clone();
        let _changing = configs.change_lock.lock().await;
        let plan = self.configs.plan();
        let synced = configs.sync().await;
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
        self.running.retain(|id, machine| {
            plan.assignment(*id).is_some_and(|assignment| machine.is_current(assignment))
        });
        self.former.retain(|id, _| !is_new_plan && self.running.contains_key(id));
        self.validations
            .retain(|id, _| plan.assignment(*id).is_some_and(|assignment| assignment.target.is_some()));
        self.record_departures(&plan, synced.departures);
        let mut result = Ok(());
        for assignment in plan.in_progress() {
            if let (AssignmentState::Rolling, Some(target)) = (assignment.state, assignment.target) {
                result = result.and(self.sync_machine(&plan, assignment.id, target, is_new_plan).await);
            }
        }
        for (uid, slot, update) in synced.updates {
            self.apply_update(&plan, uid, slot, &update);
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
            && self.former_agents(plan, assignment, target, known.iter().copied().collect()).await? == known
        {
            self.former.insert(id, known);
            return Ok(());
        }
        // A disconnected agent reports nothing, so the machine's own agents are checked whenever the plan changes.
        let is_unchecked = |uid| is_new_plan || self.rollout(id).is_none_or(|rollout| !rollout.has(uid));
        let unchecked = plan.grants(id).filter(|(uid, grant)| grant.is_for(target) && is_unchecked(*uid));
        let unchecked = unchecked.map(|(uid, _)| uid).collect();
        let left = self.former_agents(plan, assignment, target, unchecked).await?;
        let exists = self.running.contains_key(&id);
        let mut rollout = match self.running.remove(&id) {
            Some(machine) => machine.rollout,
            None => Rollout::new(assignment.batch_size, self.absence_timeout),
        };
        if !exists {
            rollout.set_expectations(super::coverage::expectations(plan, assignment));
            rollout.changed = super::coverage::changed_components(plan, assignment);
        }
        rollout.configure(assignment);
        let mut fresh = Vec::new();
        let granted = || plan.grants(id).filter(|(_, grant)| grant.is_for(target));
        for (uid, grant) in granted() {
            if left.contains(&uid) {
                rollout.forget(uid);
            } else if !rollout.has(uid) {
                fresh.push((uid, *grant));
            } else if grant.forgiven {
                rollout.ignore_agent(uid);
            }
        }
        let mut placements = HashMap::new();
        if !exists && !assignment.has_implicit_grants() {
            let uids = fresh.iter().map(|(uid, _)| *uid).collect();
            placements = self.store.slot_placements(assignment.slot, uids).await?;
        }
        rollout.reserve(fresh.len());
        for (uid, grant) in fresh {
            rollout.release(uid, &Grant { at: grant.at.max(self.started).min(clock::now()), ..grant });
            if exists && grant.at < assignment.updated_at {
                // It matches again, so it has only now been offered the revision.
                rollout.record_progress(uid, clock::now());
            }
            self.restore_status(&mut rollout, assignment, uid, placements.get(&uid));
        }
        if !exists && assignment.has_implicit_grants() {
            self.release_connected(&mut rollout, assignment, target);
        }
        let neighbours = neighbours(plan, assignment);
        let superseded = granted().filter(|(uid, grant)| is_superseded(plan, &neighbours, *uid, grant));
        superseded.for_each(|(uid, _)| rollout.supersede(uid));
        self.running.insert(id, Machine { target, started: assignment.rollout_started, rollout });
        self.former.insert(id, left);
        Ok(())
    }

    /// Adds the agents of an immediate rollout and their statuses, in one pass over the fleet.
    fn release_connected(&self, rollout: &mut Rollout, assignment: &Assignment, target: RevisionId) {
        let at = assignment.updated_at.max(self.started).min(clock::now());
        // Its only batch is the whole rollout.
        rollout.reserve(usize::try_from(assignment.batch_size).unwrap_or(0));
        let mut known = Vec::new();
        self.configs.observe_all(&self.server, assignment, |uid, observed| {
            // It has a stored grant, or a session on two servers, of which the later one counts.
            if rollout.has(uid) {
                known.push(uid);
            } else if let Some(grant) = immediate_grant(observed, assignment, target) {
                rollout.release(uid, &Grant { at, ..grant });
                copy_status(rollout, uid, observed);
            }
        });
        for uid in known {
            self.restore_status(rollout, assignment, uid, None);
        }
    }

    /// Gives a state machine the status of an agent that is new to it: the live one, or else the stored one.
    fn restore_status(
        &self,
        rollout: &mut Rollout,
        assignment: &Assignment,
        uid: InstanceUid,
        stored: Option<&ConfigPlacement>,
    ) {
        if let Some(stored) = stored
            && stored.revision == assignment.target
            && matches!(stored.state, ConfigState::InSync | ConfigState::Drifted)
        {
            rollout.update_status(uid, ApplyStatus::Applied, None);
        }
        if let Some(observed) = self.configs.observe(&self.server, assignment, uid, false) {
            copy_status(rollout, uid, &observed);
        }
    }

    /// Those of these agents that no longer match, that another assignment or a pin has taken, or that are offered nothing.
    async fn former_agents(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        target: RevisionId,
        uids: Vec<InstanceUid>,
    ) -> Result<HashSet<InstanceUid>, StoreError> {
        self.server.handler().counters.record_agent_checks(uids.len());
        let mut former = HashSet::new();
        let mut unseen = Vec::new();
        for uid in uids {
            let Some(agent) =
                self.configs.observe(&self.server, assignment, uid, false).filter(|agent| agent.is_described)
            else {
                unseen.push(uid);
                continue;
            };
            let own = agent.slot_status.filter(|status| status.desired.assignment() == Some(assignment.id));
            if own.is_none_or(|status| status.placement.is_withheld()) {
                former.insert(uid);
            }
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

fn copy_status(rollout: &mut Rollout, uid: InstanceUid, observed: &Observed) {
    if let Some(slot_status) = &observed.slot_status
        && let Some(apply_status) = slot_status.apply_status
    {
        rollout.update_status(uid, apply_status, observed.healthy);
        rollout.set_assumed(uid, slot_status.placement.is_assumed(apply_status));
    }
}
