//! Restarting, scaling, removing and updating the images of services. Each but the removal deploys a copy of the current
//! release, so images stay pinned and volumes, including anonymous ones, pass to the next replicas.

use std::collections::BTreeMap;

use host_proto::id::ServiceId;
use hosting_model::database::is_backing_service;
use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::image_update::TrackedImage;
use hosting_model::service::{ANY_HOST, MAX_REPLICAS, Scale, ServiceSpec};
use store::StoreError;

use super::ids::IdGenerator;
use super::overrides::Decision;
use super::plan::{Draft, Target};
use super::releases::{
    Diff, ReleaseHistory, active_replicas, current_release, force_new_containers, has_failed,
    is_being_deployed, is_deployed, is_stopped, replaces_running,
};
use super::warning::PlanWarning;
use super::{Change, DeployError, DeploymentPlan, PlanRefusal, ServicePlan};

/// A service that has a current release.
pub(crate) struct DeployedService {
    snapshot: ProjectSnapshot,
    service: Service,
    pub(crate) current: Release,
}

impl DeployedService {
    pub(crate) fn new(snapshot: ProjectSnapshot, service: Service) -> Result<Self, DeployError> {
        let Some(current) = current_release(&snapshot, &service).cloned() else {
            let text = format!("{}/{} has no running release yet", snapshot.project.name, service.name);
            return Err(DeployError::NotFound(text));
        };
        Ok(Self { snapshot, service, current })
    }

    pub(crate) fn restart(self, ids: &mut IdGenerator) -> Result<Draft, DeployError> {
        let Self { snapshot, service, current } = self;
        if is_stopped(&current) {
            return Err(PlanRefusal::Stopped { project: snapshot.project.name, service: service.name }.into());
        }
        let planned = restarted(&snapshot, &service, &current, ids)?;
        Ok(Draft::action(DeploymentPlan::new(&snapshot, vec![planned]), snapshot))
    }

    pub(crate) fn stop(self, ids: &mut IdGenerator) -> Result<Draft, DeployError> {
        self.rescale(Scale::Replicas { count: 0 }, ids)
    }

    /// Only a stopped service needs its `history`.
    pub(crate) fn start(self, history: &ReleaseHistory, ids: &mut IdGenerator) -> Result<Draft, DeployError> {
        let scale = scale_before_stop(&self.current, history);
        self.rescale(scale, ids)
    }

    pub(crate) fn scale(self, count: u32, ids: &mut IdGenerator) -> Result<Draft, DeployError> {
        let name = &self.service.name;
        let spec = &self.current.spec;
        let invalid = |text| Err(DeployError::Input(text));
        if count > MAX_REPLICAS {
            return invalid(format!("a service can have at most {MAX_REPLICAS} replicas"));
        }
        if count > 1 && spec.scale == Scale::Singleton {
            return invalid(format!("{name} is a singleton and cannot have more than one replica"));
        }
        if count > 1 && spec.container.networks.iter().any(|attachment| attachment.ipv4_address.is_some()) {
            return invalid(format!("{name} has a fixed ipv4_address, which only one replica can use"));
        }
        match spec.scale {
            Scale::Global => {
                invalid(format!("{name} runs once on every host; change deploy.mode to scale it"))
            }
            Scale::Singleton if count == 1 => self.rescale(Scale::Singleton, ids),
            Scale::Singleton | Scale::Replicas { .. } => self.rescale(Scale::Replicas { count }, ids),
        }
    }

    fn rescale(self, scale: Scale, ids: &mut IdGenerator) -> Result<Draft, DeployError> {
        let Self { snapshot, service, current } = self;
        let planned = rescaled(&snapshot, &service, &current, scale, ids)?;
        let plan = DeploymentPlan {
            decision: Some(Decision::Scale),
            ..DeploymentPlan::new(&snapshot, vec![planned])
        };
        Ok(Draft::action(plan, snapshot))
    }
}

/// What is done to all services of a project, in one deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProjectAction {
    Restart,
    Stop,
    Start,
}

impl ProjectAction {
    /// The services that it applies to, each with its current release.
    pub(crate) fn services(self, snapshot: &ProjectSnapshot) -> Vec<(&Service, &Release)> {
        let mut services = Vec::new();
        for service in &snapshot.services {
            let Some(current) = current_release(snapshot, service) else { continue };
            let applies = match self {
                Self::Start => is_stopped(current),
                // A completed service, such as a migration, must not run again, neither now nor at the next start.
                Self::Restart | Self::Stop => !is_stopped(current) && !has_completed(snapshot, service),
            };
            if applies {
                services.push((service, current));
            }
        }
        services
    }

    /// Only a start needs the `histories` of its services.
    pub(crate) fn draft(
        self,
        snapshot: ProjectSnapshot,
        histories: &BTreeMap<ServiceId, ReleaseHistory>,
        ids: &mut IdGenerator,
    ) -> Result<Draft, StoreError> {
        let no_history = ReleaseHistory::default();
        let mut planned = Vec::new();
        let mut warnings = Vec::new();
        let services = self.services(&snapshot);
        let restarts_app =
            self == Self::Restart && services.iter().any(|(_, current)| !is_backing_service(&current.spec));
        for (service, current) in services {
            // The app would fail requests and lose tasks meanwhile.
            if restarts_app && is_backing_service(&current.spec) && !has_failed(&snapshot, service) {
                let (project, service) = (snapshot.project.name.clone(), service.name.clone());
                warnings.push(PlanWarning::NotRestarted { project, service });
                continue;
            }
            planned.push(match self {
                Self::Restart => restarted(&snapshot, service, current, ids)?,
                Self::Stop => rescaled(&snapshot, service, current, Scale::Replicas { count: 0 }, ids)?,
                Self::Start => {
                    let scale = scale_before_stop(current, histories.get(&service.id).unwrap_or(&no_history));
                    rescaled(&snapshot, service, current, scale, ids)?
                }
            });
        }
        let decision = (self != Self::Restart).then_some(Decision::Scale);
        let plan = DeploymentPlan { decision, warnings, ..DeploymentPlan::new(&snapshot, planned) };
        Ok(Draft::action(plan, snapshot))
    }
}

fn has_completed(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    let mut replicas = active_replicas(snapshot, &service.id).peekable();
    replicas.peek().is_some() && replicas.all(|replica| snapshot.is_completed(replica))
}

fn restarted(
    snapshot: &ProjectSnapshot,
    service: &Service,
    current: &Release,
    ids: &mut IdGenerator,
) -> Result<ServicePlan, StoreError> {
    let mut release = replacement(snapshot, current, ids)?;
    release.mark_as_restart();
    let diff = Diff { change: Change::Changed, lines: vec!["restart".to_owned()] };
    Ok(ServicePlan::new(snapshot, service, Target::New(release), diff))
}

/// The current release at a different scale, keeping its containers.
fn rescaled(
    snapshot: &ProjectSnapshot,
    service: &Service,
    current: &Release,
    scale: Scale,
    ids: &mut IdGenerator,
) -> Result<ServicePlan, StoreError> {
    let spec = ServiceSpec { scale, ..current.spec.clone() };
    let mut release = ids.new_release(&service.id, spec, current.files.clone())?;
    release.container_hash.clone_from(&current.container_hash);
    let mut diff = Diff::between(Some(current), Some(&release));
    diff.restore_missing_replicas(snapshot, &release);
    Ok(ServicePlan::new(snapshot, service, Target::New(release), diff))
}

fn scale_before_stop(current: &Release, history: &ReleaseHistory) -> Scale {
    if !is_stopped(current) {
        return current.spec.scale;
    }
    // The release that was stopped is not the newest after a rollback, and its deployment may have failed.
    if let Some(before) = history.predecessor(current)
        && !is_stopped(before)
    {
        return before.spec.scale;
    }
    history.last_served().map_or(Scale::Replicas { count: 1 }, |release| release.spec.scale)
}

/// Updates services to the latest digests of their tags, in one deployment.
pub(crate) fn update_images(
    snapshot: &ProjectSnapshot,
    services: &[(&Service, TrackedImage<'_>)],
    ids: &mut IdGenerator,
) -> Result<Draft, StoreError> {
    let mut planned = Vec::new();
    for (service, tracked) in services {
        let Some(digest) = tracked.available() else { continue };
        let mut release = replacement(snapshot, tracked.release, ids)?;
        release.spec.image_pins = [(ANY_HOST.to_owned(), digest.clone())].into();
        release.spec.image_updates.applied = true;
        let line = format!("image {} is now {digest:.19}", release.spec.container.image.short());
        let diff = Diff { change: Change::Changed, lines: vec![line] };
        planned.push(ServicePlan::new(snapshot, service, Target::New(release), diff));
    }
    Ok(Draft::action(DeploymentPlan::new(snapshot, planned), snapshot.clone()))
}

pub(crate) fn remove_service(snapshot: ProjectSnapshot, name: &str) -> Result<Draft, DeployError> {
    let service =
        snapshot.service(name).ok_or_else(|| DeployError::no_service(&snapshot.project.name, name))?;
    let planned = Vec::from_iter(removal(&snapshot, service));
    let plan = DeploymentPlan { decision: Some(Decision::Remove), ..DeploymentPlan::new(&snapshot, planned) };
    Ok(Draft::action(plan, snapshot))
}

/// The plan supersedes any running deployment: a project can be removed even if that deployment is stuck.
pub(crate) fn remove_project(snapshot: &ProjectSnapshot) -> DeploymentPlan {
    let planned = snapshot.services.iter().filter_map(|service| removal(snapshot, service)).collect();
    DeploymentPlan::new(snapshot, planned)
}

fn removal(snapshot: &ProjectSnapshot, service: &Service) -> Option<ServicePlan> {
    if !is_deployed(snapshot, service) && !is_being_deployed(snapshot, service) {
        return None;
    }
    Some(ServicePlan::new(snapshot, service, Target::Removed, Diff::new(Change::Removed)))
}

/// Copies a release with a new container hash, so that its containers are replaced.
fn replacement(
    snapshot: &ProjectSnapshot,
    current: &Release,
    ids: &mut IdGenerator,
) -> Result<Release, StoreError> {
    let mut release = ids.new_release(&current.service_id, current.spec.clone(), current.files.clone())?;
    release.container_hash.clone_from(&current.container_hash);
    force_new_containers(&mut release);
    release.spec.update.replaces_running = replaces_running(snapshot, Some(current), &release);
    Ok(release)
}
