//! Backups of whole projects, and the points in time that a project can return to.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::volumes::Backup;

/// Body of `POST /project-backups`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewProjectBackup {
    /// The project.
    pub project: String,
    /// The target's name. Default: that of each volume's policy.
    pub target: Option<String>,
}

/// One backup of each of a project's volumes: the databases first, and then the files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectBackup {
    /// Its ID.
    pub id: String,
    /// The project.
    pub project: String,
    /// In the order in which they are taken.
    pub volumes: Vec<ProjectBackupVolume>,
    /// Whether every backup is at its target, or has an error.
    pub finished: bool,
}

/// One volume of a project's backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectBackupVolume {
    /// The volume's name.
    pub volume: String,
    /// Its backup, once that has started.
    #[schema(required)]
    pub backup: Option<Backup>,
    /// Why it has no backup at its target.
    #[schema(required)]
    pub error: Option<String>,
}

/// Response of `GET /restore-points`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectPointList {
    /// By project, and then newest first.
    pub items: Vec<ProjectPoint>,
}

/// A state of a whole project, in which no files are older than a database.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectPoint {
    /// The project.
    pub project: String,
    /// The time to give to `POST /restores`, RFC 3339.
    pub at: String,
    /// What each volume returns to.
    pub volumes: Vec<ProjectPointVolume>,
    /// The volumes that have no backup for this point, and keep their data.
    pub without_backup: Vec<String>,
}

/// One volume of a point.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectPointVolume {
    /// The volume's name.
    pub volume: String,
    /// The backup's ID.
    pub backup: String,
    /// The time that the volume returns to, RFC 3339.
    pub restores_to: String,
    /// Whether it comes from a continuous backup, which also has the times around it.
    pub continuous: bool,
}
