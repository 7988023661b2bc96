//! /api/v1/jobs: the jobs that services define, and starting a run. Runs are [`crate::tasks`].

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;
use crate::tasks::Task;

/// A job of a service's current release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Job {
    /// The project's name.
    pub project: String,
    /// The service's name.
    pub service: String,
    /// The job's name.
    pub name: String,
    /// Whether it runs before each release.
    pub pre_deploy: bool,
    /// Its cron expression.
    #[schema(required)]
    pub schedule: Option<String>,
    /// The time zone of the schedule.
    pub timezone: String,
    /// `skip`, `queue`, `replace` or `allow`.
    #[schema(value_type = states::Overlap)]
    pub overlap: String,
    /// `latest` or `none`.
    #[schema(value_type = states::CatchUp)]
    pub catch_up: String,
    /// The next scheduled run (RFC 3339).
    #[schema(required)]
    pub next_run_at: Option<String>,
    /// The latest run.
    #[schema(required)]
    pub last_run: Option<Task>,
    /// Whether it works, the worst first.
    #[serde(default)]
    pub conditions: Vec<api_base::status::Condition>,
}

/// A list of jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobList {
    /// Sorted by project, service and name.
    pub items: Vec<Job>,
}

/// Body of `POST /projects/{project}/services/{service}/runs`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RunJob {
    /// A job that the service defines.
    pub job: Option<String>,
    /// A command to run instead of the job's or the service's.
    pub command: Option<Vec<String>>,
    /// Timeout in seconds. Default: the job's timeout, or one hour.
    pub timeout_seconds: Option<u64>,
}
