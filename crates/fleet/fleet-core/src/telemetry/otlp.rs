//! Picks the Collector's per-component item counts out of an OTLP metrics export. Everything else is ignored.

use std::collections::BTreeMap;

use agent_config::collector::Area;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Metric, MetricsData, NumberDataPoint, metric::Data, number_data_point,
};
use prost::Message;

/// The most combinations of component and signal that are kept per agent.
const MAX_SERIES: usize = 256;
/// Components with a longer ID are ignored.
const MAX_ID: usize = 128;

/// Signals, with the item names used in metric names.
const SIGNALS: [(&str, &str); 4] = [
    ("traces", "spans"),
    ("metrics", "metric_points"),
    ("logs", "log_records"),
    ("profiles", "profile_samples"),
];

pub(crate) const ACCEPTED: usize = 0;
pub(crate) const REFUSED: usize = 1;
pub(crate) const SENT: usize = 2;
pub(crate) const FAILED: usize = 3;
/// The only gauge.
pub(crate) const QUEUED: usize = 4;

/// Metric names after `otelcol_`, without the items.
const NAMES: [(&str, Area, usize); 9] = [
    ("receiver_accepted_", Area::Receiver, ACCEPTED),
    ("receiver_refused_", Area::Receiver, REFUSED),
    ("receiver_failed_", Area::Receiver, REFUSED),
    ("processor_incoming_", Area::Processor, ACCEPTED),
    ("processor_outgoing_", Area::Processor, SENT),
    ("exporter_sent_", Area::Exporter, SENT),
    ("exporter_send_failed_", Area::Exporter, FAILED),
    ("exporter_enqueue_failed_", Area::Exporter, FAILED),
    ("exporter_queue_size", Area::Exporter, QUEUED),
];

/// A component's kind, ID and signal.
pub(crate) type Series = (Area, Box<str>, &'static str);
/// Indexed by [`ACCEPTED`] to [`QUEUED`].
pub(crate) type Counts = [u64; 5];

/// One export.
#[derive(Debug, Clone, Default)]
pub(crate) struct Report {
    /// The earliest start of a counter, in nanoseconds on the agent's clock. It changes when the Collector restarts.
    pub(super) start: u64,
    /// When the counters were read, on the same clock.
    pub(super) time: u64,
    /// Whether the counters have delta temporality.
    pub(super) is_delta: bool,
    pub(super) series: BTreeMap<Series, Counts>,
}

impl Report {
    /// `MetricsData` has the same encoding as an `ExportMetricsServiceRequest`.
    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        let data = MetricsData::decode(body).ok()?;
        let scopes = data.resource_metrics.iter().flat_map(|resource| &resource.scope_metrics);
        let mut report = Self { start: u64::MAX, ..Self::default() };
        scopes.flat_map(|scope| &scope.metrics).for_each(|metric| report.add(metric));
        Some(report)
    }

    fn add(&mut self, metric: &Metric) {
        let (points, is_delta) = match &metric.data {
            Some(Data::Sum(sum)) => {
                for point in &sum.data_points {
                    self.start = self.start.min(point.start_time_unix_nano);
                    self.time = self.time.max(point.time_unix_nano);
                }
                (&sum.data_points, sum.aggregation_temporality() == AggregationTemporality::Delta)
            }
            Some(Data::Gauge(gauge)) => (&gauge.data_points, false),
            _ => return,
        };
        let Some(name) = metric.name.strip_prefix("otelcol_") else { return };
        let name = name.strip_suffix("_total").unwrap_or(name);
        let known =
            NAMES.iter().find_map(|(prefix, area, field)| Some((name.strip_prefix(prefix)?, *area, *field)));
        let Some((items, area, field)) = known else { return };
        self.is_delta |= is_delta;
        for point in points {
            let named = attribute(point, "otel.signal").or_else(|| attribute(point, "data_type"));
            let signal = SIGNALS.iter().find(|(signal, unit)| *unit == items || named == Some(signal));
            let id = attribute(point, area.as_str()).filter(|id| id.len() <= MAX_ID);
            let (Some(id), Some((signal, _))) = (id, signal) else { continue };
            let series = (area, id.into(), *signal);
            if self.series.len() < MAX_SERIES || self.series.contains_key(&series) {
                let count = &mut self.series.entry(series).or_default()[field];
                *count = count.saturating_add(value(point));
            }
        }
    }
}

fn attribute<'a>(point: &'a NumberDataPoint, key: &str) -> Option<&'a str> {
    match point.attributes.iter().find(|attribute| attribute.key == key)?.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => Some(text),
        _ => None,
    }
}

/// Negative values and NaN count as 0.
fn value(point: &NumberDataPoint) -> u64 {
    match point.value {
        Some(number_data_point::Value::AsInt(number)) => number.try_into().unwrap_or(0),
        Some(number_data_point::Value::AsDouble(number)) => number as u64,
        None => 0,
    }
}
