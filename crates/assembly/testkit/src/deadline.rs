//! Deadlines for test steps, so that a stuck test fails with a message instead of hanging. Tests wait for a state,
//! never for a fixed time, and poll where there is no notification.

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;

/// Timeout for any step, generous enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(20);

/// Initial polling interval.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Polling slows down to this, because each API request costs a debug build milliseconds of CPU time.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Awaits `step`.
///
/// # Panics
/// With `description` if it does not complete within `DEADLINE`.
pub async fn with_deadline<T>(description: &str, step: impl Future<Output = T>) -> T {
    within(DEADLINE, description, step).await
}

/// Polls until `condition` holds.
///
/// # Panics
/// With `description` if it does not hold within `DEADLINE`.
pub async fn until(description: &str, mut condition: impl FnMut() -> bool) {
    until_some(description, async || condition().then_some(())).await;
}

/// Polls until an async `condition` holds.
///
/// # Panics
/// With `description` if it does not hold within `DEADLINE`.
pub async fn until_async(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    until_some(description, async || condition().await.then_some(())).await;
}

/// Polls until `poll` returns `Some`, and returns the value.
///
/// # Panics
/// With `description` if there is no value within `DEADLINE`.
pub async fn until_some<T>(description: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
    within(DEADLINE, description, poll_until_some(poll)).await
}

/// Polls until `poll` returns `Some`. Has no deadline, so wrap it in `within`.
pub async fn poll_until_some<T>(mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let started_at = Instant::now();
    loop {
        if let Some(value) = poll().await {
            return value;
        }
        pause(started_at).await;
    }
}

/// Sleeps between two polls. The interval grows with the time since `started_at`.
pub(crate) async fn pause(started_at: Instant) {
    tokio::time::sleep((started_at.elapsed() / 8).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
}

/// Awaits `step` with a custom timeout.
///
/// # Panics
/// With `description` if it does not complete within `limit`.
pub async fn within<T>(limit: Duration, description: &str, step: impl Future<Output = T>) -> T {
    // Boxed, because the future may hold a whole agent, which is too large to copy between stack frames.
    match tokio::time::timeout(limit, Box::pin(step)).await {
        Ok(value) => value,
        Err(_) => panic!("waited {limit:?} in vain for {description}"),
    }
}
