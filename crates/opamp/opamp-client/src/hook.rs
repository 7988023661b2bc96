//! Runs application hooks and blocking work, turning a panic or timeout into an error for the server.

use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::time::Duration;

use futures_util::FutureExt as _;

/// The result of an application hook. The error is reported to the server and must not contain secrets.
pub type HookFuture = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

pub(crate) async fn call(limit: Duration, hook: impl FnOnce() -> HookFuture) -> Result<(), String> {
    match tokio::time::timeout(limit, AssertUnwindSafe(async { hook().await }).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err("the agent's hook panicked".to_owned()),
        Err(_) => Err(format!("the agent's hook did not finish within {limit:?}")),
    }
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}
