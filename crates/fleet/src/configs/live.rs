//! The live agents of an assignment: told anew what to run, and looked at for their faults.

use std::sync::Arc;
use std::time::Duration;

use model::assignment::rollout::ANSWER_WITHIN;
use model::assignment::{FaultKind, Rollout};
use model::{Assignment, AssignmentId, Grant, RevisionId, Slot};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use server_base::clock;

use super::observed::Observed;
use super::{Configs, Plan};
use crate::opamp::{Endpoint, LiveAgent};

impl Configs {
    /// Decides about every live agent anew: some milliseconds for each thousand.
    pub(super) async fn decide_all(server: &Server<Endpoint>) {
        let configs = server.handler().configs.clone();
        server.visit(live(server), move |agent| configs.decide(agent, None)).await;
    }

    /// The same for the agents about which an assignment decides, where it decides about the same ones as before.
    pub(super) async fn refresh_all(server: &Server<Endpoint>, id: AssignmentId) {
        Self::refresh_some(server, live(server), id).await;
    }

    /// The same for some of them.
    pub(super) async fn refresh_some(
        server: &Server<Endpoint>,
        agents: Vec<Arc<LiveAgent>>,
        id: AssignmentId,
    ) {
        let configs = server.handler().configs.clone();
        let slot = configs.plan().assignment(id).map(|one| one.slot);
        match slot {
            Some(Slot::Config | Slot::Layer(_)) | None => {
                server.visit(agents, move |agent| configs.refresh(agent, id)).await
            }
            Some(_) => server.visit(agents, move |agent| configs.update_offers(agent, None, false)).await,
        }
    }

    /// The agents of a rollout whose faults are open: those that it released, or all when it was for all at once.
    pub(super) fn faulty(
        &self,
        server: &Server<Endpoint>,
        plan: &Plan,
        assignment: &Assignment,
    ) -> Vec<InstanceUid> {
        // Whose silence or absence stopped it is forgiven, although the pause began its time anew.
        let is_silence = assignment
            .pause
            .as_ref()
            .is_some_and(|fault| matches!(fault.kind, FaultKind::NoAnswer | FaultKind::Left));
        let now = clock::now().after(if is_silence { ANSWER_WITHIN } else { Duration::ZERO });
        let mut rollout = Rollout::new(assignment.batch_size, None);
        if let Some(target) = assignment.target.filter(|target| assignment.settled == Some(*target)) {
            self.observe_all(server, assignment, |uid, observed| {
                at_once(observed, assignment, target).iter().for_each(|grant| rollout.release(uid, grant));
            });
        }
        let grants =
            || plan.grants(assignment.id).filter(|(_, to)| assignment.target.is_some_and(|id| to.is_for(id)));
        grants().for_each(|(uid, grant)| rollout.release(uid, grant));
        // The gate saw the first of the agents that disconnected, and the operator has seen them all.
        if assignment.pause.as_ref().is_some_and(|fault| fault.kind == FaultKind::Disconnected) {
            let gone = grants().filter(|(uid, _)| self.observe(server, assignment, *uid, false).is_none());
            gone.for_each(|(uid, _)| rollout.record(uid, FaultKind::Disconnected));
        }
        for uid in rollout.watched() {
            if let Some(observed) = self.observe(server, assignment, uid, false)
                && let Some(standing) = observed.standing()
            {
                rollout.hear(uid, standing, observed.healthy);
            }
        }
        rollout.forgive(now)
    }
}

/// What a rollout to all at once gave to an agent that was met on its way.
pub(super) fn met(revision: RevisionId, was_healthy: bool) -> Grant {
    Grant::new(revision, 1, was_healthy, clock::now())
}

/// What a rollout to all at once gave to an agent; `None` when it is not one of its agents.
pub(super) fn at_once(observed: &Observed, assignment: &Assignment, target: RevisionId) -> Option<Grant> {
    let tracked = observed.tracked.as_ref()?;
    let (placed, was_healthy) = (tracked.desired, tracked.was_healthy);
    let is_its = placed.assignment() == Some(assignment.id) && placed.revision() == Some(target);
    let takes = tracked.is_capable();
    let at = assignment.updated_at;
    (is_its && takes).then_some(Grant::new(target, 1, was_healthy, at))
}

pub(super) fn live(server: &Server<Endpoint>) -> Vec<Arc<LiveAgent>> {
    let mut agents = Vec::with_capacity(server.agents().len());
    server.agents().for_each(|agent| agents.push(agent.clone()));
    agents
}
