//! Runs long operations, such as backups, moves and upgrades. Their state is in the database, so a step reads it, does
//! what is due and stores the result. A restart or a new leader only repeats a step.
//!
//! For the same reason, the runner can cancel a step that passes its deadline, and repeat it. Work whose duration
//! depends on the amount of data belongs in [`Runner::spawn`], where no deadline applies.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use futures_util::future::BoxFuture;
use store::Store;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::{Writes, tick};
use crate::http::problem::ApiError;

/// Far above the timeouts of the requests that a step makes, so that only a stuck step reaches it.
const STEP_DEADLINE: Duration = Duration::from_mins(15);
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Limits how often the writes of other features cause a step.
const IDLE_PAUSE: Duration = Duration::from_secs(4);

/// All operations of one kind.
pub trait Workflow: Send {
    /// For the log.
    const NAME: &str;
    /// `None` only if the step is itself a transfer, and no other operation waits behind it.
    const STEP_DEADLINE: Option<Duration> = Some(STEP_DEADLINE);

    fn step(&mut self, runner: &mut Runner) -> impl Future<Output = Result<Wake, ApiError>> + Send;
}

/// When the next step is due, unless the [`Trigger`] comes first.
#[derive(Debug, Clone, Copy)]
pub enum Wake {
    /// After at most this time, together with the server's other periodic tasks.
    After(Duration),
    Exactly(Duration),
    /// Nothing is in progress or scheduled, until the database is written to.
    OnWrite,
    OnTrigger,
    /// Never: the workflow ends.
    Finished,
}

impl Wake {
    pub const fn after_if(is_busy: bool, delay: Duration) -> Self {
        if is_busy { Self::After(delay) } else { Self::OnWrite }
    }

    async fn wait(self, writes: &mut Writes) {
        match self {
            Self::After(delay) => tick(delay).await,
            Self::Exactly(delay) => sleep(delay).await,
            Self::OnWrite => {
                writes.next().await;
                tick(IDLE_PAUSE).await;
            }
            Self::OnTrigger | Self::Finished => pending().await,
        }
    }
}

/// The event that causes a step at once. One that occurs during a step causes another.
#[derive(Debug)]
pub enum Trigger<'a> {
    None,
    Changed(watch::Receiver<()>),
    Notified(&'a Notify),
}

impl Trigger<'_> {
    async fn wait(&mut self) {
        match self {
            Self::None => pending().await,
            Self::Changed(receiver) => {
                if receiver.changed().await.is_err() {
                    pending::<()>().await;
                }
            }
            Self::Notified(notify) => notify.notified().await,
        }
    }
}

/// Work that only some steps do, such as a sweep. It causes no step of its own.
#[derive(Debug, Clone, Copy)]
pub struct Periodic {
    /// Unique within its workflow.
    pub name: &'static str,
    pub first_after: Duration,
    pub min_interval: Duration,
}

/// A workflow's timers and background tasks. The tasks are cancelled when the workflow stops or panics.
#[derive(Debug)]
pub struct Runner {
    started: Instant,
    due: BTreeMap<&'static str, Instant>,
    tasks: BTreeMap<String, JoinHandle<()>>,
}

impl Runner {
    fn new() -> Self {
        Self { started: Instant::now(), due: BTreeMap::new(), tasks: BTreeMap::new() }
    }

    /// Returns whether the work is due, and if so begins its next interval.
    pub fn take_due(&mut self, work: Periodic) -> bool {
        let due = self.due.get(work.name).copied().unwrap_or(self.started + work.first_after);
        if Instant::now() < due {
            return false;
        }
        self.postpone(work);
        true
    }

    /// Begins the work's interval again.
    pub fn postpone(&mut self, work: Periodic) {
        self.due.insert(work.name, Instant::now() + work.min_interval);
    }

    /// Starts a task that outlives the step, unless one with this key is running.
    pub fn spawn(&mut self, key: &str, work: BoxFuture<'static, ()>) {
        self.tasks.retain(|_, task| !task.is_finished());
        self.tasks.entry(key.to_owned()).or_insert_with(|| tokio::spawn(work));
    }

    /// The task counts as running until it has stopped, so it never overlaps the next one with its key.
    pub fn cancel(&self, key: &str) {
        if let Some(task) = self.tasks.get(key) {
            task.abort();
        }
    }

    pub fn is_running(&self, key: &str) -> bool {
        self.tasks.get(key).is_some_and(|task| !task.is_finished())
    }

    pub fn running_count(&self) -> usize {
        self.tasks.values().filter(|task| !task.is_finished()).count()
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.tasks.values().for_each(JoinHandle::abort);
    }
}

/// Runs until the workflow finishes or this future is dropped.
pub async fn run(workflow: impl Workflow, store: &Store, trigger: Trigger<'_>) {
    drive(workflow, Writes::of(store), trigger).await;
}

async fn drive<W: Workflow>(mut workflow: W, mut writes: Writes, mut trigger: Trigger<'_>) {
    let mut runner = Runner::new();
    loop {
        let wake = run_step(W::NAME, W::STEP_DEADLINE, Box::pin(workflow.step(&mut runner))).await;
        if matches!(wake, Wake::Finished) {
            return;
        }
        wait(wake, &mut writes, &mut trigger).await;
    }
}

async fn run_step(
    name: &str,
    deadline: Option<Duration>,
    step: BoxFuture<'_, Result<Wake, ApiError>>,
) -> Wake {
    let finished = match deadline {
        Some(deadline) => timeout(deadline, step).await.ok(),
        None => Some(step.await),
    };
    match finished {
        Some(Ok(wake)) => return wake,
        Some(Err(error)) => tracing::warn!("cannot advance {name}: {}", error.detail()),
        None => tracing::warn!("cannot advance {name}: a step passed its deadline and was cancelled"),
    }
    Wake::After(RETRY_DELAY)
}

async fn wait(wake: Wake, writes: &mut Writes, trigger: &mut Trigger<'_>) {
    tokio::select! {
        biased;
        () = trigger.wait() => {}
        () = wake.wait(writes) => {}
    }
}
