//! The files of a backup, restores of single files, and dumps from other servers.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The largest part of an uploaded dump, in bytes.
pub const MAX_IMPORT_PART: usize = 1_000_000;

/// Response of `GET /backups/{id}/files`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupEntryList {
    /// The entries of the directory by name, or the one file that the path names.
    pub items: Vec<BackupEntry>,
    /// Pass it as `after` to get the next page. Absent on the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A file or directory in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupEntry {
    /// Its path from the top of the volume. A path that is not printable UTF-8 is percent-encoded.
    pub path: String,
    /// Its type.
    pub kind: BackupEntryKind,
    /// The size of a file.
    pub size_bytes: u64,
    /// Its mode, in octal.
    pub permissions: String,
    /// Its owner's ID.
    pub uid: u32,
    /// Its group's ID.
    pub gid: u32,
    /// When it was last modified, RFC 3339.
    pub modified_at: String,
    /// What a symbolic link points to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link_target: Option<String>,
}

/// The type of an entry in a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupEntryKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
    /// A named pipe.
    Fifo,
}

/// Body of `POST /file-restores`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewFileRestore {
    /// The backup's ID.
    pub backup: String,
    /// A file or directory, as `GET /backups/{id}/files` lists it.
    pub path: String,
}

/// The restore of one file or directory into a volume that is in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileRestore {
    /// Its ID.
    pub id: String,
    /// The project.
    pub project: String,
    /// The volume's name.
    pub volume: String,
    /// The backup that it restores from.
    pub backup: String,
    /// The file or directory.
    pub path: String,
    /// Its state.
    pub state: FileRestoreState,
    /// The backup that is taken first, and has what the restore replaces. Absent if the volume was empty.
    pub previous_backup: Option<String>,
    /// Why it failed.
    pub error: Option<String>,
}

/// The state of a file restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileRestoreState {
    /// The volume is backed up as it is.
    Saving,
    /// The host fetches the files, and puts them in place.
    Restoring,
    /// The files are in place.
    Succeeded,
    /// See `error`.
    Failed,
}

/// Body of `POST /imports`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewImport {
    /// The project.
    pub project: String,
    /// The name of its database's volume.
    pub volume: String,
    /// The database to load the dump into. Default: the one that the app uses.
    #[serde(default)]
    pub database: Option<String>,
    /// Which of the dump's databases that is, if it has several. The others keep their names.
    #[serde(default)]
    pub source_database: Option<String>,
}

/// An upload that has begun.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StartedImport {
    /// Its ID.
    pub id: String,
}

/// Body of `POST /imports/{id}/finish`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FinishImport {
    /// The size of the whole file.
    pub size_bytes: u64,
}

/// A dump that is checked, and ready to be loaded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Import {
    /// To load it, pass this ID in the `backups` of `POST /restores`.
    pub id: String,
    /// Its databases, each with the name that it gets.
    pub databases: Vec<ImportedDatabase>,
}

/// A database of an uploaded dump.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportedDatabase {
    /// Its name in the dump, if that states one.
    pub source: Option<String>,
    /// Its new name.
    pub target: String,
}
