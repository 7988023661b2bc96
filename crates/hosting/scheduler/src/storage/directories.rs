//! Bind mounts as backups see them. Each source, such as `./data` or `/srv/data`, is a *directory* that is backed up like
//! a volume of that name. No placement is stored for it: [`with_directories`] derives them.

use std::collections::BTreeSet;
use std::path::Path;

use host_proto::desired::VolumeOrigin;
use host_proto::id::{HostId, VolumeId};
use host_proto::inventory::Storage;
use host_proto::task::backup::Directory;
use hosting_model::hosting::{ProjectSnapshot, Release, VolumePlacement};
use hosting_model::service::bind::{self, is_directory};
use hosting_model::service::{Mount, VolumeSpec};

use super::declared::database_in;
use super::schedules::all_mounts;
use crate::desired::engine_volume_name;
use crate::restore::{REPLACED, base_name, services_of};

/// Whether a release mounts part of a directory, or can write to it through a parent.
pub(crate) fn touches(release: &Release, name: &str) -> bool {
    let overlaps = |mount: &Mount| {
        mount.directory().is_some_and(|own| {
            let is_parent = !mount.read_only
                && Storage::host_path(&own).holds_data()
                && Path::new(name).starts_with(&own);
            is_parent || Path::new(&own).starts_with(name)
        })
    };
    is_directory(name) && release.spec.container.mounts.iter().any(overlaps)
}

/// The host of a directory: where it is mounted, or was last written or restored.
pub(crate) fn host_of<'a>(snapshot: &'a ProjectSnapshot, name: &str) -> Option<&'a HostId> {
    let active = snapshot.replicas.iter().filter(|it| it.is_active());
    let users = active.filter(|it| snapshot.release_of(it).is_some_and(|it| touches(it, name)));
    let volumes = || snapshot.volumes.iter().filter(|it| !it.pending_deletion);
    let is_claimed = |it: &&VolumePlacement| {
        it.spec.name == bind::DATA_VOLUME
            && it.spec.claims.iter().any(|(_, path)| bind::relative_path(path) == name)
    };
    let restored = snapshot.volumes.iter().filter(|it| it.spec.name.strip_prefix(REPLACED) == Some(name));
    let recorded = volumes().find(is_claimed).or_else(|| restored.max_by_key(|it| it.created_at));
    users.min_by_key(|it| it.number).map(|it| &it.host_id).or(recorded.map(|it| &it.host_id))
}

/// The project with a placement for each directory whose host is known. These must not be stored.
pub fn with_directories(snapshot: &ProjectSnapshot) -> ProjectSnapshot {
    let names: BTreeSet<_> = all_mounts(snapshot).into_iter().filter_map(|it| it.directory).collect();
    let placement = |name: String| {
        let hash = crate::hash::spec_hash(&format!("{}{name}", snapshot.project.id), []);
        Some(VolumePlacement {
            id: VolumeId::generate(0, hex::decode(hash.get(..20)?).ok()?.try_into().ok()?),
            project_id: snapshot.project.id.clone(),
            host_id: host_of(snapshot, &name)?.clone(),
            spec: VolumeSpec {
                engine_name: Some((VolumeOrigin::External, name.clone())),
                name,
                ..VolumeSpec::default()
            },
            pending_deletion: false,
            created_at: snapshot.project.created_at,
        })
    };
    let mut extended = snapshot.clone();
    extended.volumes.retain(|it| !is_directory(&it.spec.name));
    extended.volumes.extend(names.into_iter().filter_map(placement));
    extended
}

/// Where a host finds a directory. A database and a directory inside or around it are kept apart, and so are the
/// directories in `others`.
pub fn locate(snapshot: &ProjectSnapshot, name: &str, host: &HostId, others: &[&str]) -> Option<Directory> {
    let (services, current) = (services_of(snapshot, name), all_mounts(snapshot));
    let releases = || {
        services.iter().map(|it| it.1).chain(current.iter().filter(|it| it.is_in(name)).map(|it| it.release))
    };
    let (release, mount) = releases().find_map(|release| {
        let mut mounts = release.spec.container.mounts.iter().filter(|it| !it.read_only);
        Some((release, mounts.find(|it| it.directory().as_deref() == Some(name))?))
    })?;
    let storage = match mount.bind_subpath() {
        Some(subpath) => {
            let mut local = snapshot.volumes.iter().filter(|it| it.host_id == *host && !it.pending_deletion);
            let volume = local.find(|it| it.spec.name == bind::DATA_VOLUME)?;
            Storage::volume(&engine_volume_name(snapshot, volume), Some(subpath))
        }
        None => Storage { volume: None, path: name.to_owned() },
    };
    let is_apart = |inner: &&str| {
        others.contains(inner) || [name, *inner].iter().any(|it| database_in(snapshot, it).is_some())
    };
    let apart = current.iter().filter_map(|it| it.directory.as_deref()).filter(is_apart);
    let inside = apart.filter_map(|it| it.strip_prefix(name)?.strip_prefix('/'));
    Some(Directory {
        storage,
        except: inside.map(str::to_owned).collect(),
        services: releases().map(|it| it.service_id.clone()).collect(),
        host_access: release.spec.host_access,
    })
}

/// Whether a volume holds the new or the old files of a directory.
pub fn is_for_directory(volume: &VolumePlacement) -> bool {
    is_directory(base_name(&volume.spec.name))
}
