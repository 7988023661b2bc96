//! The outcome of a restart command. An agent with ReportsCommandStatus reports it. For other agents it is inferred from
//! their health reports.

use opamp_proto::wire::CommandStatuses;

use crate::states::RestartState;

/// The states of an agent that was sent the command, and has no outcome yet.
pub const OPEN: [&str; 2] = [RestartState::Requested.as_str(), RestartState::Executing.as_str()];

/// The share of a selector's agents that restart together, unless the request names one.
pub const DEFAULT_BATCH_PERCENT: u8 = 10;
/// The outcomes that end a restart before its next stage, because the other agents may not come back either.
pub const STOPPING: [&str; 3] =
    [RestartState::Failed.as_str(), RestartState::Unhealthy.as_str(), RestartState::TimedOut.as_str()];

/// Whether an agent waits for its stage, or has no outcome yet.
pub fn is_pending(state: &str) -> bool {
    OPEN.contains(&state) || state == RestartState::Waiting.as_str()
}

/// The state that a reported command status stands for; `None` if it is unset or unknown to this version.
pub fn reported_state(status: i32) -> Option<RestartState> {
    match CommandStatuses::try_from(status) {
        Ok(CommandStatuses::Executing) => Some(RestartState::Executing),
        Ok(CommandStatuses::Completed) => Some(RestartState::Restarted),
        Ok(CommandStatuses::Failed) => Some(RestartState::Failed),
        Ok(CommandStatuses::Unsupported) => Some(RestartState::Unsupported),
        Ok(CommandStatuses::Unset) | Err(_) => None,
    }
}

/// An agent's observed state since the command was queued.
#[derive(Debug, Clone, Copy, Default)]
pub struct Observation {
    /// Whether it reports the command's result. Nothing is then inferred.
    pub reports_result: bool,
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
        if self.reports_result {
            return if self.overdue { Some(RestartState::TimedOut.as_str()) } else { None };
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_command_status_is_no_outcome() {
        assert_eq!(reported_state(CommandStatuses::Completed.into()), Some(RestartState::Restarted));
        for status in [0, 5, -1, i32::MAX] {
            assert_eq!(reported_state(status), None);
        }
    }

    #[test]
    fn new_start_time_is_no_outcome_for_an_agent_that_reports_results() {
        let restarted = Observation { started_before: 1, started: 2, ..Observation::default() };
        assert_eq!(restarted.outcome(), Some("restarted"));
        let reporting = Observation { reports_result: true, ..restarted };
        assert_eq!(reporting.outcome(), None);
        assert_eq!(Observation { overdue: true, ..reporting }.outcome(), Some("timed out"));
    }
}
