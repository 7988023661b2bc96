//! Receivers' limits on the size of a request. A Collector rejects a larger request before it counts any item, and logs
//! nothing. Only its HTTP and gRPC servers' own metrics show that, and they are off below the level `detailed`. So a
//! supervisor turns them on for the run in which a revision lowers a limit, and counts the rejections.

use std::collections::BTreeMap;
use std::sync::Arc;

use fleet_model::assignment::delivery::Signal;
use fleet_model::data_diff::noun;
use fleet_model::finding::{Change, Finding};
use model::document::tree::Node;
use prost::Message;

use crate::edit::used;
use crate::outline::name;
use crate::sampling::component_type;
use crate::yaml::{list, literal, map, plain, set};

pub(crate) const LEVEL: [&str; 4] = ["service", "telemetry", "metrics", "level"];
/// What the level `detailed` adds besides the servers' durations. Measuring the sizes would cost CPU time.
const UNWANTED: [&str; 9] = [
    "http.client.*",
    "http.server.*.size",
    "rpc.client.*",
    "rpc.server.*.size",
    "otelcol.*.size",
    "otelcol_*_size_bytes",
    "otelcol_*_enqueue_size",
    "otelcol_*_compressed_size",
    "otelcol_processor_internal_duration",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Http,
    Grpc,
}

impl Protocol {
    /// Its setting, and the Collector's default in that setting's unit.
    const fn limit(self) -> (&'static str, u64) {
        match self {
            Self::Http => ("max_request_body_size", 20 << 20),
            Self::Grpc => ("max_recv_msg_size_mib", 4),
        }
    }

    /// The least limit of a receiver's servers. One that only the agent can resolve may be any.
    fn least(self, settings: &Node) -> Option<u64> {
        let (key, default) = self.limit();
        let given = settings.at(&[key]).filter(|node| !node.is_null_or_empty()).and_then(Node::text);
        let own =
            given.map(|text| text.parse::<u64>().map_or(1, |limit| if limit == 0 { default } else { limit }));
        settings.entries().iter().filter_map(|entry| self.least(&entry.value)).chain(own).min()
    }
}

/// A receiver whose limit a revision lowers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lowered {
    receiver: String,
    protocol: Protocol,
    signal: Signal,
}

/// The lowered limits, once for each signal of their receiver.
pub fn lowered(old: &Node, new: &Node) -> Vec<Lowered> {
    let mut all = Vec::new();
    for signal in Signal::ALL {
        let before = used(old, signal, "receivers");
        for id in used(new, signal, "receivers") {
            // It may have been renamed.
            let of_same_type = || before.iter().find(|other| component_type(other) == component_type(id));
            let Some(old_id) = before.get(id).or_else(of_same_type).copied() else { continue };
            for protocol in [Protocol::Http, Protocol::Grpc] {
                let limit = |root: &Node, id: &str| {
                    let given = root.at(&["receivers", id]).and_then(|settings| protocol.least(settings));
                    given.unwrap_or(protocol.limit().1)
                };
                if limit(new, id) < limit(old, old_id) {
                    all.push(Lowered { receiver: name(id), protocol, signal });
                }
            }
        }
    }
    all
}

/// A configuration whose own metrics include its servers' responses, unless it has no metrics or chooses their views.
pub fn with_request_metrics(root: Arc<Node>) -> Arc<Node> {
    let level = root.at(&LEVEL).filter(|level| !level.is_null_or_empty()).and_then(Node::text);
    if !["basic", "normal"].iter().any(|known| known.eq_ignore_ascii_case(level.unwrap_or("normal"))) {
        return root;
    }
    let views = UNWANTED.map(|instrument| {
        let selector = map([("instrument_name", literal(instrument))]);
        map([("selector", selector), ("stream", set(None, &["aggregation", "drop"], map([])))])
    });
    let root = set(Some(&root), &LEVEL, plain("detailed"));
    set(Some(&root), &["service", "telemetry", "metrics", "views"], list(views))
}

/// What the lowered limits have rejected, by an export of the Collector's own metrics. Counts that began before
/// `started`, in Unix nanoseconds, are those of an earlier process.
pub fn findings(limits: &[Lowered], export: &[u8], started: u64) -> Vec<Finding> {
    let Ok(export) = Export::decode(export) else { return Vec::new() };
    let scopes = export.resources.iter().flat_map(|resource| &resource.scopes);
    // The rejected and all requests, by the index of the limit.
    let mut counts = BTreeMap::<usize, (u64, u64)>::new();
    for metric in scopes.flat_map(|scope| &scope.metrics) {
        let protocol = match metric.name.as_str() {
            "http.server.request.duration" => Protocol::Http,
            "rpc.server.call.duration" | "rpc.server.duration" => Protocol::Grpc,
            _ => continue,
        };
        let points = metric.histogram.iter().flat_map(|histogram| &histogram.points);
        for point in points.filter(|point| point.start >= started) {
            let signal = point.signal();
            // These metrics do not name the receiver.
            let matches =
                |limit: &Lowered| limit.protocol == protocol && signal.is_none_or(|own| own == limit.signal);
            let Some(index) = limits.iter().position(matches) else { continue };
            let (rejected, all) = counts.entry(index).or_default();
            *all = all.saturating_add(point.count);
            if point.is_rejection() {
                *rejected = rejected.saturating_add(point.count);
            }
        }
    }
    let mut findings = Vec::new();
    for (index, (rejected, all)) in counts.into_iter().filter(|(_, (rejected, _))| *rejected > 0) {
        let Lowered { receiver, protocol, signal } = &limits[index];
        let subject = format!("receiver {receiver}");
        let detail = format!(
            "{subject} rejected {rejected} of {all} requests with {} since its {} was lowered",
            noun(signal.as_str()),
            protocol.limit().0
        );
        let percent = ((all - rejected).saturating_mul(100) / all) as u32;
        findings.push(Finding { subject, percent, ..Finding::new(Change::Lost, *signal, detail) });
    }
    findings
}

// Only the fields of OTLP that are read.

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
    #[prost(message, optional, tag = "9")]
    histogram: Option<Histogram>,
}

#[derive(Message)]
struct Histogram {
    #[prost(message, repeated, tag = "1")]
    points: Vec<Point>,
}

#[derive(Message)]
struct Point {
    #[prost(fixed64, tag = "2")]
    start: u64,
    #[prost(fixed64, tag = "4")]
    count: u64,
    #[prost(message, repeated, tag = "9")]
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
    #[prost(string, tag = "1")]
    text: String,
    #[prost(int64, tag = "3")]
    number: i64,
}

impl Point {
    fn attribute(&self, key: &str) -> Option<&AnyValue> {
        self.attributes.iter().find(|attribute| attribute.key == key)?.value.as_ref()
    }

    /// By its path, such as `/v1/traces`, or its gRPC service.
    fn signal(&self) -> Option<Signal> {
        let target =
            ["http.route", "rpc.service", "rpc.method"].into_iter().find_map(|key| self.attribute(key))?;
        Signal::ALL.into_iter().find(|signal| target.text.contains(signal.as_str().trim_end_matches('s')))
    }

    /// The OTLP receiver answers a body above its limit with 400. Older Collectors give gRPC's status as a number.
    fn is_rejection(&self) -> bool {
        self.attribute("http.response.status_code").is_some_and(|status| matches!(status.number, 400 | 413))
            || self
                .attribute("rpc.response.status_code")
                .is_some_and(|status| status.text == "RESOURCE_EXHAUSTED")
            || self.attribute("rpc.grpc.status_code").is_some_and(|status| status.number == 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(protocols: &str) -> Arc<Node> {
        let pipelines = "{logs: {receivers: [otlp]}, traces: {receivers: [otlp]}}";
        let text = format!(
            "receivers: {{otlp: {{protocols: {{{protocols}}}}}}}\nservice: {{pipelines: {pipelines}}}"
        );
        crate::yaml::parse(text.as_bytes()).unwrap().unwrap()
    }

    fn point(start: u64, count: u64, attributes: [(&str, &str, i64); 2]) -> Point {
        let attributes = attributes.map(|(key, text, number)| KeyValue {
            key: key.to_owned(),
            value: Some(AnyValue { text: text.to_owned(), number }),
        });
        Point { start, count, attributes: attributes.into() }
    }

    fn export(name: &str, points: Vec<Point>) -> Vec<u8> {
        let metrics = vec![Metric { name: name.to_owned(), histogram: Some(Histogram { points }) }];
        Export { resources: vec![ResourceMetrics { scopes: vec![ScopeMetrics { metrics }] }] }.encode_to_vec()
    }

    #[test]
    fn only_a_limit_below_the_old_one_or_the_default_is_lowered() {
        for (old, new, is_lowered) in [
            ("http: {}", "http: {max_request_body_size: 4096}", true),
            ("http: {max_request_body_size: 4096}", "http: {max_request_body_size: 8192}", false),
            ("http: {max_request_body_size: 99000000}", "http: {}", true),
            ("http: {}", "http: {max_request_body_size: 0}", false),
            ("http: {}", "http: {max_request_body_size: '${env:LIMIT}'}", true),
            ("grpc: {}", "grpc: {max_recv_msg_size_mib: 1}", true),
            ("grpc: {}", "grpc: {max_recv_msg_size_mib: 16}", false),
        ] {
            assert_eq!(!lowered(&config(old), &config(new)).is_empty(), is_lowered, "{old} to {new}");
        }
    }

    #[test]
    fn the_requests_that_this_process_has_rejected_are_a_finding() {
        let new = config("http: {max_request_body_size: 4096}, grpc: {max_recv_msg_size_mib: 1}");
        let limits = lowered(&config("http: {}, grpc: {}"), &new);
        let http = |start, count, route, status| {
            point(start, count, [("http.route", route, 0), ("http.response.status_code", "", status)])
        };
        let points = vec![
            http(10, 30, "/v1/traces", 200),
            http(10, 10, "/v1/traces", 400),
            http(10, 5, "/v1/logs", 503),
            http(9, 5, "/v1/logs", 400),
        ];
        let found = findings(&limits, &export("http.server.request.duration", points), 10);
        assert_eq!(
            Vec::from_iter(found.iter().map(|finding| finding.detail.as_str())),
            [
                "receiver otlp rejected 10 of 40 requests with spans since its max_request_body_size was lowered"
            ]
        );
        let method = ("rpc.method", "opentelemetry.proto.collector.logs.v1.LogsService/Export", 0);
        let points = vec![point(10, 1, [method, ("rpc.response.status_code", "RESOURCE_EXHAUSTED", 0)])];
        let found = findings(&limits, &export("rpc.server.call.duration", points), 10);
        assert_eq!(Vec::from_iter(found.iter().map(Finding::id)), ["lost/logs/receiver otlp"]);
    }

    #[test]
    fn a_configuration_without_metrics_or_with_detailed_ones_stays_as_it_is() {
        for (level, is_kept) in [("none", true), ("detailed", true), ("Normal", false)] {
            let root = set(None, &LEVEL, plain(level));
            assert_eq!(with_request_metrics(root.clone()).is_equivalent(&root), is_kept, "{level}");
        }
    }
}
