//! Resolves `network_mode`, `pid` and `ipc` values of `container:NAME` that refer to another project's container.
//! Muster generates container names, so the release refers to the service instead, as `container:PROJECT/SERVICE`, and
//! runs on that service's host.

use host_proto::desired::NAMESPACE_MODES;
use host_proto::id::HostId;
use hosting_model::hosting::{ProjectSnapshot, Release, Service};
use hosting_model::service::ServiceSpec;
use scheduler::HostView;

use super::DraftInputs;
use crate::services::deploy::placement::view_of;
use crate::services::deploy::releases::{active_replicas, current_release, has_failed};
use crate::services::deploy::{DeployError, PlanRefusal};

/// A service of another project that a container name matches.
struct Owner<'a> {
    /// `PROJECT/SERVICE`.
    path: String,
    /// The host of its first replica.
    host: &'a HostId,
}

pub(crate) fn joins_container(service: &compose::Service) -> bool {
    NAMESPACE_MODES.iter().any(|field| joined_container(&service.spec, field).is_some())
}

/// Rewrites the container names that belong to services of other projects.
pub(super) fn resolve(
    snapshot: &ProjectSnapshot,
    inputs: &DraftInputs,
    services: &mut [compose::Service],
) -> Result<(), DeployError> {
    for service in services {
        for field in NAMESPACE_MODES {
            resolve_field(snapshot, inputs, service, field)?;
        }
    }
    Ok(())
}

fn resolve_field(
    snapshot: &ProjectSnapshot,
    inputs: &DraftInputs,
    requested: &mut compose::Service,
    field: &str,
) -> Result<(), DeployError> {
    let Some(container) = joined_container(&requested.spec, field).map(str::to_owned) else { return Ok(()) };
    let service = requested.name.clone();
    // The inventory omits some foreign containers, so a name that already works is left unchanged.
    let works = working_release(snapshot, &service)
        .is_some_and(|current| joined_container(&current.spec, field) == Some(&container));
    if is_running_outside_muster(&inputs.hosts, &container).unwrap_or(works) {
        return Ok(());
    }
    let mut owners = owners(&inputs.other_projects, &container).into_iter();
    let Some(owner) = owners.next() else { return Ok(()) };
    if let Some(other) = owners.next() {
        return Err(PlanRefusal::AmbiguousContainer {
            service,
            container,
            first: owner.path,
            second: other.path,
        }
        .into());
    }
    let Some(view) = view_of(&inputs.hosts, owner.host) else { return Ok(()) };
    let host = view.host.name.clone();
    let spec = &mut requested.spec;
    if spec.placement.host.as_ref().is_some_and(|pinned| *pinned != host) {
        return Err(PlanRefusal::ContainerElsewhere { service, container, host }.into());
    }
    spec.placement.host = Some(host);
    spec.container.engine.host_config.insert(field.to_owned(), format!("container:{}", owner.path).into());
    Ok(())
}

fn joined_container<'a>(spec: &'a ServiceSpec, field: &str) -> Option<&'a str> {
    spec.container.engine.host_config.get(field)?.as_str()?.strip_prefix("container:")
}

fn working_release<'a>(snapshot: &'a ProjectSnapshot, name: &str) -> Option<&'a Release> {
    let service = snapshot.service(name)?;
    if has_failed(snapshot, service) {
        return None;
    }
    current_release(snapshot, service)
}

/// `None` if no host lists a foreign container of that name.
fn is_running_outside_muster(hosts: &[HostView], name: &str) -> Option<bool> {
    let containers =
        hosts.iter().flat_map(|view| &view.inventory).flat_map(|inventory| &inventory.containers);
    containers.filter(|container| container.name == name).map(|container| container.running).max()
}

fn owners<'a>(projects: &'a [ProjectSnapshot], container: &str) -> Vec<Owner<'a>> {
    let mut owners = Vec::new();
    for project in projects {
        for service in &project.services {
            let Some(first) = active_replicas(project, &service.id).min_by_key(|replica| replica.number)
            else {
                continue;
            };
            let Some(release) = project.release_of(first) else { continue };
            if answers_to(project, service, release, container) {
                owners.push(Owner {
                    path: format!("{}/{}", project.project.name, service.name),
                    host: &first.host_id,
                });
            }
        }
    }
    owners
}

fn answers_to(project: &ProjectSnapshot, service: &Service, release: &Release, container: &str) -> bool {
    // A release lists its `container_name` among its aliases, unless that equals the service name.
    let mut aliases = release.spec.container.networks.iter().flat_map(|attachment| &attachment.aliases);
    if service.name == container || aliases.any(|alias| alias.eq_ignore_ascii_case(container)) {
        return true;
    }
    // Docker Compose would have named its container so.
    let Some(prefix) = container.strip_suffix(&format!("-{}-1", service.name)) else { return false };
    prefix == project.project.name
        || project.adoption.as_ref().is_some_and(|adoption| adoption.compose_project == prefix)
}
