//! The transitions of a move. Each collects changes to the record, the project and the tasks, which are committed together.

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::id::{HostId, VolumeId};
use host_proto::task::JobKind;
use host_proto::task::sync::SyncPass;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::tasks::new_id;
use hosting_model::hosting::{HostMode, Phase, ProjectSnapshot, Replica, Task, TaskKind, VolumePlacement};
use hosting_model::service::project::Moving;
use hosting_store::ProjectWrite;
use hosting_store::tasks::TaskWrite;
use hosting_store::trash::Deletion;
use model::RunningTime;
use scheduler::HostView;
use scheduler::desired::engine_volume_name;
use scheduler::moves::{is_copied, promoted, staged};
use scheduler::restore::retired;
use serde_json::json;
use server_base::clock;
use store::{AuditEntry, Expected, StoreError};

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
}

impl<'a> Change<'a> {
    pub(super) fn new(
        context: &'a Context,
        snapshot: ProjectSnapshot,
        hosts: Vec<HostView>,
        record: MoveRecord,
    ) -> Self {
        Self { context, snapshot, hosts, record, entry: None, now: clock::now(), writes: Vec::new() }
    }

    /// Fails with `StoreError::Changed` if the project has changed since it was read.
    pub(super) async fn commit(self) -> Result<MoveRecord, StoreError> {
        let Self { context, snapshot, record, entry, now, writes, .. } = self;
        let (project, services) = (&snapshot.project, &context.services);
        let (expected, writes) = (Expected::OneOf(vec![project.version]), ProjectWrite::confirmed(writes));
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

    pub(super) fn host(&self, id: &HostId) -> Option<&HostView> {
        self.hosts.iter().find(|it| it.host.id == *id)
    }

    pub(super) fn volume(&self, id: &VolumeId) -> Option<&VolumePlacement> {
        self.snapshot.volumes.iter().find(|it| it.id == *id && !it.pending_deletion)
    }

    /// The originals and the copies that the project still has.
    pub(super) fn volumes(&self) -> [Vec<VolumePlacement>; 2] {
        let pairs = &self.record.leg.volumes;
        [
            pairs.iter().filter_map(|it| self.volume(&it.0.id)).cloned().collect(),
            pairs.iter().filter_map(|it| self.volume(&it.1)).cloned().collect(),
        ]
    }

    /// The names in the engine of those volumes whose data is copied.
    pub(super) fn engine_names(&self, volumes: &[VolumePlacement]) -> Vec<String> {
        volumes.iter().filter(|it| is_copied(it)).map(|it| engine_volume_name(&self.snapshot, it)).collect()
    }

    pub(super) fn is_member(&self, replica: &Replica) -> bool {
        self.snapshot.service_of(replica).is_some_and(|it| self.record.services.contains(&it.name))
    }

    /// The replicas of the moving services on the old host.
    pub(super) fn old_replicas(&self) -> Vec<Replica> {
        let local = self.snapshot.replicas.iter().filter(|it| it.host_id == self.record.leg.from.id);
        local.filter(|it| self.is_member(it)).cloned().collect()
    }

    /// The replicas that the move has created on the new host, where a service may also have others.
    pub(super) fn new_replicas(&self) -> Vec<Replica> {
        let leg = &self.record.leg;
        let has_slot = |it: &&Replica| {
            leg.slots
                .iter()
                .flatten()
                .any(|slot| slot.service_id == it.service_id && slot.number == it.number)
        };
        let local = self.snapshot.replicas.iter().filter(|it| it.host_id == leg.to.id && it.is_active());
        local.filter(has_slot).cloned().collect()
    }

    fn put_volume(&mut self, volume: VolumePlacement) {
        self.snapshot.volumes.retain(|it| it.id != volume.id);
        self.snapshot.volumes.push(volume.clone());
        self.writes.push(ProjectWrite::PutVolume(volume));
    }

    fn set_phase(&mut self, replicas: &[Replica], phase: Phase) {
        self.writes.extend(replicas.iter().map(|it| ProjectWrite::Phase(it.id.clone(), phase)));
    }

    /// Replaces the mark on every volume that has one.
    fn mark(&mut self, moving: Option<&Moving>) {
        let marked =
            self.snapshot.volumes.iter().filter(|it| it.spec.moving.is_some() && !it.pending_deletion);
        for mut volume in marked.cloned().collect::<Vec<_>>() {
            volume.spec.moving = moving.cloned();
            self.put_volume(volume);
        }
    }

    fn moving(&self) -> Moving {
        Moving {
            services: self.record.services.clone(),
            stopped_at_ms: self.record.leg.stopped_at.map(|it| it.0),
            down: self.record.leg.down.clone(),
        }
    }

    fn audit(&mut self, action: &'static str) {
        let MoveRecord { id, project, service, leg, state, error, .. } = &self.record;
        // Later lines of an error are a container's output.
        let reason = error.as_deref().and_then(|it| it.lines().next());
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
        let (record, leg) = (&self.record, &self.record.leg);
        let number = leg.pass.as_ref().map_or(1, |it| it.number + 1);
        let pass =
            Pass { number, sender: new_id()?, receiver: new_id()?, started_at: self.now, sent_bytes: 0 };
        let block_bytes = (record.size_bytes / MAX_BLOCKS).clamp(MIN_BLOCK_BYTES, 1 << 20) as u32;
        let request = |volumes: &[VolumePlacement]| SyncPass {
            copy_id: format!("{}/{}", record.id, leg.to.id),
            number,
            stream_id: pass.sender.to_string(),
            volumes: self.engine_names(volumes),
            block_bytes,
            stop_timeout_ms: stop_timeout.map(|it| it.as_millis() as u64),
        };
        let ([originals, copies], mut writes) = (self.volumes(), Vec::new());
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
        let slot =
            |it: Replica| Slot { service_id: it.service_id, release_id: it.release_id, number: it.number };
        self.record.leg.slots =
            Some(self.old_replicas().into_iter().filter(Replica::is_active).map(slot).collect());
        let ([originals, copies], mut after) = (self.volumes(), self.snapshot.clone());
        after.volumes.retain(|it| it.spec.moving.is_none());
        after.volumes.extend(copies.iter().zip(&originals).map(|(copy, original)| promoted(copy, original)));
        let mut writes = self.add_replicas(&after, &self.record.leg.to.id, |_| Phase::Preparing).await?;
        writes.retain(|it| !matches!(it, ProjectWrite::PutVolume(volume) if volume.spec.moving.is_some()));
        self.writes.extend(writes);
        Ok(())
    }

    /// Removes the old containers, and starts the last pass. Docker could restart a container that is only stopped.
    pub(super) fn stop(&mut self) -> Result<(), StoreError> {
        let (replicas, snapshot) = (self.old_replicas(), &self.snapshot);
        let is_paused =
            self.host(&self.record.leg.from.id).is_some_and(|it| it.host.mode == HostMode::Maintenance);
        let name = |it: &Replica| Some(snapshot.service_of(it)?.name.clone());
        let working: BTreeSet<_> =
            replicas.iter().filter(|it| is_paused || snapshot.is_working(it)).filter_map(name).collect();
        self.record.leg.down = replicas.iter().filter_map(name).filter(|it| !working.contains(it)).collect();
        if self.record.return_reason.is_none() {
            self.record.awaited = working;
        }
        let releases = replicas.iter().filter_map(|it| snapshot.release_of(it));
        let grace = Duration::from_millis(releases.map(|it| it.spec.container.stop.grace_ms).sum());
        self.set_phase(&replicas, Phase::Removing);
        self.record.leg.stopped_at = Some(self.now);
        self.mark(Some(&self.moving()));
        self.record.state = MoveState::Finishing;
        self.start_pass(Some(grace + STOP_TIMEOUT))
    }

    /// Makes the copies the project's volumes. The new replicas serve at once, as after a restart, because no other
    /// replica can take their traffic.
    pub(super) fn switch(&mut self) {
        let [originals, copies] = self.volumes();
        for (original, copy) in originals.iter().zip(&copies) {
            self.put_volume(retired(&self.snapshot, original));
            self.put_volume(promoted(copy, original));
            self.record.replaced.push(original.id.clone());
        }
        self.set_phase(&self.old_replicas(), Phase::Removing);
        self.set_phase(&self.new_replicas(), Phase::Serving);
        let sent_bytes = self.record.view(self.context).sent_bytes;
        self.record.leg.pass.iter_mut().for_each(|it| it.sent_bytes = sent_bytes);
        self.record.state = MoveState::Starting;
        self.audit("move.switch");
    }

    /// After the switch, moves the services back with everything that they have written.
    pub(super) fn turn_back(&mut self, reason: String) -> Result<(), StoreError> {
        let ([_, current], leg) = (self.volumes(), &self.record.leg);
        self.record.leg = Leg::new(leg.to.clone(), leg.from.clone());
        self.record.return_reason = Some(reason);
        self.record.cancellation = None;
        self.audit("move.return");
        self.begin(current)
    }

    /// Gives up the copies, and runs the services on the originals.
    pub(super) async fn abort(&mut self, reason: &str, disposal: Disposal) -> Result<(), StoreError> {
        let (leg, [originals, copies]) = (self.record.leg.clone(), self.volumes());
        let tasks = leg.pass.iter().flat_map(|it| [&it.sender, &it.receiver]);
        self.writes.extend(tasks.map(|it| ProjectWrite::Task(TaskWrite::Cancel(it.clone()))));
        // A removal that the new host cannot confirm would keep the services from starting.
        let new_replicas = self.new_replicas();
        self.writes.extend(new_replicas.iter().map(|it| ProjectWrite::DeleteReplica(it.id.clone())));
        self.snapshot.replicas.retain(|it| !new_replicas.contains(it));
        for (original, id) in &leg.volumes {
            self.record.replaced.retain(|it| *it != original.id);
            if self.volume(&original.id).is_some() {
                self.put_volume(original.clone());
            }
            if let Some(copy) = self.volume(id).filter(|_| disposal != Disposal::Purge).cloned() {
                self.put_volume(retired(&self.snapshot, &promoted(&copy, original)));
            }
        }
        let kept = match disposal == Disposal::Keep && !copies.is_empty() {
            true => format!(", and the copy on {} is kept as a replaced volume", leg.to.name),
            false => String::new(),
        };
        let place = format!("{} stays on {}{kept}", self.record.service, leg.from.name);
        self.finish(Some(match &self.record.return_reason {
            Some(first) => [first.clone(), format!("{place}, because it cannot return: {reason}")],
            None => [reason.to_owned(), place],
        }));
        let deletion = Deletion::new(&self.record.created_by, format!("unfinished move to {}", leg.to.name));
        let deletion = if disposal == Disposal::Purge { deletion.purged() } else { deletion };
        let unwanted = copies.into_iter().filter(|_| disposal != Disposal::Keep);
        self.writes.extend(unwanted.map(|it| ProjectWrite::TrashVolume(it.id, deletion.clone())));
        if leg.stopped_at.is_some() && originals.len() == leg.volumes.len() {
            // A completed one-shot service must not run again.
            let phase = |slot: &Slot| match self.snapshot.releases.get(&slot.release_id) {
                Some(release) if release.spec.one_shot => Phase::Serving,
                _ => Phase::Preparing,
            };
            let writes = self.add_replicas(&self.snapshot, &leg.from.id, phase).await?;
            self.writes.extend(writes);
        }
        Ok(())
    }

    /// Ends the move and hands its services back to the scheduler. A failure is its cause and its consequence.
    pub(super) fn finish(&mut self, failure: Option<[String; 2]>) {
        self.mark(None);
        let deletion = Deletion::new(&self.record.created_by, format!("replaced by move {}", self.record.id));
        let replaced: Vec<_> =
            self.record.replaced.iter().filter(|it| self.volume(it).is_some()).cloned().collect();
        self.writes.extend(replaced.into_iter().map(|id| ProjectWrite::TrashVolume(id, deletion.clone())));
        self.record.state = match &failure {
            None => MoveState::Succeeded,
            Some(_) if self.record.is_cancelled => MoveState::Cancelled,
            Some(_) => MoveState::Failed,
        };
        self.record.error = failure.map(|[cause, consequence]| match cause.split_once('\n') {
            Some((cause, output)) => format!("{cause}; {consequence}\n{output}"),
            None => format!("{cause}; {consequence}"),
        });
        self.record.finished_at = Some(self.now);
        self.audit("move.end");
    }
}
