//! Bind mounts as backups see them. Each source, such as `./data` or `/srv/data`, is a *directory* that is backed up like
//! a volume of that name. No placement is stored for it: [`with_directories`] derives them.

use std::collections::BTreeSet;
use std::path::Path;

use host_proto::desired::VolumeOrigin;
use host_proto::id::{DataSetId, HostId, VolumeId};
use host_proto::inventory::Storage;
use host_proto::task::backup::Directory;
use hosting_model::hosting::{PlacementState, ProjectSnapshot, Release, VolumePlacement};
use hosting_model::service::bind::{self};
use hosting_model::service::{Mount, StorageKind, VolumeSpec};

use super::copies_of;
use super::declared::database_in;
use super::schedules::all_mounts;
use crate::desired::engine_volume_name;
use crate::restore::{replaced_copies, services_of};

/// Whether a release mounts part of a directory, or can write to it through a parent.
pub(crate) fn touches(release: &Release, name: &str) -> bool {
    StorageKind::of(name).is_bind_mount()
        && release.spec.container.mounts.iter().any(|mount| reaches(mount, name))
}

fn reaches(mount: &Mount, directory: &str) -> bool {
    let Some(mounted) = mount.directory() else { return false };
    if Path::new(&mounted).starts_with(directory) {
        return true;
    }
    let writes_data = !mount.read_only && Storage::host_path(&mounted).holds_data();
    writes_data && Path::new(directory).starts_with(&mounted)
}

/// The host of a directory: where it is mounted, or was last written or restored.
pub(crate) fn host_of<'a>(snapshot: &'a ProjectSnapshot, name: &str) -> Option<&'a HostId> {
    let active = snapshot.replicas.iter().filter(|replica| replica.is_active());
    let users =
        active.filter(|replica| snapshot.release_of(replica).is_some_and(|release| touches(release, name)));
    if let Some(first) = users.min_by_key(|replica| replica.number) {
        return Some(&first.host_id);
    }
    for copy in copies_of(snapshot, bind::DATA_VOLUME) {
        if copy.state.claims.iter().any(|(_, subpath)| bind::relative_path(subpath) == name) {
            return Some(&copy.host_id);
        }
    }
    let last_restore = replaced_copies(snapshot, name).max_by_key(|copy| copy.created_at)?;
    Some(&last_restore.host_id)
}

/// The project with a placement for each directory whose host is known. These must not be stored.
pub fn with_directories(snapshot: &ProjectSnapshot) -> ProjectSnapshot {
    let names: BTreeSet<_> = all_mounts(snapshot).into_iter().filter_map(|mount| mount.directory).collect();
    let mut extended = snapshot.clone();
    extended.volumes.retain(|volume| {
        !volume.spec.name.as_live().is_some_and(|name| StorageKind::of(name).is_bind_mount())
    });
    extended.volumes.extend(names.iter().filter_map(|name| derived_placement(snapshot, name)));
    extended
}

fn derived_placement(snapshot: &ProjectSnapshot, name: &str) -> Option<VolumePlacement> {
    let host = host_of(snapshot, name)?;
    Some(VolumePlacement {
        id: VolumeId::generate(0, id_bytes(snapshot.project.id.as_str(), name)?),
        project_id: snapshot.project.id.clone(),
        host_id: host.clone(),
        spec: VolumeSpec {
            engine_name: Some((VolumeOrigin::External, name.to_owned())),
            ..VolumeSpec::named(name)
        },
        state: PlacementState { data_set: data_set(snapshot, name, host), ..PlacementState::default() },
        pending_deletion: false,
        created_at: snapshot.project.created_at,
    })
}

/// A directory's IDs are not stored, so they must come out the same every time.
fn id_bytes(parent: &str, name: &str) -> Option<[u8; 10]> {
    let hash = crate::hash::spec_hash(&format!("{parent}{name}"), []);
    hex::decode(hash.get(..20)?).ok()?.try_into().ok()
}

/// A relative bind mount begins another data set whenever its volume does. `None` for a host path, which has no volume.
fn data_set(snapshot: &ProjectSnapshot, name: &str, host: &HostId) -> Option<DataSetId> {
    if StorageKind::of(name) == StorageKind::HostPath {
        return None;
    }
    // Until a lost directory is restored or given up, its placeholder remembers what it held.
    if let Some(placeholder) =
        replaced_copies(snapshot, name).find(|copy| copy.state.lost && !copy.pending_deletion)
        && let Some(lost) = &placeholder.state.data_set
    {
        return Some(lost.clone());
    }
    let volume = copies_of(snapshot, bind::DATA_VOLUME).find(|copy| copy.host_id == *host)?;
    if let Some(restored) = volume.state.restored_directories.get(name) {
        return Some(restored.clone());
    }
    Some(DataSetId::generate(0, id_bytes(volume.data_set().as_str(), name)?))
}

/// Where a host finds a directory. A database and a directory inside or around it are kept apart, and so are the
/// directories in `others`.
pub fn locate(snapshot: &ProjectSnapshot, name: &str, host: &HostId, others: &[&str]) -> Option<Directory> {
    let current_mounts = all_mounts(snapshot);
    let mut releases: Vec<_> = services_of(snapshot, name).iter().map(|user| user.release).collect();
    releases.extend(current_mounts.iter().filter(|mount| mount.is_in(name)).map(|mount| mount.release));
    let writer = releases.iter().find(|release| writable_mount_of(release, name).is_some())?;
    let storage = match writable_mount_of(writer, name)?.bind_subpath() {
        Some(subpath) => {
            let volume = copies_of(snapshot, bind::DATA_VOLUME).find(|copy| copy.host_id == *host)?;
            Storage::volume(&engine_volume_name(snapshot, volume), Some(subpath))
        }
        None => Storage { volume: None, path: name.to_owned() },
    };
    let mut except = Vec::new();
    for inner in current_mounts.iter().filter_map(|mount| mount.directory.as_deref()) {
        let Some(relative) = inner.strip_prefix(name).and_then(|rest| rest.strip_prefix('/')) else {
            continue;
        };
        let has_database = database_in(snapshot, name).is_some() || database_in(snapshot, inner).is_some();
        if has_database || others.contains(&inner) {
            except.push(relative);
        }
    }
    Some(Directory {
        storage,
        except: except.into_iter().map(str::to_owned).collect(),
        services: releases.iter().map(|release| release.service_id.clone()).collect(),
        host_access: writer.spec.host_access,
    })
}

fn writable_mount_of<'a>(release: &'a Release, directory: &str) -> Option<&'a Mount> {
    let mounts = &release.spec.container.mounts;
    mounts.iter().find(|mount| !mount.read_only && mount.directory().as_deref() == Some(directory))
}
