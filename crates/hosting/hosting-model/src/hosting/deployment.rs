//! A deployment moves a project's services to new releases. It either completes or rolls back with a reason. A completed
//! one is watched for a while, and can still fail.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{ProjectId, ReleaseId, ServiceId};
use model::time::RunningTime;
use serde::{Deserialize, Serialize};

use super::{DataSteps, DeploymentFailure};

/// How long the new releases of a done deployment are watched for failures.
pub const WATCH_PERIOD: Duration = Duration::from_mins(5);

/// Deployment ID, unique across projects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeploymentId(pub i64);

/// One transition of a project's services to new releases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    pub id: DeploymentId,
    pub project_id: ProjectId,
    pub state: DeploymentState,
    #[serde(default)]
    pub stage: DeploymentStage,
    pub failure: Option<DeploymentFailure>,
    /// Whether an operator asked for the rollback.
    #[serde(default)]
    pub aborted: bool,
    /// The release change of each service.
    pub items: Vec<DeploymentItem>,
    pub created_by: String,
    pub message: String,
    pub created_at: RunningTime,
    pub finished_at: Option<RunningTime>,
    #[serde(default)]
    pub watch: Watch,
    #[serde(default)]
    pub data: DataSteps,
}

impl Deployment {
    /// Whether its target releases became the current ones.
    pub const fn took_effect(&self) -> bool {
        matches!(self.state, DeploymentState::Done | DeploymentState::Failed)
    }

    /// The item that has failed, with the cause, while it is not yet decided whether the deployment rolls back.
    pub fn undecided_failure(&self) -> Option<(&DeploymentItem, &str)> {
        if self.stage != DeploymentStage::Examining {
            return None;
        }
        self.items.iter().find_map(|item| match &item.outcome {
            ItemOutcome::Failed(cause) => Some((item, cause.as_str())),
            ItemOutcome::Waiting | ItemOutcome::Done => None,
        })
    }

    pub fn item(&self, service: &ServiceId) -> Option<&DeploymentItem> {
        self.items.iter().find(|item| item.service_id == *service)
    }

    /// The item that removes the service which `item` renames.
    pub fn replaced_item(&self, item: &DeploymentItem) -> Option<&DeploymentItem> {
        self.item(item.replaces.as_ref()?)
    }

    /// The other service of a rename, in either direction.
    pub fn counterpart(&self, service: &ServiceId) -> Option<&ServiceId> {
        for item in &self.items {
            let Some(replaced) = &item.replaces else { continue };
            if item.service_id == *service {
                return Some(replaced);
            }
            if replaced == service {
                return Some(&item.service_id);
            }
        }
        None
    }

    /// The end of the watch period, if the deployment is done and still watched.
    pub fn watched_until(&self, now: RunningTime) -> Option<RunningTime> {
        self.watch.until.filter(|until| self.state == DeploymentState::Done && now < *until)
    }
}

/// The state of watching a deployment's ready replicas for failures.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Watch {
    /// Set once the deployment is done. A failed one is watched without a time limit, because it can recover.
    pub until: Option<RunningTime>,
    /// Until when each service's failures are blamed on a host, a backup or a dependency.
    pub excused: BTreeMap<ServiceId, RunningTime>,
    /// How the project's domains and services answered before the deployment changed what serves them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub baselines: super::traffic::Baselines,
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
    /// The removed service that this new one renames.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<ServiceId>,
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
        /// A new release failed after the deployment was done, and was not rolled back.
        Failed = "failed",
    }

    /// Which part of the scheduler decides about a deployment. Users see only its state.
    #[derive(Default)]
    pub enum DeploymentStage {
        /// Its services wait for its data steps.
        Data = "data",
        /// Its services are updated, each after the pre-deploy jobs that it waits for.
        #[default]
        Updating = "updating",
        /// It has taken effect, and is judged for as long as its watch lasts.
        Watching = "watching",
        /// A service has failed, and its data is looked at before anything is rolled back.
        Examining = "examining",
        RollingBack = "rolling back",
        Ended = "ended",
    }
}

impl DeploymentState {
    /// The stage in which a deployment enters this state.
    pub const fn first_stage(self, data: &DataSteps) -> DeploymentStage {
        match self {
            Self::Running if data.is_pending() => DeploymentStage::Data,
            Self::Running => DeploymentStage::Updating,
            Self::Done | Self::Failed => DeploymentStage::Watching,
            Self::RollingBack => DeploymentStage::RollingBack,
            Self::RolledBack | Self::Superseded => DeploymentStage::Ended,
        }
    }

    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Done | Self::RolledBack | Self::Superseded | Self::Failed)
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
