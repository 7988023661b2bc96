//! Locates the content of relative bind mounts on a host.

use host_proto::desired::Upload;
use hosting_model::hosting::{Phase, ProjectSnapshot, VolumePlacement};
use hosting_model::service::{ContainerSpec, Mount, MountSource, bind};

use crate::moves::mount_name;

/// The subpath of a mount. A read-only upload is named by its content, so each release sees its own files.
pub(super) fn subpath(container: &ContainerSpec, mount: &Mount) -> Option<String> {
    let path = mount.subpath.as_ref()?;
    if is_in(mount, bind::UPLOAD_VOLUME)
        && let Some(archive) = container.uploads.get(path)
    {
        let content_hash = crate::hash::spec_hash(&archive.chunks.concat(), []);
        return Some(format!("{}/{content_hash}", Upload::SNAPSHOTS));
    }
    Some(path.clone())
}

/// The relative bind mounts in a volume. The newest replica decides the content of a writable path, so removing the
/// replica of a failed update restores the previous files.
pub(super) fn volume_uploads(project: &ProjectSnapshot, placement: &VolumePlacement) -> Vec<Upload> {
    let Some(name) = mount_name(placement) else { return Vec::new() };
    let mut local: Vec<_> =
        project.containers().filter(|replica| replica.host_id == placement.host_id).collect();
    // Read-only uploads stay until their container is gone.
    if placement.storage().can_be_lost() {
        local.retain(|replica| replica.phase != Phase::Removing);
    }
    local.sort_by_key(|replica| (replica.created_at, &replica.id));
    let mut uploads: Vec<Upload> = Vec::new();
    for release in local.into_iter().filter_map(|replica| project.release_of(replica)) {
        let container = &release.spec.container;
        for mount in container.mounts.iter().filter(|mount| is_in(mount, name)) {
            let Some(source) = mount.bind_subpath() else { continue };
            let Some(path) = subpath(container, mount) else { continue };
            let mut writable = !mount.read_only;
            if let Some(earlier) = uploads.iter().position(|upload| upload.path == path) {
                writable |= uploads.remove(earlier).writable;
            }
            let chunks =
                container.uploads.get(source).map(|archive| archive.chunks.clone()).unwrap_or_default();
            uploads.push(Upload { path, chunks, writable, deferred: super::is_move_target(placement) });
        }
    }
    uploads
}

pub(super) fn is_in(mount: &Mount, name: &str) -> bool {
    matches!(&mount.source, MountSource::Volume { volume, .. } if volume == name)
}
