//! Decides which of a project's services leave a dead host for their backups, and what they leave behind. Services
//! that share data leave or stay together.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::HostId;
use hosting_model::hosting::{ProjectSnapshot, Replica, Service, VolumePlacement};
use hosting_model::service::{Scale, StorageKind, bind};

use crate::moves::services_on;
use crate::place::PlacementFailure;
use crate::restore::{VolumeSwitch, release_former_claims, retired, users};
use crate::storage::copies_of;
use crate::storage::directories::with_directories;
use crate::{HostView, place};

/// The volumes and directories on a dead host that services cannot start without, by name.
#[derive(Debug, Clone, Default)]
pub struct NeededData {
    pub restorable: BTreeSet<String>,
    pub without_backup: BTreeSet<String>,
}

/// Why a service stays on a dead host.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StayCause {
    #[error(
        "its placement names this host; give the host a new machine with muster hosts add --replace {host}"
    )]
    Named { host: String },
    #[error("{volume} has no backup; --empty-volumes starts it without that data")]
    NoBackup { volume: String },
    #[error("other hosts have their own {volume}; choose one with muster backups restore --host")]
    SeveralCopies { volume: String },
    #[error("it shares {volume} with {service}, which stays")]
    Shares { volume: String, service: String },
    #[error("{0}")]
    NoHost(Box<PlacementFailure>),
}

/// A project's services on a dead host, except the global ones.
#[derive(Debug, Clone, Default)]
pub struct Division {
    pub leaving: BTreeSet<String>,
    pub staying: BTreeMap<String, StayCause>,
}

impl Division {
    /// Whether a service that uses this volume or directory leaves.
    pub fn vacates(&self, snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
        services_on(snapshot, volume).iter().any(|user| self.leaving.contains(*user))
    }

    fn keep(&mut self, service: &str, cause: StayCause) {
        if self.leaving.remove(service) {
            self.staying.insert(service.to_owned(), cause);
        }
    }

    /// Returns whether another service has to stay.
    fn keep_sharers(&mut self, snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
        let sharers = services_on(snapshot, volume);
        let Some(&stays) = sharers.iter().find(|user| self.staying.contains_key(**user)) else {
            return false;
        };
        let has_leaver = self.vacates(snapshot, volume);
        for sharer in sharers {
            self.keep(
                sharer,
                StayCause::Shares { volume: volume.spec.name.base.clone(), service: stays.to_owned() },
            );
        }
        has_leaver
    }
}

pub fn divide(snapshot: &ProjectSnapshot, dead: &HostId, hosts: &[HostView], data: &NeededData) -> Division {
    let mut volumes = with_directories(snapshot).volumes;
    volumes
        .retain(|volume| volume.host_id == *dead && !volume.pending_deletion && ties_services(volume, data));
    let mut division = Division::default();
    for service in &snapshot.services {
        let Some(release) = snapshot.desired(service).release else { continue };
        let own: Vec<_> = volumes
            .iter()
            .filter(|volume| services_on(snapshot, volume).contains(service.name.as_str()))
            .collect();
        let is_there =
            !own.is_empty() || snapshot.replicas_of(&service.id).any(|replica| replica.host_id == *dead);
        // Every other host runs a global service already.
        if !is_there || release.spec.scale == Scale::Global {
            continue;
        }
        division.leaving.insert(service.name.clone());
        if let Some(host) = release.spec.placement.host.clone()
            && hosts.iter().any(|view| view.host.id == *dead && view.host.name == host)
        {
            division.keep(&service.name, StayCause::Named { host });
        }
        if let Some(cause) = own.iter().find_map(|volume| data_obstacle(snapshot, volume, data)) {
            division.keep(&service.name, cause);
        }
        // A restore checks the placement of its own services.
        let is_restored = own.iter().any(|volume| data.restorable.contains(&volume.spec.name.base));
        if !is_restored && let Some(cause) = placement_obstacle(snapshot, service, dead, hosts) {
            division.keep(&service.name, cause);
        }
    }
    while volumes.iter().any(|volume| division.keep_sharers(snapshot, volume)) {}
    division
}

/// Relative bind mounts are in one volume, which ties their services only if it is restored or lost as a whole.
fn ties_services(volume: &VolumePlacement, data: &NeededData) -> bool {
    let Some(name) = volume.spec.name.as_live() else { return false };
    !StorageKind::of(name).holds_bind_mounts()
        || data.restorable.contains(name)
        || data.without_backup.contains(name)
}

fn data_obstacle(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    data: &NeededData,
) -> Option<StayCause> {
    let name = &volume.spec.name.base;
    if data.without_backup.contains(name) {
        return Some(StayCause::NoBackup { volume: name.clone() });
    }
    // A restore replaces the copy on its target, which may hold another service's current data.
    let is_in_use_elsewhere =
        copies_of(snapshot, name).any(|copy| copy.host_id != volume.host_id && is_in_use(snapshot, copy));
    if data.restorable.contains(name) && is_in_use_elsewhere {
        return Some(StayCause::SeveralCopies { volume: name.clone() });
    }
    None
}

fn is_in_use(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    !volume.state.claims.is_empty() || users(snapshot, volume).next().is_some()
}

fn placement_obstacle(
    snapshot: &ProjectSnapshot,
    service: &Service,
    dead: &HostId,
    hosts: &[HostView],
) -> Option<StayCause> {
    let release = snapshot.desired(service).release?;
    // It follows the owner of its namespace, which has no host yet.
    if release.spec.container.engine.joined_services().next().is_some() {
        return None;
    }
    let mut after = snapshot.clone();
    after.replicas.retain(|replica| replica.host_id != *dead);
    for volume in after.volumes.iter_mut().filter(|volume| volume.host_id == *dead) {
        *volume = retired(snapshot, volume);
    }
    let placement = place(&after, service, release, hosts, &[]);
    placement.host.is_none().then(|| StayCause::NoHost(Box::new(placement.failure())))
}

/// Adds to a switch what still ties these services to the dead host: their replicas, volumes and bind mounts.
pub fn leave(
    snapshot: &ProjectSnapshot,
    dead: &HostId,
    services: &BTreeSet<String>,
    switch: &mut VolumeSwitch,
) {
    let is_leaving = |replica: &&Replica| {
        replica.host_id == *dead
            && snapshot.service_of(replica).is_some_and(|service| services.contains(&service.name))
    };
    switch.forget.extend(snapshot.replicas.iter().filter(is_leaving).map(|replica| replica.id.clone()));
    for volume in snapshot.volumes.iter().filter(|volume| volume.host_id == *dead && !volume.pending_deletion)
    {
        let Some(name) = volume.spec.name.as_live() else { continue };
        if switch.volumes.iter().any(|changed| changed.id == volume.id) {
            continue;
        }
        // Every host has its own copy of the uploads.
        if name == bind::UPLOAD_VOLUME {
            continue;
        }
        let sharers = services_on(snapshot, volume);
        // Relative bind mounts share a volume, which stays live for the services that stay.
        if name == bind::DATA_VOLUME && !sharers.iter().all(|user| services.contains(*user)) {
            release_claims(snapshot, volume, services, switch);
        } else if sharers.iter().any(|user| services.contains(*user)) {
            switch.claimed.retain(|changed| changed.id != volume.id);
            switch.forget.extend(users(snapshot, volume).map(|replica| replica.id.clone()));
            switch.volumes.push(retired(snapshot, volume));
        }
    }
    switch.forget.sort();
    switch.forget.dedup();
}

fn release_claims(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    services: &BTreeSet<String>,
    switch: &mut VolumeSwitch,
) {
    let position = switch.claimed.iter().position(|changed| changed.id == volume.id);
    let mut released = position.map_or_else(|| volume.clone(), |index| switch.claimed.remove(index));
    released.state.claims.retain(|(service, _)| !services.contains(service));
    for (_, path) in volume.state.claims.iter().filter(|(service, _)| services.contains(service)) {
        release_former_claims(snapshot, &mut released, path);
    }
    if released != *volume {
        switch.claimed.push(released);
    }
}
