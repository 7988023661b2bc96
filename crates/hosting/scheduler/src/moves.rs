//! Moves services with their volumes to another host: what must move together, and whether a host can take it.
//!
//! A move fills `Restoring` volumes, as a restore does, and marks them and the originals with [`Moving`].
//! The scheduler leaves the marked services alone, so that only the move decides on which copy they run.

mod checks;

use std::collections::BTreeSet;
use std::time::Duration;

pub use checks::{MoveRefusal, TargetRefusal};
use host_proto::desired::{Section, VolumeKind};
use host_proto::id::{HostId, VolumeId};
use host_proto::report::ItemState;
use hosting_model::hosting::{Moving, ProjectSnapshot, Release, Replica, VolumePlacement};
use hosting_model::service::{StorageKind, VolumeRole};
use model::RunningTime;

use crate::HostView;
use crate::desired::route_of;
use crate::restore::{self, ServiceRelease, services_using, users};
use crate::verdict::{Evidence, Fault, FaultKind, Verdict};

/// How long a host may take to confirm that it has opened the ports of a prepared replica.
const PORTS_TIMEOUT: Duration = Duration::from_secs(15);

/// The move that holds a service.
pub fn moving<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Option<&'a Moving> {
    let volumes = snapshot.volumes.iter().filter(|volume| !volume.pending_deletion);
    volumes.filter_map(|volume| volume.state.moving.as_ref()).find(|moving| moving.services.contains(service))
}

/// When a move stopped a service, unless that move has ended.
pub(crate) fn stopped_at(snapshot: &ProjectSnapshot, service: &str) -> Option<RunningTime> {
    moving(snapshot, service)?.stopped_at
}

/// The name under which containers mount a volume, if they do.
pub(crate) fn mount_name(volume: &VolumePlacement) -> Option<&str> {
    let name = &volume.spec.name;
    match name.role {
        VolumeRole::Live => Some(&name.base),
        // A move creates its containers before it switches to their volumes.
        VolumeRole::Restoring if volume.state.moving.is_some() => Some(&name.base),
        VolumeRole::Restoring | VolumeRole::Replaced => None,
    }
}

/// Whether a volume's data is on its host. A tmpfs or a network share is only mounted again.
pub fn is_copied(volume: &VolumePlacement) -> bool {
    volume.spec.kind() == VolumeKind::Directory
}

/// The new, empty volume on `host` that takes the place of `old`.
pub fn staged(
    snapshot: &ProjectSnapshot,
    old: &VolumePlacement,
    id: VolumeId,
    host: &HostId,
    now: RunningTime,
) -> VolumePlacement {
    let mut new = restore::staged(snapshot, &old.spec.name.base, id, host.clone(), now);
    new.spec.options.clone_from(&old.spec.options);
    new.state.moving.clone_from(&old.state.moving);
    new.state.data_set = Some(old.data_set());
    new.state.inherit(&old.state);
    new
}

/// A staged volume with the name and the claims of `old`.
pub fn promoted(staged: &VolumePlacement, old: &VolumePlacement) -> VolumePlacement {
    let mut live = staged.clone();
    live.spec.name.role = VolumeRole::Live;
    // Only an anonymous volume's engine name cannot be derived.
    if old.storage() != StorageKind::Anonymous {
        live.spec.engine_name = None;
    }
    live.state.claims.clone_from(&old.state.claims);
    live.state.inherit(&old.state);
    live
}

/// The volumes with data that a service uses, on any host.
pub fn volumes_of<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Vec<&'a VolumePlacement> {
    let mut volumes = Vec::new();
    for volume in &snapshot.volumes {
        let has_data = !volume.pending_deletion && volume.storage().can_be_lost();
        if has_data && services_on(snapshot, volume).contains(service) {
            volumes.push(volume);
        }
    }
    volumes
}

/// The services that use this copy of a volume, including stopped ones.
pub fn services_on<'a>(snapshot: &'a ProjectSnapshot, volume: &'a VolumePlacement) -> BTreeSet<&'a str> {
    let running = users(snapshot, volume).filter_map(|replica| snapshot.service_of(replica));
    let mut names: BTreeSet<_> = running.map(|service| service.name.as_str()).collect();
    for ServiceRelease { service, .. } in services_using(snapshot, &volume.spec.name) {
        let is_stopped = snapshot.replicas_of(&service.id).next().is_none();
        if is_stopped {
            names.insert(&service.name);
        }
    }
    names
}

/// The services on a host that join a namespace of this one, or whose namespace it joins.
fn namespace_peers<'a>(snapshot: &'a ProjectSnapshot, service: &str, host: &HostId) -> Vec<&'a str> {
    let mut peers = Vec::new();
    for replica in snapshot.replicas.iter().filter(|replica| replica.host_id == *host) {
        let Some(joiner) = snapshot.service_of(replica) else { continue };
        let Some(release) = snapshot.release_of(replica) else { continue };
        for joined in release.spec.container.engine.joined_services() {
            if joiner.name == service {
                peers.push(joined);
            }
            if joined == service {
                peers.push(joiner.name.as_str());
            }
        }
    }
    peers
}

/// The services and volumes on one host that can only move together.
#[derive(Debug, Clone)]
pub struct Group<'a> {
    snapshot: &'a ProjectSnapshot,
    pub host: &'a HostId,
    pub services: BTreeSet<String>,
    pub volumes: Vec<&'a VolumePlacement>,
}

impl<'a> Group<'a> {
    /// A service, and everything on the host that shares a volume or a namespace with it, directly or not.
    pub fn of(snapshot: &'a ProjectSnapshot, service: &str, host: &'a HostId) -> Self {
        let mut group = Self { snapshot, host, services: BTreeSet::new(), volumes: Vec::new() };
        let mut queue = vec![service];
        while let Some(name) = queue.pop() {
            if !group.services.insert(name.to_owned()) {
                continue;
            }
            for volume in volumes_of(snapshot, name).into_iter().filter(|volume| volume.host_id == *host) {
                queue.extend(services_on(snapshot, volume));
                if !group.volumes.contains(&volume) {
                    group.volumes.push(volume);
                }
            }
            queue.extend(namespace_peers(snapshot, name, host));
        }
        group
    }

    /// The name and the release of each service.
    pub fn releases(&self) -> impl Iterator<Item = (&'a str, &'a Release)> {
        let snapshot = self.snapshot;
        let members = snapshot.services.iter().filter(|service| self.services.contains(&service.name));
        members.filter_map(move |service| Some((service.name.as_str(), snapshot.desired(service).release?)))
    }
}

/// Whether the host of a prepared replica has its image, its container and its published ports.
pub fn evaluate_target(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    target: &HostView,
    now: RunningTime,
) -> Verdict {
    let verdict = Evidence::of(snapshot, now).replica(replica);
    let known = snapshot.service_of(replica).zip(snapshot.release_of(replica));
    let Some((service, release)) = known.filter(|_| verdict == Verdict::Works) else { return verdict };
    for route in release.spec.ports.iter().filter_map(|port| route_of(service, port)) {
        let item =
            target.items.iter().find(|item| item.section == Section::Routes && item.id == route.as_str());
        if let Some(item) = item
            && matches!(item.state, ItemState::Failed | ItemState::Refused)
        {
            let error = item.error.as_deref().unwrap_or("cannot open it");
            let evidence = format!("{}: {error}", item.name);
            return Verdict::Broken(Fault { kind: FaultKind::Answer, evidence, since: now });
        }
        let recheck_at = replica.state_since().after(PORTS_TIMEOUT);
        if !target.routes.contains_key(&route) && now < recheck_at {
            return Verdict::unknown("its published ports", recheck_at);
        }
    }
    Verdict::Works
}
