//! `x-muster.backup` of a service: a schedule, `false`, or a map of options.

use hosting_model::schedule::{InvalidSchedule, Schedule};
use hosting_model::service::backup::{
    BACKUP_HOUR, BackupPolicy, BackupSpec, CONTINUOUS, DEFAULT_MAX_LOG_MIB, MAX_COMMAND_BYTES, MAX_KEPT,
    Mode, RestoreTestSpec, Retention, TEST_HOUR, expand_schedule,
};

use super::jobs::parse_choice;
use super::problem::Problems;
use super::walk::{Cursor, quoted};

/// The values of `max_log`.
const MAX_LOG_MIB: std::ops::RangeInclusive<u32> = 32..=1 << 20;
const KEYS: [&str; 11] = [
    "base_schedule",
    "max_log",
    "exclude",
    "schedule",
    "timezone",
    "target",
    "retention",
    "mode",
    "dump_command",
    "restore_command",
    "restore_test",
];

pub(super) fn read(service: &Cursor, problems: &mut Problems<'_>) -> Option<BackupPolicy> {
    let extension = service.get("x-muster")?;
    let cursor = option(&extension, "backup")?;
    let mut spec = BackupSpec::daily();
    if cursor.is_map() {
        options(&cursor, &mut spec, problems);
    } else if cursor.is_off() {
        return Some(BackupPolicy::Off);
    } else if is_continuous(&cursor) {
        spec.max_log_mib = Some(DEFAULT_MAX_LOG_MIB);
    } else {
        spec.cron = schedule(&cursor, ScheduleOf::Backup, problems)?;
    }
    Some(BackupPolicy::Scheduled(Box::new(spec)))
}

/// The value of a key, unless it is empty, as an unset variable leaves it.
fn option(cursor: &Cursor, key: &str) -> Option<Cursor> {
    cursor.get(key).filter(|value| !value.is_null() && value.node.text() != Some(""))
}

fn options(cursor: &Cursor, spec: &mut BackupSpec, problems: &mut Problems<'_>) {
    cursor.check_keys(&KEYS, problems);
    let get = |key| option(cursor, key);
    spec.max_log_mib = max_log_mib(cursor, problems);
    let cron = match spec.max_log_mib {
        Some(_) => get("base_schedule").and_then(|value| schedule(&value, ScheduleOf::Base, problems)),
        None => get("schedule").and_then(|value| schedule(&value, ScheduleOf::Backup, problems)),
    };
    if let Some(cron) = cron {
        spec.cron = cron;
    }
    if let Some(value) = get("timezone") {
        spec.timezone = value.text(problems);
        if let Err(error @ InvalidSchedule::Zone(_)) = Schedule::parse(&spec.cron, spec.timezone.as_deref()) {
            problems.error(&value, error.to_string());
        }
    }
    if let Some(value) = get("target") {
        spec.target = value.text(problems);
        super::service::check_name(spec.target.as_deref().unwrap_or_default(), &value, problems);
    }
    spec.retention = get("retention").map(|value| retention(&value, problems)).unwrap_or_default();
    spec.mode = parse_choice(get("mode"), &Mode::ALL.map(|mode| (mode.as_str(), mode)), problems);
    spec.dump_command = get("dump_command").and_then(|value| command(&value, problems));
    spec.restore_command = get("restore_command").and_then(|value| command(&value, problems));
    if get("dump_command").is_some() != get("restore_command").is_some() {
        problems.error(cursor, "dump_command and restore_command must be set together");
    } else if spec.dump_command.is_some() && spec.mode.is_some_and(|mode| mode != Mode::Dump) {
        problems.error(cursor, "dump_command and restore_command apply only to mode: dump");
    }
    for item in get("exclude").map(|value| value.one_or_many(problems)).unwrap_or_default() {
        spec.exclude.extend(item.text(problems).map(|path| path.trim_end_matches('/').to_owned()));
    }
    spec.restore_test = get("restore_test").map(|value| restore_test(&value, problems)).unwrap_or_default();
}

fn is_continuous(cursor: &Cursor) -> bool {
    cursor.node.text() == Some(CONTINUOUS)
}

/// `None` unless the schedule is `continuous`.
fn max_log_mib(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<u32> {
    let get = |key| option(cursor, key);
    if !get("schedule").is_some_and(|value| is_continuous(&value)) {
        for value in ["base_schedule", "max_log"].into_iter().filter_map(get) {
            problems.error(&value, "applies only to schedule: continuous");
        }
        return None;
    }
    for value in ["mode", "dump_command"].into_iter().filter_map(get) {
        problems.error(&value, "does not apply to schedule: continuous");
    }
    let chosen = get("max_log").and_then(|value| {
        let mib = u32::try_from(value.bytes(problems)? >> 20).ok().filter(|mib| MAX_LOG_MIB.contains(mib));
        if mib.is_none() {
            problems.error(&value, "must be from 32mb to 1024gb");
        }
        mib
    });
    Some(chosen.unwrap_or(DEFAULT_MAX_LOG_MIB))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ScheduleOf {
    Backup,
    /// The base of a continuous backup.
    Base,
    RestoreTest,
}

/// A cron expression from one, from a word such as `daily`, or from `true`, which stands for the default.
fn schedule(cursor: &Cursor, kind: ScheduleOf, problems: &mut Problems<'_>) -> Option<String> {
    let (default, hour) = match kind {
        ScheduleOf::Backup | ScheduleOf::Base => ("daily", BACKUP_HOUR),
        ScheduleOf::RestoreTest => ("weekly", TEST_HOUR),
    };
    let text = cursor.text(problems)?;
    let cron =
        expand_schedule(if super::values::boolean(&text) == Some(true) { default } else { &text }, hour);
    if Schedule::parse(&cron, None).is_err() {
        let continuous = if kind == ScheduleOf::Backup { "continuous, " } else { "" };
        let choices = "hourly, daily, weekly, monthly or a cron expression such as \"30 3 * * *\"";
        problems.error(cursor, format!("invalid schedule {}; use {continuous}{choices}", quoted(&text)));
        return None;
    }
    Some(cron)
}

/// The number of latest backups, or a map with `last`, `daily`, `weekly` and `monthly`.
fn retention(cursor: &Cursor, problems: &mut Problems<'_>) -> Retention {
    const RULES: [&str; 4] = ["last", "daily", "weekly", "monthly"];
    let mut counts = [Some(cursor.clone()), None, None, None];
    if cursor.is_map() {
        cursor.check_keys(&RULES, problems);
        counts = RULES.map(|key| option(cursor, key));
    }
    let counts = counts.map(|count| count.map_or(Some(0), |value| value.number_u32(MAX_KEPT, problems)));
    if counts == [Some(0); 4] {
        problems.error(cursor, "the retention must keep at least one backup");
    }
    let [last, daily, weekly, monthly] = counts.map(Option::unwrap_or_default);
    Retention { last, daily, weekly, monthly }
}

/// A schedule, `false`, or a map with `schedule` and `check`.
fn restore_test(cursor: &Cursor, problems: &mut Problems<'_>) -> RestoreTestSpec {
    if !cursor.is_map() {
        let off = cursor.is_off();
        let cron = if off { None } else { schedule(cursor, ScheduleOf::RestoreTest, problems) };
        return RestoreTestSpec { off, cron, check: None };
    }
    cursor.check_keys(&["schedule", "check"], problems);
    let cron =
        option(cursor, "schedule").and_then(|value| schedule(&value, ScheduleOf::RestoreTest, problems));
    RestoreTestSpec {
        off: false,
        cron: cron.or_else(|| Some(expand_schedule("weekly", TEST_HOUR))),
        check: option(cursor, "check").and_then(|value| command(&value, problems)),
    }
}

fn command(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<String> {
    let text = cursor.text(problems)?;
    if text.trim().is_empty() || text.len() > MAX_COMMAND_BYTES || text.contains('\0') {
        problems.error(cursor, format!("a command must have 1 to {MAX_COMMAND_BYTES} bytes"));
    }
    Some(text)
}
