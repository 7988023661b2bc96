//! Turns tables and rollouts into the API's types, with rates for a day.

use std::collections::{BTreeMap, BTreeSet};

use fleet_api::usage::{
    SourceSavings, TelemetryUsage, UsageAmount, UsageChange, UsageRollout, UsageRow, UsageSavings,
};
use fleet_model::AssignmentState;
use fleet_model::assignment::delivery::Signal;
use fleet_model::usage::catalog::GroupId;
use fleet_model::usage::report::Shortfall;
use fleet_model::usage::rollout::{Mark, Savings};
use fleet_model::usage::table::{Change, Period, Query, Row, Table};
use fleet_model::usage::{Dimension, Kind, Ledger, Severity, sum};
use fleet_plan::Plan;
use opamp_proto::InstanceUid;
use server_base::clock::rfc3339;

const SECONDS_PER_DAY: f64 = 86_400.0;
const MINUTES_PER_DAY: f64 = 1440.0;
const MAX_ROLLOUTS: usize = 200;
const MAX_SAVED_SOURCES: usize = 10;
const NAMED_HOSTS: usize = 3;

pub(super) fn usage(
    (ledger, plan): (&Ledger, &Plan),
    query: &Query,
    period: &Period,
    table: Table,
    mut notes: Vec<String>,
) -> TelemetryUsage {
    let days = table.counted.as_secs_f64().max(1.0) / SECONDS_PER_DAY;
    let amount = |records: u64, bytes: f64| UsageAmount {
        records,
        records_per_day: (records as f64 / days).round(),
        bytes_per_day: (bytes / days).round(),
    };
    if table.has_other {
        notes.push("\"other\" is the sum of what exceeds the limit on names.".to_owned());
    }
    if table.rows.iter().any(|row| row.source.kind == Kind::Receiver) {
        notes.push(
            "A receiver stands for data that names no source, and for Collectors that do not count sources."
                .to_owned(),
        );
    }
    if table
        .rows
        .iter()
        .any(|row| row.source.kind == Kind::Severity && row.source.name == Severity::Other.as_str())
    {
        notes.push("\"other\" is anything but debug. `agent.count_severities: true` in supervisor.yaml counts each severity.".to_owned());
    }
    notes.extend(shortfalls(ledger, &query.groups));
    let row = |row: Row| UsageRow {
        amount: amount(sum(&row.records), row.bytes),
        share: if table.bytes > 0.0 { row.bytes / table.bytes } else { 0.0 },
        is_size_measured: row.is_size_measured,
        severities: severities(&row),
        change: row.change.map(change),
        agent: row
            .busiest
            .as_ref()
            .and_then(|it| Some(InstanceUid::try_from_slice(&it.uid).ok()?.to_string())),
        host: row.busiest.map(|it| it.host),
        points: row.points,
        kind: row.source.kind.into(),
        signal: row.source.signal.into(),
        name: row.source.name,
        environment: row.source.environment,
    };
    let in_range = ledger.marks().rev().filter(|mark| period.range.contains(&mark.rollout.started_at));
    let mut rollouts: Vec<_> =
        in_range.filter_map(|mark| rollout((ledger, plan), mark, &query.groups)).take(MAX_ROLLOUTS).collect();
    rollouts.reverse();
    TelemetryUsage {
        by: query.by.into(),
        start: period.range.start.0 / 1000,
        interval_seconds: period.tier.step.as_secs(),
        counted_seconds: table.counted.as_secs(),
        omitted: table.omitted as u64,
        total: amount(table.records, table.bytes),
        rows: table.rows.into_iter().map(row).collect(),
        total_points: table.points,
        rollouts,
        notes,
    }
}

/// Says which Collectors measure less than they should, and what they lack.
fn shortfalls(ledger: &Ledger, groups: &BTreeSet<GroupId>) -> Vec<String> {
    let note = |shortfall| {
        let hosts = ledger.hosts_with(shortfall, groups);
        let mut named = hosts[..hosts.len().min(NAMED_HOSTS)].join(", ");
        if hosts.len() > NAMED_HOSTS {
            named += &format!(" and {} more", hosts.len() - NAMED_HOSTS);
        }
        (!hosts.is_empty()).then(|| match shortfall {
            Shortfall::Sources => format!(
                "Sources are not counted on {named}. That needs a Collector with the count connector and the \
                 OTLP/HTTP exporter; the supervisor's log has the reason."
            ),
            Shortfall::Sizes => format!(
                "Sizes are measured only by samples and comparisons on {named}. Measuring them all the time needs a \
                 Collector with the round_robin, failover and forward connectors and the nop exporter."
            ),
        })
    };
    Shortfall::ALL.into_iter().filter_map(note).collect()
}

fn severities(row: &Row) -> BTreeMap<String, u64> {
    let has_severities = row.source.signal == Signal::Logs && row.source.dimension() == Dimension::Sources;
    let counted =
        Severity::ALL.into_iter().zip(row.records).filter(|(_, records)| has_severities && *records > 0);
    counted.map(|(severity, records)| (severity.into(), records)).collect()
}

fn change(change: Change) -> UsageChange {
    let Change { kind, since, factor, bytes_per_minute, severity, rollout, needs_attention } = change;
    UsageChange {
        kind: kind.into(),
        since: since.map(rfc3339),
        factor,
        bytes_per_day: bytes_per_minute.map(|bytes| (bytes * SECONDS_PER_DAY / 60.0).round()),
        severity: severity.map(|(severity, _)| severity.into()),
        severity_share: severity.map(|(_, percent)| f64::from(percent) / 100.0),
        rollout,
        needs_attention,
    }
}

/// A rollout as far as it concerns these groups; `None` if it reached none of them.
pub(super) fn rollout(
    (ledger, plan): (&Ledger, &Plan),
    mark: &Mark,
    groups: &BTreeSet<GroupId>,
) -> Option<UsageRollout> {
    let is_removed =
        plan.assignment(mark.rollout.assignment).is_none_or(|it| it.state == AssignmentState::Clearing);
    (!mark.groups.is_disjoint(groups)).then(|| UsageRollout {
        assignment: mark.rollout.assignment.to_string(),
        title: mark.rollout.title.clone(),
        started_at: rfc3339(mark.rollout.started_at),
        ended_at: mark.rollout.ended_at.map(rfc3339),
        is_measuring: mark.is_measuring() && !is_removed,
        is_rolled_back: mark.rollout.is_rolled_back,
        is_removed,
        savings: mark.savings.as_ref().filter(|_| !is_removed).map(|all| savings(ledger, all, groups)),
    })
}

fn savings(ledger: &Ledger, all: &Savings, groups: &BTreeSet<GroupId>) -> UsageSavings {
    let mut by_name = BTreeMap::<_, SourceSavings>::new();
    for (id, before, after) in &all.changes {
        let Some(series) = ledger.catalog.get(*id).filter(|series| groups.contains(&series.group)) else {
            continue;
        };
        let saved = by_name.entry((&series.source.name, series.source.signal)).or_default();
        saved.records_before += (before * MINUTES_PER_DAY).round();
        saved.records_after += (after * MINUTES_PER_DAY).round();
        let bytes = all.saved_bytes.get(id).copied().unwrap_or((before - after) * series.bytes());
        saved.bytes_per_day += (bytes * MINUTES_PER_DAY).round();
    }
    let named = |((name, signal), saved): ((&String, Signal), _)| SourceSavings {
        name: name.clone(),
        signal: signal.into(),
        ..saved
    };
    let mut sources: Vec<_> = by_name.into_iter().map(named).collect();
    sources.sort_by(|one, other| other.bytes_per_day.abs().total_cmp(&one.bytes_per_day.abs()));
    let (mut records_per_day, mut bytes_per_day) = (0.0, 0.0);
    for source in &sources {
        records_per_day += source.records_before - source.records_after;
        bytes_per_day += source.bytes_per_day;
    }
    let visible = all.bytes_before.iter().filter(|(group, _)| groups.contains(group));
    let before = visible.map(|(_, bytes)| bytes * MINUTES_PER_DAY).sum::<f64>();
    sources.truncate(MAX_SAVED_SOURCES);
    let share = if before > 0.0 { (bytes_per_day / before).min(1.0) } else { 0.0 };
    UsageSavings { minutes: all.minutes, records_per_day, bytes_per_day, share, sources }
}
