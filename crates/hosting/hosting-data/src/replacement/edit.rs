//! The changes that one step of a replacement makes to a project. Pure.

use host_proto::id::{ReplicaId, VolumeId};
use hosting_model::hosting::{Phase, ProjectSnapshot, Replica, VolumePlacement};
use hosting_store::trash::Deletion;
use hosting_store::{Consent, ProjectWrite};
use scheduler::data_steps::is_isolated;
use scheduler::restore::{VolumeSwitch, retired, users};
use store::AuditEntry;

use super::machine::Disposal;

/// The only volumes that a replacement may affect.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    pub(crate) new: Vec<VolumeId>,
    /// The volumes that the switch changes, as they were before it.
    pub(crate) previous: Vec<VolumePlacement>,
    /// Those that hold replaced data, and can go at the end.
    pub(crate) old: Vec<VolumeId>,
}

/// Has the scheduler replace replicas, which is how they enter and leave isolation.
pub(crate) fn replace<'a>(
    replicas: impl IntoIterator<Item = &'a Replica>,
) -> impl Iterator<Item = ProjectWrite> {
    let replicas = replicas.into_iter().filter(|replica| replica.phase != Phase::Removing);
    replicas.map(|replica| ProjectWrite::Phase(replica.id.clone(), Phase::Removing))
}

pub(crate) struct Edit {
    /// The project, with the changes to its volumes so far.
    pub(crate) snapshot: ProjectSnapshot,
    pub(crate) writes: Vec<ProjectWrite>,
    pub(crate) entry: Option<AuditEntry>,
    /// These come last, so that the trash has each volume as the step leaves it.
    deletions: Vec<ProjectWrite>,
    consent: Consent,
}

impl Edit {
    pub(crate) fn new(snapshot: ProjectSnapshot) -> Self {
        Self { snapshot, writes: Vec::new(), entry: None, deletions: Vec::new(), consent: Consent::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.deletions.is_empty()
    }

    /// The writes, with a confirmation of their effects on `volumes`.
    pub(super) fn take_writes(&mut self, volumes: &Volumes) -> Vec<ProjectWrite> {
        let previous = volumes.previous.iter().map(|volume| &volume.id);
        let own = volumes.new.iter().chain(&volumes.old).chain(previous);
        let mut writes = std::mem::take(&mut self.writes);
        writes.append(&mut self.deletions);
        std::mem::take(&mut self.consent).detach(own.clone()).delete(own).confirm(writes)
    }

    /// A volume, unless it is being deleted.
    pub(crate) fn volume(&self, id: &VolumeId) -> Option<&VolumePlacement> {
        self.snapshot.volumes.iter().find(|volume| volume.id == *id && !volume.pending_deletion)
    }

    fn existing(&self, ids: &[VolumeId]) -> Vec<VolumePlacement> {
        ids.iter().filter_map(|id| self.volume(id)).cloned().collect()
    }

    pub(crate) fn put(&mut self, volume: VolumePlacement) {
        self.snapshot.volumes.retain(|other| other.id != volume.id);
        self.snapshot.volumes.push(volume.clone());
        self.writes.push(ProjectWrite::PutVolume(volume));
    }

    /// Drops the record of a replica whose host cannot confirm its removal.
    pub(crate) fn forget(&mut self, replica: &ReplicaId) {
        self.snapshot.replicas.retain(|other| other.id != *replica);
        self.consent = std::mem::take(&mut self.consent).forget([replica]);
        self.writes.push(ProjectWrite::DeleteReplica(replica.clone()));
    }

    /// Drops the record that marks a directory as lost.
    pub(crate) fn drop_placeholder(&mut self, placeholder: &VolumeId) {
        self.consent = std::mem::take(&mut self.consent).detach([placeholder]);
        self.writes.push(ProjectWrite::AbandonVolume(placeholder.clone()));
    }

    /// Makes the new volumes the project's. Returns the other volumes of the plan as they were.
    pub(super) fn switch(
        &mut self,
        plan: &VolumeSwitch,
        new_ids: &[VolumeId],
        is_isolated: bool,
    ) -> Vec<VolumePlacement> {
        let changed = plan.volumes.iter().chain(&plan.claimed).cloned();
        let (new, old): (Vec<_>, Vec<_>) = changed.partition(|volume| new_ids.contains(&volume.id));
        let mut previous = self.snapshot.volumes.clone();
        previous.retain(|volume| old.iter().any(|changed| changed.id == volume.id));
        for volume in old {
            self.put(volume);
        }
        for mut volume in new {
            volume.state.isolated = is_isolated;
            self.put(volume);
        }
        let stopped = self.snapshot.replicas.iter().filter(|replica| plan.remove.contains(&replica.id));
        self.writes.extend(replace(stopped));
        for replica in &plan.forget {
            self.forget(replica);
        }
        previous
    }

    /// Lets clients reach the new volumes.
    pub(super) fn open(&mut self, volumes: &Volumes) {
        let mut isolated = self.existing(&volumes.new);
        isolated.retain(|volume| volume.state.isolated);
        for volume in &isolated {
            let cut_off =
                users(&self.snapshot, volume).filter(|replica| is_isolated(&self.snapshot, replica));
            self.writes.extend(replace(cut_off));
        }
        for mut volume in isolated {
            volume.state.isolated = false;
            self.put(volume);
        }
    }

    /// Gives the new volumes up, and puts the previous ones back.
    pub(super) fn revert(&mut self, volumes: &Volumes, disposal: Disposal, deletion: &Deletion) {
        for volume in self.existing(&volumes.new) {
            if volume.state.isolated {
                self.writes.extend(replace(users(&self.snapshot, &volume)));
            }
            if volume.spec.name.is_replaced() {
                // A swap or a later restore may have left a directory's or a service's own data in it.
                self.put(retired(&self.snapshot, &volume));
                continue;
            }
            if disposal != Disposal::Purge {
                self.put(retired(&self.snapshot, &volume));
            }
            self.delete(&volume.id, disposal, deletion);
        }
        for volume in &volumes.previous {
            let Some(current) = self.volume(&volume.id) else { continue };
            if self.has_successor(volume) {
                continue;
            }
            let mut previous = volume.clone();
            // Its host's machine may have been replaced meanwhile, and only the mark gets its data restored.
            previous.state.lost |= current.state.lost;
            self.put(previous);
        }
    }

    /// Whether another volume is live in this one's place.
    fn has_successor(&self, volume: &VolumePlacement) -> bool {
        let mut others = self.snapshot.volumes.iter().filter(|other| other.id != volume.id);
        others.any(|other| {
            other.host_id == volume.host_id && other.spec.name == volume.spec.name && !other.pending_deletion
        })
    }

    /// Disposes of the old volumes, apart from those that are in use again.
    pub(super) fn dispose_of_old(&mut self, volumes: &Volumes, disposal: Disposal, deletion: &Deletion) {
        for volume in self.existing(&volumes.old) {
            if volume.spec.name.is_replaced() {
                self.delete(&volume.id, disposal, deletion);
            }
        }
    }

    pub(crate) fn delete(&mut self, id: &VolumeId, disposal: Disposal, deletion: &Deletion) {
        let deletion = match disposal {
            Disposal::Keep => return,
            Disposal::Trash => deletion.clone(),
            Disposal::Purge => deletion.clone().purged(),
        };
        self.deletions.push(ProjectWrite::TrashVolume(id.clone(), deletion));
    }
}
