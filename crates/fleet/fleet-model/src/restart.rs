//! The outcome of a restart command. OpAMP has no reply to a command, so it is inferred from later reports.

use crate::states::RestartState;

/// The state of an agent that has no outcome yet.
pub const REQUESTED: &str = RestartState::Requested.as_str();

/// An agent's observed state since the command was queued.
#[derive(Debug, Clone, Copy, Default)]
pub struct Observation {
    /// The start time in its health report before the command; 0: none.
    pub started_before: u64,
    /// The start time that it, or the agent that replaced it, reports now.
    pub started: u64,
    /// Whether it reports that it is unhealthy.
    pub unhealthy: bool,
    /// Whether it has opened a new session.
    pub reconnected: bool,
    /// Whether the timeout has passed.
    pub overdue: bool,
}

impl Observation {
    /// The final state, once there is one. An unhealthy agent has until the timeout to recover.
    pub const fn outcome(self) -> Option<&'static str> {
        if self.unhealthy {
            return if self.overdue { Some(RestartState::Unhealthy.as_str()) } else { None };
        }
        match (self.started_before, self.started) {
            (0, 0) if self.reconnected => Some(RestartState::Reconnected.as_str()),
            (before, now @ 1..) if before != now => Some(RestartState::Restarted.as_str()),
            _ if self.overdue => Some(RestartState::TimedOut.as_str()),
            _ => None,
        }
    }
}
