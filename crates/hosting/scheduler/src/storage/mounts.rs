//! Resolves a release's mounts to the storage behind them, so that the data of two releases can be compared.

use host_proto::desired::{VolumeKind, VolumeOrigin};
use host_proto::id::HostId;
use host_proto::inventory::{Storage, same_image};
use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::bind::Archive;
use hosting_model::service::{Mount, MountSource};

use super::copies_of;
use crate::desired::engine_volume_name;

/// A mount through which a release writes data that outlives its containers.
pub(super) struct WritableMount<'a> {
    pub(super) mount: &'a Mount,
    pub(super) storage: Storage,
    /// The Compose file allows other writers: the volume is external, or `share_volumes` is set.
    pub(super) shareable: bool,
}

/// The name in the project of the volume that a mount shows.
pub(crate) fn mounted_volume(mount: &Mount) -> Option<&str> {
    let MountSource::Volume { volume, .. } = &mount.source else { return None };
    Some(volume)
}

fn upload<'a>(release: &'a Release, mount: &Mount) -> Option<&'a Archive> {
    release.spec.container.uploads.get(mount.bind_subpath()?)
}

pub(super) fn has_uploaded_files(release: &Release, mount: &Mount) -> bool {
    upload(release, mount).is_some_and(|archive| archive.files > 0)
}

pub(super) fn is_uploaded_text_file(release: &Release, mount: &Mount) -> bool {
    upload(release, mount).is_some_and(|archive| archive.text_file)
}

/// Whether two releases run the same application, in any version.
pub(crate) fn same_application(one: &Release, other: &Release) -> bool {
    same_image(&one.spec.container.image.to_string(), &other.spec.container.image.to_string())
}

/// Returns the storage behind a mount. Without a host, or before it is created, a private volume is identified as
/// `project/key`.
pub(super) fn storage_of(
    snapshot: &ProjectSnapshot,
    release: &Release,
    mount: &Mount,
    host: Option<&HostId>,
) -> Option<Storage> {
    if let MountSource::HostPath { path, .. } = &mount.source {
        return Some(Storage::host_path(path));
    }
    let volume = mounted_volume(mount)?;
    let declared = release.spec.shared.volume(volume)?;
    let placement = copies_of(snapshot, volume).find(|copy| host.is_none_or(|host| copy.host_id == *host));
    let spec = placement.map_or(declared, |placement| &placement.spec);
    if host.is_none()
        && let VolumeKind::HostPath(path) = spec.kind()
    {
        return Some(Storage::host_path(path));
    }
    let name = match (&spec.engine_name, placement) {
        (Some((_, name)), _) => name.clone(),
        (None, Some(placement)) if host.is_some() => engine_volume_name(snapshot, placement),
        (None, _) => format!("{}/{volume}", snapshot.project.name),
    };
    Some(Storage::volume(&name, mount.subpath.as_deref()))
}

fn is_external(release: &Release, mount: &Mount) -> bool {
    let declared = mounted_volume(mount).and_then(|volume| release.spec.shared.volume(volume));
    declared.is_some_and(|volume| matches!(volume.engine_name, Some((VolumeOrigin::External, _))))
}

fn resolve_writable<'a>(
    snapshot: &ProjectSnapshot,
    release: &'a Release,
    host: Option<&HostId>,
) -> Vec<WritableMount<'a>> {
    let mut writable = Vec::new();
    for mount in &release.spec.container.mounts {
        // An uploaded text file is configuration, even if it is mounted writable.
        if mount.read_only || is_uploaded_text_file(release, mount) {
            continue;
        }
        let Some(storage) = storage_of(snapshot, release, mount, host) else { continue };
        if storage.holds_data() {
            let shareable = is_external(release, mount) || release.spec.placement.share_volumes;
            writable.push(WritableMount { mount, storage, shareable });
        }
    }
    writable
}

/// What a release writes, on whichever host.
pub(super) fn writable_mounts<'a>(
    snapshot: &ProjectSnapshot,
    release: &'a Release,
) -> Vec<WritableMount<'a>> {
    resolve_writable(snapshot, release, None)
}

/// What a release writes on a host. A volume that binds a host path is listed as both.
pub(super) fn writable_mounts_on<'a>(
    snapshot: &ProjectSnapshot,
    release: &'a Release,
    host: &HostId,
) -> Vec<WritableMount<'a>> {
    let mut writable = resolve_writable(snapshot, release, Some(host));
    for written in writable_mounts(snapshot, release) {
        let binds_host_path = mounted_volume(written.mount).is_some() && written.storage.volume.is_none();
        if binds_host_path {
            writable.push(written);
        }
    }
    writable
}

/// Whether a release writes data that outlives its containers.
pub(crate) fn writes_data(snapshot: &ProjectSnapshot, release: &Release) -> bool {
    !writable_mounts(snapshot, release).is_empty()
}

/// Whether a release writes to any part of this storage.
pub(super) fn writes(snapshot: &ProjectSnapshot, release: Option<&Release>, storage: &Storage) -> bool {
    let Some(release) = release else { return false };
    writable_mounts(snapshot, release).iter().any(|mount| mount.storage.overlaps(storage))
}
