//! Timestamps of container log lines.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Parses an RFC 3339 timestamp to microseconds since 1970.
pub(crate) fn micros(text: &str) -> Option<u64> {
    u64::try_from(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos() / 1000).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_engine_timestamps_to_the_microsecond() {
        assert_eq!(micros("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(micros("2000-02-29T12:00:00.5Z"), Some(951_825_600_500_000));
        assert_eq!(micros("2024-05-01T10:00:00.123456789Z"), Some(1_714_557_600_123_456));
        assert_eq!(micros("2100-03-01T00:00:00Z"), Some(4_107_542_400_000_000));
        for bad in ["", "Z", "2024-05-01", "2024-13-01T00:00:00Z", "2024-05-01T10:00:00.1x", "hello world"] {
            assert_eq!(micros(bad), None, "{bad}");
        }
    }
}
