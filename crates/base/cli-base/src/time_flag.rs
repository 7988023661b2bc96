//! Reads the values of `--at`, `--since` and `--until`. A time without a zone is in this machine's.

use std::time::SystemTime;

use jiff::civil::{Date, Time};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{Disambiguation, TimeZone};
use jiff::{Span, Timestamp};

/// The forms that [`resolve`] reads, for hints.
pub const EXAMPLES: &str =
    "'10 minutes ago', 'yesterday 14:00', '2027-01-31 14:05' or '2027-01-31 14:05 Europe/Berlin'";

/// The instant that a flag names.
#[derive(Debug)]
pub struct ResolvedTime {
    /// In RFC 3339.
    pub utc: String,
    /// As this machine's clock shows it, with the zone; `None` if that zone is unknown.
    pub local: Option<String>,
}

/// Returns `None` for a time that is invalid or would have to be guessed: a day without a time, one that its zone
/// skips or repeats, or a local one on a machine whose zone is unknown.
pub fn resolve(text: &str, now: SystemTime) -> Option<ResolvedTime> {
    let zone = TimeZone::try_system().ok();
    let at = parse(text, Timestamp::try_from(now).ok()?, zone.as_ref())?;
    // The server keeps milliseconds.
    let at = Timestamp::from_millisecond(at.as_millisecond()).ok()?;
    Some(ResolvedTime { utc: at.to_string(), local: zone.map(|zone| describe(at, zone)) })
}

fn describe(at: Timestamp, zone: TimeZone) -> String {
    let name = zone.iana_name().map(|name| format!(" ({name})")).unwrap_or_default();
    format!("{}{name}", at.to_zoned_datetime(zone).strftime("%Y-%m-%d %H:%M:%S %:z"))
}

/// Such as `14:02`, `Tuesday 14:02` or `2027-01-31 14:02`, in this machine's zone.
pub fn describe_recent(rfc3339: &str, now: SystemTime) -> String {
    let (Ok(at), Ok(now)) = (rfc3339.parse::<Timestamp>(), Timestamp::try_from(now)) else {
        return rfc3339.to_owned();
    };
    let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
    let format = match now.as_second() - at.as_second() {
        _ if zone.to_datetime(at).date() == zone.to_datetime(now).date() => "%H:%M",
        seconds if seconds < 6 * 86_400 => "%A %H:%M",
        _ => "%Y-%m-%d %H:%M",
    };
    zone.to_datetime(at).strftime(format).to_string()
}

/// The time since a timestamp, such as `12 min`.
pub fn describe_age(rfc3339: &str, now: SystemTime) -> String {
    let times = rfc3339.parse::<Timestamp>().ok().zip(Timestamp::try_from(now).ok());
    let age = times.and_then(|(at, now)| now.duration_since(at).try_into().ok());
    model::duration::describe(age.unwrap_or_default())
}

fn parse(text: &str, now: Timestamp, local_zone: Option<&TimeZone>) -> Option<Timestamp> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if text == "now" {
        return Some(now);
    }
    if let Ok(at) = text.parse() {
        return Some(at);
    }
    parse_ago(&text, now)
        .or_else(|| parse_with_zone(&text, now))
        .or_else(|| parse_in(local_zone?, &text, now))
}

fn parse_ago(text: &str, now: Timestamp) -> Option<Timestamp> {
    let span = text.to_lowercase().parse::<Span>().ok().filter(Span::is_negative)?;
    Some(now.to_zoned_datetime(TimeZone::UTC).checked_add(span).ok()?.timestamp())
}

/// Reads a time whose last word is an offset or the name of a zone.
fn parse_with_zone(text: &str, now: Timestamp) -> Option<Timestamp> {
    let (time, zone) = text.rsplit_once(' ').filter(|(time, _)| time.contains(':'))?;
    if zone.starts_with(['+', '-']) {
        return format!("{time}{zone}").parse().ok();
    }
    let parser = DateTimeParser::new().disambiguation(Disambiguation::Reject);
    match parser.parse_zoned_datetime(format!("{time}[{zone}]")) {
        Ok(at) => Some(at.timestamp()),
        Err(_) => parse_in(&TimeZone::get(zone).ok()?, time, now),
    }
}

/// Reads a time of day, alone or after a date, `today` or `yesterday`.
fn parse_in(zone: &TimeZone, text: &str, now: Timestamp) -> Option<Timestamp> {
    let (day, time) = text.rsplit_once([' ', 'T']).unwrap_or(("today", text));
    let today = zone.to_datetime(now).date();
    let date = match day.to_lowercase().as_str() {
        "today" => today,
        "yesterday" => today.yesterday().ok()?,
        // The date parser would ignore a second time.
        other if other.contains([' ', 't']) => return None,
        other => other.parse::<Date>().ok()?,
    };
    zone.to_ambiguous_timestamp(date.to_datetime(parse_time_of_day(time)?)).unambiguous().ok()
}

fn parse_time_of_day(text: &str) -> Option<Time> {
    // The time parser would ignore an offset or a zone.
    if text.contains(['+', '-', '[']) {
        return None;
    }
    let (hour, rest) = text.split_once(':')?;
    let hour: u8 = hour.parse().ok()?;
    format!("{hour:02}:{rest}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_at(now: &str, text: &str, zone: Option<&str>) -> Option<String> {
        let zone = zone.map(|name| TimeZone::get(name).unwrap());
        parse(text, now.parse().unwrap(), zone.as_ref()).map(|at| at.to_string())
    }

    #[test]
    fn times_are_read_as_people_and_psql_write_them_and_never_guessed() {
        let now = "2027-01-01T12:10:00Z";
        for zone in [None, Some("Asia/Tokyo")] {
            let read = |text| read_at(now, text, zone);
            for text in [
                "10 minutes ago",
                "10m ago",
                " 600 Seconds ago\n",
                "2027-01-01T12:00:00Z",
                "2027-01-01 12:00:00+00",
                "2027-01-01 13:00+01:00",
                "2027-01-01 07:00:00 -0500",
                "2027-01-01 12:00:00.000 UTC",
                "2027-01-01 13:00 Europe/Berlin",
                "today 13:00 Europe/Berlin",
            ] {
                assert_eq!(read(text).as_deref(), Some("2027-01-01T12:00:00Z"), "{text}");
            }
            assert_eq!(read("1 day 10 minutes ago").as_deref(), Some("2026-12-31T12:00:00Z"));
            assert_eq!(read("now").as_deref(), Some(now));
            for text in ["", "10m", "2027-01-01 UTC", "2026-10-25 02:30 Europe/Berlin", "99999 years ago"] {
                assert_eq!(read(text), None, "{text}");
            }
        }
        assert_eq!(read_at(now, "2027-01-01 12:00", None), None);
    }

    #[test]
    fn a_time_without_a_zone_is_local() {
        // It is already 1 February in Berlin.
        let read = |text| read_at("2027-01-31T23:30:00Z", text, Some("Europe/Berlin"));
        for (text, expected) in [
            ("2027-01-31 14:05", "2027-01-31T13:05:00Z"),
            ("2027-01-31T14:05:30.5", "2027-01-31T13:05:30.5Z"),
            ("2026-07-01 14:05", "2026-07-01T12:05:00Z"),
            ("yesterday 14:00", "2027-01-31T13:00:00Z"),
            ("Yesterday  9:00", "2027-01-31T08:00:00Z"),
            ("Today 00:10", "2027-01-31T23:10:00Z"),
            ("00:10:00", "2027-01-31T23:10:00Z"),
        ] {
            assert_eq!(read(text).as_deref(), Some(expected), "{text}");
        }
        for text in [
            "yesterday",
            "2027-01-31",
            "2026-10-25 02:30",
            "2026-03-29 02:30",
            "yesterday 14:00+05",
            "yesterday 2:00 pm",
            "2027-01-31 14:05 15:00",
            "2027-01-31 14:05 Europe/Berlni",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn a_local_time_is_shown_with_its_zone() {
        let shown =
            describe("2027-01-31T13:05:00Z".parse().unwrap(), TimeZone::get("Europe/Berlin").unwrap());
        assert_eq!(shown, "2027-01-31 14:05:00 +01:00 (Europe/Berlin)");
    }
}
