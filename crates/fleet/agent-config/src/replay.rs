//! Turns a Collector configuration into one that replays samples. Its pipelines, processors and connectors stay. Its
//! receivers and exporters become loopback OTLP endpoints, and it has no extension.

mod references;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::document::tree::{Entry, Node};

use crate::check::typos::misspelling;
use crate::collector::{Area, components, is_template, pipelines};
use crate::records::{Signal, Telemetry};
use crate::sampling::{Sink, Stream, component_type, inputs, listed, signal_of, without_telemetry};
use crate::yaml::{list, literal, map, plain, remove, set};

/// The processors and connectors that are known to need nothing but their input.
const SELF_CONTAINED: [&str; 28] = [
    "attributes",
    "batch",
    "count",
    "cumulativetodelta",
    "deltatocumulative",
    "deltatorate",
    "exceptions",
    "failover",
    "filter",
    "forward",
    "groupbyattrs",
    "groupbytrace",
    "logdedup",
    "metricsgeneration",
    "metricstarttime",
    "metricstransform",
    "otlpjson",
    "probabilisticsampler",
    "queuebatch",
    "redaction",
    "resource",
    "routing",
    "servicegraph",
    "signaltometrics",
    "span",
    "spanmetrics",
    "tailsampling",
    "transform",
];
/// Processors that read from the machine or its cluster, and write nothing. Filters often depend on what they add.
const LOOKUPS: [&str; 3] = ["geoip", "k8sattributes", "resourcedetection"];
/// Timers that must expire during a replay: the type, its setting and the shortened value. A connector flushes once,
/// after tail sampling has decided.
const TIMERS: [(&str, &str, &str); 4] = [
    ("groupbytrace", "wait_duration", "100ms"),
    ("servicegraph", "metrics_flush_interval", "2200ms"),
    ("spanmetrics", "metrics_flush_interval", "2200ms"),
    ("tailsampling", "decision_wait", "1s"),
];
const TIMERS_EXPIRED: Duration = Duration::from_millis(2500);
/// Other types whose result depends on what came before the sample.
const CUMULATIVE: [&str; 5] =
    ["cumulativetodelta", "deltatocumulative", "deltatorate", "logdedup", "metricstarttime"];
/// The receiver of the pipelines that get no input.
const IDLE: &str = "otlp/idle";

/// Records to replay. They enter every pipeline that lists the receiver. Without a receiver they enter the pipeline, and
/// without either, every pipeline of their signal.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Input {
    #[prost(string, tag = "1")]
    pub pipeline: String,
    #[prost(string, tag = "2")]
    pub receiver: String,
    #[prost(message, required, tag = "3")]
    pub telemetry: Telemetry,
}

/// The result of a replay.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Replayed {
    /// What each exporter would get. Every exporter that an input can reach has an entry.
    #[prost(btree_map = "string, message", tag = "1")]
    pub exporters: BTreeMap<String, Telemetry>,
    /// What the replay cannot show.
    #[prost(string, repeated, tag = "2")]
    pub limits: Vec<String>,
}

/// One OTLP request to the replaying process.
#[derive(Debug)]
pub struct Feed<'a> {
    pub signal: Signal,
    pub body: Vec<u8>,
    pub pipelines: Vec<&'a str>,
}

/// A replay of some inputs through one configuration.
pub struct Replay<'a> {
    root: &'a Node,
    /// The references that may be resolved, or `None` for every variable and file.
    allowed: Option<BTreeSet<String>>,
    runs_lookups: bool,
    pub feeds: Vec<Feed<'a>>,
    /// The pipelines that a feed can reach.
    reached: BTreeSet<&'a str>,
    /// The exporters, still empty, and the limits.
    pub result: Replayed,
    /// The references that are left as text, each with the reason.
    pub unresolved: BTreeSet<String>,
}

pub(crate) fn is_self_contained(id: &str) -> bool {
    SELF_CONTAINED.contains(&component_type(id).as_str())
}

pub(crate) fn is_lookup(id: &str) -> bool {
    LOOKUPS.contains(&component_type(id).as_str())
}

/// The receivers, exporters and extensions that a replay leaves out, each as a configuration by itself. Having no
/// pipeline, it lets a Collector check the keys and start nothing.
pub fn omitted_components(root: &Node) -> Vec<Arc<Node>> {
    let mut all = Vec::new();
    for section in ["receivers", "exporters", "extensions"] {
        for entry in root
            .at(&[section])
            .map_or(&[][..], Node::entries)
            .iter()
            .filter(|it| !it.value.is_null_or_empty())
        {
            let settings = references::disarm(&entry.value, &|_| false, &mut BTreeSet::new());
            all.push(set(None, &[section, &entry.key], settings));
        }
    }
    all
}

/// Describes a likely typo among the keys of an OTLP/HTTP exporter, which Collector 0.164 would silently ignore.
pub fn misspelt_exporter_key(root: &Node) -> Option<String> {
    let known = [
        "auth",
        "compression",
        "encoding",
        "endpoint",
        "headers",
        "logs_endpoint",
        "metrics_endpoint",
        "proxy_url",
        "retry_on_failure",
        "sending_queue",
        "timeout",
        "tls",
        "traces_endpoint",
    ];
    let exporters =
        components(root, Area::Exporter).iter().filter(|it| component_type(&it.key) == "otlphttp");
    exporters.flat_map(|it| it.value.entries().iter().map(move |setting| (&it.key, &setting.key))).find_map(
        |(id, key)| {
            Some(format!(
                "the exporter {id} has no setting {key:?}; did you mean {}?",
                misspelling(key, &known)?
            ))
        },
    )
}

/// The settings of a `queue_batch` processor that takes a whole sample at once, and passes it on without delay.
fn hastened_queue(mut settings: Arc<Node>) -> Arc<Node> {
    if settings.at(&["batch"]).is_none_or(Node::is_null_or_empty) {
        // Once it has settings, a batch inherits the queue's sizer, which may not be valid for it.
        settings = set(Some(&settings), &["batch", "sizer"], plain("items"));
    }
    settings = set(Some(&settings), &["batch", "flush_timeout"], plain("10ms"));
    settings = set(Some(&settings), &["queue_size"], plain(i32::MAX));
    set(Some(&settings), &["wait_for_result"], plain(false))
}

fn supported(root: &Node) -> impl Iterator<Item = (Signal, &Entry)> {
    pipelines(root).unwrap_or_default().iter().filter_map(|it| Some((signal_of(&it.key)?, it)))
}

impl<'a> Replay<'a> {
    /// `running` is the configuration of the agent that replays. Only the references that its own processors resolve
    /// are resolved, since its telemetry carries those values anyway. Without an agent, all are.
    pub fn new(root: &'a Node, running: Option<&Node>, inputs: &[Input]) -> Self {
        let allowed = running.map(|running| {
            let mut found = BTreeSet::new();
            let all = components(running, Area::Processor).iter().chain(components(running, Area::Connector));
            all.filter(|it| is_self_contained(&it.key))
                .for_each(|it| references::collect(&it.value, &mut found));
            found
        });
        let mut replay = Self {
            root,
            allowed,
            runs_lookups: false,
            feeds: Vec::new(),
            reached: BTreeSet::new(),
            result: Replayed::default(),
            unresolved: BTreeSet::new(),
        };
        for input in inputs {
            for signal in [Signal::Logs, Signal::Metrics, Signal::Traces] {
                let body = input.telemetry.to_export(signal);
                if !body.is_empty() {
                    let pipelines = replay.route(input, signal, running);
                    replay.feeds.push(Feed { signal, body, pipelines });
                }
            }
        }
        replay.feeds.retain(|feed| !feed.pipelines.is_empty());
        replay.follow_connectors();
        replay.describe();
        replay
    }

    /// Also runs the processors that look things up. That is only for a configuration that this machine runs anyway.
    pub fn run_lookups(&mut self) {
        self.runs_lookups = true;
        let Some(allowed) = &mut self.allowed else { return };
        for processor in components(self.root, Area::Processor).iter().filter(|entry| is_lookup(&entry.key)) {
            references::collect(&processor.value, allowed);
        }
    }

    fn limit(&mut self, text: String) {
        if !self.result.limits.contains(&text) {
            self.result.limits.push(text);
        }
    }

    /// The pipelines that an input enters.
    fn route(&mut self, input: &Input, signal: Signal, running: Option<&Node>) -> Vec<&'a str> {
        let (root, id) = (self.root, input.receiver.as_str());
        let entered = |accepts: &dyn Fn(&Entry, &str) -> bool| -> Vec<&'a str> {
            let has_receiver =
                |it: &Entry| inputs(root, it).iter().any(|stream| accepts(it, &stream.component));
            let found = supported(root).filter(|(own, it)| *own == signal && has_receiver(it));
            found.map(|(_, it)| it.key.as_str()).collect()
        };
        let before = |id: &str| running?.at(&["receivers", id]);
        let mut found = entered(&|pipeline, receiver| match id {
            "" => input.pipeline.is_empty() || pipeline.key == input.pipeline,
            _ => receiver == id,
        });
        let mut is_changed =
            before(id).zip(root.at(&["receivers", id])).is_some_and(|(old, new)| !old.is_equivalent(new));
        if found.is_empty() && !id.is_empty() {
            // A new receiver of the same type is taken for the old one, renamed.
            found = entered(&|_, new| before(new).is_none() && component_type(new) == component_type(id));
            is_changed = true;
        }
        match (found.is_empty(), id) {
            (true, "") => self.limit(format!("no pipeline receives the {} of the input", signal.as_str())),
            (true, _) => self.limit(format!("no pipeline receives {} from {id}", signal.as_str())),
            _ if is_changed => self.limit(format!("the change to the receiver {id} is not replayed")),
            _ => {}
        }
        found
    }

    fn is_connector(&self, id: &str) -> bool {
        self.root.at(&["connectors", id]).is_some() && is_self_contained(id)
    }

    fn is_undefined(&self, processor: &str) -> bool {
        let is_reference = self.root.at(&["processors"]).and_then(Node::text).is_some_and(is_template);
        !is_reference && self.root.at(&["processors", processor]).is_none()
    }

    fn follow_connectors(&mut self) {
        let mut next: Vec<&str> = self.feeds.iter().flat_map(|feed| feed.pipelines.clone()).collect();
        let mut followed = BTreeSet::new();
        while let Some(name) = next.pop() {
            self.reached.insert(name);
            let own = supported(self.root).filter(|(_, it)| it.key == name);
            for id in own.flat_map(|(_, it)| listed(it, "exporters")) {
                if self.is_connector(id) && followed.insert(id) {
                    let fed =
                        supported(self.root).filter(|(_, it)| listed(it, "receivers").any(|it| it == id));
                    next.extend(fed.map(|(_, it)| it.key.as_str()));
                }
            }
        }
    }

    /// Lists the exporters and the limits.
    fn describe(&mut self) {
        let root = self.root;
        for (_, pipeline) in supported(root) {
            if !self.reached.contains(pipeline.key.as_str()) {
                self.limit(format!("the pipeline {} is not replayed: no input reaches it", pipeline.key));
                continue;
            }
            for id in listed(pipeline, "processors") {
                // It changes no record, and would judge the memory of the wrong process.
                if component_type(id) != "memorylimiter" {
                    self.describe_component("processors", id);
                }
            }
            for id in listed(pipeline, "exporters") {
                if root.at(&["connectors", id]).is_some() {
                    self.describe_component("connectors", id);
                }
                if !self.is_connector(id) {
                    self.result.exporters.entry(id.to_owned()).or_default();
                }
            }
        }
    }

    fn describe_component(&mut self, section: &str, id: &str) {
        let (kind, mut replaced) = (component_type(id), BTreeSet::new());
        let Some(settings) = self.settings(section, id, &mut replaced) else {
            return self.limit(format!("{id} is left out: it may need the network or the host"));
        };
        if TIMERS.iter().any(|timer| timer.0 == kind) || CUMULATIVE.contains(&kind.as_str()) {
            self.limit(format!("{id} works over time, and the replay shows it only the sample, all at once"));
        }
        if crate::yaml::print(&settings).is_ok_and(|text| text.contains("${secret:")) {
            self.limit(format!("the secrets in {id} are not filled in"));
        }
        let cause =
            if self.allowed.is_some() { "no running processor uses it" } else { "that takes a server" };
        for reference in replaced.iter().filter(|it| !it.starts_with("${secret:")) {
            let limit = format!("{reference} in {id} is not resolved: {cause}");
            self.unresolved.insert(limit.clone());
            self.limit(limit);
        }
    }

    /// The settings with which a processor or connector is replayed, if it is.
    fn settings(&self, section: &str, id: &str, replaced: &mut BTreeSet<String>) -> Option<Arc<Node>> {
        let runs = is_self_contained(id) || (self.runs_lookups && is_lookup(id));
        let settings = self.root.at(&[section, id]).filter(|_| runs)?;
        let is_allowed = |reference: &str| match &self.allowed {
            Some(allowed) => allowed.contains(reference),
            None => reference.split_once(':').is_none_or(|(scheme, _)| ["env", "file"].contains(&scheme)),
        };
        let mut settings = references::disarm(settings, &is_allowed, replaced);
        // A replay has no storage. Its traces come all at once, and would overflow a buffer that suits their real rate.
        for key in ["storage", "tail_storage", "num_traces"] {
            settings = remove(&settings, &[key]);
        }
        if component_type(id) == "batch" {
            // A batch that waits for the shutdown would reach a connector after its last flush.
            settings = set(Some(&settings), &["timeout"], plain("10ms"));
        }
        if component_type(id) == "queuebatch" {
            settings = hastened_queue(settings);
        }
        if component_type(id) == "cumulativetodelta" && self.allowed.is_some() {
            // It drops the first point of each series, which is all that a sample has.
            settings = set(Some(&settings), &["initial_value"], plain("keep"));
        }
        if component_type(id) == "k8sattributes" {
            // Otherwise the input passes before it has listed the pods.
            settings = set(Some(&settings), &["wait_for_metadata"], plain(true));
        }
        for (_, key, value) in TIMERS.iter().filter(|timer| timer.0 == component_type(id)) {
            settings = set(Some(&settings), &[*key], plain(value));
        }
        Some(settings)
    }

    /// How long the process must run before it is stopped. Stopping flushes everything that has no timer.
    pub fn min_runtime(&self) -> Duration {
        let reached = supported(self.root).filter(|(_, it)| self.reached.contains(it.key.as_str()));
        let mut used = reached.flat_map(|(_, it)| listed(it, "processors").chain(listed(it, "exporters")));
        let has_timer = used.any(|id| TIMERS.iter().any(|timer| timer.0 == component_type(id)));
        if has_timer { TIMERS_EXPIRED } else { Duration::ZERO }
    }

    /// The configuration of the replaying process. `ports` has a loopback port for each feed, and one more.
    pub fn config(&self, ports: &[u16], sink: &Sink) -> Arc<Node> {
        let mut config = without_telemetry();
        let mut put = |path: &[&str], value: Arc<Node>| config = set(Some(&config), path, value);
        // The errors of processors are counted.
        put(&["service", "telemetry", "logs", "sampling", "enabled"], plain(false));
        let names = (0..self.feeds.len()).map(|index| format!("otlp/{index}")).chain([IDLE.to_owned()]);
        for (id, port) in names.zip(ports) {
            put(&["receivers", &id, "protocols", "http", "endpoint"], plain(format!("127.0.0.1:{port}")));
        }
        let mut streams = BTreeMap::new();
        for (signal, pipeline) in supported(self.root) {
            let name = pipeline.key.as_str();
            let feeds = self.feeds.iter().enumerate().filter(|(_, feed)| feed.pipelines.contains(&name));
            let mut receivers: Vec<_> = feeds.map(|(index, _)| format!("otlp/{index}")).collect();
            receivers
                .extend(listed(pipeline, "receivers").filter(|id| self.is_connector(id)).map(str::to_owned));
            if receivers.is_empty() {
                receivers.push(IDLE.to_owned());
            }
            let (mut processors, mut exporters) = (Vec::new(), Vec::new());
            for id in listed(pipeline, "processors").filter(|_| self.reached.contains(name)) {
                if let Some(settings) = self.settings("processors", id, &mut BTreeSet::new()) {
                    put(&["processors", id], settings);
                    processors.push(id.to_owned());
                } else if self.is_undefined(id) {
                    // The Collector refuses this, as it would in production.
                    processors.push(id.to_owned());
                }
            }
            for id in listed(pipeline, "exporters") {
                if let Some(settings) = self.settings("connectors", id, &mut BTreeSet::new()) {
                    put(&["connectors", id], settings);
                    exporters.push(id.to_owned());
                    continue;
                }
                let stream = Stream { signal, component: id.to_owned() };
                let (settings, next) = (sink.exporter(&stream), streams.len());
                let stand_in = format!("{}/{}", sink.exporter_type, streams.entry(stream).or_insert(next));
                put(&["exporters", &stand_in], settings);
                exporters.push(stand_in);
            }
            let lists = [("receivers", receivers), ("processors", processors), ("exporters", exporters)];
            let lists = lists.map(|(key, ids)| (key, list(ids.iter().map(|id| literal(id)))));
            put(&["service", "pipelines", name], map(lists));
        }
        config
    }
}
