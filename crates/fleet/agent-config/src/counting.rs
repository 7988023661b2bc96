//! Makes a Collector count what each source sends, and reads its counts.
//!
//! A `count` connector becomes one more exporter of each pipeline. It only reads, so nothing is copied for it, and it
//! sees what the backend gets, with the names that processors have added. Its metrics describe their pipeline, so they
//! can be read without knowing which configuration made them. A part of the requests gives the size of the records.

mod edits;
mod graph;
pub(crate) mod names;
mod sizes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fleet_model::usage::meter::{Meter, whole_signal};
use fleet_model::usage::{Kind, Records, Severity, Source};
use model::WallTime;
use model::document::tree::{Entry, Node, Value};
use serde::{Deserialize, Serialize};

pub use self::edits::edit;
use self::graph::Graph;
use self::sizes::Point;
pub use self::sizes::{SIZES_HEADER, diversion, measure, with_own_receivers};
use crate::collector::pipelines;
use crate::data_diff::SOURCES;
use crate::records::otlp::{KeyValue, Metric};
use crate::records::{Item, Signal, Telemetry};
use crate::sampling::{TAP, component_type, listed, signal_of};
use crate::yaml::{list, literal, map, plain, print};

/// Marks the requests that hold counts, since the Collector's own metrics go to the same endpoint.
pub const HEADER: &str = "x-muster-counts";

/// The names of the connector's metrics. Each further one costs a Collector about 2 % of its CPU time.
const ALL: &str = "all";
const DEBUG: (&str, &str) = ("debug", "severity_number < 9 and severity_number > 0");
const SEVERITIES: [(&str, &str); 3] = [
    ("none", "severity_number == 0"),
    ("warn or more", "severity_number >= 13"),
    ("error", "severity_number >= 17"),
];
const SCRAPES: (&str, &str) = ("scrapes", r#"name == "up""#);
/// A target that is no longer scraped gets a last point with a flag and no value.
const FAILED_SCRAPES: (&str, &str) =
    ("failed scrapes", r#"metric.name == "up" and value_double == 0.0 and flags == 0"#);
const QUEUE_BYTES: usize = 32 << 20;

/// Where the counts go, and what the Collector has to take them there.
#[derive(Debug, Clone)]
pub struct Destination {
    pub url: String,
    /// May refer to a variable.
    pub authorization: String,
    /// The Collector's name for the OTLP/HTTP exporter, which differs between versions.
    pub exporter_type: &'static str,
    /// Whether to count every severity, and not only debug.
    pub has_severities: bool,
    /// The types of the Collector's components, each after its section.
    pub components: BTreeSet<(String, String)>,
}

impl Destination {
    /// The Collector's name for a type of component, if it has that.
    fn find(&self, section: &str, kind: &str) -> Option<&str> {
        let is_wanted = |(own, name): &&(String, String)| own == section && component_type(name) == kind;
        self.components.iter().find(is_wanted).map(|(_, name)| name.as_str())
    }

    /// Whether a connector can keep every error from the sender.
    fn can_guard(&self) -> bool {
        self.find("connectors", "failover").is_some() && self.find("exporters", "nop").is_some()
    }

    fn batcher(&self) -> Option<&str> {
        self.find("processors", "queuebatch").or_else(|| self.find("processors", "batch"))
    }

    fn round_robin(&self) -> Option<&str> {
        let has_rest = self.can_guard() && self.find("connectors", "forward").is_some();
        self.find("connectors", "roundrobin").filter(|_| has_rest)
    }

    /// Whether the sizes of records are measured all the time.
    pub fn samples(&self) -> bool {
        self.round_robin().is_some()
    }

    /// Whether the sources of a signal are counted. A metric without a type fails the connector, and something must keep
    /// that error from the sender.
    pub fn counts(&self, signal: Signal) -> bool {
        signal != Signal::Metrics || self.can_guard() || self.batcher().is_some()
    }

    /// This one with fewer additions, for a Collector that rejects them; `None` if it has the fewest.
    pub fn simpler(&self) -> Option<Self> {
        let mut simpler = self.clone();
        simpler.components.retain(|(_, name)| name != "failover");
        self.can_guard().then_some(simpler)
    }
}

/// The description of a pipeline's metrics.
#[derive(Debug, Serialize, Deserialize)]
struct Origin {
    signal: Signal,
    receivers: Vec<String>,
    exporters: Vec<String>,
    /// What the log records have that no other metric counts.
    rest: Severity,
}

impl Origin {
    /// What its records without a name belong to.
    fn unnamed(&self) -> Source {
        let receivers: Vec<_> = self.receivers.iter().map(String::as_str).collect();
        Source::new(self.signal, Kind::Receiver, nameless(&receivers).join(","))
    }
}

fn is_batcher(id: &str) -> bool {
    matches!(component_type(id).as_str(), "batch" | "queuebatch")
}

fn is_backend(id: &str) -> bool {
    !matches!(component_type(id).as_str(), "debug" | "logging" | "nop")
}

/// The pipelines that send something out, each with its origin.
fn counted(root: &Node) -> Vec<(&Entry, Origin)> {
    let mut all = Vec::new();
    for pipeline in pipelines(root).unwrap_or_default().iter().filter(|it| !it.key.contains(TAP)) {
        let is_list = matches!(pipeline.value.get("exporters").map(|it| &it.value), Some(Value::List(_)));
        let Some(signal) = signal_of(&pipeline.key).filter(|_| is_list) else { continue };
        let is_exporter = |id: &&str| root.at(&["connectors", *id]).is_none() && component_type(id) != "nop";
        let exporters: Vec<_> =
            listed(pipeline, "exporters").filter(is_exporter).map(str::to_owned).collect();
        let receivers = listed(pipeline, "receivers").map(str::to_owned).collect();
        if !exporters.is_empty() {
            all.push((pipeline, Origin { signal, receivers, exporters, rest: Severity::None }));
        }
    }
    // A pipeline that only prints would count everything twice.
    let has_backend = |origin: &Origin| origin.exporters.iter().any(|id| is_backend(id));
    let delivered: BTreeSet<_> =
        all.iter().filter(|(_, it)| has_backend(it)).map(|(_, it)| it.signal).collect();
    all.retain(|(_, origin)| has_backend(origin) || !delivered.contains(&origin.signal));
    all
}

/// Whether a configuration sends anything that could be counted.
pub fn sends_anything(root: &Node) -> bool {
    !counted(root).is_empty()
}

/// The settings of a pipeline's components in one section, as text.
fn settings_text(root: &Node, pipeline: &Entry, section: &str) -> String {
    listed(pipeline, section).filter_map(|id| print(root.at(&[section, id])?).ok()).collect()
}

/// The attributes of log records that name their source. Counting by one takes as long as three more metrics.
fn record_keys(root: &Node, origin: &Origin) -> BTreeSet<&'static str> {
    let key_of = |id: &String| {
        let settings = root.at(&["receivers", id])?;
        let operators = settings.get("operators").map_or(&[][..], |it| it.items());
        let is_container =
            operators.iter().any(|it| it.at(&["type"]).and_then(Node::text) == Some("container"));
        if is_container || SOURCES.iter().any(|(key, _)| settings.at(&["resource", *key]).is_some()) {
            return None;
        }
        let named =
            SOURCES.iter().map(|(key, _)| *key).find(|key| settings.at(&["attributes", *key]).is_some());
        let has_path = settings.at(&["include_file_path"]).and_then(Node::text) == Some("true");
        let file = if has_path { "log.file.path" } else { "log.file.name" };
        named.or((component_type(id) == "filelog").then_some(file))
    };
    origin.receivers.iter().filter(|_| origin.signal == Signal::Logs).filter_map(key_of).collect()
}

/// The settings of one pipeline's connector.
fn connector(root: &Node, pipeline: &Entry, mut origin: Origin, has_severities: bool) -> Arc<Node> {
    let mut conditions = Vec::new();
    let keys = record_keys(root, &origin);
    let has_receiver = |kind: &str| origin.receivers.iter().any(|id| component_type(id) == kind);
    let is_scraping = origin.signal == Signal::Metrics && has_receiver("prometheus");
    if origin.signal == Signal::Logs {
        // Lines from a file have no severity unless something parses one.
        let are_files = origin.receivers.iter().all(|id| component_type(id) == "filelog");
        let parses = ["receivers", "processors"]
            .iter()
            .any(|it| settings_text(root, pipeline, it).contains("severity"));
        if parses || !are_files {
            conditions.push(DEBUG);
            conditions.extend(SEVERITIES.into_iter().filter(|_| has_severities));
            origin.rest = if has_severities { Severity::Info } else { Severity::Other };
        }
    }
    conditions.extend(is_scraping.then_some(FAILED_SCRAPES));
    let attribute = |key: &&str| map([("key", plain(key)), ("default_value", literal(""))]);
    let definition = |setting: (&str, Arc<Node>)| {
        map([setting]
            .into_iter()
            .chain((!keys.is_empty()).then(|| ("attributes", list(keys.iter().map(attribute))))))
    };
    let conditional = |(name, condition): (&'static str, &str)| {
        (name, definition(("conditions", list([literal(condition)]))))
    };
    let description = literal(&serde_json::to_string(&origin).unwrap_or_default());
    let metrics = [(ALL, definition(("description", description)))]
        .into_iter()
        .chain(conditions.into_iter().map(conditional));
    let section = match origin.signal {
        Signal::Traces => "spans",
        Signal::Metrics => "datapoints",
        Signal::Logs | Signal::Profiles => "logs",
    };
    map([(section, map(metrics))]
        .into_iter()
        .chain(is_scraping.then(|| ("metrics", map([conditional(SCRAPES)])))))
}

impl Graph<'_> {
    /// Leads a connector's counts to the supervisor.
    fn export_counts(&mut self, count: &str) {
        // Splitting a batch could part the metrics of one resource, so it has no largest size.
        let batch =
            map([("flush_timeout", plain("2s")), ("sizer", plain("items")), ("min_size", plain(4000))]);
        let mut exporters =
            vec![self.exporter((Signal::Metrics, "counts"), (HEADER, "1"), QUEUE_BYTES, batch)];
        // Batching changes data, so a connector of metrics would get a copy of every request. Beside a reader, only
        // the counts are copied.
        if self.destination.find("exporters", "nop").is_some() {
            exporters.push(self.nop());
        }
        let exporters: Vec<_> = exporters.iter().map(String::as_str).collect();
        if self.destination.can_guard() {
            let guard = self.guard(Signal::Metrics, "counts", "1m", &exporters);
            self.connect(Signal::Metrics, "counts", count, &[&guard]);
        } else {
            self.connect(Signal::Metrics, "counts", count, &exporters);
        }
    }

    /// What a pipeline of metrics exports to, so that an error of its connector does not reach the sender.
    fn isolate(&mut self, pipeline: &Entry, index: usize, count: String) -> String {
        let (destination, name) = (self.destination, format!("points-{index}"));
        if destination.can_guard() {
            return self.guard(Signal::Metrics, &name, "100ms", &[&count]);
        }
        let Some(batcher) = destination.batcher().filter(|_| !listed(pipeline, "processors").any(is_batcher))
        else {
            return count;
        };
        let forward = self.define("connectors", "forward", &name, map([]));
        let batcher = self.define("processors", batcher, &name, map([]));
        let batched = self.connect(Signal::Metrics, &name, &forward, &[&count]);
        self.append(&batched, "processors", &batcher);
        forward
    }
}

/// A configuration that counts; `None` if no pipeline sends anything that can be counted.
///
/// The additions never wait for the supervisor, and no error of theirs reaches a sender.
pub fn with_counts(original: &Arc<Node>, destination: &Destination) -> Option<Arc<Node>> {
    let mut all = counted(original);
    all.retain(|(_, origin)| destination.counts(origin.signal));
    if all.is_empty() {
        return None;
    }
    let mut graph = Graph { root: original.clone(), destination };
    for (index, (pipeline, origin)) in all.into_iter().enumerate() {
        let keys = record_keys(original, &origin).into_iter().map(str::to_owned).collect();
        let point = Point { unnamed: origin.unnamed(), keys };
        if let Some(round_robin) = destination.round_robin() {
            graph.sample_output(&pipeline.key, index, &point, round_robin);
        }
        let settings = connector(original, pipeline, origin, destination.has_severities);
        let mut added = graph.define("connectors", "count", &index.to_string(), settings);
        graph.export_counts(&added);
        if point.unnamed.signal == Signal::Metrics {
            added = graph.isolate(pipeline, index, added);
        }
        graph.append(&pipeline.key, "exporters", &added);
    }
    if let Some(round_robin) = destination.round_robin() {
        graph.sample_inputs(original, round_robin);
    }
    Some(graph.root)
}

/// Adds an export of the connectors to a meter. Returns `false` if it is not OTLP.
pub fn record(meter: &mut Meter, export: &[u8], now: WallTime) -> bool {
    let Ok(telemetry) = Telemetry::from_export(Signal::Metrics, export) else { return false };
    for of_resource in &telemetry.resource_metrics {
        let resource = of_resource.resource.as_ref().map_or(&[][..], |resource| &resource.attributes);
        for scope in &of_resource.scope_metrics {
            record_resource(meter, resource, &scope.metrics, now);
        }
    }
    true
}

/// Each point's attributes and value.
fn points<'m>(metrics: &'m [Metric], name: &'m str) -> impl Iterator<Item = (&'m [KeyValue], u64)> {
    let sums =
        metrics.iter().filter(move |metric| metric.name == name).filter_map(|metric| metric.sum.as_ref());
    let all = sums.flat_map(|sum| &sum.data_points);
    all.map(|point| (&point.attributes[..], u64::try_from(point.as_int.unwrap_or(0)).unwrap_or(0)))
}

/// `metrics` are what one connector made of one resource in one request.
fn record_resource(meter: &mut Meter, resource: &[KeyValue], metrics: &[Metric], now: WallTime) {
    if points(metrics, SCRAPES.0).next().is_some() {
        let name = |key| names::text(resource, key).map(crate::data_diff::label);
        if let Some((job, instance)) = name("service.name").zip(name("service.instance.id")) {
            meter.scraped(job, instance, points(metrics, FAILED_SCRAPES.0).next().is_none());
        }
    }
    let description = metrics.iter().find(|metric| metric.name == ALL).map(|metric| &metric.description);
    let Some(origin) = description.and_then(|text| serde_json::from_str::<Origin>(text).ok()) else { return };
    let receivers: Vec<_> = origin.receivers.iter().map(String::as_str).collect();
    for (attributes, all) in points(metrics, ALL) {
        let count = |name| {
            points(metrics, name).filter(|(own, _)| *own == attributes).map(|(_, count)| count).sum::<u64>()
        };
        let [none, at_least_warn, error] = SEVERITIES.map(|(name, _)| count(name));
        let mut records: Records = [none, count(DEBUG.0), 0, at_least_warn.saturating_sub(error), error, 0];
        records[origin.rest as usize] += all.saturating_sub(fleet_model::usage::sum(&records));
        let source = names::source(origin.signal, resource, attributes).unwrap_or_else(|| origin.unnamed());
        meter.add(source, &records, &receivers, now);
    }
}

/// The receivers from which data without a source can have come. SDKs and scrapes name their service.
fn nameless<'r>(receivers: &[&'r str]) -> Vec<&'r str> {
    let is_nameless = |id: &&str| !matches!(component_type(id).as_str(), "otlp" | "prometheus");
    let found: Vec<_> = receivers.iter().copied().filter(is_nameless).collect();
    if found.is_empty() { receivers.to_vec() } else { found }
}

/// The mean size of a capture's records of each source and of each signal, with their share of resources and scopes.
pub fn record_sizes(telemetry: &Telemetry) -> BTreeMap<Source, u32> {
    let mut totals = BTreeMap::<Source, (usize, usize)>::new();
    let mut own_bytes = 0;
    for entry in telemetry.entries() {
        let signal = match entry.item {
            Item::Log(_) => Signal::Logs,
            Item::Span(_) => Signal::Traces,
            Item::Point(..) => Signal::Metrics,
        };
        let resource = entry.resource.map_or(&[][..], |resource| &resource.attributes);
        let source = names::source(signal, resource, entry.item.attributes());
        let source = source.map(|source| Source { environment: String::new(), ..source });
        let size = entry.item.size();
        own_bytes += size;
        for key in source.into_iter().chain([whole_signal(signal)]) {
            let (records, bytes) = totals.entry(key).or_default();
            *records += 1;
            *bytes += size;
        }
    }
    let shared = telemetry.size().saturating_sub(own_bytes) / telemetry.count().max(1);
    totals.into_iter().map(|(source, (records, bytes))| (source, (bytes / records + shared) as u32)).collect()
}

/// The receivers through which a configuration takes in a signal.
pub fn receivers(root: &Node, signal: Signal) -> BTreeSet<&str> {
    crate::edit::used(root, signal, "receivers")
}
