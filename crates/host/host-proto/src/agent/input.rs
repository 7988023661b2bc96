//! Inputs to an agent session, and the ways in which a connection ends.

use std::fmt;
use std::time::Duration;

use crate::frame::Frame;
use crate::message::{CloseCode, Hello, Pong, ToServer};

/// An event for the session to handle.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// Start connecting, and stay connected.
    Start,
    /// The WebSocket upgrade requested by `Output::Connect` has completed.
    Connected,
    /// The response to `Output::Hello`. The session fills in the epoch, generation, protocol and secret.
    Hello(Box<Hello>),
    /// A text frame.
    Text(String),
    /// Any other frame, which shows that the connection is alive (R18).
    Activity,
    /// The text of the last [`super::Output::Send`] was handed to the operating system.
    Sent,
    /// The deadline from `Session::poll_timeout` has passed. Early or extra timers are harmless.
    Timer,
    /// The reconciler's response to `Output::ForwardPing` (R18).
    Pong(Pong),
    /// The result of `Output::PersistToken` (R88).
    TokenPersisted(Result<(), String>),
    /// Sends a frame if connected. Otherwise it is dropped, because the next hello reports the full state.
    Send(Box<Frame<ToServer>>),
    /// The connection or connection attempt has ended.
    Failed(Failure),
    /// Shuts down: sends a goodbye, closes the connection and ends with `Output::Stopped`.
    Stop {
        /// Human-readable reason.
        reason: String,
    },
}

/// Why a connection ended or could not be established.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// A transport error: DNS, routing, TLS or a reset.
    Broken(String),
    /// The server closed the connection cleanly.
    Closed {
        /// The close code, if there was one.
        code: Option<u16>,
        /// The server's close reason, truncated to one line.
        reason: String,
    },
    /// The server responded to the upgrade with a status other than 101.
    Status {
        code: u16,
        /// `Retry-After`, as a duration.
        retry_after: Option<Duration>,
        /// Whether the problem document has the code `duplicate_host`.
        is_duplicate_host: bool,
        /// Message for the operator.
        text: String,
    },
    /// A protocol violation, such as an oversized or unexpected binary frame.
    Protocol(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken(text) | Self::Protocol(text) => f.write_str(text),
            Self::Closed { code: Some(code), .. } if CloseCode::from_number(*code).is_some() => {
                let reason = CloseCode::from_number(*code).map(CloseCode::reason).unwrap_or_default();
                write!(f, "the server closed the connection ({code}): {reason}")
            }
            Self::Closed { code: Some(code), reason } => {
                write!(f, "the server closed the connection ({code}): {reason}")
            }
            Self::Closed { code: None, .. } => f.write_str("the server closed the connection"),
            Self::Status { code, text, .. } => write!(f, "the server returned {code}: {text}"),
        }
    }
}
