//! A deployment plan, which each stage of planning adds to.

use std::collections::BTreeMap;

use host_proto::desired::Domain;
use host_proto::id::{FileId, HostId, ServiceId};
use hosting_model::hosting::{
    DataSteps, DeploymentItem, ItemOutcome, Project, ProjectSnapshot, Release, Risk, RiskKind, Service,
};
use hosting_model::service::Scale;
use hosting_model::service::canary::Stage;
use hosting_store::ProjectWrite;
use scheduler::copy::Proposal;

use super::overrides::Decision;
use super::releases::{Diff, current_release};
use super::{Change, DeployError, PlanRefusal, PlanWarning};

/// The changes that a deployment would make.
#[derive(Debug, Clone)]
pub struct DeploymentPlan {
    /// The project after the deployment.
    pub(crate) project: Project,
    /// The change in one sentence; empty for a deployment of Compose files.
    pub(super) summary: String,
    /// Services in dependency order, followed by those being removed.
    pub planned: Vec<ServicePlan>,
    /// Volumes that start empty, files that are deleted and foreign containers that are stopped.
    pub destructive: Vec<Risk>,
    /// Volumes that start empty where there is no data to lose.
    pub(super) new_volumes: Vec<Risk>,
    /// The data of its services that no schedule covers.
    pub(super) without_backup: Vec<String>,
    /// The override that it records for its services.
    pub(super) decision: Option<Decision>,
    /// Confirmations, and changes to volumes and adoptions, to store with the deployment.
    pub(super) writes: Vec<ProjectWrite>,
    /// The backups and reloads that precede it.
    pub(super) data: DataSteps,
    pub warnings: Vec<PlanWarning>,
    pub refusals: Vec<PlanRefusal>,
    /// Sizes of the files included in the request.
    pub(super) file_sizes: BTreeMap<FileId, usize>,
}

/// The planned change to one service.
#[derive(Debug, Clone)]
pub struct ServicePlan {
    pub(crate) service: Service,
    pub(crate) is_new_service: bool,
    /// The release to run; `None` if the service is removed.
    pub(crate) release: Option<Release>,
    pub(crate) is_new_release: bool,
    /// Whether it turns out as its files say, so that its override ends.
    pub(super) ends_override: bool,
    pub(crate) change: Change,
    /// Human-readable descriptions of the changes.
    pub changes: Vec<String>,
    /// Replica count before the deployment.
    pub(crate) before: u32,
    /// Names of the hosts that it would run on.
    pub hosts: Vec<String>,
    /// Description of how its replicas are spread, if it requests spreading.
    pub(crate) spread: Option<String>,
    /// The hosts on which it starts containers.
    pub(super) starts_on: Vec<HostId>,
    /// Whether its volumes force a stop-first update.
    pub(crate) stop_first: bool,
    /// Descriptions of what it adopts from Docker Compose.
    pub(super) adopted: Vec<String>,
    /// The stages of its canary.
    pub(super) canary: Vec<Stage>,
    /// The removed service that this new one renames.
    pub(super) replaces: Option<ServiceId>,
    /// The manual domains that it had, if a rollback brings it back.
    pub(super) former_domains: Vec<Domain>,
}

/// What a service is to run.
pub(crate) enum Target {
    /// A release that the deployment has to store.
    New(Release),
    Stored(Release),
    Removed,
}

impl Target {
    pub(crate) fn stored_or_removed(release: Option<&Release>) -> Self {
        release.cloned().map_or(Self::Removed, Self::Stored)
    }
}

/// A plan whose services are not placed yet, with the state of the project that it starts from.
pub(crate) struct Draft {
    pub(crate) plan: DeploymentPlan,
    pub(crate) snapshot: ProjectSnapshot,
    pub(crate) appendix: Appendix,
}

/// A draft's own findings and writes, which follow those of placement and review.
#[derive(Default)]
pub(crate) struct Appendix {
    pub(crate) refusals: Vec<PlanRefusal>,
    pub(crate) warnings: Vec<PlanWarning>,
    pub(crate) destructive: Vec<Risk>,
    pub(crate) writes: Vec<ProjectWrite>,
}

impl Draft {
    /// A draft that takes the place of any deployment in progress.
    pub(crate) fn superseding(plan: DeploymentPlan, snapshot: ProjectSnapshot) -> Self {
        Self { plan, snapshot, appendix: Appendix::default() }
    }

    /// The draft of an operator's action, which is refused while a deployment is in progress.
    pub(crate) fn action(mut plan: DeploymentPlan, snapshot: ProjectSnapshot) -> Self {
        if let Some(deployment) = &snapshot.deployment {
            plan.refusals.push(PlanRefusal::DeploymentInProgress {
                project: plan.project.name.clone(),
                id: deployment.id,
                state: deployment.state,
            });
        }
        Self { plan, snapshot, appendix: Appendix::default() }
    }
}

impl DeploymentPlan {
    /// Creates a plan whose services are not placed yet.
    pub(super) fn new(snapshot: &ProjectSnapshot, planned: Vec<ServicePlan>) -> Self {
        Self {
            project: snapshot.project.clone(),
            summary: String::new(),
            planned,
            destructive: Vec::new(),
            new_volumes: Vec::new(),
            without_backup: Vec::new(),
            decision: None,
            writes: Vec::new(),
            data: DataSteps::default(),
            warnings: Vec::new(),
            refusals: Vec::new(),
            file_sizes: BTreeMap::new(),
        }
    }

    /// Sets the sentence that heads the plan.
    #[must_use]
    pub fn with_summary(self, summary: String) -> Self {
        Self { summary, ..self }
    }

    /// The services that the deployment touches.
    pub(super) fn changed(&self) -> impl Iterator<Item = &ServicePlan> {
        self.planned.iter().filter(|planned| planned.change != Change::Unchanged)
    }

    pub(crate) fn is_noop(&self) -> bool {
        self.changed().next().is_none()
    }

    /// The releases that run after the deployment, changed or not.
    pub(super) fn releases(&self) -> impl Iterator<Item = &Release> {
        self.planned.iter().flat_map(|planned| &planned.release)
    }

    /// The domains that the planned releases declare.
    pub fn domains(&self) -> impl Iterator<Item = &Domain> {
        self.releases().flat_map(|release| &release.spec.domains)
    }

    /// Whether it adds a service with host access.
    pub fn adds_host_access(&self) -> bool {
        let added = self.planned.iter().filter(|planned| planned.change == Change::New);
        added.flat_map(|planned| &planned.release).any(|release| release.spec.host_access)
    }

    pub(super) fn removes(&self, service: &ServiceId) -> bool {
        self.planned.iter().any(|planned| planned.service.id == *service && planned.release.is_none())
    }

    /// The services that it removes.
    pub fn removals(&self) -> impl Iterator<Item = Risk> {
        let removed = self.planned.iter().filter(|planned| planned.change == Change::Removed);
        removed.map(|planned| {
            let name = &planned.service.name;
            RiskKind::RemovedService
                .to(&[name], format!("{name} is stopped and removed; its volumes are kept"))
        })
    }

    /// The change to rehearse.
    pub fn proposal(&self) -> Proposal {
        Proposal {
            releases: self
                .changed()
                .map(|planned| (planned.service.name.clone(), planned.release.clone()))
                .collect(),
            reloads: self.data.reloads.iter().map(|reload| reload.service.clone()).collect(),
        }
    }

    pub(super) fn items(&self) -> Vec<DeploymentItem> {
        self.changed().map(ServicePlan::item).collect()
    }

    pub(super) fn require_no_refusals(&self) -> Result<(), DeployError> {
        if self.refusals.is_empty() {
            return Ok(());
        }
        Err(DeployError::Refused(self.refusals.clone()))
    }
}

impl ServicePlan {
    pub(super) fn new(snapshot: &ProjectSnapshot, service: &Service, target: Target, diff: Diff) -> Self {
        Self {
            service: service.clone(),
            is_new_service: false,
            is_new_release: matches!(target, Target::New(_)),
            release: match target {
                Target::New(release) | Target::Stored(release) => Some(release),
                Target::Removed => None,
            },
            change: diff.change,
            changes: diff.lines,
            before: current_release(snapshot, service).map_or(0, |release| release.spec.scale.count()),
            hosts: Vec::new(),
            spread: None,
            starts_on: Vec::new(),
            stop_first: false,
            ends_override: false,
            canary: Vec::new(),
            replaces: None,
            former_domains: Vec::new(),
            adopted: Vec::new(),
        }
    }

    /// Replica count after the deployment.
    pub fn after(&self) -> u32 {
        let Some(release) = &self.release else { return 0 };
        match release.spec.scale {
            Scale::Global => u32::try_from(self.hosts.len()).unwrap_or(u32::MAX).max(1),
            scale => scale.count(),
        }
    }

    /// Its release, unless the service is unchanged or removed.
    pub(super) fn deployed_release(&self) -> Option<&Release> {
        self.release.as_ref().filter(|_| self.change != Change::Unchanged)
    }

    /// Its release, if the deployment may start replicas of it.
    pub(super) fn starting_release(&self) -> Option<&Release> {
        self.deployed_release().filter(|_| self.after() > 0)
    }

    fn item(&self) -> DeploymentItem {
        DeploymentItem {
            service_id: self.service.id.clone(),
            service_name: self.service.name.clone(),
            from: self.service.current.clone(),
            to: self.release.as_ref().map(|release| release.id.clone()),
            outcome: ItemOutcome::Waiting,
            canary: self.canary.clone(),
            replaces: self.replaces.clone(),
        }
    }
}
