//! Attaches uploaded content to the relative bind mounts of a project, and describes them for the plan.

use std::collections::{BTreeMap, BTreeSet};

use compose::{Project, Service};
use host_proto::desired::is_sha256;
use host_proto::limits::{MAX_BLOB, MAX_UPLOAD};
use hosting_api::uploads::Upload;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::bind::Archive;
use hosting_model::service::{ContainerSpec, Mount, MountSource, SharedResources, VolumeSpec, bind};

use super::DeployError;

/// Attaches each mount's archive.
pub(super) fn attach(project: &mut Project, uploads: &BTreeMap<String, Upload>) -> Result<(), DeployError> {
    let mut archives = BTreeMap::new();
    for (path, upload) in uploads {
        archives.insert(bind::subpath(path), archive(path, upload)?);
    }
    for service in &mut project.services {
        let container = &mut service.spec.container;
        let used = container.mounts.iter().filter_map(|mount| archives.get_key_value(mount.bind_subpath()?));
        container.uploads = used.map(|(path, archive)| (path.clone(), archive.clone())).collect();
        if !container.uploads.is_empty() && !service.explicit_order {
            service.spec.update.order = service.spec.default_order();
        }
    }
    Ok(())
}

/// Moves uploads that are not writable by any container, and never were, to the upload volume, which does not pin a
/// service to a host.
pub(super) fn separate_read_only(snapshot: &ProjectSnapshot, services: &mut [Service]) {
    let mounts = services.iter().flat_map(|service| &service.spec.container.mounts);
    let writable: Vec<String> =
        mounts.filter(|mount| !mount.read_only).filter_map(Mount::bind_subpath).map(str::to_owned).collect();
    let mut volumes = snapshot.project.volumes.clone();
    volumes.push(VolumeSpec::named(bind::UPLOAD_VOLUME));
    for Service { spec, .. } in services {
        if spec.container.uploads.is_empty() {
            continue;
        }
        for mount in &mut spec.container.mounts {
            let Some(path) = mount.bind_subpath() else { continue };
            let has_files = spec.container.uploads.get(path).is_some_and(|archive| archive.files > 0);
            let may_hold_data =
                is_persistent(snapshot, path) || writable.iter().any(|other| bind::overlaps(path, other));
            if has_files && !may_hold_data {
                mount.source = MountSource::Volume { volume: bind::UPLOAD_VOLUME.to_owned(), no_copy: true };
            }
        }
        spec.shared = SharedResources::of(&spec.container, &snapshot.project.networks, &volumes);
    }
}

/// Whether a path already has a directory in the project's data volume.
fn is_persistent(snapshot: &ProjectSnapshot, path: &str) -> bool {
    let volumes = snapshot.volumes.iter().filter(|volume| !volume.pending_deletion);
    let data = volumes.filter(|volume| volume.spec.name.is_live_named(bind::DATA_VOLUME));
    data.flat_map(|volume| &volume.state.claims).any(|(_, claimed)| claimed == path)
}

fn archive(path: &str, upload: &Upload) -> Result<Archive, DeployError> {
    const MAX_CHUNKS: usize = MAX_UPLOAD / MAX_BLOB;
    let Upload { chunks, files, size_bytes, text_file } = upload.clone();
    if chunks.len() > MAX_CHUNKS || !chunks.iter().all(|chunk| is_sha256(chunk)) {
        return Err(DeployError::Input(format!(
            "upload {path:?}: chunks must be at most {MAX_CHUNKS} SHA-256 hashes"
        )));
    }
    Ok(Archive { chunks, files, size_bytes, text_file })
}

/// Returns one line per relative bind mount, stating whether it is uploaded or persistent storage.
pub(super) fn describe(container: &ContainerSpec) -> Vec<String> {
    let paths: BTreeSet<&str> = container.mounts.iter().filter_map(Mount::bind_subpath).collect();
    let line = |path: &str| {
        let display_path = bind::relative_path(path);
        match container.uploads.get(path).filter(|archive| archive.files > 0) {
            Some(Archive { files, size_bytes, .. }) => {
                let noun = if *files == 1 { "file" } else { "files" };
                format!("{display_path}: uploaded ({files} {noun}, {} KiB)", size_bytes.div_ceil(1024))
            }
            None => format!("{display_path}: persistent directory on the host"),
        }
    };
    paths.into_iter().map(line).collect()
}
