//! What a restore's switch changes besides its volumes. If a deployment waits for the restore, its releases switch in
//! the same transaction, so no release ever starts on the other's data.

use std::collections::BTreeSet;

use host_proto::id::VolumeId;
use hosting_model::hosting::{
    DataStage, Deployment, DeploymentFailure, DeploymentState, ProjectSnapshot, Replica, VolumePlacement,
};
use hosting_model::service::StorageKind;
use hosting_store::ProjectWrite;
use hosting_store::trash::Deletion;
use scheduler::Presence;
use scheduler::data_steps::stopped_by_switch;
use scheduler::restore::{OtherVolumes, SwitchRefusal, VolumeSwitch, retired, switch};
use serde_json::json;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::failure::RestoreFailure;
use super::steps::Transition;
use crate::replacement::{Disposal, Progress, replace, services};
use crate::volumes::records::{BackupRecord, RestoreState};

/// The writes that end a deployment's data steps and roll it back.
pub(crate) fn abandon(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    reason: &str,
) -> Vec<ProjectWrite> {
    let is_cut_off = |replica: &&Replica| {
        snapshot.service_of(replica).is_some_and(|service| deployment.data.isolates(&service.name))
    };
    let mut writes: Vec<_> = replace(snapshot.replicas.iter().filter(is_cut_off)).collect();
    writes.push(ProjectWrite::Data(deployment.id, Box::new(deployment.data.at(DataStage::Done))));
    if deployment.state == DeploymentState::Running {
        writes.push(ProjectWrite::Deployment(
            deployment.id,
            DeploymentState::RollingBack,
            Some(DeploymentFailure::of_project(reason)),
        ));
    }
    writes
}

/// Retires the anonymous volumes whose data a deployment reloads under another name.
fn retire_reloaded(snapshot: &ProjectSnapshot, deployment: &Deployment) -> Vec<VolumePlacement> {
    let moved = deployment.data.reloads.iter().filter(|reload| reload.from != reload.into);
    let left: BTreeSet<_> = moved.map(|reload| reload.from.as_str()).collect();
    let mut volumes = Vec::new();
    for volume in snapshot.volumes.iter().filter(|volume| !volume.pending_deletion) {
        let Some(name) = volume.spec.name.as_live() else { continue };
        if StorageKind::of(name) == StorageKind::Anonymous && left.contains(name) {
            volumes.push(retired(snapshot, volume));
        }
    }
    volumes
}

impl Transition<'_> {
    /// Whether the filled volumes can be switched to.
    pub(super) fn readiness_to_switch(&self) -> Progress<RestoreFailure> {
        let has_other_deployment = self.snapshot.deployment.is_some() && self.deployment().is_none();
        // A deployment cannot end while its services wait for lost data.
        if has_other_deployment && !super::brings_back_lost_data(self.snapshot, &self.restore.items) {
            return Progress::Pending;
        }
        // A replica is stopped if its host is online and abandoned if not, so that must be known.
        let involved = self.snapshot.hosts();
        if self
            .hosts
            .iter()
            .any(|view| view.presence == Presence::Awaited && involved.contains(&view.host.id))
        {
            return Progress::Pending;
        }
        if let Some(evacuation) = &self.restore.evacuation
            && let Some(view) = self.hosts.iter().find(|view| view.host.id == evacuation.host)
            && view.presence == Presence::Online
        {
            return Progress::Failed(RestoreFailure::HostReturned { host: view.host.name.clone() });
        }
        Progress::Verified
    }

    /// Empty if the project has already switched.
    pub(super) fn switch_on_all_hosts(&self) -> Result<VolumeSwitch, SwitchRefusal> {
        let mut plan = VolumeSwitch::default();
        let staged = self.new_volumes();
        if self.restore.undoes.is_some() && !self.is_in_use() {
            return super::undo::switch_back(self.snapshot, &self.hosts, &staged);
        }
        if !staged.iter().any(|volume| volume.spec.name.is_restoring()) {
            return Ok(plan);
        }
        for target in &self.hosts {
            let local: Vec<_> =
                staged.iter().filter(|volume| volume.host_id == target.host.id).cloned().collect();
            if !local.is_empty() {
                let others = OtherVolumes::from_flag(self.restore.empty_volumes);
                plan.merge(switch(self.snapshot, &self.hosts, target, &local, others)?);
            }
        }
        // No earlier, because a migration would take the dead host's last report for a running database.
        if let Some(evacuation) = &self.restore.evacuation {
            scheduler::evacuation::leave(self.snapshot, &evacuation.host, &evacuation.services, &mut plan);
        }
        if let Some(deployment) = self.deployment() {
            plan.volumes.extend(retire_reloaded(self.snapshot, deployment));
        }
        Ok(plan)
    }

    pub(super) fn record_switch(&mut self, plan: &VolumeSwitch, previous: Vec<VolumePlacement>) {
        self.enter(RestoreState::Starting);
        self.restore.previous = previous;
        let restarted = services(self.snapshot, &plan.services);
        self.restore.baselines = self.context.services.baselines(self.snapshot, &restarted, clock::now());
        // Earlier data may well lack a page.
        self.restore.baselines.values_mut().for_each(|baseline| baseline.status = None);
        self.restore.is_swapping = self.restore.has_directories();
        if let Some(deployment) = self.deployment() {
            self.edit.writes.extend(replace(stopped_by_switch(self.snapshot, deployment)));
            let data = deployment.data.at(DataStage::Loading);
            self.edit.writes.push(ProjectWrite::Data(deployment.id, Box::new(data)));
        }
        let object = format!("project/{}", self.restore.project);
        let after = json!({ "restore": self.restore.id, "services": plan.services });
        let entry = AuditEntry::system(clock::now(), "restore.switch", object);
        self.edit.entry = Some(entry.with(None, Some(after)));
    }

    pub(super) fn record_opening(&mut self) {
        if self.restore.is_swapping {
            self.finish_swap();
        }
        self.enter(RestoreState::Starting);
        self.restore.is_loaded = true;
        let deletion = Deletion::new(&self.restore.created_by, "lost with its machine");
        for lost in self.restore.previous.iter().filter(|volume| volume.state.lost) {
            self.edit.delete(&lost.id, Disposal::Trash, &deletion);
        }
        if let Some(deployment) = self.deployment() {
            self.switch_releases(deployment);
        }
    }

    /// Makes the new data's releases current, so that a rollback cannot start the old ones on it.
    fn switch_releases(&mut self, deployment: &Deployment) {
        let data = deployment.data.at(DataStage::Switched);
        for item in &deployment.items {
            if data.undoes.is_some() || data.reloads(&item.service_name) {
                self.edit.writes.push(ProjectWrite::SetCurrent(item.service_id.clone(), item.to.clone()));
            }
        }
        self.edit.writes.push(ProjectWrite::Data(deployment.id, Box::new(data)));
    }

    /// The volumes with the data that the restore has replaced.
    pub(super) fn old_volumes(&self) -> Vec<VolumeId> {
        let reloads = self.deployment().map_or(&[][..], |deployment| &deployment.data.reloads);
        let mut old = Vec::new();
        // A lost volume has gone to the trash when the new data was opened.
        for volume in self.restore.previous.iter().filter(|volume| !volume.state.lost) {
            let name = &volume.spec.name.base;
            if self.restore.restores(name) || reloads.iter().any(|reload| reload.from == *name) {
                old.push(volume.id.clone());
            }
        }
        // A directory's previous files are in the volume that it was swapped with.
        let directories = self.restore.items.iter().filter(|item| item.is_directory());
        old.extend(directories.map(|item| item.volume_id.clone()));
        old
    }

    pub(super) async fn reason_to_set_aside(&self, deployment: &Deployment) -> Result<String, StoreError> {
        let Some(undone) = deployment.data.undoes else {
            return Ok(format!("from before the major upgrade in deployment {}", deployment.id.0));
        };
        let mut since = clock::now();
        for item in &self.restore.items {
            if let Some(backup) = self.context.store.record::<BackupRecord>(&item.backup).await? {
                since = since.min(backup.started_at());
            }
        }
        let from = clock::rfc3339(since);
        let to = clock::rfc3339(clock::now());
        Ok(format!("writes from {from:.19}Z to {to:.19}Z, set aside by the undo of deployment {}", undone.0))
    }
}
