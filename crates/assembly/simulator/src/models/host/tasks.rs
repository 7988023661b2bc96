//! Jobs, backups, restores and the passes of moves. Each runs once, and its result is sent whenever the server repeats the request.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{ReplicaId, TaskId};
use host_proto::task::backup::{Backup, BackupLocation, RestoreItem};
use host_proto::task::sync::SyncPass;
use host_proto::task::{JobKind, Outcome, Status, TaskLog, TaskResult};
use host_proto::{ToAgent, ToServer};
use reconcile::{ContainerState, ReceivedState};
use tokio::time::Instant;

use super::engine::{Engine, Event, Rows};
use super::{sync, wal};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COPY_DURATION: Duration = Duration::from_secs(5);
/// How long a restore waits for the reconciler to create its volume.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(120);

/// The part of a task that needs the server's backup endpoint.
#[derive(Debug, Clone)]
pub(super) enum Transfer {
    Upload {
        backup_id: String,
        rows: Rows,
    },
    Download(Vec<RestoreItem>),
    /// One side of a move's pass.
    Send {
        stream_id: String,
        rows: Rows,
    },
    Receive {
        stream_id: String,
        volume: String,
    },
}

#[derive(Debug, Clone)]
struct Task {
    work: JobKind,
    received_at: Instant,
    /// The job's container, or those that a backup has stopped. `None` until it begins.
    containers: Option<Vec<String>>,
    transfer: Option<Transfer>,
    outcome: Option<Outcome>,
    log: String,
    is_sent: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Tasks(BTreeMap<TaskId, Task>);

impl Tasks {
    pub(super) fn handle(&mut self, request: ToAgent, engine: &mut Engine) {
        match request {
            ToAgent::Job(job) => {
                let (work, received_at) = (job.work, Instant::now());
                let new = Task {
                    work,
                    received_at,
                    containers: None,
                    transfer: None,
                    outcome: None,
                    log: String::new(),
                    is_sent: false,
                };
                self.0.entry(job.id).or_insert(new).is_sent = false;
            }
            ToAgent::JobCancel(task) => {
                if let Some(task) = self.0.get_mut(&task.id) {
                    task.end(Outcome::new(Status::Cancelled, "cancelled"), engine);
                }
            }
            _ => {}
        }
    }

    /// A stream does not survive a restart of the agent.
    pub(super) fn abandon_transfers(&mut self, engine: &mut Engine) {
        use JobKind::{Backup, Restore, SyncReceive, SyncSend};
        let is_stream =
            |it: &JobKind| matches!(it, Backup(_) | Restore { .. } | SyncSend(_) | SyncReceive(_));
        for task in self.0.values_mut().filter(|it| is_stream(&it.work)) {
            task.end(Outcome::new(Status::Lost, "the host agent restarted meanwhile; try again"), engine);
        }
    }

    /// Returns when to call it again.
    pub(super) fn advance(&mut self, engine: &mut Engine, cache: Option<&ReceivedState>) -> Option<Instant> {
        let mut next = None;
        for task in self.0.values_mut().filter(|it| it.outcome.is_none() && it.transfer.is_none()) {
            let outcome = match task.work.clone() {
                JobKind::PreDeploy { replica_id }
                | JobKind::Cron { replica_id }
                | JobKind::OneOff { replica_id } => task.run_container(&replica_id, engine),
                JobKind::Backup(backup) => task.back_up(backup, engine).err().map(Outcome::failed),
                JobKind::Restore { items } => task.restore(items, engine).err().map(Outcome::failed),
                JobKind::Exec { replica_id, command } => {
                    let is_broken = command.expose().contains("broken");
                    let reads_schema = command.expose().trim_end().ends_with("; schema");
                    let volume = engine.volume_at(&BackupLocation::Command { replica_id, command });
                    if let Some(volume) = volume.as_ref().filter(|_| reads_schema) {
                        task.log = engine.schema_log(volume);
                    }
                    let passes = volume.is_some() && !is_broken;
                    Some(if passes { Outcome::default() } else { Outcome::failed("the check failed") })
                }
                JobKind::Schema { source } => {
                    task.log = engine.volume_at(&source).map(|it| engine.schema_log(&it)).unwrap_or_default();
                    Some(Outcome::default())
                }
                JobKind::CheckMask(check) => {
                    // The model's rows are not private, so only a database that is down fails.
                    let is_readable = check.databases.into_iter().all(|it| {
                        let dump = BackupLocation::Command { replica_id: it.replica_id, command: it.command };
                        engine.volume_at(&dump).is_some()
                    });
                    Some(if is_readable { Outcome::default() } else { Outcome::failed("cannot read it") })
                }
                JobKind::SyncSend(pass) => task.send(&pass, engine, cache).err().map(Outcome::failed),
                JobKind::SyncReceive(pass) => task.receive(&pass, engine).err().map(Outcome::failed),
                JobKind::Exchange { .. } | JobKind::Unknown => Some(Outcome::failed("unknown job")),
            };
            outcome.into_iter().for_each(|it| task.end(it, engine));
            next = Some(Instant::now() + POLL_INTERVAL);
        }
        next
    }

    pub(super) fn next_transfer(&self) -> Option<(TaskId, Transfer)> {
        self.0.iter().find_map(|(id, task)| Some((id.clone(), task.transfer.clone()?)))
    }

    /// Tries a transfer again later.
    pub(super) fn postpone(&mut self, id: &TaskId) {
        if let Some(task) = self.0.get_mut(id) {
            task.transfer = None;
            task.received_at = Instant::now();
        }
    }

    pub(super) fn finish(&mut self, id: &TaskId, outcome: Outcome, engine: &mut Engine) {
        self.0.get_mut(id).into_iter().for_each(|it| it.end(outcome.clone(), engine));
    }

    pub(super) fn take_results(&mut self) -> Vec<ToServer> {
        let result = |(id, task): (&TaskId, &mut Task)| {
            let outcome = task.outcome.clone()?;
            task.is_sent = true;
            let log = Some(TaskLog { id: id.clone(), offset: 0, text: task.log.clone() })
                .filter(|it| !it.text.is_empty());
            let result = TaskResult { id: id.clone(), log_size: task.log.len() as u64, outcome };
            Some(log.map(ToServer::JobLog).into_iter().chain([ToServer::JobResult(result)]))
        };
        self.0.iter_mut().filter(|it| !it.1.is_sent).filter_map(result).flatten().collect()
    }
}

impl Task {
    fn end(&mut self, mut outcome: Outcome, engine: &mut Engine) {
        if let JobKind::Backup(Backup { backup_id, data_set: Some(data_set), .. }) = &self.work
            && outcome.status == Status::Succeeded
        {
            engine.noted_backups.entry(data_set.to_string()).or_default().push(backup_id.clone());
            outcome.is_noted = true;
        }
        self.outcome.get_or_insert(outcome);
        self.transfer = None;
        let is_paused = |id: &String| {
            engine.containers().iter().any(|it| it.id == *id && it.state == ContainerState::Paused)
        };
        let paused: Vec<_> = self.containers.take().into_iter().flatten().filter(is_paused).collect();
        paused.iter().for_each(|id| engine.start(id));
    }

    fn run_container(&mut self, replica: &ReplicaId, engine: &mut Engine) -> Option<Outcome> {
        let mut containers = engine.containers().iter().filter(|it| it.replica_id == *replica);
        let found = containers.find(|it| self.containers.as_ref().is_none_or(|ids| ids.contains(&it.id)));
        let Some(container) = found.cloned() else {
            return Some(Outcome::new(Status::Lost, "its container was removed before the result was known"));
        };
        if container.state == ContainerState::Created {
            engine.start(&container.id);
            engine.emit(Event::JobStarted(Box::new(engine.processes[&container.id].spec.clone())));
            self.containers = Some(vec![container.id]);
        }
        let exit_code = container.details?.exit_code;
        let outcome =
            if exit_code? == 0 { Outcome::default() } else { Outcome::failed("it exited with an error") };
        Some(Outcome { exit_code, ..outcome })
    }

    fn back_up(&mut self, backup: Backup, engine: &mut Engine) -> Result<(), &'static str> {
        let volume = &engine.volume_at(&backup.source).ok_or("the database does not accept connections")?;
        if backup.stop && engine.has_foreign_writer(volume) {
            return Err("a container uses the volume and is not a replica");
        }
        if backup.fail_if_stop_needed && engine.is_opaque(volume) {
            return Err("its database cannot be copied while it runs");
        }
        // The reconciler leaves a paused container alone, so the real agent reports these as paused too.
        self.containers.get_or_insert_with(|| {
            engine.interrupt(ContainerState::Paused, |it| backup.stop && it.volumes.contains(volume))
        });
        if self.received_at.elapsed() >= COPY_DURATION {
            let rows = engine.rows.get(volume).cloned().ok_or("the volume is empty")?;
            if matches!(&backup.source, BackupLocation::Command { command, .. } if wal::call(command.expose()).starts_with(&["base"]))
            {
                self.log = wal::mark(engine, volume);
            }
            self.transfer = Some(Transfer::Upload { backup_id: backup.backup_id, rows });
        }
        Ok(())
    }

    fn send(
        &mut self,
        pass: &SyncPass,
        engine: &Engine,
        cache: Option<&ReceivedState>,
    ) -> Result<(), &'static str> {
        let volume = pass.volumes.first().ok_or("there is no volume")?;
        if let Some(timeout) = pass.stop_timeout_ms.filter(|_| !sync::is_released(volume, engine, cache)) {
            let is_in_time = self.received_at.elapsed() < Duration::from_millis(timeout);
            return is_in_time.then_some(()).ok_or("a container still uses the volume");
        }
        let rows = engine.rows.get(volume).cloned().unwrap_or_default();
        self.transfer = Some(Transfer::Send { stream_id: pass.stream_id.clone(), rows });
        Ok(())
    }

    fn receive(&mut self, pass: &SyncPass, engine: &Engine) -> Result<(), &'static str> {
        let volume = pass.volumes.first().ok_or("there is no volume")?.clone();
        if !engine.volumes().any(|it| *it == volume) {
            return (self.received_at.elapsed() < VOLUME_TIMEOUT)
                .then_some(())
                .ok_or("the volume was not created");
        }
        if self.received_at.elapsed() >= COPY_DURATION {
            self.transfer = Some(Transfer::Receive { stream_id: pass.stream_id.clone(), volume });
        }
        Ok(())
    }

    fn restore(&mut self, mut items: Vec<RestoreItem>, engine: &Engine) -> Result<(), &'static str> {
        for item in &mut items {
            if let Some(replay) = item.replay.take() {
                item.into = Some(BackupLocation::Volume(replay.volume));
                if replay.log_bytes > 0 {
                    item.backup_id = replay.log_id;
                }
            }
            let Some(BackupLocation::Volume(volume)) = &item.into else { continue };
            if !engine.volumes().any(|it| it == volume) {
                return (self.received_at.elapsed() < VOLUME_TIMEOUT)
                    .then_some(())
                    .ok_or("the volume was not created");
            }
            if engine.rows.contains_key(volume) {
                return Err("the volume is not a new, empty volume");
            }
        }
        if self.received_at.elapsed() >= COPY_DURATION {
            self.transfer = Some(Transfer::Download(items));
        }
        Ok(())
    }
}
