//! The duration syntax of flags, Compose files and supervisor settings: Go's, plus days and weeks. Also how
//! durations read in messages.

use std::time::Duration;

/// Unit suffixes and their lengths in nanoseconds. `ms` must precede its prefix `m`.
const UNITS: [(&str, u128); 9] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
    ("d", 86_400_000_000_000),
    ("w", 604_800_000_000_000),
];
/// Further fractional digits are below a nanosecond in every unit.
const FRACTION_DIGITS: usize = 18;
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// Parses a sum of numbers with units, such as `1m30s` or `1.5h`. Only `0` needs no unit.
pub fn parse(text: &str) -> Option<Duration> {
    let (mut rest, mut nanos) = (if text == "0" { "0s" } else { text }, 0_u128);
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (unit, after) = UNITS.iter().find_map(|(name, unit)| Some((*unit, after.strip_prefix(name)?)))?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fraction = fraction.get(..FRACTION_DIGITS).unwrap_or(fraction);
        let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
        nanos = nanos
            .checked_add(digits.checked_mul(unit)? / 10_u128.pow(u32::try_from(fraction.len()).ok()?))?;
        if after.is_empty() {
            return u64::try_from(nanos).ok().map(Duration::from_nanos);
        }
        rest = after;
    }
}

/// Parses a duration of whole seconds, such as `90s`, `1m30s` or `30d`. Only 0 may omit the unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // A century is effectively unlimited, and keeps timestamp arithmetic in range.
    parse(text).filter(|it| it.subsec_nanos() == 0 && it.as_secs() <= 100 * 366 * DAY)
}

/// Writes whole seconds as [`parse`] reads them, in the largest unit that loses nothing: `90s`, `5m`, `24h` or `30d`.
pub fn to_text(duration: Duration) -> String {
    match duration.as_secs() {
        0 => "0s".to_owned(),
        seconds if seconds > DAY && seconds.is_multiple_of(DAY) => format!("{}d", seconds / DAY),
        seconds if seconds.is_multiple_of(HOUR) => format!("{}h", seconds / HOUR),
        seconds if seconds.is_multiple_of(MINUTE) => format!("{}m", seconds / MINUTE),
        seconds => format!("{seconds}s"),
    }
}

/// A duration for people, rounded down: `40 s`, `12 min`, `48 h` or `7 days`.
pub fn describe(duration: Duration) -> String {
    let (unit, name) = readable_unit(duration.as_secs());
    format!("{} {name}", duration.as_secs() / unit)
}

/// Like [`describe`], for an age or a loss that must not be understated.
pub fn describe_rounded_up(duration: Duration) -> String {
    let seconds = duration.as_secs().saturating_add(u64::from(duration.subsec_millis() > 0));
    let (unit, name) = readable_unit(seconds);
    format!("{} {name}", seconds.div_ceil(unit))
}

/// A unit of which there are at least two, so that rounding loses less than a third.
const fn readable_unit(seconds: u64) -> (u64, &'static str) {
    match seconds {
        _ if seconds < 2 * MINUTE => (1, "s"),
        _ if seconds < 2 * HOUR => (MINUTE, "min"),
        _ if seconds <= 2 * DAY => (HOUR, "h"),
        _ => (DAY, "days"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_written_as_it_is_read() {
        for text in ["0s", "90s", "5m", "90m", "1h", "24h", "36h", "30d"] {
            assert_eq!(to_text(parse(text).unwrap()), text);
        }
    }

    #[test]
    fn a_description_has_one_unit_and_rounds_as_asked() {
        for (text, down, up) in [
            ("0", "0 s", "0 s"),
            ("28.5s", "28 s", "29 s"),
            ("119.5s", "119 s", "2 min"),
            ("10m1s", "10 min", "11 min"),
            ("2h", "2 h", "2 h"),
            ("48h", "48 h", "48 h"),
            ("49h", "2 days", "3 days"),
        ] {
            let duration = parse(text).unwrap();
            assert_eq!([describe(duration), describe_rounded_up(duration)], [down, up], "{text}");
        }
    }

    #[test]
    fn a_duration_is_a_sum_of_numbers_with_units() {
        for (text, millis) in [
            ("0", 0),
            ("1m30s", 90_000),
            ("1.5h", 5_400_000),
            (".5s", 500),
            ("1s1ms", 1_001),
            ("1w", 604_800_000),
        ] {
            assert_eq!(parse(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "s", ".s", "1", "1s2", "-1s", "1 s", "1..5s", "1x", "é", "99999999999d"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
