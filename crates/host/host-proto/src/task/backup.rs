//! The requests of backup and restore jobs (REQ-2). The data travels over HTTPS, beside the WebSocket: files into a
//! [`super::repository`], and a dump as a zstd stream. Hosts hold neither the backup key nor a target's credentials.

use serde::{Deserialize, Serialize};

use super::repository::{RepositoryAccess, SnapshotAccess};
use crate::id::{DataSetId, ReplicaId, ServiceId};
use crate::inventory::Storage;
use crate::secret::Secret;

/// A host sends a backup with one PUT or in parts with PATCH, and fetches one with GET, at this path followed by its ID.
pub const BACKUPS_PATH: &str = "/api/agent/v1/backups";
/// The header with the position in the stream at which a part or a resumed download starts.
pub const OFFSET_HEADER: &str = "muster-offset";
/// The header that marks the last part. The server responds once the backup is on its disk.
pub const LAST_HEADER: &str = "muster-last";
/// Maximum part size in bytes.
pub const MAX_PART: usize = 8 << 20;
/// The feature of an agent that archives and restores extended attributes.
pub const XATTRS: &str = "xattrs";
/// The feature of an agent that backs up and exchanges a [`Directory`].
pub const DIRECTORIES: &str = "backup_directories";
/// The feature of an agent that restores into a [`BackupLocation::Loader`].
pub const LOADERS: &str = "restore_loaders";
/// The feature of an agent that restores an item with a [`Replay`].
pub const REPLAY: &str = "log_replay";
/// Tells the command of a [`RestoreItem`] that the agent adapts its dump.
pub const ADAPTS_VARIABLE: &str = "MUSTER_ADAPTS_DUMP";
/// How many backups a host notes for each data set.
pub const MAX_NOTED_BACKUPS: usize = 100;
/// The error of a backup whose volume has no files.
pub const EMPTY_VOLUME_ERROR: &str = "cannot archive the volume: it is empty";

/// Back up a volume. The result has the snapshot, or the digest of the zstd stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Backup {
    pub backup_id: String,
    /// What to read.
    pub source: BackupLocation,
    /// Stop the volume's containers during the backup.
    #[serde(default)]
    pub stop: bool,
    /// With `stop`: only if the files include a database that cannot be copied while it runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_if_needed: bool,
    /// Fail if the files include such a database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fail_if_stop_needed: bool,
    /// After a success, note the backup's ID under this data set, on the disk of the volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_set: Option<DataSetId>,
    /// Where files go. An agent with [`super::repository::FEATURE`] needs it for a volume or a directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<Box<RepositoryAccess>>,
    /// For a dump: the database's volume or directory, whose size the result reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measure: Option<Box<BackupLocation>>,
}

/// Restore one backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct RestoreItem {
    pub backup_id: String,
    /// `sha256:…` of the zstd stream. Not used with `snapshot`.
    pub digest: String,
    /// Where to write. Without it, the backup is only verified.
    pub into: Option<BackupLocation>,
    /// Set for a base backup of PostgreSQL. `into` is then a loader, whose command gets no input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
    /// The command is Muster's own loader for PostgreSQL. With [`ADAPTS_VARIABLE`] set, it first prints one line with a
    /// directory for pipes, which may be empty, and then expects an adapted dump.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_postgres_dump: bool,
    /// Set if the backup is a snapshot in a repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotAccess>,
    /// Restore only these relative paths, into a volume or directory that is in use. Its other files stay.
    /// They are percent-encoded, because a name need not be UTF-8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
}

/// Unpack a base backup into the loader's `PGDATA` before it starts, with the write-ahead log that follows the base.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Replay {
    /// The engine's name for the new volume.
    pub volume: String,
    /// The log is fetched like a backup with this ID.
    pub log_id: String,
    /// Its size after decompression.
    pub log_bytes: u64,
    /// Lines to append to `postgresql.auto.conf`.
    pub settings: String,
}

/// Where the data of a backup is on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum BackupLocation {
    /// The files of the volume with this name in the engine.
    Volume(String),
    /// The standard output or input of a shell command.
    Command {
        /// The replica that runs the command.
        replica_id: ReplicaId,
        command: Secret,
    },
    /// The files of a bind mount. An [`Exchange`] puts all of them back.
    Directory(Directory),
    /// The standard input of a shell command, in a job's container that runs only for as long as the command.
    Loader { replica_id: ReplicaId, command: Secret },
}

/// The source of a bind mount: a directory or a file, on the host or in a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Directory {
    pub storage: Storage,
    /// Relative paths inside it that are neither read nor replaced.
    pub except: Vec<String>,
    /// The services that mount it.
    pub services: Vec<ServiceId>,
    /// Whether one of them has host access. Otherwise the host must allow the path.
    pub host_access: bool,
}

/// Swap the files of a volume with those of a directory, once the directory's services have no containers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Exchange {
    /// Its name in the engine.
    pub volume: String,
    pub directory: Directory,
}
