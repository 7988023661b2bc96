//! The deployments of the simulated control plane: their states and their schemas.

use hosting_model::hosting::{
    Deployment, DeploymentFailure, DeploymentState, Reading, SchemaCheck, SchemaSource, WATCH_PERIOD,
};
use model::RunningTime;
use scheduler::Decision;

use super::Sim;

impl Sim {
    pub(super) fn latest_deployment(&mut self) -> &mut Deployment {
        self.snapshot.deployment.as_mut().or(self.last_deployment.as_mut()).unwrap()
    }

    pub(super) fn abort(&mut self) {
        if self.snapshot.deployment.as_ref().is_some_and(|it| it.state == DeploymentState::Running) {
            let deployment = self.latest_deployment();
            deployment.state = DeploymentState::RollingBack;
            deployment.stage = deployment.state.first_stage(&deployment.data);
            deployment.failure = Some(DeploymentFailure::of_project("aborted"));
        }
    }

    /// Changes the latest deployment's state as the store does.
    pub(super) fn transition(&mut self, state: DeploymentState, failure: Option<DeploymentFailure>) {
        let now = RunningTime(self.now);
        let mut deployment =
            self.snapshot.deployment.take().or_else(|| self.last_deployment.clone()).unwrap();
        deployment.watch.until = match (deployment.state, state) {
            (DeploymentState::Running, DeploymentState::Done) => Some(now.after(WATCH_PERIOD)),
            (_, DeploymentState::Failed) => Some(RunningTime(i64::MAX)),
            _ => None,
        };
        deployment.state = state;
        deployment.stage = state.first_stage(&deployment.data);
        deployment.failure = failure;
        deployment.finished_at = state.is_finished().then_some(now);
        for item in &deployment.items {
            let service = self.snapshot.services.iter_mut().find(|it| it.id == item.service_id).unwrap();
            let is_applied = matches!(state, DeploymentState::Done | DeploymentState::Failed);
            service.current.clone_from(if is_applied { &item.to } else { &item.from });
        }
        if state.is_finished() {
            self.last_deployment = Some(deployment);
        } else {
            self.snapshot.deployment = Some(deployment);
        }
    }

    /// Gives the latest deployment these fingerprints of a service's files; `None` if the look has failed.
    pub(crate) fn read_schema(&mut self, service: &str, before: Option<&str>, after: Option<&str>) {
        let [before, after] = [before, after].map(|fingerprint| match fingerprint {
            Some(text) => Reading::Read([("app.db".to_owned(), text.to_owned())].into()),
            None => Reading::Unavailable("its host is offline".to_owned()),
        });
        let source = SchemaSource::Files("data".to_owned());
        self.latest_deployment().data.schemas =
            vec![SchemaCheck { service: service.to_owned(), source, before, after }];
    }

    pub(crate) fn clear_behaviors(&mut self) {
        self.behaviors.clear();
    }

    pub(crate) fn run_for(&mut self, seconds: u32) {
        self.steps(seconds * 4);
    }

    /// What a service is waiting for.
    pub(crate) fn waits_for(&self, service: &str) -> Option<String> {
        let id = &self.snapshot.service(service)?.id;
        self.decide(|decision| match decision {
            Decision::Update(mut step) => step.pending_reasons.remove(id),
            Decision::Examine(mut reasons) => reasons.remove(id),
            Decision::Judge(..) => None,
        })
    }
}
