//! The volumes of a restore (R75), and the services that use them. A restore fills a volume whose role is `Restoring`.
//! The [`switch()`] makes it `Live` and the old one `Replaced`, and removes the replicas that used the old one. Placement
//! then follows the volume. A directory stays in place: its host swaps its files with those of the new volume, which
//! becomes `Replaced`.

mod switch;

use host_proto::desired::VolumeOrigin;
use host_proto::id::{HostId, VolumeId};
use hosting_model::hosting::{PlacementState, ProjectSnapshot, Release, Replica, Service, VolumePlacement};
use hosting_model::service::{Mount, StorageKind, VolumeName, VolumeRole, VolumeSpec, bind};
use model::RunningTime;
pub use switch::{OtherVolumes, SwitchRefusal, VolumeSwitch, switch};

use crate::desired::{engine_volume_name, volume_name};
use crate::mobility::uses_volume;
use crate::storage::directories::{self};

/// A service with one of its releases.
#[derive(Debug, Clone, Copy)]
pub struct ServiceRelease<'a> {
    pub service: &'a Service,
    pub release: &'a Release,
}

/// The service that an anonymous volume belongs to.
pub(crate) fn anonymous_owner(name: &str) -> Option<&str> {
    if StorageKind::of(name) != StorageKind::Anonymous {
        return None;
    }
    let (replica, _mount_point) = name.split_once(':')?;
    let (service, _number) = replica.rsplit_once('-')?;
    Some(service)
}

/// The replicas that mount a volume.
pub fn users<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &'a VolumePlacement,
) -> impl Iterator<Item = &'a Replica> {
    snapshot.replicas.iter().filter(|replica| {
        replica.host_id == volume.host_id && uses_volume(snapshot, replica, &volume.spec.name)
    })
}

/// Returns the services whose desired release mounts a live volume, whether or not they have a replica.
pub fn services_of<'a>(snapshot: &'a ProjectSnapshot, name: &str) -> Vec<ServiceRelease<'a>> {
    let desired = |service| Some(ServiceRelease { service, release: snapshot.desired(service).release? });
    snapshot
        .services
        .iter()
        .filter_map(desired)
        .filter(|user| mounts(user.service, user.release, name))
        .collect()
}

fn mounts(service: &Service, release: &Release, name: &str) -> bool {
    let is_owner = anonymous_owner(name) == Some(service.name.as_str());
    is_owner || release.spec.shared.volume(name).is_some() || directories::touches(release, name)
}

/// Like [`services_of`], for a volume of any role. Releases mount only live volumes.
pub fn services_using<'a>(snapshot: &'a ProjectSnapshot, name: &VolumeName) -> Vec<ServiceRelease<'a>> {
    name.as_live().map(|name| services_of(snapshot, name)).unwrap_or_default()
}

/// Removes the claims on a path that their services no longer make, as after a rename. They would tie its present users
/// to a host that they are leaving.
pub(crate) fn release_former_claims(snapshot: &ProjectSnapshot, volume: &mut VolumePlacement, path: &str) {
    volume.state.claims.retain(|(owner, claimed)| {
        let release = snapshot.service(owner).and_then(|service| snapshot.desired(service).release);
        let mut current = release.into_iter().flat_map(|release| release.spec.claims());
        !bind::overlaps(path, claimed) || current.any(|claim| claim == (bind::DATA_VOLUME, claimed.as_str()))
    });
}

/// The copies of a volume that restores have replaced.
pub(crate) fn replaced_copies<'a>(
    snapshot: &'a ProjectSnapshot,
    name: &str,
) -> impl Iterator<Item = &'a VolumePlacement> {
    snapshot
        .volumes
        .iter()
        .filter(move |volume| volume.spec.name.is_replaced() && volume.spec.name.base == name)
}

/// The volume into which a job's container loads a dump.
pub(crate) fn loaded_by<'a>(snapshot: &'a ProjectSnapshot, job: &Replica) -> Option<&'a VolumePlacement> {
    snapshot
        .volumes
        .iter()
        .find(|volume| !volume.pending_deletion && volume.state.loader.as_ref() == Some(&job.id))
}

/// Whether a replica may serve without the uptime that stands in for a health check: a loader has shown that its release
/// runs on its restored data, and it listens. Its clients are down meanwhile.
pub fn is_proven_ready(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    // A deployment judges its replicas by its own rules.
    if snapshot.deployment.is_some() {
        return false;
    }
    let Some(report) = replica.report.as_ref().filter(|report| report.restarts == 0) else { return false };
    if !replica.is_ready() || host_proto::probe::open_ports(&report.listeners).is_empty() {
        return false;
    }
    snapshot.volumes.iter().any(|volume| {
        let is_in_use = volume.spec.name.is_live() && volume.host_id == replica.host_id;
        is_in_use && volume.state.loaded_release.as_ref() == Some(&replica.release_id)
    })
}

/// The volume that keeps a service from starting: it is lost, or its restore is swapping the files of a directory.
pub fn awaited<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &Service,
    release: Option<&Release>,
) -> Option<&'a VolumePlacement> {
    let volumes = snapshot.volumes.iter().filter(|volume| !volume.pending_deletion);
    let is_swapping = volumes.clone().any(|volume| volume.state.isolated && volume.storage().is_bind_mount());
    for volume in volumes {
        let is_unavailable = volume.state.lost || (is_swapping && volume.state.isolated);
        // A directory has no stored placement, so the volumes of its restore stand for it.
        let is_needed = volume.spec.name.is_live() || volume.storage().is_bind_mount();
        if !is_unavailable || !is_needed {
            continue;
        }
        if mounts(service, release?, &volume.spec.name.base) {
            return Some(volume);
        }
    }
    None
}

/// The new, empty volume that a backup of `name` is restored into.
pub fn staged(
    snapshot: &ProjectSnapshot,
    name: &str,
    id: VolumeId,
    host_id: HostId,
    now: RunningTime,
) -> VolumePlacement {
    let spec = VolumeSpec {
        name: VolumeName::restoring(name),
        engine_name: Some((VolumeOrigin::Named, staged_engine_name(&snapshot.project.name, name, &id))),
        ..VolumeSpec::default()
    };
    VolumePlacement {
        id,
        project_id: snapshot.project.id.clone(),
        host_id,
        spec,
        pending_deletion: false,
        state: PlacementState::default(),
        created_at: now,
    }
}

fn staged_engine_name(project: &str, name: &str, id: &VolumeId) -> String {
    match StorageKind::of(name) {
        // Agents pass a volume on to the next replica only if its name looks like one that the engine generated.
        StorageKind::Anonymous => crate::hash::spec_hash(id.as_str(), []),
        StorageKind::Directory | StorageKind::HostPath => {
            let name = name.replace(|character: char| !character.is_ascii_alphanumeric(), "_");
            volume_name(project, format!("{name:.100}"), id)
        }
        StorageKind::Named | StorageKind::DirectoryVolume | StorageKind::UploadVolume => {
            volume_name(project, name, id)
        }
    }
}

/// Whether a relative bind mount has uploaded files that the container only reads, such as a database's init scripts.
pub fn is_uploaded_configuration(release: &Release, subpath: &str) -> bool {
    let container = &release.spec.container;
    let Some(upload) = container.uploads.get(subpath) else { return false };
    if upload.text_file {
        return true;
    }
    let mut mounts = container.mounts.iter().filter(|mount| mount.bind_subpath() == Some(subpath));
    upload.files > 0 && mounts.all(is_only_read)
}

/// Whether a directory is uploaded configuration to all its services, so that any host gets it from the server.
pub fn is_sent_again(snapshot: &ProjectSnapshot, directory: &str) -> bool {
    let users = services_of(snapshot, directory);
    let is_configuration = |user: &ServiceRelease<'_>| {
        let mut subpaths = user.release.spec.container.uploads.keys();
        subpaths.any(|subpath| {
            bind::relative_path(subpath) == directory && is_uploaded_configuration(user.release, subpath)
        })
    };
    !users.is_empty() && users.iter().all(is_configuration)
}

fn is_only_read(mount: &Mount) -> bool {
    mount.read_only || mount.target.starts_with("/etc/") || mount.target.contains("entrypoint")
}

/// Renames a volume so that no service mounts it. It keeps its data and its name in the engine.
pub fn retired(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> VolumePlacement {
    let mut retired = volume.clone();
    retired
        .spec
        .engine_name
        .get_or_insert_with(|| (VolumeOrigin::Named, engine_volume_name(snapshot, volume)));
    retired.spec.name.role = VolumeRole::Replaced;
    retired.state.loader = None;
    retired.state.claims.clear();
    retired.state.isolated = false;
    retired
}
