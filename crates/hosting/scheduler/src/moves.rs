//! Moves services with their volumes to another host: what must move together, and whether a host can take it.
//!
//! A move fills volumes named `restoring:NAME`, as a restore does, and marks them and the originals with [`Moving`].
//! The scheduler leaves the marked services alone, so that only the move decides on which copy they run.

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::desired::{NAMESPACE_MODES, Section, VolumeKind};
use host_proto::id::{HostId, VolumeId};
use host_proto::inventory::Storage;
use host_proto::report::ItemState;
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, VolumePlacement};
use hosting_model::service::project::Moving;
use hosting_model::service::{MountSource, Scale, VolumeSpec, bind};
use model::RunningTime;

use crate::desired::{engine_volume_name, route_of};
use crate::place::foreign_port;
use crate::readiness::{Verdict, evaluate_prepared};
use crate::restore::{self, RESTORING, base_name, services_of, users};
use crate::{HostView, place};

/// How long a host may take to confirm that it has opened the ports of a prepared replica.
const PORTS_TIMEOUT: Duration = Duration::from_secs(15);

/// The move that holds a service.
pub fn moving<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Option<&'a Moving> {
    let marks = snapshot.volumes.iter().filter(|it| !it.pending_deletion);
    marks.filter_map(|it| it.spec.moving.as_ref()).find(|it| it.services.contains(service))
}

/// When a move stopped a service, unless that move has ended.
pub(crate) fn stopped_at(snapshot: &ProjectSnapshot, service: &str) -> Option<RunningTime> {
    moving(snapshot, service)?.stopped_at_ms.map(RunningTime)
}

/// The name under which containers mount a volume. A move creates its containers before it switches to their volumes.
pub(crate) fn mount_name(volume: &VolumePlacement) -> &str {
    let name = &volume.spec.name;
    name.strip_prefix(RESTORING).filter(|_| volume.spec.moving.is_some()).unwrap_or(name)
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
    let mut new = restore::staged(snapshot, &old.spec.name, id, host.clone(), now);
    new.spec.options.clone_from(&old.spec.options);
    new.spec.moving.clone_from(&old.spec.moving);
    new
}

/// A staged volume with the name and the claims of `old`.
pub fn promoted(staged: &VolumePlacement, old: &VolumePlacement) -> VolumePlacement {
    let name = base_name(&old.spec.name).to_owned();
    let spec = VolumeSpec {
        // Only an anonymous volume's name cannot be derived.
        engine_name: staged.spec.engine_name.clone().filter(|_| name.contains(":/")),
        name,
        claims: old.spec.claims.clone(),
        targets: old.spec.targets.clone(),
        ..staged.spec.clone()
    };
    VolumePlacement { spec, ..staged.clone() }
}

/// The volumes with data that a service uses, on any host.
pub fn volumes_of<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Vec<&'a VolumePlacement> {
    let has_data = |it: &&VolumePlacement| !it.pending_deletion && it.spec.name != bind::UPLOAD_VOLUME;
    snapshot
        .volumes
        .iter()
        .filter(has_data)
        .filter(|it| services_on(snapshot, it).contains(service))
        .collect()
}

/// The services that use this copy of a volume, including stopped ones.
fn services_on<'a>(snapshot: &'a ProjectSnapshot, volume: &'a VolumePlacement) -> BTreeSet<&'a str> {
    let running = users(snapshot, volume).filter_map(|it| snapshot.service_of(it));
    let declared = services_of(snapshot, &volume.spec.name).into_iter().map(|it| it.0);
    let stopped = declared.filter(|it| snapshot.replicas_of(&it.id).next().is_none());
    running.chain(stopped).map(|it| it.name.as_str()).collect()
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
            for volume in volumes_of(snapshot, name).into_iter().filter(|it| it.host_id == *host) {
                queue.extend(services_on(snapshot, volume));
                if !group.volumes.contains(&volume) {
                    group.volumes.push(volume);
                }
            }
            let local = snapshot.replicas.iter().filter(|it| it.host_id == *host);
            for (other, release) in
                local.filter_map(|it| snapshot.service_of(it).zip(snapshot.release_of(it)))
            {
                for joined in release.spec.container.engine.joined_services() {
                    queue.extend((other.name == name).then_some(joined));
                    queue.extend((joined == name).then_some(other.name.as_str()));
                }
            }
        }
        group
    }

    /// The name and the release of each service.
    pub fn releases(&self) -> impl Iterator<Item = (&'a str, &'a Release)> {
        let snapshot = self.snapshot;
        let members = snapshot.services.iter().filter(|it| self.services.contains(&it.name));
        members.filter_map(move |it| Some((it.name.as_str(), snapshot.desired(it).release?)))
    }

    fn is_member(&self, replica: &Replica) -> bool {
        self.snapshot.service_of(replica).is_some_and(|it| self.services.contains(&it.name))
    }

    /// Refuses a group that no host could take. `projects` are those on its host.
    pub fn check(&self, source: &HostView, projects: &[ProjectSnapshot]) -> Result<(), String> {
        let (snapshot, project) = (self.snapshot, &self.snapshot.project.name);
        let others = || projects.iter().filter(|it| it.project.id != snapshot.project.id);
        for (name, release) in self.releases() {
            check_release(name, release)?;
            let own = format!("{project}/{name}");
            let mut theirs = others().flat_map(|it| it.releases.values());
            if theirs.any(|other| joined_containers(other).any(|it| it == own)) {
                return Err(format!("a service of another project joins a namespace of {name}"));
            }
        }
        for replica in snapshot.replicas.iter().filter(|it| it.host_id == *self.host && self.is_member(it)) {
            if snapshot.release_of(replica).is_some_and(|it| it.spec.one_shot)
                && !snapshot.is_completed(replica)
            {
                let name = snapshot.service_of(replica).map_or("", |it| &it.name);
                return Err(format!("{name} runs to completion and has not completed"));
            }
        }
        for volume in &self.volumes {
            let (name, engine_name) = (&volume.spec.name, engine_volume_name(snapshot, volume));
            if let VolumeKind::HostPath(path) = volume.spec.kind() {
                return Err(format!("volume {name} is the host directory {path}, which cannot be moved"));
            } else if let Some(driver) = &volume.spec.driver {
                return Err(format!(
                    "volume {name} has the driver {driver}; only local volumes can be moved"
                ));
            }
            let is_shared = |other: &ProjectSnapshot| {
                let mut local = other.volumes.iter().filter(|it| it.host_id == *self.host);
                local.any(|it| !it.pending_deletion && engine_volume_name(other, it) == engine_name)
            };
            if others().any(is_shared) && is_copied(volume) {
                return Err(format!("another project also uses volume {name}, and would keep the old copy"));
            }
            let mut foreign = source.inventory.iter().flat_map(|it| &it.containers).filter(|it| it.running);
            let is_mounted = |storage: &Storage| storage.volume.as_ref() == Some(&engine_name);
            if let Some(other) = foreign.find(|it| it.mounts.iter().any(|it| is_mounted(&it.storage))) {
                return Err(format!("container {} also uses volume {name}; stop it first", other.name));
            }
        }
        Ok(())
    }

    /// Refuses a host that cannot run the group. `hosts` must include those that the project uses.
    pub fn check_target(&self, target: &HostView, hosts: &[HostView]) -> Result<(), String> {
        let (snapshot, id) = (self.snapshot, &target.host.id);
        let mut local = snapshot.volumes.iter().filter(|it| it.host_id == *id && !it.pending_deletion);
        if let Some(other) = local.find(|it| self.volumes.iter().any(|own| own.spec.name == it.spec.name)) {
            return Err(format!("it has its own copy of volume {} ({})", other.spec.name, other.id));
        }
        let mut after = snapshot.clone();
        after.replicas.retain(|it| !(self.is_member(it) && (it.host_id == *self.host || it.is_pending())));
        for volume in after.volumes.iter_mut().filter(|it| self.volumes.iter().any(|own| own.id == it.id)) {
            volume.host_id = id.clone();
        }
        for (name, release) in self.releases() {
            let Some(service) = snapshot.service(name) else { continue };
            let placement = place(&after, service, release, std::slice::from_ref(target), &[]);
            if placement.host.is_none() {
                let refusal = placement.refusals.values().next().map(|it| format!("it {it}"));
                return Err(format!(
                    "{} (for {name})",
                    refusal.unwrap_or_else(|| placement.failure_reason())
                ));
            } else if let Some(port) = foreign_port(&after, release, target) {
                return Err(format!("another program there listens on port {port}, which {name} publishes"));
            }
        }
        self.check_mesh(&after, target, hosts)
    }

    /// The containers that stay on other hosts must be able to reach the group.
    fn check_mesh(
        &self,
        after: &ProjectSnapshot,
        target: &HostView,
        hosts: &[HostView],
    ) -> Result<(), String> {
        let is_cut_off =
            |it: &HostView| it.mesh_failed || it.host.facts.wg.as_ref().is_some_and(|it| it.mode == "none");
        for network in self.releases().flat_map(|(_, it)| &it.spec.shared.networks) {
            let has_peer = |view: &&HostView| {
                let local = after.replicas.iter().filter(|it| it.host_id == view.host.id);
                let mut releases = local.filter_map(|it| after.release_of(it));
                view.subnets.shared.contains_key(&network.global_name(&after.project.name))
                    || releases.any(|it| it.spec.shared.network(&network.name).is_some())
            };
            let mut peers = hosts.iter().filter(|it| it.host.id != target.host.id).filter(has_peer);
            if let Some(peer) = peers.find(|it| is_cut_off(target) || is_cut_off(it)) {
                let (network, peer) = (&network.name, &peer.host.name);
                return Err(format!(
                    "the mesh does not connect it to network {network} on {peer}; see muster mesh"
                ));
            }
        }
        Ok(())
    }
}

/// The containers outside its project whose namespaces a release joins.
fn joined_containers(release: &Release) -> impl Iterator<Item = &str> {
    let settings = &release.spec.container.engine.host_config;
    NAMESPACE_MODES.iter().filter_map(|it| settings.get(*it)?.as_str()?.strip_prefix("container:"))
}

fn check_release(name: &str, release: &Release) -> Result<(), String> {
    let spec = &release.spec;
    let written = spec.container.mounts.iter().filter(|it| !it.read_only).find_map(|it| match &it.source {
        MountSource::HostPath { path, .. } if Storage::host_path(path).holds_data() => Some(path),
        _ => None,
    });
    if spec.scale == Scale::Global {
        Err(format!("{name} is a global service, and has its own data on each host"))
    } else if let Some(host) = &spec.placement.host {
        Err(format!("{name} is pinned to {host}; remove its x-muster.placement.host and deploy first"))
    } else if let Some(path) = written {
        Err(format!("{name} writes to the host directory {path}, which cannot be moved; use a volume"))
    } else if let Some(other) = joined_containers(release).next() {
        Err(format!("{name} joins a namespace of {other}, which is not part of its project"))
    } else {
        Ok(())
    }
}

/// Whether the host of a prepared replica has its image, its container and its published ports.
pub fn evaluate_target(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    target: &HostView,
    now: RunningTime,
) -> Verdict {
    let Some((service, release)) = snapshot.service_of(replica).zip(snapshot.release_of(replica)) else {
        return Verdict::Failed("its release is no longer deployed".to_owned());
    };
    let verdict = evaluate_prepared(replica, release, now);
    if verdict != Verdict::Ready {
        return verdict;
    }
    for route in release.spec.ports.iter().filter_map(|port| route_of(service, port)) {
        let item = target.items.iter().find(|it| it.section == Section::Routes && it.id == route.as_str());
        if let Some(item) = item.filter(|it| matches!(it.state, ItemState::Failed | ItemState::Refused)) {
            return Verdict::Failed(format!(
                "{}: {}",
                item.name,
                item.error.as_deref().unwrap_or("cannot open it")
            ));
        }
        let recheck_at = replica.state_since().after(PORTS_TIMEOUT);
        if !target.routes.contains_key(&route) && now < recheck_at {
            return Verdict::Pending { recheck_at };
        }
    }
    Verdict::Ready
}
