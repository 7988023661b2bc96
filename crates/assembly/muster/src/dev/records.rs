//! The made-up records of the demo's services. Samples show them, and usage counts the share that a pipeline keeps.

use agent_config::records::{Signal, Telemetry};
use fleet_model::usage::Severity::{self, Debug, Error, Info, None as Unset, Warn};
use opamp_proto::hash::sha256;
use serde_json::{Value, json};

const START_NANOS: u64 = 1_798_761_600_000_000_000;
const STEP_NANOS: u64 = 5_000_000;

/// A service, with the severity and the body or name of a record.
type Template = (&'static str, Severity, &'static str);

const LOGS: &[Template] = &[
    ("shop", Info, "GET /health 200"),
    ("shop", Info, "GET /products/mug 200"),
    ("shop", Info, "order 1041 confirmed for customer17@example.com"),
    ("shop", Debug, "cache miss for product 2210"),
    ("shop", Error, "GET /health-foods/granola 500: stock service timed out"),
    ("shop", Info, "POST /cart 201"),
    ("shop", Warn, "payment declined for customer52@example.org"),
    ("shop", Debug, "cache miss for product 1873"),
    ("checkout", Info, "GET /health 200"),
    ("checkout", Info, "POST /checkout 201"),
    ("checkout", Warn, "retrying the payment of order 1042"),
    ("search", Info, "GET /search 200"),
    ("search", Warn, "a query took 840 ms"),
    ("billing", Info, "invoice 7731 sent"),
];
const SPANS: &[Template] = &[
    ("shop", Unset, "GET /health"),
    ("shop", Unset, "GET /products/{id}"),
    ("shop", Unset, "POST /cart"),
    ("checkout", Unset, "POST /checkout"),
    ("checkout", Unset, "charge card"),
    ("search", Unset, "GET /search"),
];
const METRICS: &[Template] = &[
    ("shop", Unset, "system.cpu.utilization"),
    ("shop", Unset, "system.memory.utilization"),
    ("search", Unset, "system.cpu.utilization"),
    ("search", Unset, "search.index.utilization"),
];

/// A log record, a span or a data point. Its only attribute is the resource's `service.name`.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) signal: Signal,
    pub(super) service: Option<String>,
    pub(super) severity: Severity,
    /// The body of a log record, or the name of a span or a metric.
    pub(super) text: String,
    pub(super) time_nanos: u64,
}

impl Record {
    /// The OTLP severity number and text.
    pub(super) const fn level(&self) -> (i64, &'static str) {
        match self.severity {
            Debug => (5, "DEBUG"),
            Info => (9, "INFO"),
            Warn => (13, "WARN"),
            Error => (17, "ERROR"),
            Unset | Severity::Other => (0, ""),
        }
    }

    pub(super) fn trace_id(&self) -> String {
        sha256_hex(&self.time_nanos.to_string()).chars().take(32).collect()
    }

    fn to_json(&self) -> Value {
        let time = self.time_nanos.to_string();
        match self.signal {
            Signal::Logs => {
                let (number, text) = self.level();
                json!({ "timeUnixNano": time, "severityNumber": number, "severityText": text,
                    "body": { "stringValue": self.text } })
            }
            Signal::Traces => {
                json!({ "traceId": self.trace_id(), "spanId": format!("{:016x}", self.time_nanos),
                "name": self.text, "kind": 2, "startTimeUnixNano": time,
                "endTimeUnixNano": (self.time_nanos + 2 * STEP_NANOS).to_string() })
            }
            Signal::Metrics | Signal::Profiles => json!({ "name": self.text, "unit": "1",
                "gauge": { "dataPoints": [{ "timeUnixNano": time, "asDouble": 0.4 }] } }),
        }
    }
}

pub(super) fn sha256_hex(text: &str) -> String {
    hex::encode(sha256(text.as_bytes()))
}

const fn templates(signal: Signal) -> &'static [Template] {
    match signal {
        Signal::Logs => LOGS,
        Signal::Traces => SPANS,
        Signal::Metrics => METRICS,
        Signal::Profiles => &[],
    }
}

fn repeat(signal: Signal, templates: &[Template], count: usize) -> Vec<Record> {
    let record = |(&(service, severity, text), number): (&Template, u64)| Record {
        signal,
        service: Some(service.to_owned()),
        severity,
        text: text.to_owned(),
        time_nanos: START_NANOS + number * STEP_NANOS,
    };
    templates.iter().cycle().take(count).zip(0..).map(record).collect()
}

/// The first records of a signal, by service.
pub(super) fn sample(signal: Signal, count: usize) -> Vec<Record> {
    let mut records = repeat(signal, templates(signal), count);
    records.sort_by(|one, other| one.service.cmp(&other.service));
    records
}

/// Records of one service and severity.
pub(super) fn of_source(
    signal: Signal,
    service: &'static str,
    severity: Severity,
    count: usize,
) -> Vec<Record> {
    let mut own = templates(signal).to_vec();
    own.retain(|template| (template.0, template.1) == (service, severity));
    if own.is_empty() {
        own.push((service, severity, "request failed"));
    }
    repeat(signal, &own, count)
}

pub(super) fn to_telemetry(signal: Signal, records: &[Record]) -> Result<Telemetry, String> {
    let [resources, scopes, items] = match signal {
        Signal::Logs => ["resourceLogs", "scopeLogs", "logRecords"],
        Signal::Traces => ["resourceSpans", "scopeSpans", "spans"],
        Signal::Metrics | Signal::Profiles => ["resourceMetrics", "scopeMetrics", "metrics"],
    };
    let mut all = Vec::new();
    for group in records.chunk_by(|one, next| one.service == next.service) {
        let service = group.first().and_then(|record| record.service.as_ref());
        let attribute =
            service.map(|name| json!({ "key": "service.name", "value": { "stringValue": name } }));
        let group: Vec<_> = group.iter().map(Record::to_json).collect();
        all.push(json!({ "resource": { "attributes": Vec::from_iter(attribute) },
            scopes: [{ "scope": {}, items: group }] }));
    }
    Telemetry::from_json(&json!({ resources: all }).to_string())
}
