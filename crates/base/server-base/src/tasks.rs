//! Supervision, timers and shutdown for background tasks.

mod supervisor;
pub mod workflow;

use std::time::Duration;

pub use supervisor::Supervisor;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::simulation::Simulation;

/// Resolves when the server stops. The guard that `wait_for` returns must not be held across an await.
pub async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stop| *stop).await;
}

/// Periodic tasks wake on this grid, so that an idle server wakes once for all of them.
const GRID: Duration = Duration::from_secs(2);

/// The last point of the grid within `period` after `from`.
fn next_tick(from: Instant, period: Duration) -> Instant {
    let due = from + period;
    let past_grid =
        (due - crate::clock::origin().unwrap_or(due)).as_nanos() % period.min(GRID).as_nanos().max(1);
    due - Duration::from_nanos(u64::try_from(past_grid).unwrap_or(0))
}

/// Sleeps for at most `period`.
pub async fn tick(period: Duration) {
    tokio::time::sleep_until(next_tick(Instant::now(), period)).await;
}

/// Waits for an event, but no longer than [`tick`].
pub async fn until(event: impl Future, period: Duration) {
    let _ = tokio::time::timeout_at(next_tick(Instant::now(), period), event).await;
}

/// Returns a timer whose first tick is immediate, and which does not catch up on missed ticks.
pub fn every(period: Duration) -> Ticks {
    Ticks { period, due: Instant::now() }
}

#[derive(Debug)]
pub struct Ticks {
    period: Duration,
    due: Instant,
}

impl Ticks {
    /// Starts a new period.
    pub fn reset(&mut self) {
        self.due = next_tick(Instant::now(), self.period);
    }

    pub async fn tick(&mut self) {
        tokio::time::sleep_until(self.due).await;
        self.reset();
    }
}

/// Lets a task that has found nothing to do in the database sleep until that is written to.
#[derive(Debug)]
pub struct Writes {
    own: watch::Receiver<()>,
    limit: Duration,
}

impl Writes {
    pub fn of(store: &store::Store) -> Self {
        // The writes of other servers are not announced.
        Self { own: store.subscribe(), limit: Duration::from_secs(if store.is_shared() { 6 } else { 120 }) }
    }

    /// Returns at once if there has been a write since the last call.
    pub async fn next(&mut self) {
        until(self.own.changed(), self.limit).await;
    }
}

/// Runs work that never waits for a task on the blocking pool. A simulation runs it as a task, because a thread would
/// finish at a different point in each run.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    match Simulation::current() {
        Some(_) => tokio::spawn(async { work() }),
        None => tokio::task::spawn_blocking(work),
    }
}
