//! Sections of the desired state and their hashes. The hashes identify what a host has applied, so a state whose hashes
//! all match is not sent again (R26).

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The hash of each section, by its name.
pub type SectionHashes = BTreeMap<Section, String>;

/// A part of the desired state that is applied, reported and compared on its own, in the order of STATE-2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Section {
    Networks,
    Firewall,
    /// Mesh peers.
    Peers,
    Volumes,
    /// Files and secrets.
    Files,
    /// Containers.
    Replicas,
    Routes,
    Certificates,
    Dns,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

impl Section {
    /// Every section, in the order in which they are applied (STATE-2).
    pub const ALL: [Self; 9] = [
        Self::Networks,
        Self::Firewall,
        Self::Peers,
        Self::Volumes,
        Self::Files,
        Self::Replicas,
        Self::Routes,
        Self::Certificates,
        Self::Dns,
    ];

    /// Its name on the wire.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Networks => "networks",
            Self::Firewall => "firewall",
            Self::Peers => "peers",
            Self::Volumes => "volumes",
            Self::Files => "files",
            Self::Replicas => "replicas",
            Self::Routes => "routes",
            Self::Certificates => "certificates",
            Self::Dns => "dns",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for Section {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
