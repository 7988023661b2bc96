//! Restart commands. Each is sent once; its outcome is read from the agents' stored reports.

pub(crate) mod routes;

use std::time::Duration;

use model::restart::REQUESTED;
use opamp_proto::InstanceUid;
use opamp_proto::wire::AgentCapabilities::AcceptsRestartCommand;
use opamp_server::Server;
use server_base::clock;
use store::{AuditEntry, StoreError};

use crate::opamp::Endpoint;

const PERIOD: Duration = Duration::from_millis(500);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Records a restart and then sends the commands; its id.
async fn begin(
    server: &Server<Endpoint>,
    uids: Vec<InstanceUid>,
    timeout: Duration,
    entry: AuditEntry,
) -> Result<i64, StoreError> {
    let endpoint = server.handler();
    // The start times to compare with must be stored first.
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, endpoint.outgoing.flush()).await;
    let (mut states, mut live) = (Vec::new(), Vec::new());
    for uid in uids {
        let state = match server.agents().get(uid) {
            None => "offline",
            Some(agent) if !agent.data().is_approved() => "unapproved",
            Some(agent) if !agent.read(|session| session.capabilities().has(AcceptsRestartCommand)) => {
                "unsupported"
            }
            Some(agent) => {
                live.push(agent);
                REQUESTED
            }
        };
        states.push((uid, state));
    }
    let id = endpoint.store.begin_restart(states, clock::now().after(timeout), entry).await?;
    endpoint.restart_begun.notify_one();
    for agent in live {
        // An agent that has disconnected meanwhile times out.
        let _ = agent.restart();
    }
    Ok(id)
}

/// Records outcomes while any restart is open, including those from before the server started.
pub(crate) async fn run(server: Server<Endpoint>) {
    let endpoint = server.handler();
    loop {
        match endpoint.store.settle_restarts(clock::now()).await {
            Ok(0) => endpoint.restart_begun.notified().await,
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot record restart outcomes; retrying"),
        }
        tokio::time::sleep(PERIOD).await;
    }
}
