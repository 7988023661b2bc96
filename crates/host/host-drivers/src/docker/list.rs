//! Converts the engine's container, network and volume lists, using their labels.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bollard::models::{
    ContainerSummary, ContainerSummaryHealthStatusEnum, ContainerSummaryStateEnum, MountPoint,
};
use host_proto::id::{FileId, HostId};
use host_proto::inventory::{Storage, StorageMount};
use host_proto::report::HealthState;
use reconcile::{Container, ContainerState, EngineObjects, OtherHostObject};

use super::{FileDirs, labels, status};

/// Converts a managed container. Returns `None`, which leaves it alone, if it is not a replica, has invalid labels, or
/// inherited them from a copied container.
pub(crate) fn container(dirs: &FileDirs, summary: ContainerSummary) -> Option<Container> {
    let found = summary.labels.unwrap_or_default();
    let label = |name: &str| found.get(name).map(String::as_str);
    if label(labels::KIND) != Some(labels::REPLICA_KIND) {
        return None;
    }
    // Containers from older versions lack this label.
    let is_original =
        |name: &String| label(labels::NAME).is_none_or(|own| name.trim_start_matches('/') == own);
    let name = summary.names?.into_iter().find(is_original)?;
    let text = summary.status.unwrap_or_default();
    let mounts = summary.mounts.unwrap_or_default();
    let networks = summary.network_settings.and_then(|settings| settings.networks).unwrap_or_default();
    Some(Container {
        id: summary.id?,
        name: name.trim_start_matches('/').to_owned(),
        replica_id: label(labels::REPLICA)?.parse().ok()?,
        service_id: label(labels::SERVICE)?.parse().ok()?,
        release_id: label(labels::RELEASE)?.parse().ok()?,
        project: label(labels::PROJECT).unwrap_or_default().to_owned(),
        title: title(label),
        spec_hash: label(labels::SPEC_HASH)?.to_owned(),
        state: state(summary.state),
        health: match summary.health.and_then(|health| health.status) {
            Some(status) => health(status),
            None => status::health(&text),
        },
        exit_code: status::exit_code(&text),
        image: summary.image_id.unwrap_or_default(),
        networks: networks
            .into_iter()
            .map(|(name, endpoint)| (name, endpoint.ip_address.and_then(|ip| ip.parse().ok())))
            .collect(),
        volumes: volumes(&mounts),
        mounts: storage(&mounts),
        anonymous_volumes: mounts
            .iter()
            .filter_map(|it| {
                Some((
                    it.destination.clone()?,
                    it.name.clone().filter(|name| host_proto::desired::is_sha256(name))?,
                ))
            })
            .collect(),
        files: mounts.iter().filter_map(|mount| dirs.file_at(mount.source.as_deref()?)).collect(),
        details: None,
    })
}

fn title<'a>(label: impl Fn(&str) -> Option<&'a str>) -> String {
    let part = |name| label(name).unwrap_or("?");
    format!("{}/{}-{}", part(labels::PROJECT), part(labels::SERVICE_NAME), part(labels::NUMBER))
}

fn volumes(mounts: &[MountPoint]) -> BTreeSet<String> {
    let volumes = mounts.iter().filter(|mount| mount.typ.as_deref() == Some("volume"));
    volumes.filter_map(|mount| mount.name.clone()).collect()
}

/// The volumes and bind mounts of a container, by mount point. The engine lists them in no fixed order.
pub(super) fn storage(mounts: &[MountPoint]) -> Vec<StorageMount> {
    let read = |mount: &MountPoint| {
        let storage = match mount.typ.as_deref()? {
            "volume" => Storage::volume(mount.name.as_deref()?, None),
            "bind" => Storage::host_path(mount.source.as_deref()?),
            _ => return None,
        };
        Some(StorageMount { storage, target: mount.destination.clone()?, read_only: mount.rw == Some(false) })
    };
    let mut mounts: Vec<StorageMount> = mounts.iter().filter_map(read).collect();
    mounts.retain(|mount| !mount.target.starts_with(super::create::HELD_VOLUMES));
    mounts.sort_by(|a, b| a.target.cmp(&b.target));
    mounts
}

/// For each volume that binds a host path, adds a second mount entry with that path.
pub(super) fn add_devices(mounts: &mut Vec<StorageMount>, devices: &BTreeMap<String, String>) {
    let bound = mounts.iter().filter_map(|mount| {
        Some(StorageMount {
            storage: Storage::host_path(devices.get(mount.storage.volume.as_ref()?)?),
            ..mount.clone()
        })
    });
    let mut bound: Vec<StorageMount> = bound.collect();
    mounts.append(&mut bound);
}

pub(super) fn state(status: Option<ContainerSummaryStateEnum>) -> ContainerState {
    match status {
        Some(ContainerSummaryStateEnum::CREATED) => ContainerState::Created,
        // A stopping container is still running.
        Some(ContainerSummaryStateEnum::RUNNING | ContainerSummaryStateEnum::STOPPING) => {
            ContainerState::Running
        }
        Some(ContainerSummaryStateEnum::PAUSED) => ContainerState::Paused,
        Some(ContainerSummaryStateEnum::RESTARTING) => ContainerState::Restarting,
        Some(ContainerSummaryStateEnum::REMOVING) => ContainerState::Removing,
        Some(ContainerSummaryStateEnum::EXITED) => ContainerState::Exited,
        Some(ContainerSummaryStateEnum::DEAD) => ContainerState::Dead,
        Some(ContainerSummaryStateEnum::EMPTY) | None => ContainerState::Unknown,
    }
}

fn health(status: ContainerSummaryHealthStatusEnum) -> HealthState {
    match status {
        ContainerSummaryHealthStatusEnum::STARTING => HealthState::Starting,
        ContainerSummaryHealthStatusEnum::HEALTHY => HealthState::Healthy,
        ContainerSummaryHealthStatusEnum::UNHEALTHY => HealthState::Unhealthy,
        ContainerSummaryHealthStatusEnum::NONE | ContainerSummaryHealthStatusEnum::EMPTY => HealthState::None,
    }
}

/// Whether an object with these labels is managed by this host.
pub(crate) fn is_managed(host: &HostId, id_label: &str, found: &HashMap<String, String>) -> bool {
    found.get(labels::HOST).map(String::as_str) == Some(host.as_str()) && found.contains_key(id_label)
}

/// Partitions named objects into managed ones, keyed by `id_label`, and foreign ones.
pub(crate) fn partition(
    host: &HostId,
    id_label: &str,
    objects: impl IntoIterator<Item = (String, HashMap<String, String>)>,
) -> EngineObjects {
    let mut managed = BTreeMap::new();
    let mut foreign = BTreeSet::new();
    let mut other_hosts = Vec::new();
    for (name, mut found) in objects {
        let owner = found.remove(labels::HOST);
        match (found.remove(id_label), owner) {
            (Some(id), Some(owner)) if owner == host.as_str() => {
                managed.insert(id, name);
            }
            (id, owner) => {
                let owner = owner.and_then(|owner| owner.parse().ok());
                other_hosts.extend(id.zip(owner).map(|(id, host)| OtherHostObject {
                    id,
                    name: name.clone(),
                    host,
                }));
                foreign.insert(name);
            }
        }
    }
    other_hosts.sort_by(|a, b| a.name.cmp(&b.name));
    EngineObjects { managed, foreign, other_hosts }
}

impl FileDirs {
    /// Returns the id of the managed file at `path`, judging by the path alone.
    pub(crate) fn file_at(&self, path: &str) -> Option<FileId> {
        let path = std::path::Path::new(path);
        let dir = path.parent()?;
        let managed = dir == self.files || dir == self.secrets;
        path.file_name()?.to_str().filter(|_| managed)?.parse().ok()
    }
}
