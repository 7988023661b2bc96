//! A Collector's pipelines as a graph, annotated with the changes between two configurations.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

pub use fleet_model::states::ChangeKind;
use model::document::tree::{Entry, Node, index};
use model::document::yaml::Budget;
use opamp_proto::wire::AgentConfigMap;

use crate::bridge::resource;
use crate::collector::{self, Area};
use crate::{ConfigFiles, document, drift};

/// Maximum number of pipelines in a graph, and of components in one pipeline list.
pub const MAX_ITEMS: usize = 200;
/// Longer names are truncated.
const MAX_NAME_LEN: usize = 256;

/// A component in a pipeline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Component {
    /// Such as `otlp/backend`.
    pub id: String,
    pub area: Area,
    /// How the revision changes it.
    pub change: Option<ChangeKind>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pipeline {
    /// Such as `traces/backend`.
    pub name: String,
    /// The Kubernetes resource that contains it, as `NAMESPACE/NAME`.
    pub resource: Option<String>,
    /// How the revision changes it.
    pub change: Option<ChangeKind>,
    /// Its receivers, processors and exporters.
    pub lists: [Vec<Component>; 3],
}

/// Returns the graph of a revision, annotated with its changes if `before` is given.
pub fn from_revision(files: &ConfigFiles, before: Option<&ConfigFiles>) -> Vec<Pipeline> {
    let resources = resource::from_revision(files);
    if !resources.is_empty() {
        return from_resources(
            &resources,
            before.map(resource::from_revision).as_ref().unwrap_or(&resources),
        );
    }
    let tree = |files: &ConfigFiles| {
        let mut budget = Budget::default();
        document::merge(files.in_merge_order().filter_map(|file| drift::read_offered(file, &mut budget)?))
    };
    let (new, old) = (tree(files), before.map(tree));
    let new = Side::of(new.as_deref());
    match &old {
        Some(old) => graph(&new, &Side::of(old.as_deref())),
        None => graph(&new, &new),
    }
}

/// The graph of an agent's effective configuration.
pub fn from_effective(config: &AgentConfigMap) -> Vec<Pipeline> {
    let resources = resource::from_effective(&config.config_map);
    if !resources.is_empty() {
        return from_resources(&resources, &resources);
    }
    let root = effective_root(config);
    let side = Side::of(root.as_deref());
    graph(&side, &side)
}

/// The files of an effective configuration, merged.
pub fn effective_root(config: &AgentConfigMap) -> Option<Arc<Node>> {
    let mut budget = Budget::default();
    let files = config.config_map.iter().filter(|(name, _)| *name != "raw" || config.config_map.len() == 1);
    document::merge(files.filter_map(|(name, file)| drift::read_effective(name, file, &mut budget)?))
}

/// Whether an agent's effective configuration turns off the metrics that show its pipelines' throughput.
pub fn disables_own_metrics(config: &AgentConfigMap) -> bool {
    effective_root(config).is_some_and(|root| {
        let level = root.at(&["service", "telemetry", "metrics", "level"]).and_then(Node::text);
        level.is_some_and(|it| it.eq_ignore_ascii_case("none"))
    })
}

/// Returns the graphs of a Bridge's resources. A resource that the new revision omits is kept, so it is not marked as
/// removed.
fn from_resources(new: &BTreeMap<&str, Arc<Node>>, old: &BTreeMap<&str, Arc<Node>>) -> Vec<Pipeline> {
    let resource_graph = |name: &&str| {
        let [current, before] = [new, old].map(|side| resource::config(side.get(name)?));
        let resource = Some(name.chars().take(MAX_NAME_LEN).collect::<String>());
        let pipelines = graph(&Side::of(current.as_deref()), &Side::of(before.as_deref()));
        pipelines.into_iter().map(move |pipeline| Pipeline { resource: resource.clone(), ..pipeline })
    };
    new.keys().flat_map(resource_graph).take(MAX_ITEMS).collect()
}

/// One side of a comparison.
struct Side<'a> {
    pipelines: &'a [Entry],
    settings: HashMap<(Area, &'a str), &'a Arc<Node>>,
}

impl<'a> Side<'a> {
    fn of(root: Option<&'a Node>) -> Self {
        let defined = |area| {
            let entries = root.map_or(&[][..], |root| collector::components(root, area));
            entries.iter().map(move |entry| ((area, entry.key.trim()), &entry.value))
        };
        let pipelines = root.and_then(collector::pipelines).unwrap_or_default();
        Self { pipelines, settings: Area::COMPONENTS.into_iter().flat_map(defined).collect() }
    }

    fn area(&self, list: Area, id: &'a str) -> Area {
        let is_connector = list != Area::Processor && self.settings.contains_key(&(Area::Connector, id));
        if is_connector { Area::Connector } else { list }
    }
}

fn graph(new: &Side<'_>, old: &Side<'_>) -> Vec<Pipeline> {
    let differs = |(key, current): &(&(Area, &str), &&Arc<Node>)| {
        old.settings
            .get(*key)
            .is_none_or(|before| !Arc::ptr_eq(before, current) && !before.is_equivalent(current))
    };
    let changed: HashSet<_> = new.settings.iter().filter(differs).map(|(key, _)| *key).collect();
    let (current, before) = (index(new.pipelines), index(old.pipelines));
    let removed = old.pipelines.iter().filter(|entry| !current.contains_key(entry.key.as_str()));
    let pipeline = |entry: &Entry| {
        let sides = [&current, &before].map(|side| side.get(entry.key.as_str()).copied());
        let mut reordered = false;
        let lists = [Area::Receiver, Area::Processor, Area::Exporter].map(|list| {
            let [current, before] = sides.map(|entry| ids(entry, list));
            reordered |= list == Area::Processor && current != before;
            let present = current.iter().map(|id| {
                let area = new.area(list, id);
                let is_changed = changed.contains(&(area, *id)).then_some(ChangeKind::Changed);
                component(id, area, if before.contains(id) { is_changed } else { Some(ChangeKind::Added) })
            });
            let dropped = before.iter().filter(|id| !current.contains(id));
            present
                .chain(dropped.map(|id| component(id, old.area(list, id), Some(ChangeKind::Removed))))
                .collect::<Vec<_>>()
        });
        let change = match sides {
            [None, _] => Some(ChangeKind::Removed),
            [_, None] => Some(ChangeKind::Added),
            _ => (reordered || lists.iter().flatten().any(|one| one.change.is_some()))
                .then_some(ChangeKind::Changed),
        };
        Pipeline {
            name: entry.key.trim().chars().take(MAX_NAME_LEN).collect(),
            resource: None,
            change,
            lists,
        }
    };
    new.pipelines.iter().chain(removed).take(MAX_ITEMS).map(pipeline).collect()
}

fn ids(pipeline: Option<&Entry>, list: Area) -> Vec<&str> {
    let list = pipeline.and_then(|pipeline| pipeline.value.get(list.section()?));
    collector::ids(list).map(|(id, _)| id).take(MAX_ITEMS).collect()
}

fn component(id: &str, area: Area, change: Option<ChangeKind>) -> Component {
    Component { id: id.chars().take(MAX_NAME_LEN).collect(), area, change }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConfigFile;

    const BEFORE: &str = "
receivers: {otlp: {}, zipkin: {}}
processors: {batch: {}, filter: {}}
exporters: {otlp: {endpoint: old}, debug: {}}
connectors: {spanmetrics: {}}
service:
  pipelines:
    traces: {receivers: [otlp, zipkin], processors: [filter, batch], exporters: [otlp, spanmetrics]}
    metrics: {receivers: [spanmetrics], exporters: [debug]}
";

    fn render(after: &str, before: Option<&str>) -> Vec<String> {
        let files = |text| ConfigFiles::try_new([ConfigFile::new("a.yaml", None, text)]).unwrap();
        let mark =
            |mark: Option<ChangeKind>| mark.map_or_else(String::new, |mark| format!("({})", mark.as_str()));
        let line = |pipeline: &Pipeline| {
            let node = |one: &Component| format!(" {}:{}{}", one.area, one.id, mark(one.change));
            let nodes: String = pipeline.lists.iter().flatten().map(node).collect();
            format!("{}{}{nodes}", pipeline.name, mark(pipeline.change))
        };
        from_revision(&files(after), before.map(files).as_ref()).iter().map(line).collect()
    }

    #[test]
    fn connectors_appear_on_both_of_their_sides() {
        let expected = [
            "traces receiver:otlp receiver:zipkin processor:filter processor:batch exporter:otlp connector:spanmetrics",
            "metrics connector:spanmetrics exporter:debug",
        ];
        assert_eq!(render(BEFORE, None), expected);
        assert_eq!(render(BEFORE, Some(BEFORE)), expected);
        assert_eq!(render("worker_processes: 4", None), [""; 0]);
    }

    #[test]
    fn changes_are_marked_where_they_apply() {
        let after =
            BEFORE.replace("old", "new").replace("[otlp, zipkin]", "[otlp]").replace("  metrics:", "  logs:");
        let expected = [
            "traces(changed) receiver:otlp receiver:zipkin(removed) processor:filter processor:batch \
             exporter:otlp(changed) connector:spanmetrics",
            "logs(added) connector:spanmetrics(added) exporter:debug(added)",
            "metrics(removed) connector:spanmetrics(removed) exporter:debug(removed)",
        ];
        assert_eq!(render(&after, Some(BEFORE)), expected);
        let reordered = render(&BEFORE.replace("[filter, batch]", "[batch, filter]"), Some(BEFORE));
        assert!(reordered[0].starts_with("traces(changed) ") && reordered[1].starts_with("metrics "));
    }
}
