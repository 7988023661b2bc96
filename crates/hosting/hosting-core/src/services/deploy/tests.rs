//! Plans without a server. [`Shop`] keeps a project in memory, and finishes each draft at once.

mod build_arguments;
mod missing_inputs;
mod overrides;
mod references;
mod rollbacks;
mod untouched;

use std::collections::BTreeMap;

use host_proto::id::{HostId, ReleaseId, ReplicaId};
use hosting_api::services::source::{Commit, Push, Redeploy};
use hosting_api::services::{Deploy, TextFile};
use hosting_model::hosting::{
    Deployment, DeploymentId, DeploymentState, Phase, ProjectSnapshot, Release, Replica, Service,
};
use hosting_model::service::ServiceSpec;
use hosting_model::states::OverrideKind;
use hosting_store::project_sources::StoredSource;
use model::RunningTime;

use super::draft::{DraftInputs, draft};
use super::ids::IdGenerator;
use super::lifecycle::DeployedService;
use super::overrides::{DecisionInputs, record_decision};
use super::placement::while_deploying;
use super::plan::Draft;
use super::releases::{ReleaseHistory, current_release};
use super::request::Files;
use super::validate::{RequestInputs, validate_deployment};
use super::{DeployError, DeploymentPlan, ProjectIntent, rollback};

/// A project with one service, `web`.
struct Shop {
    snapshot: ProjectSnapshot,
    intent: ProjectIntent,
    history: ReleaseHistory,
    /// Newest first.
    deployments: Vec<Deployment>,
    origins: BTreeMap<ReleaseId, ProjectIntent>,
    ids: IdGenerator,
}

impl Shop {
    fn after(requests: &[Deploy]) -> Self {
        let mut counter = 0;
        let random = Box::new(move || {
            counter += 1;
            Ok([counter; 10])
        });
        let mut ids = IdGenerator { now: RunningTime(1), time_prefix: 1, random };
        let mut shop = Self {
            snapshot: ids.new_project("shop").unwrap(),
            intent: ProjectIntent::default(),
            history: ReleaseHistory::default(),
            deployments: Vec::new(),
            origins: BTreeMap::new(),
            ids,
        };
        for request in requests {
            shop.deploy(request);
        }
        shop
    }

    /// Deploys `web` with the options `old`, then with `new`, and rolls it back.
    fn rolled_back(old: &str, new: &str) -> Self {
        let mut shop = Self::after(&[files(old), files(new)]);
        shop.roll_back(None);
        shop
    }

    fn deploy(&mut self, body: &Deploy) -> DeploymentPlan {
        self.deploy_with(body, self.intent.project_variables.clone())
    }

    fn deploy_with(&mut self, body: &Deploy, variables: BTreeMap<String, String>) -> DeploymentPlan {
        self.try_deploy(body, variables).unwrap()
    }

    fn try_deploy(
        &mut self,
        body: &Deploy,
        variables: BTreeMap<String, String>,
    ) -> Result<DeploymentPlan, DeployError> {
        let stored =
            StoredSource { deployment: None, complete: true, text: self.intent.to_store().unwrap().text };
        let inputs = RequestInputs {
            snapshot: Some(&self.snapshot),
            current: Some(ProjectIntent::parse(&stored).unwrap()),
            redeployed: Some(stored),
            variables,
            ..RequestInputs::default()
        };
        let request = validate_deployment("shop", body, inputs).unwrap();
        let draft =
            draft(self.snapshot.clone(), &request, &Files::new(), &DraftInputs::default(), &mut self.ids)?;
        self.intent = request.intent.without_ended_overrides(&draft.plan);
        Ok(self.finish(draft))
    }

    fn draft_rollback(&mut self, to: Option<u32>) -> Result<Draft, DeployError> {
        rollback::roll_back(self.snapshot.clone(), &self.service(), to, &self.history, &mut self.ids)
    }

    fn roll_back(&mut self, to: Option<u32>) -> DeploymentPlan {
        let draft = self.draft_rollback(to).unwrap();
        self.act(draft)
    }

    fn scale(&mut self, count: u32) {
        let draft = self.deployed().scale(count, &mut self.ids).unwrap();
        self.act(draft);
    }

    fn start(&mut self) {
        let draft = self.deployed().start(&self.history, &mut self.ids).unwrap();
        self.act(draft);
    }

    fn restart(&mut self) {
        let draft = self.deployed().restart(&mut self.ids).unwrap();
        self.act(draft);
    }

    fn act(&mut self, draft: Draft) -> DeploymentPlan {
        let inputs = DecisionInputs { current: self.intent.clone(), origins: self.origins.clone() };
        self.intent = record_decision(&draft.plan, &self.snapshot, inputs);
        self.finish(draft)
    }

    /// Does what the store and the controller do for a deployment that succeeds.
    fn finish(&mut self, draft: Draft) -> DeploymentPlan {
        assert!(draft.plan.refusals.is_empty(), "{:?}", draft.plan.refusals);
        let Some(planned) = draft.plan.changed().next().cloned() else { return draft.plan };
        let id = DeploymentId(self.deployments.len() as i64 + 1);
        let running = while_deploying(&draft, self.ids.now).deployment.unwrap();
        self.deployments.insert(0, Deployment { id, state: DeploymentState::Done, ..running });
        self.snapshot = draft.snapshot;
        self.snapshot.replicas.clear();
        let current = planned.release.as_ref().map(|release| release.id.clone());
        self.snapshot.services = vec![Service { current, ..planned.service.clone() }];
        let Some(mut release) = planned.release else { return draft.plan };
        if planned.is_new_release {
            release.number = self.history.releases.len() as u32 + 1;
            self.history.releases.insert(0, release.clone());
            self.history.successful.insert(release.id.clone());
            self.history.replaced.extend(planned.service.current.map(|old| (release.id.clone(), old)));
            self.origins.insert(release.id.clone(), self.intent.clone());
        }
        self.snapshot.replicas =
            (1..=release.spec.scale.count()).map(|number| replica(&release, number)).collect();
        self.snapshot.releases = [(release.id.clone(), release)].into();
        draft.plan
    }

    fn service(&self) -> Service {
        self.snapshot.service("web").unwrap().clone()
    }

    fn deployed(&self) -> DeployedService {
        DeployedService::new(self.snapshot.clone(), self.service()).unwrap()
    }

    fn spec(&self) -> &ServiceSpec {
        &current_release(&self.snapshot, &self.service()).unwrap().spec
    }

    /// The image and the variable `V`.
    fn runs(&self) -> String {
        let container = &self.spec().container;
        format!("{} {}", container.image.short(), container.env["V"])
    }

    fn overrides(&self) -> Vec<OverrideKind> {
        self.intent.overrides.kinds("web")
    }
}

fn replica(release: &Release, number: u32) -> Replica {
    Replica {
        id: ReplicaId::generate(number.into(), [0; 10]),
        service_id: release.service_id.clone(),
        release_id: release.id.clone(),
        host_id: HostId::generate(1, [0; 10]),
        number,
        phase: Phase::Serving,
        phase_since: RunningTime(1),
        addresses: Vec::new(),
        created_at: RunningTime(1),
        report: None,
        reported_since: None,
        history: Default::default(),
    }
}

fn files(options: &str) -> Deploy {
    let text = format!("services:\n  web: {{environment: {{V: '${{V:-0}}'}}, {options}}}\n");
    Deploy { files: vec![TextFile { name: "compose.yaml".to_owned(), text }], ..Deploy::default() }
}

fn version(number: u32) -> Deploy {
    files(&format!("image: 'web:{number}'"))
}

fn redeploy(redeploy: Redeploy) -> Deploy {
    Deploy { redeploy: Some(redeploy), ..Deploy::default() }
}

fn set_variable(value: &str) -> Deploy {
    redeploy(Redeploy { variables: [("V".to_owned(), Some(value.to_owned()))].into(), ..Redeploy::default() })
}

fn push(number: u32, changed: &[&str]) -> Deploy {
    let commit = Commit { id: number.to_string(), subject: String::new() };
    let changed = changed.iter().map(ToString::to_string).collect();
    Deploy { push: Some(Push { commit, changed, rolled_back: [].into() }), ..version(number) }
}
