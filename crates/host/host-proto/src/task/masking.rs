//! The check of masked data. One job samples the private values in a copy's databases, the masking job runs, and a
//! second job searches the databases for the sample. The sample stays in the agent's memory, and results name only columns.

use serde::{Deserialize, Serialize};

use crate::id::{ReplicaId, TaskId};
use crate::secret::Secret;

/// The feature of an agent that runs [`super::JobKind::CheckMask`].
pub const FEATURE: &str = "mask_checks";

/// One half of the check. A search fails if it finds private values, and is lost if the agent lacks the sample.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct MaskCheck {
    pub databases: Vec<DumpSource>,
    /// `TABLE.COLUMN` patterns that are neither sampled nor searched. `*` stands for any text.
    #[serde(default)]
    pub public_columns: Vec<String>,
    /// The job whose sample to search for. Without it, this job takes the sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample: Option<TaskId>,
}

/// A running database, and how to read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DumpSource {
    pub service: String,
    pub replica_id: ReplicaId,
    /// A shell command that writes a dump to standard output.
    pub command: Secret,
    pub format: DumpFormat,
}

/// The format of a dump.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DumpFormat {
    /// The plain format of `pg_dump` and `pg_dumpall`.
    Postgres,
    /// That of `mysqldump` and `mariadb-dump`.
    Mysql,
    /// An archive of `mongodump`.
    Mongodb,
    /// A format from a newer version. The job fails.
    #[serde(other)]
    Unknown,
}
