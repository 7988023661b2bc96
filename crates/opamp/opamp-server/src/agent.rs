//! A live agent: its session, its connection and its application data.
//!
//! Specification: [Operation](https://opentelemetry.io/docs/specs/opamp/#operation).

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use opamp_proto::server::{ConfigOffer, ConnectionOffer, PackagesOffer, SendError, ServerSession, Transport};
use opamp_proto::{InstanceUid, Moment, wire};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::clock::Clock;
use crate::handler::Handler;
use crate::outbox::Outbox;
use crate::signing::{Attestation, ChainNumber};

/// The remote end of a connection.
#[derive(Debug, Clone, Default)]
pub struct Peer {
    /// The peer address. Behind a trusted proxy, this is the client's address.
    pub address: Option<SocketAddr>,
    /// The client certificate (DER) that TLS verified, if there was one.
    pub certificate: Option<Arc<[u8]>>,
}

/// Why the server closes a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// 1001: the server is going away.
    GoingAway,
    /// 1008: the credential is no longer valid, or is not valid for this agent.
    Policy,
    /// 1003: something other than a binary message.
    NotBinary,
    /// 1009: a message over the limit.
    TooBig,
    /// 1013: the server is overloaded.
    Busy,
    /// 1008: another connection of the same agent took over.
    Replaced,
}

/// Why an agent's session ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disconnect {
    /// The agent sent `agent_disconnect`.
    Goodbye,
    /// The peer closed the connection cleanly.
    Closed,
    /// The connection failed.
    Broken,
    /// The agent was silent for too long.
    Silent,
    /// The server closed it.
    Server(CloseReason),
    /// The agent continues under another instance_uid.
    Renamed(InstanceUid),
    /// The agent reconnected on another connection.
    Moved,
}

/// An agent's session and its connection.
#[derive(Debug)]
pub(crate) struct SessionState {
    pub(crate) session: ServerSession,
    /// `None` for an agent that polls.
    pub(crate) outbox: Option<Arc<Outbox>>,
    /// Whether the session ended. The handler gets no further calls for it.
    pub(crate) ended: bool,
    pub(crate) probe: Option<Box<Probe>>,
    /// The signing chain that the agent was sent last.
    pub(crate) chain_sent: Option<ChainNumber>,
}

/// An unanswered request for a sign of life.
#[derive(Debug)]
pub(crate) struct Probe {
    since: Moment,
    is_due: bool,
    waiters: Vec<oneshot::Sender<()>>,
}

impl SessionState {
    /// Records that the agent has sent a message.
    pub(crate) fn answer_probe(&mut self) {
        let Some(probe) = self.probe.take() else { return };
        for waiter in probe.waiters {
            let _ = waiter.send(());
        }
    }

    /// Whether a probe has to be sent now.
    pub(crate) fn take_due_probe(&mut self) -> bool {
        self.probe.as_mut().is_some_and(|probe| std::mem::take(&mut probe.is_due))
    }

    pub(crate) const fn attestation(&self) -> Attestation {
        Attestation::of(self.session.capabilities())
    }

    /// When to repeat an offer. An agent that may be gone must not use up its attempts.
    pub(crate) fn deadline(&self) -> Option<Moment> {
        if self.probe.is_some() { None } else { self.session.poll_timeout() }
    }
}

/// One live agent.
pub struct Agent<H: Handler> {
    uid: InstanceUid,
    principal: H::Principal,
    peer: Arc<Peer>,
    clock: Clock,
    poller: bool,
    last_seen: AtomicU64,
    live: Mutex<SessionState>,
    data: H::Data,
}

impl<H: Handler> std::fmt::Debug for Agent<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agent").field("uid", &self.uid).finish_non_exhaustive()
    }
}

/// Parameters for `Agent::new`.
pub(crate) struct NewAgent<H: Handler> {
    pub(crate) uid: InstanceUid,
    pub(crate) transport: Transport,
    pub(crate) principal: H::Principal,
    pub(crate) peer: Arc<Peer>,
    pub(crate) outbox: Option<Arc<Outbox>>,
    pub(crate) clock: Clock,
}

impl<H: Handler> Agent<H> {
    pub(crate) fn new(new: NewAgent<H>) -> Self {
        let session = ServerSession::new(new.uid, new.transport);
        Self {
            uid: new.uid,
            principal: new.principal,
            peer: new.peer,
            clock: new.clock,
            poller: new.outbox.is_none(),
            last_seen: AtomicU64::new(new.clock.now().0),
            live: Mutex::new(SessionState {
                session,
                outbox: new.outbox,
                ended: false,
                probe: None,
                chain_sent: None,
            }),
            data: H::Data::default(),
        }
    }

    /// The instance_uid.
    pub const fn instance_uid(&self) -> InstanceUid {
        self.uid
    }

    /// Returns the authenticated principal of the agent's connection.
    pub const fn principal(&self) -> &H::Principal {
        &self.principal
    }

    /// Returns the remote end of the agent's connection.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the application's data for this agent.
    pub const fn data(&self) -> &H::Data {
        &self.data
    }

    /// Runs `read` with the session locked. Keep it short, since it blocks the connection.
    pub fn read<R>(&self, read: impl FnOnce(&ServerSession) -> R) -> R {
        read(&self.lock().session)
    }

    /// How the agent is connected.
    pub fn transport(&self) -> Transport {
        if self.poller { Transport::Http } else { Transport::WebSocket }
    }

    /// Whether other agents have used its WebSocket. The [`Self::peer`] and the [`Self::principal`] are then those of a
    /// gateway, which answers pings even after this agent has died: see [`Self::probe`].
    ///
    /// A gateway that sends the header `X-OpAMP-Gateway: true` is known from its first agent on.
    pub fn is_behind_gateway(&self) -> bool {
        self.lock().outbox.as_ref().is_some_and(|outbox| outbox.is_gateway())
    }

    /// Asks a WebSocket agent for a sign of life with the `ReportFullState` flag, which every agent must answer. The
    /// session ends if no message follows within [`crate::Settings::poller_timeout`].
    pub fn probe(&self) {
        drop(self.next_message());
    }

    /// For how long the agent has left a [`Self::probe`] unanswered; `None` if it has answered all.
    pub fn unanswered_for(&self) -> Option<Duration> {
        self.lock().probe.as_ref().map(|probe| self.clock.now().since(probe.since))
    }

    /// Probes the agent, and resolves with its next message. Fails if the session ends first.
    pub(crate) fn next_message(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        let since = self.clock.now();
        self.update(|live| {
            if live.outbox.is_none() {
                return;
            }
            let probe = live
                .probe
                .get_or_insert_with(|| Box::new(Probe { since, is_due: true, waiters: Vec::new() }));
            probe.is_due = true;
            probe.waiters.retain(|waiter| !waiter.is_closed());
            probe.waiters.push(sender);
        });
        receiver
    }

    /// Whether the session is still active.
    pub fn is_live(&self) -> bool {
        !self.lock().ended
    }

    /// Returns when the agent was last seen.
    pub fn last_heard(&self) -> SystemTime {
        self.clock.wall(Moment(self.last_seen.load(Ordering::Relaxed)))
    }

    /// Sets the remote configuration to offer, or withdraws it with `None`. It is sent immediately over WebSocket, or
    /// with the next response to a polling agent, and only if the agent's capabilities allow.
    ///
    /// Specification: [Configuration](https://opentelemetry.io/docs/specs/opamp/#configuration).
    pub fn offer_config(&self, offer: Option<Arc<ConfigOffer>>) {
        self.update(|live| live.session.offer_config(offer));
    }

    /// Asks for the current effective configuration: see [`ServerSession::request_effective_config`].
    pub fn request_effective_config(&self) {
        self.update(|live| live.session.request_effective_config());
    }

    /// Sets the agent's connection settings: see [`ServerSession::offer_connection_settings`].
    ///
    /// Specification: [Connection Settings Management](https://opentelemetry.io/docs/specs/opamp/#connection-settings-management).
    pub fn offer_connection_settings(&self, offer: Option<Arc<ConnectionOffer>>) {
        self.update(|live| live.session.offer_connection_settings(offer));
    }

    /// Sets the agent's packages: see [`ServerSession::offer_packages`].
    ///
    /// Specification: [Packages](https://opentelemetry.io/docs/specs/opamp/#packages).
    pub fn offer_packages(&self, offer: Option<Arc<PackagesOffer>>) {
        self.update(|live| live.session.offer_packages(offer));
    }

    /// Sends the packages again: see [`ServerSession::retry_packages`].
    pub fn retry_packages(&self) {
        self.update(|live| live.session.retry_packages());
    }

    /// Announces the server's custom capabilities to this agent.
    pub fn set_custom_capabilities(&self, capabilities: Vec<String>) {
        self.update(|live| live.session.set_custom_capabilities(capabilities));
    }

    /// Queues a custom message: see [`ServerSession::send_custom_message`].
    pub fn send_custom_message(&self, message: &wire::CustomMessage) -> Result<(), SendError> {
        self.queue(|session| session.send_custom_message(message))
    }

    /// Queues the restart command. [`Handler::sent`] reports when it is sent.
    pub fn restart(&self) -> Result<(), SendError> {
        self.queue(ServerSession::restart)
    }

    /// Like [`Self::restart`], with an ID that comes back in [`Handler::command_status`]: see
    /// [`ServerSession::restart_with_id`].
    pub fn restart_with_id(&self, id: &[u8]) -> Result<(), SendError> {
        self.queue(|session| session.restart_with_id(id))
    }

    /// Refuses an earlier request with BAD_REQUEST: see [`ServerSession::send_error`].
    pub fn send_error(&self, message: String) {
        self.update(|live| live.session.send_error(message));
    }

    /// Asks for the full list of available components.
    pub fn request_components(&self) -> Result<(), SendError> {
        self.queue(ServerSession::request_components)
    }

    fn queue(
        &self,
        queue: impl FnOnce(&mut ServerSession) -> Result<(), SendError>,
    ) -> Result<(), SendError> {
        self.update(|live| if live.ended { Err(SendError::Disconnected) } else { queue(&mut live.session) })
    }

    /// Changes the session and wakes its connection.
    fn update<R>(&self, update: impl FnOnce(&mut SessionState) -> R) -> R {
        let mut live = self.lock();
        let result = update(&mut live);
        if let Some(outbox) = &live.outbox {
            outbox.push(self.uid);
        }
        result
    }

    /// Closes the agent's connection, ending all sessions on it. A polling agent has no connection: its next request is
    /// authenticated again. To remove only this agent, call [`crate::Server::disconnect`].
    pub fn close(&self, reason: CloseReason) {
        if let Some(outbox) = &self.lock().outbox {
            outbox.close(reason);
        }
    }

    /// The runtime that serves its connection, if it has one and is live.
    pub(crate) fn runtime(&self) -> Option<Handle> {
        self.lock().outbox.as_ref().map(|outbox| outbox.runtime().clone())
    }

    /// Whether it polls over HTTP.
    pub(crate) const fn is_poller(&self) -> bool {
        self.poller
    }

    pub(crate) fn lock(&self) -> std::sync::MutexGuard<'_, SessionState> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn touch(&self, now: Moment) {
        self.last_seen.store(now.0, Ordering::Relaxed);
    }

    /// Returns the time since the agent was last seen. A step of the wall clock does not change it.
    pub fn idle_time(&self) -> Duration {
        self.clock.now().since(self.last_seen())
    }

    /// Like [`Self::last_heard`], on the monotonic clock of the server.
    pub fn last_seen(&self) -> Moment {
        Moment(self.last_seen.load(Ordering::Relaxed))
    }
}
