//! The duration syntax of flags, Compose files and supervisor settings: Go's, plus days and weeks.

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
    parse(text).filter(|it| it.subsec_nanos() == 0 && it.as_secs() <= 100 * 366 * 86_400)
}

#[cfg(test)]
mod tests {
    use super::*;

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
