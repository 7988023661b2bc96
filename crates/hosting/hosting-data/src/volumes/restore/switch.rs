//! Switches services to a restore's volumes and back. If a deployment waits for the restore, its releases switch in the
//! same transaction, so no release ever starts on the other's data.

use std::collections::BTreeSet;

use host_proto::id::VolumeId;
use hosting_model::hosting::{
    DataStage, Deployment, DeploymentState, Phase, ProjectSnapshot, Replica, VolumePlacement,
};
use hosting_model::service::bind;
use hosting_store::ProjectWrite;
use hosting_store::trash::Deletion;
use scheduler::Presence;
use scheduler::data_steps::{is_isolated, stopped_by_switch};
use scheduler::restore::{RESTORING, VolumeSwitch, is_anonymous, retired, switch, users};
use scheduler::storage::directories::is_for_directory;
use serde_json::json;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::steps::{Next, Transition};
use crate::volumes::records::{BackupRecord, RestoreRecord, RestoreState};

/// Has the scheduler replace replicas, which is how they enter and leave isolation.
pub(crate) fn replace<'a>(
    replicas: impl IntoIterator<Item = &'a Replica>,
) -> impl Iterator<Item = ProjectWrite> {
    let replicas = replicas.into_iter().filter(|it| it.phase != Phase::Removing);
    replicas.map(|it| ProjectWrite::Phase(it.id.clone(), Phase::Removing))
}

/// The writes that end a deployment's data steps and roll it back.
pub(crate) fn abandon(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    reason: &str,
) -> Vec<ProjectWrite> {
    let is_cut_off =
        |it: &&Replica| snapshot.service_of(it).is_some_and(|it| deployment.data.isolates(&it.name));
    let mut writes: Vec<_> = replace(snapshot.replicas.iter().filter(is_cut_off)).collect();
    writes.push(ProjectWrite::Data(deployment.id, Box::new(deployment.data.at(DataStage::Done))));
    if deployment.state == DeploymentState::Running {
        writes.push(ProjectWrite::Deployment(
            deployment.id,
            DeploymentState::RollingBack,
            Some(reason.to_owned()),
        ));
    }
    writes
}

impl<'a> Transition<'a> {
    /// The restore's new volumes.
    pub(super) fn volumes(&self) -> Vec<VolumePlacement> {
        let is_new = |it: &&VolumePlacement| self.restore.items.iter().any(|item| item.volume_id == it.id);
        self.snapshot.volumes.iter().filter(|it| !it.pending_deletion).filter(is_new).cloned().collect()
    }

    fn deployment(&self) -> Option<&'a Deployment> {
        self.snapshot.deployment.as_ref().filter(|it| Some(it.id.0) == self.restore.deployment)
    }

    pub(super) async fn switch_over(&mut self) -> Result<Next, StoreError> {
        let (snapshot, staged, deployment) = (self.snapshot, self.volumes(), self.deployment());
        if staged.iter().all(|it| !it.spec.name.starts_with(RESTORING)) {
            return Ok(Next::Enter(RestoreState::Starting));
        }
        let hosts = super::all_hosts(self.context, snapshot).await?;
        let is_busy = snapshot.deployment.is_some() && deployment.is_none();
        let involved = snapshot.hosts();
        if is_busy
            || hosts.iter().any(|it| it.presence == Presence::Awaited && involved.contains(&it.host.id))
        {
            return Ok(Next::Wait);
        }
        let mut plan = VolumeSwitch::default();
        for target in hosts.iter().filter(|view| staged.iter().any(|it| it.host_id == view.host.id)) {
            let local: Vec<_> = staged.iter().filter(|it| it.host_id == target.host.id).cloned().collect();
            match switch(snapshot, &hosts, target, &local, self.restore.empty_volumes) {
                Ok(part) => plan.merge(part),
                Err(reason) => return Ok(Next::Fail(reason)),
            }
        }
        let (mut new, mut old): (Vec<_>, Vec<_>) =
            plan.volumes.into_iter().partition(|it| staged.iter().any(|own| own.id == it.id));
        let moved = deployment.iter().flat_map(|it| &it.data.reloads).filter(|it| it.from != it.into);
        let left: BTreeSet<_> = moved.map(|it| &it.from).filter(|it| is_anonymous(it)).collect();
        let left = snapshot.volumes.iter().filter(|it| !it.pending_deletion && left.contains(&it.spec.name));
        old.extend(left.map(|it| retired(snapshot, it)));
        old.extend(plan.claimed);
        let previous = snapshot.volumes.iter().filter(|it| old.iter().any(|retired| retired.id == it.id));
        self.restore.previous = previous.cloned().collect();
        self.restore.is_swapping = self.has_directories();
        let is_incomplete = self.has_dumps() || self.restore.is_swapping;
        new.iter_mut().for_each(|it| it.spec.isolated = is_incomplete);

        self.writes.extend(old.into_iter().chain(new).map(ProjectWrite::PutVolume));
        self.writes.extend(replace(snapshot.replicas.iter().filter(|it| plan.remove.contains(&it.id))));
        self.writes.extend(plan.forget.into_iter().map(ProjectWrite::DeleteReplica));
        if let Some(deployment) = deployment {
            self.writes.extend(replace(stopped_by_switch(snapshot, deployment)));
            self.writes
                .push(ProjectWrite::Data(deployment.id, Box::new(deployment.data.at(DataStage::Loading))));
        }
        let entry =
            AuditEntry::system(clock::now(), "restore.switch", format!("project/{}", self.restore.project));
        self.entry =
            Some(entry.with(None, Some(json!({ "restore": self.restore.id, "services": plan.services }))));
        match is_incomplete {
            true => Ok(Next::Enter(RestoreState::Starting)),
            false => self.open(Vec::new()).await,
        }
    }

    /// Lets clients reach the new data. From here on it is never switched back.
    pub(super) async fn open(&mut self, isolated: Vec<VolumePlacement>) -> Result<Next, StoreError> {
        let snapshot = self.snapshot;
        self.restore.is_loaded = true;
        for mut volume in isolated {
            self.writes.extend(replace(users(snapshot, &volume).filter(|it| is_isolated(snapshot, it))));
            volume.spec.isolated = false;
            self.writes.push(ProjectWrite::PutVolume(volume));
        }
        for lost in self.restore.previous.iter().filter(|it| it.spec.lost) {
            let deletion = Deletion::new(&self.restore.created_by, "lost with its machine");
            self.writes.push(ProjectWrite::TrashVolume(lost.id.clone(), deletion));
        }
        let Some(deployment) = self.deployment() else { return Ok(Next::Enter(RestoreState::Starting)) };
        let data = deployment.data.at(DataStage::Switched);
        let switched =
            deployment.items.iter().filter(|it| data.undoes.is_some() || data.reloads(&it.service_name));
        self.writes.extend(switched.map(|it| ProjectWrite::SetCurrent(it.service_id.clone(), it.to.clone())));
        self.writes.push(ProjectWrite::Data(deployment.id, Box::new(data)));
        let deletion = Deletion::new(&deployment.created_by, self.reason_to_set_aside(deployment).await?);
        let is_set_aside = |it: &&VolumePlacement| {
            let RestoreRecord { previous, items, .. } = &self.restore;
            // The volume of relative bind mounts may only have had its claims changed.
            let stays =
                it.spec.name == bind::DATA_VOLUME && items.iter().all(|item| item.volume != it.spec.name);
            (previous.iter().any(|own| own.id == it.id) && !stays)
                || (is_for_directory(it) && items.iter().any(|item| item.volume_id == it.id))
        };
        let previous = snapshot.volumes.iter().filter(is_set_aside);
        self.writes.extend(previous.map(|it| ProjectWrite::TrashVolume(it.id.clone(), deletion.clone())));
        Ok(Next::Enter(RestoreState::Succeeded))
    }

    /// Moves the data that a restore to a time has replaced to the trash.
    pub(super) fn trash_replayed(&mut self) {
        let RestoreRecord { id, items, previous, created_by, .. } = &self.restore;
        if items.iter().any(|it| it.replay.is_none()) {
            return;
        }
        let deletion = Deletion::new(created_by, format!("replaced by restore {id}"));
        for item in items {
            // A directory's previous files are in the volume that it was swapped with.
            let swapped = bind::is_directory(&item.volume).then_some(&item.volume_id);
            let replaced =
                previous.iter().filter(|it| it.spec.name == item.volume && !it.spec.lost).map(|it| &it.id);
            let exists =
                |id: &&VolumeId| self.snapshot.volumes.iter().any(|it| it.id == **id && !it.pending_deletion);
            self.writes.extend(
                replaced
                    .chain(swapped)
                    .filter(exists)
                    .map(|it| ProjectWrite::TrashVolume(it.clone(), deletion.clone())),
            );
        }
    }

    async fn reason_to_set_aside(&self, deployment: &Deployment) -> Result<String, StoreError> {
        let Some(undone) = deployment.data.undoes else {
            return Ok(format!("from before the major upgrade in deployment {}", deployment.id.0));
        };
        let mut since = clock::now();
        for item in &self.restore.items {
            let backup = self.context.store.record::<BackupRecord>(&item.backup).await?;
            since = backup.map_or(since, |it| since.min(it.started_at()));
        }
        let [from, to] = [since, clock::now()].map(clock::rfc3339);
        Ok(format!("writes from {from:.19}Z to {to:.19}Z, set aside by the undo of deployment {}", undone.0))
    }

    /// Returns the services from the isolated volumes to their previous ones.
    pub(super) fn put_back(&mut self, isolated: &[VolumePlacement]) {
        let (snapshot, restore) = (self.snapshot, &self.restore);
        let deletion =
            Deletion::new(&restore.created_by, format!("incomplete, because restore {} failed", restore.id));
        for volume in isolated {
            self.writes.extend(replace(users(snapshot, volume)));
            self.writes.push(ProjectWrite::PutVolume(retired(snapshot, volume)));
            // After a swap with an unknown result, the volume may have the previous files.
            if !self.is_outdated && !is_for_directory(volume) {
                self.writes.push(ProjectWrite::TrashVolume(volume.id.clone(), deletion.clone()));
            }
        }
        let exists = |old: &&VolumePlacement| {
            snapshot.volumes.iter().any(|it| it.id == old.id && !it.pending_deletion)
        };
        self.writes.extend(restore.previous.iter().filter(exists).cloned().map(ProjectWrite::PutVolume));
    }
}
