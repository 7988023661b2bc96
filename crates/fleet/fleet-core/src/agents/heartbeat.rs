//! Records a server heartbeat every minute, so that agents cut off by a crash show as disconnected from that time. Also
//! persists the last-use times of tokens.

use std::time::Duration;

use server_base::clock;

use crate::runtime::Runtime;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) async fn run(runtime: Runtime) {
    let mut ticker = server_base::tasks::every(HEARTBEAT_INTERVAL);
    loop {
        ticker.tick().await;
        let written = async {
            runtime.store.mark_alive(clock::now()).await?;
            if runtime.store.is_shared() && runtime.quota.is_limited() {
                let counts = runtime.store.agent_counts().await?;
                runtime.quota.set(counts.total + counts.replaced);
            }
            runtime.store.touch_credentials(runtime.credentials.take_uses()).await
        };
        if let Err(error) = written.await {
            tracing::warn!(error = &error as &dyn std::error::Error, "cannot record the server heartbeat");
        }
    }
}
