//! The wall clock and the API's timestamp format: RFC 3339, UTC, with milliseconds.

use std::time::Duration;

use model::UnixMillis;
use time::OffsetDateTime;
use time::macros::format_description;
use tokio::time::Instant;

use crate::simulation::Simulation;

/// Returns the current time.
pub fn now() -> UnixMillis {
    millis(now_utc())
}

/// The only place where the server reads the wall clock.
pub fn now_utc() -> OffsetDateTime {
    Simulation::current().map_or_else(OffsetDateTime::now_utc, |simulation| simulation.now())
}

/// The monotonic clock and the wall clock at one moment. Comparing two readings shows a step of the wall clock.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    pub instant: Instant,
    pub wall: UnixMillis,
}

impl Reading {
    pub fn now() -> Self {
        Self { instant: Instant::now(), wall: now() }
    }

    /// If the wall clock has stepped by more than `tolerance` since `earlier`, what it would show otherwise.
    pub fn without_step(self, earlier: Self, tolerance: Duration) -> Option<UnixMillis> {
        let expected = earlier.wall.after(self.instant - earlier.instant);
        (self.wall.since(expected).max(expected.since(self.wall)) > tolerance).then_some(expected)
    }
}

/// Converts to Unix milliseconds.
pub fn millis(at: OffsetDateTime) -> UnixMillis {
    UnixMillis(i64::try_from(at.unix_timestamp_nanos() / 1_000_000).unwrap_or(i64::MAX))
}

/// Converts a `SystemTime` to Unix milliseconds.
pub fn from_system_time(at: std::time::SystemTime) -> UnixMillis {
    millis(OffsetDateTime::from(at))
}

/// The time of an event that is `age` old. Its `recorded` time is the same at every call, so it is preferred unless the
/// wall clock has stepped.
pub fn ago(age: Duration, recorded: std::time::SystemTime) -> UnixMillis {
    let measured = now().before(age);
    let recorded = from_system_time(recorded);
    if measured.0.abs_diff(recorded.0) < 1000 { recorded } else { measured }
}

/// Formats a time as `2026-11-30T03:04:05.678Z`, clamped to the years 1 to 9999.
pub fn rfc3339(at: UnixMillis) -> String {
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    let at = at.0.clamp(-62_135_596_800_000, 253_402_300_799_999);
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(at) * 1_000_000)
        .ok()
        .and_then(|at| at.format(format).ok())
        .unwrap_or_default()
}

/// Formats Unix microseconds as `2026-11-30T03:04:05.678901Z`.
pub fn rfc3339_micros(at_us: u64) -> String {
    let whole = rfc3339(UnixMillis(i64::try_from(at_us / 1000).unwrap_or(i64::MAX)));
    format!("{}{:03}Z", whole.trim_end_matches('Z'), at_us % 1000)
}

/// Parses an RFC 3339 timestamp.
pub fn parse(text: &str) -> Option<UnixMillis> {
    OffsetDateTime::parse(text, &time::format_description::well_known::Rfc3339).ok().map(millis)
}

/// Parses an RFC 3339 timestamp to Unix microseconds.
pub fn parse_micros(text: &str) -> Option<u64> {
    let at = OffsetDateTime::parse(text, &time::format_description::well_known::Rfc3339).ok()?;
    u64::try_from(at.unix_timestamp_nanos() / 1000).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_as_utc_milliseconds_and_clamps() {
        assert_eq!(rfc3339(UnixMillis(1_764_471_845_078)), "2025-11-30T03:04:05.078Z");
        assert_eq!(parse("2025-11-30T03:04:05.078Z"), Some(UnixMillis(1_764_471_845_078)));
        assert_eq!(parse("2025-11-30T04:04:05.078+01:00"), Some(UnixMillis(1_764_471_845_078)));
        assert_eq!(parse("yesterday"), None);
        assert_eq!(rfc3339(UnixMillis(i64::MAX)), "9999-12-31T23:59:59.999Z");
        assert_eq!(rfc3339(UnixMillis(i64::MIN)), "0001-01-01T00:00:00.000Z");
    }
}
