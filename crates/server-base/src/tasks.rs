//! Timers and shutdown for background tasks.

use std::time::Duration;

use tokio::sync::watch;

/// Resolves when the server stops. The guard that `wait_for` gives must not live over an await.
pub async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stop| *stop).await;
}

/// A clock for a job. Turns that were missed are not made up for.
pub fn every(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}
