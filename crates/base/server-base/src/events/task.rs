//! Flushes the event hub every 250 ms.

use std::sync::Arc;

use crate::events::{COALESCE_INTERVAL, Hub};

pub(crate) async fn run(hub: Arc<Hub>) {
    let mut ticks = crate::tasks::every(COALESCE_INTERVAL);
    loop {
        ticks.tick().await;
        hub.flush();
    }
}
