//! /api/v1/tasks: builds, job runs, backups and restores, with their logs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// A build, a job run, a backup, a restore or a look at a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Task {
    /// Task ID.
    pub id: String,
    /// `build`, `pre_deploy`, `cron`, `one_off`, `backup`, `restore` or `schema`.
    #[schema(value_type = states::TaskKind)]
    pub kind: String,
    /// The project's name.
    pub project: String,
    /// The service's name.
    pub service: String,
    /// The name of the job or volume; absent for builds and ad hoc commands.
    #[schema(required)]
    pub name: Option<String>,
    /// The host's name, once one is chosen.
    #[schema(required)]
    pub host: Option<String>,
    /// `queued`, `running`, `succeeded`, `failed`, `cancelled`, `timed_out`, `lost` or `skipped`.
    #[schema(value_type = states::TaskState)]
    pub state: String,
    /// Cancellation was requested, and the host has not confirmed it.
    pub cancelling: bool,
    /// A job's command; absent if it is the service's, and for viewers.
    #[schema(required)]
    pub command: Option<Vec<String>>,
    /// A job's exit code.
    #[schema(required)]
    pub exit_code: Option<i64>,
    /// Why it did not succeed.
    #[schema(required)]
    pub error: Option<String>,
    /// The image that a build pushed, by digest.
    #[schema(required)]
    pub image: Option<String>,
    /// Who started it.
    pub created_by: String,
    /// When it was created (RFC 3339).
    pub created_at: String,
    /// When it was dispatched to its host.
    #[schema(required)]
    pub started_at: Option<String>,
    /// When it ended.
    #[schema(required)]
    pub finished_at: Option<String>,
}

/// A list of tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskList {
    /// The tasks.
    pub items: Vec<Task>,
    /// The `before` value for the next page.
    #[schema(required)]
    pub next: Option<String>,
}

/// A chunk of a task's log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskLog {
    /// The text from the requested offset; at most about 1 MiB.
    pub text: String,
    /// The `offset` value for the next chunk.
    pub next_offset: u64,
    /// The task has ended and this is the end of its log.
    pub complete: bool,
    /// The task.
    pub task: Task,
}

/// Filters of `GET /tasks`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskQuery {
    /// Comma-separated kinds.
    pub kind: Option<String>,
    /// The project's name.
    pub project: Option<String>,
    /// The service's name.
    pub service: Option<String>,
    /// The job's name.
    pub name: Option<String>,
    /// Maximum number of results.
    pub limit: Option<u32>,
}
