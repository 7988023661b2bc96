//! Notes each minute that this server is alive, so that agents which a crash cuts off read as disconnected since
//! then; and writes when tokens were used last.

use std::time::Duration;

use server_base::clock;

use crate::Runtime;

const PERIOD: Duration = Duration::from_secs(60);

pub(crate) async fn run(runtime: Runtime) {
    let mut clock = server_base::tasks::every(PERIOD);
    loop {
        clock.tick().await;
        let written = async {
            runtime.store.mark_alive(clock::now()).await?;
            if runtime.store.is_shared() && runtime.census.is_limited() {
                let counts = runtime.store.agent_counts().await?;
                runtime.census.set(counts.total + counts.replaced);
            }
            runtime.store.touch_credentials(runtime.credentials.take_uses()).await
        };
        if let Err(error) = written.await {
            tracing::warn!(error = &error as &dyn std::error::Error, "cannot record the server heartbeat");
        }
    }
}
