//! Applies the retention periods.

use std::time::Duration;

use store::Retention;

use crate::Context;

/// Deletes old history, at startup and then every hour.
pub async fn run(context: Context, retention: Retention) {
    loop {
        if context.history.allows_deletion()
            && let Err(error) = context.store.prune_history(retention, crate::clock::now()).await
        {
            tracing::warn!(error = &error as &dyn std::error::Error, "cannot delete old history");
        }
        tokio::time::sleep(Duration::from_hours(1)).await;
    }
}
