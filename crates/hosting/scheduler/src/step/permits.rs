//! What the updater asks before it adds, starts, promotes or stops a replica, and before it ends a deployment. Each
//! refusal records what is awaited, or the failure that it has found.

use host_proto::id::ServiceId;
use hosting_model::hosting::{Deployment, DeploymentStage, DeploymentState, FailureNote, Phase, Replica};

use super::{Change, ServiceContext, Step, Updater};
use crate::decide::FoundFailure;
use crate::ingress::gate::{self, Gate, IngressFacts, Obstacle};
use crate::{data_steps, ingress};

impl Step {
    /// Whether there is no obstacle.
    fn passes(&mut self, obstacle: Option<(&ServiceId, Obstacle)>) -> bool {
        let Some((service, obstacle)) = obstacle else { return true };
        let description = match obstacle {
            Obstacle::Wait(wait) => {
                self.requeue_by(wait.until);
                wait.awaited
            }
            Obstacle::Fail(cause, finder) => {
                self.refused.get_or_insert_with(|| FoundFailure::of(service, cause.clone(), finder));
                cause
            }
        };
        self.gated.insert(service.clone(), description);
        false
    }

    /// An adoption may change the routes again.
    fn has_adoption(&self) -> bool {
        self.changes.iter().any(|change| matches!(change, Change::Adopt { .. }))
    }
}

impl<'a> Updater<'a> {
    /// The gate of the deployment, if that is in `state`.
    fn gate(&self, step: &mut Step, state: DeploymentState) -> Option<Gate<'a>> {
        let Self { snapshot, hosts, observed, now, .. } = *self;
        let deployment = snapshot.deployment.as_ref().filter(|deployment| deployment.state == state)?;
        step.needs_ingress = true;
        let IngressFacts { probing, hosts: ingress, .. } = observed.ingress.as_ref()?;
        Some(Gate { probing, deployment, hosts, traffic: &observed.traffic, ingress, now })
    }

    /// Whether the deployment's data steps forbid something.
    fn awaits_data(&self, step: &mut Step, forbids: impl Fn(&Deployment) -> bool) -> bool {
        let deployment = self.snapshot.deployment.as_ref();
        let is_forbidden = deployment.is_some_and(|it| it.stage == DeploymentStage::Data && forbids(it));
        if is_forbidden {
            step.requeue_by(self.now.after(data_steps::POLL_INTERVAL));
        }
        is_forbidden
    }

    pub(super) fn may_finish_item(&self, step: &mut Step, service: &ServiceId) -> bool {
        !self.awaits_data(step, |_| true) && !step.gated.contains_key(service)
    }

    pub(super) fn may_finish(&self, step: &mut Step) -> bool {
        if self.awaits_data(step, |_| true) || !self.scope.held.is_empty() || !step.gated.is_empty() {
            return false;
        }
        let gate = self.gate(step, DeploymentState::Running);
        step.passes(gate.and_then(|gate| gate.before_done(!step.has_adoption())))
    }

    pub(super) fn may_finish_rollback(&self, step: &mut Step, notes: &mut Vec<FailureNote>) -> bool {
        let gate = self.gate(step, DeploymentState::RollingBack);
        !step.has_adoption() && step.passes(gate.and_then(|gate| gate.before_rolled_back(notes)))
    }
}

impl ServiceContext<'_> {
    pub(super) fn may_add(&self, step: &mut Step) -> bool {
        let id = &self.service.id;
        if self.updater.awaits_data(step, |it| data_steps::stays_stopped(self.snapshot, it, id)) {
            return false;
        }
        if self.updater.observed.lacks_addresses {
            step.pending_reasons.insert(id.clone(), "a free address on its networks".to_owned());
        }
        !self.updater.observed.lacks_addresses
    }

    /// Whether a prepared replica may start, or a serving one drain.
    pub(super) fn may_switch(&self, step: &mut Step, replica: &Replica) -> bool {
        !self.updater.awaits_data(step, |it| data_steps::is_only_prepared(it, &replica.service_id))
    }

    pub(super) fn may_promote(&self, step: &mut Step, replica: &Replica) -> bool {
        self.passes_gate(step, replica, |gate| gate.before_promotion(replica))
    }

    pub(super) fn may_adopt(&self, step: &mut Step, replica: &Replica) -> bool {
        self.passes_gate(step, replica, |gate| gate.before_adoption(replica))
    }

    pub(super) fn may_stop(&self, step: &mut Step, replica: &Replica) -> bool {
        if replica.phase == Phase::Draining
            && let Some(facts) = &self.updater.observed.ingress
            && let Some(host) = facts.undrained.get(&replica.id)
            && ingress::awaits_release(self.snapshot, replica, facts.holds_requests, self.now)
        {
            let description = format!("the ingress on {host} to drain replica {}", replica.number);
            step.pending_reasons.insert(replica.service_id.clone(), description);
            step.requeue_by(self.now.after(gate::POLL_INTERVAL));
            return false;
        }
        self.passes_gate(step, replica, |gate| gate.before_stop(replica))
    }

    fn passes_gate(
        &self,
        step: &mut Step,
        replica: &Replica,
        ask: impl Fn(Gate<'_>) -> Option<Obstacle>,
    ) -> bool {
        let obstacle = self.updater.gate(step, DeploymentState::Running).and_then(ask);
        step.passes(obstacle.map(|obstacle| (&replica.service_id, obstacle)))
    }
}
