//! Actions that an agent session requests from its driver, and events that it reports.

use std::time::Duration;

use crate::desired::DesiredState;
use crate::frame::Frame;
use crate::message::{CloseCode, ErrorMessage, HelloAck, Ping, ToAgent};
use crate::secret::Secret;

/// An action for the driver. Actions must be performed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Open a connection with this token; none is open. Respond with `Input::Connected` or `Input::Failed`.
    Connect(TokenChoice),
    /// Collect the hello data within 3 s, even if the engine is unresponsive, and respond with `Input::Hello`.
    Hello,
    /// Send one text frame, then respond with `Input::Sent`.
    Send(String),
    /// Send a WebSocket ping.
    Ping,
    /// Flush pending frames and close the WebSocket, then respond with `Input::Failed`.
    Close { code: CloseCode, reason: String },
    /// Drop the connection or attempt immediately. No further inputs may be reported for it.
    Abort,
    /// Store this secret durably before the next output (R12). A failure is only logged, because the server also
    /// accepts the previous secret.
    PersistSecret(Secret),
    /// Store this token durably, along with the one that opened this connection, then respond with
    /// `Input::TokenPersisted` (TOKEN-3).
    PersistToken(Secret),
    /// Store this state durably, then reconcile the host to it. Containers may be stopped from this point until
    /// `Event::Offline` (STATE-5).
    Apply {
        state: Box<DesiredState>,
        /// Remove nothing (STATE-7, R32), regardless of the state's own `adopt` flag.
        adopt: bool,
    },
    /// Pass this ping to the reconciler, which responds with `Input::Pong` and the ping's `seq` and `t_us`.
    ForwardPing(Ping),
    /// A request for the agent. If it has an ID, the response must carry that as `re`.
    Request(Box<Frame<ToAgent>>),
    /// A notification for the agent.
    Event(Event),
    /// The session has ended; there are no further outputs.
    Stopped,
}

/// The token to authenticate with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenChoice {
    /// The newest token.
    Current,
    /// The previous token, in case a rotation was lost (TOKEN-3).
    Previous,
}

/// A notification for the agent.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// The server accepted the hello.
    Online(Box<HelloAck>),
    /// The connection is down, and containers must not be stopped (STATE-5).
    Offline {
        /// Human-readable reason.
        reason: String,
        cause: OfflineCause,
        /// Delay until the next attempt; `None` if there will be none.
        retry_in: Option<Duration>,
    },
    /// An error reported by the server.
    Error(ErrorMessage),
    /// A state was rejected, because its generation is not above the applied one (STATE-6).
    StaleState {
        /// The rejected generation.
        generation: u64,
        /// The applied generation.
        applied: u64,
    },
    /// The operator removed this host (R7). Containers keep running, and the session does not reconnect.
    Removed {
        /// The reason given by the server.
        reason: String,
    },
}

/// Why the host is offline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OfflineCause {
    /// A transient network or server outage.
    Unreachable,
    /// Another machine has this host's identity (R15). Needs operator action.
    Duplicate,
    /// The token is unknown (CONNECT-8). Needs operator action.
    Unauthorized,
    /// The token is refused because another machine has become this host. Needs operator action.
    Replaced,
    /// No common protocol version.
    Unsupported,
    /// The operator removed this host.
    Removed,
    /// The agent was stopped.
    Stopped,
}
