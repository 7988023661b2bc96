//! Which data set the server expects in a volume, and whether its host has it. Hosts enforce the expectation in
//! `reconcile::data_sets`. Plans, conditions and recoveries all read the evidence here.

use host_proto::desired::is_sha256;
use host_proto::inventory::{DataSetState, Inventory};
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_model::service::bind;
use model::RunningTime;

use super::VolumeHost;
use crate::host_view::find_view;
use crate::restore::anonymous_owner;
use crate::{HostView, Presence};

/// The latest backup of a data set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LatestBackup {
    pub id: String,
    /// The time that restoring it returns to.
    pub restores_to: RunningTime,
}

/// Whether removing the Docker volume would lose data, so that its host must prove its data set.
pub(crate) fn needs_proof(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let name = &volume.spec.name.base;
    if !volume.spec.is_local() || !volume.storage().can_be_lost() {
        return false;
    }
    // Images also declare volumes for logs and settings, which must not hold up the restore of a database.
    anonymous_owner(name).is_none_or(|service| super::data_volumes(snapshot, service).contains(name))
}

/// Whether the host must have a volume's data set before it starts a container on it.
pub(crate) fn is_expected(volume: &VolumePlacement) -> bool {
    let is_being_filled = volume.spec.name.is_restoring() || volume.state.isolated;
    volume.state.data_set.is_some() && !is_being_filled
}

/// A report about the volume's previous data set says nothing about this one.
fn reported(inventory: &Inventory, volume: &VolumePlacement) -> Option<DataSetState> {
    let report = inventory.data_sets.iter().find(|report| report.volume_id == volume.id)?;
    (report.data_set == volume.data_set()).then_some(report.state)
}

/// What a host has in the place of a volume's data. Without a report, as from an older agent, the name decides.
pub fn state(inventory: Option<&Inventory>, volume: &VolumePlacement, engine_name: &str) -> DataSetState {
    let Some(inventory) = inventory else { return DataSetState::Unknown };
    if let Some(state) = reported(inventory, volume) {
        return state;
    }
    if inventory.volumes.contains(engine_name) {
        return DataSetState::Present;
    }
    // Hosts do not list anonymous volumes.
    let is_anonymous = anonymous_owner(&volume.spec.name.base).is_some() || is_sha256(engine_name);
    if inventory.truncated || is_anonymous {
        return DataSetState::Unknown;
    }
    DataSetState::Missing
}

/// Whether a host itself says that a data set is gone. A list of names may only be behind.
pub fn is_reported_missing(view: &VolumeHost, volume: &VolumePlacement) -> bool {
    view.inventory.as_ref().and_then(|inventory| reported(inventory, volume)) == Some(DataSetState::Missing)
}

/// A working host from which the volume of a project's relative bind mounts has been removed.
pub fn host_without_bind_volume<'a>(
    snapshot: &ProjectSnapshot,
    hosts: &'a [VolumeHost],
) -> Option<&'a VolumeHost> {
    let mut expected =
        super::copies_of(snapshot, bind::DATA_VOLUME).filter(|copy| is_expected(copy) && !copy.state.lost);
    expected.find_map(|copy| {
        let view = hosts.iter().find(|view| view.host.id == copy.host_id)?;
        let is_working = view.presence == Presence::Online && !view.host.adopting;
        (is_working && is_reported_missing(view, copy)).then_some(view)
    })
}

/// The volumes whose hosts have proved their data sets for the first time, with those recorded.
pub fn newly_proven(snapshot: &ProjectSnapshot, hosts: &[HostView]) -> Vec<VolumePlacement> {
    let mut proven = Vec::new();
    for volume in &snapshot.volumes {
        if volume.state.data_set.is_some() || volume.pending_deletion {
            continue;
        }
        // A held host may have a newer record of the project.
        let Some(view) = find_view(hosts, &volume.host_id).filter(|view| !view.host.adopting) else {
            continue;
        };
        let Some(inventory) = &view.inventory else { continue };
        if reported(inventory, volume) == Some(DataSetState::Present) {
            let mut recorded = volume.clone();
            recorded.state.data_set = Some(volume.data_set());
            proven.push(recorded);
        }
    }
    proven
}
