//! The deployment watch of the simulated control plane.

use hosting_model::hosting::{DeploymentState, Reading, SchemaCheck, SchemaSource, WATCH_PERIOD};
use model::RunningTime;
use scheduler::traffic::ProjectTraffic;
use scheduler::watch::rollback::RollbackInputs;
use scheduler::watch::{Finding, WatchInputs};

use super::Sim;

impl Sim {
    /// Judges the latest deployment and applies the result.
    pub(super) fn step_watch(&mut self) {
        self.step_watch_with(&ProjectTraffic::new());
    }

    pub(super) fn step_watch_with(&mut self, traffic: &ProjectTraffic) {
        let Some(deployment) = self.snapshot.deployment.as_ref().or(self.last_deployment.as_ref()) else {
            return;
        };
        let inputs = WatchInputs {
            snapshot: &self.snapshot,
            deployment,
            hosts: std::slice::from_ref(&self.host),
            is_transferring: self.is_transferring,
            traffic,
            now: RunningTime(self.now),
        };
        let changes = match inputs.judge() {
            Finding::Quiet | Finding::Recheck(_) => return,
            Finding::Changed(changes) => changes,
            Finding::Failed(item, cause) => {
                let deployed = self.snapshot.releases.keys().cloned().collect();
                let past =
                    RollbackInputs { runs: &[], deployed: &deployed, is_latest: true, is_frozen: false };
                let blocker = inputs.rollback_blocker(item, &past);
                inputs.conclude(item, &cause, blocker.as_ref(), past.runs)
            }
        };
        self.snapshot.deployment = Some(deployment.clone());
        changes.into_iter().for_each(|change| self.apply(change));
        if let Some(finished) = self.snapshot.deployment.take_if(|it| it.state.is_finished()) {
            self.last_deployment = Some(finished);
        }
    }

    /// Changes the deployment's state as the store does.
    pub(super) fn transition(&mut self, state: DeploymentState, reason: Option<String>) {
        let now = RunningTime(self.now);
        let deployment = self.snapshot.deployment.as_mut().unwrap();
        deployment.watch.until = match (deployment.state, state) {
            (DeploymentState::Running, DeploymentState::Done) => Some(now.after(WATCH_PERIOD)),
            (_, DeploymentState::Failed) => Some(RunningTime(i64::MAX)),
            _ => None,
        };
        deployment.state = state;
        deployment.reason = reason.or(deployment.reason.take());
        deployment.finished_at = state.is_finished().then_some(now);
        for item in &deployment.items {
            let service = self.snapshot.services.iter_mut().find(|it| it.id == item.service_id).unwrap();
            let is_applied = matches!(state, DeploymentState::Done | DeploymentState::Failed);
            service.current.clone_from(if is_applied { &item.to } else { &item.from });
        }
        if state.is_finished() {
            self.last_deployment = self.snapshot.deployment.take();
        }
    }

    /// Gives the latest deployment these fingerprints of a service's files; `None` if the look has failed.
    pub(crate) fn read_schema(&mut self, service: &str, before: Option<&str>, after: Option<&str>) {
        let [before, after] = [before, after].map(|fingerprint| match fingerprint {
            Some(text) => Reading::Read([("app.db".to_owned(), text.to_owned())].into()),
            None => Reading::Unavailable("its host is offline".to_owned()),
        });
        let source = SchemaSource::Files("data".to_owned());
        let deployment = self.snapshot.deployment.as_mut().or(self.last_deployment.as_mut()).unwrap();
        deployment.data.schemas = vec![SchemaCheck { service: service.to_owned(), source, before, after }];
    }

    pub(crate) fn clear_behaviors(&mut self) {
        self.behaviors.clear();
    }

    pub(crate) fn run_for(&mut self, seconds: u32) {
        self.steps(seconds * 4);
    }

    /// What a service is waiting for.
    pub(crate) fn waits_for(&self, service: &str) -> Option<String> {
        self.decide().pending_reasons.remove(&self.snapshot.service(service)?.id)
    }
}
