//! Inputs of a server session.

use std::time::Duration;

use crate::encoded::EncodedState;
use crate::frame::Frame;
use crate::generation::StateVersion;
use crate::id::SessionId;
use crate::message::{CloseCode, ErrorMessage, ToAgent};
use crate::secret::Secret;

/// An event or command for the session.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// A text frame.
    Text(String),
    /// Any other frame, which shows that the connection is alive (R18).
    Activity,
    /// The text of the last [`super::Output::Send`] was handed to the operating system.
    Sent,
    /// The deadline from `Session::poll_timeout` was reached. Early or spurious timers are harmless.
    Timer,
    /// Response to `Output::Hello`: admit the host.
    Admit(SessionParams),
    /// Response to `Output::Hello`: reject the host. Also closes an open session.
    Refuse {
        /// The WebSocket close code.
        code: CloseCode,
        /// The error sent before closing.
        error: ErrorMessage,
    },
    /// The desired state may have changed. An `Output::Plan` follows when it is due.
    Changed,
    /// Like `Changed`, but the state is sent even if it is unchanged, so that the host reports on it again.
    Resend,
    /// Response to `Output::Plan`. The state's generation must already be durable.
    Desired(Box<EncodedState>),
    /// Response to `Output::Plan` if the state is unchanged or could not be computed.
    NoState,
    /// Response to `Output::RotateToken`: a new token whose hash is already stored beside the old one.
    Rotate(Secret),
    /// Check whether the host is still alive, because another machine or boot is requesting admission (R14).
    Probe,
    /// Send a frame to the host.
    Send(Box<Frame<ToAgent>>),
    /// The same machine has a newer connection (R14).
    Replaced,
    /// The operator removed the host (R7).
    Removed {
        /// Human-readable reason.
        reason: String,
    },
    /// The server is shutting down, or wants the host to reconnect.
    Goodbye {
        /// Human-readable reason.
        reason: String,
        /// Delay before reconnecting (R17).
        reconnect_after: Duration,
    },
}

/// Session parameters for an admitted host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionParams {
    /// Correlates the logs of both sides.
    pub session_id: SessionId,
    /// The secret that the next `hello` must present. Its hash is already stored (R12).
    pub session_secret: Secret,
    /// The server's clock, RFC 3339.
    pub time_at: String,
    /// A message for the host's log.
    pub notice: Option<String>,
    /// Spread of the reconnects after a restart (R17).
    pub reconnect_spread: Duration,
    /// The epoch and the last generation issued for this host.
    pub stored: StateVersion,
    /// Age of the host's token (TOKEN-1).
    pub token_age: Duration,
}
