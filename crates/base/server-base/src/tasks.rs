//! Supervision, timers and shutdown for background tasks.

mod supervisor;

use std::time::Duration;

pub use supervisor::Supervisor;
use tokio::sync::watch;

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
