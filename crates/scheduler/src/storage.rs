//! Who writes which data. A volume has one writer unless the wanted releases share it, and a service goes to the host
//! that already has its volume. Hosts enforce the first rule with what [`sole_writer`] tells them.

mod review;

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::VolumeKind;
use host_proto::id::{HostId, ServiceId};
use host_proto::inventory::Storage;
use model::hosting::{ProjectWorld, Release, Replica, Service};
use model::service::{Mount, MountSource, Order, VolumeOrigin};

pub use review::{Findings, Proposed, review};

use crate::desired::engine_volume_name;
use crate::left::Unclear;
use crate::place::matches_placement;
use crate::world::HostView;

/// A mount through which a release writes data that outlives its containers.
#[derive(Debug)]
struct Written<'a> {
    mount: &'a Mount,
    storage: Storage,
    /// The file allows any other writer: the volume is external, or `share_volumes` is set.
    open: bool,
}

/// What a release writes. Without a host, or before it is created, a private volume goes by `project/key`.
fn written<'a>(world: &ProjectWorld, release: &'a Release, host: Option<&HostId>) -> Vec<Written<'a>> {
    let spec = &release.spec;
    let of = |mount: &'a Mount| {
        let (storage, external) = match &mount.source {
            MountSource::HostPath { path, .. } => (Storage::host_path(path), false),
            MountSource::Volume { volume, .. } => {
                let declared = spec.shared.volume(volume)?;
                let mut places = world.volumes.iter().filter(|it| it.spec.name == *volume && !it.doomed);
                let place = places.find(|it| host.is_none_or(|host| it.host_id == *host));
                let actual = place.map_or(declared, |it| &it.spec);
                let name = match (&actual.engine_name, place) {
                    (Some((_, name)), _) => name.clone(),
                    (None, Some(place)) if host.is_some() => engine_volume_name(world, place),
                    (None, _) => format!("{}/{volume}", world.project.name),
                };
                let storage = match actual.kind() {
                    VolumeKind::HostPath(path) if host.is_none() => Storage::host_path(path),
                    _ => Storage::volume(&name, mount.subpath.as_deref()),
                };
                (storage, matches!(declared.engine_name, Some((VolumeOrigin::External, _))))
            }
            _ => return None,
        };
        let is_config =
            mount.bind_subpath().and_then(|it| spec.container.uploads.get(it)).is_some_and(|it| it.text_file);
        (!mount.read_only && !is_config && storage.holds_data()).then_some(Written {
            mount,
            storage,
            open: external || spec.placement.share_volumes,
        })
    };
    spec.container.mounts.iter().filter_map(of).collect()
}

/// What a release writes on a host. A volume that binds a host path is listed as both.
fn written_on<'a>(world: &ProjectWorld, release: &'a Release, host: &HostId) -> Vec<Written<'a>> {
    let bound = written(world, release, None).into_iter();
    let bound = bound
        .filter(|it| it.storage.volume.is_none() && matches!(it.mount.source, MountSource::Volume { .. }));
    written(world, release, Some(host)).into_iter().chain(bound).collect()
}

fn writes(world: &ProjectWorld, release: Option<&Release>, storage: &Storage) -> bool {
    release.is_some_and(|release| written(world, release, None).iter().any(|it| it.storage.overlaps(storage)))
}

/// The release that a service is meant to run now, unless it is scaled to zero.
fn active<'a>(world: &'a ProjectWorld, service: &Service) -> Option<&'a Release> {
    world.wanted(service).release.filter(|it| it.spec.scale.count() > 0)
}

/// The services that are meant to write this storage now.
fn wanted_writers<'a>(world: &'a ProjectWorld, storage: &'a Storage) -> impl Iterator<Item = &'a ServiceId> {
    world.services.iter().filter(|it| writes(world, active(world, it), storage)).map(|it| &it.id)
}

/// The update order of a release. Start-first needs every volume to be shared on purpose, since the new replica would
/// run beside the old one. `others`: the releases that run beside it.
pub fn order<'a>(
    world: &ProjectWorld,
    release: &Release,
    others: impl Iterator<Item = &'a Release> + Clone,
) -> Order {
    let others = others
        .filter(|it| it.service_id != release.service_id && it.spec.scale.count() > 0 && !it.spec.one_shot);
    let is_shared =
        |it: &Written<'_>| it.open || others.clone().any(|other| writes(world, Some(other), &it.storage));
    let may_overlap =
        || release.spec.scale.count() > 1 || written(world, release, None).iter().all(is_shared);
    if release.spec.update.order == Order::StartFirst && may_overlap() {
        Order::StartFirst
    } else {
        Order::StopFirst
    }
}

/// [`order`] beside the releases that are wanted now.
pub fn wanted_order(world: &ProjectWorld, release: &Release) -> Order {
    order(world, release, world.services.iter().filter_map(|it| world.wanted(it).release))
}

/// The exclusive mounts of a replica by target, each with the services that may write it too.
pub(crate) fn sole_writer(
    world: &ProjectWorld,
    service: &Service,
    release: &Release,
    replica: &Replica,
) -> BTreeMap<String, BTreeSet<ServiceId>> {
    let own = &release.service_id;
    let exclusive = written(world, release, None).into_iter().filter(|it| !it.open).map(|it| {
        let mut except: BTreeSet<ServiceId> = wanted_writers(world, &it.storage).cloned().collect();
        if !except.contains(own) {
            // The data now belongs to other services.
            except.clear();
        } else if release.spec.scale.count() <= 1 && wanted_order(world, release) == Order::StopFirst {
            except.remove(own);
        }
        (it.mount.target.clone(), except)
    });
    let anonymous = crate::anonymous::inherited(world, service, replica).into_keys();
    let anonymous =
        anonymous.filter(|it| release.spec.container.mounts.iter().all(|mount| mount.target != *it));
    exclusive.chain(anonymous.map(|it| (it, BTreeSet::new()))).collect()
}

/// Replicas of other services that write data which is passing to this release, as after a rename. They must be gone
/// before it starts.
pub(crate) fn predecessors<'a>(world: &'a ProjectWorld, release: &Release) -> Vec<&'a Replica> {
    let mine = written(world, release, None);
    let gives_up = |replica: &&Replica| {
        let wanted = || world.service_of(replica).and_then(|it| active(world, it));
        replica.service_id != release.service_id
            && mine.iter().any(|it| {
                writes(world, world.release_of(replica), &it.storage) && !writes(world, wanted(), &it.storage)
            })
    };
    world.replicas.iter().filter(gives_up).collect()
}

/// The services that wait for this one to give up its data.
pub(crate) fn successors<'a>(
    world: &'a ProjectWorld,
    service: &'a ServiceId,
) -> impl Iterator<Item = &'a ServiceId> {
    let wanted = world.services.iter().filter_map(|it| active(world, it));
    wanted
        .filter(move |release| predecessors(world, release).iter().any(|it| it.service_id == *service))
        .map(|it| &it.service_id)
}

/// Why a service cannot go back to a release on its own: a volume of that release has passed to another service.
pub fn rollback_conflict(world: &ProjectWorld, service: &Service, target: &Release) -> Option<String> {
    let current = world.wanted(service).release;
    let mut regained = written(world, target, None)
        .into_iter()
        .filter(|it| !it.open && !writes(world, current, &it.storage));
    regained.find_map(|it| {
        let other =
            world.services.iter().find(|other| writes(world, world.wanted(other).release, &it.storage))?;
        Some(format!(
            "{}: release {} writes to {}, which now belongs to {}; deploy the earlier files instead",
            service.name, target.number, it.storage, other.name
        ))
    })
}

/// Whether a replica on this host writes a host path that the release writes too.
pub(crate) fn has_host_paths(world: &ProjectWorld, release: &Release, host: &HostId) -> bool {
    let here = || world.replicas.iter().filter(|it| it.host_id == *host);
    let mut paths = written(world, release, None).into_iter().filter(|it| it.storage.volume.is_none());
    paths.any(|path| here().any(|it| writes(world, world.release_of(it), &path.storage)))
}

/// The hosts that have a Docker volume with the `name:` of this one.
fn holders<'a>(
    world: &ProjectWorld,
    release: &Release,
    volume: &str,
    hosts: &'a [HostView],
) -> Vec<&'a HostView> {
    let Some((_, name)) = release.spec.shared.volume(volume).and_then(|it| it.engine_name.as_ref()) else {
        return Vec::new();
    };
    let has = |view: &&HostView| {
        let mut places = world.volumes.iter().filter(|it| it.host_id == view.host.id);
        let place = places.find(|it| engine_volume_name(world, it) == *name);
        place.map_or_else(
            || view.inventory.as_ref().is_some_and(|it| it.volumes.contains(name)),
            |it| !it.doomed,
        )
    };
    hosts.iter().filter(has).collect()
}

/// The host whose existing Docker volume a release uses, among those that its placement allows.
pub(crate) fn existing<'a>(
    world: &ProjectWorld,
    release: &Release,
    volume: &str,
    hosts: &'a [HostView],
) -> Result<Option<&'a HostView>, Unclear> {
    let mut holders = holders(world, release, volume, hosts);
    holders.retain(|view| matches_placement(release, view));
    if holders.len() < 2 {
        return Ok(holders.pop());
    }
    let names: Vec<&str> = holders.iter().map(|it| it.host.name.as_str()).collect();
    let why =
        format!("volume {volume} exists on {}; choose one with x-muster.placement.host", names.join(" and "));
    Err(Unclear { why, soon: false })
}
