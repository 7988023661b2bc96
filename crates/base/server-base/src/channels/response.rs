//! What a destination answered: whether it took the message, its reason, and how long to wait.

use std::time::Duration;

use model::WallTime;
use model::alert::retry::Fault;
use reqwest::Response;
use reqwest::header::RETRY_AFTER;
use serde_json::Value;

use crate::clock;

/// Bytes read of an error's body.
const MAX_BODY: usize = 4096;

/// A failed attempt.
#[derive(Debug)]
pub(super) struct Rejection {
    /// The HTTP status or SMTP reply code.
    pub(super) status: Option<u16>,
    pub(super) fault: Fault,
    /// It may quote the peer, and is not masked yet.
    pub(super) reason: String,
}

impl From<String> for Rejection {
    fn from(reason: String) -> Self {
        Self { status: None, fault: Fault::Unavailable(None), reason }
    }
}

impl From<&str> for Rejection {
    fn from(reason: &str) -> Self {
        reason.to_owned().into()
    }
}

/// Returns the status of a success. `attempts` includes this one.
pub(super) async fn read(mut response: Response, attempts: u32) -> Result<u16, Rejection> {
    let status = response.status();
    if status.is_success() {
        return Ok(status.as_u16());
    }
    let header = response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok()).map(str::to_owned);
    let mut body = Vec::new();
    while body.len() < MAX_BODY
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend(chunk.iter().take(MAX_BODY - body.len()));
    }
    let body = String::from_utf8_lossy(&body);
    let fault =
        Fault::of_status(status.as_u16(), retry_after(header.as_deref(), &body, clock::wall()), attempts);
    let reason = match body.trim() {
        _ if status.is_redirection() => format!("HTTP {status}; redirects are not followed"),
        "" => format!("HTTP {status}"),
        text => format!("HTTP {status}: {text}"),
    };
    Err(Rejection { status: Some(status.as_u16()), fault, reason })
}

/// Reads seconds or a date from the header, or else seconds from a JSON body, as Discord sends them.
fn retry_after(header: Option<&str>, body: &str, now: WallTime) -> Option<Duration> {
    let seconds =
        |value: f64| (value >= 0.0).then(|| Duration::try_from_secs_f64(value).unwrap_or(Duration::MAX));
    let from_header = |text: &str| match text.parse() {
        Ok(value) => seconds(value),
        Err(_) => httpdate::parse_http_date(text).ok().map(|at| clock::from_system_time(at).since(now)),
    };
    let from_body = || seconds(serde_json::from_str::<Value>(body).ok()?.get("retry_after")?.as_f64()?);
    header.map(str::trim).and_then(from_header).or_else(from_body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_a_date_or_in_the_body() {
        let now = clock::parse("2026-11-30T03:04:05Z").unwrap();
        for (header, body, expected) in [
            (Some("30"), "", Some(30_000)),
            (Some(" 1.5 "), "", Some(1_500)),
            (Some("Mon, 30 Nov 2026 03:05:05 GMT"), "", Some(60_000)),
            (Some("Monday, 30-Nov-26 03:05:05 GMT"), "", Some(60_000)),
            (Some("Mon, 30 Nov 2026 03:00:00 GMT"), "", Some(0)),
            (Some("99999999999999999999999"), "", Some(Duration::MAX.as_millis())),
            (None, r#"{"retry_after": 64.5, "global": false}"#, Some(64_500)),
            (Some("-1"), "", None),
            (Some("soon"), "busy", None),
        ] {
            assert_eq!(retry_after(header, body, now).map(|it| it.as_millis()), expected, "{header:?}");
        }
    }
}
