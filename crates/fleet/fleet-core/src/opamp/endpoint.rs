//! The OpAMP server's `Handler`: authentication, admission and report processing. Nothing here waits for the store,
//! except enrolling an instance_uid that has no live session.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_config::scrub;
use agent_config::secret::Scrubber;
use bytes::Bytes;
use fleet_model::Transport;
use fleet_model::remote_config::{METRICS_CAPABILITY, PAIR_CAPABILITY, USAGE_CAPABILITY};
use fleet_model::trust::{Denied, Origin, Presented};
use fleet_store::{AgentWrite, EnrolOutcome, Enrolment, PresenceChange, SessionStart, Store};
use model::{RunningTime, ServerEpoch, SessionEpoch};
use opamp_proto::{InstanceUid, Part, wire};
use opamp_server::{
    Agent, CloseReason, ConnectRequest, Direction, Disconnect, Forwarding, Handler, Overload, Peer, Refusal,
    Rejection, StatusReport,
};
use server_base::clock;
use server_base::events::Hub;
use server_base::http::client_address::TrustedProxies;
use store::StoreError;
use tokio::time::Instant;

use super::state::AgentState;
use super::write_queue::WriteQueue;
use super::{MessageCaptures, RequestOrigin};
use crate::components::Components;
use crate::configs::Configs;
use crate::custom_messages::{self, CustomMessages};
use crate::enrolment::credentials::{Credentials, Entry};
use crate::enrolment::identity;
use crate::metrics::Counters;
use crate::peers::{Notice, Peers, Uid};
use crate::trust::Trust;

/// Retry delay while the store is not accepting writes (THROTTLE-3; THROTTLE-10 recommends no less).
const STORE_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Retry delay while the agent limit is reached, which requires operator action.
const QUOTA_RETRY_DELAY: Duration = Duration::from_secs(300);

/// A live agent of this server.
pub(crate) type LiveAgent = Agent<Endpoint>;

/// A connection's identity: the credential that it presented and its origin.
#[derive(Debug, Clone)]
pub struct Admission {
    pub(crate) credential: Arc<Entry>,
    pub(crate) presented: Presented,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) origin: Arc<RequestOrigin>,
}

impl PartialEq for Admission {
    /// Compares only the credential, since a polling agent's address may change between requests.
    fn eq(&self, other: &Self) -> bool {
        self.credential.id == other.credential.id && self.presented == other.presented
    }
}

/// The number of enrolled agents and its limit (S37).
#[derive(Debug)]
pub(crate) struct AgentQuota {
    enrolled: AtomicU64,
    max: Option<u64>,
}

impl AgentQuota {
    pub(crate) const fn new(known: u64, max: Option<u64>) -> Self {
        Self { enrolled: AtomicU64::new(known), max }
    }

    /// Reserves a slot for a new agent. Returns `false` at the limit.
    fn try_acquire(&self) -> bool {
        let max = self.max.unwrap_or(u64::MAX);
        let increment = |known| (known < max).then_some(known + 1);
        self.enrolled.fetch_update(Ordering::Relaxed, Ordering::Relaxed, increment).is_ok()
    }

    /// Whether there is a limit.
    pub(crate) const fn is_limited(&self) -> bool {
        self.max.is_some()
    }

    /// Sets the count from the store, which includes agents that other servers enrolled.
    pub(crate) fn set(&self, known: u64) {
        self.enrolled.store(known, Ordering::Relaxed);
    }

    /// Releases the slots of agents that were removed or were already enrolled.
    pub(crate) fn release(&self, count: u64) {
        let decrement = |known: u64| Some(known.saturating_sub(count));
        let _ = self.enrolled.fetch_update(Ordering::Relaxed, Ordering::Relaxed, decrement);
    }
}

/// The OpAMP handler and its dependencies.
#[derive(Debug)]
pub struct Endpoint {
    pub(crate) store: Store,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) write_queue: Arc<WriteQueue>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) configs: Arc<Configs>,
    pub(crate) quota: Arc<AgentQuota>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) proxies: TrustedProxies,
    pub(crate) epoch: ServerEpoch,
    pub(crate) sessions: AtomicU64,
    pub captures: MessageCaptures,
    pub(crate) trust: Trust,
    pub(crate) components: Components,
    pub custom_messages: CustomMessages,
    pub(crate) restart_started: tokio::sync::Notify,
    pub(crate) restart_reports: crate::restarts::Reports,
    pub(crate) attestation: crate::attestation::Attestation,
    pub peers: Arc<Peers>,
    pub(crate) cursor: crate::cluster::invalidation::Cursor,
}

impl Handler for Endpoint {
    type Principal = Admission;
    type Data = AgentState;

    async fn authenticate(&self, request: &ConnectRequest<'_>) -> Result<Admission, Refusal> {
        let token = self.credentials.find(request.headers);
        let presented = self.trust.authenticate(request, token.is_some()).await?;
        let credential =
            token.filter(|_| matches!(presented, Presented::Shared(_))).unwrap_or_else(Entry::none);
        let address = request.peer.address.map(|peer| self.proxies.client(peer, request.headers).address);
        Ok(Admission { credential, presented, address, origin: RequestOrigin::of(request.headers) })
    }

    async fn identify(
        &self,
        admission: &Admission,
        uid: InstanceUid,
        first: &StatusReport<'_>,
    ) -> Result<Option<InstanceUid>, Rejection> {
        let previous =
            Box::pin(identity::previous_uid(&self.store, admission.credential.id, uid, first)).await;
        let previous = previous.map_err(|error| self.store_failed(error))?;
        if let Some(previous) = previous {
            tracing::info!(agent = %previous, "agent {previous} restarted as {uid} and is told its previous instance_uid");
        }
        Ok(previous)
    }

    async fn admit(&self, agent: &Arc<LiveAgent>, first: &StatusReport<'_>) -> Result<(), Rejection> {
        if self.write_queue.is_failing() {
            return Err(unavailable(STORE_RETRY_DELAY));
        }
        let now = clock::now();
        let session = self.sessions.fetch_add(1, Ordering::Relaxed) + 1;
        let mut write = self.empty_write(agent, session, now);
        write.session = Some(session_start(agent, now));
        add_report(&mut write, agent, first, &self.configs.plan().secrets.scrubber);
        let outcome = self.enrol(agent, write, now).await?;
        let uid = agent.instance_uid();
        if agent.principal().credential.has_labels
            && (outcome != EnrolOutcome::Known || !self.configs.plan().has_labels(&[uid]))
        {
            let labelled = self.configs.admit_labels(&self.credentials.unlabelled, uid).await;
            labelled.map_err(|error| self.store_failed(error))?;
        }
        Box::pin(self.configs.load_recovered(agent)).await.map_err(|error| self.store_failed(error))?;
        if outcome != EnrolOutcome::Enrolled {
            Box::pin(self.configs.recall_packages(agent)).await.map_err(|error| self.store_failed(error))?;
            let recalled = Box::pin(custom_messages::recall(&self.store, agent, first)).await;
            recalled.map_err(|error| self.store_failed(error))?;
        }
        agent.data().admit(session, now, outcome == EnrolOutcome::Enrolled);
        agent.principal().credential.touch(now);
        Ok(())
    }

    fn reported(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        let state = agent.data();
        if report.is_first() && agent.principal().credential.is_revoked() {
            // Revoked during admission, when the revocation could not see this session yet.
            agent.close(CloseReason::Policy);
        }
        // The first offers already depend on the agent's custom capabilities.
        custom_messages::reported(agent, report);
        self.configs.reported(agent, report);
        self.trust.reported(agent, report);
        self.components.reported(agent, report);
        self.configs.changes.mark(agent.instance_uid());
        if report.is_first() && state.was_enrolled() {
            return;
        }
        let now = clock::now();
        let new_write = || self.empty_write(agent, state.session(), now);
        self.write_queue.push(agent, new_write, |write| {
            if report.is_first() {
                write.session = Some(session_start(agent, state.since()));
            }
            write.last_seen = now;
            add_report(write, agent, report, &self.configs.plan().secrets.scrubber);
        });
    }

    fn custom_message(&self, agent: &Arc<LiveAgent>, message: wire::CustomMessage) {
        match message.capability.as_str() {
            METRICS_CAPABILITY => self.configs.relayed_metrics(agent, &message),
            PAIR_CAPABILITY => self.configs.handle_pair_ack(agent, &message),
            USAGE_CAPABILITY => self.configs.reported_usage(agent, &message),
            _ => self.custom_messages.received(agent, message),
        }
    }

    fn command_status(&self, agent: &Arc<LiveAgent>, status: wire::CommandStatus) {
        self.restart_reports.push(agent.instance_uid(), &status, &self.configs.plan().secrets.scrubber);
    }

    fn connection_settings_requested(
        &self,
        agent: &Arc<LiveAgent>,
        request: wire::OpAmpConnectionSettingsRequest,
    ) -> Result<(), String> {
        self.trust.handle_csr(agent, request)
    }

    fn renamed(&self, admission: &Admission, old: InstanceUid, new: InstanceUid) {
        if matches!(admission.presented, Presented::Own { owner, .. } if owner == old) {
            self.trust.allow_rename(old, new);
            self.peers.publish(Notice::Renamed(Uid(old), Uid(new)));
        }
    }

    fn disconnected(&self, agent: &Arc<LiveAgent>, why: Disconnect) {
        tracing::debug!(agent = %agent.instance_uid(), ?why, "agent {} disconnected", agent.instance_uid());
        self.configs.changes.mark(agent.instance_uid());
        if matches!(why, Disconnect::Moved) || agent.data().session() == 0 {
            return;
        }
        self.configs.record_unanswered(agent);
        if matches!(why, Disconnect::Goodbye) {
            self.configs.departed(agent);
        }
        let is_orderly = matches!(why, Disconnect::Goodbye | Disconnect::Renamed(_));
        let now = clock::now();
        let last_seen = clock::ago(agent.idle_time(), agent.last_heard());
        let new_write = || self.empty_write(agent, agent.data().session(), last_seen);
        self.write_queue.push(agent, new_write, |write| {
            write.last_seen = last_seen;
            write.mark = Some(if is_orderly {
                PresenceChange::Departed(now)
            } else {
                PresenceChange::Disconnected(now)
            });
        });
    }

    fn passed(&self, agent: &Arc<LiveAgent>, direction: Direction, message: &[u8]) {
        if self.captures.is_active() {
            self.captures.record(agent.instance_uid(), clock::now(), direction, message);
        }
    }

    fn forward(&self, request: &http::request::Parts, peer: &Peer, message: &Bytes) -> Option<Forwarding> {
        super::polls::forward(&self.peers.cluster, request, peer, message)
    }

    fn may_be_gateway(&self, admission: &Admission) -> bool {
        // An anonymous connection can never be given a configuration, so no gateway uses one.
        matches!(admission.presented, Presented::Shared(Origin::Token | Origin::Bootstrap))
            && !admission.credential.is_revoked()
    }

    fn gateway_message(
        &self,
        admission: &Admission,
        message: wire::CustomMessage,
    ) -> Option<wire::CustomMessage> {
        super::bindplane_gateway::answer(self, admission, &message)
    }

    fn available_for(&self) -> Duration {
        clock::now().since(clock::resumed_at())
    }

    fn backpressure(&self) -> Option<Duration> {
        self.write_queue.backpressure(clock::now)
    }

    fn overload(&self) -> Option<Overload> {
        self.write_queue.is_over_limit().then_some(Overload { retry_after: Some(STORE_RETRY_DELAY) })
    }
}

impl Endpoint {
    /// Creates an empty write for an agent's session.
    fn empty_write(&self, agent: &Arc<LiveAgent>, session: u64, now: RunningTime) -> AgentWrite {
        AgentWrite::new(agent.instance_uid(), SessionEpoch { server: self.epoch, session }, now)
    }

    /// Records a change in an agent's connection state.
    pub(crate) fn mark(&self, agent: &Arc<LiveAgent>, mark: PresenceChange) {
        let last_seen = clock::ago(agent.idle_time(), agent.last_heard());
        let new_write = || self.empty_write(agent, agent.data().session(), last_seen);
        self.write_queue.push(agent, new_write, |write| {
            write.last_seen = last_seen;
            // A disconnect is final for the session.
            if !matches!(write.mark, Some(PresenceChange::Disconnected(_) | PresenceChange::Departed(_))) {
                write.mark = Some(mark);
            }
        });
    }

    /// Checks with the store that the agent may be admitted, and creates its row if it is new.
    async fn enrol(
        &self,
        agent: &Arc<LiveAgent>,
        first: AgentWrite,
        now: RunningTime,
    ) -> Result<EnrolOutcome, Rejection> {
        let uid = agent.instance_uid();
        let counted = self.quota.try_acquire();
        if !counted && !self.is_known(agent).await? {
            tracing::warn!(agent = %uid, "agent {uid} rejected: the --max-agents limit is reached");
            return Err(unavailable(QUOTA_RETRY_DELAY));
        }
        let credential = agent.principal().credential.id;
        let started = Instant::now();
        let outcome = self.trust.admit(agent, Enrolment { credential, now, first }).await;
        if let Ok(Ok(outcome)) = outcome {
            self.counters.record_enrolment(outcome, started.elapsed());
        }
        if counted && !matches!(outcome, Ok(Ok(EnrolOutcome::Enrolled))) {
            self.quota.release(1);
        }
        match outcome.map_err(|error| self.store_failed(error))? {
            Err(Denied::QueueFull) => Err(unavailable(QUOTA_RETRY_DELAY)),
            Err(denied) => {
                tracing::info!(agent = %uid, "agent {uid} refused: {denied}");
                Err(Rejection::Unauthorized(denied.to_string()))
            }
            Ok(outcome) if outcome.is_admitted() => {
                if outcome == EnrolOutcome::Enrolled {
                    self.hub.changed([uid]);
                }
                Ok(outcome)
            }
            Ok(outcome) => {
                tracing::info!(agent = %uid, credential = credential.0, ?outcome, "agent {uid} rejected");
                Err(Rejection::Unauthorized(rejection_message(outcome).to_owned()))
            }
        }
    }

    async fn is_known(&self, agent: &Arc<LiveAgent>) -> Result<bool, Rejection> {
        let binding = self.store.agent_binding(agent.instance_uid()).await;
        binding.map(|binding| binding.is_some()).map_err(|error| self.store_failed(error))
    }

    fn store_failed(&self, error: StoreError) -> Rejection {
        if !self.write_queue.is_failing() {
            tracing::error!(error = &error as &dyn std::error::Error, "cannot enrol an agent");
        }
        unavailable(STORE_RETRY_DELAY)
    }
}

const fn unavailable(retry_after: Duration) -> Rejection {
    Rejection::Unavailable(Overload { retry_after: Some(retry_after) })
}

const fn rejection_message(outcome: EnrolOutcome) -> &'static str {
    match outcome {
        EnrolOutcome::BoundToOther { .. } => {
            "this instance_uid is enrolled with another token that is still valid"
        }
        EnrolOutcome::Expired => "this token has expired; only agents already enrolled with it can connect",
        EnrolOutcome::Revoked | EnrolOutcome::NoCredential => "this token was revoked",
        EnrolOutcome::Enrolled | EnrolOutcome::Rebound { .. } | EnrolOutcome::Known => "",
    }
}

fn session_start(agent: &Arc<LiveAgent>, since: RunningTime) -> SessionStart {
    let transport = transport_of(agent.transport());
    let peer_address = agent.principal().address.map(|address| address.to_string()).unwrap_or_default();
    SessionStart { transport, peer_address, since }
}

/// Converts a transport to the model's type.
pub(crate) const fn transport_of(transport: opamp_server::Transport) -> Transport {
    match transport {
        opamp_server::Transport::WebSocket => Transport::WebSocket,
        opamp_server::Transport::Http => Transport::Http,
    }
}

/// Copies what changed, without stored secrets: a message's bytes do not outlive the call.
fn add_report(
    write: &mut AgentWrite,
    agent: &Arc<LiveAgent>,
    report: &StatusReport<'_>,
    scrubber: &Scrubber,
) {
    write.sequence_num = report.sequence_num();
    if report.capabilities_changed() || report.is_first() {
        write.capabilities = Some(agent.read(|session| session.capabilities()));
    }
    for part in report.changed().iter() {
        let Some(raw) = report.raw(part) else { continue };
        let scrubbed = scrub::scrub_part(scrubber, part, raw);
        if let (Part::EffectiveConfig, Some(stored)) = (part, &scrubbed) {
            agent.data().set_scrubbed(raw, stored);
        }
        write.parts.set(part, Some(scrubbed.unwrap_or_else(|| Bytes::copy_from_slice(raw))));
    }
}
