//! Classifies a disconnect and decides when to reconnect (R15 to R17). The close code can be lost in transit, so the
//! server's last messages count as well.

use std::time::Duration;

use super::backoff::Backoff;
use super::{Failure, OfflineCause};
use crate::limits::REJECTED_RETRY_DELAY;
use crate::message::{CloseCode, ErrorCode, ErrorMessage};

/// Retry delay after a protocol version mismatch, which needs an operator or an upgrade.
const UNSUPPORTED_RETRY_DELAY: Duration = Duration::from_secs(30 * 60);
/// Cap on a server-requested delay, to guard against absurd values.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Information that the server sent before the connection ended.
#[derive(Debug, Default)]
pub(super) struct DisconnectHints {
    /// A fatal error.
    pub(super) error: Option<ErrorMessage>,
    /// The requested reconnect delay.
    pub(super) reconnect_after: Option<Duration>,
    /// Window over which hosts spread their reconnects if the server restarts without a goodbye.
    pub(super) spread: Duration,
}

/// Whether and when to reconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RetryDecision {
    /// Reconnect after this delay.
    Retry(OfflineCause, Duration),
    /// Do not reconnect.
    Never,
}

/// Decides whether and when to reconnect after `failure`.
pub(super) fn decide(failure: &Failure, hints: &DisconnectHints, backoff: &mut Backoff) -> RetryDecision {
    let cause =
        hints.error.as_ref().map_or_else(|| cause_of_failure(failure), |error| cause_of_code(error.code));
    let requested = hints.error.as_ref().and_then(|error| error.retry_after_ms).map(Duration::from_millis);
    let requested =
        requested.or(hints.reconnect_after).or(retry_after(failure)).map(|delay| delay.min(MAX_RETRY_DELAY));
    let delay = match (cause, requested) {
        (OfflineCause::Removed, _) => return RetryDecision::Never,
        (OfflineCause::Duplicate | OfflineCause::Unauthorized | OfflineCause::Replaced, None) => {
            backoff.with_jitter(REJECTED_RETRY_DELAY)
        }
        (OfflineCause::Unsupported, None) => backoff.with_jitter(UNSUPPORTED_RETRY_DELAY),
        // The server has already staggered its hosts (R17).
        (OfflineCause::Unreachable | OfflineCause::Stopped, Some(requested))
            if hints.reconnect_after.is_some() =>
        {
            requested
        }
        (_, Some(requested)) => backoff.with_jitter(requested).max(backoff.next()),
        (_, None) => match failure {
            Failure::Status { .. } => backoff.next_refused(),
            Failure::Closed { code: Some(1012), .. } => backoff.next() + backoff.random_up_to(hints.spread),
            Failure::Broken(_) | Failure::Closed { .. } | Failure::Protocol(_) => backoff.next(),
        },
    };
    RetryDecision::Retry(cause, delay)
}

fn retry_after(failure: &Failure) -> Option<Duration> {
    match failure {
        Failure::Status { retry_after, .. } => *retry_after,
        _ => None,
    }
}

fn cause_of_failure(failure: &Failure) -> OfflineCause {
    match failure {
        Failure::Status { code: 401 | 403, is_duplicate_host: true, .. } => OfflineCause::Replaced,
        Failure::Status { code: 401 | 403, .. } => OfflineCause::Unauthorized,
        Failure::Status { code: 409, .. } => OfflineCause::Duplicate,
        Failure::Status { code: 426, .. } => OfflineCause::Unsupported,
        Failure::Closed { code: Some(code), .. } => match CloseCode::from_number(*code) {
            Some(CloseCode::DuplicateHost) => OfflineCause::Duplicate,
            Some(CloseCode::Unauthorized) => OfflineCause::Unauthorized,
            Some(CloseCode::HostRemoved) => OfflineCause::Removed,
            Some(CloseCode::UnsupportedProtocol) => OfflineCause::Unsupported,
            _ => OfflineCause::Unreachable,
        },
        _ => OfflineCause::Unreachable,
    }
}

fn cause_of_code(code: ErrorCode) -> OfflineCause {
    match code {
        ErrorCode::DuplicateHost => OfflineCause::Duplicate,
        ErrorCode::Unauthorized | ErrorCode::TokenExpired => OfflineCause::Unauthorized,
        ErrorCode::HostRemoved => OfflineCause::Removed,
        ErrorCode::UnsupportedProtocol => OfflineCause::Unsupported,
        _ => OfflineCause::Unreachable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_problem_code_marks_a_host_as_replaced() {
        let cause = |is_duplicate_host, text: &str| {
            let text = text.to_owned();
            cause_of_failure(&Failure::Status { code: 401, retry_after: None, is_duplicate_host, text })
        };
        assert_eq!(cause(true, ""), OfflineCause::Replaced);
        assert_eq!(cause(false, "duplicate_host"), OfflineCause::Unauthorized);
    }
}
