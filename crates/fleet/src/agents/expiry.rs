//! Forgets agents that have been gone for long, and texts that nobody refers to any more.

use std::time::Duration;

use model::UnixMillis;
use opamp_proto::InstanceUid;
use server_base::clock;
use store::StoreError;

use crate::Runtime;

const PERIOD: Duration = Duration::from_secs(600);
/// In one transaction, so that agents that report meanwhile do not wait.
pub(super) const AT_ONCE: u32 = 500;

pub(crate) async fn run(runtime: Runtime) {
    tokio::join!(by_setting(&runtime), by_token(&runtime));
}

async fn by_setting(runtime: &Runtime) {
    let mut clock = server_base::tasks::every(PERIOD);
    loop {
        clock.tick().await;
        warn(turn(runtime).await);
    }
}

/// Agents could not connect while no server ran, so their time starts with this task at the earliest.
async fn by_token(runtime: &Runtime) {
    let since = clock::now();
    loop {
        let added = runtime.credentials.expiry_added.notified();
        let Some(shortest) = runtime.credentials.shortest_expiry() else {
            added.await;
            continue;
        };
        let period = (shortest / 4).clamp(Duration::from_secs(1), PERIOD);
        if tokio::time::timeout(period, added).await.is_err() {
            warn(expire_ephemeral(runtime, since).await);
        }
    }
}

fn warn(result: Result<(), StoreError>) {
    if let Err(error) = result {
        tracing::warn!(error = &error as &dyn std::error::Error, "cannot remove expired agents");
    }
}

async fn expire_ephemeral(runtime: &Runtime, since: UnixMillis) -> Result<(), StoreError> {
    while removed(runtime, runtime.store.expire_ephemeral_agents((since, clock::now()), AT_ONCE).await?).await
    {
    }
    Ok(())
}

/// Whether more may be due.
async fn removed(runtime: &Runtime, gone: Vec<InstanceUid>) -> bool {
    if !gone.is_empty() {
        tracing::info!(
            agents = gone.len(),
            "removed {} agents that were disconnected for too long",
            gone.len()
        );
        super::forgotten(runtime.server.handler(), &gone).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    gone.len() == AT_ONCE as usize
}

async fn turn(runtime: &Runtime) -> Result<(), StoreError> {
    if let Some(expiry) = runtime.settings.agent_expiry {
        while removed(runtime, runtime.store.expire_agents(clock::now().before(expiry), AT_ONCE).await?).await
        {
        }
    }
    while runtime.store.sweep_blobs(AT_ONCE).await? > 0 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
