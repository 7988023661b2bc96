//! `x-muster.jobs` of a service: pre-deploy jobs, cron jobs, and jobs that run on demand.

use std::collections::BTreeMap;

use hosting_model::schedule::{InvalidSchedule, Schedule};
use hosting_model::service::job::{DEFAULT_TIMEOUT_MS, MAX_TIMEOUT_MS};
use hosting_model::service::{JobSpec, Overlap};

use super::problem::Problems;
use super::process;
use super::service::check_name;
use super::walk::{Cursor, quoted};

/// Maximum number of jobs per service.
const MAX_JOBS: usize = 100;

/// Reads the jobs of a service.
pub(super) fn read(service: &Cursor, problems: &mut Problems<'_>) -> BTreeMap<String, JobSpec> {
    let Some(cursor) = service.get("x-muster").and_then(|extension| extension.get("jobs")) else {
        return BTreeMap::new();
    };
    let entries = cursor.entries(problems);
    if entries.len() > MAX_JOBS {
        problems.error(&cursor, format!("a service has at most {MAX_JOBS} jobs"));
        return BTreeMap::new();
    }
    let jobs = entries.into_iter().map(|(name, cursor)| {
        check_name(&name, &cursor, problems);
        (name, job(&cursor, problems))
    });
    jobs.collect()
}

fn job(cursor: &Cursor, problems: &mut Problems<'_>) -> JobSpec {
    cursor.check_keys(
        &["command", "pre_deploy", "schedule", "timezone", "overlap", "catch_up", "timeout"],
        problems,
    );
    let get = |key| cursor.get(key).filter(|value| !value.is_null() && value.node.text() != Some(""));
    let job = JobSpec {
        command: get("command").and_then(|value| process::command(&value, problems)),
        timeout_ms: get("timeout")
            .and_then(|value| value.duration_ms(problems))
            .unwrap_or(DEFAULT_TIMEOUT_MS),
        pre_deploy: get("pre_deploy").and_then(|value| value.boolean(problems)).unwrap_or(false),
        schedule: get("schedule").and_then(|value| value.text(problems)),
        timezone: get("timezone").and_then(|value| value.text(problems)),
        overlap: parse_choice(
            get("overlap"),
            &Overlap::ALL.map(|overlap| (overlap.as_str(), overlap)),
            problems,
        )
        .unwrap_or_default(),
        catch_up: parse_choice(get("catch_up"), &[("latest", true), ("none", false)], problems)
            .unwrap_or(true),
    };
    if let Some(cursor) = get("timeout").filter(|_| !(1..=MAX_TIMEOUT_MS).contains(&job.timeout_ms)) {
        problems.error(&cursor, "must be longer than 0s and at most 168h");
    }
    if let Some(Err(error)) = job.schedule.as_ref().map(|cron| Schedule::parse(cron, job.timezone.as_deref()))
    {
        let key = if matches!(error, InvalidSchedule::Zone(_)) { "timezone" } else { "schedule" };
        problems.error(get(key).as_ref().unwrap_or(cursor), error.to_string());
    }
    job
}

pub(super) fn parse_choice<T: Copy>(
    cursor: Option<Cursor>,
    choices: &[(&str, T)],
    problems: &mut Problems<'_>,
) -> Option<T> {
    let cursor = cursor?;
    let text = cursor.text(problems)?;
    let found = choices.iter().find(|(name, _)| *name == text).map(|(_, value)| *value);
    if found.is_none() {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        problems.error(&cursor, format!("invalid value {}; use one of {}", quoted(&text), names.join(", ")));
    }
    found
}
