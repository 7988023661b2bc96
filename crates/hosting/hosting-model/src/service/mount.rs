//! Replica mounts: volumes, host paths, tmpfs, secrets and configs.

use serde::{Deserialize, Serialize};

/// A container mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The path in the container, absolute and without `.` and `..`.
    pub target: String,
    pub source: MountSource,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// For a volume: only this relative path of it, without `.` and `..`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subpath: Option<String>,
    /// For a host path: mount propagation, such as `rslave`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub propagation: Option<String>,
}

impl Mount {
    /// A mount without options.
    pub const fn new(target: String, source: MountSource, read_only: bool) -> Self {
        Self { target, source, read_only, subpath: None, propagation: None }
    }
}

/// The source of a mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum MountSource {
    /// A volume of the project, which lives on one host and outlives replicas.
    Volume {
        /// Its name in the project.
        volume: String,
        /// Whether to skip populating an empty volume from the image.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        no_copy: bool,
    },
    /// A host path, which the host must allow.
    HostPath {
        /// Absolute, without `.` and `..`.
        path: String,
        /// Whether to create a missing directory.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        create: bool,
    },
    /// An in-memory filesystem, discarded with the replica.
    Tmpfs {
        /// Defaults to half of the host's memory.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        size_bytes: Option<u64>,
        /// Permission bits; defaults to 0o1777.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mode: Option<u32>,
    },
    /// A file with a secret, in memory.
    Secret {
        /// Its name in the project.
        secret: String,
        #[serde(default)]
        access: FileAccess,
    },
    /// A file with a configuration.
    Config {
        /// Its name in the project.
        config: String,
        #[serde(default)]
        access: FileAccess,
    },
}

/// Owner and mode of a file in the container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    pub uid: u32,
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
}

impl Default for FileAccess {
    /// Owned by root and world-readable, as in Compose: containers rarely run as the owner.
    fn default() -> Self {
        Self { uid: 0, gid: 0, mode: 0o444 }
    }
}
