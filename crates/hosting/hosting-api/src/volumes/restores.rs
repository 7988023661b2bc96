//! Restores and their progress.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Body of `POST /restores`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewRestore {
    /// Backup IDs, one per volume. The services switch to all of the new volumes at once.
    pub backups: Vec<String>,
    /// Restore all the data of this project, to `at` or to its latest point. The server chooses the backups, and
    /// refuses if `backups` names others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all_of: Option<String>,
    /// The host to restore on. Default: the volume's host if it is online, else any eligible host.
    pub host: Option<String>,
    /// The project to restore into. Default: the one that was backed up.
    pub project: Option<String>,
    /// What `project` is: `production` or `staging`. Required if it is another project, and nobody has stated its kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<states::SettableProjectKind>)]
    pub kind: Option<String>,
    /// When a service moves, start it with empty copies of the volumes that are not restored.
    pub empty_volumes: bool,
    /// Overrides the command that loads a dump.
    pub restore_command: Option<String>,
    /// Restore the volumes of `backups` to this time, RFC 3339, from whichever of their continuous backups covers it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Require only the space of the backups themselves, and not what their data occupied.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignore_space: bool,
    /// Check the request and return the plan, and change nothing.
    pub dry_run: bool,
}

/// Response of `POST /restores`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StartedRestore {
    /// The restore.
    #[serde(flatten)]
    pub restore: Restore,
    /// The login of its project, if that is locked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<crate::services::kinds::ProjectLock>,
}

/// Response of `GET /restores`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreList {
    /// Newest first.
    pub items: Vec<Restore>,
}

/// A restore into new volumes, and the switch to them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Restore {
    /// Restore ID.
    pub id: String,
    /// The project.
    pub project: String,
    /// The backups' IDs; none for an undo.
    pub backups: Vec<String>,
    /// The volumes' names, in the same order.
    pub volumes: Vec<String>,
    /// The services that restart.
    pub services: Vec<String>,
    /// The host of the new volumes.
    pub host: String,
    /// `planned` (dry run), `copying`, `starting`, `loading` (a dump), `succeeded` or `failed`.
    #[schema(value_type = states::RestoreState)]
    pub state: String,
    /// How much of its backups has been read, while it reads them.
    #[serde(default)]
    pub progress: Option<RestoreProgress>,
    /// The host that it waits for, because that may have switched before the server's database lost history.
    #[serde(default)]
    pub awaited_host: Option<String>,
    /// Whether someone has cancelled it. It then ends as `failed`.
    #[serde(default)]
    pub cancelled: bool,
    /// The restore that it undoes.
    #[serde(default)]
    pub undoes: Option<String>,
    /// Whether it has ended with other data in use, and has not been undone.
    #[serde(default)]
    pub undoable: bool,
    /// Why it failed.
    #[schema(required)]
    pub error: Option<String>,
    /// Who started it.
    pub created_by: String,
    /// When it started, RFC 3339.
    pub created_at: String,
    /// When it ended, RFC 3339.
    #[schema(required)]
    pub finished_at: Option<String>,
}

/// How far a restore has read its backups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreProgress {
    /// What the hosts have read.
    pub done_bytes: u64,
    /// The size of the backups. A dump counts with its compressed size.
    pub total_bytes: u64,
    /// For how long the target has not answered, if that is more than a few seconds.
    #[schema(required)]
    pub stalled_seconds: Option<u64>,
}
