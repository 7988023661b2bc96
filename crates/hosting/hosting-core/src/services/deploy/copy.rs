//! Plans the deployments of an isolated copy. The copy is created with its current releases at zero replicas, and already
//! stores the releases to rehearse, so that they are sealed like any other and survive a restart.

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::hosting::copy::CopyLayout;
use hosting_model::hosting::{Project, ProjectSnapshot, Release, Service};
use hosting_model::service::Scale;
use scheduler::copy::Blueprint;
use store::StoreError;

use super::ids::IdGenerator;
use super::plan::Target;
use super::releases::{Diff, is_stopped};
use super::{Change, DeploymentPlan, ServicePlan};

/// The rows of a copy in which nothing runs yet.
pub(crate) struct NewCopy {
    pub(crate) plan: DeploymentPlan,
    pub(crate) services: Vec<Service>,
    pub(crate) releases: Vec<Release>,
    pub(crate) layout: CopyLayout,
}

pub(crate) fn create(
    mut copy: ProjectSnapshot,
    blueprint: Blueprint,
    ids: &mut IdGenerator,
) -> Result<NewCopy, StoreError> {
    let names: BTreeSet<&String> = blueprint.current.keys().chain(blueprint.changes.keys()).collect();
    let mut releases = Vec::new();
    let mut planned = Vec::new();
    let mut changes = BTreeMap::new();
    for &name in &names {
        let service = ids.new_service(&copy.project.id, name)?;
        if let Some(current) = blueprint.current.get(name) {
            let mut release = release_in_copy(current, &service, &names, ids)?;
            release.spec.scale = Scale::Replicas { count: 0 };
            releases.push(release.clone());
            planned.push(ServicePlan::new(&copy, &service, Target::New(release), Diff::new(Change::New)));
        }
        if let Some(next) = blueprint.changes.get(name) {
            let next = next.as_ref().map(|next| release_in_copy(next, &service, &names, ids)).transpose()?;
            changes.insert(name.clone(), next.as_ref().map(|release| release.id.clone()));
            releases.extend(next);
        }
        copy.services.push(service);
    }
    declare_resources(&mut copy.project, &releases);
    Ok(NewCopy {
        plan: DeploymentPlan::new(&copy, planned),
        services: copy.services,
        releases,
        layout: CopyLayout { name: copy.project.name, started: blueprint.started, changes },
    })
}

fn release_in_copy(
    original: &Release,
    service: &Service,
    copied: &BTreeSet<&String>,
    ids: &mut IdGenerator,
) -> Result<Release, StoreError> {
    let mut release = Release { service_id: service.id.clone(), ..ids.copy_release(original)? };
    release.spec.depends_on.retain(|dependency| copied.contains(&dependency.service));
    Ok(release)
}

/// Gives a project the networks and volumes that its releases use.
fn declare_resources(project: &mut Project, releases: &[Release]) {
    let mut networks = BTreeMap::new();
    let mut volumes = BTreeMap::new();
    for release in releases {
        for network in &release.spec.shared.networks {
            networks.insert(&network.name, network);
        }
        for volume in &release.spec.shared.volumes {
            volumes.insert(&volume.name, volume);
        }
    }
    project.networks = networks.into_values().cloned().collect();
    project.volumes = volumes.into_values().cloned().collect();
}

/// Gives one replica to each of these services that has none.
pub(crate) fn start(
    copy: &ProjectSnapshot,
    names: &BTreeSet<String>,
    ids: &mut IdGenerator,
) -> Result<Vec<ServicePlan>, StoreError> {
    let will_run = |name: &str| {
        names.contains(name) || copy.service(name).is_some_and(|service| copy.desired(service).count > 0)
    };
    let mut planned = Vec::new();
    for service in copy.services.iter().filter(|service| names.contains(&service.name)) {
        let Some(stopped) = copy.desired(service).release.filter(|release| is_stopped(release)) else {
            continue;
        };
        let mut release = ids.copy_release(stopped)?;
        release.spec.scale = Scale::Replicas { count: 1 };
        release.spec.depends_on.retain(|dependency| will_run(&dependency.service));
        planned.push(ServicePlan::new(copy, service, Target::New(release), Diff::new(Change::Scaled)));
    }
    Ok(planned)
}

/// Moves a service to the release that the copy was created for, or removes it.
pub(crate) fn change(copy: &ProjectSnapshot, service: &Service, next: Option<&Release>) -> ServicePlan {
    let change = match Diff::between(copy.desired(service).release, next).change {
        // The change counts as deployed only once its own release is current.
        Change::Unchanged => Change::Scaled,
        change => change,
    };
    ServicePlan::new(copy, service, Target::stored_or_removed(next), Diff::new(change))
}
