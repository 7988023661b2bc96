//! A deployment moves a project's services to new releases. It either completes or rolls back with a reason.

use host_proto::id::{ProjectId, ReleaseId, ServiceId};
use model::time::UnixMillis;
use serde::{Deserialize, Serialize};

/// Deployment ID, unique across projects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeploymentId(pub i64);

/// One transition of a project's services to new releases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    pub id: DeploymentId,
    pub project_id: ProjectId,
    pub state: DeploymentState,
    /// Reason for the rollback.
    pub reason: Option<String>,
    /// The release change of each service.
    pub items: Vec<DeploymentItem>,
    pub created_by: String,
    pub message: String,
    pub created_at: UnixMillis,
    pub finished_at: Option<UnixMillis>,
}

/// One service's release change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentItem {
    pub service_id: ServiceId,
    /// Stored because the service may be deleted later.
    pub service_name: String,
    /// Previous release; `None` for a new service.
    pub from: Option<ReleaseId>,
    /// Target release; `None` if the service is being removed.
    pub to: Option<ReleaseId>,
    pub outcome: ItemOutcome,
    /// The stages of its canary, if it has one.
    pub canary: Vec<crate::service::canary::Stage>,
}

stored_states! {
    /// State of a deployment.
    pub enum DeploymentState {
        Running = "running",
        /// The deployment failed or was cancelled, and services are being reverted.
        RollingBack = "rolling back",
        /// Every service runs its new release.
        Done = "done",
        /// The services run their previous releases.
        RolledBack = "rolled back",
        /// Replaced by a later deployment.
        Superseded = "superseded",
    }
}

impl DeploymentState {
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Done | Self::RolledBack | Self::Superseded)
    }
}

/// One service's outcome in a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ItemOutcome {
    /// Queued or in progress.
    Waiting,
    /// It runs the new release.
    Done,
    /// Failed, with the reason.
    Failed(String),
}
