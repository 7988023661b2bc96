//! Periodically deletes expired user sessions and stored idempotent responses.

use std::time::Duration;

use crate::http::idempotency::RESPONSE_TTL;
use crate::{Context, clock};

const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

pub(crate) async fn run(context: Context) {
    let store = &context.store;
    let mut ticks = crate::tasks::every(CLEANUP_INTERVAL);
    loop {
        ticks.tick().await;
        if !context.history.allows_deletion() {
            continue;
        }
        let now = clock::now();
        let swept = match store.sweep_sessions(clock::wall()).await {
            Ok(_) => store.sweep_idempotency_keys(now.before(RESPONSE_TTL)).await,
            Err(error) => Err(error),
        };
        if let Err(error) = swept {
            tracing::warn!(error = &error as &dyn std::error::Error, "cannot remove expired sessions");
        }
    }
}
