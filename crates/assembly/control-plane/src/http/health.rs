//! `/healthz` and `/readyz`: unauthenticated liveness and readiness probes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::State;
use server_base::clock;
use server_base::http::problem::ApiError;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::http::Context;

/// How long a readiness result is cached, so that frequent probes are cheap.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Minimum free disk space. With less, the next burst of reports may not fit.
const MIN_FREE_BYTES: u64 = 16 * 1024 * 1024;
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The cached readiness result, and whether the server is draining.
#[derive(Debug, Default)]
pub(crate) struct Readiness(Mutex<Option<(Instant, Result<(), String>)>>, AtomicBool);

impl Readiness {
    /// Fails the check from now on, so that load balancers stop sending new connections.
    pub(crate) fn drain(&self) {
        self.1.store(true, Ordering::Relaxed);
    }
}

/// `GET /healthz`: the process is alive.
pub(super) async fn healthz() -> &'static str {
    "ok\n"
}

/// `GET /readyz`: the server can read and write the database.
pub(super) async fn readyz(State(context): State<Context>) -> Result<&'static str, ApiError> {
    if context.readiness.1.load(Ordering::Relaxed) {
        return Err(ApiError::unavailable("the server is shutting down", RETRY_AFTER));
    }
    let failing = context.base.supervisor.failing();
    if !failing.is_empty() {
        let reason = format!("background tasks keep crashing: {}; see the server's log", failing.join(", "));
        return Err(ApiError::unavailable(reason, RETRY_AFTER));
    }
    let mut last = context.readiness.0.lock().await;
    let result = match &*last {
        Some((at, result)) if at.elapsed() < CACHE_TTL => result.clone(),
        _ => check_database(&context).await,
    };
    if !matches!(&*last, Some((at, _)) if at.elapsed() < CACHE_TTL) {
        *last = Some((Instant::now(), result.clone()));
    }
    result.map(|()| "ready\n").map_err(|reason| ApiError::unavailable(reason, RETRY_AFTER))
}

async fn check_database(context: &Context) -> Result<(), String> {
    let unavailable = |error: store::StoreError| format!("database unavailable: {error}");
    context.base.store.setting("ready").await.map_err(unavailable)?;
    if context.fleet.metrics().writes_failing() {
        return Err("the database is not accepting writes".to_owned());
    }
    let free = context.base.store.free_space().await.map_err(unavailable)?;
    if free < MIN_FREE_BYTES {
        return Err(format!(
            "the database disk is full: {} KiB free, {} required",
            free / 1024,
            MIN_FREE_BYTES / 1024
        ));
    }
    // Write the liveness marker, as is done every minute. On an idle server, nothing else would reveal failing writes.
    context.fleet.store.mark_alive(clock::now()).await.map_err(unavailable)
}
