//! Attaches uploaded content to the relative bind mounts of a project, and describes them for the plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use api::uploads::Upload;
use host_proto::desired::is_sha256;
use host_proto::limits::{MAX_BLOB, MAX_UPLOAD};
use model::compose::Project;
use model::service::bind::{self, Archive};
use model::service::{ContainerSpec, Mount, MountSource, Shared, VolumeSpec};

use super::DeployError;

/// Gives each mount its archive. Uploads that no container can change move to the volume that ties a service to no host.
pub(super) fn attach(project: &mut Project, uploads: &BTreeMap<String, Upload>) -> Result<(), DeployError> {
    let archives = uploads.iter().map(|(path, upload)| Ok((bind::subpath(path), archive(path, upload)?)));
    let archives: BTreeMap<String, Archive> = archives.collect::<Result<_, DeployError>>()?;
    let mounts = project.services.iter().flat_map(|it| &it.spec.container.mounts);
    let writable: Vec<String> =
        mounts.filter(|it| !it.read_only).filter_map(Mount::bind_subpath).map(str::to_owned).collect();
    let upload_volume = VolumeSpec { name: bind::UPLOAD_VOLUME.to_owned(), ..VolumeSpec::default() };
    for service in &mut project.services {
        let container = &mut service.spec.container;
        for mount in &mut container.mounts {
            let Some((path, archive)) = mount.bind_subpath().and_then(|it| archives.get_key_value(it)) else {
                continue;
            };
            container.uploads.insert(path.clone(), archive.clone());
            let overlaps =
                |other: &String| Path::new(path).starts_with(other) || Path::new(other).starts_with(path);
            if archive.files > 0 && !writable.iter().any(overlaps) {
                mount.source = MountSource::Volume { volume: upload_volume.name.clone(), no_copy: true };
                if !project.volumes.contains(&upload_volume) {
                    project.volumes.push(upload_volume.clone());
                }
            }
        }
        if !container.uploads.is_empty() {
            service.spec.shared = Shared::of(container, &project.networks, &project.volumes);
            if !service.explicit_order {
                service.spec.update.order = service.spec.default_order();
            }
        }
    }
    Ok(())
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

/// One line for each relative bind mount: whether it is uploaded or persistent storage.
pub(super) fn describe(container: &ContainerSpec) -> Vec<String> {
    let paths: BTreeSet<&str> = container.mounts.iter().filter_map(Mount::bind_subpath).collect();
    let line = |path: &str| {
        let shown = bind::relative_path(path);
        match container.uploads.get(path).filter(|it| it.files > 0) {
            Some(Archive { files, size_bytes, .. }) => {
                let noun = if *files == 1 { "file" } else { "files" };
                format!("{shown}: uploaded ({files} {noun}, {} KiB)", size_bytes.div_ceil(1024))
            }
            None => format!("{shown}: persistent directory on the host"),
        }
    };
    paths.into_iter().map(line).collect()
}
