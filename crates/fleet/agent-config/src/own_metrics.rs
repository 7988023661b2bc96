//! Picks the Collector's per-component item counts, its CPU time and its memory out of an OTLP metrics export.
//! Also writes such an export, for simulated Collectors.

use fleet_model::assignment::delivery::{Counts, MAX_STREAMS, Report, Role, Signal};
use fleet_model::usage::loss::Process;
use prost::Message;

/// Components with a longer ID are ignored.
const MAX_ID: usize = 128;
/// OTLP's `AGGREGATION_TEMPORALITY_DELTA`.
const DELTA: i32 = 1;
const CUMULATIVE: i32 = 2;

/// The item names used in metric names, in the order of [`Signal::ALL`].
const ITEMS: [&str; 4] = ["spans", "metric_points", "log_records", "profile_samples"];

type Field = fn(&mut Counts) -> &mut u64;

/// Metric names after `otelcol_`, without the items.
const NAMES: [(&str, Role, Field); 10] = [
    ("receiver_accepted_", Role::Receiver, |it| &mut it.accepted),
    ("receiver_refused_", Role::Receiver, |it| &mut it.refused),
    ("receiver_failed_", Role::Receiver, |it| &mut it.refused),
    ("processor_incoming_", Role::Processor, |it| &mut it.accepted),
    ("processor_outgoing_", Role::Processor, |it| &mut it.sent),
    ("exporter_sent_", Role::Exporter, |it| &mut it.sent),
    ("exporter_send_failed_", Role::Exporter, |it| &mut it.failed),
    ("exporter_enqueue_failed_", Role::Exporter, |it| &mut it.unqueued),
    ("exporter_queue_size", Role::Exporter, |it| it.queued.get_or_insert(0)),
    ("exporter_in_flight_requests", Role::Exporter, |it| it.in_flight.get_or_insert(0)),
];

/// Decodes an `ExportMetricsServiceRequest`.
pub fn decode(body: &[u8]) -> Option<Report> {
    decode_with_process(body).map(|(report, _)| report)
}

/// Like [`decode`], with the figures of the process if the export has them.
pub fn decode_with_process(body: &[u8]) -> Option<(Report, Option<Process>)> {
    let export = Export::decode(body).ok()?;
    let scopes = export.resources.iter().flat_map(|resource| &resource.scopes);
    let mut report = Report { start: u64::MAX, ..Report::default() };
    let mut process = Process::default();
    for metric in scopes.flat_map(|scope| &scope.metrics) {
        add(&mut report, metric);
        add_process(&mut process, metric);
    }
    for counts in report.series.values_mut() {
        counts.failed = counts.failed.saturating_add(counts.unqueued);
    }
    Some((report, (process != Process::default()).then_some(process)))
}

fn add_process(process: &mut Process, metric: &Metric) {
    let Some(name) = metric.name.strip_prefix("otelcol_process_") else { return };
    let Some(point) = metric.sum.iter().chain(&metric.gauge).flat_map(|data| &data.points).next() else {
        return;
    };
    let millis = (point.as_double * 1000.0) as u64;
    // A sum of deltas does not say how long the process has run.
    let is_cumulative = metric.sum.as_ref().is_some_and(|sum| sum.temporality == CUMULATIVE);
    match name.strip_suffix("_total").unwrap_or(name) {
        "uptime" if is_cumulative => process.uptime_ms = millis,
        "cpu_seconds" if is_cumulative => process.cpu_ms = millis,
        "memory_rss" => process.memory_bytes = point.value(),
        _ => {}
    }
}

/// Encodes the item counters of a cumulative report. As a Collector does, it omits those that are 0.
pub fn encode(report: &Report) -> Vec<u8> {
    let attribute = |key: &str, text: &str| KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { text: Some(text.to_owned()) }),
    };
    let mut metrics = Vec::new();
    for ((role, id, signal), mut counts) in report.series.iter().map(|(key, counts)| (key, *counts)) {
        counts.failed = counts.failed.saturating_sub(counts.unqueued);
        for (prefix, _, field) in NAMES.iter().filter(|(name, of, _)| of == role && name.ends_with('_')) {
            // Taken, because two names can share a field.
            let value = std::mem::take(field(&mut counts));
            if value == 0 {
                continue;
            }
            let point = Point {
                start: report.start,
                time: report.time,
                as_double: 0.0,
                as_int: i64::try_from(value).unwrap_or(i64::MAX),
                attributes: vec![attribute(role.as_str(), id)],
            };
            let sum = Some(Points { points: vec![point], temporality: CUMULATIVE });
            metrics.push(Metric {
                name: format!("otelcol_{prefix}{}", ITEMS[*signal as usize]),
                gauge: None,
                sum,
            });
        }
    }
    Export { resources: vec![ResourceMetrics { scopes: vec![ScopeMetrics { metrics }] }] }.encode_to_vec()
}

fn add(report: &mut Report, metric: &Metric) {
    if let Some(sum) = &metric.sum {
        report.is_delta |= sum.temporality == DELTA;
        for point in &sum.points {
            report.start = report.start.min(point.start);
            report.time = report.time.max(point.time);
        }
    }
    let Some(name) = metric.name.strip_prefix("otelcol_") else { return };
    let name = name.strip_suffix("_total").unwrap_or(name);
    let known =
        NAMES.iter().find_map(|(prefix, role, field)| Some((name.strip_prefix(prefix)?, *role, field)));
    let Some((items, role, field)) = known else { return };
    let counted = ITEMS.iter().zip(Signal::ALL).find(|(unit, _)| **unit == items).map(|(_, signal)| signal);
    for point in metric.sum.iter().chain(&metric.gauge).flat_map(|data| &data.points) {
        let named = || Signal::of(point.attribute("otel.signal").or_else(|| point.attribute("data_type"))?);
        let id = point
            .attribute(role.as_str())
            .filter(|id| id.len() <= MAX_ID && !id.contains(crate::sampling::TAP));
        let (Some(id), Some(signal)) = (id, counted.or_else(named)) else { continue };
        let series = (role, id.into(), signal);
        if report.series.len() < MAX_STREAMS || report.series.contains_key(&series) {
            let count = field(report.series.entry(series).or_default());
            *count = count.saturating_add(point.value());
        }
    }
}

// Only the fields of OTLP that are read. The decoder skips the others, such as histograms, without allocating.

#[derive(Message)]
struct Export {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceMetrics>,
}

#[derive(Message)]
struct ResourceMetrics {
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeMetrics>,
}

#[derive(Message)]
struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    metrics: Vec<Metric>,
}

#[derive(Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "5")]
    gauge: Option<Points>,
    #[prost(message, optional, tag = "7")]
    sum: Option<Points>,
}

/// A gauge or a sum.
#[derive(Message)]
struct Points {
    #[prost(message, repeated, tag = "1")]
    points: Vec<Point>,
    #[prost(int32, tag = "2")]
    temporality: i32,
}

#[derive(Message)]
struct Point {
    #[prost(fixed64, tag = "2")]
    start: u64,
    #[prost(fixed64, tag = "3")]
    time: u64,
    #[prost(double, tag = "4")]
    as_double: f64,
    #[prost(sfixed64, tag = "6")]
    as_int: i64,
    #[prost(message, repeated, tag = "7")]
    attributes: Vec<KeyValue>,
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    text: Option<String>,
}

impl Point {
    fn attribute(&self, key: &str) -> Option<&str> {
        self.attributes.iter().find(|attribute| attribute.key == key)?.value.as_ref()?.text.as_deref()
    }

    /// Negative values and NaN count as 0.
    fn value(&self) -> u64 {
        u64::try_from(self.as_int).unwrap_or(0).max(self.as_double as u64)
    }
}
