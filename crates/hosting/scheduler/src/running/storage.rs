//! Derives a project's volumes, secrets and configs from its containers' mounts. Only a mounted volume is placed, so
//! one that a restore has replaced is never taken for the one in use.

use std::collections::BTreeMap;

use host_proto::desired::{self as wire, Upload, VolumeOrigin};
use host_proto::id::{FileId, VolumeId};
use host_proto::secret::Secret;
use hosting_model::hosting::{FileKind, PlacementState, ProjectSnapshot, VolumePlacement};
use hosting_model::service::{
    ContainerSpec, FileAccess, Mount, MountSource, VolumeSpec, bind, is_resource_name,
};
use model::RunningTime;

use super::{Container, Rebuilt, Underivable};
use crate::desired::id_suffix;

/// A secret or config, with its content.
#[derive(Debug, Clone)]
pub struct MountedFile {
    pub id: FileId,
    pub kind: FileKind,
    pub name: String,
    pub b64: Secret,
}

/// Adds the volumes and files that a container mounts.
pub(super) fn place(
    rebuilt: &mut Rebuilt,
    container: &Container<'_>,
    now: RunningTime,
) -> Result<(), Underivable> {
    for mount in &container.spec.mounts {
        match &mount.source {
            wire::MountSource::Volume { volume_id } => {
                let volume = container.state.volume(volume_id).ok_or(Underivable::Invalid("volume"))?;
                let spec = volume_spec(&container.spec.project, volume);
                add_volume(&mut rebuilt.snapshot, container, volume, spec, now)?;
            }
            wire::MountSource::File { file_id } => {
                let (file, _) = mounted_file(container, file_id, &mount.target)?;
                if rebuilt.files.iter().all(|known| known.id != file.id) {
                    rebuilt.files.push(file);
                }
            }
            wire::MountSource::Tmpfs { .. } | wire::MountSource::HostPath { .. } => {}
        }
    }
    Ok(())
}

fn add_volume(
    project: &mut ProjectSnapshot,
    container: &Container<'_>,
    volume: &wire::Volume,
    spec: VolumeSpec,
    now: RunningTime,
) -> Result<(), Underivable> {
    let mut local = project.volumes.iter().filter(|placed| placed.host_id == container.host.id);
    if let Some(placed) = local.find(|placed| placed.spec.name == spec.name) {
        // Services that use different copies, as in the middle of a restore, are left to a person.
        return if placed.id == volume.id { Ok(()) } else { Err(Underivable::Restoring) };
    }
    if project.project.volumes.iter().all(|declared| declared.name != spec.name) {
        project.project.volumes.push(spec.clone());
        project.project.volumes.sort_by(|one, other| one.name.cmp(&other.name));
    }
    project.volumes.push(VolumePlacement {
        id: volume.id.clone(),
        project_id: project.project.id.clone(),
        host_id: container.host.id.clone(),
        spec,
        state: PlacementState {
            incarnation: volume.incarnation.unwrap_or_default(),
            data_set: volume.data_set.clone().filter(|_| volume.has_data),
            ..PlacementState::default()
        },
        pending_deletion: false,
        created_at: now,
    });
    Ok(())
}

fn volume_spec(project: &str, volume: &wire::Volume) -> VolumeSpec {
    let private = (volume.name.strip_prefix(&format!("muster-{project}-")))
        .and_then(|rest| rest.strip_suffix(&format!("-{}", id_suffix(volume.id.as_str()))));
    // Docker Compose puts the project's name before that of a volume.
    let adopted = volume.name.strip_prefix(&format!("{project}_"));
    let origin = volume.origin.unwrap_or(VolumeOrigin::Named);
    VolumeSpec {
        options: volume.options.clone(),
        driver: (volume.driver != "local").then(|| volume.driver.clone()),
        engine_name: private.is_none().then(|| (origin, volume.name.clone())),
        ..VolumeSpec::named(private.or(adopted).unwrap_or(&volume.name))
    }
}

fn mounted_file(
    container: &Container<'_>,
    id: &FileId,
    target: &str,
) -> Result<(MountedFile, FileAccess), Underivable> {
    let file = container.state.file(id).ok_or(Underivable::Invalid("file"))?;
    let access = FileAccess { uid: file.uid, gid: file.gid, mode: file.mode };
    let version = id.as_str().strip_suffix(&format!("-{}-{}-{:o}", file.uid, file.gid, file.mode));
    let id: FileId = version.and_then(|version| version.parse().ok()).ok_or(Underivable::Invalid("file"))?;
    let kind = if file.secret { FileKind::Secret } else { FileKind::Config };
    // Only its default path gives a file's name. Another name must not be mistaken for one that a Compose file uses.
    let default_directory = if file.secret { "/run/secrets/" } else { "/" };
    let name = match target.strip_prefix(default_directory).filter(|name| is_resource_name(name)) {
        Some(name) => name.to_owned(),
        None => format!("{}-{}", kind.as_str(), id_suffix(id.as_str())),
    };
    let b64 = file.inline_b64.clone().ok_or(Underivable::Invalid("file"))?;
    Ok((MountedFile { id, kind, name, b64 }, access))
}

/// Gives a specification the container's mounts, and returns the versions of its files.
pub(super) fn mount(
    project: &ProjectSnapshot,
    container: &Container<'_>,
    derived: &mut ContainerSpec,
) -> Result<BTreeMap<(FileKind, String), FileId>, Underivable> {
    let mut files = BTreeMap::new();
    for sent in &container.spec.mounts {
        let options = &sent.options;
        let mut subpath = None;
        let source = match &sent.source {
            wire::MountSource::Volume { volume_id } => {
                let placed = project.volumes.iter().find(|placed| placed.id == *volume_id);
                let volume = placed.ok_or(Underivable::Invalid("volume"))?.spec.name.base.clone();
                subpath = add_upload(container, volume_id, sent, derived);
                MountSource::Volume { volume, no_copy: options.no_copy }
            }
            wire::MountSource::HostPath { path } => {
                MountSource::HostPath { path: path.clone(), create: options.create }
            }
            wire::MountSource::Tmpfs { size_bytes } => {
                MountSource::Tmpfs { size_bytes: *size_bytes, mode: options.mode }
            }
            wire::MountSource::File { file_id } => {
                let (MountedFile { id, kind, name, .. }, access) =
                    mounted_file(container, file_id, &sent.target)?;
                files.insert((kind, name.clone()), id);
                match kind {
                    FileKind::Secret => MountSource::Secret { secret: name, access },
                    FileKind::Config => MountSource::Config { config: name, access },
                }
            }
        };
        derived.mounts.push(Mount {
            target: sent.target.clone(),
            source,
            read_only: sent.read_only,
            subpath,
            propagation: options.propagation.clone(),
        });
    }
    Ok(files)
}

/// Records the upload behind a mount, if there is one, and returns the mount's subpath.
fn add_upload(
    container: &Container<'_>,
    volume: &VolumeId,
    sent: &wire::Mount,
    derived: &mut ContainerSpec,
) -> Option<String> {
    let path = sent.options.subpath.as_ref()?;
    let mut uploads = container.state.volume(volume).into_iter().flat_map(|volume| &volume.uploads);
    let Some(upload) = uploads.find(|upload| upload.path == *path && !upload.chunks.is_empty()) else {
        return Some(path.clone());
    };
    // A read-only upload is stored under its hash, so its path in the project is unknown.
    let is_snapshot = std::path::Path::new(path).starts_with(Upload::SNAPSHOTS);
    let subpath = if is_snapshot { bind::subpath(&sent.target) } else { path.clone() };
    let archive = bind::Archive { chunks: upload.chunks.clone(), ..bind::Archive::default() };
    derived.uploads.insert(subpath.clone(), archive);
    Some(subpath)
}

/// Records whose data each volume has, which keeps its services on its host.
pub(super) fn claim(project: &mut ProjectSnapshot) {
    for replica in &project.replicas {
        let Some(release) = project.releases.get(&replica.release_id) else { continue };
        let Some(service) = project.services.iter().find(|service| service.id == replica.service_id) else {
            continue;
        };
        for (name, path) in release.spec.claims() {
            let mut local = project.volumes.iter_mut().filter(|volume| volume.host_id == replica.host_id);
            if let Some(volume) = local.find(|volume| volume.spec.name.is_live_named(name)) {
                crate::storage::review::claim(volume, &service.name, release, path);
            }
        }
    }
}
