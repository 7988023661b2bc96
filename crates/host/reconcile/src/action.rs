//! Actions for the drivers. An action holds identifiers but no content, so a plan is safe to print. The executor looks
//! up the content in the desired state that the plan was computed from.

use std::fmt;
use std::net::Ipv4Addr;

use host_proto::id::{FileId, NetworkId, ReplicaId, VolumeId};

/// One call to the engine or the file system.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Action {
    /// Creates a network. Networks are immutable (R35).
    CreateNetwork {
        network: NetworkId,
        /// Network name in the engine.
        name: String,
    },
    /// Removes an unused managed network.
    RemoveNetwork {
        /// Network name in the engine.
        name: String,
    },
    /// Creates a volume.
    CreateVolume {
        volume: VolumeId,
        /// Volume name in the engine.
        name: String,
    },
    /// Updates the uploaded files in a volume. Files that containers wrote are kept.
    SyncUploads { volume: VolumeId },
    /// Deletes a volume and its data. Always requires confirmation (R43).
    DeleteVolume {
        /// Volume name in the engine.
        name: String,
    },
    /// Writes a file.
    WriteFile { file: FileId },
    /// Removes a file that no replica mounts.
    RemoveFile { file: FileId },
    /// Pulls an image.
    PullImage {
        /// Image reference, with the digest if there is one (R44).
        image: String,
    },
    /// Creates a replica's container, attached to all its networks but not started.
    CreateContainer {
        replica: ReplicaId,
        /// Container name.
        name: String,
    },
    /// Attaches a container to a network.
    Connect {
        /// Container id or name.
        container: String,
        /// Network name in the engine.
        network: String,
        /// The container's address in the network.
        ip: Ipv4Addr,
    },
    Start {
        /// Container id or name.
        container: String,
    },
    /// Stops a container gracefully, and kills it after the grace period.
    Stop {
        /// Container id.
        container: String,
        /// Grace period. Defaults to the container's own setting.
        grace_ms: Option<u64>,
    },
    Kill {
        /// Container id.
        container: String,
    },
    /// Removes a container; its volumes stay.
    RemoveContainer {
        /// Container id.
        container: String,
        /// Remove it even if it is running.
        force: bool,
    },
    /// Disables the restart policy of an adopted container, and stops it.
    Suspend {
        /// Container id.
        container: String,
    },
    /// Undoes [`Self::Suspend`].
    Resume {
        /// Container id.
        container: String,
        /// The original restart policy.
        restart: String,
        /// Whether it is started too.
        start: bool,
    },
}

impl Action {
    /// Whether the action stops a container that may be running.
    pub const fn stops(&self) -> bool {
        matches!(self, Self::Stop { .. } | Self::Kill { .. } | Self::RemoveContainer { .. })
    }

    /// Whether the action stops or removes something, which requires a fresh state (STATE-5).
    pub const fn is_destructive(&self) -> bool {
        matches!(
            self,
            Self::RemoveNetwork { .. }
                | Self::DeleteVolume { .. }
                | Self::RemoveFile { .. }
                | Self::Stop { .. }
                | Self::Kill { .. }
                | Self::Suspend { .. }
                | Self::RemoveContainer { .. }
        )
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateNetwork { name, .. } | Self::CreateVolume { name, .. } => write!(f, "create {name}"),
            Self::CreateContainer { name, .. } => write!(f, "create container {name}"),
            Self::RemoveNetwork { name } => write!(f, "remove {name}"),
            Self::DeleteVolume { name } => write!(f, "delete {name} and its data"),
            Self::SyncUploads { .. } => f.write_str("sync uploaded files"),
            Self::WriteFile { .. } => f.write_str("write"),
            Self::RemoveFile { .. } => f.write_str("remove"),
            Self::PullImage { .. } => f.write_str("pull"),
            Self::Connect { network, ip, .. } => write!(f, "attach to {network} as {ip}"),
            Self::Start { .. } => f.write_str("start"),
            Self::Stop { grace_ms: Some(ms), .. } => write!(f, "stop within {} s", ms.div_ceil(1000)),
            Self::Stop { grace_ms: None, .. } => f.write_str("stop"),
            Self::Suspend { .. } => f.write_str("stop for adoption"),
            Self::Resume { .. } => f.write_str("restore after a failed adoption"),
            Self::Kill { .. } => f.write_str("kill"),
            Self::RemoveContainer { force: false, .. } => f.write_str("remove"),
            Self::RemoveContainer { force: true, .. } => f.write_str("remove by force"),
        }
    }
}
