//! Reads Collector YAML into the behaviour that the model gives it.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::document::tree::Node;
use opamp_proto::wire::AgentConfigMap;

/// Receivers cannot listen on it.
pub const TAKEN_PORT: &str = "8080";
/// An exporter's requests to it are retried in vain.
pub const DEAD_ENDPOINT: &str = "nowhere.example.test:4317";
/// Starts every `api-key` header that the backend accepts.
pub const VALID_KEY: &str = "Valid";

/// Why a Collector does not run a configuration properly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// A pipeline is incomplete, or uses a component that is not defined.
    Undefined,
    /// A `batch` processor's timeout is negative.
    Invalid,
    /// It passes validation and does not start.
    PortTaken,
    /// A `memory_limiter` allows 1 MiB, so it soon becomes unhealthy.
    OutOfMemory,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pipeline {
    /// The seconds between two requests, by receiver.
    pub receivers: BTreeMap<String, u64>,
    /// Whether a `filter` processor drops everything.
    pub is_filtered: bool,
    pub exporters: BTreeMap<String, Destination>,
}

/// Where an exporter sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    pub endpoint: String,
    pub key: String,
}

impl Destination {
    /// Whether it accepts data while the backend is up.
    pub fn works(&self) -> bool {
        self.endpoint != DEAD_ENDPOINT && self.key.starts_with(VALID_KEY)
    }
}

/// A configuration. The default one has nothing to run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Config {
    pub files: AgentConfigMap,
    /// The value that each `attributes/NAME` processor inserts, by name. It identifies the revisions that were merged.
    pub releases: BTreeMap<String, String>,
    pub pipelines: BTreeMap<String, Pipeline>,
    pub flaw: Option<Flaw>,
}

impl Config {
    pub fn read(files: AgentConfigMap) -> Self {
        let roots =
            files.config_map.values().filter_map(|file| agent_config::yaml::parse(&file.body).unwrap());
        let Some(root) = agent_config::document::merge(roots) else {
            return Self { files, ..Self::default() };
        };
        let section = |path: &[&str]| root.at(path).map_or(&[][..], Node::entries).iter();
        let releases = section(&["processors"]).filter_map(|entry| {
            let value = entry.value.get("actions")?.items().first()?.get("value")?.text()?;
            Some((entry.key.strip_prefix("attributes/")?.to_owned(), value.to_owned()))
        });
        let pipelines: Option<BTreeMap<_, _>> = section(&["service", "pipelines"])
            .map(|entry| Some((entry.key.clone(), read_pipeline(&root, &entry.value)?)))
            .collect();
        let has =
            |area, path: &[&str], value| section(&[area]).any(|it| text(&it.value, path).ends_with(value));
        let flaws = [
            (pipelines.is_none(), Flaw::Undefined),
            (has("processors", &["timeout"], "-1s"), Flaw::Invalid),
            (has("receivers", &["protocols", "grpc", "endpoint"], TAKEN_PORT), Flaw::PortTaken),
            (section(&["processors"]).any(|it| text(&it.value, &["limit_mib"]) == "1"), Flaw::OutOfMemory),
        ];
        let flaw = flaws.into_iter().find_map(|(is_present, flaw)| is_present.then_some(flaw));
        Self { releases: releases.collect(), pipelines: pipelines.unwrap_or_default(), flaw, files }
    }

    /// The result of the Collector's `validate` command.
    pub const fn validate(&self) -> Result<(), &'static str> {
        match self.flaw {
            Some(Flaw::Undefined) => Err("a pipeline references a component which is not configured"),
            Some(Flaw::Invalid) => Err("timeout must be greater or equal to 0"),
            _ => Ok(()),
        }
    }

    /// Why a Collector exits at once.
    pub fn startup_error(&self) -> Option<&'static str> {
        let bind_error = (self.flaw == Some(Flaw::PortTaken)).then_some("bind: address already in use");
        self.validate().err().or(bind_error)
    }

    /// Whether it stays healthy and delivers everything while the backend is up.
    pub fn is_sound(&self) -> bool {
        let delivers = |it: &Pipeline| !it.is_filtered && it.exporters.values().all(Destination::works);
        self.flaw.is_none() && !self.pipelines.is_empty() && self.pipelines.values().all(delivers)
    }

    pub fn destination(&self, exporter: &str) -> Option<&Destination> {
        self.pipelines.values().find_map(|pipeline| pipeline.exporters.get(exporter))
    }
}

fn text<'a>(node: &'a Node, path: &[&str]) -> &'a str {
    node.at(path).and_then(Node::text).unwrap_or_default()
}

fn read_pipeline(root: &Arc<Node>, pipeline: &Node) -> Option<Pipeline> {
    let components = |area: &str| -> Option<Vec<(String, &Node)>> {
        let ids = pipeline.get(area).map_or(&[][..], |list| list.items()).iter();
        ids.map(|id| Some((id.text()?.to_owned(), root.at(&[area, id.text()?])?))).collect()
    };
    let interval = |node| text(node, &["collection_interval"]).trim_end_matches('s').parse().unwrap_or(1);
    let destination = |node| Destination {
        endpoint: text(node, &["endpoint"]).to_owned(),
        key: text(node, &["headers", "api-key"]).to_owned(),
    };
    let pipeline = Pipeline {
        receivers: components("receivers")?.into_iter().map(|(id, node)| (id, interval(node))).collect(),
        is_filtered: components("processors")?.iter().any(|(id, _)| id.starts_with("filter")),
        exporters: components("exporters")?.into_iter().map(|(id, node)| (id, destination(node))).collect(),
    };
    (!pipeline.receivers.is_empty() && !pipeline.exporters.is_empty()).then_some(pipeline)
}
