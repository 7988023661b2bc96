//! Projects, their services and releases, and the placement of their networks and volumes on hosts.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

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

/// A block of IPv4 addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Subnet {
    /// Network address.
    pub base: Ipv4Addr,
    /// Prefix length in bits.
    pub prefix: u8,
}

/// Error from parsing an IPv4 CIDR.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid IPv4 CIDR {0:?}; use one like 10.208.0.0/12")]
pub struct InvalidSubnet(String);

impl Subnet {
    /// Returns the number of addresses.
    pub const fn size(self) -> u64 {
        1 << (32 - if self.prefix > 32 { 32 } else { self.prefix })
    }

    /// Returns the first address as an integer.
    pub fn first(self) -> u32 {
        u32::from(self.base)
    }

    /// Whether the subnets share an address.
    pub fn overlaps(self, other: Self) -> bool {
        let (a, b) = (u64::from(self.first()), u64::from(other.first()));
        a < b + other.size() && b < a + self.size()
    }

    /// Whether an address is in it.
    pub fn contains(self, ip: Ipv4Addr) -> bool {
        let (ip, first) = (u64::from(u32::from(ip)), u64::from(self.first()));
        ip >= first && ip < first + self.size()
    }

    /// Returns the range from which the engine assigns addresses to foreign containers attached to the network, so that
    /// they never take a replica's address. It is the last quarter, or `None` for fewer than eight addresses.
    pub fn dynamic_range(self) -> Option<Self> {
        let quarter = u32::try_from(self.size() / 4).ok().filter(|size| *size >= 2)?;
        let base = Ipv4Addr::from(self.first().saturating_add(quarter * 3));
        Some(Self { base, prefix: self.prefix + 2 })
    }

    /// Returns the bridge address: the first usable one.
    pub fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::from(self.first().saturating_add(1))
    }
}

impl std::str::FromStr for Subnet {
    type Err = InvalidSubnet;

    fn from_str(text: &str) -> Result<Self, InvalidSubnet> {
        let bad = || InvalidSubnet(text.chars().take(64).collect());
        let (base, prefix) = text.split_once('/').ok_or_else(bad)?;
        let (base, prefix) =
            (base.parse::<Ipv4Addr>().map_err(|_| bad())?, prefix.parse::<u8>().map_err(|_| bad())?);
        let subnet = Self { base, prefix };
        if prefix > 32 || u64::from(subnet.first()) % subnet.size() != 0 { Err(bad()) } else { Ok(subnet) }
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base, self.prefix)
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
    fn subnet_parses_displays_and_detects_overlap() {
        let subnet: Subnet = "10.208.4.0/24".parse().unwrap();
        assert_eq!(
            (subnet.to_string().as_str(), subnet.gateway()),
            ("10.208.4.0/24", Ipv4Addr::new(10, 208, 4, 1))
        );
        assert!(subnet.overlaps("10.208.0.0/12".parse().unwrap()));
        assert!(!subnet.overlaps("10.208.5.0/24".parse().unwrap()));
        assert!(
            subnet.contains(Ipv4Addr::new(10, 208, 4, 255)) && !subnet.contains(Ipv4Addr::new(10, 208, 5, 0))
        );
        for bad in ["10.208.4.1/24", "10.0.0.0", "10.0.0.0/33", "x/8", "::/0"] {
            assert!(bad.parse::<Subnet>().is_err(), "{bad}");
        }
    }
}
