//! The server's own backups, of which a host keeps a copy. They are encrypted to a key that no host has.

use serde::{Deserialize, Serialize};

/// The feature of an agent that answers a `records_request` with `server_backups`.
pub const FEATURE: &str = "server_backups";
/// A host downloads a file from `PATH/DIRECTORY/NAME`.
pub const PATH: &str = "/api/agent/v1/server-backups";
/// Where the server and its hosts keep the backups, in their data directories.
pub const DIRECTORY: &str = "server-backups";
/// The backups take at most one part in this many of the space that they could have.
const DISK_SHARE: u64 = 10;

/// What a host is to keep of one installation. It deletes the other files in that directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ServerBackups {
    /// Three segments.
    pub directory: String,
    /// The latest backup, and then the other files, the most valuable first.
    pub files: Vec<ServerBackupFile>,
    /// Whether the backups of other installations may be deleted.
    pub replaces_others: bool,
}

/// A file never changes under its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ServerBackupFile {
    /// Relative to the directory.
    pub name: String,
    pub size: u64,
}

/// Confirms that the latest backup is on the host's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ServerBackupsKept {
    /// How many of the other files it had no room for.
    pub omitted: usize,
}

/// Whether a path stays below the directory that it is joined to, and is safe in a URL.
pub fn is_path(path: &str) -> bool {
    let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    path.split('/').all(|part| !part.is_empty() && !part.starts_with('.') && part.bytes().all(is_safe))
}

/// The files to keep: the first, and those that still fit. `room` is the free space plus what they take today.
pub fn fitting(files: &[ServerBackupFile], room: u64) -> Vec<&ServerBackupFile> {
    let mut budget = room / DISK_SHARE;
    let mut kept = Vec::new();
    for file in files {
        if kept.is_empty() || file.size <= budget {
            budget = budget.saturating_sub(file.size);
            kept.push(file);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_backup_may_take_more_than_a_tenth_of_the_room() {
        let files = [40, 50, 70, 10].map(|size| ServerBackupFile { name: String::new(), size });
        let sizes = |room| Vec::from_iter(fitting(&files, room).iter().map(|file| file.size));
        assert_eq!(sizes(1_700), [40, 50, 70, 10]);
        assert_eq!(sizes(1_000), [40, 50, 10]);
        assert_eq!(sizes(100), [40]);
    }

    #[test]
    fn no_path_leaves_its_directory() {
        assert!(is_path("muster.server/0a/1b/20270101T000000.000Z.db.zst.age"));
        for path in ["", "/etc", "a/../b", "a//b", "..", "a?b", "a/.b"] {
            assert!(!is_path(path), "{path}");
        }
    }
}
