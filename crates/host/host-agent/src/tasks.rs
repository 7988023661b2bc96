//! Runs builds and jobs, each once (REQ-12). A task's log and outcome are kept on disk, and every request for the task
//! sends them from the offset that it names, so neither is lost with a connection or an agent restart (REQ-1).

mod backup;
mod build;
mod container;
mod log;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use host_drivers::docker::Engine;
use host_proto::id::TaskId;
use host_proto::task::{JobKind, Outcome, Status, TaskLog, TaskResult};
use host_proto::{ToAgent, ToServer};
use tokio::sync::{Semaphore, SetOnce, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::log::Log;
use crate::handles::{LinkHandle, Snapshot};
use crate::images::Collector;
use crate::options::{Options, create_private_dir};

/// How long the record of a task outlives its last change.
const RECORD_RETENTION: Duration = Duration::from_hours(8 * 24);
/// Interval between log messages of a task.
const LOG_INTERVAL: Duration = Duration::from_millis(100);

/// Dependencies shared by all tasks.
#[derive(Clone)]
pub(crate) struct TaskContext {
    options: Arc<Options>,
    engine: watch::Receiver<Option<Arc<Engine>>>,
    snapshot: watch::Receiver<Snapshot>,
    link: LinkHandle,
    collector: Collector,
    copies: backup::sync::Copies,
    samples: backup::masking::Samples,
}

impl TaskContext {
    pub(crate) fn new(options: &Arc<Options>, logs: &crate::logs::LogsDeps, collector: Collector) -> Self {
        Self {
            options: options.clone(),
            engine: logs.engine.clone(),
            snapshot: logs.snapshot.clone(),
            link: logs.link.clone(),
            collector,
            copies: backup::sync::Copies::default(),
            samples: backup::masking::Samples::default(),
        }
    }
}

/// One running build or job.
struct Task {
    context: TaskContext,
    /// Its own directory, for scratch files too.
    directory: PathBuf,
    log: Log,
    /// Whether an earlier run of the agent started it.
    resumed: bool,
    cancel: CancellationToken,
    started: SystemTime,
    timeout: Duration,
}

impl Task {
    /// Waits for the engine.
    async fn engine(&self) -> Arc<Engine> {
        let mut engine = self.context.engine.clone();
        let found = engine.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        match found {
            Some(engine) => engine,
            // The agent is stopping.
            None => std::future::pending().await,
        }
    }

    /// Runs `work` until it ends, the task is cancelled, or it times out.
    async fn run_with_limits<T>(&self, work: impl Future<Output = T>) -> Result<T, Outcome> {
        let remaining = self.timeout.saturating_sub(self.started.elapsed().unwrap_or_default());
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => Err(Outcome::new(Status::Cancelled, "it was cancelled")),
            done = work => Ok(done),
            () = tokio::time::sleep(remaining) => {
                Err(Outcome::new(Status::TimedOut, format!("it exceeded its timeout of {} s", self.timeout.as_secs())))
            }
        }
    }
}

#[derive(Default)]
struct Entry {
    cancel: CancellationToken,
    outcome: Arc<SetOnce<Outcome>>,
    runner: Option<AbortOnDropHandle<()>>,
    sender: Option<AbortOnDropHandle<()>>,
}

/// Starts serving build and job messages. It ends when the returned sender is dropped.
pub(crate) fn start(context: TaskContext) -> mpsc::UnboundedSender<ToAgent> {
    let (sender, requests) = mpsc::unbounded_channel();
    tokio::spawn(serve(context, requests));
    sender
}

async fn serve(context: TaskContext, mut requests: mpsc::UnboundedReceiver<ToAgent>) {
    let root = context.options.data_dir.join("tasks");
    let builds = Arc::new(Semaphore::new(build::max_concurrent(host_drivers::metrics::memory_total())));
    let mut tasks: HashMap<TaskId, Entry> = HashMap::new();
    while let Some(request) = requests.recv().await {
        let (id, offset, timeout_ms) = match &request {
            ToAgent::Build(build) => (build.id.clone(), build.log_offset, build.timeout_ms),
            ToAgent::Job(job) => (job.id.clone(), job.log_offset, job.timeout_ms),
            ToAgent::BuildCancel(task) | ToAgent::JobCancel(task) => {
                tasks.entry(task.id.clone()).or_default().cancel.cancel();
                continue;
            }
            ToAgent::ResultAck(task) => {
                tasks.remove(&task.id);
                // The outcome stays, in case a restored server asks again.
                let _ = fs::remove_file(root.join(task.id.as_str()).join(log::FILE));
                remove_expired_records(&root);
                continue;
            }
            _ => continue,
        };
        let (directory, is_build) = (root.join(id.as_str()), matches!(request, ToAgent::Build(_)));
        let entry = tasks.entry(id.clone()).or_default();
        if entry.runner.is_none() && entry.outcome.get().is_none() {
            match open(&context, &directory, timeout_ms, entry.cancel.clone()) {
                Ok(task) => {
                    let run = run(task, request, builds.clone(), entry.outcome.clone());
                    entry.runner = Some(AbortOnDropHandle::new(tokio::spawn(run)));
                }
                Err(outcome) => drop(entry.outcome.set(outcome)),
            }
        }
        let send = send(context.link.clone(), (id, is_build), directory, offset, entry.outcome.clone());
        entry.sender = Some(AbortOnDropHandle::new(tokio::spawn(send)));
    }
}

/// Records that a task has started. The error is its outcome: the stored one, or why it cannot run.
fn open(
    context: &TaskContext,
    directory: &Path,
    timeout_ms: u64,
    cancel: CancellationToken,
) -> Result<Task, Outcome> {
    if let Ok(stored) = fs::read(directory.join("outcome")) {
        let unreadable = |_| Outcome::new(Status::Lost, "its stored outcome is unreadable");
        return Err(serde_json::from_slice(&stored).unwrap_or_else(unreadable));
    }
    let marker = directory.join("started");
    let resumed = marker.exists();
    let start = || {
        create_private_dir(directory)?;
        if !resumed {
            crate::atomic::replace(&marker, &[])?;
        }
        io::Result::Ok((marker.metadata()?.modified()?, Log::open(directory)?))
    };
    let (started, log) =
        start().map_err(|error| Outcome::failed(format!("{}: {error}", directory.display())))?;
    let timeout = Duration::from_millis(timeout_ms);
    Ok(Task {
        context: context.clone(),
        directory: directory.to_owned(),
        log,
        resumed,
        cancel,
        started,
        timeout,
    })
}

async fn run(task: Task, request: ToAgent, builds: Arc<Semaphore>, done: Arc<SetOnce<Outcome>>) {
    let unknown = || Outcome::failed("this agent does not know the job's kind; upgrade it");
    let outcome = match request {
        ToAgent::Build(build) => build::run(&task, &build, &builds).await,
        ToAgent::Job(job) => match job.work {
            JobKind::PreDeploy { replica_id }
            | JobKind::Cron { replica_id }
            | JobKind::OneOff { replica_id } => container::run(&task, &replica_id).await,
            JobKind::Backup(job) => backup::backup(&task, &job).await,
            JobKind::Restore { items } => backup::restore(&task, &items).await,
            JobKind::Exchange { items } => backup::exchange::run(&task, &items).await,
            JobKind::Exec { replica_id, command } => backup::exec(&task, &replica_id, &command).await,
            JobKind::Schema { source } => backup::schema(&task, &source).await,
            JobKind::CheckMask(check) => backup::masking::run(&task, &job.id, &check).await,
            JobKind::SyncSend(pass) => backup::sync::send(&task, &pass).await,
            JobKind::SyncReceive(pass) => backup::sync::receive(&task, &pass).await,
            JobKind::Unknown => unknown(),
        },
        _ => unknown(),
    };
    task.log.close();
    let text = serde_json::to_vec(&outcome).unwrap_or_default();
    if let Err(error) = crate::atomic::replace(&task.directory.join("outcome"), &[&text]) {
        tracing::warn!("cannot save the outcome in {}: {error}", task.directory.display());
    }
    let _ = done.set(outcome);
}

/// Sends a task's log from an offset as it grows, and then its result.
async fn send(
    link: LinkHandle,
    (id, is_build): (TaskId, bool),
    directory: PathBuf,
    mut offset: u64,
    done: Arc<SetOnce<Outcome>>,
) {
    loop {
        // Read first: once it is set, the log is complete.
        let outcome = done.get().cloned();
        match (log::read(&directory, offset), outcome) {
            (Some(text), _) => {
                let log = TaskLog { id: id.clone(), offset, text };
                offset += log.text.len() as u64;
                link.send(if is_build { ToServer::BuildLog(log) } else { ToServer::JobLog(log) });
            }
            (None, Some(outcome)) => {
                let result = TaskResult { id, log_size: offset, outcome };
                return link.send(if is_build {
                    ToServer::BuildResult(result)
                } else {
                    ToServer::JobResult(result)
                });
            }
            (None, None) => {
                // The result does not wait for the next look at the log.
                let _ = tokio::time::timeout(LOG_INTERVAL, done.wait()).await;
                continue;
            }
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// Deletes the records of old tasks.
fn remove_expired_records(root: &Path) {
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let age = entry.metadata().and_then(|it| it.modified()).ok().and_then(|it| it.elapsed().ok());
        // An acknowledged task has no log, and only guards against a repeated request.
        let retention =
            if entry.path().join(log::FILE).exists() { RECORD_RETENTION } else { Duration::from_hours(24) };
        if age.is_some_and(|it| it > retention) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
