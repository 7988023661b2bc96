//! Forgets agents that have been gone for long, and texts that nobody refers to any more.

use std::time::Duration;

use server_base::clock;
use store::StoreError;

use crate::Runtime;

const PERIOD: Duration = Duration::from_secs(600);
/// In one transaction, so that agents that report meanwhile do not wait.
const AT_ONCE: u32 = 500;

pub(crate) async fn run(runtime: Runtime) {
    let mut clock = server_base::tasks::every(PERIOD);
    loop {
        clock.tick().await;
        if let Err(error) = turn(&runtime).await {
            tracing::warn!(error = &error as &dyn std::error::Error, "cannot remove expired agents");
        }
    }
}

async fn turn(runtime: &Runtime) -> Result<(), StoreError> {
    if let Some(expiry) = runtime.settings.agent_expiry {
        loop {
            let gone = runtime.store.expire_agents(clock::now().before(expiry), AT_ONCE).await?;
            if gone.is_empty() {
                break;
            }
            tracing::info!(
                agents = gone.len(),
                "removed {} agents that were disconnected for too long",
                gone.len()
            );
            runtime.census.leave(gone.len() as u64);
            runtime.configs.forget_labels(&gone).await;
            runtime.hub.changed(gone);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    while runtime.store.sweep_blobs(AT_ONCE).await? > 0 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
