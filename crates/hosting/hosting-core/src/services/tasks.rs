//! Delivers builds and jobs to hosts, and stores their logs and results. The database is the source of truth for
//! running tasks; a request is resent on every new connection until its result is stored (REQ-1, REQ-2, REQ-12).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::id::{HostId, TaskId};
use host_proto::task::{Build, Job, MAX_LOG, Outcome, RESULT_WAIT, Status, TaskLog, TaskRef, TaskResult};
use host_proto::{Frame, ToAgent};
use hosting_model::hosting::{Task, TaskKind};
use hosting_store::tasks::{TaskFilter, TaskWrite};
use serde::Serialize;
use server_base::history::History;
use server_base::{clock, error_chain, lock};
use store::{AuditEntry, StoreError};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::live::LinkCommand;
use crate::services::Services;
use crate::services::allocate::{random, unsigned_millis};

/// How often running tasks are checked for a new connection of their host.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval for resending a request on the same connection, in case a full queue dropped it.
const RESEND_INTERVAL: Duration = Duration::from_secs(60);
/// How long finished tasks and their logs are kept.
const RETENTION: Duration = Duration::from_hours(90 * 24);

/// Tracks the requests that this process has sent. Losing this state only causes resends.
#[derive(Debug, Default)]
pub struct Dispatcher {
    sent: Mutex<BTreeMap<TaskId, SentRequest>>,
    /// Signalled when a task starts, is cancelled or ends.
    pub changed: watch::Sender<()>,
}

#[derive(Debug, Clone, Copy)]
struct SentRequest {
    /// The connection, if the host was connected.
    connection: Option<u64>,
    cancelling: bool,
    at: Instant,
}

pub fn new_id() -> Result<TaskId, StoreError> {
    Ok(TaskId::generate(unsigned_millis(clock::now()), random()?))
}

pub fn sealed_as(id: &TaskId) -> String {
    format!("task/{id}")
}

/// Sends requests until the server stops.
pub async fn run((services, history): (Arc<Services>, History)) {
    let mut changed = services.tasks.changed.subscribe();
    let mut daily = server_base::tasks::every(Duration::from_hours(24));
    loop {
        let busy = services.dispatch().await.unwrap_or_else(|error| {
            tracing::error!(error = %error_chain(&error), "cannot dispatch builds and jobs");
            true
        });
        tokio::select! {
            _ = changed.changed() => {}
            () = tokio::time::sleep(POLL_INTERVAL), if busy => {}
            _ = daily.tick() => if history.allows_deletion()
                && let Err(error) = services.store.expire_tasks(clock::now().before(RETENTION)).await
            {
                tracing::warn!(error = %error_chain(&error), "cannot delete old builds and jobs");
            },
        }
    }
}

impl Services {
    /// The write that starts a placed task with a [`Build`] or [`Job`] request.
    pub fn start_task(&self, id: &TaskId, request: &impl Serialize) -> Result<TaskWrite, StoreError> {
        let text = serde_json::to_vec(request).ok();
        let sealed = text.and_then(|it| self.sealer.seal(&sealed_as(id), &it).ok());
        Ok(TaskWrite::Start(id.clone(), sealed.ok_or(StoreError::Corrupt("task request"))?))
    }

    /// Stores changes to the tasks of a project, and wakes everything that depends on them.
    pub async fn write_tasks(
        &self,
        project: &str,
        writes: Vec<TaskWrite>,
        entries: Vec<AuditEntry>,
    ) -> Result<(), StoreError> {
        self.store.write_tasks(writes, entries, clock::now()).await?;
        self.tasks.changed.send_replace(());
        self.hub.projects_changed([project.to_owned()]);
        self.store.project(project).await?.into_iter().for_each(|it| self.enqueue_reconcile(it.project.id));
        Ok(())
    }

    /// Cancels a task. A task that no host is known to be running ends immediately; its container is then removed.
    pub async fn cancel_task(&self, task: &Task, entry: AuditEntry) -> Result<(), StoreError> {
        let reachable = task.started_at.is_some() && self.connection(task).is_some();
        let write = match reachable {
            true => TaskWrite::Cancel(task.id.clone()),
            false => TaskWrite::Finish(task.id.clone(), Outcome::new(Status::Cancelled, "it was cancelled")),
        };
        self.write_tasks(&task.project, vec![write], vec![entry]).await
    }

    /// Stores a log chunk. Returns whether any of it was new.
    pub async fn handle_task_log(&self, host: &HostId, log: TaskLog) -> Result<bool, StoreError> {
        self.store.append_task_log(host.clone(), log).await
    }

    /// Stores and acknowledges a result once the complete log has arrived.
    pub async fn handle_task_result(&self, host: &HostId, result: TaskResult) -> Result<(), StoreError> {
        let TaskResult { id, log_size, outcome } = result;
        let task = self.store.task(id.clone()).await?;
        if let Some(task) = task.filter(|it| it.host_id.as_ref() == Some(host) && it.outcome.is_none()) {
            if task.log_size < log_size.min(MAX_LOG) {
                lock(&self.tasks.sent).remove(&id);
                return Ok(());
            }
            self.write_tasks(&task.project, vec![TaskWrite::Finish(id.clone(), outcome)], Vec::new()).await?;
        }
        self.send_request(host, ToAgent::ResultAck(TaskRef { id }));
        Ok(())
    }

    /// Sends the requests that are due. Returns whether any task is running.
    async fn dispatch(&self) -> Result<bool, StoreError> {
        let mut running = self.store.tasks(TaskFilter { unfinished: true, ..TaskFilter::default() }).await?;
        running.retain(|it| it.started_at.is_some());
        lock(&self.tasks.sent).retain(|id, _| running.iter().any(|it| it.id == *id));
        for task in running.iter().rev() {
            let current = SentRequest {
                connection: self.connection(task),
                cancelling: task.cancelling,
                at: Instant::now(),
            };
            let last = lock(&self.tasks.sent)
                .get(&task.id)
                .copied()
                .filter(|it| it.connection == current.connection);
            let outcome = match (current.connection, last) {
                (Some(_), Some(last))
                    if last.cancelling == current.cancelling && last.at.elapsed() < RESEND_INTERVAL =>
                {
                    continue;
                }
                (Some(_), _) => self.send_task(task).await?,
                (None, last) => self.abandon_outcome(task, last.map(|it| it.at.elapsed())).await?,
            };
            if let Some(outcome) = outcome {
                self.write_tasks(
                    &task.project,
                    vec![TaskWrite::Finish(task.id.clone(), outcome)],
                    Vec::new(),
                )
                .await?;
            } else if current.connection.is_some() || last.is_none() {
                lock(&self.tasks.sent).insert(task.id.clone(), current);
            }
        }
        Ok(!running.is_empty())
    }

    /// Returns the connection number of a task's host.
    fn connection(&self, task: &Task) -> Option<u64> {
        let host = task.host_id.as_ref().filter(|it| self.live.supports(it, host_proto::task::JOBS))?;
        self.live.with_entry(host, |entry| entry.link.as_ref().map(|it| it.number))
    }

    /// Returns the outcome for a disconnected host's task if it should be abandoned.
    async fn abandon_outcome(
        &self,
        task: &Task,
        offline: Option<Duration>,
    ) -> Result<Option<Outcome>, StoreError> {
        let host = task.host_id.as_ref().map(ToString::to_string).unwrap_or_default();
        Ok(match self.store.host(host).await? {
            None => Some(Outcome::new(Status::Lost, "its host was removed")),
            Some(host) => offline
                .filter(|it| *it >= RESULT_WAIT)
                .map(|_| Outcome::new(Status::Lost, format!("host {} was offline for an hour", host.name))),
        })
    }

    /// Sends a task's request. Returns an outcome if that is impossible.
    async fn send_task(&self, task: &Task) -> Result<Option<Outcome>, StoreError> {
        let Some((host, sealed)) = task.host_id.as_ref().zip(self.store.task_request(task.id.clone()).await?)
        else {
            return Ok(None);
        };
        let (log_offset, reference) = (task.log_size, TaskRef { id: task.id.clone() });
        let text = self.sealer.open(&sealed_as(&task.id), &sealed).unwrap_or_default();
        let messages = match task.kind {
            TaskKind::Build => serde_json::from_slice(&text).map(|it| {
                (ToAgent::BuildCancel(reference), ToAgent::Build(Box::new(Build { log_offset, ..it })))
            }),
            _ => serde_json::from_slice(&text)
                .map(|it| (ToAgent::JobCancel(reference), ToAgent::Job(Box::new(Job { log_offset, ..it })))),
        };
        let Ok((cancel, request)) = messages else {
            return Ok(Some(Outcome::failed("cannot decrypt its request")));
        };
        // The cancellation goes first, so that a host which never got the request does not start it.
        if task.cancelling {
            self.send_request(host, cancel);
        }
        self.send_request(host, request);
        Ok(None)
    }

    fn send_request(&self, host: &HostId, message: ToAgent) {
        self.live.send_command(host, LinkCommand::Request(Box::new(Frame::notification(message)), None));
    }
}
