//! `muster usage`: who sends the most, who has gone silent, and what rollouts have saved.

use std::time::SystemTime;

use bytesize::ByteSize;
use cli_base::args::{Format, Global};
use cli_base::command::audit::parse_period;
use cli_base::failure::Failure;
use cli_base::output::{self, sanitize};
use cli_base::runtime::runtime;
use cli_base::time_flag;
use fleet_api::loss::LossQuery;
use fleet_api::usage::{TelemetryUsage, UsageChange, UsageQuery, UsageRollout, UsageRow};
use fleet_model::usage::Kind;
use fleet_model::usage::table::ChangeKind;

use crate::args::usage::UsageArgs;
use crate::client;

const LISTED_ROLLOUTS: usize = 5;
const LISTED_SOURCES: usize = 3;
const HOW_TO_MEASURE: &str = "A source is measured once it has sent some more, or by `muster agents sample`.";

/// Shows what each source sends.
pub fn usage(args: UsageArgs, global: &Global) -> Result<(), Failure> {
    let UsageArgs { selector, since, until, by, signal, source, loss, agent, limit, output, connection } =
        args;
    let now = SystemTime::now();
    let (since, until) = parse_period(since.as_deref(), until.as_deref(), now)?;
    let is_filtered = [&selector, &until, &signal, &source].iter().any(|flag| flag.is_some());
    let names_hosts = source.is_some();
    let (client, runtime) = (client(&connection, global)?, runtime()?);
    let losses = LossQuery { selector, agent, since, until, signal, limit: Some(limit) };
    if loss {
        let loss = runtime.block_on(client.telemetry_loss(losses))?;
        let names = || loss.agents.iter().map(|agent| sanitize(&agent.instance_uid)).collect();
        return output::value(output.format, &loss, || super::loss::text(&loss, now), names);
    }
    let LossQuery { selector, since, until, signal, limit, .. } = losses.clone();
    let query = UsageQuery { selector, since, until, by: Some(by), signal, source, limit };
    let usage = runtime.block_on(client.telemetry_usage(query))?;
    let mut parts = vec![text(&usage, is_filtered, names_hosts, now)];
    if matches!(output.format, Format::Table) {
        let loss = runtime.block_on(client.telemetry_loss(losses))?;
        parts.extend(super::loss::summary(&loss, now));
        if loss.total.lost > 0 {
            parts.push(
                "The rows of sources include lost records. `muster usage --loss` has the details.".to_owned(),
            );
        }
    }
    let names = || usage.rows.iter().map(|row| sanitize(&row.name)).collect();
    output::value(output.format, &usage, || parts.join("\n\n"), names)
}

fn text(usage: &TelemetryUsage, is_filtered: bool, names_hosts: bool, now: SystemTime) -> String {
    if usage.rows.is_empty() && is_filtered {
        return "Nothing that matches was counted in this time.".to_owned();
    }
    if usage.rows.is_empty() {
        return "Nothing was counted in this time. Collectors under Muster's supervisor report within a minute of their first data.".to_owned();
    }
    let measured = usage.rows.iter().filter(|row| row.is_size_measured).count();
    let mut header = vec![usage.by.as_str(), "signal", "per day", "share", "records", "change"];
    header.extend(names_hosts.then_some("busiest host"));
    let rows = usage.rows.iter().map(|row| {
        let host = names_hosts.then(|| sanitize(row.host.as_deref().unwrap_or("-")));
        cells(row, measured > 0 && !row.is_size_measured, now).into_iter().chain(host).collect()
    });
    let mut lines = vec![output::full_table(&header, rows), String::new()];
    let omitted = match usage.omitted {
        0 => String::new(),
        count => format!(", with {} (see --limit)", output::pluralize(count, "smaller row", "smaller rows")),
    };
    let counted = model::duration::describe(std::time::Duration::from_secs(usage.counted_seconds));
    lines.push(format!(
        "In all {} a day{omitted}, from {counted} of counts.",
        bytes(usage.total.bytes_per_day)
    ));
    lines.push(format!(
        "Records are counted. Bytes (~) {}",
        match measured {
            0 => format!(
                "assume typical records, so a source with large ones ranks too low.\n{HOW_TO_MEASURE}"
            ),
            all if all == usage.rows.len() => "are estimated from samples.".to_owned(),
            _ => format!("are estimated from samples, or assume typical records (?).\n{HOW_TO_MEASURE}"),
        }
    ));
    lines.extend(usage.notes.iter().map(|note| sanitize(note)));
    let latest = &usage.rollouts[usage.rollouts.len().saturating_sub(LISTED_ROLLOUTS)..];
    if !latest.is_empty() {
        let row = |it: &UsageRollout| {
            vec![sanitize(&it.title), time_flag::describe_recent(&it.started_at, now), effect(it)]
        };
        lines.extend([
            String::new(),
            output::full_table(&["rollout", "began", "effect"], latest.iter().map(row)),
        ]);
    }
    lines.join("\n")
}

fn cells(row: &UsageRow, is_doubtful: bool, now: SystemTime) -> Vec<String> {
    let mut name = match Kind::of(&row.kind) {
        Some(Kind::Container | Kind::File | Kind::Receiver) => format!("{} {}", row.kind, row.name),
        _ => row.name.clone(),
    };
    if !row.environment.is_empty() {
        name += &format!(" ({})", row.environment);
    }
    let share = match row.share * 100.0 {
        percent if percent > 0.0 && percent < 1.0 => "<1%".to_owned(),
        percent => format!("{percent:.0}%"),
    };
    let change = row.change.as_ref().map_or_else(|| "-".to_owned(), |change| describe(change, now));
    let per_day = bytes(row.amount.bytes_per_day) + if is_doubtful { "?" } else { "" };
    let records = row.amount.records.to_string();
    vec![sanitize(&name), row.signal.clone(), per_day, share, records, sanitize(&change)]
}

fn describe(change: &UsageChange, now: SystemTime) -> String {
    let since = change.since.as_deref().unwrap_or_default();
    let factor = change.factor.unwrap_or(1.0);
    let mut text = match ChangeKind::of(&change.kind) {
        Some(ChangeKind::Silent) => format!("silent for {}", time_flag::describe_age(since, now)),
        Some(ChangeKind::Flood) => {
            format!("{factor:.0} times since {}", time_flag::describe_recent(since, now))
        }
        Some(ChangeKind::New) => format!("new since {}", time_flag::describe_recent(since, now)),
        Some(ChangeKind::Grew) => format!("{factor:.1} times the period before"),
        Some(ChangeKind::Fell) => format!("{:.0}% less than the period before", (1.0 - factor) * 100.0),
        None => change.kind.clone(),
    };
    if let Some((severity, share)) = change.severity.as_ref().zip(change.severity_share) {
        text += &format!("; {:.0}% {severity}", share * 100.0);
    }
    if let Some(rate) = change.bytes_per_day {
        text += &format!("; now {} a day", bytes(rate));
    }
    if let Some(rollout) = &change.rollout {
        text += &format!("; after {rollout}");
    }
    text
}

/// What a rollout has saved, or why that is not known.
pub(super) fn effect(rollout: &UsageRollout) -> String {
    let Some(savings) = &rollout.savings else {
        let reason = match rollout.ended_at {
            _ if rollout.is_removed => "removed",
            None => "in progress",
            Some(_) if rollout.is_rolled_back => "rolled back",
            Some(_) if rollout.is_measuring => "measuring; this takes about three minutes",
            Some(_) => "not measured: no counts from before and after it",
        };
        return reason.to_owned();
    };
    if savings.sources.is_empty() {
        return "no measurable change".to_owned();
    }
    let verb = if savings.bytes_per_day < 0.0 { "added" } else { "saved" };
    let largest =
        savings.sources.iter().take(LISTED_SOURCES).map(|it| format!("{} {}", sanitize(&it.name), it.signal));
    let (amount, percent) = (bytes(savings.bytes_per_day.abs()), savings.share.abs() * 100.0);
    format!("{verb} {amount} a day ({percent:.0}%): {}", Vec::from_iter(largest).join(", "))
}

/// An estimate with two digits, in the decimal units that backends bill.
fn bytes(count: f64) -> String {
    let count = count as u64;
    let Some(magnitude) = count.checked_ilog10() else { return "0".to_owned() };
    let decimals = usize::from(magnitude.is_multiple_of(3));
    format!("~{:.decimals$}", ByteSize(count).display().si())
}
