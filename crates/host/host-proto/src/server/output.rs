//! Outputs of a server session: actions for its driver and events for the application.

use crate::frame::Frame;
use crate::message::{CloseCode, Hello, ToServer};

/// An action or event. Outputs must be handled in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Send one text frame, then report `Input::Sent`.
    Send(String),
    /// Send a WebSocket ping.
    Ping,
    /// Flush earlier frames, close the WebSocket and drop the session. This is the last output.
    Close {
        code: CloseCode,
        /// The reason, at most 123 bytes.
        reason: String,
    },
    /// A host sent `hello`. Decide with `Admission`, then respond with `Input::Admit` or `Input::Refuse`.
    Hello(Box<Hello>),
    /// The host applied a generation that the store never issued: the store was rolled back, or the host's claim is
    /// false. Persist a new epoch for this host only; other hosts that are ahead report it themselves. The following
    /// `Plan` must be answered with a state of the new epoch (R26).
    StoreIsBehind {
        /// The generation that the host applied.
        applied: u64,
    },
    /// Compute the desired state, persist a generation greater than `above`, and respond with `Input::Desired` or
    /// `Input::NoState`.
    Plan(Plan),
    /// A message for the application. It is well-formed, but its content is untrusted.
    Message(Box<Frame<ToServer>>),
    /// The host's token is due for rotation (TOKEN-1). Generate a new one, store its hash as valid beside the old one,
    /// and respond with `Input::Rotate`.
    RotateToken,
    /// The host persisted the new token. The old one stays valid for ten more minutes (TOKEN-2, R88).
    TokenRotated,
    /// Rotation failed or is unconfirmed. Both tokens stay valid, and it is retried later.
    TokenNotRotated {
        /// The error that the host reported.
        error: String,
    },
    /// Whether the host is stalled although its socket is alive (R18). Emitted on change.
    Degraded(bool),
    /// The result of [`super::Input::Probe`], within five seconds.
    Probed {
        /// Whether any frame was received.
        alive: bool,
    },
    /// The host disconnected gracefully.
    Disconnected {
        /// The reason that the host gave.
        reason: String,
    },
    /// A state did not reach the host, because of a bug: its generation is not above the host's, it exceeds the message
    /// size limit, or the host could not apply its delta.
    NotSent { reason: String },
}

/// Constraints on the next desired state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plan {
    /// The generation must exceed this, unless the epoch differs.
    pub above: u64,
    /// Whether this is the connection's first state, which is sent even if unchanged (R26).
    pub first: bool,
}
