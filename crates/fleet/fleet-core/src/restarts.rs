//! Restart commands. Each is sent once, because an agent may run a repeated one again. Whichever server holds the
//! agent's session stores the result that it reports. The leader settles timeouts, and agents that report no result.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use agent_config::secret::Scrubber;
use fleet_model::restart::reported_state;
use fleet_model::states::RestartState;
use fleet_store::{CommandId, RestartReport, RestartTarget};
use opamp_proto::InstanceUid;
use opamp_proto::wire::{self, AgentCapabilities as Bit};
use opamp_server::Server;
use server_base::{clock, lock, random};
use store::{AuditEntry, StoreError};
use tokio::sync::Notify;

use crate::configs::config_tracker::sanitize_text;
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{TIMEOUT, Uid, route, wrap};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of reports of one agent that wait to be stored.
const MAX_UNSTORED: usize = 64;

/// Why a restart was not begun.
#[derive(Debug, thiserror::Error)]
pub enum BeginError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the system random number generator failed")]
    Random(#[from] std::io::Error),
}

/// Records a restart, sends the commands and returns the restart's ID.
pub async fn begin(
    server: &Server<Endpoint>,
    uids: Vec<InstanceUid>,
    timeout: Duration,
    entry: AuditEntry,
) -> Result<i64, BeginError> {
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
    let mut targets = Vec::new();
    for Uid(uid) in uids {
        let (state, command_id) = match known.get(&uid) {
            None => (RestartState::Offline, None),
            Some(Readiness::Unapproved) => (RestartState::Unapproved, None),
            Some(Readiness::Unsupported) => (RestartState::Unsupported, None),
            Some(Readiness::Ready) => (RestartState::Requested, None),
            Some(Readiness::ReportsResult) => (RestartState::Requested, Some(random::bytes()?)),
        };
        targets.push(RestartTarget { uid, state, command_id });
    }
    let requested = targets.iter().filter(|target| target.state == RestartState::Requested);
    let commands: Vec<Command> = requested.map(|target| (Uid(target.uid), target.command_id)).collect();
    let id = endpoint.store.begin_restart(targets, clock::now().after(timeout), entry).await?;
    endpoint.restart_started.notify_one();
    send(server, &commands);
    endpoint.peers.call_reachable::<()>(route::RESTART, &commands).await;
    Ok(id)
}

/// An agent to restart, and the ID under which it reports the result.
pub(crate) type Command = (Uid, Option<CommandId>);

/// Whether a connected agent can be restarted.
#[derive(Debug, Clone, Copy, serde::Serialize, serde::Deserialize)]
pub(crate) enum Readiness {
    Unapproved,
    Unsupported,
    Ready,
    ReportsResult,
}

fn readiness(agent: &LiveAgent) -> Readiness {
    let capabilities = agent.read(|session| session.capabilities());
    if !agent.data().is_approved() {
        Readiness::Unapproved
    } else if !capabilities.has(Bit::AcceptsRestartCommand) {
        Readiness::Unsupported
    } else if capabilities.has(Bit::ReportsCommandStatus) {
        Readiness::ReportsResult
    } else {
        Readiness::Ready
    }
}

/// Returns the readiness of the given agents that are on this server.
pub(crate) async fn states(server: &Server<Endpoint>, uids: Vec<Uid>) -> Vec<(Uid, Readiness)> {
    // The start times to compare with must be stored first.
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, server.handler().write_queue.flush()).await;
    uids.into_iter().filter_map(|uid| Some((uid, readiness(&*server.agents().get(uid.0)?)))).collect()
}

/// Sends the command to those agents that are on this server. One that has disconnected meanwhile times out.
pub(crate) fn send(server: &Server<Endpoint>, commands: &[Command]) {
    for (uid, command_id) in commands {
        let Some(agent) = server.agents().get(uid.0) else { continue };
        let _ = match command_id {
            Some(id) => agent.restart_with_id(id),
            None => agent.restart(),
        };
    }
}

/// Reported command statuses that wait to be stored.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    unstored: Mutex<HashMap<InstanceUid, Vec<RestartReport>>>,
    received: Notify,
}

impl Reports {
    /// Queues a status, unless it cannot be about a command of ours or says nothing that this version knows.
    pub(crate) fn push(&self, uid: InstanceUid, status: &wire::CommandStatus, scrubber: &Scrubber) {
        let Ok(command_id) = CommandId::try_from(&status.command_id[..]) else { return };
        if status.r#type != wire::CommandType::Restart as i32 {
            return;
        }
        let Some(state) = reported_state(status.status) else { return };
        let is_error = matches!(state, RestartState::Failed | RestartState::Unsupported);
        let error = sanitize_text(&scrubber.scrub_text(&status.error_message));
        let error = (is_error && !error.is_empty()).then_some(error);
        let mut unstored = lock(&self.unstored);
        let reports = unstored.entry(uid).or_default();
        if reports.len() < MAX_UNSTORED {
            reports.push(RestartReport { command_id, state, error });
        }
        self.received.notify_one();
    }

    /// Empties the queue.
    pub(crate) fn take(&self) -> Vec<RestartReport> {
        std::mem::take(&mut *lock(&self.unstored)).into_values().flatten().collect()
    }
}

/// Stores the statuses that this server's agents report, in batches.
pub(crate) async fn store_reports(server: Server<Endpoint>) {
    let endpoint = server.handler();
    loop {
        endpoint.restart_reports.received.notified().await;
        let reports = endpoint.restart_reports.take();
        while let Err(error) = endpoint.store.report_restarts(reports.clone()).await {
            tracing::debug!(%error, "cannot store the results of restarts; retrying");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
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
