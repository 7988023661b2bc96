//! The Collector configurations that capture what enters its pipelines.
//!
//! A Collector cannot be tapped while it runs. A receiver that only reads is therefore *copied* into a second process,
//! which leaves the first one alone. Any other needs a *tap*: one more pipeline behind it, which takes a restart.

#[cfg(test)]
mod tests;
pub mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::document::tree::{Entry, Node};

use crate::collector::{ids, pipelines};
use crate::records::Signal;
use crate::yaml::{list, literal, map, plain, remove, set};

/// The custom capability with which Muster's supervisor captures and replays samples.
pub const CAPABILITY: &str = "io.muster.supervisor.sample";
/// Part of the ID of every component and pipeline of a tap, and of those that count sources.
pub const TAP: &str = "muster-supervisor-tap";
pub const SINK_PATH: &str = "/muster-supervisor/sample";
/// The header that names the [`Stream`] of an export.
pub const STREAM_HEADER: &str = "x-muster-stream";
/// Limits of one pipeline's sample.
pub const MAX_RECORDS: u32 = 10_000;
pub const MAX_SAMPLE_BYTES: usize = 1 << 20;
pub const MAX_SECONDS: u32 = 30;
/// The most pipelines in one capture.
pub const MAX_PIPELINES: usize = 16;
/// The most records in one request to the sink, and in the queue before it.
const BATCH_RECORDS: u32 = 500;
const QUEUE_RECORDS: u32 = 250_000;
/// The most requests that a tap has in flight.
const TAP_CONSUMERS: u32 = 64;

/// Receivers that follow a log. Without `storage`, they forget their position when they stop.
pub(crate) const TAILING: [&str; 2] = ["filelog", "journald"];
/// Receivers that poll a source without changing it.
pub(crate) const SCRAPING: [&str; 12] = [
    "apache",
    "dockerstats",
    "haproxy",
    "hostmetrics",
    "kubeletstats",
    "memcached",
    "mongodb",
    "mysql",
    "nginx",
    "postgresql",
    "prometheus",
    "redis",
];
/// Receivers whose senders or sources do not repeat what they missed.
const UNACKNOWLEDGED: [&str; 10] = [
    "carbon",
    "collectd",
    "k8sevents",
    "k8sobjects",
    "namedpipe",
    "netflow",
    "statsd",
    "syslog",
    "tcplog",
    "udplog",
];
/// Processors and connectors that hold records or counts in memory.
const STATEFUL: [&str; 7] = [
    "cumulativetodelta",
    "deltatocumulative",
    "groupbytrace",
    "interval",
    "servicegraph",
    "spanmetrics",
    "tailsampling",
];

/// The records of one signal from a receiver, or for an exporter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stream {
    pub signal: Signal,
    pub component: String,
}

impl Stream {
    fn header(&self) -> String {
        format!("{}/{}", self.signal.as_str(), hex::encode(&self.component))
    }

    /// Parses the value of [`STREAM_HEADER`].
    pub fn from_header(text: &str) -> Option<Self> {
        let component = String::from_utf8(hex::decode(text.split_once('/')?.1).ok()?).ok()?;
        Some(Self { signal: signal_of(text)?, component })
    }
}

/// The supervisor's loopback endpoint for captured and replayed records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sink {
    pub port: u16,
    pub token: String,
    /// The Collector's name for the OTLP/HTTP exporter, which differs between versions.
    pub exporter_type: &'static str,
}

impl Sink {
    /// The settings of an exporter that sends a stream here, once and without a queue.
    pub(crate) fn exporter(&self, stream: &Stream) -> Arc<Node> {
        let off = || map([("enabled", plain(false))]);
        let headers = [
            ("authorization", literal(&format!("Bearer {}", self.token))),
            (STREAM_HEADER, literal(&stream.header())),
        ];
        let endpoint = format!("{}_endpoint", stream.signal.as_str());
        map([
            (endpoint.as_str(), literal(&format!("http://127.0.0.1:{}{SINK_PATH}", self.port))),
            ("headers", map(headers)),
            ("compression", plain("none")),
            ("timeout", plain("5s")),
            ("retry_on_failure", off()),
            ("sending_queue", off()),
        ])
    }
}

/// The signal of a pipeline. Profiles are not supported.
pub fn signal_of(pipeline: &str) -> Option<Signal> {
    let name = pipeline.split('/').next()?.trim();
    [Signal::Logs, Signal::Metrics, Signal::Traces].into_iter().find(|signal| signal.as_str() == name)
}

/// A component's type. The Collector accepts both spellings of renamed types, such as `filelog` and `file_log`.
pub fn component_type(id: &str) -> String {
    id.split('/').next().unwrap_or_default().trim().replace('_', "")
}

/// The IDs in one of a pipeline's lists.
pub(crate) fn listed<'a>(pipeline: &'a Entry, list: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    ids(pipeline.value.get(list)).map(|(id, _)| id)
}

/// The streams that enter a pipeline from its receivers, other than connectors.
pub(crate) fn inputs(root: &Node, pipeline: &Entry) -> BTreeSet<Stream> {
    let receivers = listed(pipeline, "receivers").filter(|id| root.at(&["connectors", *id]).is_none());
    receivers
        .filter_map(|id| Some(Stream { signal: signal_of(&pipeline.key)?, component: id.to_owned() }))
        .collect()
}

/// The pipelines to sample, each with its streams. An empty name selects all of them.
pub fn select(root: &Node, name: &str) -> Result<Vec<(String, BTreeSet<Stream>)>, String> {
    let all = pipelines(root).unwrap_or_default().iter().map(|it| (it.key.clone(), inputs(root, it)));
    let mut all: Vec<_> = all.filter(|(_, streams)| !streams.is_empty()).collect();
    let names = Vec::from_iter(all.iter().map(|(name, _)| name.as_str())).join(", ");
    all.retain(|(pipeline, _)| name.is_empty() || pipeline == name);
    match all.len() {
        0 if names.is_empty() => Err("it runs no pipeline of logs, metrics or traces".to_owned()),
        0 => Err(format!("it has no pipeline {name:?} with a receiver; choose one of {names}")),
        1..=MAX_PIPELINES => Ok(all),
        _ => Err(format!("it has more than {MAX_PIPELINES} pipelines; choose one of {names}")),
    }
}

/// Whether a second instance of a receiver gets the same records, and takes none from the first.
pub fn can_copy(root: &Node, id: &str) -> bool {
    let (kind, Some(settings)) = (component_type(id), root.at(&["receivers", id])) else { return false };
    let operators = settings.at(&["operators"]).map_or(&[][..], Node::items);
    (TAILING.contains(&kind.as_str()) || SCRAPING.contains(&kind.as_str()))
        && ["delete_after_read", "header", "target_allocator", "api_server"]
            .iter()
            .all(|key| settings.get(key).is_none_or(|value| value.text() == Some("false")))
        && operators.iter().all(|it| it.at(&["type"]).and_then(Node::text) != Some("file_output"))
}

/// What a restart of this configuration can lose, even if its queues are empty.
pub fn restart_losses(root: &Node) -> Vec<String> {
    let used = |list| pipelines(root).unwrap_or_default().iter().flat_map(move |it| listed(it, list));
    let loss = |id: &str| {
        let (kind, has) = (component_type(id), |path: &[&str]| root.at(path).is_some());
        let has_protocol = |name: &str| has(&["receivers", id, "protocols", name]);
        if TAILING.contains(&kind.as_str()) && !has(&["receivers", id, "storage"]) {
            Some(format!("{id} has no storage, so it skips or repeats lines when it restarts"))
        } else if UNACKNOWLEDGED.contains(&kind.as_str())
            || has_protocol("thrift_compact")
            || has_protocol("thrift_binary")
        {
            Some(format!("{id} misses what is sent while it restarts"))
        } else {
            STATEFUL.contains(&kind.as_str()).then(|| format!("{id} loses its state when it restarts"))
        }
    };
    BTreeSet::from_iter(used("receivers").chain(used("processors")).filter_map(loss)).into_iter().collect()
}

/// Where a pipeline to the sink runs.
#[derive(Clone, Copy)]
pub(crate) enum Placement<'a> {
    /// In a second Collector.
    Copy,
    /// In the agent's own Collector, behind this filter if it closes by itself.
    Tap { filter: Option<&'a str> },
}

impl Placement<'_> {
    /// The settings of an exporter that batches by itself, so that no build needs a processor for that.
    ///
    /// A full queue would fail the sender's request. A tap therefore sends many batches at once and gives each up
    /// early, which empties its queue even if the sink does not answer. A copy keeps the order, which twins need.
    fn exporter(self, sink: &Sink, stream: &Stream) -> Arc<Node> {
        let (consumers, timeout, flush_timeout) = match self {
            Self::Copy => (1, "5s", "100ms"),
            Self::Tap { filter: None } => (TAP_CONSUMERS, "2s", "100ms"),
            // It stays when it has closed, and its timer goes on waking the Collector.
            Self::Tap { filter: Some(_) } => (TAP_CONSUMERS, "2s", "500ms"),
        };
        let batch = map([
            ("flush_timeout", plain(flush_timeout)),
            ("sizer", plain("items")),
            ("min_size", plain(BATCH_RECORDS)),
            ("max_size", plain(BATCH_RECORDS)),
        ]);
        let queue = map([
            ("enabled", plain(true)),
            ("num_consumers", plain(consumers)),
            ("sizer", plain("items")),
            ("queue_size", plain(QUEUE_RECORDS)),
            ("batch", batch),
        ]);
        let settings = set(Some(&sink.exporter(stream)), &["timeout"], plain(timeout));
        set(Some(&settings), &["sending_queue"], queue)
    }
}

/// Adds a pipeline to the sink for each stream.
pub(crate) fn with_pipelines(
    mut root: Arc<Node>,
    streams: &BTreeSet<Stream>,
    sink: &Sink,
    placement: Placement<'_>,
) -> Arc<Node> {
    for (index, stream) in streams.iter().enumerate() {
        let exporter = format!("{}/{TAP}-{index}", sink.exporter_type);
        root = set(Some(&root), &["exporters", &exporter], placement.exporter(sink, stream));
        let lists = [("receivers", &stream.component), ("exporters", &exporter)];
        let name = format!("{}/{TAP}-{index}", stream.signal.as_str());
        let mut pipeline = map(lists.map(|(key, id)| (key, list([literal(id)]))));
        if let Placement::Tap { filter: Some(filter) } = placement {
            pipeline = set(Some(&pipeline), &["processors"], list([literal(filter)]));
        }
        root = set(Some(&root), &["service", "pipelines", &name], pipeline);
    }
    root
}

/// A configuration with a tap behind each of its receivers.
pub fn with_tap(root: Arc<Node>, sink: &Sink) -> Arc<Node> {
    let streams = pipelines(&root).unwrap_or_default().iter().flat_map(|it| inputs(&root, it)).collect();
    with_pipelines(root, &streams, sink, Placement::Tap { filter: None })
}

/// The start of a second process's configuration: it opens no port for its own metrics.
pub(crate) fn without_telemetry() -> Arc<Node> {
    set(None, &["service", "telemetry", "metrics", "level"], plain("none"))
}

/// The configuration of a second process with copies of these receivers. They read only what is new, and store nothing.
pub fn copies(root: &Node, streams: &BTreeSet<Stream>, sink: &Sink) -> Arc<Node> {
    let mut copy = without_telemetry();
    for Stream { component: id, .. } in streams {
        let Some(settings) = root.get("receivers").and_then(|all| all.get(id)) else { continue };
        let mut settings = remove(settings, &["storage"]);
        if TAILING.contains(&component_type(id).as_str()) {
            settings = set(Some(&settings), &["start_at"], plain("end"));
        }
        copy = set(Some(&copy), &["receivers", id], settings);
    }
    with_pipelines(copy, streams, sink, Placement::Copy)
}
