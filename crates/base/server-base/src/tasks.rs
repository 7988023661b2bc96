//! Supervision, timers and shutdown for background tasks.

mod supervisor;

use std::time::Duration;

pub use supervisor::Supervisor;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::simulation::Simulation;

/// Resolves when the server stops. The guard that `wait_for` returns must not be held across an await.
pub async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stop| *stop).await;
}

/// Returns an interval timer that does not catch up on missed ticks.
pub fn every(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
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
