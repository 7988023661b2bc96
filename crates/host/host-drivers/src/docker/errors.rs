//! Classifies engine errors for retrying, and keeps the engine's message.

use std::time::Duration;

use bollard::errors::Error;
use reconcile::{StepError, StepErrorKind};

/// Maximum length of an error message, in bytes.
const MAX_MESSAGE_BYTES: usize = 2000;

/// Runs an engine call with a timeout. A timeout is retryable rather than `Unavailable`: other calls may still succeed,
/// and the next container list shows whether the engine responds at all.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    operation: &str,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, StepError> {
    match tokio::time::timeout(limit, call).await {
        Ok(result) => result.map_err(|error| classify(operation, error)),
        Err(_) => Err(retryable(format!("{operation}: timed out after {} s", limit.as_secs()))),
    }
}

/// Returns a transient error.
pub(crate) fn retryable(text: String) -> StepError {
    StepError { text: truncate(text), kind: StepErrorKind::Retry }
}

/// Returns a permanent error.
pub(crate) fn refused(text: String) -> StepError {
    StepError { text: truncate(text), kind: StepErrorKind::Refused }
}

/// Classifies an error from the client library.
pub(crate) fn classify(operation: &str, error: Error) -> StepError {
    match error {
        Error::DockerResponseServerError { status_code, message } => {
            classify_response(operation, status_code, &message)
        }
        Error::DockerStreamError { error } => retryable(format!("{operation}: {error}")),
        Error::IOError { err } => unavailable(operation, &err),
        Error::HyperResponseError { err } => unavailable(operation, &err),
        Error::HyperLegacyError { err } => unavailable(operation, &err),
        Error::RequestTimeoutError => unavailable(operation, &"no answer"),
        Error::SocketNotFoundError(path) => {
            unavailable(operation, &format!("no socket at {path}; is the engine running?"))
        }
        other => retryable(format!("{operation}: {other}")),
    }
}

fn unavailable(operation: &str, error: &dyn std::fmt::Display) -> StepError {
    let text = truncate(format!("{operation}: the engine is not responding: {error}"));
    StepError { text, kind: StepErrorKind::Unavailable }
}

/// Classifies an HTTP error response.
fn classify_response(operation: &str, status: u16, message: &str) -> StepError {
    let message = message.trim();
    let text = if message.is_empty() {
        format!("{operation}: status {status}")
    } else {
        format!("{operation}: {message}")
    };
    match status {
        400 => refused(text),
        // An engine that started on a full disk keeps the names of the containers that it could not load.
        409 if message.contains("already in use by container") => {
            refused(format!("{text} If docker ps --all does not list it, restart Docker."))
        }
        409 if message.contains("already exists") => refused(text),
        _ => retryable(text),
    }
}

fn truncate(mut text: String) -> String {
    if text.len() > MAX_MESSAGE_BYTES {
        let end = (0..=MAX_MESSAGE_BYTES).rev().find(|at| text.is_char_boundary(*at)).unwrap_or_default();
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Returns the HTTP status of an error response.
pub(crate) fn status_of(error: &Error) -> Option<u16> {
    match error {
        Error::DockerResponseServerError { status_code, .. } => Some(*status_code),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_messages_are_kept_and_classified() {
        let kind = |status, message: &str| classify_response("create", status, message).kind;
        assert_eq!(
            kind(409, "The container name \"/x\" is already in use by container \"ab\""),
            StepErrorKind::Refused
        );
        assert_eq!(kind(400, "invalid mount config"), StepErrorKind::Refused);
        assert_eq!(kind(409, "removal of container ab is already in progress"), StepErrorKind::Retry);
        assert_eq!(kind(500, "driver failed"), StepErrorKind::Retry);
        assert_eq!(classify_response("start", 500, "driver failed\n").text, "start: driver failed");
        assert_eq!(classify_response("start", 500, "").text, "start: status 500");
        let long = retryable("ä".repeat(2000));
        assert!(long.text.len() <= MAX_MESSAGE_BYTES + '…'.len_utf8() && long.text.ends_with('…'));
    }
}
