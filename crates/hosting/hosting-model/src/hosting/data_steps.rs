//! What a deployment does to data before its services change: it reads the schemas, takes the backups that an undo
//! needs, and replaces volumes, as an undo and a major upgrade do.

use host_proto::id::VolumeId;
use model::RunningTime;
use serde::{Deserialize, Serialize};

use super::{DeploymentId, Migration, SchemaCheck};

/// A deployment's data steps. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataSteps {
    pub stage: DataStage,
    pub backups: Vec<LinkedBackup>,
    pub reloads: Vec<Reload>,
    /// The deployment that this one undoes.
    pub undoes: Option<DeploymentId>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<SchemaCheck>,
    /// What those checks found. A rollback has the migration that it leaves in the data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<Migration>,
    /// The volumes whose files showed no migration when the deployment had succeeded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmigrated_files: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced: Option<ReplacedData>,
}

/// The volumes that a deployment's reloads have replaced. They go to the trash only once it is done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedData {
    pub volumes: Vec<VolumeId>,
    /// What the trash says about them.
    pub reason: String,
}

/// The stages, in order. Until `Switched`, a failure leaves the services on the volumes that they had.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataStage {
    /// Hosts read the schemas, to compare them with after a failure.
    Inspecting,
    /// The reloaded services' containers are created but not started, so a missing image stops nothing.
    Preparing,
    BackingUp,
    /// The upgraded databases run without a network and are dumped again, so the dump has their last write.
    Dumping,
    /// Hosts verify the backups and fill the new volumes.
    Copying,
    /// The target releases run on the new volumes, without a network, and load the dumps.
    Loading,
    /// The new volumes are in use, and the releases that belong to them are current.
    Switched,
    /// Nothing is left to do, and no volume was replaced.
    #[default]
    Done,
}

/// A backup of a volume as it was before the deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkedBackup {
    pub service: String,
    pub volume: String,
    /// Whether the deployment fails without it.
    pub is_required: bool,
    /// Whether it is taken only if that is quick and stops nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_quick: bool,
    /// The backup of the latest attempt.
    pub id: Option<String>,
    pub attempts: u32,
    /// Set once the backup can be restored.
    pub taken_at: Option<RunningTime>,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

impl LinkedBackup {
    /// Whether it has been neither taken nor given up.
    pub const fn is_pending(&self) -> bool {
        self.taken_at.is_none() && self.error.is_none()
    }
}

/// A volume that is replaced by a new one with a backup's data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reload {
    pub service: String,
    /// The volume's name under the current release and under the target release. They differ if an image moves its
    /// `VOLUME`.
    pub from: String,
    pub into: String,
    /// The backup of an undo. An upgrade loads the linked backup of `from`.
    pub backup: Option<String>,
}

impl DataSteps {
    /// Whether the deployment's services still wait for them.
    pub const fn is_pending(&self) -> bool {
        !matches!(self.stage, DataStage::Switched | DataStage::Done)
    }

    /// The first stage that has something to do.
    pub fn first_stage(&self) -> DataStage {
        if self.schemas.iter().any(|check| check.before.is_pending()) {
            return DataStage::Inspecting;
        }
        if !self.reloads.is_empty() {
            return DataStage::Preparing;
        }
        if self.backups.iter().any(LinkedBackup::is_pending) {
            return DataStage::BackingUp;
        }
        DataStage::Done
    }

    /// Whether there is a backup for an undo to return to.
    pub fn has_backup(&self) -> bool {
        self.backups.iter().any(|backup| backup.taken_at.is_some())
    }

    /// Whether a volume of this service is replaced.
    pub fn reloads(&self, service: &str) -> bool {
        self.reloads.iter().any(|reload| reload.service == service)
    }

    /// Whether a service has been cut off from its clients for the last dump of an upgrade.
    pub fn isolates(&self, service: &str) -> bool {
        matches!(self.stage, DataStage::Dumping | DataStage::Copying)
            && self.undoes.is_none()
            && self.reloads(service)
    }

    #[must_use]
    pub fn at(&self, stage: DataStage) -> Self {
        Self { stage, ..self.clone() }
    }
}
