//! Tracks which replicas write which data. A volume has one writer unless the desired releases share it, and a service
//! is placed on the host that already has its volume. Hosts enforce the first rule using `sole_writer`.

mod conditions;
pub mod continuous;
pub mod data_sets;
mod declared;
mod defaults;
pub mod directories;
mod effects;
mod findings;
pub(crate) mod major_version;
mod mounts;
pub mod restore_tests;
pub mod review;
mod schedules;
mod writers;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use conditions::subject_name;
pub use conditions::{BackupRun, ScheduledBackups, VolumeConditions, VolumeHost, conditions};
pub use declared::{
    DatabaseElsewhere, Declared, VolumeDatabase, data_volumes, database_elsewhere, database_in,
    database_volume, declared, is_left_out, newly_located, service_beside_database,
};
pub use defaults::{schedules, without_backup};
pub use effects::{Effects, SecondReplica, effects};
pub use findings::{DataInUse, DataLocation, Findings, StopCause, StorageRefusal, StorageWarning, Writer};
use host_proto::id::{HostId, ServiceId};
use host_proto::inventory::Storage;
use hosting_model::database::mount_at;
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service, VolumePlacement};
use hosting_model::service::Order;
pub use hosting_model::service::backup::Engine;
pub use major_version::{MajorChange, MisplacedMount};
pub(crate) use mounts::{mounted_volume, same_application, writes_data};
use mounts::{writable_mounts, writes};
pub use review::backups::{describe_backup, review_declarations, review_schedules, review_stops};
pub use review::{Proposed, review};
pub use schedules::{MountPoints, database_service, mount_points, primary_copy};
pub use writers::service_condition;

use crate::desired::engine_volume_name;
use crate::host_view::HostView;
use crate::leftover::VolumeBlocked;
use crate::place::matches_placement;
use crate::step::Scope;

/// The live copies of a volume that are not being deleted.
pub(crate) fn copies_of<'a>(
    snapshot: &'a ProjectSnapshot,
    name: &str,
) -> impl Iterator<Item = &'a VolumePlacement> {
    snapshot.volumes.iter().filter(move |copy| copy.spec.name.is_live_named(name) && !copy.pending_deletion)
}

/// The release that a service has outside the deployment in progress.
pub fn current_release<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Option<&'a Release> {
    snapshot.releases.get(service.current.as_ref()?)
}

/// Returns a service's desired release, unless it is scaled to zero.
fn active_release<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Option<&'a Release> {
    snapshot.desired(service).release.filter(|release| release.spec.scale.count() > 0)
}

/// Returns the update order of a release. Start-first runs two replicas at once, which the service itself must tolerate:
/// that others may write to its volume, such as a backup sidecar, says nothing about that.
pub fn desired_order(snapshot: &ProjectSnapshot, release: &Release) -> Order {
    let spec = &release.spec;
    if spec.update.order != Order::StartFirst {
        return Order::StopFirst;
    }
    let tolerates_second_writer = spec.scale.count() > 1 || spec.placement.share_volumes;
    if !tolerates_second_writer && writes_data(snapshot, release) {
        return Order::StopFirst;
    }
    Order::StartFirst
}

/// The exclusive mounts of a replica by target, each with the services that may write it too.
pub(crate) fn sole_writer(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    replica: &Replica,
) -> BTreeMap<String, BTreeSet<ServiceId>> {
    let mut exclusive = BTreeMap::new();
    for written in writable_mounts(snapshot, release) {
        if !written.shareable {
            exclusive
                .insert(written.mount.target.clone(), allowed_writers(snapshot, release, &written.storage));
        }
    }
    for target in crate::anonymous::inherited(snapshot, service, replica).into_keys() {
        if mount_at(&release.spec, &target).is_none() {
            exclusive.insert(target, BTreeSet::new());
        }
    }
    exclusive
}

/// The services that may write to this storage beside a replica of the release.
fn allowed_writers(snapshot: &ProjectSnapshot, release: &Release, storage: &Storage) -> BTreeSet<ServiceId> {
    let mut writers = BTreeSet::new();
    for service in &snapshot.services {
        if writes(snapshot, active_release(snapshot, service), storage) {
            writers.insert(service.id.clone());
        }
    }
    // The data now belongs to other services.
    if !writers.contains(&release.service_id) {
        return BTreeSet::new();
    }
    let runs_alone = release.spec.scale.count() <= 1 && desired_order(snapshot, release) == Order::StopFirst;
    if runs_alone {
        writers.remove(&release.service_id);
    }
    writers
}

/// Replicas of other services that write data which is passing to this release, as after a rename. They must be gone
/// before it starts.
pub(crate) fn predecessors<'a>(scope: Scope<'a>, release: &Release) -> Vec<&'a Replica> {
    let mounts = writable_mounts(scope.snapshot, release);
    let others = scope.snapshot.replicas.iter().filter(|replica| replica.service_id != release.service_id);
    others.filter(|replica| mounts.iter().any(|mount| gives_up(scope, replica, &mount.storage))).collect()
}

/// Whether a replica writes to storage that its service is no longer meant to write.
fn gives_up(scope: Scope<'_>, replica: &Replica, storage: &Storage) -> bool {
    let snapshot = scope.snapshot;
    if !writes(snapshot, snapshot.release_of(replica), storage) {
        return false;
    }
    let desired = snapshot.service_of(replica).and_then(|service| scope.desired(service));
    !writes(snapshot, desired.filter(|release| release.spec.scale.count() > 0), storage)
}

/// Returns the services that wait for this one to release its data.
pub(crate) fn successors<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &'a ServiceId,
) -> impl Iterator<Item = &'a ServiceId> {
    let desired = snapshot.services.iter().filter_map(|other| active_release(snapshot, other));
    desired
        .filter(move |release| {
            predecessors(Scope::whole(snapshot), release).iter().any(|replica| replica.service_id == *service)
        })
        .map(|release| &release.service_id)
}

/// Explains why a service cannot roll back on its own: a volume of the target release has passed to another service.
pub fn rollback_conflict(
    snapshot: &ProjectSnapshot,
    service: &Service,
    target: &Release,
) -> Option<StorageRefusal> {
    for mount in writable_mounts(snapshot, target) {
        let is_writer =
            |service: &Service| writes(snapshot, snapshot.desired(service).release, &mount.storage);
        if mount.shareable || is_writer(service) {
            continue;
        }
        if let Some(owner) = snapshot.services.iter().find(|other| is_writer(other)) {
            return Some(StorageRefusal::DataChangedOwner {
                service: service.name.clone(),
                release: target.number,
                data: DataLocation::of(&mount.storage),
                owner: owner.name.clone(),
            });
        }
    }
    None
}

/// Whether a host path that the release writes is known to be on this host.
pub(crate) fn has_host_paths(snapshot: &ProjectSnapshot, release: &Release, host: &HostId) -> bool {
    for mount in writable_mounts(snapshot, release) {
        if mount.storage.volume.is_some() {
            continue;
        }
        let mut local = snapshot.replicas.iter().filter(|replica| replica.host_id == *host);
        if local.any(|replica| writes(snapshot, snapshot.release_of(replica), &mount.storage)) {
            return true;
        }
        if directories::host_of(snapshot, &mount.storage.path) == Some(host) {
            return true;
        }
    }
    false
}

/// The hosts that have a Docker volume with the `name:` of this one.
fn hosts_with_volume<'a>(
    snapshot: &ProjectSnapshot,
    release: &Release,
    volume: &str,
    hosts: &'a [HostView],
) -> Vec<&'a HostView> {
    let Some(declared) = release.spec.shared.volume(volume) else { return Vec::new() };
    let Some((_, engine_name)) = &declared.engine_name else { return Vec::new() };
    hosts.iter().filter(|view| has_volume(snapshot, view, engine_name)).collect()
}

/// The project's own record of a Docker volume overrules the host's inventory.
fn has_volume(snapshot: &ProjectSnapshot, view: &HostView, engine_name: &str) -> bool {
    for placement in &snapshot.volumes {
        if placement.host_id == view.host.id && engine_volume_name(snapshot, placement) == engine_name {
            let was_left_behind =
                placement.spec.name.is_replaced() && view.presence == crate::Presence::Offline;
            return !placement.pending_deletion && !was_left_behind;
        }
    }
    lists_volume(view, engine_name)
}

fn lists_volume(view: &HostView, engine_name: &str) -> bool {
    view.inventory.as_ref().is_some_and(|inventory| inventory.volumes.contains(engine_name))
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
    let hosts = holders.iter().map(|view| view.host.name.clone()).collect();
    Err(VolumeBlocked::OnSeveralHosts { volume: volume.to_owned(), hosts })
}
