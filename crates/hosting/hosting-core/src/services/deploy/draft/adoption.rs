//! Takes over the volumes and directories of a project that Docker Compose runs.

use compose::Service;
use hosting_api::adoption::Adopt;
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_model::service::{Mount, MountSource, Order, SharedResources};
use hosting_store::ProjectWrite;
use scheduler::HostView;

use super::VolumeChanges;
use crate::services::deploy::ids::IdGenerator;
use crate::services::deploy::{DeployError, PlanRefusal};

/// Adds the volumes and directories of a Compose project to the snapshot.
pub(super) fn adopt(
    snapshot: &mut ProjectSnapshot,
    adopt: &Adopt,
    host: Option<&HostView>,
    services: &[Service],
    ids: &mut IdGenerator,
) -> Result<VolumeChanges, DeployError> {
    let Some(view) = host else {
        return Err(DeployError::NotFound(format!("host {:?} not found; see muster hosts list", adopt.host)));
    };
    let request = scheduler::adoption::Request {
        id: ids.adoption_id()?,
        view,
        compose_project: &adopt.project,
        directory: adopt.directory.as_deref(),
        services: services.iter().map(|service| (service.name.as_str(), &service.spec)).collect(),
    };
    let adopted = scheduler::adoption::plan(snapshot, &request).map_err(PlanRefusal::Adoption)?;
    let mut writes = vec![ProjectWrite::Adoption(Some(adopted.adoption.clone()))];
    snapshot.adoption = Some(adopted.adoption);
    for spec in adopted.volumes {
        let placement = ids.new_volume(&snapshot.project.id, &view.host.id, spec)?;
        writes.push(ProjectWrite::PutVolume(placement.clone()));
        snapshot.volumes.push(placement);
    }
    Ok(VolumeChanges { writes, destructive: adopted.destructive })
}

/// Only the adoption's own files were compared with the Compose containers, so no others may take their place.
pub(super) fn require_none_pending(snapshot: &ProjectSnapshot) -> Result<(), DeployError> {
    let has_succeeded = snapshot.services.iter().any(|service| service.current.is_some());
    if scheduler::adoption::pending(snapshot).is_none() || has_succeeded {
        return Ok(());
    }
    Err(PlanRefusal::AdoptionInProgress { project: snapshot.project.name.clone() }.into())
}

/// Turns adopted relative bind mounts into host paths. Adopting the project implies consent to that host access.
pub(super) fn use_in_place(snapshot: &ProjectSnapshot, services: &mut [Service]) {
    let Some(adoption) = &snapshot.adoption else { return };
    for Service { spec, explicit_order, .. } in services {
        let mut has_adopted_path = false;
        for mount in &mut spec.container.mounts {
            let Some(subpath) = mount.bind_subpath() else { continue };
            let Some(path) = adoption.host_path(subpath) else { continue };
            spec.container.uploads.remove(subpath);
            // An adopted directory that is missing is an error, not a reason to start empty.
            let create = !adoption.paths.contains_key(subpath);
            *mount =
                Mount::new(mount.target.clone(), MountSource::HostPath { path, create }, mount.read_only);
            has_adopted_path = true;
        }
        if !has_adopted_path {
            continue;
        }
        spec.host_access = true;
        spec.shared =
            SharedResources::of(&spec.container, &snapshot.project.networks, &snapshot.project.volumes);
        if !*explicit_order {
            spec.update.order = Order::StopFirst;
        }
    }
}

/// Describes what a service adopts from Docker Compose, for the plan.
pub(super) fn describe(snapshot: &ProjectSnapshot, service: &Service) -> Vec<String> {
    let Some(adoption) = &snapshot.adoption else { return Vec::new() };
    let is_pending = adoption.pending.is_some();
    let mut lines = Vec::new();
    for mount in &service.spec.container.mounts {
        match &mount.source {
            MountSource::HostPath { path, .. } if adoption.contains(path) => {
                lines.push(format!("{path}: used in place, not uploaded"));
            }
            MountSource::Volume { volume, .. } if is_pending => {
                lines.extend(describe_named(snapshot, volume))
            }
            _ => {}
        }
    }
    if is_pending {
        lines.extend(snapshot.volumes.iter().filter_map(|volume| describe_anonymous(&service.name, volume)));
    }
    lines
}

fn describe_named(snapshot: &ProjectSnapshot, volume: &str) -> Option<String> {
    let placement = snapshot.volumes.iter().find(|placement| placement.spec.name.is_live_named(volume))?;
    let (_, name) = placement.spec.engine_name.as_ref()?;
    Some(format!("volume {volume}: the existing volume {name}"))
}

/// An anonymous volume is stored under the name `SERVICE-NUMBER:TARGET`.
fn describe_anonymous(service: &str, volume: &VolumePlacement) -> Option<String> {
    let (replica, target) = volume.spec.name.as_live()?.split_once(':')?;
    let number: u32 = replica.strip_prefix(service)?.strip_prefix('-')?.parse().ok()?;
    Some(format!("{target}: the existing anonymous volume of replica {number}"))
}
