//! The transitions of a move. Each collects changes to the record, the project and the tasks, which are committed together.

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::id::{HostId, ReplicaId, VolumeId};
use host_proto::task::JobKind;
use host_proto::task::sync::SyncPass;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::tasks::new_id;
use hosting_model::hosting::{HostMode, Phase, ProjectSnapshot, Replica, Task, TaskKind, VolumePlacement};
use hosting_model::service::project::Moving;
use hosting_store::trash::Deletion;
use hosting_store::{Consent, ProjectWrite};
use model::RunningTime;
use scheduler::HostView;
use scheduler::desired::engine_volume_name;
use scheduler::moves::{is_copied, promoted, staged};
use scheduler::restore::retired;
use serde_json::json;
use server_base::clock;
use store::{AuditEntry, Expected, StoreError};

use super::reasons::Failure;
use super::records::{Leg, MoveRecord, MoveState, Pass, Slot};
use crate::Context;
use crate::volumes::{launch, notify_changed};

/// The page size of most databases.
const MIN_BLOCK_BYTES: u64 = 8 << 10;
/// Blocks grow with the data beyond this number, which bounds the memory for checksums on the hosts.
const MAX_BLOCKS: u64 = 1 << 20;
/// How long the old host may take to remove the containers, beyond their grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// What happens to a copy that is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disposal {
    /// The original is known to have everything.
    Purge,
    /// The original cannot be checked.
    Trash,
    /// It may have writes that the original lacks.
    Keep,
}

pub(super) struct Change<'a> {
    pub(super) context: &'a Context,
    /// The project, with the changes to its volumes so far.
    pub(super) snapshot: ProjectSnapshot,
    pub(super) hosts: Vec<HostView>,
    pub(super) record: MoveRecord,
    pub(super) entry: Option<AuditEntry>,
    pub(super) now: RunningTime,
    writes: Vec<ProjectWrite>,
    /// The replicas that the move has created and gives up again.
    abandoned: Vec<ReplicaId>,
}

impl<'a> Change<'a> {
    pub(super) fn new(
        context: &'a Context,
        snapshot: ProjectSnapshot,
        hosts: Vec<HostView>,
        record: MoveRecord,
    ) -> Self {
        Self {
            context,
            snapshot,
            hosts,
            record,
            entry: None,
            now: clock::now(),
            writes: Vec::new(),
            abandoned: Vec::new(),
        }
    }

    /// Fails with `StoreError::Changed` if the project has changed since it was read.
    pub(super) async fn commit(self) -> Result<MoveRecord, StoreError> {
        let consent = self.consent();
        let Self { context, snapshot, record, entry, now, writes, .. } = self;
        let project = &snapshot.project;
        let services = &context.services;
        let expected = Expected::OneOf(vec![project.version]);
        let writes = consent.confirm(writes);
        context
            .store
            .put_record_with_steps(record.clone(), project.id.clone(), expected, writes, entry, now)
            .await?;
        services.ingress.project_changed(&project.id);
        services.enqueue_reconcile(project.id.clone());
        snapshot.hosts().into_iter().for_each(|host| services.live.state_changed(host));
        notify_changed(context, &project.name);
        Ok(record)
    }

    /// The plan of a move covers its own volumes and replicas, and no others.
    fn consent(&self) -> Consent {
        let mut volumes = self.record.replaced.clone();
        for (original, copy) in &self.record.leg.volumes {
            volumes.extend([original.id.clone(), copy.clone()]);
        }
        Consent::default().detach(&volumes).delete(&volumes).forget(&self.abandoned)
    }

    pub(super) fn host(&self, id: &HostId) -> Option<&HostView> {
        self.hosts.iter().find(|view| view.host.id == *id)
    }

    pub(super) fn volume(&self, id: &VolumeId) -> Option<&VolumePlacement> {
        self.snapshot.volumes.iter().find(|volume| volume.id == *id && !volume.pending_deletion)
    }

    /// The originals that the project still has.
    pub(super) fn originals(&self) -> Vec<VolumePlacement> {
        self.record
            .leg
            .volumes
            .iter()
            .filter_map(|(original, _)| self.volume(&original.id))
            .cloned()
            .collect()
    }

    /// The copies that the project still has.
    pub(super) fn copies(&self) -> Vec<VolumePlacement> {
        self.record.leg.volumes.iter().filter_map(|(_, copy)| self.volume(copy)).cloned().collect()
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
            .map(|volume| engine_volume_name(&self.snapshot, volume))
            .collect()
    }

    pub(super) fn is_member(&self, replica: &Replica) -> bool {
        self.snapshot.service_of(replica).is_some_and(|service| self.record.services.contains(&service.name))
    }

    /// The replicas of the moving services on the old host.
    pub(super) fn old_replicas(&self) -> Vec<Replica> {
        let local =
            self.snapshot.replicas.iter().filter(|replica| replica.host_id == self.record.leg.from.id);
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
            .snapshot
            .replicas
            .iter()
            .filter(|replica| replica.host_id == leg.to.id && replica.is_active());
        local.filter(has_slot).cloned().collect()
    }

    fn put_volume(&mut self, volume: VolumePlacement) {
        self.snapshot.volumes.retain(|other| other.id != volume.id);
        self.snapshot.volumes.push(volume.clone());
        self.writes.push(ProjectWrite::PutVolume(volume));
    }

    fn set_phase(&mut self, replicas: &[Replica], phase: Phase) {
        self.writes.extend(replicas.iter().map(|replica| ProjectWrite::Phase(replica.id.clone(), phase)));
    }

    /// Replaces the mark on every volume that has one.
    fn mark(&mut self, moving: Option<&Moving>) {
        let marked = self
            .snapshot
            .volumes
            .iter()
            .filter(|volume| volume.spec.moving.is_some() && !volume.pending_deletion);
        for mut volume in marked.cloned().collect::<Vec<_>>() {
            volume.spec.moving = moving.cloned();
            self.put_volume(volume);
        }
    }

    fn moving(&self) -> Moving {
        Moving {
            services: self.record.services.clone(),
            stopped_at: self.record.leg.stopped_at,
            down: self.record.leg.down.clone(),
        }
    }

    fn audit(&mut self, action: &'static str) {
        let MoveRecord { id, project, service, leg, state, error, .. } = &self.record;
        // Later lines of an error are a container's output.
        let reason = error.as_deref().and_then(|error| error.lines().next());
        let after = json!({ "move": id, "from": leg.from.name, "to": leg.to.name, "state": state.as_str(), "reason": reason });
        let entry = AuditEntry::system(self.now, action, format!("service/{project}/{service}"));
        self.entry = Some(entry.with(None, Some(after)));
    }

    /// Creates the new volumes, and starts the first pass.
    pub(super) fn begin(&mut self, originals: Vec<VolumePlacement>) -> Result<(), StoreError> {
        self.mark(None);
        for mut original in originals {
            original.spec.moving = Some(self.moving());
            let id = VolumeId::generate(unsigned_millis(self.now), random()?);
            self.put_volume(staged(&self.snapshot, &original, id.clone(), &self.record.leg.to.id, self.now));
            self.put_volume(original.clone());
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
        self.writes.extend(writes.into_iter().map(ProjectWrite::Task));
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
        self.context.services.allocate(snapshot, &self.hosts, changes, self.now).await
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
        let mut after = self.snapshot.clone();
        after.volumes.retain(|volume| volume.spec.moving.is_none());
        after.volumes.extend(copies.iter().zip(&originals).map(|(copy, original)| promoted(copy, original)));
        let mut writes = self.add_replicas(&after, &self.record.leg.to.id, |_| Phase::Preparing).await?;
        writes.retain(
            |write| !matches!(write, ProjectWrite::PutVolume(volume) if volume.spec.moving.is_some()),
        );
        self.writes.extend(writes);
        Ok(())
    }

    /// Removes the old containers, and starts the last pass. Docker could restart a container that is only stopped.
    pub(super) fn stop(&mut self) -> Result<(), StoreError> {
        let replicas = self.old_replicas();
        let snapshot = &self.snapshot;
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

    /// Makes the copies the project's volumes. The new replicas serve at once, as after a restart, because no other
    /// replica can take their traffic.
    pub(super) fn switch(&mut self) {
        let originals = self.originals();
        let copies = self.copies();
        for (original, copy) in originals.iter().zip(&copies) {
            self.put_volume(retired(&self.snapshot, original));
            self.put_volume(promoted(copy, original));
            self.record.replaced.push(original.id.clone());
        }
        self.set_phase(&self.old_replicas(), Phase::Removing);
        self.set_phase(&self.new_replicas(), Phase::Serving);
        let sent_bytes = self.record.sent_bytes(self.context);
        if let Some(pass) = &mut self.record.leg.pass {
            pass.sent_bytes = sent_bytes;
        }
        self.record.state = MoveState::Starting;
        self.audit("move.switch");
    }

    /// After the switch, moves the services back with everything that they have written.
    pub(super) fn turn_back(&mut self, reason: &Failure) -> Result<(), StoreError> {
        let current = self.copies();
        let leg = &self.record.leg;
        self.record.leg = Leg::new(leg.to.clone(), leg.from.clone());
        self.record.return_reason = Some(reason.to_string());
        self.record.cancellation = None;
        self.audit("move.return");
        self.begin(current)
    }

    /// Gives up the copies, and runs the services on the originals.
    pub(super) async fn abort(&mut self, reason: &Failure, disposal: Disposal) -> Result<(), StoreError> {
        let leg = self.record.leg.clone();
        let copies = self.copies();
        self.writes.extend(leg.cancel_pass().into_iter().map(ProjectWrite::Task));
        self.abandon_new_replicas();
        self.reinstate_originals(disposal);
        let mut place = format!("{} stays on {}", self.record.service, leg.from.name);
        if disposal == Disposal::Keep && !copies.is_empty() {
            place = format!("{place}, and the copy on {} is kept as a replaced volume", leg.to.name);
        }
        match self.record.return_reason.clone() {
            Some(first) => self.fail(&first, &format!("{place}, because it cannot return: {reason}")),
            None => self.fail(&reason.to_string(), &place),
        }
        self.dispose_of(copies, disposal);
        if leg.stopped_at.is_some() && self.has_all_originals() {
            self.restart_on_old_host().await?;
        }
        Ok(())
    }

    /// A removal that the new host cannot confirm would keep the services from starting.
    fn abandon_new_replicas(&mut self) {
        for replica in self.new_replicas() {
            self.snapshot.replicas.retain(|other| other.id != replica.id);
            self.writes.push(ProjectWrite::DeleteReplica(replica.id.clone()));
            self.abandoned.push(replica.id);
        }
    }

    fn reinstate_originals(&mut self, disposal: Disposal) {
        for (original, copy_id) in self.record.leg.volumes.clone() {
            self.record.replaced.retain(|id| *id != original.id);
            if self.volume(&original.id).is_some() {
                self.put_volume(original.clone());
            }
            if disposal == Disposal::Purge {
                continue;
            }
            if let Some(copy) = self.volume(&copy_id) {
                let kept = retired(&self.snapshot, &promoted(copy, &original));
                self.put_volume(kept);
            }
        }
    }

    fn dispose_of(&mut self, copies: Vec<VolumePlacement>, disposal: Disposal) {
        let reason = format!("unfinished move to {}", self.record.leg.to.name);
        let deletion = match disposal {
            Disposal::Keep => return,
            Disposal::Trash => Deletion::new(&self.record.created_by, reason),
            Disposal::Purge => Deletion::new(&self.record.created_by, reason).purged(),
        };
        for copy in copies {
            self.writes.push(ProjectWrite::TrashVolume(copy.id, deletion.clone()));
        }
    }

    async fn restart_on_old_host(&mut self) -> Result<(), StoreError> {
        // A completed one-shot service must not run again.
        let phase = |slot: &Slot| match self.snapshot.releases.get(&slot.release_id) {
            Some(release) if release.spec.one_shot => Phase::Serving,
            _ => Phase::Preparing,
        };
        let writes = self.add_replicas(&self.snapshot, &self.record.leg.from.id, phase).await?;
        self.writes.extend(writes);
        Ok(())
    }

    pub(super) fn succeed(&mut self) {
        self.record.error = None;
        self.finish(MoveState::Succeeded);
    }

    /// `consequence` says where the services are now.
    pub(super) fn fail(&mut self, cause: &str, consequence: &str) {
        // A container's output stays at the end.
        self.record.error = Some(match cause.split_once('\n') {
            Some((cause, output)) => format!("{cause}; {consequence}\n{output}"),
            None => format!("{cause}; {consequence}"),
        });
        self.finish(if self.record.is_cancelled { MoveState::Cancelled } else { MoveState::Failed });
    }

    /// Ends the move and hands its services back to the scheduler.
    fn finish(&mut self, state: MoveState) {
        self.mark(None);
        let deletion = Deletion::new(&self.record.created_by, format!("replaced by move {}", self.record.id));
        for id in &self.record.replaced {
            if self.volume(id).is_some() {
                self.writes.push(ProjectWrite::TrashVolume(id.clone(), deletion.clone()));
            }
        }
        self.record.state = state;
        self.record.finished_at = Some(self.now);
        self.audit("move.end");
    }
}
