//! Why a copy does not pass. The record stores these as text.

use host_proto::id::TaskId;
use scheduler::copy::FailingService;
use server_base::http::problem::ApiError;
use thiserror::Error;

/// A `cause` is the stored error of a backup, restore, deployment or task.
#[derive(Debug, Error)]
pub(super) enum Failure {
    #[error("it did not finish within 12 hours")]
    TimedOut,
    #[error("{}", .0.detail())]
    Refused(ApiError),
    #[error("cannot back up volume {volume}: {cause}")]
    Backup { volume: String, cause: String },
    #[error(
        "volume {volume} has no backup, and {reason}; take one with muster backups create {project}/{volume}"
    )]
    NoBackup { project: String, volume: String, reason: NoFreshBackup },
    #[error("the restore failed: {cause}")]
    Restore { cause: String },
    #[error("the current release does not start in the copy: {cause}")]
    CurrentRelease { cause: String },
    #[error("{cause}")]
    Deployment { cause: String },
    #[error("a host of the copy went offline")]
    HostOffline,
    #[error("{0}")]
    Service(FailingService),
    #[error("the check failed: {cause}")]
    Check { cause: String },
    /// Its output can quote production's data, so it is not repeated here.
    #[error("the masking job {job} failed; see muster jobs logs {task}")]
    Masking { job: String, task: TaskId },
    #[error("the check of the masked data failed: {cause}")]
    MaskCheck { cause: String },
    #[error("the data was not sampled before its masking job")]
    NotSampled,
}

#[derive(Debug, Error)]
pub(super) enum Cancellation {
    #[error("its deployment was aborted or superseded")]
    DeploymentEnded,
    #[error("the server's database was restored")]
    HistoryLost,
    #[error("its copy was removed")]
    CopyRemoved,
    #[error("it was interrupted: {0}")]
    Interrupted(Failure),
    #[error("{by} cancelled it")]
    Requested { by: String },
}

#[derive(Debug, Error)]
pub(super) enum NoFreshBackup {
    #[error("its service is down")]
    ServiceDown,
    #[error("{}", .0.detail())]
    Refused(ApiError),
}
