//! A volume on a host: what its project declares, and what has happened to it there.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{DataSetId, HostId, ProjectId, ReleaseId, ReplicaId, VolumeId};
use model::RunningTime;
use serde::{Deserialize, Serialize};

use crate::service::{StorageKind, VolumeSpec};

/// A project's volume on one host. Unused volumes remain until an operator removes them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredPlacement", into = "StoredPlacement")]
pub struct VolumePlacement {
    pub id: VolumeId,
    pub project_id: ProjectId,
    pub host_id: HostId,
    pub spec: VolumeSpec,
    pub state: PlacementState,
    /// Whether an operator requested deletion of the volume and its data.
    pub pending_deletion: bool,
    pub created_at: RunningTime,
}

/// What only a volume on a host has, and no declaration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementState {
    /// The services whose data is in this copy, each with its subpath (empty for the
    /// whole volume).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub claims: BTreeSet<(String, String)>,
    /// Where each service last wrote to this named volume. It outlives the service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<String, BTreeSet<String>>,
    /// A restore has yet to load a dump, so containers on this volume get no network.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
    /// The job container that loads a dump into this volume, beside its service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loader: Option<ReplicaId>,
    /// The release of the loader that ran on this volume and then stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loaded_release: Option<ReleaseId>,
    /// Its data was lost with the machine, so its services wait for a restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// A move copies from or to this volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<Moving>,
    /// How often a person has agreed to start empty after the volume was lost.
    #[serde(default, skip_serializing_if = "crate::service::is_default")]
    pub incarnation: u32,
    /// The data set that the host has proved, or that a restore or a move puts there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_set: Option<DataSetId>,
    /// The data sets that restores have put into its relative bind mounts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub restored_directories: BTreeMap<String, DataSetId>,
    /// The data directory that a database's image sets for itself, by the image's repository.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub data_directories: BTreeMap<String, String>,
}

/// What a move holds. The scheduler leaves these services alone until it ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moving {
    pub services: BTreeSet<String>,
    /// When the move stopped them.
    #[serde(rename = "stopped_at_ms")]
    pub stopped_at: Option<RunningTime>,
    /// Those that were already down then, so that the move does not explain their outage.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub down: BTreeSet<String>,
}

impl VolumePlacement {
    pub fn storage(&self) -> StorageKind {
        StorageKind::of(&self.spec.name.base)
    }

    /// The data set that the volume holds, or begins once a container writes to it.
    pub fn data_set(&self) -> DataSetId {
        match &self.state.data_set {
            Some(recorded) => recorded.clone(),
            None => DataSetId::begun_in(&self.id, self.state.incarnation),
        }
    }

    /// Gives up the volume's data set, which lets its host start containers without that data.
    #[must_use]
    pub fn with_new_data_set(mut self) -> Self {
        self.state.incarnation += 1;
        self.state.data_set = None;
        self.state.restored_directories.clear();
        self
    }
}

impl PlacementState {
    /// Takes over what is known about the files of a volume that this one replaces.
    pub fn inherit(&mut self, replaced: &Self) {
        self.targets.clone_from(&replaced.targets);
        self.restored_directories.clone_from(&replaced.restored_directories);
        self.data_directories.clone_from(&replaced.data_directories);
    }
}

/// A placement's declaration and state, which are stored as one document.
#[derive(Debug, Serialize, Deserialize)]
pub struct VolumeDocument {
    #[serde(flatten)]
    pub spec: VolumeSpec,
    #[serde(flatten)]
    pub state: PlacementState,
}

#[derive(Serialize, Deserialize)]
struct StoredPlacement {
    id: VolumeId,
    project_id: ProjectId,
    host_id: HostId,
    spec: VolumeDocument,
    pending_deletion: bool,
    created_at: RunningTime,
}

impl From<StoredPlacement> for VolumePlacement {
    fn from(stored: StoredPlacement) -> Self {
        let StoredPlacement { id, project_id, host_id, spec, pending_deletion, created_at } = stored;
        let VolumeDocument { spec, state } = spec;
        Self { id, project_id, host_id, spec, state, pending_deletion, created_at }
    }
}

impl From<VolumePlacement> for StoredPlacement {
    fn from(placement: VolumePlacement) -> Self {
        let VolumePlacement { id, project_id, host_id, spec, state, pending_deletion, created_at } =
            placement;
        Self { id, project_id, host_id, spec: VolumeDocument { spec, state }, pending_deletion, created_at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placement_keeps_its_released_stored_form() {
        let released = concat!(
            r#"{"id":"vol_1","project_id":"prj_1","host_id":"hst_1","spec":{"name":"replaced:data","#,
            r#""engine_name":["named","pg"],"claims":[["db",""]],"lost":true,"#,
            r#""moving":{"services":["db"],"stopped_at_ms":5},"incarnation":2,"data_set":"dat_1"},"#,
            r#""pending_deletion":false,"created_at":7}"#
        );
        let placement: VolumePlacement = serde_json::from_str(released).unwrap();
        assert!(placement.spec.name.is_replaced() && placement.state.lost);
        assert_eq!(serde_json::to_string(&placement).unwrap(), released);
    }
}
