//! Parsers for scalar values: booleans, durations, sizes, CPU counts and paths.

use super::walk::quoted;

/// Parses a boolean in the YAML 1.1 spellings that Compose accepts.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" => Some(true),
        "false" | "no" | "off" | "n" => Some(false),
        _ => None,
    }
}

/// Parses a duration such as `1h5m30s20ms` into milliseconds, rounding up. Only `0` may omit the unit.
pub(super) fn duration_ms(text: &str) -> Result<u64, String> {
    let invalid = || format!("{} is not a valid duration; write 30s, 1m30s or 500ms", quoted(text));
    let trimmed = text.trim();
    if !trimmed.is_empty() && trimmed.bytes().all(|byte| byte.is_ascii_digit()) {
        return match trimmed.parse::<u64>() {
            Ok(0) => Ok(0),
            Ok(_) => Err(format!("{} has no unit; write {trimmed}s", quoted(text))),
            Err(_) => Err(invalid()),
        };
    }
    let millis = model::duration::parse(trimmed).ok_or_else(invalid)?.as_nanos().div_ceil(1_000_000);
    u64::try_from(millis)
        .ok()
        .filter(|millis| *millis <= MAX_DURATION_MS)
        .ok_or_else(|| format!("{} is longer than a year", quoted(text)))
}

/// Maximum duration: one year.
const MAX_DURATION_MS: u64 = 366 * 24 * 3600 * 1000;

/// Parses a size such as `512m`, `1.5gb` or `64KiB`. Units are powers of 1024, as in Docker; a bare number is bytes.
pub fn bytes(text: &str) -> Result<u64, String> {
    let invalid = || format!("{} is not a valid size; write 512m, 1.5g or a number of bytes", quoted(text));
    let (number, unit) = decimal(text.trim()).ok_or_else(invalid)?;
    let unit: u128 = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" | "kib" => 1 << 10,
        "m" | "mb" | "mib" => 1 << 20,
        "g" | "gb" | "gib" => 1 << 30,
        "t" | "tb" | "tib" => 1 << 40,
        "p" | "pb" | "pib" => 1 << 50,
        _ => return Err(invalid()),
    };
    let bytes = number.times(unit).and_then(|bytes| u64::try_from(bytes).ok()).ok_or_else(invalid)?;
    if bytes > i64::MAX as u64 { Err(invalid()) } else { Ok(bytes) }
}

/// Parses a CPU count such as `0.5` or `2` into millicores, rounding up.
pub(super) fn cpu_millis(text: &str) -> Result<u64, String> {
    let invalid = || format!("{} is not a valid CPU count; write 0.5 or 2", quoted(text));
    let (number, rest) = decimal(text.trim()).ok_or_else(invalid)?;
    let billionths = number.times(1_000_000_000).ok_or_else(invalid)?;
    let millis = billionths.div_ceil(1_000_000);
    match u64::try_from(millis) {
        Ok(millis) if rest.is_empty() && millis <= 1_024_000 => Ok(millis),
        Ok(_) | Err(_) => Err(invalid()),
    }
}

/// A non-negative decimal number.
struct Decimal {
    whole: u64,
    /// Billionths.
    fraction: u64,
}

impl Decimal {
    fn times(&self, unit: u128) -> Option<u128> {
        let whole = u128::from(self.whole).checked_mul(unit)?;
        let part = u128::from(self.fraction).checked_mul(unit)? / 1_000_000_000;
        whole.checked_add(part)
    }
}

fn decimal(text: &str) -> Option<(Decimal, &str)> {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let (whole, mut rest) = text.split_at(digits(text));
    let mut fraction = "";
    if let Some(after) = rest.strip_prefix('.') {
        (fraction, rest) = after.split_at(digits(after));
    }
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let fraction_digits: String = fraction.chars().chain(std::iter::repeat('0')).take(9).collect();
    let whole = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    Some((Decimal { whole, fraction: fraction_digits.parse().ok()? }, rest))
}

/// Validates and normalizes an absolute path in a container or on a host.
pub(super) fn absolute_path(text: &str) -> Result<String, String> {
    if !text.starts_with('/') {
        return Err(format!("{} is not an absolute path", quoted(text)));
    }
    if text.len() > 4096 || text.chars().any(char::is_control) {
        return Err(format!("{} has control characters or more than 4096 bytes", quoted(text)));
    }
    Ok(super::origin::clean(text))
}

/// Parses octal permission bits: `0440`, `0o440`, `"0440"` or `440`.
pub(super) fn mode(text: &str) -> Result<u32, String> {
    let digits = text.trim().trim_start_matches("0o");
    match u32::from_str_radix(digits, 8) {
        Ok(mode) if mode <= 0o7777 && !digits.starts_with('+') => Ok(mode),
        Ok(_) | Err(_) => Err(format!("{} is not a valid mode; write 0440", quoted(text))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_sums_of_units() {
        for (text, ms) in [
            ("1m30s", 90_000),
            ("500ms", 500),
            ("1.5s", 1_500),
            ("1h5m30s20ms", 3_930_020),
            ("0", 0),
            ("0s", 0),
            ("1us", 1),
            ("2d", 172_800_000),
            ("1w", 604_800_000),
            (" 10s ", 10_000),
        ] {
            assert_eq!(duration_ms(text), Ok(ms), "{text}");
        }
        for text in ["", "s", "1", "10", "1x", "-1s", "1s2", "1 s", "1..5s", "99999999999999999999s", "400d"]
        {
            assert!(duration_ms(text).is_err(), "{text}");
        }
        assert_eq!(duration_ms("30").unwrap_err(), "\"30\" has no unit; write 30s");
    }

    #[test]
    fn size_units_are_binary() {
        for (text, size) in [
            ("512m", 512 << 20),
            ("1.5gb", 3 << 29),
            ("64KiB", 64 << 10),
            ("100", 100),
            ("1 GB", 1 << 30),
            ("0.5k", 512),
            ("10B", 10),
        ] {
            assert_eq!(bytes(text), Ok(size), "{text}");
        }
        for text in ["", "m", "1x", "-1", "1e3", "99999999p", "0x10"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn cpu_counts_are_in_millicores() {
        for (text, millis) in [("0.5", 500), ("2", 2000), (".25", 250), ("0.0001", 1), ("1.", 1000)] {
            assert_eq!(cpu_millis(text), Ok(millis), "{text}");
        }
        for text in ["", "-1", "1x", "2000", "half"] {
            assert!(cpu_millis(text).is_err(), "{text}");
        }
    }

    #[test]
    fn modes_are_octal_however_they_are_written() {
        for text in ["0440", "440", "0o440"] {
            assert_eq!(mode(text), Ok(0o440), "{text}");
        }
        for text in ["", "9", "rw", "77777", "-1", "+440"] {
            assert!(mode(text).is_err(), "{text}");
        }
    }

    #[test]
    fn absolute_paths_are_normalized() {
        assert_eq!(absolute_path("/a//b/./c/"), Ok("/a/b/c".to_owned()));
        assert_eq!(absolute_path("/a/../../b"), Ok("/b".to_owned()));
        assert_eq!(absolute_path("/"), Ok("/".to_owned()));
        for text in ["", "a", "./a", "/a\n"] {
            assert!(absolute_path(text).is_err(), "{text:?}");
        }
    }
}
