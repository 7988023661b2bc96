//! Tasks: builds, job runs, backups and restores, which a host runs once.

use host_proto::id::{HostId, ReleaseId, ReplicaId, TaskId};
use host_proto::task::{Outcome, Status};
use model::RunningTime;
use serde::{Deserialize, Serialize};

use super::Replica;
use crate::states::TaskState;

/// A request that one host runs once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    pub id: TaskId,
    pub kind: TaskKind,
    /// The project's name. A build can precede its project.
    pub project: String,
    pub service: String,
    /// The job's name (empty for an ad hoc command), the volume's name, or the fingerprint of a build.
    pub name: String,
    /// The host that runs it, once scheduled.
    pub host_id: Option<HostId>,
    pub details: TaskDetails,
    /// An operator asked to cancel it.
    pub cancelling: bool,
    pub created_by: String,
    pub created_at: RunningTime,
    /// When it was dispatched to its host; `None` while queued.
    pub started_at: Option<RunningTime>,
    pub finished_at: Option<RunningTime>,
    pub outcome: Option<Outcome>,
    /// The length of its stored log, in bytes.
    pub log_size: u64,
}

/// A task's immutable parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskDetails {
    /// How long it may run.
    pub timeout_ms: u64,
    /// Overrides the service's command for a job.
    pub command: Option<Vec<String>>,
    /// The release that a pre-deploy job runs for. Other jobs use the current one.
    pub release_id: Option<ReleaseId>,
    /// The image name that a build pushes, without a tag.
    pub repository: Option<String>,
    /// The engine name of the volume whose containers a backup stops.
    pub stops_volume: Option<String>,
    /// The replica whose indexes it checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_id: Option<ReplicaId>,
}

states! {
    pub enum TaskKind {
        /// An image build.
        Build = "build",
        /// A job before a release.
        PreDeploy = "pre_deploy",
        /// A scheduled job.
        Cron = "cron",
        /// A job on demand.
        OneOff = "one_off",
        /// A volume backup.
        Backup = "backup",
        /// A volume restore.
        Restore = "restore",
        /// A look at a database's schema, before a deployment or after its failure, or at its indexes.
        Schema = "schema",
    }
}

impl TaskKind {
    /// The kinds that run a service's container.
    pub const JOBS: [Self; 3] = [Self::PreDeploy, Self::Cron, Self::OneOff];
}

impl Task {
    /// A queued task.
    pub fn new(
        id: TaskId,
        kind: TaskKind,
        [project, service, name]: [&str; 3],
        created_by: &str,
        now: RunningTime,
    ) -> Self {
        Self {
            id,
            kind,
            project: project.to_owned(),
            service: service.to_owned(),
            name: name.to_owned(),
            host_id: None,
            details: TaskDetails::default(),
            cancelling: false,
            created_by: created_by.to_owned(),
            created_at: now,
            started_at: None,
            finished_at: None,
            outcome: None,
            log_size: 0,
        }
    }

    /// `queued`, `running`, or the status that it ended with.
    pub fn state(&self) -> &'static str {
        match (&self.outcome, self.started_at) {
            (Some(outcome), _) => match outcome.status {
                Status::Succeeded => TaskState::Succeeded,
                Status::Failed => TaskState::Failed,
                Status::Cancelled => TaskState::Cancelled,
                Status::TimedOut => TaskState::TimedOut,
                Status::Lost => TaskState::Lost,
                Status::Skipped => TaskState::Skipped,
            },
            (None, Some(_)) => TaskState::Running,
            (None, None) => TaskState::Queued,
        }
        .as_str()
    }

    /// Whether it has ended successfully.
    pub fn has_succeeded(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome.status == Status::Succeeded)
    }

    /// The image that a build pushed, by digest.
    pub fn image(&self) -> Option<String> {
        let digest = self.outcome.as_ref().filter(|_| self.has_succeeded())?.digest.as_ref()?;
        Some(format!("{}@{digest}", self.details.repository.as_ref()?))
    }
}

/// The container of a job run. The host creates it like a replica, but it has no DNS name or port, and only the job's
/// request starts it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobContainer {
    pub task_id: TaskId,
    /// Overrides the service's command.
    pub command: Option<Vec<String>>,
    /// Its host, release and addresses. The phase is `Preparing` until the run has ended, then `Removing`.
    pub replica: Replica,
}
