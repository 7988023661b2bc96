//! Inputs to an agent session, and connection failures.

use std::time::Duration;

use bytes::Bytes;

use super::{ConfigOutcome, Status};
use crate::capabilities::AgentCapabilities;
use crate::wire::{ConnectionSettingsOffers, ServerToAgent};

/// An input to the session. Some variants hold credentials and must not be logged.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// Start connecting, and stay connected.
    Start,
    /// WebSocket: the handshake of [`super::Output::Connect`] is done.
    Connected,
    /// WebSocket: the message of the last [`super::Output::Send`] has been handed to the operating system.
    Sent,
    /// WebSocket: the payload of one binary message. HTTP: the body of a response with status 200.
    Received(Bytes),
    /// In place of [`Self::Received`] after [`super::AgentSession::require_attestation`]: a message that passed the checks.
    Attested(Box<ServerToAgent>),
    /// A message failed those checks, for this reason.
    AttestationFailed(String),
    /// The connection, the connection attempt or the in-flight request ended without a response.
    Failed(Failure),
    /// The deadline from [`super::AgentSession::poll_timeout`] has passed. Early or spurious timers are harmless.
    Timer,
    /// The agent's capabilities changed. Unknown bits are dropped.
    SetCapabilities(AgentCapabilities),
    /// Updates one part of the agent's status. An unchanged value has no effect.
    SetStatus(Status),
    /// The outcome of the [`super::Output::ApplyConfig`] with this hash.
    ConfigApplied {
        /// The hash that came with the configuration.
        hash: Bytes,
        /// Whether the configuration was applied.
        outcome: ConfigOutcome,
    },
    /// If the last configuration has failed, forget it and report no hash, so that the server offers it again.
    RetryConfig,
    /// The outcome of [`super::Action::PrepareSettings`]: the candidate with any omitted private key filled in, or why
    /// it is unusable.
    SettingsPrepared(Result<Box<ConnectionSettingsOffers>, String>),
    /// Request a client certificate. The key is stored and never sent.
    RequestCertificate {
        /// The certificate signing request, as PEM.
        csr: Bytes,
        /// Its private key, as PEM.
        private_key: Bytes,
    },
    /// The outcome of an [`super::Action::Restart`].
    CommandFinished {
        /// The ID that came with the command.
        id: Bytes,
        /// `Ok` if the agent runs again. An error is shown to the server's operator.
        result: Result<(), String>,
    },
    /// Disconnect and reconnect immediately, for example because the connection settings changed.
    Reconnect,
    /// Shut down: notify the server, close the connection and emit [`super::Output::Stopped`] within
    /// [`super::Timing::stop`].
    Stop,
}

/// Why a connection or request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The connection could not be established or was lost: DNS, routing, TLS, reset or timeout.
    Broken(String),
    /// The server closed the WebSocket cleanly.
    Closed {
        /// The close code, if there was one.
        code: Option<u16>,
        /// The server's close reason, truncated to one line.
        reason: String,
    },
    /// An HTTP status other than success, to a request or to the WebSocket handshake.
    Status {
        /// The status code.
        code: u16,
        /// `Retry-After` as a delay from now; zero for a date in the past.
        retry_after: Option<Duration>,
        /// A message for the user.
        text: String,
    },
    /// The server violated the protocol: a text frame, an oversized message or a wrong content type.
    Protocol(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Broken(text) | Self::Protocol(text) => f.write_str(text),
            Self::Closed { code: Some(code), reason } if reason.is_empty() => {
                write!(f, "the server closed the connection with code {code}")
            }
            Self::Closed { code: Some(code), reason } => {
                write!(f, "the server closed the connection with code {code}: {reason}")
            }
            Self::Closed { code: None, .. } => f.write_str("the server closed the connection"),
            Self::Status { text, .. } => f.write_str(text),
        }
    }
}
