//! Host token rotation over the open connection (TOKEN-1 to TOKEN-3).
//!
//! Both tokens are valid from the creation of the new one until ten minutes after the host confirms it, so a host that
//! disconnects in between can reconnect with either.

use std::time::Duration;

use crate::limits::TOKEN_ROTATION_AGE;
use crate::moment::Moment;

/// Retry delay for an unanswered or failed rotation.
const RETRY_AFTER: Duration = Duration::from_secs(60 * 60);
/// Response timeout. The host only has to write one file.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Rotation {
    due: Option<Moment>,
    /// Id of the pending request. Kept after the timeout, to match a late response.
    id: Option<String>,
    until: Option<Moment>,
}

impl Rotation {
    /// Schedules rotation at the start of a connection. An overdue token is rotated immediately (R88).
    pub(super) fn schedule(&mut self, now: Moment, age: Duration) {
        self.due = Some(now + TOKEN_ROTATION_AGE.saturating_sub(age));
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        match (self.due, self.until) {
            (Some(due), Some(until)) => Some(due.min(until)),
            (due, until) => due.or(until),
        }
    }

    /// Returns `true` once when rotation is due, and schedules a retry in case the caller supplies no token.
    pub(super) fn poll_due(&mut self, now: Moment) -> bool {
        let due = self.due.is_some_and(|due| now >= due);
        if due {
            self.due = Some(now + RETRY_AFTER);
        }
        due
    }

    pub(super) fn sent(&mut self, now: Moment, id: String) {
        self.id = Some(id);
        self.until = Some(now + RESPONSE_TIMEOUT);
    }

    /// Returns `true` once if the response timed out.
    pub(super) fn poll_timed_out(&mut self, now: Moment) -> bool {
        let expired = self.until.is_some_and(|until| now >= until);
        if expired {
            self.until = None;
        }
        expired
    }

    /// Returns whether the response matches the last request.
    pub(super) fn handle_response(&mut self, now: Moment, re: Option<&str>, ok: bool) -> bool {
        if self.id.is_none() || self.id.as_deref() != re {
            return false;
        }
        self.id = None;
        self.until = None;
        self.due = Some(now + if ok { TOKEN_ROTATION_AGE } else { RETRY_AFTER });
        true
    }
}
