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
    let archives = uploads.iter().map(|(path, upload)| Ok((bind::subpath(path), archive(path, upload)?)));
    let archives: BTreeMap<String, Archive> = archives.collect::<Result<_, DeployError>>()?;
    for service in &mut project.services {
        let container = &mut service.spec.container;
        let used = container.mounts.iter().filter_map(|it| archives.get_key_value(it.bind_subpath()?));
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
    let mounts = services.iter().flat_map(|it| &it.spec.container.mounts);
    let writable: Vec<String> =
        mounts.filter(|it| !it.read_only).filter_map(Mount::bind_subpath).map(str::to_owned).collect();
    let data = snapshot.volumes.iter().filter(|it| it.spec.name == bind::DATA_VOLUME && !it.pending_deletion);
    let claimed: Vec<&String> = data.flat_map(|it| &it.spec.claims).map(|(_, path)| path).collect();
    let mut volumes = snapshot.project.volumes.clone();
    volumes.push(VolumeSpec { name: bind::UPLOAD_VOLUME.to_owned(), ..VolumeSpec::default() });
    for spec in services.iter_mut().map(|it| &mut it.spec).filter(|it| !it.container.uploads.is_empty()) {
        for mount in &mut spec.container.mounts {
            let Some((path, archive)) =
                mount.bind_subpath().and_then(|it| spec.container.uploads.get_key_value(it))
            else {
                continue;
            };
            if archive.files > 0
                && !claimed.contains(&path)
                && !writable.iter().any(|other| bind::overlaps(path, other))
            {
                mount.source = MountSource::Volume { volume: bind::UPLOAD_VOLUME.to_owned(), no_copy: true };
            }
        }
        spec.shared = SharedResources::of(&spec.container, &snapshot.project.networks, &volumes);
    }
}

fn archive(path: &str, upload: &Upload) -> Result<Archive, DeployError> {
    const MAX_CHUNKS: usize = MAX_UPLOAD / MAX_BLOB;
    let Upload { chunks, files, size_bytes, text_file } = upload.clone();
    if chunks.len() > MAX_CHUNKS || !chunks.iter().all(|it| is_sha256(it)) {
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
        match container.uploads.get(path).filter(|it| it.files > 0) {
            Some(Archive { files, size_bytes, .. }) => {
                let noun = if *files == 1 { "file" } else { "files" };
                format!("{display_path}: uploaded ({files} {noun}, {} KiB)", size_bytes.div_ceil(1024))
            }
            None => format!("{display_path}: persistent directory on the host"),
        }
    };
    paths.into_iter().map(line).collect()
}
