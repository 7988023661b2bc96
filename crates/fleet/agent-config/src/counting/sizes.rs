//! Measures the size of records all the time. A `round_robin` connector sends one request in [`PERIOD`] to the
//! supervisor, after the processors of each pipeline and before them. It only reads, so the others cost nothing.
//!
//! A second pipeline beside a receiver's own would make the Collector copy every request for the processors. The
//! receiver is therefore *diverted*: its requests pass through the `round_robin`, and a `forward` takes its place.

use std::collections::BTreeMap;
use std::sync::Arc;

use fleet_model::usage::meter::Sampled;
use fleet_model::usage::{Kind, Source};
use model::document::tree::Node;
use serde::{Deserialize, Serialize};

use super::graph::{Graph, id};
use super::names;
use crate::collector::pipelines;
use crate::records::otlp::KeyValue;
use crate::records::{Signal, Telemetry};
use crate::sampling::{TAP, component_type, listed, signal_of};
use crate::yaml::{list, literal, map, plain, set};

/// Marks a sampled request, and holds the [`Point`] at which it was taken.
pub const SIZES_HEADER: &str = "x-muster-sizes";
/// A prime, so that it rarely keeps step with senders that take turns.
pub(super) const PERIOD: usize = 13;
/// Each diverted receiver takes [`PERIOD`] pipelines.
const MAX_INPUTS: usize = 16;
const QUEUE_BYTES: usize = 8 << 20;
const INPUT: &str = "input-";

/// Where requests are sampled.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Point {
    /// What the records without a name belong to; at a receiver, all records.
    pub(super) unnamed: Source,
    /// The attributes by which the pipeline's records are counted.
    pub(super) keys: Vec<String>,
}

impl Graph<'_> {
    /// A connector that sends all that it gets to the supervisor, and never fails.
    fn sampler(&mut self, name: &str, point: &Point) -> String {
        let (signal, header) =
            (point.unnamed.signal, hex::encode(serde_json::to_vec(point).unwrap_or_default()));
        // An exporter that batches changes data, and so would every connector before it.
        let unbatched = map([("enabled", plain(false))]);
        let exporter = self.exporter((signal, name), (SIZES_HEADER, &header), QUEUE_BYTES, unbatched);
        self.guard(signal, name, "5m", &[&exporter])
    }

    /// Samples what a pipeline exports.
    pub(super) fn sample_output(&mut self, pipeline: &str, index: usize, point: &Point, round_robin: &str) {
        let (signal, name) = (point.unnamed.signal, format!("output-{index}"));
        let (splitter, sampler) =
            (self.define("connectors", round_robin, &name, map([])), self.sampler(&name, point));
        self.append(pipeline, "exporters", &splitter);
        self.connect(signal, &name, &splitter, &[&sampler]);
        for number in 1..PERIOD {
            self.discard(signal, number, &splitter);
        }
    }

    /// Samples what the receivers of the original's pipelines take in.
    pub(super) fn sample_inputs(&mut self, original: &Node, round_robin: &str) {
        let mut inputs = BTreeMap::<(Signal, &str), Vec<&str>>::new();
        for pipeline in pipelines(original).unwrap_or_default().iter().filter(|it| !it.key.contains(TAP)) {
            let is_list = pipeline.value.get("receivers").is_some_and(|it| !it.items().is_empty());
            let Some(signal) = signal_of(&pipeline.key).filter(|_| is_list) else { continue };
            let is_input =
                |id: &&str| original.at(&["receivers", *id]).is_some() && component_type(id) != "nop";
            for receiver in listed(pipeline, "receivers").filter(is_input) {
                inputs.entry((signal, receiver)).or_default().push(&pipeline.key);
            }
        }
        for (index, ((signal, receiver), users)) in inputs.into_iter().take(MAX_INPUTS).enumerate() {
            let name = format!("{INPUT}{index}");
            let point = Point { unnamed: Source::new(signal, Kind::Input, receiver), keys: Vec::new() };
            let splitter = self.define("connectors", round_robin, &name, map([]));
            let forward = self.define("connectors", "forward", &name, map([]));
            let (sampler, nop) = (self.sampler(&name, &point), self.nop());
            self.connect(signal, &name, receiver, &[&splitter]);
            // A second reader marks the request as read-only, so a receiver that retries it cannot have it changed
            // while it waits in the sampler's queue.
            self.connect(signal, &format!("pass-{index}-0"), &splitter, &[&forward, &sampler, &nop]);
            for number in 1..PERIOD {
                self.connect(signal, &format!("pass-{index}-{number}"), &splitter, &[&forward]);
            }
            for pipeline in users {
                self.root =
                    replace_receivers(&self.root, pipeline, |id| (id == receiver).then(|| literal(&forward)));
            }
        }
    }
}

fn replace_receivers(
    root: &Node,
    pipeline: &str,
    replacement: impl Fn(&str) -> Option<Arc<Node>>,
) -> Arc<Node> {
    let path = ["service", "pipelines", pipeline, "receivers"];
    let replace =
        |item: &Arc<Node>| item.text().and_then(|id| replacement(id.trim())).unwrap_or(item.clone());
    set(Some(root), &path, list(root.at(&path).map_or(&[][..], Node::items).iter().map(replace)))
}

/// What the ID of a diverted receiver's pipeline shares with that of the connector in its place. Both may have a
/// prefix, as in a Collector's health.
pub fn diversion(id: &str) -> Option<&str> {
    let name = id.split_once('/')?.1.strip_prefix(TAP)?.strip_prefix('-')?;
    name.starts_with(INPUT).then_some(name)
}

/// Puts the diverted receivers back into their pipelines.
pub fn with_own_receivers(original: &Arc<Node>) -> Arc<Node> {
    let mut root = original.clone();
    for pipeline in pipelines(original).unwrap_or_default().iter().filter(|it| !it.key.contains(TAP)) {
        let Some(signal) = signal_of(&pipeline.key) else { continue };
        let receiver = |forward: &str| {
            let input = id(signal.as_str(), diversion(forward)?);
            original.at(&["service", "pipelines", &input, "receivers"])?.items().first().cloned()
        };
        if listed(pipeline, "receivers").any(|id| diversion(id).is_some()) {
            root = replace_receivers(&root, &pipeline.key, receiver);
        }
    }
    root
}

/// What a sampled request holds of each source. `None` if its header or its body is invalid.
pub fn measure(header: &[u8], export: &[u8]) -> Option<BTreeMap<Source, Sampled>> {
    let point: Point = serde_json::from_slice(&hex::decode(header).ok()?).ok()?;
    let all = Telemetry::from_export(point.unnamed.signal, export).ok()?;
    // The export may have fields that these types lack.
    let scale = export.len() as f64 / all.size().max(1) as f64;
    let empty = Telemetry::default;
    let logs = all.resource_logs.into_iter().map(|it| Telemetry { resource_logs: vec![it], ..empty() });
    let points =
        all.resource_metrics.into_iter().map(|it| Telemetry { resource_metrics: vec![it], ..empty() });
    let spans = all.resource_spans.into_iter().map(|it| Telemetry { resource_spans: vec![it], ..empty() });
    let mut sources = BTreeMap::<Source, Sampled>::new();
    for of_resource in logs.chain(points).chain(spans) {
        for (source, sampled) in measure_resource(&point, &of_resource) {
            let total = sources.entry(source).or_default();
            total.records += sampled.records;
            total.bytes += sampled.bytes * scale;
        }
    }
    Some(sources)
}

/// Names the records of one resource as the counts do, and shares the resource's own bytes among them.
fn measure_resource(point: &Point, telemetry: &Telemetry) -> Vec<(Source, Sampled)> {
    let mut groups = BTreeMap::<Vec<Option<&str>>, (Source, Sampled)>::new();
    let (mut records, mut own_bytes) = (0.0, 0.0);
    for entry in telemetry.entries() {
        let attributes = entry.item.attributes();
        let source = || {
            let resource = entry.resource.map_or(&[][..], |resource| &resource.attributes);
            let counted: Vec<KeyValue> =
                attributes.iter().filter(|it| point.keys.contains(&it.key)).cloned().collect();
            let named = names::source(point.unnamed.signal, resource, &counted);
            named.filter(|_| point.unnamed.kind != Kind::Input).unwrap_or_else(|| point.unnamed.clone())
        };
        let values = point.keys.iter().map(|key| names::text(attributes, key)).collect();
        let (_, sampled) = groups.entry(values).or_insert_with(|| (source(), Sampled::default()));
        // A resource that is counted as one needs no sizes of single records.
        let bytes = if point.keys.is_empty() { 0.0 } else { entry.item.size() as f64 };
        sampled.records += 1.0;
        sampled.bytes += bytes;
        records += 1.0;
        own_bytes += bytes;
    }
    let shared: f64 = (telemetry.size() as f64 - own_bytes) / records;
    let with_share =
        |(source, Sampled { records, bytes })| (source, Sampled { records, bytes: bytes + records * shared });
    groups.into_values().map(with_share).collect()
}
