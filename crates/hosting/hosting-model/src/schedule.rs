//! Cron schedules in a time zone.

use std::time::Duration;

use croner::Cron;
use croner::parser::CronParser;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use model::{Calendar, RunningTime, WallTime};

/// Maximum expression length, in bytes.
const MAX_EXPRESSION_LEN: usize = 200;

/// How long a step of the wall clock can go unnoticed.
const STEP_DELAY: Duration = Duration::from_secs(2);

/// A cron expression and the time zone that it is evaluated in.
#[derive(Debug, Clone)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
    calendar: Calendar,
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
        let schedule =
            Self { cron, zone: zone.map_or(Ok(TimeZone::UTC), named)?, calendar: Calendar::default() };
        match schedule.next(RunningTime(0)) {
            Some(_) => Ok(schedule),
            None => Err(InvalidSchedule::Expression("it matches no date".to_owned())),
        }
    }

    /// Sets what the wall clock showed at the times that the other methods take.
    #[must_use]
    pub fn on(self, calendar: Calendar) -> Self {
        Self { calendar, ..self }
    }

    /// The first occurrence after a time. One that fell into downtime is due at its end.
    pub fn next(&self, after: RunningTime) -> Option<RunningTime> {
        self.occurrence(after).map(|(at, _)| at)
    }

    /// If there are occurrences after `last` and up to `now`, how late the latest one is.
    pub fn lateness(&self, last: RunningTime, now: RunningTime) -> Option<Duration> {
        let (_, first) = self.occurrence(last).filter(|(at, _)| *at <= now)?;
        let now = self.calendar.to_wall(now);
        let latest =
            self.cron.find_previous_occurrence(&self.local(now)?, true).ok().map(|time| millis(&time));
        Some(now.since(latest.filter(|time| *time <= now).map_or(first, |time| time.max(first))))
    }

    fn occurrence(&self, after: RunningTime) -> Option<(RunningTime, WallTime)> {
        let mut last = self.calendar.to_wall(after);
        self.calendar.periods_from(after).find_map(|period| {
            let start = period.to_wall(period.start.max(after));
            if self.is_set_back(last, start) {
                last = start.before(STEP_DELAY);
            }
            let date = self.next_date(last)?;
            Some((period.to_running(date).max(period.start), date)).filter(|(at, _)| *at < period.end)
        })
    }

    fn next_date(&self, after: WallTime) -> Option<WallTime> {
        self.cron.find_next_occurrence(&self.local(after)?, false).ok().map(|time| millis(&time))
    }

    /// Whether the schedule must count from `now` again. A small correction that would only repeat the latest run does
    /// not count.
    fn is_set_back(&self, last: WallTime, now: WallTime) -> bool {
        let second = || self.next_date(self.next_date(now)?);
        last > now && (last > now.after(Duration::from_hours(24)) || second().is_some_and(|at| at <= last))
    }

    fn local(&self, at: WallTime) -> Option<ZonedDateTime> {
        Some(Timestamp::from_second(at.0.div_euclid(1000)).ok()?.to_zoned_datetime(self.zone.clone()))
    }
}

fn millis(at: &ZonedDateTime) -> WallTime {
    WallTime(at.timestamp().as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> RunningTime {
        RunningTime(text.parse::<Timestamp>().unwrap().as_millisecond())
    }

    /// The runs of a scheduler that wakes up every minute.
    fn runs(schedule: &Schedule, from: &str, hours: i64) -> Vec<RunningTime> {
        let (mut last, mut runs) = (at(from), Vec::new());
        for now in (1..=hours * 60).map(|minute| RunningTime(at(from).0 + minute * 60_000)) {
            if let Some(lateness) = schedule.lateness(last, now) {
                runs.push(now.before(lateness));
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
            schedule.lateness(at("2026-01-01T00:00Z"), at("2026-01-01T03:00:30Z")),
            Some(Duration::from_secs(30))
        );
        assert_eq!(schedule.lateness(at("2026-01-01T03:00:30Z"), at("2026-01-01T03:00:59Z")), None);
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
            let now = WallTime(at("2026-01-01T02:10:55Z").0);
            assert_eq!(schedule.is_set_back(WallTime(at(last).0), now), is_ahead, "{cron} {last}");
        }
    }

    #[test]
    fn occurrences_follow_the_wall_clock_through_downtime_and_corrections() {
        let (last, step) = (at("2026-01-01T03:00Z"), at("2026-01-01T04:00Z"));
        for (wall, wait_hours, late_hours) in [
            ("2026-01-02T01:00Z", 2, 0),
            ("2026-01-05T08:00Z", 0, 5),
            ("2026-01-01T02:00Z", 25, 0),
            ("2025-06-01T02:00Z", 1, 0),
        ] {
            let mut calendar = Calendar::default();
            calendar.observe(step, WallTime(at(wall).0));
            let schedule = Schedule::parse("0 3 * * *", None).unwrap().on(calendar);
            let due = step.after(Duration::from_hours(wait_hours));
            assert_eq!(schedule.next(last), Some(due), "{wall}");
            assert_eq!(schedule.lateness(last, due), Some(Duration::from_hours(late_hours)), "{wall}");
            assert_eq!(schedule.lateness(due, due), None);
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
