//! Tracks which replicas write which data. A volume has one writer unless the desired releases share it, and a service
//! is placed on the host that already has its volume. Hosts enforce the first rule using `sole_writer`.

mod conditions;
pub mod continuous;
mod database;
mod declared;
pub mod directories;
mod effects;
pub(crate) mod major_version;
pub mod restore_tests;
pub mod review;
mod schedules;
mod writers;

use std::collections::{BTreeMap, BTreeSet};

pub use conditions::{BackupRun, ScheduledBackups, VolumeHost, conditions};
pub use database::{Database, is_database};
pub use declared::{
    Declared, data_volumes, database_in, database_volume, declared, describe_backup, review_declarations,
    review_stops,
};
pub use effects::{Effects, effects};
use host_proto::desired::{VolumeKind, VolumeOrigin};
use host_proto::id::{HostId, ServiceId};
use host_proto::inventory::Storage;
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
pub use hosting_model::service::backup::Engine;
use hosting_model::service::{Mount, MountSource, Order};
pub use major_version::{MajorChange, Series, is_client, major_change};
pub use review::{Findings, Proposed, review};
pub use schedules::{MountPoints, database_service, mount_points, primary_copy, review_schedules};
pub use writers::service_condition;

use crate::desired::engine_volume_name;
use crate::host_view::HostView;
use crate::leftover::VolumeBlocked;
use crate::place::matches_placement;

/// A mount through which a release writes data that outlives its containers.
#[derive(Debug)]
struct WritableMount<'a> {
    mount: &'a Mount,
    storage: Storage,
    /// The Compose file allows other writers: the volume is external, or `share_volumes` is set.
    shareable: bool,
}

/// Returns the storage behind a mount, and whether it is an external volume. Without a host, or before it is created,
/// a private volume is identified as `project/key`.
fn storage_of(
    snapshot: &ProjectSnapshot,
    release: &Release,
    mount: &Mount,
    host: Option<&HostId>,
) -> Option<(Storage, bool)> {
    let volume = match &mount.source {
        MountSource::HostPath { path, .. } => return Some((Storage::host_path(path), false)),
        MountSource::Volume { volume, .. } => volume,
        _ => return None,
    };
    let declared = release.spec.shared.volume(volume)?;
    let mut placements = snapshot.volumes.iter().filter(|it| it.spec.name == *volume && !it.pending_deletion);
    let placement = placements.find(|it| host.is_none_or(|host| it.host_id == *host));
    let actual = placement.map_or(declared, |it| &it.spec);
    let name = match (&actual.engine_name, placement) {
        (Some((_, name)), _) => name.clone(),
        (None, Some(placement)) if host.is_some() => engine_volume_name(snapshot, placement),
        (None, _) => format!("{}/{volume}", snapshot.project.name),
    };
    let storage = match actual.kind() {
        VolumeKind::HostPath(path) if host.is_none() => Storage::host_path(path),
        _ => Storage::volume(&name, mount.subpath.as_deref()),
    };
    Some((storage, matches!(declared.engine_name, Some((VolumeOrigin::External, _)))))
}

/// Returns the mounts that a release writes.
fn writable_mounts<'a>(
    snapshot: &ProjectSnapshot,
    release: &'a Release,
    host: Option<&HostId>,
) -> Vec<WritableMount<'a>> {
    let spec = &release.spec;
    let to_writable = |mount: &'a Mount| {
        let (storage, external) = storage_of(snapshot, release, mount, host)?;
        let is_config =
            mount.bind_subpath().and_then(|it| spec.container.uploads.get(it)).is_some_and(|it| it.text_file);
        (!mount.read_only && !is_config && storage.holds_data()).then_some(WritableMount {
            mount,
            storage,
            shareable: external || spec.placement.share_volumes,
        })
    };
    spec.container.mounts.iter().filter_map(to_writable).collect()
}

/// What a release writes on a host. A volume that binds a host path is listed as both.
fn writable_mounts_on<'a>(
    snapshot: &ProjectSnapshot,
    release: &'a Release,
    host: &HostId,
) -> Vec<WritableMount<'a>> {
    let bound = writable_mounts(snapshot, release, None).into_iter();
    let bound = bound
        .filter(|it| it.storage.volume.is_none() && matches!(it.mount.source, MountSource::Volume { .. }));
    writable_mounts(snapshot, release, Some(host)).into_iter().chain(bound).collect()
}

/// Whether a release writes data that outlives its containers.
pub(crate) fn writes_data(snapshot: &ProjectSnapshot, release: &Release) -> bool {
    !writable_mounts(snapshot, release, None).is_empty()
}

fn writes(snapshot: &ProjectSnapshot, release: Option<&Release>, storage: &Storage) -> bool {
    release.is_some_and(|release| {
        writable_mounts(snapshot, release, None).iter().any(|it| it.storage.overlaps(storage))
    })
}

/// Returns a service's desired release, unless it is scaled to zero.
fn active_release<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Option<&'a Release> {
    snapshot.desired(service).release.filter(|it| it.spec.scale.count() > 0)
}

/// Returns the services whose desired release writes this storage.
fn desired_writers<'a>(
    snapshot: &'a ProjectSnapshot,
    storage: &'a Storage,
) -> impl Iterator<Item = &'a ServiceId> {
    snapshot
        .services
        .iter()
        .filter(|it| writes(snapshot, active_release(snapshot, it), storage))
        .map(|it| &it.id)
}

/// Returns the update order of a release. Start-first runs two replicas at once, which the service itself must tolerate:
/// that others may write to its volume, such as a backup sidecar, says nothing about that.
pub fn desired_order(snapshot: &ProjectSnapshot, release: &Release) -> Order {
    let spec = &release.spec;
    let may_overlap = || {
        spec.scale.count() > 1
            || spec.placement.share_volumes
            || writable_mounts(snapshot, release, None).is_empty()
    };
    if spec.update.order == Order::StartFirst && may_overlap() { Order::StartFirst } else { Order::StopFirst }
}

/// The exclusive mounts of a replica by target, each with the services that may write it too.
pub(crate) fn sole_writer(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    replica: &Replica,
) -> BTreeMap<String, BTreeSet<ServiceId>> {
    let own = &release.service_id;
    let exclusive =
        writable_mounts(snapshot, release, None).into_iter().filter(|it| !it.shareable).map(|it| {
            let mut except: BTreeSet<ServiceId> = desired_writers(snapshot, &it.storage).cloned().collect();
            if !except.contains(own) {
                // The data now belongs to other services.
                except.clear();
            } else if release.spec.scale.count() <= 1 && desired_order(snapshot, release) == Order::StopFirst
            {
                except.remove(own);
            }
            (it.mount.target.clone(), except)
        });
    let anonymous = crate::anonymous::inherited(snapshot, service, replica).into_keys();
    let anonymous =
        anonymous.filter(|it| release.spec.container.mounts.iter().all(|mount| mount.target != *it));
    exclusive.chain(anonymous.map(|it| (it, BTreeSet::new()))).collect()
}

/// Replicas of other services that write data which is passing to this release, as after a rename. They must be gone
/// before it starts.
pub(crate) fn predecessors<'a>(snapshot: &'a ProjectSnapshot, release: &Release) -> Vec<&'a Replica> {
    let own_mounts = writable_mounts(snapshot, release, None);
    let releases_data = |replica: &&Replica| {
        let desired = || snapshot.service_of(replica).and_then(|it| active_release(snapshot, it));
        replica.service_id != release.service_id
            && own_mounts.iter().any(|it| {
                writes(snapshot, snapshot.release_of(replica), &it.storage)
                    && !writes(snapshot, desired(), &it.storage)
            })
    };
    snapshot.replicas.iter().filter(releases_data).collect()
}

/// Returns the services that wait for this one to release its data.
pub(crate) fn successors<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &'a ServiceId,
) -> impl Iterator<Item = &'a ServiceId> {
    let desired = snapshot.services.iter().filter_map(|it| active_release(snapshot, it));
    desired
        .filter(move |release| predecessors(snapshot, release).iter().any(|it| it.service_id == *service))
        .map(|it| &it.service_id)
}

/// Explains why a service cannot roll back on its own: a volume of the target release has passed to another service.
pub fn rollback_conflict(snapshot: &ProjectSnapshot, service: &Service, target: &Release) -> Option<String> {
    let current = snapshot.desired(service).release;
    let mut regained = writable_mounts(snapshot, target, None)
        .into_iter()
        .filter(|it| !it.shareable && !writes(snapshot, current, &it.storage));
    regained.find_map(|it| {
        let other = snapshot
            .services
            .iter()
            .find(|other| writes(snapshot, snapshot.desired(other).release, &it.storage))?;
        Some(format!(
            "{}: release {} writes to {}, which now belongs to {}; deploy the earlier files instead",
            service.name, target.number, it.storage, other.name
        ))
    })
}

/// Whether a host path that the release writes is known to be on this host.
pub(crate) fn has_host_paths(snapshot: &ProjectSnapshot, release: &Release, host: &HostId) -> bool {
    let local = || snapshot.replicas.iter().filter(|it| it.host_id == *host);
    let mut paths =
        writable_mounts(snapshot, release, None).into_iter().filter(|it| it.storage.volume.is_none());
    paths.any(|path| {
        local().any(|it| writes(snapshot, snapshot.release_of(it), &path.storage))
            || directories::host_of(snapshot, &path.storage.path) == Some(host)
    })
}

/// The hosts that have a Docker volume with the `name:` of this one.
fn hosts_with_volume<'a>(
    snapshot: &ProjectSnapshot,
    release: &Release,
    volume: &str,
    hosts: &'a [HostView],
) -> Vec<&'a HostView> {
    let Some((_, name)) = release.spec.shared.volume(volume).and_then(|it| it.engine_name.as_ref()) else {
        return Vec::new();
    };
    let has = |view: &&HostView| {
        let mut placements = snapshot.volumes.iter().filter(|it| it.host_id == view.host.id);
        let placement = placements.find(|it| engine_volume_name(snapshot, it) == *name);
        placement.map_or_else(
            || view.inventory.as_ref().is_some_and(|it| it.volumes.contains(name)),
            |it| !it.pending_deletion,
        )
    };
    hosts.iter().filter(has).collect()
}

/// The host whose existing Docker volume a release uses, among those that its placement allows.
pub(crate) fn existing_volume_host<'a>(
    snapshot: &ProjectSnapshot,
    release: &Release,
    volume: &str,
    hosts: &'a [HostView],
) -> Result<Option<&'a HostView>, VolumeBlocked> {
    let mut holders = hosts_with_volume(snapshot, release, volume, hosts);
    holders.retain(|view| matches_placement(release, view));
    if holders.len() < 2 {
        return Ok(holders.pop());
    }
    let names: Vec<&str> = holders.iter().map(|it| it.host.name.as_str()).collect();
    let reason =
        format!("volume {volume} exists on {}; choose one with x-muster.placement.host", names.join(" and "));
    Err(VolumeBlocked { reason, transient: false })
}
