//! Whether a value that a Collector reports is another spelling of the offered one. The field's Go type is unknown, so
//! every decoding that could lead from one to the other counts.

use model::document::tree::{ResolvedScalar, Scalar};

/// Whether decoding `offered` into the field `key` and encoding it again can give `reported`.
/// `is_data`: the field holds free text, so that case matters.
pub(super) fn equivalent(key: &str, is_data: bool, offered: &Scalar, reported: &Scalar) -> bool {
    let (expected, actual) = (offered.text.as_str(), reported.text.as_str());
    if expected == actual {
        return true;
    }
    if let Some((prefix, suffix)) = around_references(expected) {
        let is_typed =
            !matches!(reported.resolve(), ResolvedScalar::Text(_)) || nanoseconds(actual).is_some();
        let fits =
            actual.contains(&prefix) && actual.trim_end_matches('/').ends_with(suffix.trim_end_matches('/'));
        return is_typed || fits;
    }
    let is_word = expected.chars().all(|c| c.is_ascii_alphabetic() || "_- ".contains(c));
    match (offered.resolve(), reported.resolve()) {
        // A float32 field rounds.
        (ResolvedScalar::Float(a), ResolvedScalar::Float(b)) => a as f32 == b as f32,
        (ResolvedScalar::Int(a), ResolvedScalar::Int(b)) => a == b,
        // An enum without a text encoding is reported as its ordinal.
        (ResolvedScalar::Text(_), ResolvedScalar::Int(_)) if is_word && key != "value" => true,
        (ResolvedScalar::Int(nanos), _) if nanoseconds(actual) == Some(nanos as f64) => true,
        _ => {
            (is_word && !is_data && expected.eq_ignore_ascii_case(actual))
                || same_quantity(expected, actual)
                || is_normalized(key, expected, actual)
                || (!offered.is_string && is_timestamp_of(expected, actual))
        }
    }
}

/// Whether this may decode to Go's zero value, which `omitempty` leaves out of the report.
pub(super) fn may_be_zero(key: &str, offered: &Scalar) -> bool {
    match offered.resolve() {
        ResolvedScalar::Null | ResolvedScalar::Bool(false) | ResolvedScalar::Int(0) => true,
        ResolvedScalar::Bool(true) | ResolvedScalar::Int(_) => false,
        ResolvedScalar::Float(number) => number == 0.0,
        ResolvedScalar::Text(text) => {
            text.is_empty()
                || text.contains("${")
                || nanoseconds(text) == Some(0.0)
                || (key == "verbosity" && text.eq_ignore_ascii_case("basic"))
        }
    }
}

/// The literal text before the first `${...}` and after the last. `$$` is a literal dollar sign.
fn around_references(text: &str) -> Option<(String, String)> {
    let text = text.replace("$$", "\0");
    let (prefix, rest) = text.split_once("${")?;
    let (_, suffix) = rest.rsplit_once('}')?;
    Some((prefix.replace('\0', "$"), suffix.replace('\0', "$")))
}

/// Whether `actual` is `expected` after normalisation by an unmarshaler: an alias, a default in place of zero, or an
/// added scheme or slash.
fn is_normalized(key: &str, expected: &str, actual: &str) -> bool {
    match key {
        "level" => expected.eq_ignore_ascii_case("warning") && actual == "warn",
        "flush_interval" => nanoseconds(expected) == Some(0.0) && actual == "1s",
        _ if key.ends_with("url_path") => expected.trim_matches('/') == actual.trim_matches('/'),
        _ if key.ends_with("endpoint") || key.ends_with("url") => {
            let added = actual.trim_end_matches('/').strip_suffix(expected.trim_end_matches('/'));
            matches!(added, Some("" | "http://" | "https://"))
        }
        _ => false,
    }
}

/// An unquoted date or time is reported in RFC 3339 form.
fn is_timestamp_of(expected: &str, actual: &str) -> bool {
    let expected = expected.replace([' ', 't'], "T");
    expected.starts_with(|c: char| c.is_ascii_digit())
        && expected.get(4..5) == Some("-")
        && matches!(actual.strip_prefix(&expected), Some("" | "Z" | "T00:00:00Z"))
}

fn same_quantity(expected: &str, actual: &str) -> bool {
    let same = |a: Option<f64>, b: Option<f64>| a.zip(b).is_some_and(|(a, b)| (a - b).abs() < 1.0);
    let has_unit = |text: &str| text.ends_with(char::is_alphabetic);
    // Prometheus reads MB as MiB and reports the unit; the log receivers read it as 10^6 and report bytes.
    let kilo = if has_unit(actual) { 1024.0 } else { 1000.0 };
    (has_unit(expected) || has_unit(actual))
        && (same(nanoseconds(expected), nanoseconds(actual))
            || same(bytes(expected, kilo), bytes(actual, kilo)))
}

/// A Go or Prometheus duration.
fn nanoseconds(text: &str) -> Option<f64> {
    quantity(text, |unit| match unit {
        "" | "ns" => Some(1.0),
        "us" | "µs" | "μs" => Some(1e3),
        "ms" => Some(1e6),
        "s" => Some(1e9),
        "m" => Some(60e9),
        "h" => Some(3_600e9),
        "d" => Some(86_400e9),
        "w" => Some(7.0 * 86_400e9),
        "y" => Some(365.0 * 86_400e9),
        _ => None,
    })
}

fn bytes(text: &str, kilo: f64) -> Option<f64> {
    quantity(text, |unit| {
        let unit = unit.trim().to_ascii_lowercase();
        let prefix = unit.trim_end_matches('b');
        let (prefix, base) = prefix.strip_suffix('i').map_or((prefix, kilo), |prefix| (prefix, 1024.0));
        let (_, power) = ["", "k", "m", "g", "t", "p"].into_iter().zip(0..).find(|(it, _)| *it == prefix)?;
        Some(base.powi(power))
    })
}

/// The sum of numbers with units, such as `1h30m`.
fn quantity(text: &str, factor: impl Fn(&str) -> Option<f64>) -> Option<f64> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    let mut sum = 0.0;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        sum += number.parse::<f64>().ok()? * factor(unit)?;
        if tail.is_empty() {
            return Some(if text.starts_with('-') { -sum } else { sum });
        }
        rest = tail;
    }
}
