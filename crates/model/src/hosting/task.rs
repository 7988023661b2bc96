//! Tasks: builds, job runs, backups and restores, which a host carries out once.

use crate::states::TaskState;
use host_proto::id::{HostId, ReleaseId, TaskId};
use host_proto::task::{Outcome, Status};
use serde::{Deserialize, Serialize};

use super::Replica;
use crate::UnixMillis;

/// One build or run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// Its identifier.
    pub id: TaskId,
    /// What it is.
    pub kind: TaskKind,
    /// The project's name. A build can precede its project.
    pub project: String,
    /// The service's name.
    pub service: String,
    /// The job's name (empty for an ad hoc command), the volume's name, or the fingerprint of a build.
    pub name: String,
    /// Where it runs, once that is decided.
    pub host_id: Option<HostId>,
    /// What never changes about it.
    pub details: TaskDetails,
    /// An operator asked to cancel it.
    pub cancelling: bool,
    /// Who started it.
    pub created_by: String,
    /// When it was created.
    pub created_at: UnixMillis,
    /// When it was handed to its host. Until then it is queued.
    pub started_at: Option<UnixMillis>,
    /// When it ended.
    pub finished_at: Option<UnixMillis>,
    /// How it ended.
    pub outcome: Option<Outcome>,
    /// The length of its stored log, in bytes.
    pub log_size: u64,
}

/// What never changes about a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskDetails {
    /// How long it may run.
    pub timeout_ms: u64,
    /// A job's command, instead of the service's.
    pub command: Option<Vec<String>>,
    /// The release that a pre-deploy job runs for. Other jobs use the current one.
    pub release_id: Option<ReleaseId>,
    /// The image name that a build pushes, without a tag.
    pub repository: Option<String>,
}

states! {
    /// What a task is.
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
    }
}

impl TaskKind {
    /// The kinds that run a service's container.
    pub const JOBS: [Self; 3] = [Self::PreDeploy, Self::Cron, Self::OneOff];
}

impl Task {
    /// The start of an error, up to where it quotes the log of a job, a build or a backup command.
    pub fn without_output(error: &str) -> &str {
        // Each message, and what separates it from the output.
        const QUOTING: [(&str, &str); 4] = [
            ("pre-deploy job ", "\n"),
            ("docker build failed", ": "),
            ("docker push failed", ": "),
            ("the command exited with ", ": "),
        ];
        let ends = QUOTING.iter().filter_map(|(message, separator)| {
            let start = error.find(message)?;
            Some(start + error[start..].find(separator)?)
        });
        &error[..ends.min().unwrap_or(error.len())]
    }

    /// A queued task.
    pub fn new(
        id: TaskId,
        kind: TaskKind,
        [project, service, name]: [&str; 3],
        by: &str,
        now: UnixMillis,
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
            created_by: by.to_owned(),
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
        self.outcome.as_ref().is_some_and(|it| it.status == Status::Succeeded)
    }

    /// The image that a build pushed, by digest.
    pub fn image(&self) -> Option<String> {
        let digest = self.outcome.as_ref().filter(|_| self.has_succeeded())?.digest.as_ref()?;
        Some(format!("{}@{digest}", self.details.repository.as_ref()?))
    }
}

/// The container of a job run. Its host creates it like a replica, but no name or port leads to it, and only the job's
/// request starts it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobContainer {
    /// Which run.
    pub task_id: TaskId,
    /// Instead of the service's command.
    pub command: Option<Vec<String>>,
    /// Its host, release and addresses. The phase is `Preparing` until the run has ended, then `Removing`.
    pub replica: Replica,
}

#[cfg(test)]
mod tests {
    use super::Task;

    #[test]
    fn an_error_without_output_keeps_only_its_cause() {
        for (cause, output) in [
            ("web: pre-deploy job a failed: it exited with code 1; see muster jobs logs b", "\n  c: d"),
            ("docker push failed", ": denied: a"),
            ("volume data: the command exited with 2", ": access denied; a: b"),
            ("web: it exited with code 1\n  a replica's log", ""),
        ] {
            assert_eq!(Task::without_output(&format!("{cause}{output}")), cause);
        }
    }
}
