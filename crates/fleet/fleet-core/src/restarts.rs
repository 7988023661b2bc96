//! Restart commands. Each is sent once, because an agent may run a repeated one again. Whichever server holds the
//! agent's session stores the result that it reports. The leader settles timeouts, and agents that report no result.
//! It begins the next stage once every agent of the last has come back, and ends the restart if one has not.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use std::time::Duration;

use agent_config::effects::Effect;
use agent_config::secret::Scrubber;
use fleet_model::assignment::rollout::batch_size;
use fleet_model::remote_config::DRAIN_CAPABILITY;
use fleet_model::restart::reported_state;
use fleet_model::states::RestartState;
use fleet_store::{CommandId, DueRestart, RestartReport, RestartStages, RestartTarget};
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message as _};
use opamp_proto::{InstanceUid, Part};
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

/// Why a restart, or a stage of one, was not begun.
#[derive(Debug, thiserror::Error)]
pub enum BeginError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the system random number generator failed")]
    Random(#[from] std::io::Error),
}

/// How a restart is to go through its agents.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    pub batch_percent: u8,
    /// For each stage.
    pub timeout: Duration,
    pub keeps_queues: bool,
}

/// Records a restart, sends the commands of its first stage and returns the restart's ID.
pub async fn begin(
    server: &Server<Endpoint>,
    uids: Vec<InstanceUid>,
    options: Options,
    entry: AuditEntry,
) -> Result<i64, BeginError> {
    let endpoint = server.handler();
    let known = connected(server, &uids).await;
    let ready = known.values().filter(|readiness| readiness.state() == RestartState::Requested).count();
    let batch_size = batch_size(ready as u64, options.batch_percent);
    let mut targets = Vec::new();
    let mut requested = 0;
    for uid in uids {
        let readiness = known.get(&uid).copied();
        let is_ready = readiness.map(Readiness::state) == Some(RestartState::Requested);
        requested += u64::from(is_ready);
        let waits = is_ready && requested > batch_size;
        targets.push(if waits { unsent(uid, RestartState::Waiting) } else { target(uid, readiness)? });
    }
    let commands = commands(&targets);
    let deadline = clock::now().after(options.timeout);
    let stages = RestartStages { batch_size, keeps_queues: options.keeps_queues, deadline };
    let id = endpoint.store.begin_restart(targets, stages, entry).await?;
    endpoint.restart_started.notify_one();
    send_everywhere(server, &commands).await;
    Ok(id)
}

/// Begins a restart's next stage, or ends the restart.
async fn advance(server: &Server<Endpoint>, restart: DueRestart) -> Result<(), BeginError> {
    let targets = next_stage(server, &restart).await?;
    if targets.is_empty() {
        return Ok(());
    }
    let commands = commands(&targets);
    server.handler().store.begin_restart_stage(restart.id, targets, clock::now()).await?;
    send_everywhere(server, &commands).await;
    Ok(())
}

/// The agents whose wait ends now, each with its next state.
async fn next_stage(
    server: &Server<Endpoint>,
    restart: &DueRestart,
) -> Result<Vec<RestartTarget>, BeginError> {
    // The lost part of the history may have sent these commands already.
    let is_restored =
        server.handler().configs.recovery().lost_at.is_some_and(|at| restart.requested_at <= at);
    if restart.has_failure || is_restored {
        return Ok(restart.waiting.iter().map(|uid| unsent(*uid, RestartState::Skipped)).collect());
    }
    let known = connected(server, &restart.waiting).await;
    let mut blocked = HashSet::new();
    if restart.stages.keeps_queues {
        blocked.extend(queue_losses(server, &restart.waiting).await?.into_iter().map(|(uid, _)| uid));
    }
    let available = restart.waiting.iter().filter(|uid| known.contains_key(*uid) && !blocked.contains(*uid));
    let mut targets = Vec::new();
    for uid in available.take(restart.stages.batch_size as usize) {
        targets.push(target(*uid, known.get(uid).copied())?);
    }
    // Until the timeout, the others may reconnect or drain their queues.
    if targets.is_empty() && clock::now() >= restart.stages.deadline {
        for uid in &restart.waiting {
            let state = if known.contains_key(uid) { RestartState::Skipped } else { RestartState::Offline };
            targets.push(unsent(*uid, state));
        }
    }
    Ok(targets)
}

/// The agents whose restart would lose queued data now. Muster's supervisor delays a restart itself.
pub async fn queue_losses(
    server: &Server<Endpoint>,
    uids: &[InstanceUid],
) -> Result<Vec<(InstanceUid, Vec<Effect>)>, StoreError> {
    let endpoint = server.handler();
    let mut losses = Vec::new();
    for (uid, effects) in endpoint.configs.restart_losses(uids).await {
        let agent = endpoint.store.get_agent(uid).await?;
        let part = agent.and_then(|agent| agent.parts.get(Part::CustomCapabilities).cloned());
        let custom = wire::CustomCapabilities::decode(part.unwrap_or_default()).unwrap_or_default();
        if custom.capabilities.iter().all(|capability| capability != DRAIN_CAPABILITY) {
            losses.push((uid, effects));
        }
    }
    Ok(losses)
}

/// The readiness of those agents that are connected to any server.
async fn connected(server: &Server<Endpoint>, uids: &[InstanceUid]) -> HashMap<InstanceUid, Readiness> {
    let uids = wrap(uids.iter().copied());
    let (local, remote) = tokio::join!(
        states(server, uids.clone()),
        server.handler().peers.cluster.call_all::<Vec<_>>(route::RESTARTABLE, &uids, TIMEOUT)
    );
    remote
        .into_iter()
        .flat_map(|(_, states)| states.unwrap_or_default())
        .chain(local)
        .map(|(Uid(uid), state)| (uid, state))
        .collect()
}

const fn unsent(uid: InstanceUid, state: RestartState) -> RestartTarget {
    RestartTarget { uid, state, command_id: None }
}

/// An agent whose turn it is.
fn target(uid: InstanceUid, readiness: Option<Readiness>) -> Result<RestartTarget, BeginError> {
    let state = readiness.map_or(RestartState::Offline, Readiness::state);
    let command_id = match readiness {
        Some(Readiness::ReportsResult) => Some(random::bytes()?),
        _ => None,
    };
    Ok(RestartTarget { uid, state, command_id })
}

fn commands(targets: &[RestartTarget]) -> Vec<Command> {
    let requested = targets.iter().filter(|target| target.state == RestartState::Requested);
    requested.map(|target| (Uid(target.uid), target.command_id)).collect()
}

async fn send_everywhere(server: &Server<Endpoint>, commands: &[Command]) {
    send(server, commands);
    server.handler().peers.call_reachable::<()>(route::RESTART, &commands).await;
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

impl Readiness {
    /// The state of an agent once it is its turn.
    const fn state(self) -> RestartState {
        match self {
            Self::Unapproved => RestartState::Unapproved,
            Self::Unsupported => RestartState::Unsupported,
            Self::Ready | Self::ReportsResult => RestartState::Requested,
        }
    }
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

/// Records outcomes and begins stages while any restart is open, including those from before the server started.
pub(crate) async fn run(server: Server<Endpoint>) {
    loop {
        match step(&server).await {
            Ok(0) => server.handler().restart_started.notified().await,
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot advance restarts; retrying"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns how many agents had no outcome.
async fn step(server: &Server<Endpoint>) -> Result<usize, BeginError> {
    let store = &server.handler().store;
    let mut pending = store.settle_restarts(clock::now()).await?;
    for restart in store.due_restarts().await? {
        pending += restart.waiting.len();
        advance(server, restart).await?;
    }
    Ok(pending)
}
