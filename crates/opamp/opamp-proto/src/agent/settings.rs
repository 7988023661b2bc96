//! Agent session settings: transport, timing, identity, capabilities and initial status.

use std::time::Duration;

use super::{Saved, Status};
use crate::capabilities::AgentCapabilities;
use crate::uid::InstanceUid;

/// Settings for a new session.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The transport to use.
    pub transport: Transport,
    /// Intervals and timeouts.
    pub timing: Timing,
    /// The identity of an agent without persisted state. [`Self::saved`] takes precedence.
    pub instance_uid: InstanceUid,
    /// Ask the server for an identity; `instance_uid` is then only a temporary value.
    pub request_instance_uid: bool,
    /// The agent's capabilities. ReportsStatus is always added. The session itself sets the bits for command status and
    /// message attestation.
    pub capabilities: AgentCapabilities,
    /// The initial status, so that the first report is complete.
    pub status: Vec<Status>,
    /// State persisted by an earlier process of this agent.
    pub saved: Option<Saved>,
}

/// The OpAMP transport. Message sequences are the same on both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// One connection on which either side can send at any time.
    WebSocket,
    /// One request at a time; the server can only send in responses.
    Http,
}

/// Intervals and timeouts of a session. The defaults follow the specification or our interpretation of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timing {
    /// Heartbeat interval on a WebSocket until the server offers one: 30 s.
    pub heartbeat: Duration,
    /// Polling interval on HTTP until the server offers a heartbeat interval: 30 s.
    pub poll: Duration,
    /// Connect timeout: 30 s.
    pub connect: Duration,
    /// Response timeout for an HTTP request or the first message on a WebSocket: 30 s.
    pub answer: Duration,
    /// Initial backoff, before jitter: 1 s.
    pub backoff_first: Duration,
    /// Maximum backoff, before jitter: 60 s.
    pub backoff_max: Duration,
    /// Minimum retry delay when the server is overloaded or rejects our credentials without specifying one: 30 s.
    pub throttle_min: Duration,
    /// Lifetime after which a WebSocket counts as stable: 10 s. A stable connection that breaks is always retried
    /// immediately. One that breaks sooner gets one immediate retry, then backoff.
    pub settled: Duration,
    /// Timeout for closing a WebSocket, after which it is dropped: 5 s.
    pub close: Duration,
    /// Overall timeout for [`super::Input::Stop`]: 10 s.
    pub stop: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_secs(30),
            poll: Duration::from_secs(30),
            connect: Duration::from_secs(30),
            answer: Duration::from_secs(30),
            backoff_first: Duration::from_secs(1),
            backoff_max: Duration::from_secs(60),
            throttle_min: Duration::from_secs(30),
            settled: Duration::from_secs(10),
            close: Duration::from_secs(5),
            stop: Duration::from_secs(10),
        }
    }
}

/// Invalid session settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSettings {
    /// A zero duration would cause a busy loop.
    #[error("the duration {0:?} must be greater than zero")]
    ZeroTime(&'static str),
    /// The maximum backoff is shorter than the initial one.
    #[error("the maximum backoff must not be shorter than the initial backoff")]
    Backoff,
}

impl Timing {
    pub(super) fn check(&self) -> Result<(), InvalidSettings> {
        let Self {
            heartbeat,
            poll,
            connect,
            answer,
            backoff_first,
            backoff_max,
            throttle_min: _,
            settled: _,
            close,
            stop,
        } = self;
        let positive = [
            ("heartbeat", heartbeat),
            ("poll", poll),
            ("connect", connect),
            ("answer", answer),
            ("backoff_first", backoff_first),
            ("close", close),
            ("stop", stop),
        ];
        if let Some((name, _)) = positive.iter().find(|(_, time)| time.as_millis() == 0) {
            return Err(InvalidSettings::ZeroTime(name));
        }
        if backoff_max < backoff_first { Err(InvalidSettings::Backoff) } else { Ok(()) }
    }
}
