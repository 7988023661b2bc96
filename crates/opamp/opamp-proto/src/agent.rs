//! The agent side of OpAMP as a sans-I/O state machine. It uses no sockets, clocks or files; its driver (such as
//! `opamp-client`) supplies bytes, time and storage.
//!
//! Call [`AgentSession::handle`] for every input, execute the outputs of [`AgentSession::poll_output`] **in order**,
//! and deliver [`Input::Timer`] no later than [`AgentSession::poll_timeout`].
//!
//! Specification: [Operation](https://opentelemetry.io/docs/specs/opamp/#operation).

mod action;
mod attestation;
mod backoff;
mod commands;
mod compose;
mod config;
mod connection_settings;
mod connection_state;
mod csr;
mod custom;
mod inbox;
mod input;
mod link;
mod output;
mod packages;
mod parts;
mod saved;
mod settings;

use std::collections::VecDeque;

use bytes::Bytes;

pub use action::Action;
pub use commands::CommandLog;
pub use config::ConfigOutcome;
pub use connection_state::ConnectionState;
pub use custom::CustomMessageError;
pub use input::{Failure, Input};
pub use output::{Event, Output, Restarting};
pub use packages::{PackageStep, PackageSync};
pub use parts::{Status, components_hash};
pub use saved::{Saved, SavedConfig};
pub use settings::{InvalidSettings, Settings, Timing, Transport};

use crate::capabilities::{AgentCapabilities, ServerCapabilities};
use crate::moment::Moment;
use crate::raw::PartSet;
use crate::uid::InstanceUid;
use crate::wire::AgentCapabilities as Bit;
use backoff::Backoff;
use compose::EncodedMessage;
use config::RemoteConfig;
use link::Link;
use parts::Parts;

/// Capabilities that promise behaviour of the session, so that the application can neither claim nor drop them.
const FEATURE_BITS: [Bit; 3] =
    [Bit::ReportsCommandStatus, Bit::RequiresPayloadTrustVerification, Bit::AcceptsPayloadTrustAnchorTofu];

/// An agent's session with one server. It lasts for the life of the process, across any number of connections or
/// requests.
#[derive(Debug)]
pub struct AgentSession {
    transport: Transport,
    timing: Timing,
    identity: Identity,
    capabilities: Reported<AgentCapabilities>,
    /// The bits of [`FEATURE_BITS`] whose features are enabled.
    features: AgentCapabilities,
    /// The server's last reported capabilities; unspecified until its first response.
    server: ServerCapabilities,
    parts: Parts,
    config: RemoteConfig,
    resend: Resend,
    /// Sequence number of the next message. It is per process and never reset.
    sequence: u64,
    /// Heartbeat interval offered by the server, in seconds.
    offered_heartbeat: Option<u64>,
    link: Link,
    backoff: Backoff,
    /// WebSocket: a write is in progress, so newer state is held back and coalesced.
    writing: bool,
    /// WebSocket: parts sent since the last server message. A broken connection may have lost them.
    unconfirmed: PartSet,
    /// Plain HTTP: the unanswered request, kept for byte-identical retransmission.
    pending_request: Option<EncodedMessage>,
    last_sent: Moment,
    stop_deadline: Option<Moment>,
    /// The agent's state has never been persisted.
    unsaved: bool,
    online: bool,
    outputs: VecDeque<Output>,
    actions: VecDeque<Action>,
    connection: connection_settings::Connection,
    custom: custom::Custom,
    commands: commands::Commands,
    packages_enabled: bool,
}

/// The agent's `instance_uid`.
#[derive(Debug)]
struct Identity {
    uid: InstanceUid,
    /// The value before the server replaced it. Responses addressed to it may still be in flight.
    previous: Option<InstanceUid>,
    /// The `RequestInstanceUid` flag, set until the server assigns a value.
    request: bool,
}

/// A value and whether it changed since it was last reported.
#[derive(Debug)]
struct Reported<T> {
    value: T,
    changed: bool,
}

/// State that must be sent even though it has not changed.
#[derive(Debug, Default)]
struct Resend {
    full: bool,
    components: bool,
    /// Parts to include in the next message. They do not trigger one.
    repeat: PartSet,
}

impl AgentSession {
    /// Creates a session. Nothing happens until [`Input::Start`].
    ///
    /// `seed` seeds the backoff jitter.
    pub fn new(settings: Settings, seed: u64) -> Result<Self, InvalidSettings> {
        settings.timing.check()?;
        let Settings { transport, timing, instance_uid, request_instance_uid, capabilities, status, saved } =
            settings;
        let unsaved = saved.is_none() && !request_instance_uid;
        let request = saved.is_none() && request_instance_uid;
        let uid = saved.as_ref().map_or(instance_uid, |saved| saved.instance_uid);
        let (config, status_part) = RemoteConfig::resume(saved.and_then(|saved| saved.remote_config));
        let mut parts = Parts::new(status);
        if let Some(status) = status_part {
            parts.set_remote_config_status(&status);
        }
        Ok(Self {
            transport,
            backoff: Backoff::new(timing.backoff_first, timing.backoff_max, seed),
            timing,
            identity: Identity { uid, previous: None, request },
            capabilities: Reported { value: reportable(capabilities), changed: false },
            features: AgentCapabilities::default(),
            server: ServerCapabilities::default(),
            parts,
            config,
            resend: Resend { full: true, ..Resend::default() },
            sequence: 0,
            offered_heartbeat: None,
            link: Link::Off,
            writing: false,
            unconfirmed: PartSet::EMPTY,
            pending_request: None,
            last_sent: Moment::default(),
            stop_deadline: None,
            unsaved,
            online: false,
            outputs: VecDeque::new(),
            actions: VecDeque::new(),
            connection: connection_settings::Connection::default(),
            custom: custom::Custom::default(),
            commands: commands::Commands::default(),
            packages_enabled: false,
        })
    }

    /// Processes one input.
    pub fn handle(&mut self, now: Moment, input: Input) {
        match input {
            Input::Start => self.start(now),
            Input::Connected => self.connected(now),
            Input::Sent => self.writing = false,
            Input::Received(payload) => self.received(now, &payload),
            Input::Attested(message) => self.attested(now, *message),
            Input::AttestationFailed(cause) => self.attestation_failed(now, &cause),
            Input::Failed(failure) => self.failed(now, &failure),
            Input::Timer => self.timer(now),
            Input::SetCapabilities(capabilities) => self.set_capabilities(capabilities),
            Input::SetStatus(status) => self.parts.set(status),
            Input::ConfigApplied { hash, outcome } => self.config_applied(&hash, outcome),
            Input::RetryConfig => self.retry_config(),
            Input::SettingsPrepared(result) => self.settings_prepared(now, result),
            Input::RequestCertificate { csr, private_key } => self.request_certificate(csr, private_key),
            Input::CommandFinished { id, result } => self.command_finished(&id, result),
            Input::Reconnect => self.reconnect(now),
            Input::Stop => self.stop(now),
        }
        self.flush(now);
    }

    /// Returns the next output. Execute outputs in order: the order is what guarantees "persist before send".
    pub fn poll_output(&mut self) -> Option<Output> {
        // Actions come first, because they store and switch the settings that the other outputs use.
        if let Some(action) = self.actions.pop_front() {
            return Some(Output::Action(action));
        }
        // `Stopped` is the last output, even if the application finishes its work later.
        if self.link == Link::Stopped && !self.outputs.contains(&Output::Stopped) {
            self.outputs.clear();
        }
        self.outputs.pop_front()
    }

    /// When the next [`Input::Timer`] is due, or `None` if no timer is pending.
    pub fn poll_timeout(&self) -> Option<Moment> {
        let link = match self.link {
            Link::Off | Link::Stopped => None,
            Link::Waiting { until } | Link::Connecting { until } | Link::Awaiting { until } => Some(until),
            Link::Closing { until, .. } => Some(until),
            Link::Open { .. } => self.next_heartbeat(),
        };
        match (link, self.stop_deadline) {
            (Some(link), Some(stop)) if !matches!(self.link, Link::Stopped) => Some(link.min(stop)),
            (link, _) => link,
        }
    }

    /// The current `instance_uid`.
    pub fn instance_uid(&self) -> InstanceUid {
        self.identity.uid
    }

    /// The server's capabilities; unspecified until its first response.
    pub fn server_capabilities(&self) -> ServerCapabilities {
        self.server
    }

    /// Whether the server has responded on the current connection (WebSocket) or to the last request (HTTP).
    pub fn is_online(&self) -> bool {
        self.online
    }

    /// The state to persist for the next process start.
    pub fn saved(&self) -> Saved {
        Saved { instance_uid: self.identity.uid, remote_config: self.config.saved() }
    }

    /// The current encoded value of a sub-message, whether or not it has been sent. For tests and status pages.
    pub fn part(&self, part: crate::Part) -> Option<&Bytes> {
        self.parts.current(part)
    }

    fn set_capabilities(&mut self, capabilities: AgentCapabilities) {
        let capabilities =
            AgentCapabilities::from_bits(reportable(capabilities).bits() | self.features.bits());
        if capabilities != self.capabilities.value {
            self.capabilities = Reported { value: capabilities, changed: true };
        }
    }

    fn set_features(&mut self, features: AgentCapabilities) {
        self.features = features;
        self.set_capabilities(self.capabilities.value);
    }

    fn event(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    fn persist(&mut self) {
        let saved = self.saved();
        self.outputs.push_back(Output::Persist(saved));
    }
}

/// No unknown bits or [`FEATURE_BITS`], and ReportsStatus always.
fn reportable(capabilities: AgentCapabilities) -> AgentCapabilities {
    let bits = capabilities.known().filter(|bit| !FEATURE_BITS.contains(bit));
    bits.collect::<AgentCapabilities>().with(Bit::ReportsStatus)
}
