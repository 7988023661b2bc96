//! Compares what two configurations export from the same input. [`flatten`] turns OTLP into flat records, [`pairing`]
//! finds each record's counterpart for display, and [`effects`] names what a rollout must confirm, from [`totals`].

mod effects;
mod flatten;
mod pairing;
mod totals;

use std::collections::{BTreeMap, BTreeSet, HashSet};

pub use effects::{Precision, volume_drop};
pub use flatten::records;
use fleet_model::assignment::delivery::Comparison;
use fleet_model::data_diff::{
    AttributeDiff, BeforeAfter, DataDiff, ExporterDiff, Record, RecordPair, SeverityDiff, VolumeSource,
};
use pairing::Pair;

use crate::records::{Signal, Telemetry};
use crate::replay::Replayed;

const SIGNALS: [&str; 3] = ["logs", "traces", "metrics"];
const SEVERITIES: [&str; 5] = ["error", "warn", "info", "debug", "none"];
/// Maximum number of records side by side, for each exporter and signal.
const MAX_PAIRS: usize = 1000;
/// Maximum number of changed attributes, for each exporter and signal.
const MAX_ATTRIBUTES: usize = 200;
/// Maximum number of sources for each key.
const MAX_SOURCES: usize = 10;
/// Attributes that name where a record comes from.
const SOURCE_KEYS: [&str; 6] = [
    "service.name",
    "k8s.namespace.name",
    "k8s.container.name",
    "log.file.name",
    "log.file.path",
    "host.name",
];

/// The records of each exporter.
type Exports = BTreeMap<String, Vec<Record>>;

/// Compares the replays of `input` through the current configuration and a draft.
pub fn diff(input: &Telemetry, current: &Replayed, draft: &Replayed) -> DataDiff {
    let limits: BTreeSet<_> = current.limits.iter().chain(&draft.limits).cloned().collect();
    DataDiff {
        limits: limits.into_iter().collect(),
        ..compare(&records(input), &flat(current), &flat(draft))
    }
}

fn flat(replayed: &Replayed) -> Exports {
    replayed.exporters.iter().map(|(id, data)| (id.clone(), records(data))).collect()
}

/// The times of the metric points of an input. A point with any other time was made on a timer.
fn point_times(input: &[Record]) -> HashSet<&str> {
    input.iter().filter(|it| it.signal == "metrics").map(|it| &*it.time).collect()
}

/// Compares two replays of live data in totals. `metrics` has the points of both inputs. `measure` says how alike the
/// inputs of a signal are, and how many seconds they cover, if they cover the same.
pub fn compare_live(
    metrics: &Telemetry,
    [current, draft]: [&Replayed; 2],
    measure: impl Fn(Signal) -> (Precision, Option<f64>),
) -> Comparison {
    let (input, current, draft) = (records(metrics), flat(current), flat(draft));
    let (times, mut comparison) = (point_times(&input), Comparison::default());
    for signal in Signal::ALL {
        let (precision, seconds) = measure(signal);
        for (old, new) in counterparts(&current, &draft, signal.as_str()) {
            let is_backend =
                |id: &&str| !matches!(crate::sampling::component_type(id).as_str(), "debug" | "nop");
            let Some(exporter) = old.and(new).filter(is_backend) else { continue };
            let before = totals::Totals::of(&of_signal(&current, old, signal.as_str()), &times);
            let after = totals::Totals::of(&of_signal(&draft, new, signal.as_str()), &times);
            comparison.records += after.records;
            comparison.changed += after.changed_from(&before);
            for mut finding in
                (effects::Sides { signal, before, after, precision, is_live: true, seconds }).findings()
            {
                finding.detail += &format!(" for {}", crate::outline::name(exporter));
                comparison.findings.push(finding);
            }
        }
    }
    comparison.findings.sort();
    comparison
}

fn compare(input: &[Record], current: &Exports, draft: &Exports) -> DataDiff {
    let times = point_times(input);
    let (mut exporters, mut effects) = (Vec::new(), effects::Effects::default());
    for signal in SIGNALS {
        for (old, new) in counterparts(current, draft, signal) {
            let (before, after) = (of_signal(current, old, signal), of_signal(draft, new, signal));
            let exporter = match (old, new) {
                (Some(old), Some(new)) if old != new => format!("{old} → {new}"),
                _ => old.or(new).unwrap_or_default().to_owned(),
            };
            let pairs = pairing::pair(&before, &after, &times);
            let diff =
                ExporterDiff { exporter, signal: signal.to_owned(), ..summarize(&before, &after, pairs) };
            // The plan names a lost exporter by itself.
            if let Some((exporter, signal)) = new.zip(Signal::of(signal)) {
                let (before, after) =
                    (totals::Totals::of(&before, &times), totals::Totals::of(&after, &times));
                let sides = effects::Sides {
                    signal,
                    before,
                    after,
                    precision: Precision::Exact,
                    is_live: false,
                    seconds: None,
                };
                effects.add(exporter, sides.findings());
            }
            exporters.extend((!before.is_empty() || !after.is_empty()).then_some(diff));
        }
    }
    let (effects, findings) = effects.finish();
    DataDiff { effects, exporters, limits: Vec::new(), findings }
}

fn of_signal<'a>(exports: &'a Exports, id: Option<&str>, signal: &str) -> Vec<&'a Record> {
    id.and_then(|id| exports.get(id)).into_iter().flatten().filter(|it| it.signal == signal).collect()
}

/// Pairs the exporters by ID. One that the draft lacks is paired with a new one, so that a rename hides nothing.
fn counterparts<'a>(
    current: &'a Exports,
    draft: &'a Exports,
    signal: &str,
) -> Vec<(Option<&'a str>, Option<&'a str>)> {
    let count = |exports, id| of_signal(exports, Some(id), signal).len();
    let mut added: Vec<_> =
        draft.keys().filter(|id| !current.contains_key(*id)).map(String::as_str).collect();
    added.sort_by_key(|id| std::cmp::Reverse(count(draft, id)));
    let mut added = added.into_iter();
    let mut all = Vec::new();
    for id in current.keys() {
        let is_kept = draft.contains_key(id);
        if is_kept || count(current, id) > 0 {
            all.push((Some(&**id), if is_kept { Some(&**id) } else { added.next() }));
        }
    }
    all.extend(added.map(|id| (None, Some(id))));
    all
}

fn summarize(before: &[&Record], after: &[&Record], mut pairs: Vec<Pair<'_>>) -> ExporterDiff {
    let measure = |amount: &dyn Fn(&Record) -> u64| {
        let total = |side: &[&Record]| side.iter().map(|it| amount(it)).sum();
        BeforeAfter { before: total(before), after: total(after) }
    };
    let severity = |name: &str| SeverityDiff {
        severity: name.to_owned(),
        records: measure(&|it| u64::from(it.severity == name)),
        bytes: measure(&|it| if it.severity == name { it.bytes } else { 0 }),
        dropped: pairs.iter().filter(|it| matches!(it, Pair::Dropped(it) if it.severity == name)).count()
            as u64,
    };
    let severities = SEVERITIES.map(severity).into_iter().filter(|it| it.records != BeforeAfter::default());
    let series = |side: &[&Record]| side.iter().map(|it| pairing::series(it)).collect::<HashSet<_>>().len();
    let has_series = before.iter().chain(after).any(|it| it.signal == "metrics");
    let mut diff = ExporterDiff {
        records: measure(&|_| 1),
        bytes: measure(&|it| it.bytes),
        severities: severities.collect(),
        series: has_series
            .then(|| BeforeAfter { before: series(before) as u64, after: series(after) as u64 }),
        attributes: attribute_changes(&pairs),
        omitted: pairs.len().saturating_sub(MAX_PAIRS) as u64,
        ..ExporterDiff::default()
    };
    pairs.sort_by_key(|pair| match pair {
        Pair::Changed(..) => 0,
        Pair::Dropped(_) => 1,
        Pair::Added(_) => 2,
        Pair::Same(..) => 3,
    });
    let json = |pair: &Pair<'_>| {
        let (before, after) = match *pair {
            Pair::Changed(before, after) | Pair::Same(before, after) => (Some(before), Some(after)),
            Pair::Dropped(before) => (Some(before), None),
            Pair::Added(after) => (None, Some(after)),
        };
        RecordPair { before: before.cloned(), after: after.cloned() }
    };
    diff.pairs = pairs.iter().take(MAX_PAIRS).map(json).collect();
    diff
}

/// Every value of a record, by its place and key.
fn values(record: &Record) -> BTreeMap<(&'static str, &str), &str> {
    let maps = [
        ("field", &record.fields),
        ("attribute", &record.attributes),
        ("resource attribute", &record.resource),
    ];
    let body = if record.signal == "logs" { "body" } else { "name" };
    let own = [(body, &record.body), ("time", &record.time)].into_iter().filter(|(_, it)| !it.is_empty());
    maps.into_iter()
        .flat_map(|(place, map)| map.iter().map(move |(key, value)| ((place, &**key), &**value)))
        .chain(own.map(|(key, value)| (("field", key), &**value)))
        .collect()
}

/// Removals come first, so that the limit hides none of them behind additions.
fn attribute_changes(pairs: &[Pair<'_>]) -> Vec<AttributeDiff> {
    let mut all = BTreeMap::<_, AttributeDiff>::new();
    for pair in pairs {
        let Pair::Changed(before, after) = pair else { continue };
        let (before, after) = (values(before), values(after));
        for key in before.keys().chain(after.keys().filter(|key| !before.contains_key(key))) {
            match (before.get(key), after.get(key)) {
                (Some(old), Some(new)) if old == new => {}
                (Some(_), Some(_)) => all.entry(*key).or_default().changed += 1,
                (Some(_), None) => all.entry(*key).or_default().removed += 1,
                (None, _) => all.entry(*key).or_default().added += 1,
            }
        }
    }
    let name = |((place, key), counts): ((&str, &str), _)| AttributeDiff {
        place: place.to_owned(),
        key: key.to_owned(),
        ..counts
    };
    let mut all: Vec<_> = all.into_iter().map(name).collect();
    all.sort_by_key(|it| it.removed == 0);
    all.truncate(MAX_ATTRIBUTES);
    all
}

/// The largest sources of a sample by bytes, for each key that tells its records apart.
pub fn volume(sample: &Telemetry) -> Vec<VolumeSource> {
    sources(&records(sample))
}

fn sources(records: &[Record]) -> Vec<VolumeSource> {
    let mut all = Vec::new();
    for (signal, own) in SIGNALS.into_iter().zip(["severity", "span", "metric"]) {
        for key in SOURCE_KEYS.into_iter().chain([own]) {
            let mut totals = BTreeMap::<&str, (u64, u64)>::new();
            for record in records.iter().filter(|it| it.signal == signal) {
                let value = match key {
                    "severity" => Some(&record.severity),
                    "span" | "metric" => Some(&record.body),
                    _ => record.resource.get(key).or_else(|| record.attributes.get(key)),
                };
                let (count, bytes) = totals.entry(value.map_or("", String::as_str)).or_default();
                *count += 1;
                *bytes += record.bytes;
            }
            if totals.keys().all(|value| value.is_empty()) {
                continue;
            }
            let mut totals = Vec::from_iter(totals);
            totals.sort_by_key(|(_, (_, bytes))| std::cmp::Reverse(*bytes));
            all.extend(totals.into_iter().take(MAX_SOURCES).map(|(value, (records, bytes))| VolumeSource {
                signal: signal.to_owned(),
                key: key.to_owned(),
                value: value.to_owned(),
                records,
                bytes,
            }));
        }
    }
    all
}

#[cfg(test)]
mod tests;
