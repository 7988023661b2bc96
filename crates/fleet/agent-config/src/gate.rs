//! What the text of a revision tells the telemetry gate.

use std::sync::Arc;
use std::time::Duration;

use model::document::tree::Node;
use serde::{Deserialize, Serialize};

use crate::sampling::component_type;
use crate::{ConfigFiles, document, yaml};

/// The longest buffering time or scrape interval that the gate waits for.
pub const MAX_HOLD: Duration = Duration::from_secs(480);

/// Where a Collector without readers serves its own metrics.
const DEFAULT_ENDPOINTS: [&str; 4] = ["localhost:8888", "127.0.0.1:8888", "0.0.0.0:8888", "[::1]:8888"];

/// A setting that makes components keep data back.
struct Buffer {
    section: &'static str,
    /// As [`component_type`] spells it; `None` for all.
    kind: Option<&'static str>,
    path: &'static [&'static str],
    /// The Collector's default, in whole seconds.
    default: u64,
}

const BUFFERS: [Buffer; 7] = [
    Buffer {
        section: "exporters",
        kind: None,
        path: &["sending_queue", "batch", "flush_timeout"],
        default: 0,
    },
    Buffer { section: "processors", kind: Some("batch"), path: &["timeout"], default: 0 },
    Buffer { section: "processors", kind: Some("queuebatch"), path: &["batch", "flush_timeout"], default: 0 },
    Buffer { section: "processors", kind: Some("groupbytrace"), path: &["wait_duration"], default: 1 },
    Buffer { section: "processors", kind: Some("interval"), path: &["interval"], default: 60 },
    Buffer { section: "processors", kind: Some("logdedup"), path: &["interval"], default: 10 },
    Buffer { section: "processors", kind: Some("tailsampling"), path: &["decision_wait"], default: 30 },
];

impl Buffer {
    fn longest(&self, root: &Node) -> Option<Duration> {
        let components = root.at(&[self.section])?.entries().iter();
        let components =
            components.filter(|one| self.kind.is_none_or(|kind| component_type(&one.key) == kind));
        let set = |settings: &Node| model::duration::parse(settings.at(self.path)?.text()?);
        components.map(|one| set(&one.value).unwrap_or(Duration::from_secs(self.default)).min(MAX_HOLD)).max()
    }
}

/// A revision's effects on the telemetry gate.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Effects {
    /// How long it may buffer data by design.
    pub hold: Duration,
    /// Its longest scrape interval.
    #[serde(default)]
    pub scrape: Duration,
    /// Under any supervisor but Muster's, its readers replace the one that reports to the server.
    pub has_readers: bool,
    pub disables_metrics: bool,
    /// Whether it scrapes the Collector's default metrics endpoint, which any reader replaces.
    #[serde(default)]
    pub scrapes_itself: bool,
    /// Whether it has any section of a Collector's configuration, unlike an SDK's.
    #[serde(default)]
    pub is_for_collectors: bool,
}

impl Effects {
    pub fn of(files: Option<&ConfigFiles>) -> Self {
        merged(files).map(|root| Self::of_merged(&root)).unwrap_or_default()
    }

    pub fn of_merged(root: &Node) -> Self {
        let metrics = |key| root.at(&["service", "telemetry", "metrics", key]);
        Self {
            is_for_collectors: crate::collector::has_sections(root),
            hold: BUFFERS.iter().filter_map(|buffer| buffer.longest(root)).sum(),
            scrape: root.at(&["receivers"]).and_then(longest_scrape).unwrap_or_default().min(MAX_HOLD),
            has_readers: metrics("readers").is_some(),
            scrapes_itself: root.at(&["receivers"]).is_some_and(has_default_endpoint),
            disables_metrics: metrics("level")
                .and_then(Node::text)
                .is_some_and(|it| it.eq_ignore_ascii_case("none")),
        }
    }
}

pub(crate) fn merged(files: Option<&ConfigFiles>) -> Option<Arc<Node>> {
    let files = files.into_iter().flat_map(ConfigFiles::in_merge_order);
    document::merge(files.filter_map(|file| yaml::parse(file.body.as_bytes()).ok()?))
}

/// Whether two revisions have the same exporters, and the same extensions, which authenticate them.
pub fn have_same_exporters(old: Option<&ConfigFiles>, new: Option<&ConfigFiles>) -> bool {
    let (Some(old), Some(new)) = (merged(old), merged(new)) else { return false };
    ["exporters", "extensions"].into_iter().all(|section| match (old.get(section), new.get(section)) {
        (Some(old), Some(new)) => old.is_equivalent(new),
        (old, new) => old.is_none() && new.is_none(),
    })
}

fn has_default_endpoint(node: &Node) -> bool {
    let mut children = node.entries().iter().map(|entry| &entry.value).chain(node.items());
    node.text().is_some_and(|text| DEFAULT_ENDPOINTS.contains(&text))
        || children.any(|child| has_default_endpoint(child))
}

/// The longest scrape interval that is set anywhere in a node. Prometheus sets it per job.
pub(crate) fn longest_scrape(node: &Node) -> Option<Duration> {
    let set =
        ["collection_interval", "scrape_interval"].map(|key| model::duration::parse(node.get(key)?.text()?));
    let children = node.entries().iter().map(|entry| &entry.value).chain(node.items());
    children.map(|child| longest_scrape(child)).chain(set).max().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_processor_without_its_setting_holds_data_for_the_collectors_default() {
        for (processors, seconds) in [
            ("batch: ", 0),
            ("queue_batch: ", 0),
            ("queue_batch/slow: {batch: {flush_timeout: 40s}}", 40),
            ("tail_sampling: {policies: []}", 30),
            ("tail_sampling/errors: {decision_wait: 10s}, batch: {timeout: 5s}", 15),
            ("interval: ", 60),
            ("log_dedup: ", 10),
            ("groupbytrace: ", 1),
        ] {
            let root = yaml::parse(format!("processors: {{{processors}}}").as_bytes()).unwrap().unwrap();
            assert_eq!(Effects::of_merged(&root).hold, Duration::from_secs(seconds), "{processors}");
        }
    }
}
