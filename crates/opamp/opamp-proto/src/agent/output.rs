//! Outputs of an agent session: actions for its driver and events for the application.

use std::time::Duration;

use bytes::Bytes;

use super::{Action, Saved};
use crate::capabilities::ServerCapabilities;
use crate::uid::InstanceUid;
use crate::wire::AgentConfigMap;

/// An action for the driver.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Work for an optional feature that the driver has enabled.
    Action(Action),
    /// Store this durably before processing the next output.
    Persist(Saved),
    /// WebSocket: open a connection; none is open at this point. Report `Connected` or `Failed`.
    Connect,
    /// WebSocket: send one binary message with this payload, then report `Sent`.
    /// HTTP: POST this body, then report `Received` or `Failed`.
    Send {
        /// The instance_uid inside the payload: HTTP's `OpAMP-Instance-UID` header.
        instance_uid: InstanceUid,
        /// The payload, with the frame header on a WebSocket and without it on HTTP.
        payload: Bytes,
    },
    /// WebSocket: send a Close frame with code 1000 after all earlier messages, and report `Failed` with `Closed` when
    /// the closing handshake completes.
    Close,
    /// Drop the connection, attempt or request immediately. Report nothing further about it.
    Abort,
    /// Apply this configuration, then report `ConfigApplied` with the same hash. A later one supersedes it.
    ApplyConfig {
        /// The server's `config_hash`.
        hash: Bytes,
        /// The configuration files.
        config: AgentConfigMap,
    },
    /// Pass this event to the application.
    Event(Event),
    /// The session has ended; no more outputs follow.
    Stopped,
}

/// An event for the application.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// The server accepted a message for the first time on this connection, or again after failed requests.
    Connected {
        /// The server's capabilities; unspecified if it sent none.
        server: ServerCapabilities,
    },
    /// The server can no longer be reached, or an attempt to reach it failed.
    Disconnected {
        /// The reason, for display to the user.
        reason: String,
        /// What happens next.
        next: Restarting,
    },
    /// The server requested a full state report, which the session sends.
    FullStateRequested,
    /// The server assigned a new `instance_uid`, which is already persisted.
    InstanceUidChanged {
        /// The previous value.
        old: InstanceUid,
        /// The new value.
        new: InstanceUid,
    },
    /// The agent is asked to restart. Only with the capability AcceptsRestartCommand, and without command status.
    RestartRequested,
    /// The server refused a message; it will not be sent again.
    MessageRefused {
        /// The server's error message, truncated to one line.
        reason: String,
    },
    /// A message or field could not be used and was ignored.
    Ignored {
        /// What was ignored and why.
        reason: String,
    },
}

/// What follows a lost connection or a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restarting {
    /// The next attempt starts after this delay.
    In(Duration),
    /// No further attempt: the session was stopped.
    Never,
}
