//! The `Handler` trait, through which an application authenticates agents and receives their reports.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Method, header};
use opamp_proto::server::{Received, Reply};
use opamp_proto::{InstanceUid, Part, PartSet, RawAgentToServer, wire};

use crate::agent::{Agent, Disconnect, Peer};
use crate::server::Transport;

/// The application behind a server. Methods without `async` are called on the connection's task and must not
/// block; none is called while a session is locked.
pub trait Handler: Sized + Send + Sync + 'static {
    /// The result of authentication, kept for the lifetime of the connection.
    type Principal: Clone + PartialEq + Send + Sync + 'static;
    /// Application data stored with each live agent.
    type Data: Default + Send + Sync + 'static;

    /// Accepts or refuses a connection, before the WebSocket upgrade or before an HTTP request's body is read.
    ///
    /// Specification: [Authentication](https://opentelemetry.io/docs/specs/opamp/#authentication).
    fn authenticate(
        &self,
        request: &ConnectRequest<'_>,
    ) -> impl Future<Output = Result<Self::Principal, Refusal>> + Send;

    /// Returns an instance_uid to assign to an agent without a live session in place of `uid`, such as the one that it
    /// had before a restart. If there is one, it is sent to the agent and `first` is not processed.
    fn identify(
        &self,
        principal: &Self::Principal,
        uid: InstanceUid,
        first: &StatusReport<'_>,
    ) -> impl Future<Output = Result<Option<InstanceUid>, Rejection>> + Send {
        let _ = (principal, uid, first);
        std::future::ready(Ok(None))
    }

    /// Admits an instance_uid that has no live session. The first response waits for this.
    fn admit(
        &self,
        agent: &Arc<Agent<Self>>,
        first: &StatusReport<'_>,
    ) -> impl Future<Output = Result<(), Rejection>> + Send;

    /// The agent's state changed. Also called for the first report, after [`Self::admit`].
    fn reported(&self, agent: &Arc<Agent<Self>>, report: &StatusReport<'_>);

    /// The agent's session ended.
    fn disconnected(&self, agent: &Arc<Agent<Self>>, reason: Disconnect);

    /// The agent sent a custom message. Called in order, after [`Self::reported`], and not for a retransmission.
    ///
    /// Specification: [Custom Messages](https://opentelemetry.io/docs/specs/opamp/#custom-messages).
    fn custom_message(&self, agent: &Arc<Agent<Self>>, message: wire::CustomMessage) {
        let _ = (agent, message);
    }

    /// The agent reported the progress or result of a command. Called after [`Self::reported`], and again whenever the
    /// agent repeats it. `status.status()` is UNSET for a state of a later version.
    ///
    /// Specification: [Command Status Reporting](https://opentelemetry.io/docs/specs/opamp/#command-status-reporting).
    fn command_status(&self, agent: &Arc<Agent<Self>>, status: wire::CommandStatus) {
        let _ = (agent, status);
    }

    /// The agent requests OpAMP connection settings, usually with a CSR. Respond now or later with
    /// [`Agent::offer_connection_settings`]. Called after [`Self::reported`], and again for a retransmission.
    ///
    /// # Errors
    /// The text is sent to the agent as BAD_REQUEST.
    fn connection_settings_requested(
        &self,
        agent: &Arc<Agent<Self>>,
        request: wire::OpAmpConnectionSettingsRequest,
    ) -> Result<(), String> {
        let _ = (agent, request);
        Ok(())
    }

    /// The server tells an agent to use another instance_uid. May be called repeatedly for one change.
    fn renamed(&self, principal: &Self::Principal, old: InstanceUid, new: InstanceUid) {
        let _ = (principal, old, new);
    }

    /// A reply that is not [plain](Reply::is_plain) was handed to the transport.
    fn sent(&self, agent: &Arc<Agent<Self>>, reply: &Reply) {
        let _ = (agent, reply);
    }

    /// Observes an encoded message in either direction, without framing or signature. Called for every message of an agent
    /// that has a session, so it must return immediately when nothing is being captured.
    fn passed(&self, agent: &Arc<Agent<Self>>, direction: Direction, message: &[u8]) {
        let _ = (agent, direction, message);
    }

    /// Lets another server answer an authenticated HTTP request, for applications that run several. `message` is the
    /// decompressed body. `None` handles it here.
    fn forward(
        &self,
        request: &http::request::Parts,
        peer: &Peer,
        message: &bytes::Bytes,
    ) -> Option<Forwarding> {
        let _ = (request, peer, message);
        None
    }

    /// Returns `Some` to reject a message because of overload. Called for each message.
    fn overload(&self) -> Option<Overload> {
        None
    }

    /// Returns `Some` to leave messages waiting for this long, while the application catches up. It is then asked
    /// again. Agents notice only the delay, but their pongs wait too, so use [`Handler::overload`] after a few seconds.
    fn backpressure(&self) -> Option<Duration> {
        None
    }

    /// Whether this principal is valid for several agents, as a gateway's is. Its WebSocket then survives
    /// [`Rejection::Unauthorized`] for its first agent, provided that another agent speaks within ten seconds.
    fn may_be_gateway(&self, principal: &Self::Principal) -> bool {
        let _ = principal;
        false
    }

    /// Answers a custom message that a WebSocket's peer sends for itself, without an instance_uid. This is not part of
    /// OpAMP; some gateways ask in this way whether to accept an agent. With an answer, the peer counts as a gateway.
    /// With `None`, it gets BAD_REQUEST.
    fn gateway_message(
        &self,
        principal: &Self::Principal,
        message: wire::CustomMessage,
    ) -> Option<wire::CustomMessage> {
        let _ = (principal, message);
        None
    }

    /// For how long the application has been able to serve agents, for example since its database came back. Silence
    /// before that does not count towards [`crate::Settings::poller_timeout`].
    fn available_for(&self) -> Duration {
        Duration::MAX
    }
}

/// Another server's response: see [`Handler::forward`].
pub type Forwarding =
    std::pin::Pin<Box<dyn Future<Output = http::Response<http_body_util::Full<bytes::Bytes>>> + Send>>;

/// The direction of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// An AgentToServer.
    FromAgent,
    /// A ServerToAgent.
    ToAgent,
}

/// A temporary overload.
///
/// Specification: [Throttling](https://opentelemetry.io/docs/specs/opamp/#throttling).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overload {
    /// How long the agent should wait before retrying. `None` leaves it to the agent.
    pub retry_after: Option<Duration>,
}

/// Why a connection is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// 401: the credential is missing or invalid. The text is sent to the peer.
    Unauthorized(String),
    /// 403: the credential is valid but not authorised.
    Forbidden(String),
    /// 503 with `Retry-After`.
    Unavailable(Duration),
    /// 429 with `Retry-After`: the peer is rate-limited.
    TooMany(Duration),
}

/// Why an agent is not admitted.
///
/// Specification: [Bad Request](https://opentelemetry.io/docs/specs/opamp/#bad-request).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// BAD_REQUEST with this message.
    BadRequest(String),
    /// The credential is not valid for this instance_uid: 401, or a WebSocket policy close (1008). A WebSocket that
    /// carries other agents stays open, and this agent gets BAD_REQUEST. See also [`Handler::may_be_gateway`].
    Unauthorized(String),
    /// Temporarily unavailable: UNAVAILABLE.
    Unavailable(Overload),
}

/// The request that opens a connection.
#[derive(Debug, Clone, Copy)]
pub struct ConnectRequest<'a> {
    /// The HTTP method.
    pub method: &'a Method,
    /// The request headers.
    pub headers: &'a HeaderMap,
    /// The remote end of the connection.
    pub peer: &'a Peer,
    /// The requested transport.
    pub transport: Transport,
}

impl<'a> ConnectRequest<'a> {
    /// The token of an `Authorization: Bearer` header.
    pub fn bearer(&self) -> Option<&'a str> {
        let value = self.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        let (scheme, token) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    }
}

/// A message that changed an agent's state.
///
/// Specification: [Status Reporting](https://opentelemetry.io/docs/specs/opamp/#status-reporting).
#[derive(Debug, Clone, Copy)]
pub struct StatusReport<'a> {
    pub(crate) message: &'a RawAgentToServer<'a>,
    pub(crate) received: Received,
    pub(crate) first: bool,
    pub(crate) presumed: PartSet,
}

impl<'a> StatusReport<'a> {
    /// Returns the parts that changed.
    pub const fn changed(&self) -> PartSet {
        self.received.changed
    }

    /// Whether the capabilities changed.
    pub const fn capabilities_changed(&self) -> bool {
        self.received.capabilities_changed
    }

    /// Whether this is the agent's first message in this session.
    pub const fn is_first(&self) -> bool {
        self.first
    }

    /// Whether the message has `agent_disconnect` set.
    pub const fn is_last(&self) -> bool {
        self.received.disconnected
    }

    /// Whether the part is a status that a restarted agent left out of its first message. The report has an empty one
    /// in its place, but the agent may still send the real one.
    pub const fn is_presumed(&self, part: Part) -> bool {
        self.presumed.contains(part)
    }

    /// The encoded sub-message, if the message has it.
    pub fn raw(&self, part: Part) -> Option<&'a [u8]> {
        self.message.part(part)
    }

    /// The decoded sub-message, if the message has it. `M` must be the part's type.
    pub fn part<M: wire::Message + Default>(&self, part: Part) -> Option<M> {
        M::decode(self.message.part(part)?).ok()
    }

    /// Returns the message's sequence number.
    pub const fn sequence_num(&self) -> u64 {
        self.message.sequence_num
    }
}
