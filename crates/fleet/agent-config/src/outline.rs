//! The structure of a Collector configuration: its pipelines, its layers, and what it defines and refers to. It holds no
//! settings, so it is small and can be stored for what each agent runs. [`crate::effects`] compares two of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::document::tree::Node;
use model::document::yaml::Budget;
use opamp_proto::hash::sha256;
use opamp_proto::wire::AgentConfigMap;
use serde::{Deserialize, Serialize};

use crate::collector::{self, Area, has_sections};
use crate::{ConfigFiles, document, drift, layers, yaml};

/// Longer names are truncated.
const MAX_NAME_LEN: usize = 128;
/// Exporter settings that do not change where data goes.
const TUNING: [&str; 4] = ["sending_queue", "retry_on_failure", "timeout", "compression"];
const AUTHENTICATOR: [&str; 2] = ["auth", "authenticator"];
const STORAGE: [&str; 2] = ["sending_queue", "storage"];
const BATCH: [&str; 2] = ["sending_queue", "batch"];

/// Stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outline {
    /// Identifies the other fields; 0 if they are empty.
    digest: u64,
    pub(crate) layers: BTreeSet<String>,
    pub(crate) pipelines: BTreeMap<String, Pipeline>,
    queues: BTreeMap<String, Queue>,
    pub(crate) provided: BTreeSet<Requirement>,
    /// What it refers to and does not provide. An agent's local files may.
    pub(crate) missing: BTreeSet<Requirement>,
    has_variable_ids: bool,
}

/// A digest of each component's type and settings, by ID; `None` if the configuration does not define it.
pub(crate) type Components = BTreeMap<String, Option<u64>>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pipeline {
    pub(crate) receivers: Components,
    pub(crate) exporters: Components,
}

/// How an exporter queues data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Queue {
    /// It may batch by default, which only its metrics show.
    #[default]
    Memory,
    /// In memory, and kept back until a batch is full.
    Batching,
    Persistent,
}

/// Something without which a Collector does not start.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Requirement {
    /// The definition of a component, by its kind and ID.
    Component(String, String),
    /// An entry in `service.extensions`.
    Enabled(String),
    /// A pipeline's `receivers` or `exporters`, by the pipeline and the list.
    List(String, String),
    /// A pipeline that has a connector in this list, by the connector and the list.
    ConnectorEnd(String, String),
}

/// Makes a name safe for one line of a plan.
pub(crate) fn name(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/_-.".contains(c);
    text.trim().chars().take(MAX_NAME_LEN).map(|c| if is_plain(c) { c } else { '?' }).collect()
}

fn digest(text: &str) -> u64 {
    let hash = sha256(text.as_bytes());
    u64::from_be_bytes(std::array::from_fn(|index| hash[index]))
}

fn definition<'a>(root: &'a Node, area: Area, id: &str) -> Option<&'a Arc<Node>> {
    root.get(area.section()?)?.get(id)
}

/// Digests a component's type and the settings that determine where its data comes from or goes.
fn settings_digest(root: &Node, id: &str, settings: &Arc<Node>) -> u64 {
    let authenticator = settings.at(&AUTHENTICATOR).and_then(Node::text);
    let authenticator = authenticator.and_then(|id| definition(root, Area::Extension, id));
    let settings = TUNING.iter().fold(settings.clone(), |settings, key| yaml::remove(&settings, &[key]));
    let printed = [&settings].into_iter().chain(authenticator).filter(|node| !node.is_null_or_empty());
    let printed: String = printed.filter_map(|node| yaml::print(node).ok()).collect();
    digest(&format!("{}\n{printed}", id.split('/').next().unwrap_or_default()))
}

impl Outline {
    /// The outline of files that were composed from these layers.
    pub fn of(files: &ConfigFiles, layers: impl IntoIterator<Item = String>) -> Self {
        Self::of_roots(files.in_merge_order().filter_map(|file| layers::parse(file, 0)), layers)
    }

    /// The outline of an offer, or of the effective configuration that an agent reports.
    pub fn of_wire(config: &AgentConfigMap) -> Self {
        let mut budget = Budget::default();
        let files = config.config_map.iter();
        Self::of_roots(files.filter_map(|(name, file)| drift::read_effective(name, file, &mut budget)?), [])
    }

    fn of_roots(roots: impl Iterator<Item = Arc<Node>>, layers: impl IntoIterator<Item = String>) -> Self {
        let mut outline = Self { layers: layers.into_iter().collect(), ..Self::default() };
        if let Some(root) = document::merge(roots.filter(|root| has_sections(root))) {
            let outline = &mut outline;
            Reader { root: &root, outline, digests: BTreeMap::new() }.read();
        }
        outline.missing.retain(|requirement| !outline.provided.contains(requirement));
        outline.with_digest()
    }

    fn with_digest(mut self) -> Self {
        self.digest = 0;
        if self != Self::default() {
            self.digest = digest(&format!("{self:?}"));
        }
        self
    }

    /// This outline with the pipelines of an agent's `effective` configuration, if that has any. It takes no
    /// definitions from there, because those of local files would then count as this server's.
    pub fn with_pipelines_of(&self, effective: Self) -> Option<Self> {
        let pipelines = Some(effective.pipelines).filter(|all| !all.is_empty())?;
        Some(Self { pipelines, ..self.clone() }.with_digest())
    }

    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether it has no Collector sections and no layers.
    pub const fn is_empty(&self) -> bool {
        self.digest == 0
    }

    pub fn layers(&self) -> impl Iterator<Item = &String> {
        self.layers.iter()
    }

    pub fn has_pipelines(&self) -> bool {
        !self.pipelines.is_empty()
    }

    /// Whether it configures a Collector, perhaps as an overlay.
    pub fn is_collector(&self) -> bool {
        !self.provided.is_empty()
    }

    /// How many of its references it cannot resolve by itself.
    pub fn unresolved(&self) -> usize {
        self.missing.len()
    }

    /// Whether a variable names a pipeline's component, so that the outline differs between agents.
    pub const fn has_variable_ids(&self) -> bool {
        self.has_variable_ids
    }

    /// `None` if it does not define the exporter.
    pub fn queue(&self, exporter: &str) -> Option<Queue> {
        self.queues.get(&name(exporter)).copied()
    }

    /// Whether `next` no longer sends where this exporter does, so that its queue could never drain.
    pub fn is_redirected_by(&self, next: &Self, exporter: &str) -> bool {
        let id = name(exporter);
        let before = self.pipelines.values().find_map(|pipeline| *pipeline.exporters.get(&id)?);
        let mut after = next.pipelines.values().flat_map(|pipeline| pipeline.exporters.values());
        before.is_some() && !after.any(|digest| *digest == before)
    }
}

struct Reader<'a> {
    root: &'a Node,
    outline: &'a mut Outline,
    /// By section and ID.
    digests: BTreeMap<(&'static str, &'a str), u64>,
}

impl<'a> Reader<'a> {
    fn read(mut self) {
        let root = self.root;
        for area in Area::COMPONENTS {
            for entry in collector::components(root, area) {
                self.define(area, entry.key.trim(), &entry.value);
            }
        }
        for (id, _) in collector::ids(root.get("service").and_then(|service| service.get("extensions"))) {
            self.outline.provided.insert(Requirement::Enabled(name(id)));
            self.require(Area::Extension, id);
        }
        for entry in collector::pipelines(root).unwrap_or_default() {
            let pipeline = name(&entry.key);
            let receivers = self.list(&pipeline, &entry.value, Area::Receiver);
            self.list(&pipeline, &entry.value, Area::Processor);
            let exporters = self.list(&pipeline, &entry.value, Area::Exporter);
            self.outline.pipelines.insert(pipeline, Pipeline { receivers, exporters });
        }
    }

    fn define(&mut self, area: Area, id: &'a str, settings: &Arc<Node>) {
        self.outline.provided.insert(Requirement::Component(area.to_string(), name(id)));
        if matches!(area, Area::Receiver | Area::Exporter | Area::Connector) {
            self.digests.insert((area.as_str(), id), settings_digest(self.root, id, settings));
        }
        if area == Area::Exporter {
            let is_set = |path: &[&str]| settings.at(path).is_some_and(|node| !node.is_null_or_empty());
            let is_off =
                settings.at(&BATCH).and_then(|batch| batch.at(&["enabled"])?.text()) == Some("false");
            let queue = match (is_set(&STORAGE), is_set(&BATCH) && !is_off) {
                (true, _) => Queue::Persistent,
                (false, true) => Queue::Batching,
                (false, false) => Queue::Memory,
            };
            self.outline.queues.insert(name(id), queue);
        }
    }

    fn require(&mut self, area: Area, id: &str) {
        // A section such as `${file:exporters.yaml}` may define anything.
        let section = area.section().and_then(|section| self.root.get(section)?.text());
        if !section.is_some_and(collector::is_template) {
            self.outline.missing.insert(Requirement::Component(area.to_string(), name(id)));
        }
    }

    /// Reads one list of a pipeline.
    fn list(&mut self, pipeline: &str, node: &'a Node, area: Area) -> Components {
        let section = area.section().unwrap_or_default();
        let (list, requirement) = (node.get(section), Requirement::List(pipeline.to_owned(), section.into()));
        let is_opaque = node.text().is_some_and(collector::is_template);
        if is_opaque || list.is_some_and(|list| !list.is_null_or_empty()) {
            self.outline.provided.insert(requirement);
        } else if area != Area::Processor {
            self.outline.missing.insert(requirement);
        }
        let mut texts = list.into_iter().flat_map(|list| list.items().iter().chain([list]));
        self.outline.has_variable_ids |= texts
            .any(|item| item.text().is_some_and(|text| text.contains("${var:") || text.contains("${attr:")));
        collector::ids(list).map(|(id, _)| (name(id), self.component(area, id))).collect()
    }

    /// Records what a pipeline's component requires, and returns its digest.
    fn component(&mut self, area: Area, id: &'a str) -> Option<u64> {
        let connector = self.digests.get(&(Area::Connector.as_str(), id)).copied();
        if connector.is_some() && area != Area::Processor {
            let end = |list: &str| Requirement::ConnectorEnd(name(id), list.to_owned());
            self.outline.provided.insert(end(area.section().unwrap_or_default()));
            self.outline.missing.extend([end("receivers"), end("exporters")]);
            // Stands in for the definition, in case another outline lacks the connector.
            self.outline.provided.insert(Requirement::Component(area.to_string(), name(id)));
            return connector;
        }
        self.require(area, id);
        let settings = definition(self.root, area, id);
        for path in [&AUTHENTICATOR[..], &STORAGE, &["storage"]] {
            let extension = settings.and_then(|it| it.at(path)).filter(|it| !it.is_null_or_empty());
            let extension = extension.and_then(Node::text).filter(|id| !collector::is_template(id));
            self.outline.missing.extend(extension.map(|id| Requirement::Enabled(name(id))));
        }
        self.digests.get(&(area.as_str(), id)).copied()
    }
}
