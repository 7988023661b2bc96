//! Applies the retention periods. Defaults apply only to an installation that has had them since its first start, so an
//! upgrade never begins to delete history. The database records which kind it is, and so does every backup.

use std::time::Duration;

use store::{Retention, Store, StoreError};

use crate::Context;

/// The setting that marks an installation to which default periods apply.
const HAS_DEFAULTS: &str = "default_retention";

/// The configured periods.
#[derive(Debug, Clone, Copy)]
pub struct Periods {
    pub without_defaults: Retention,
    pub with_defaults: Retention,
}

/// Turns the default periods on if this is the first start on the database.
pub async fn initialize(store: &Store) -> Result<(), StoreError> {
    match store.server_epoch().0 {
        1 => store.put_setting(HAS_DEFAULTS, "1").await,
        _ => Ok(()),
    }
}

/// Deletes old history, at startup and then every hour.
pub async fn run(context: Context, periods: Periods) {
    loop {
        if context.history.allows_deletion()
            && let Err(error) = prune(&context.store, periods).await
        {
            tracing::warn!(error = &error as &dyn std::error::Error, "cannot delete old history");
        }
        tokio::time::sleep(Duration::from_hours(1)).await;
    }
}

async fn prune(store: &Store, periods: Periods) -> Result<(), StoreError> {
    let has_defaults = store.setting(HAS_DEFAULTS).await?.is_some();
    let retention = if has_defaults { periods.with_defaults } else { periods.without_defaults };
    store.prune_history(retention, crate::clock::now()).await
}
