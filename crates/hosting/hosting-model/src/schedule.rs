//! Cron schedules in a time zone.

use std::time::Duration;

use croner::Cron;
use croner::parser::CronParser;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use model::UnixMillis;

/// Maximum expression length, in bytes.
const MAX_EXPRESSION_LEN: usize = 200;

/// A cron expression and the time zone that it is evaluated in.
#[derive(Debug, Clone)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

/// Error from parsing a schedule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSchedule {
    #[error("invalid cron expression: {0}; write five fields such as \"30 3 * * *\", or @hourly or @daily")]
    Expression(String),
    #[error("unknown time zone {0:?}; use an IANA name such as Europe/Berlin")]
    Zone(String),
}

impl Schedule {
    /// Parses five fields, six with seconds first, or a nickname such as `@daily`. The default zone is UTC.
    pub fn parse(expression: &str, zone: Option<&str>) -> Result<Self, InvalidSchedule> {
        if expression.len() > MAX_EXPRESSION_LEN {
            return Err(InvalidSchedule::Expression(format!("longer than {MAX_EXPRESSION_LEN} bytes")));
        }
        // `0/15` is common in crontabs.
        let parser = CronParser::builder().sloppy_ranges(true).build();
        let cron =
            parser.parse(expression).map_err(|error| InvalidSchedule::Expression(error.to_string()))?;
        let named = |name: &str| {
            TimeZone::get(name).map_err(|_| InvalidSchedule::Zone(name.chars().take(64).collect()))
        };
        let schedule = Self { cron, zone: zone.map_or(Ok(TimeZone::UTC), named)? };
        match schedule.next(UnixMillis(0)) {
            Some(_) => Ok(schedule),
            None => Err(InvalidSchedule::Expression("it matches no date".to_owned())),
        }
    }

    /// The first occurrence after a time.
    pub fn next(&self, after: UnixMillis) -> Option<UnixMillis> {
        self.cron.find_next_occurrence(&self.local(after)?, false).ok().map(|it| millis(&it))
    }

    /// Returns the latest occurrence after `last`, up to and including `now`. Earlier missed ones are skipped.
    pub fn due(&self, last: UnixMillis, now: UnixMillis) -> Option<UnixMillis> {
        let first = self.next(last).filter(|it| *it <= now)?;
        let latest = self.cron.find_previous_occurrence(&self.local(now)?, true).ok().map(|it| millis(&it));
        Some(latest.filter(|it| *it <= now).map_or(first, |it| it.max(first)))
    }

    /// Whether `last` was recorded by a clock that was ahead, so that the schedule must count from `now` again. A small
    /// correction that would only repeat the latest run does not count.
    pub fn is_ahead(&self, last: UnixMillis, now: UnixMillis) -> bool {
        let second = || self.next(self.next(now)?);
        last > now && (last > now.after(Duration::from_hours(24)) || second().is_some_and(|at| at <= last))
    }

    fn local(&self, at: UnixMillis) -> Option<ZonedDateTime> {
        Some(Timestamp::from_second(at.0.div_euclid(1000)).ok()?.to_zoned_datetime(self.zone.clone()))
    }
}

fn millis(at: &ZonedDateTime) -> UnixMillis {
    UnixMillis(at.timestamp().as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> UnixMillis {
        UnixMillis(text.parse::<Timestamp>().unwrap().as_millisecond())
    }

    /// The runs of a scheduler that wakes up every minute.
    fn runs(schedule: &Schedule, from: &str, hours: i64) -> Vec<UnixMillis> {
        let (mut last, mut runs) = (at(from), Vec::new());
        for now in (1..=hours * 60).map(|minute| UnixMillis(at(from).0 + minute * 60_000)) {
            if let Some(due) = schedule.due(last, now) {
                runs.push(due);
                last = now;
            }
        }
        runs
    }

    #[test]
    fn a_daily_job_runs_once_on_the_days_that_clocks_change() {
        let schedule = Schedule::parse("30 2 * * *", Some("Europe/Berlin")).unwrap();
        assert_eq!(runs(&schedule, "2026-03-28T12:00Z", 24), [at("2026-03-29T01:00Z")]);
        assert_eq!(runs(&schedule, "2026-10-24T12:00Z", 24), [at("2026-10-25T00:30Z")]);
    }

    #[test]
    fn only_the_latest_missed_occurrence_is_due() {
        let schedule = Schedule::parse("* * * * *", None).unwrap();
        assert_eq!(
            schedule.due(at("2026-01-01T00:00Z"), at("2026-01-01T03:00:30Z")),
            Some(at("2026-01-01T03:00Z"))
        );
        assert_eq!(schedule.due(at("2026-01-01T03:00:30Z"), at("2026-01-01T03:00:59Z")), None);
    }

    #[test]
    fn a_clock_correction_restarts_a_schedule_unless_that_would_only_repeat_its_latest_run() {
        for (cron, last, is_ahead) in [
            ("0 3 * * *", "2026-02-01T03:00Z", true),
            ("@monthly", "2026-02-01T00:00Z", true),
            ("* * * * *", "2026-01-01T03:00Z", true),
            ("0 3 * * *", "2026-01-01T03:00Z", false),
            ("* * * * *", "2026-01-01T02:11Z", false),
            ("* * * * *", "2026-01-01T01:00Z", false),
        ] {
            let schedule = Schedule::parse(cron, None).unwrap();
            assert_eq!(schedule.is_ahead(at(last), at("2026-01-01T02:10:55Z")), is_ahead, "{cron} {last}");
        }
    }

    #[test]
    fn common_crontab_forms_parse_and_mistakes_are_named() {
        for text in [
            "@daily",
            "0/15 * * * *",
            "*/5 9-17 * * MON-FRI",
            "0 0 * * 7",
            "0 0 1,15 jan,jul *",
            "*/2 * * * * *",
        ] {
            assert!(Schedule::parse(text, None).is_ok(), "{text}");
        }
        for text in ["", "* * *", "61 * * * *", "0 0 30 2 *", "daily"] {
            assert!(matches!(Schedule::parse(text, None), Err(InvalidSchedule::Expression(_))), "{text}");
        }
        assert!(matches!(Schedule::parse("@daily", Some("Mars/Olympus")), Err(InvalidSchedule::Zone(_))));
    }
}
