//! The subjects of plan steps, and the phases of a reconcile pass.

use std::fmt;

use host_proto::desired::Section;
use host_proto::id::{FileId, NetworkId, ReplicaId, VolumeId};

/// A unit that succeeds, fails and is retried independently (R30, STATE-10).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Item {
    Network(NetworkId),
    Volume(VolumeId),
    File(FileId),
    /// An image, by its pull name.
    Image(String),
    Replica(ReplicaId),
    /// A duplicate or adopted container, by its engine id.
    Container(String),
}

impl Item {
    /// The section of the state that it belongs to.
    pub const fn section(&self) -> Section {
        match self {
            Self::Network(_) => Section::Networks,
            Self::Volume(_) => Section::Volumes,
            Self::File(_) => Section::Files,
            Self::Image(_) | Self::Replica(_) | Self::Container(_) => Section::Replicas,
        }
    }

    /// Its identifier, as it is reported.
    pub fn id(&self) -> &str {
        match self {
            Self::Network(id) => id.as_str(),
            Self::Volume(id) => id.as_str(),
            Self::File(id) => id.as_str(),
            Self::Replica(id) => id.as_str(),
            Self::Image(name) | Self::Container(name) => name,
        }
    }
}

/// The phases of a pass, in order (STATE-2). The firewall is applied right after `Networks` (R34), ports and DNS after
/// `Replicas`. Cleanup comes last, because the containers that use a resource must be removed first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// Creates networks.
    Networks,
    /// Creates volumes.
    Volumes,
    /// Writes files.
    Files,
    /// Pulls images, and creates, starts, stops and removes containers.
    Replicas,
    /// Removes unused networks, volumes and files.
    Cleanup,
}

impl Phase {
    /// Every phase, in order.
    pub const ALL: [Self; 5] = [Self::Networks, Self::Volumes, Self::Files, Self::Replicas, Self::Cleanup];
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Networks => "networks",
            Self::Volumes => "volumes",
            Self::Files => "files",
            Self::Replicas => "replicas",
            Self::Cleanup => "no longer needed",
        })
    }
}
