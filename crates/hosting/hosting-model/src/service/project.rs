//! Networks and volumes shared by a project's services, and the copy of their definitions in a release. Secrets and
//! configs are referenced by mounts and stored separately.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::{VolumeKind, VolumeOrigin, volume_kind};
use model::RunningTime;
use serde::{Deserialize, Serialize};

use super::{ContainerSpec, MountSource, VolumeName};

/// The network of services that name none.
pub const DEFAULT_NETWORK: &str = "default";

/// A network of a project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// Its name in the project.
    pub name: String,
    /// Whether outbound traffic from the network is blocked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub internal: bool,
    /// The name under which projects share it; `<project>_<name>` when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_name: Option<String>,
    /// Whether the file expects it to exist already.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub external: bool,
    /// A fixed IPv4 subnet in CIDR notation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subnet: Option<String>,
    /// The gateway in the fixed subnet; its first address when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<std::net::Ipv4Addr>,
    /// MTU of its bridge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
    /// Set only in a placement on a host: the engine network that another project created under the shared name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<JoinedNetwork>,
    /// Set only in a placement on a host: the addresses that services keep across updates.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub stable: StableAddresses,
}

/// The stable addresses of a network on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StableAddresses {
    /// When the first was assigned.
    #[serde(rename = "since_ms")]
    pub since: Option<RunningTime>,
    /// By service name and replica number.
    pub services: BTreeMap<String, BTreeMap<u32, std::net::Ipv4Addr>>,
}

impl StableAddresses {
    /// The address of a replica number.
    pub fn get(&self, service: &str, number: u32) -> Option<std::net::Ipv4Addr> {
        self.services.get(service)?.get(&number).copied()
    }

    /// All addresses.
    pub fn ips(&self) -> impl Iterator<Item = std::net::Ipv4Addr> {
        self.services.values().flat_map(BTreeMap::values).copied()
    }
}

/// An engine network that another project created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedNetwork {
    pub id: host_proto::id::NetworkId,
    /// The network's name in the container engine.
    pub name: String,
}

impl NetworkSpec {
    /// The name under which other projects join it.
    pub fn global_name(&self, project: &str) -> String {
        self.shared_name.clone().unwrap_or_else(|| format!("{project}_{}", self.name))
    }

    /// The fixed subnet, if there is one.
    pub fn fixed_subnet(&self) -> Option<crate::hosting::Subnet> {
        self.subnet.as_ref()?.parse().ok()
    }
}

/// A volume as its project declares it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Its name in the project.
    pub name: VolumeName,
    /// Options of the engine's local driver; empty for an engine-managed directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// A volume driver other than `local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub driver: Option<String>,
    /// The volume's origin and its exact name in the container engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_name: Option<(VolumeOrigin, String)>,
}

impl VolumeSpec {
    /// A live volume without options.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: VolumeName::live(name), ..Self::default() }
    }

    /// Whether removing the Docker volume deletes its data.
    pub fn is_local(&self) -> bool {
        self.driver.is_none() && self.options.is_empty()
    }

    /// Classifies the volume by its options. A host path must be allowed by its host.
    pub fn kind(&self) -> VolumeKind<'_> {
        volume_kind(&self.options)
    }
}

/// Definitions of the networks and volumes that a service uses. A release stores them, so that it runs the same even if
/// later Compose files change or remove them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedResources {
    /// Networks, in the container's attachment order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<NetworkSpec>,
    /// Volumes, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<VolumeSpec>,
}

impl SharedResources {
    /// Selects the definitions that a container uses. Missing ones are omitted; `first_missing` reports them.
    pub fn of(container: &ContainerSpec, networks: &[NetworkSpec], volumes: &[VolumeSpec]) -> Self {
        let network = |name: &str| networks.iter().find(|network| network.name == name).cloned();
        let volume = |name: &str| volumes.iter().find(|volume| volume.name.is_live_named(name)).cloned();
        Self {
            networks: container.network_names().into_iter().filter_map(network).collect(),
            volumes: container.volume_names().into_iter().filter_map(volume).collect(),
        }
    }

    pub fn network(&self, name: &str) -> Option<&NetworkSpec> {
        self.networks.iter().find(|network| network.name == name)
    }

    pub fn volume(&self, name: &str) -> Option<&VolumeSpec> {
        self.volumes.iter().find(|volume| volume.name.is_live_named(name))
    }

    /// The definition of a placed volume. A release mounts only live ones.
    pub fn declaration(&self, name: &VolumeName) -> Option<&VolumeSpec> {
        self.volume(name.as_live()?)
    }

    /// Returns the first network or volume that the container uses and that has no definition, such as `network back`.
    pub fn first_missing(&self, container: &ContainerSpec) -> Option<String> {
        let network = container.network_names().into_iter().find(|name| self.network(name).is_none());
        let volume = || container.volume_names().into_iter().find(|name| self.volume(name).is_none());
        let volume = || volume().map(|name| format!("volume {name}"));
        network.map(|name| format!("network {name}")).or_else(volume)
    }

    /// Whether no definitions were stored. Every release uses a network, so such a release predates this field.
    pub fn is_unknown(&self) -> bool {
        self.networks.is_empty() && self.volumes.is_empty()
    }
}

impl ContainerSpec {
    /// Returns the networks that it is attached to.
    pub fn network_names(&self) -> Vec<&str> {
        let named: Vec<&str> = self.networks.iter().map(|attachment| attachment.network.as_str()).collect();
        if named.is_empty() && self.engine.network_mode().is_none() { vec![DEFAULT_NETWORK] } else { named }
    }

    /// Returns the distinct names of the mounted volumes.
    pub fn volume_names(&self) -> BTreeSet<&str> {
        let volumes = self.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume { volume, .. } => Some(volume.as_str()),
            _ => None,
        });
        volumes.collect()
    }
}
