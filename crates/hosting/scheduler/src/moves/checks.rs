//! Whether a group of services can move at all, and whether a given host can take it.

use host_proto::desired::{NAMESPACE_MODES, VolumeKind};
use host_proto::id::VolumeId;
use host_proto::inventory::Storage;
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, VolumePlacement};
use hosting_model::service::{MountSource, NetworkSpec, Scale};

use super::{Group, is_copied};
use crate::desired::engine_volume_name;
use crate::place::{PlacementFailure, foreign_port};
use crate::{HostView, Refusal, place};

/// Why a group cannot move to any host.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MoveRefusal {
    #[error("{service} is a global service, and has its own data on each host")]
    Global { service: String },
    #[error("{service} is pinned to {host}; remove its x-muster.placement.host and deploy first")]
    Pinned { service: String, host: String },
    #[error("{service} writes to the host directory {path}, which cannot be moved; use a volume")]
    WritesHostPath { service: String, path: String },
    #[error("{service} joins a namespace of {container}, which is not part of its project")]
    JoinsForeignNamespace { service: String, container: String },
    #[error("a service of another project joins a namespace of {service}")]
    JoinedByOtherProject { service: String },
    #[error("{service} runs to completion and has not completed")]
    NotCompleted { service: String },
    #[error("volume {volume} is the host directory {path}, which cannot be moved")]
    VolumeIsHostPath { volume: String, path: String },
    #[error("volume {volume} has the driver {driver}; only local volumes can be moved")]
    VolumeHasDriver { volume: String, driver: String },
    #[error("another project also uses volume {volume}, and would keep the old copy")]
    UsedByOtherProject { volume: String },
    #[error("container {container} also uses volume {volume}; stop it first")]
    UsedByContainer { volume: String, container: String },
}

/// Why one host cannot take a group.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TargetRefusal {
    #[error("it has its own copy of volume {volume} ({id})")]
    HasOwnCopy { volume: String, id: VolumeId },
    #[error("it {refusal} (for {service})")]
    Ineligible { service: String, refusal: Box<Refusal> },
    #[error("{failure} (for {service})")]
    CannotPlace { service: String, failure: Box<PlacementFailure> },
    #[error("another program there listens on port {port}, which {service} publishes")]
    PortInUse { service: String, port: u16 },
    #[error("the mesh does not connect it to network {network} on {peer}; see muster mesh")]
    NoMesh { network: String, peer: String },
}

impl Group<'_> {
    /// Refuses a group that no host could take. `projects` are those on its host.
    pub fn check(&self, source: &HostView, projects: &[ProjectSnapshot]) -> Result<(), MoveRefusal> {
        let project = &self.snapshot.project;
        let neighbours: Vec<_> = projects.iter().filter(|other| other.project.id != project.id).collect();
        for (service, release) in self.releases() {
            check_release(service.to_owned(), release)?;
            let full_name = format!("{}/{service}", project.name);
            let their_releases = neighbours.iter().flat_map(|neighbour| neighbour.releases.values());
            if their_releases.flat_map(joined_containers).any(|joined| joined == full_name) {
                return Err(MoveRefusal::JoinedByOtherProject { service: service.to_owned() });
            }
        }
        self.check_one_shots()?;
        for volume in &self.volumes {
            self.check_volume(volume, source, &neighbours)?;
        }
        Ok(())
    }

    fn is_member(&self, replica: &Replica) -> bool {
        self.snapshot.service_of(replica).is_some_and(|service| self.services.contains(&service.name))
    }

    fn check_one_shots(&self) -> Result<(), MoveRefusal> {
        let snapshot = self.snapshot;
        for replica in &snapshot.replicas {
            if replica.host_id != *self.host || !self.is_member(replica) {
                continue;
            }
            let Some(service) = snapshot.service_of(replica) else { continue };
            let Some(release) = snapshot.release_of(replica) else { continue };
            if release.spec.one_shot && !snapshot.is_completed(replica) {
                return Err(MoveRefusal::NotCompleted { service: service.name.clone() });
            }
        }
        Ok(())
    }

    fn check_volume(
        &self,
        placement: &VolumePlacement,
        source: &HostView,
        neighbours: &[&ProjectSnapshot],
    ) -> Result<(), MoveRefusal> {
        let volume = placement.spec.name.to_string();
        if let VolumeKind::HostPath(path) = placement.spec.kind() {
            return Err(MoveRefusal::VolumeIsHostPath { volume, path: path.to_owned() });
        }
        if let Some(driver) = &placement.spec.driver {
            return Err(MoveRefusal::VolumeHasDriver { volume, driver: driver.clone() });
        }
        let engine_name = engine_volume_name(self.snapshot, placement);
        if is_copied(placement) && neighbours.iter().any(|neighbour| self.has_volume(neighbour, &engine_name))
        {
            return Err(MoveRefusal::UsedByOtherProject { volume });
        }
        let Some(inventory) = &source.inventory else { return Ok(()) };
        for container in inventory.containers.iter().filter(|container| container.running) {
            if container.mounts.iter().any(|mount| mount.storage.volume.as_ref() == Some(&engine_name)) {
                return Err(MoveRefusal::UsedByContainer { volume, container: container.name.clone() });
            }
        }
        Ok(())
    }

    /// Whether a project has this Docker volume on the group's host.
    fn has_volume(&self, project: &ProjectSnapshot, engine_name: &str) -> bool {
        let mut local = project.volumes.iter().filter(|volume| volume.host_id == *self.host);
        local.any(|volume| !volume.pending_deletion && engine_volume_name(project, volume) == engine_name)
    }

    /// Refuses a host that cannot run the group. `hosts` must include those that the project uses.
    pub fn check_target(&self, target: &HostView, hosts: &[HostView]) -> Result<(), TargetRefusal> {
        for copy in &self.snapshot.volumes {
            let is_on_target = copy.host_id == target.host.id && !copy.pending_deletion;
            if is_on_target && self.volumes.iter().any(|own| own.spec.name == copy.spec.name) {
                return Err(TargetRefusal::HasOwnCopy {
                    volume: copy.spec.name.to_string(),
                    id: copy.id.clone(),
                });
            }
        }
        let after = self.moved_to(target);
        for (name, release) in self.releases() {
            let Some(service) = self.snapshot.service(name) else { continue };
            let placement = place(&after, service, release, std::slice::from_ref(target), &[]);
            let service = name.to_owned();
            if placement.host.is_none() {
                return Err(match placement.refusals.values().next() {
                    Some(refusal) => {
                        TargetRefusal::Ineligible { service, refusal: Box::new(refusal.clone()) }
                    }
                    None => TargetRefusal::CannotPlace { service, failure: Box::new(placement.failure()) },
                });
            }
            if let Some(port) = foreign_port(&after, release, target) {
                return Err(TargetRefusal::PortInUse { service, port });
            }
        }
        self.check_mesh(&after, target, hosts)
    }

    /// The project with the group's volumes on `target`, and its replicas yet to be placed.
    fn moved_to(&self, target: &HostView) -> ProjectSnapshot {
        let mut after = self.snapshot.clone();
        after.replicas.retain(|replica| {
            let runs_elsewhere = replica.host_id != *self.host && !replica.is_pending();
            runs_elsewhere || !self.is_member(replica)
        });
        for volume in &mut after.volumes {
            if self.volumes.iter().any(|own| own.id == volume.id) {
                volume.host_id = target.host.id.clone();
            }
        }
        after
    }

    /// The containers that stay on other hosts must be able to reach the group.
    fn check_mesh(
        &self,
        after: &ProjectSnapshot,
        target: &HostView,
        hosts: &[HostView],
    ) -> Result<(), TargetRefusal> {
        for network in self.releases().flat_map(|(_, release)| &release.spec.shared.networks) {
            for peer in hosts {
                if peer.host.id == target.host.id || !uses_network(after, peer, network) {
                    continue;
                }
                if lacks_mesh(target) || lacks_mesh(peer) {
                    return Err(TargetRefusal::NoMesh {
                        network: network.name.clone(),
                        peer: peer.host.name.clone(),
                    });
                }
            }
        }
        Ok(())
    }
}

fn lacks_mesh(view: &HostView) -> bool {
    view.mesh_failed || view.host.facts.wg.as_ref().is_some_and(|wireguard| wireguard.mode == "none")
}

fn uses_network(snapshot: &ProjectSnapshot, view: &HostView, network: &NetworkSpec) -> bool {
    if view.subnets.shared.contains_key(&network.global_name(&snapshot.project.name)) {
        return true;
    }
    let local = snapshot.replicas.iter().filter(|replica| replica.host_id == view.host.id);
    let mut releases = local.filter_map(|replica| snapshot.release_of(replica));
    releases.any(|release| release.spec.shared.network(&network.name).is_some())
}

/// The containers outside its project whose namespaces a release joins.
fn joined_containers(release: &Release) -> impl Iterator<Item = &str> {
    let settings = &release.spec.container.engine.host_config;
    NAMESPACE_MODES.iter().filter_map(|field| settings.get(*field)?.as_str()?.strip_prefix("container:"))
}

fn check_release(service: String, release: &Release) -> Result<(), MoveRefusal> {
    let spec = &release.spec;
    if spec.scale == Scale::Global {
        return Err(MoveRefusal::Global { service });
    }
    if let Some(host) = &spec.placement.host {
        return Err(MoveRefusal::Pinned { service, host: host.clone() });
    }
    for mount in &spec.container.mounts {
        let MountSource::HostPath { path, .. } = &mount.source else { continue };
        if !mount.read_only && Storage::host_path(path).holds_data() {
            return Err(MoveRefusal::WritesHostPath { service, path: path.clone() });
        }
    }
    if let Some(container) = joined_containers(release).next() {
        return Err(MoveRefusal::JoinsForeignNamespace { service, container: container.to_owned() });
    }
    Ok(())
}
