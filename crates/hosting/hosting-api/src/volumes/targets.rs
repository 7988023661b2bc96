//! Backup targets, the backup key, and the server's own backups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /backup-targets`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupTargetList {
    /// `server` first, then by name.
    pub items: Vec<BackupTarget>,
}

/// Where backups are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupTarget {
    /// Target name.
    pub name: String,
    /// `s3://BUCKET/PREFIX`, or a directory on the server.
    pub location: String,
    /// The S3 endpoint, unless it is AWS.
    #[schema(required)]
    pub endpoint: Option<String>,
    /// The S3 region.
    #[schema(required)]
    pub region: Option<String>,
    /// The access key's ID.
    #[schema(required)]
    pub access_key_id: Option<String>,
    /// Whether it gets the server's own backups, and declared backups that name no target.
    #[serde(default)]
    pub offsite: bool,
    /// Whether its bucket keeps deleted objects as versions, so that only a lifecycle rule frees their space.
    #[serde(default)]
    pub keeps_versions: bool,
}

/// Body of `PUT /backup-targets/{name}`. The server writes, reads and deletes a test object before it saves the target.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBackupTarget {
    /// `s3://BUCKET` or `s3://BUCKET/PREFIX`.
    pub location: String,
    /// The URL of an S3-compatible service. Default: AWS.
    pub endpoint: Option<String>,
    /// Default: `us-east-1`.
    pub region: Option<String>,
    /// The access key's ID.
    pub access_key_id: String,
    /// The secret key. It is never returned.
    pub secret_access_key: String,
    /// A CA certificate to trust for the endpoint, in PEM.
    pub ca_pem: Option<String>,
    /// Whether it is the off-site target. Default: it becomes that if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offsite: Option<bool>,
}

/// Response of `POST /backup-key/export`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupKey {
    /// The age public key.
    pub recipient: String,
    /// The age identity that decrypts every backup of this server.
    pub identity: String,
}

/// Body of `POST /backup-key/import`, and response of `POST /backup-key/recovery-file`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyFile {
    /// A recovery file, or an exported backup key.
    pub text: String,
}

/// Response of `GET /server-backup`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerBackup {
    /// The off-site target's name.
    #[schema(required)]
    pub target: Option<String>,
    /// The installation that this server's backups name.
    #[serde(default)]
    pub installation: Option<String>,
    /// The installation that it was restored or recovered from.
    #[serde(default)]
    pub predecessor: Option<String>,
    /// When the latest backup there was taken, RFC 3339. Without a target, that of the one on the server's disk.
    #[schema(required)]
    pub taken_at: Option<String>,
    /// The latest backup on the server's disk, and on each host that has confirmed a copy.
    #[serde(default)]
    pub copies: Vec<ServerBackupCopy>,
    /// Whether a backup has been asked for, and has not ended.
    pub pending: bool,
    /// Why the last attempt failed.
    #[schema(required)]
    pub error: Option<String>,
    /// Whether someone has fetched the recovery file since the target was last set.
    pub recovery_file_saved: bool,
}

/// A backup of the server on a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerBackupCopy {
    /// The host's name, or null for the server's own disk.
    #[schema(required)]
    pub host: Option<String>,
    /// When the backup was taken, RFC 3339.
    pub taken_at: String,
    /// Whether the disk also had room for all images, packages and older backups.
    pub complete: bool,
}

impl std::fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyFile").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for SetBackupTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetBackupTarget").field("location", &self.location).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupKey").field("recipient", &self.recipient).finish_non_exhaustive()
    }
}
