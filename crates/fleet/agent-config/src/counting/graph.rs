//! The components and pipelines that counting adds to a configuration.

use std::sync::Arc;

use model::document::tree::Node;

use super::Destination;
use crate::records::Signal;
use crate::sampling::TAP;
use crate::yaml::{list, literal, map, plain, set};

/// The ID of an added component or pipeline.
pub(super) fn id(kind: &str, name: &str) -> String {
    format!("{kind}/{TAP}-{name}")
}

/// A configuration that is being added to.
pub(super) struct Graph<'d> {
    pub(super) root: Arc<Node>,
    pub(super) destination: &'d Destination,
}

impl Graph<'_> {
    /// Returns the component's ID.
    pub(super) fn define(&mut self, section: &str, kind: &str, name: &str, settings: Arc<Node>) -> String {
        let id = id(kind, name);
        self.root = set(Some(&self.root), &[section, &id], settings);
        id
    }

    /// Adds a component to a list of a pipeline, unless it is there. Both are created if needed.
    pub(super) fn append(&mut self, pipeline: &str, section: &str, id: &str) {
        let path = ["service", "pipelines", pipeline, section];
        let items = self.root.at(&path).map_or(&[][..], Node::items);
        if items.iter().all(|item| item.text() != Some(id)) {
            let longer = list(items.iter().cloned().chain([literal(id)]));
            self.root = set(Some(&self.root), &path, longer);
        }
    }

    /// Leads a receiver to these exporters. Returns the pipeline's ID.
    pub(super) fn connect(
        &mut self,
        signal: Signal,
        name: &str,
        receiver: &str,
        exporters: &[&str],
    ) -> String {
        let pipeline = id(signal.as_str(), name);
        self.append(&pipeline, "receivers", receiver);
        for exporter in exporters {
            self.append(&pipeline, "exporters", exporter);
        }
        pipeline
    }

    pub(super) fn nop(&mut self) -> String {
        self.define("exporters", "nop", "discard", map([]))
    }

    /// Leads a connector to a pipeline that discards everything. All connectors of a signal share these.
    pub(super) fn discard(&mut self, signal: Signal, number: usize, connector: &str) -> String {
        let nop = self.nop();
        self.connect(signal, &format!("discard-{number}"), connector, &[&nop])
    }

    /// A connector to these exporters that never fails. After an error it discards everything for `pause`, which also
    /// bounds what the Collector logs.
    pub(super) fn guard(&mut self, signal: Signal, name: &str, pause: &str, exporters: &[&str]) -> String {
        let failover = id("failover", name);
        let levels = [
            self.connect(signal, &format!("guarded-{name}"), &failover, exporters),
            self.discard(signal, 1, &failover),
        ];
        let settings = map([
            ("priority_levels", list(levels.map(|pipeline| list([literal(&pipeline)])))),
            ("retry_interval", plain(pause)),
            ("sending_queue", map([("enabled", plain(false))])),
        ]);
        self.define("connectors", "failover", name, settings)
    }

    /// An exporter to the supervisor, with a queue of these bytes and no retries.
    pub(super) fn exporter(
        &mut self,
        (signal, name): (Signal, &str),
        (header, value): (&str, &str),
        queue_bytes: usize,
        batch: Arc<Node>,
    ) -> String {
        let destination = self.destination;
        let headers = [("authorization", plain(&destination.authorization)), (header, literal(value))];
        let queue = [
            ("enabled", plain(true)),
            ("num_consumers", plain(2)),
            ("sizer", plain("bytes")),
            ("queue_size", plain(queue_bytes)),
            ("batch", batch),
        ];
        // A full queue is an error. Without a guard it would reach the sender, so timeouts must empty the queue.
        let timeout = if destination.can_guard() { "0s" } else { "30s" };
        let endpoint = format!("{}_endpoint", signal.as_str());
        let settings = map([
            (endpoint.as_str(), literal(&destination.url)),
            ("headers", map(headers)),
            ("compression", plain("none")),
            ("timeout", plain(timeout)),
            ("retry_on_failure", map([("enabled", plain(false))])),
            ("sending_queue", map(queue)),
        ]);
        self.define("exporters", destination.exporter_type, name, settings)
    }
}
