//! Why a move waits or fails. The record stores these as text.

use scheduler::moves::TargetRefusal;
use server_base::http::problem::ApiError;
use thiserror::Error;

use crate::replacement::Interruption;

/// Continues "waiting for".
#[derive(Debug, Error)]
pub(super) enum WaitingFor {
    #[error("host {0} to reconnect")]
    Host(String),
    #[error("its hosts to reconnect")]
    BothHosts,
    #[error("{host} to create {service}")]
    Container { host: String, service: String },
    #[error("job {0} to end")]
    Job(host_proto::id::TaskId),
    #[error("the backup of {volume} to end")]
    Backup { volume: String },
    #[error("host {to}, which may have newer data than {from}")]
    NewerData { from: String, to: String },
    #[error(
        "host {to}, which may have newer data than {from}; the database may have lost the switch, see muster approve"
    )]
    LostSwitch { from: String, to: String },
    #[error("the holds after a restore to be answered; see muster approve")]
    Holds,
}

/// A `report` comes from a host, and may end with a container's output.
#[derive(Debug, Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Interrupted(#[from] Interruption),
    #[error("the project was removed")]
    ProjectRemoved,
    #[error("host {0} went offline")]
    HostOffline(String),
    #[error("host {0} disconnected")]
    HostDisconnected(String),
    #[error("one of its volumes was removed")]
    VolumeRemoved,
    #[error("a deployment is rolling back")]
    Rollback,
    #[error("on {host}: {report}")]
    Pass { host: String, report: String },
    #[error("checksum mismatch: the copy on {host} differs from the original")]
    ChecksumMismatch { host: String },
    #[error("on {host}: its networks have no free address")]
    NoAddress { host: String },
    #[error("on {host}: cannot create {service}: {report}")]
    NotCreated { host: String, service: String, report: String },
    #[error("on {host}: volume {volume} appeared during the move; try again")]
    NewVolume { host: String, volume: String },
    #[error("on {host}: {refusal}")]
    TargetRefused { host: String, refusal: Box<TargetRefusal> },
    #[error("{service} did not start on {host}: {report}")]
    NotStarted { host: String, service: String, report: String },
    #[error("on {host}: {evidence}")]
    Unanswered { host: String, evidence: String },
    #[error("{cause}")]
    CannotReturn { cause: Box<Self>, obstacle: ReturnObstacle },
}

/// Why services that have failed on the new host cannot move back.
#[derive(Debug, Error)]
pub(super) enum ReturnObstacle {
    #[error("it was not known to answer on {0} either")]
    NoBetter(String),
    #[error("the server's database has lost changes")]
    HistoryLost,
    #[error("host {0} is offline")]
    HostOffline(String),
    #[error("there is {}", .0.detail())]
    NoSpace(ApiError),
}
