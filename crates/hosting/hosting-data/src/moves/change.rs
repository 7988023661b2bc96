//! The work of a move: its passes, and the replicas that it creates on the new host and removes from the old one.

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::id::{HostId, VolumeId};
use host_proto::task::JobKind;
use host_proto::task::sync::SyncPass;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::tasks::new_id;
use hosting_model::hosting::{
    HostMode, Moving, Phase, ProjectSnapshot, Replica, Task, TaskKind, VolumePlacement,
};
use hosting_store::ProjectWrite;
use model::RunningTime;
use scheduler::HostView;
use scheduler::desired::engine_volume_name;
use scheduler::moves::{is_copied, promoted, staged};
use serde_json::json;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::reasons::WaitingFor;
use super::records::{MoveRecord, MoveState, Pass, Slot};
use crate::Context;
use crate::replacement::{self, Edit};
use crate::volumes::launch;

/// The page size of most databases.
const MIN_BLOCK_BYTES: u64 = 8 << 10;
/// Blocks grow with the data beyond this number, which bounds the memory for checksums on the hosts.
const MAX_BLOCKS: u64 = 1 << 20;
/// How long the old host may take to remove the containers, beyond their grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// One step of a move.
pub(super) struct Change<'a> {
    pub(super) context: &'a Context,
    pub(super) hosts: Vec<HostView>,
    pub(super) record: MoveRecord,
    pub(super) edit: Edit,
    pub(super) now: RunningTime,
    /// What keeps the services from stopping, after a verified pass.
    pub(super) awaited: Option<WaitingFor>,
}

impl<'a> Change<'a> {
    pub(super) fn new(
        context: &'a Context,
        snapshot: ProjectSnapshot,
        hosts: Vec<HostView>,
        record: MoveRecord,
    ) -> Self {
        Self { context, hosts, record, edit: Edit::new(snapshot), now: clock::now(), awaited: None }
    }

    pub(super) fn host(&self, id: &HostId) -> Option<&HostView> {
        self.hosts.iter().find(|view| view.host.id == *id)
    }

    /// The originals that the project still has.
    pub(super) fn originals(&self) -> Vec<VolumePlacement> {
        self.record
            .leg
            .volumes
            .iter()
            .filter_map(|(original, _)| self.edit.volume(&original.id))
            .cloned()
            .collect()
    }

    /// The copies that the project still has.
    pub(super) fn copies(&self) -> Vec<VolumePlacement> {
        self.record.leg.volumes.iter().filter_map(|(_, copy)| self.edit.volume(copy)).cloned().collect()
    }

    pub(super) fn has_all_originals(&self) -> bool {
        self.originals().len() == self.record.leg.volumes.len()
    }

    pub(super) fn has_all_copies(&self) -> bool {
        self.copies().len() == self.record.leg.volumes.len()
    }

    /// The names in the engine of those volumes whose data is copied.
    pub(super) fn engine_names(&self, volumes: &[VolumePlacement]) -> Vec<String> {
        volumes
            .iter()
            .filter(|volume| is_copied(volume))
            .map(|volume| engine_volume_name(&self.edit.snapshot, volume))
            .collect()
    }

    pub(super) fn is_member(&self, replica: &Replica) -> bool {
        self.edit
            .snapshot
            .service_of(replica)
            .is_some_and(|service| self.record.services.contains(&service.name))
    }

    /// The replicas of the moving services on the old host.
    pub(super) fn old_replicas(&self) -> Vec<Replica> {
        let local =
            self.edit.snapshot.replicas.iter().filter(|replica| replica.host_id == self.record.leg.from.id);
        local.filter(|replica| self.is_member(replica)).cloned().collect()
    }

    /// The replicas that the move has created on the new host, where a service may also have others.
    pub(super) fn new_replicas(&self) -> Vec<Replica> {
        let leg = &self.record.leg;
        let Some(slots) = &leg.slots else { return Vec::new() };
        let has_slot = |replica: &&Replica| {
            slots.iter().any(|slot| slot.service_id == replica.service_id && slot.number == replica.number)
        };
        let local = self
            .edit
            .snapshot
            .replicas
            .iter()
            .filter(|replica| replica.host_id == leg.to.id && replica.is_active());
        local.filter(has_slot).cloned().collect()
    }

    pub(super) fn set_phase(&mut self, replicas: &[Replica], phase: Phase) {
        self.edit
            .writes
            .extend(replicas.iter().map(|replica| ProjectWrite::Phase(replica.id.clone(), phase)));
    }

    /// Replaces the mark on every volume that has one.
    pub(super) fn mark(&mut self, moving: Option<&Moving>) {
        let marked = self
            .edit
            .snapshot
            .volumes
            .iter()
            .filter(|volume| volume.state.moving.is_some() && !volume.pending_deletion);
        for mut volume in marked.cloned().collect::<Vec<_>>() {
            volume.state.moving = moving.cloned();
            self.edit.put(volume);
        }
    }

    fn moving(&self) -> Moving {
        Moving {
            services: self.record.services.clone(),
            stopped_at: self.record.leg.stopped_at,
            down: self.record.leg.down.clone(),
        }
    }

    pub(super) fn audit(&mut self, action: &'static str) {
        let MoveRecord { id, project, service, leg, state, error, .. } = &self.record;
        // Later lines of an error are a container's output.
        let reason = error.as_deref().and_then(|error| error.lines().next());
        let after = json!({ "move": id, "from": leg.from.name, "to": leg.to.name, "state": state.as_str(), "reason": reason });
        let entry = AuditEntry::system(self.now, action, format!("service/{project}/{service}"));
        self.edit.entry = Some(entry.with(None, Some(after)));
    }

    /// Creates the new volumes, and starts the first pass.
    pub(super) fn begin(&mut self, originals: Vec<VolumePlacement>) -> Result<(), StoreError> {
        self.mark(None);
        for mut original in originals {
            original.state.moving = Some(self.moving());
            let id = VolumeId::generate(unsigned_millis(self.now), random()?);
            self.edit.put(staged(
                &self.edit.snapshot,
                &original,
                id.clone(),
                &self.record.leg.to.id,
                self.now,
            ));
            self.edit.put(original.clone());
            self.record.leg.volumes.push((original, id));
        }
        self.record.state = MoveState::Copying;
        self.start_pass(None)
    }

    pub(super) fn start_pass(&mut self, stop_timeout: Option<Duration>) -> Result<(), StoreError> {
        let record = &self.record;
        let leg = &self.record.leg;
        let number = leg.pass.as_ref().map_or(1, |pass| pass.number + 1);
        let pass =
            Pass { number, sender: new_id()?, receiver: new_id()?, started_at: self.now, sent_bytes: 0 };
        let block_bytes = (record.size_bytes / MAX_BLOCKS).clamp(MIN_BLOCK_BYTES, 1 << 20) as u32;
        let request = |volumes: &[VolumePlacement]| SyncPass {
            copy_id: format!("{}/{}", record.id, leg.to.id),
            number,
            stream_id: pass.sender.to_string(),
            volumes: self.engine_names(volumes),
            block_bytes,
            stop_timeout_ms: stop_timeout.map(|timeout| timeout.as_millis() as u64),
        };
        let originals = self.originals();
        let copies = self.copies();
        let mut writes = Vec::new();
        for (id, kind, host, work) in [
            (&pass.sender, TaskKind::Backup, &leg.from.id, JobKind::SyncSend(request(&originals))),
            (&pass.receiver, TaskKind::Restore, &leg.to.id, JobKind::SyncReceive(request(&copies))),
        ] {
            let names = [record.project.as_str(), &record.service, &record.id];
            let task = Task::new(id.clone(), kind, names, &record.created_by, self.now);
            writes.extend(
                launch(self.context, task, host, work).map_err(|_| StoreError::Corrupt("task request"))?,
            );
        }
        self.context.moves.relays.open(pass.sender.as_str(), leg.from.id.clone(), leg.to.id.clone());
        self.edit.writes.extend(writes.into_iter().map(ProjectWrite::Task));
        self.record.leg.pass = Some(pass);
        Ok(())
    }

    /// Adds a replica for each slot. It bypasses placement, which a cordoned or draining old host would fail.
    async fn add_replicas(
        &self,
        snapshot: &ProjectSnapshot,
        host: &HostId,
        phase: impl Fn(&Slot) -> Phase,
    ) -> Result<Vec<ProjectWrite>, StoreError> {
        let add = |slot: &Slot| scheduler::Change::Add {
            service_id: slot.service_id.clone(),
            release_id: slot.release_id.clone(),
            number: slot.number,
            host_id: host.clone(),
            phase: phase(slot),
        };
        let changes = self.record.leg.slots.iter().flatten().map(add).collect();
        self.context.services.allocate(snapshot, None, &self.hosts, changes, self.now).await
    }

    /// Has the new host pull the images and create the containers, which it does not start.
    pub(super) async fn prepare(&mut self) -> Result<(), StoreError> {
        let mut slots = Vec::new();
        for replica in self.old_replicas().into_iter().filter(Replica::is_active) {
            slots.push(Slot {
                service_id: replica.service_id,
                release_id: replica.release_id,
                number: replica.number,
            });
        }
        self.record.leg.slots = Some(slots);
        let originals = self.originals();
        let copies = self.copies();
        // The replicas are allocated as if the switch had happened, but the volumes change only at the switch.
        let mut after = self.edit.snapshot.clone();
        after.volumes.retain(|volume| volume.state.moving.is_none());
        after.volumes.extend(copies.iter().zip(&originals).map(|(copy, original)| promoted(copy, original)));
        let mut writes = self.add_replicas(&after, &self.record.leg.to.id, |_| Phase::Preparing).await?;
        writes.retain(
            |write| !matches!(write, ProjectWrite::PutVolume(volume) if volume.state.moving.is_some()),
        );
        self.edit.writes.extend(writes);
        Ok(())
    }

    /// Removes the old containers, and starts the last pass. Docker could restart a container that is only stopped.
    pub(super) fn stop(&mut self) -> Result<(), StoreError> {
        let replicas = self.old_replicas();
        let snapshot = &self.edit.snapshot;
        let is_paused =
            self.host(&self.record.leg.from.id).is_some_and(|view| view.host.mode == HostMode::Maintenance);
        let mut stopped = BTreeSet::new();
        let mut working = BTreeSet::new();
        for replica in &replicas {
            let Some(service) = snapshot.service_of(replica) else { continue };
            stopped.insert(service.name.clone());
            if is_paused || snapshot.is_working(replica) {
                working.insert(service.name.clone());
            }
        }
        self.record.leg.down = stopped.difference(&working).cloned().collect();
        if self.record.return_reason.is_none() {
            let services = replacement::services(snapshot, &working);
            self.record.baselines = self.context.services.baselines(snapshot, &services, self.now);
            self.record.awaited = working;
        }
        let releases = replicas.iter().filter_map(|replica| snapshot.release_of(replica));
        let grace = Duration::from_millis(releases.map(|release| release.spec.container.stop.grace_ms).sum());
        self.set_phase(&replicas, Phase::Removing);
        self.record.leg.stopped_at = Some(self.now);
        self.mark(Some(&self.moving()));
        self.record.state = MoveState::Finishing;
        self.start_pass(Some(grace + STOP_TIMEOUT))
    }

    pub(super) async fn restart_on_old_host(&mut self) -> Result<(), StoreError> {
        // A completed one-shot service must not run again.
        let phase = |slot: &Slot| match self.edit.snapshot.releases.get(&slot.release_id) {
            Some(release) if release.spec.one_shot => Phase::Serving,
            _ => Phase::Preparing,
        };
        let writes = self.add_replicas(&self.edit.snapshot, &self.record.leg.from.id, phase).await?;
        self.edit.writes.extend(writes);
        Ok(())
    }
}
