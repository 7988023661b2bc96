//! What a forge's answers say beyond their content: rate limits, ETags and the token's expiry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, StatusCode, header};
use model::WallTime;
use server_base::clock;
use tokio::time::Instant;

use super::ForgeError;

/// GitHub asks for at least this pause if a response names none, and for longer ones if the limit persists.
const DEFAULT_PAUSE: Duration = Duration::from_mins(1);
const MAX_PAUSE: Duration = Duration::from_hours(1);
const MAX_CACHED_BYTES: usize = 8 << 20;
const MAX_CACHED_ANSWERS: usize = 256;
/// GitHub has been seen to give the present time as a token's expiry, so a date this near is not believed.
const MIN_VALIDITY_MS: i64 = 10 * 60_000;

pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl Answer {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// How long to pause, if it says that a limit is reached. `earlier` counts the answers in a row that said so.
    fn rate_limit(&self, earlier: u32, now: WallTime) -> Option<Duration> {
        let number = |name: &str| self.header(name)?.parse::<u64>().ok();
        let is_used_up = number("x-ratelimit-remaining") == Some(0);
        let retry_after = number("retry-after");
        let is_limit = match self.status {
            StatusCode::TOO_MANY_REQUESTS => true,
            // Only its message tells GitHub's secondary limit from a missing permission.
            StatusCode::FORBIDDEN => {
                is_used_up
                    || retry_after.is_some()
                    || String::from_utf8_lossy(&self.body).contains("rate limit")
            }
            _ => false,
        };
        let now = u64::try_from(now.0 / 1000).unwrap_or_default();
        let until_reset = number("x-ratelimit-reset").filter(|_| is_used_up).map(|at| at.saturating_sub(now));
        let backoff = DEFAULT_PAUSE.saturating_mul(2_u32.saturating_pow(earlier));
        let pause = retry_after.or(until_reset).map_or(backoff, Duration::from_secs);
        is_limit.then_some(pause.clamp(Duration::from_secs(1), MAX_PAUSE))
    }

    /// The header is like `2027-02-01 09:30:00 UTC` or `2027-02-01 10:30:00 +0100`.
    fn token_expires_at(&self) -> Option<WallTime> {
        let (time, zone) = self.header("github-authentication-token-expiration")?.rsplit_once(' ')?;
        let (hours, minutes) = if zone == "UTC" { ("+00", "00") } else { zone.split_at_checked(3)? };
        clock::parse(&format!("{}{hours}:{minutes}", time.replace(' ', "T")))
    }
}

#[derive(Default)]
pub(super) struct Session {
    paused_until: Option<Instant>,
    limits_in_a_row: u32,
    /// Answers with an ETag, by path.
    cache: BTreeMap<String, Arc<Answer>>,
    pub(super) token_expires_at: Option<WallTime>,
}

impl Session {
    pub(super) fn is_paused(&self) -> bool {
        self.paused_until.is_some_and(|until| Instant::now() < until)
    }

    /// Fails, and pauses the requests, if a limit is reached.
    pub(super) fn observe(&mut self, answer: &Answer, now: WallTime) -> Result<(), ForgeError> {
        if let Some(at) = answer.token_expires_at().filter(|at| at.0 - now.0 > MIN_VALIDITY_MS) {
            self.token_expires_at = Some(at);
        }
        let Some(pause) = answer.rate_limit(self.limits_in_a_row, now) else {
            self.limits_in_a_row = 0;
            return Ok(());
        };
        self.limits_in_a_row += 1;
        self.paused_until = Some(Instant::now() + pause);
        Err(ForgeError::RateLimited)
    }

    pub(super) fn cached(&self, path: &str) -> Option<Arc<Answer>> {
        self.cache.get(path).cloned()
    }

    pub(super) fn cache(&mut self, path: &str, answer: &Arc<Answer>) {
        if answer.status != StatusCode::OK || !answer.headers.contains_key(header::ETAG) {
            return;
        }
        self.cache.insert(path.to_owned(), answer.clone());
        let bytes: usize = self.cache.values().map(|cached| cached.body.len()).sum();
        // Most entries are about commits that nobody asks for again.
        if bytes > MAX_CACHED_BYTES || self.cache.len() > MAX_CACHED_ANSWERS {
            self.cache.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn answer(status: u16, headers: &[(&'static str, &'static str)], body: &str) -> Answer {
        let mut map = HeaderMap::new();
        for &(name, value) in headers {
            map.insert(name, HeaderValue::from_static(value));
        }
        Answer { status: StatusCode::from_u16(status).unwrap(), headers: map, body: body.into() }
    }

    #[test]
    fn a_secondary_limit_is_no_missing_permission_and_its_pause_grows() {
        let left = [("x-ratelimit-remaining", "4000"), ("x-ratelimit-reset", "900")];
        let used_up = [("x-ratelimit-remaining", "0"), ("x-ratelimit-reset", "900")];
        let secondary = answer(403, &left, r#"{"message":"You have exceeded a secondary rate limit."}"#);
        let forbidden =
            answer(403, &left, r#"{"message":"Resource not accessible by personal access token"}"#);
        for (answer, earlier, seconds) in [
            (&secondary, 0, Some(60)),
            (&secondary, 2, Some(240)),
            (&secondary, 40, Some(3600)),
            (&forbidden, 0, None),
            (&answer(403, &used_up, ""), 3, Some(900)),
            (&answer(429, &[("retry-after", "7")], ""), 3, Some(7)),
            (&answer(200, &used_up, "rate limit"), 0, None),
        ] {
            assert_eq!(answer.rate_limit(earlier, WallTime(0)), seconds.map(Duration::from_secs));
        }
    }

    #[test]
    fn the_expiry_is_read_in_any_zone_unless_it_is_the_present_time() {
        let now = clock::parse("2027-01-01T00:00:00Z").unwrap();
        for (header, expected) in [
            ("2027-02-01 09:30:00 UTC", clock::parse("2027-02-01T09:30:00Z")),
            ("2027-02-01 04:00:00 -0530", clock::parse("2027-02-01T09:30:00Z")),
            ("2027-01-01 05:00:01 +0500", None),
            ("next week", None),
        ] {
            let mut session = Session::default();
            session
                .observe(&answer(200, &[("github-authentication-token-expiration", header)], ""), now)
                .unwrap();
            assert_eq!(session.token_expires_at, expected, "{header}");
        }
    }
}
