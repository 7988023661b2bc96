//! Projects, their services and releases, and the placement of their networks and volumes on hosts.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use host_proto::cidr::Subnet;
use host_proto::id::{FileId, HostId, NetworkId, ProjectId, ReleaseId, ServiceId};
use model::time::RunningTime;
use serde::{Deserialize, Serialize};

use super::Classification;
use crate::service::{NetworkSpec, ServiceSpec, VolumeSpec};

/// A project, defined by one set of Compose files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Project {
    pub id: ProjectId,
    /// Unique name.
    pub name: String,
    /// Its networks, by name.
    pub networks: Vec<NetworkSpec>,
    /// Its volumes, by name.
    pub volumes: Vec<VolumeSpec>,
    pub created_at: RunningTime,
    /// Incremented on each change.
    pub version: u64,
    #[serde(default)]
    pub classification: Classification,
}

/// A service of a project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub id: ServiceId,
    pub project_id: ProjectId,
    /// Its name in the project.
    pub name: String,
    /// The release of the last successful deployment; `None` if nothing runs.
    pub current: Option<ReleaseId>,
    pub created_at: RunningTime,
}

/// An immutable version of a service's specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub id: ReleaseId,
    pub service_id: ServiceId,
    /// Counts from 1 within the service.
    pub number: u32,
    pub spec: ServiceSpec,
    /// The version of each referenced file, by kind and name.
    #[serde(with = "pairs")]
    pub files: BTreeMap<(FileKind, String), FileId>,
    /// SHA-256 of the container specification and files. Releases with the same hash share replicas.
    pub container_hash: String,
    pub author: String,
    pub message: String,
    pub created_at: RunningTime,
}

impl Release {
    /// Gives it a container hash of its own, which records that it only restarts the release before it.
    pub fn mark_as_restart(&mut self) {
        self.container_hash = self.restart_hash();
    }

    /// A copy that inherits the hash is not a restart.
    pub fn is_restart(&self) -> bool {
        self.container_hash == self.restart_hash()
    }

    fn restart_hash(&self) -> String {
        let content = self.container_hash.split('-').next().unwrap_or_default();
        format!("{content}-restart-{}", self.id)
    }
}

/// Serializes a release's files as a list, because the keys of a JSON object must be strings.
mod pairs {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::{BTreeMap, FileId, FileKind};

    type Files = BTreeMap<(FileKind, String), FileId>;

    pub(super) fn serialize<S: Serializer>(files: &Files, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(files)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Files, D::Error> {
        Vec::<((FileKind, String), FileId)>::deserialize(deserializer).map(Files::from_iter)
    }
}

/// The kind of a project file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FileKind {
    /// A secret: sealed in the store, in memory on hosts.
    Secret,
    Config,
}

impl FileKind {
    /// Returns the name stored in the database.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// Parses the name stored in the database.
    pub fn of(name: &str) -> Option<Self> {
        [Self::Secret, Self::Config].into_iter().find(|kind| kind.as_str() == name)
    }
}

/// A version of a file of a project, without its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileVersion {
    /// Differs for each content.
    pub id: FileId,
    pub project_id: ProjectId,
    pub kind: FileKind,
    /// Its name in the project.
    pub name: String,
    /// Counts from 1 for this name.
    pub number: u32,
    /// Keyed hash of the content.
    pub sha256: [u8; 32],
    /// Length of the content in bytes.
    pub size_bytes: u64,
    pub created_by: String,
    pub created_at: RunningTime,
}

/// The stored form of a network's subnet: `{"base": "10.208.4.0", "prefix": 24}`.
mod stored_subnet {
    use serde::{Deserializer, Serializer};

    use super::{Deserialize, Ipv4Addr, Serialize, Subnet};

    #[derive(Serialize, Deserialize)]
    struct Stored {
        base: Ipv4Addr,
        prefix: u8,
    }

    pub(super) fn serialize<S: Serializer>(subnet: &Subnet, serializer: S) -> Result<S::Ok, S::Error> {
        Stored { base: subnet.base(), prefix: subnet.prefix() }.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Subnet, D::Error> {
        Stored::deserialize(deserializer).map(|stored| Subnet::containing(stored.base, stored.prefix))
    }
}

/// A project's network on one host. Its engine settings are immutable (R35). Whether it is open is enforced by the
/// firewall, based on the releases attached to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkPlacement {
    pub id: NetworkId,
    pub project_id: ProjectId,
    pub host_id: HostId,
    pub spec: NetworkSpec,
    #[serde(with = "stored_subnet")]
    pub subnet: Subnet,
}

impl NetworkPlacement {
    /// The address of its bridge.
    pub fn gateway(&self) -> Ipv4Addr {
        self.spec
            .gateway
            .filter(|gateway| self.subnet.contains(*gateway))
            .unwrap_or_else(|| self.subnet.gateway())
    }

    /// The identifier of its engine network, which projects can share.
    pub fn engine_id(&self) -> &NetworkId {
        self.spec.joined.as_ref().map_or(&self.id, |joined| &joined.id)
    }

    /// The name under which other projects join it, as its project declares it now.
    pub fn global_name(&self, project: &Project) -> String {
        let declared = project.networks.iter().find(|network| network.name == self.spec.name);
        declared.unwrap_or(&self.spec).global_name(&project.name)
    }
}

/// A credential for a registry, without its password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryCredential {
    /// Host and port, as in an image reference.
    pub registry: String,
    pub username: String,
    pub created_by: String,
    pub created_at: RunningTime,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_network_has_its_subnet_as_base_and_prefix() {
        let spec = serde_json::to_value(NetworkSpec::default()).unwrap();
        let stored = serde_json::json!({
            "id": "net_1", "project_id": "prj_1", "host_id": "hst_1", "spec": spec,
            "subnet": {"base": "10.208.4.0", "prefix": 24},
        });
        let network: NetworkPlacement = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(network.subnet.to_string(), "10.208.4.0/24");
        assert_eq!(serde_json::to_value(network).unwrap(), stored);
    }
}
