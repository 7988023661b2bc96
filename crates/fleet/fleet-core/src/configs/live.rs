//! Operations on an assignment's connected agents: recomputing their offers and collecting their faults.

use std::sync::Arc;
use std::time::Duration;

use fleet_model::assignment::rollout::APPLY_TIMEOUT;
use fleet_model::assignment::{FaultKind, Rollout};
use fleet_model::{Assignment, AssignmentState, ConfigPlacement, Grant, Slot};
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use server_base::clock;

use super::observed::Observed;
use super::{Configs, Plan};
use crate::opamp::{Endpoint, LiveAgent};

impl Configs {
    /// Re-evaluates every connected agent. Takes a few milliseconds per thousand agents.
    pub(crate) async fn decide_all(server: &Server<Endpoint>) {
        let configs = server.handler().configs.clone();
        server.visit(live_agents(server), move |agent| configs.decide(agent, None)).await;
    }

    /// Refreshes the agents controlled by an assignment whose matching has not changed.
    pub(crate) async fn refresh_all(server: &Server<Endpoint>, id: AssignmentId) {
        Self::refresh_some(server, live_agents(server), id).await;
    }

    /// Like `refresh_all`, for the given agents.
    pub(crate) async fn refresh_some(
        server: &Server<Endpoint>,
        agents: Vec<Arc<LiveAgent>>,
        id: AssignmentId,
    ) {
        let configs = server.handler().configs.clone();
        // A paired revision depends on the agent's attributes, and on its other slots.
        if configs.plan().has_pairings() {
            return server.visit(agents, move |agent| configs.decide(agent, None)).await;
        }
        let slot = configs.plan().assignment(id).map(|assignment| assignment.slot);
        match slot {
            Some(Slot::Config | Slot::Layer(_)) | None => {
                server.visit(agents, move |agent| configs.refresh(agent, id)).await
            }
            Some(_) => server.visit(agents, move |agent| configs.refresh_offers(agent)).await,
        }
    }

    /// The assignment that is done, but has to release a stage for a connected agent with this placement.
    pub(crate) fn awaited_assignment(
        &self,
        plan: &Plan,
        placement: &ConfigPlacement,
    ) -> Option<AssignmentId> {
        let assignment = plan.assignment(placement.assignment?)?;
        let may_wait =
            assignment.state == AssignmentState::Done && (assignment.target.is_some() || placement.is_kept());
        (may_wait && self.recovery().awaits_stage(assignment, placement)).then_some(assignment.id)
    }

    /// Returns a rollout's agents with open faults, from those released so far or from all agents in an immediate
    /// rollout.
    pub(crate) fn faulty(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        assignment: &Assignment,
    ) -> Vec<InstanceUid> {
        // Also forgive the agents whose silence or absence caused the pause, although the pause restarted their
        // deadline.
        let is_silence = assignment
            .pause
            .as_ref()
            .is_some_and(|fault| matches!(fault.kind, FaultKind::NoAnswer | FaultKind::Left));
        let now = clock::now().after(if is_silence { APPLY_TIMEOUT } else { Duration::ZERO });
        let mut rollout = Rollout::new(assignment.batch_size, None);
        if let Some(target) = assignment.target.filter(|_| assignment.has_implicit_grants()) {
            self.observe_all(server, assignment, |uid, observed| {
                immediate_grant(observed, assignment, target)
                    .iter()
                    .for_each(|grant| rollout.release(uid, grant));
            });
        }
        let grants = || {
            plan.grants(assignment.id)
                .filter(|(_, grant)| assignment.target.is_some_and(|id| grant.is_for(id)))
        };
        grants().for_each(|(uid, grant)| rollout.release(uid, grant));
        // The gate recorded only the first agent that disconnected, but the operator has seen them all.
        if assignment.pause.as_ref().is_some_and(|fault| fault.kind == FaultKind::Disconnected) {
            let disconnected =
                grants().filter(|(uid, _)| self.observe(server, assignment, *uid, false).is_none());
            disconnected.for_each(|(uid, _)| rollout.record(uid, FaultKind::Disconnected));
        }
        for uid in rollout.watched() {
            if let Some(observed) = self.observe(server, assignment, uid, false)
                && let Some(apply_status) = observed.apply_status()
            {
                rollout.update_status(uid, apply_status, observed.healthy);
            }
        }
        rollout.ignore_failures(now)
    }
}

/// Returns the implicit grant for an agent first seen during an immediate rollout.
pub(crate) fn late_joiner_grant(revision: RevisionId, was_healthy: bool) -> Grant {
    Grant::new(revision, 1, was_healthy, clock::now())
}

/// Returns an agent's implicit grant in an immediate rollout, or `None` if the rollout does not include it.
pub(crate) fn immediate_grant(
    observed: &Observed,
    assignment: &Assignment,
    target: RevisionId,
) -> Option<Grant> {
    let slot_status = observed.slot_status.as_ref()?;
    let (desired, was_healthy) = (slot_status.desired, slot_status.was_healthy);
    let is_targeted = desired.assignment() == Some(assignment.id) && desired.revision() == Some(target);
    let is_capable = slot_status.is_capable();
    let at = assignment.updated_at;
    (is_targeted && is_capable).then_some(Grant::new(target, 1, was_healthy, at))
}

/// Sorted by instance_uid, so that their replies to an offer are stored in batches of neighbouring rows.
pub(crate) fn live_agents(server: &Server<Endpoint>) -> Vec<Arc<LiveAgent>> {
    let mut agents = Vec::with_capacity(server.agents().len());
    server.agents().for_each(|agent| agents.push(agent.clone()));
    agents.sort_by_cached_key(|agent| agent.instance_uid());
    agents
}
