//! Restart commands. Each is sent once; its outcome is read from the agents' stored reports.

use std::collections::HashMap;
use std::time::Duration;

use fleet_model::restart::REQUESTED;
use fleet_model::states::RestartState;
use opamp_proto::InstanceUid;
use opamp_proto::wire::AgentCapabilities::AcceptsRestartCommand;
use opamp_server::Server;
use server_base::clock;
use store::{AuditEntry, StoreError};

use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{TIMEOUT, Uid, route, wrap};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Records a restart, sends the commands and returns the restart's ID.
pub async fn begin(
    server: &Server<Endpoint>,
    uids: Vec<InstanceUid>,
    timeout: Duration,
    entry: AuditEntry,
) -> Result<i64, StoreError> {
    let endpoint = server.handler();
    let uids = wrap(uids);
    let (local, remote) = tokio::join!(
        states(server, uids.clone()),
        endpoint.peers.cluster.call_all::<Vec<_>>(route::RESTARTABLE, &uids, TIMEOUT)
    );
    let known: HashMap<_, _> = remote
        .into_iter()
        .flat_map(|(_, states)| states.unwrap_or_default())
        .chain(local)
        .map(|(Uid(uid), state)| (uid, state))
        .collect();
    let state = |uid| match known.get(uid) {
        None => RestartState::Offline.as_str(),
        Some(Readiness::Unapproved) => RestartState::Unapproved.as_str(),
        Some(Readiness::Unsupported) => RestartState::Unsupported.as_str(),
        Some(Readiness::Ready) => REQUESTED,
    };
    let states: Vec<_> = uids.iter().map(|Uid(uid)| (*uid, state(uid))).collect();
    let live = wrap(states.iter().filter(|(_, state)| *state == REQUESTED).map(|(uid, _)| *uid));
    let id = endpoint.store.begin_restart(states, clock::now().after(timeout), entry).await?;
    endpoint.restart_started.notify_one();
    send(server, live.clone());
    endpoint.peers.call_reachable::<()>(route::RESTART, &live).await;
    Ok(id)
}

/// Whether a connected agent can be restarted.
#[derive(Debug, Clone, Copy, serde::Serialize, serde::Deserialize)]
pub(crate) enum Readiness {
    Unapproved,
    Unsupported,
    Ready,
}

/// Returns the readiness of the given agents that are on this server.
pub(crate) async fn states(server: &Server<Endpoint>, uids: Vec<Uid>) -> Vec<(Uid, Readiness)> {
    // The start times to compare with must be stored first.
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, server.handler().write_queue.flush()).await;
    let state =
        |agent: &LiveAgent| match agent.read(|session| session.capabilities().has(AcceptsRestartCommand)) {
            _ if !agent.data().is_approved() => Readiness::Unapproved,
            false => Readiness::Unsupported,
            true => Readiness::Ready,
        };
    uids.into_iter().filter_map(|uid| Some((uid, state(&*server.agents().get(uid.0)?)))).collect()
}

/// Sends the command to those agents that are on this server. One that has disconnected meanwhile times out.
pub(crate) fn send(server: &Server<Endpoint>, uids: Vec<Uid>) {
    for agent in uids.into_iter().filter_map(|uid| server.agents().get(uid.0)) {
        let _ = agent.restart();
    }
}

/// Records outcomes while any restart is open, including those from before the server started.
pub(crate) async fn run(server: Server<Endpoint>) {
    let endpoint = server.handler();
    loop {
        match endpoint.store.settle_restarts(clock::now()).await {
            Ok(0) => endpoint.restart_started.notified().await,
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot record restart outcomes; retrying"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
