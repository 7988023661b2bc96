//! `x-muster.canary` of a service: `true`, or a map of options.

use std::time::Duration;

use hosting_model::service::canary::{CanarySpec, LowTraffic};
use model::stages::{Approval, MAX_SOAK, MAX_STAGES};

use super::jobs::parse_choice;
use super::problem::Problems;
use super::walk::{Cursor, quoted};

const KEYS: [&str; 8] = [
    "stages",
    "soak",
    "approval",
    "min_requests",
    "max_error_increase",
    "max_latency_increase",
    "on_low_traffic",
    "sticky",
];

pub(super) fn read(service: &Cursor, problems: &mut Problems<'_>) -> Option<CanarySpec> {
    let cursor = service.get("x-muster")?.get("canary").filter(|value| !value.is_null())?;
    let mut spec = CanarySpec::default();
    if !cursor.is_map() {
        return cursor.boolean(problems)?.then_some(spec);
    }
    for (key, value) in cursor.entries(problems).into_iter().filter(|(_, value)| !value.is_null()) {
        match key.as_str() {
            "stages" => spec.stages = stages(&value, problems)?,
            "soak" => {
                spec.soak_ms = value.duration_ms(problems)?;
                if !(Duration::from_secs(1)..=MAX_SOAK).contains(&Duration::from_millis(spec.soak_ms)) {
                    problems.error(&value, "must be between 1s and 168h");
                }
            }
            "approval" => {
                spec.approval = parse_choice(
                    Some(value),
                    &Approval::ALL.map(|choice| (choice.as_str(), choice)),
                    problems,
                )?
            }
            "min_requests" => spec.min_requests = value.number(1, 1_000_000_000, problems)?,
            "max_error_increase" => spec.max_error_increase = percentage(&value, 100, problems)?,
            "max_latency_increase" => spec.max_latency_increase = percentage(&value, 100_000, problems)?,
            "on_low_traffic" => {
                spec.on_low_traffic = parse_choice(
                    Some(value),
                    &LowTraffic::ALL.map(|choice| (choice.as_str(), choice)),
                    problems,
                )?;
            }
            "sticky" => spec.sticky = value.boolean(problems)?,
            _ => super::service::unsupported(&value, &key, &[], &KEYS, problems),
        }
    }
    Some(spec)
}

/// `[5, 25]`, `[5%, 25%]` or `5,25`. A final 100, as in a fleet's rollout, is implied.
fn stages(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Vec<u8>> {
    let texts: Vec<_> =
        cursor.one_or_many(problems).iter().map(|value| value.text(problems)).collect::<Option<_>>()?;
    let parts = texts.iter().flat_map(|text| text.split(','));
    let mut stages: Vec<u8> = parts.map(|part| part.trim_matches([' ', '%']).parse().unwrap_or(0)).collect();
    stages.pop_if(|percent| *percent == 100);
    let is_valid =
        stages.is_sorted_by(|a, b| a < b) && stages.iter().all(|percent| (1..100).contains(percent));
    if !is_valid || !(1..=MAX_STAGES).contains(&stages.len()) {
        problems.error(
            cursor,
            format!("expected 1 to {MAX_STAGES} increasing percentages below 100, such as [5, 25, 50]"),
        );
    }
    Some(stages)
}

/// Parses a percentage in hundredths. The `%` sign is required, because 0.05 could mean 5%.
fn percentage(cursor: &Cursor, max: u32, problems: &mut Problems<'_>) -> Option<u32> {
    let text = cursor.text(problems)?;
    let number = text.strip_suffix('%').map(str::trim).filter(|number| !number.is_empty());
    let parts = number
        .map(|number| number.split_once('.').unwrap_or((number, "")))
        .filter(|(_, fraction)| fraction.len() <= 2);
    let value = parts
        .and_then(|(whole, rest)| format!("{whole}{rest:0<2}").parse().ok())
        .filter(|hundredths| *hundredths <= max * 100);
    if value.is_none() {
        problems.error(
            cursor,
            format!("invalid percentage {}; use one such as 0.5%, up to {max}%", quoted(&text)),
        );
    }
    value
}
