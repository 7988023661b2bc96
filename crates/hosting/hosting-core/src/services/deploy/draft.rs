//! Drafts the deployment of Compose files: what each service is to run, before any host is chosen.

mod adoption;
pub(crate) mod namespaces;
pub(crate) mod ports;
pub(crate) mod service;
pub(crate) mod volumes;

use std::collections::BTreeSet;

use hosting_model::hosting::{Phase, ProjectSnapshot, Risk, Service};
use hosting_store::ProjectWrite;
use scheduler::HostView;

use self::service::ServicePlanner;
use super::ids::IdGenerator;
use super::overrides::keep;
use super::plan::{Draft, Target};
use super::releases::{Diff, is_deployed};
use super::request::Files;
use super::{Change, DeployError, DeploymentPlan, ServicePlan, ValidatedDeployment, binds, missing_inputs};

/// What a draft needs to know beyond its own project. Most need none of it.
#[derive(Default)]
pub(crate) struct DraftInputs {
    /// All hosts if a service has an automatic port or joins a container, else the project's if a placement changes.
    pub(crate) hosts: Vec<HostView>,
    /// The host that the request adopts from, if it exists.
    pub(crate) adoption_host: Option<HostView>,
    /// Needed if a service joins a container.
    pub(crate) other_projects: Vec<ProjectSnapshot>,
    /// The removed services that the files define again.
    pub(crate) returning: Vec<Service>,
}

/// Changes that were made to the volumes of a draft's snapshot.
struct VolumeChanges {
    writes: Vec<ProjectWrite>,
    destructive: Vec<Risk>,
}

/// Services that the files no longer define are removed.
pub(crate) fn draft(
    mut snapshot: ProjectSnapshot,
    request: &ValidatedDeployment,
    files: &Files,
    inputs: &DraftInputs,
    ids: &mut IdGenerator,
) -> Result<Draft, DeployError> {
    adoption::require_none_pending(&snapshot)?;
    snapshot.services.extend_from_slice(&inputs.returning);
    snapshot.project.networks.clone_from(&request.compose.networks);
    let previous_volumes = std::mem::replace(&mut snapshot.project.volumes, request.compose.volumes.clone());

    let mut services = request.compose.services.clone();
    ports::assign(&snapshot, &inputs.hosts, &mut services)?;
    let VolumeChanges { writes, destructive } = match &request.adopt {
        Some(adopt) => adoption::adopt(&mut snapshot, adopt, inputs.adoption_host.as_ref(), &services, ids)?,
        None => volumes::redefine(&mut snapshot, &previous_volumes)?,
    };
    namespaces::resolve(&snapshot, inputs, &mut services)?;
    adoption::use_in_place(&snapshot, &mut services);
    binds::separate_read_only(&snapshot, &mut services);

    let mut plan = DeploymentPlan { writes, destructive, ..DeploymentPlan::new(&snapshot, Vec::new()) };
    for requested in dependency_order(&services) {
        let mut planner = ServicePlanner {
            snapshot: &snapshot,
            earlier: &plan.planned,
            force: request.force,
            excluded_host: service::excluded_host(&snapshot, &inputs.hosts, requested),
            ids: &mut *ids,
        };
        let planned = keep::plan_or_keep(&mut planner, request, requested, files, &mut plan.warnings)?;
        plan.planned.extend(planned);
    }
    for service in &snapshot.services {
        if services.iter().any(|requested| requested.name == service.name) {
            continue;
        }
        if request.keeps_undefined(&service.name) {
            plan.planned.extend(keep::leave_as_it_is(&snapshot, &service.name));
        } else if is_deployed(&snapshot, service) {
            plan.planned.push(removal(&snapshot, service));
        }
    }
    for supplied in &request.contents {
        if let Some(version) = files.get(&supplied.key()) {
            plan.file_sizes.insert(version.clone(), supplied.bytes.len());
        }
    }
    // The defaults may equal the missing values.
    if !plan.is_noop() {
        plan.destructive.extend_from_slice(&request.risks);
    }
    missing_inputs::check_uploads(&mut plan, &snapshot);
    Ok(Draft::superseding(plan, snapshot))
}

fn removal(snapshot: &ProjectSnapshot, service: &Service) -> ServicePlan {
    let running =
        snapshot.replicas_of(&service.id).filter(|replica| replica.phase != Phase::Removing).count();
    ServicePlan {
        before: u32::try_from(running).unwrap_or(u32::MAX),
        ..ServicePlan::new(snapshot, service, Target::Removed, Diff::new(Change::Removed))
    }
}

/// Sorts services so that each comes after its dependencies. Cycles were rejected during parsing.
fn dependency_order(services: &[compose::Service]) -> Vec<&compose::Service> {
    let mut waiting: BTreeSet<&String> = services.iter().map(|service| &service.name).collect();
    let mut ordered = Vec::new();
    loop {
        let before = ordered.len();
        for service in services {
            let is_blocked =
                service.spec.depends_on.iter().any(|dependency| waiting.contains(&dependency.service));
            if !is_blocked && waiting.remove(&service.name) {
                ordered.push(service);
            }
        }
        if ordered.len() == before {
            ordered.extend(services.iter().filter(|service| waiting.contains(&service.name)));
            return ordered;
        }
    }
}
