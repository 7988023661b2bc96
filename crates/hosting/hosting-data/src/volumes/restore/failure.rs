//! Why a restore that has begun cannot finish.

use scheduler::restore::SwitchRefusal;

use crate::replacement::Interruption;

#[derive(Debug, thiserror::Error)]
pub(super) enum RestoreFailure {
    #[error("the project was removed")]
    ProjectRemoved,
    #[error("its deployment has ended")]
    DeploymentEnded,
    #[error("host {host} was removed")]
    HostRemoved { host: String },
    #[error("host {host} went offline")]
    HostOffline { host: String },
    #[error("host {host} is back with newer data, so its services stay there; it is still cordoned")]
    HostReturned { host: String },
    #[error("a later restore replaced it")]
    Superseded,
    #[error("the server has lost its progress; its volumes are kept as replaced ones")]
    ProgressLost,
    #[error("{0}")]
    Interrupted(Interruption),
    /// The error of the task that fills volumes or swaps files.
    #[error("{0}")]
    Task(String),
    /// The error of a task whose result is unknown.
    #[error("{0}")]
    TaskLost(String),
    #[error("the backup's target has not answered for two minutes; see muster backups targets list")]
    TargetStalled,
    #[error("host {host} refuses to create its new volume: {reason}")]
    VolumeRefused { host: String, reason: String },
    #[error("the dump did not load: {0}")]
    Load(String),
    #[error("{0}")]
    Switch(SwitchRefusal),
    #[error("the backup's service no longer mounts volume {volume}")]
    NoLoader { volume: String },
    #[error("no service writes to {directory}")]
    NoWriter { directory: String },
    #[error("{service} no longer mounts volume {volume}")]
    Unmounted { service: String, volume: String },
    #[error("{service} does not start on its new volume: {report}")]
    DoesNotStart { service: String, report: String },
    #[error("{service} is not ready on its new volume after 15 minutes; see muster logs")]
    NotReady { service: String },
    #[error("its site does not answer on the restored data: {0}")]
    Unanswered(String),
}

impl From<Interruption> for RestoreFailure {
    fn from(interruption: Interruption) -> Self {
        match interruption {
            Interruption::HistoryLost => Self::ProgressLost,
            other => Self::Interrupted(other),
        }
    }
}

impl RestoreFailure {
    pub(super) const fn is_interruption(&self) -> bool {
        matches!(self, Self::HostRemoved { .. } | Self::HostOffline { .. } | Self::TaskLost(_))
    }
}
