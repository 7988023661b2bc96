//! File backups in a restic repository, which a host reaches through the server while its task runs.
//!
//! Below [`path`], `GET KIND` lists objects, `GET KIND/ID` reads one or a `Range` of it, and `PATCH KIND/ID` adds one in
//! parts, with the headers of [`super::backup`]. A part at offset 0 starts its object again.

use serde::{Deserialize, Serialize};

use super::backup::BACKUPS_PATH;
use crate::secret::Secret;

/// The feature of an agent that backs up files into a repository, and restores snapshots and single paths.
pub const FEATURE: &str = "restic";
/// The header with the bytes of file content that the task has backed up or restored for this backup.
pub const PROGRESS_HEADER: &str = "muster-progress";
/// Maximum size of a part in bytes. It fits nginx's default limit.
pub const MAX_PART: usize = 1_000_000;
/// Maximum number of objects that a task uploads at once.
pub const MAX_UPLOADS: usize = 8;

/// The path of the repository that holds a backup.
pub fn path(backup_id: &str) -> String {
    format!("{BACKUPS_PATH}/{backup_id}/repository")
}

/// The repository that a backup of files goes into. The server has created it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct RepositoryAccess {
    /// Its master key: 64 bytes in hex.
    pub key: Secret,
    /// The ID of an earlier snapshot. Files that have not changed since are not read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
}

/// The snapshot to restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SnapshotAccess {
    /// The repository's master key: 64 bytes in hex.
    pub key: Secret,
    pub id: String,
}

/// The snapshot that a backup has written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SnapshotSummary {
    pub id: String,
    /// The number of entries other than directories.
    pub files: u64,
    /// The number of directories below the root.
    pub directories: u64,
    /// The size of all files.
    pub total_bytes: u64,
    /// By how much the repository grew.
    pub added_bytes: u64,
}

impl SnapshotSummary {
    /// Whether the source was empty or missing.
    pub fn is_empty(&self) -> bool {
        self.files == 0 && self.directories == 0
    }
}

/// An element of the JSON array that lists a repository's objects of one kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedObject {
    pub id: String,
    pub size: u64,
}
