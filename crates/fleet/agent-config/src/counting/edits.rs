//! Compares two configurations by what becomes of each receiver's data before it is counted. IDs, exporters and
//! batching make no difference to that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fleet_model::usage::meter::Edit;
use model::document::tree::{Entry, Node};

use super::{is_batcher, settings_text};
use crate::collector::pipelines;
use crate::edit::{pipelines_of, used};
use crate::records::Signal;
use crate::sampling::{component_type, listed, signal_of};
use crate::yaml::{literal, map, print};

/// The settings that say what a receiver reads, best first.
const INPUT_KEYS: [&str; 4] = ["include", "protocols", "endpoint", "listen_address"];

/// What changes for the sources when a Collector goes from one configuration to another. A new build can change all.
pub fn edit(old: &Node, new: &Node, is_new_build: bool) -> Edit {
    let mut edit = Edit { renamed: renamed(old, new), ..Edit::default() };
    for signal in Signal::ALL {
        let (before, after) = (used(old, signal, "receivers"), used(new, signal, "receivers"));
        let mut kept = BTreeSet::new();
        for id in &before {
            let new_id = edit.renamed.get(*id).map_or(*id, String::as_str);
            if !is_new_build
                && after.contains(new_id)
                && is_same(&flow(old, signal, id), &flow(new, signal, new_id))
            {
                kept.extend([(*id).to_owned(), new_id.to_owned()]);
            }
        }
        let changed = before.union(&after).filter(|id| !kept.contains(**id));
        edit.changed.extend(changed.map(|id| (signal, (*id).to_owned())));
    }
    for root in [old, new] {
        let readers = used(root, Signal::Logs, "receivers").into_iter();
        for id in readers.filter(|id| component_type(id) == "filelog") {
            *edit.file_readers.entry(id.to_owned()).or_default() |= may_name_service(root, id);
        }
    }
    let before = jobs(old);
    for (name, job) in jobs(new) {
        if is_new_build || before.get(name).is_none_or(|earlier| !earlier.is_equivalent(job)) {
            edit.jobs.insert(name.to_owned());
        }
    }
    edit
}

fn is_same(one: &[Arc<Node>], other: &[Arc<Node>]) -> bool {
    one.len() == other.len() && one.iter().zip(other).all(|(one, other)| one.is_equivalent(other))
}

fn all_receivers(root: &Node) -> BTreeSet<&str> {
    Signal::ALL.into_iter().flat_map(|signal| used(root, signal, "receivers")).collect()
}

/// Each receiver that is gone, with the new one of its type that reads the same input.
fn renamed(old: &Node, new: &Node) -> BTreeMap<String, String> {
    fn input<'r>(root: &'r Node, id: &str) -> Option<&'r Node> {
        let settings = root.at(&["receivers", id]).or_else(|| root.at(&["connectors", id]))?;
        Some(INPUT_KEYS.iter().find_map(|key| settings.at(&[*key])).unwrap_or(settings))
    }
    let (before, after) = (all_receivers(old), all_receivers(new));
    let mut all = BTreeMap::new();
    for gone in before.difference(&after) {
        let is_successor = |id: &&&str| {
            let inputs = input(old, gone).zip(input(new, id));
            component_type(gone) == component_type(id)
                && inputs.is_some_and(|(old, new)| old.is_equivalent(new))
        };
        if let Some(successor) = after.difference(&before).find(is_successor) {
            all.insert((*gone).to_owned(), (*successor).to_owned());
        }
    }
    all
}

/// Everything that decides what is counted of a receiver's data, in a fixed order.
fn flow(root: &Node, signal: Signal, receiver: &str) -> Vec<Arc<Node>> {
    let mut steps = Vec::new();
    add_upstream(root, receiver, &mut BTreeSet::new(), &mut steps);
    let mut own: Vec<_> =
        pipelines_of(root, signal).filter(|it| listed(it, "receivers").any(|id| id == receiver)).collect();
    own.sort_by(|one, other| one.key.cmp(&other.key));
    for pipeline in own {
        let exports = listed(pipeline, "exporters").any(|id| root.at(&["connectors", id]).is_none());
        steps.push(literal(if exports { "exports" } else { "connects" }));
        add_processors(root, pipeline, &mut steps);
    }
    steps
}

/// A receiver and, if it is a connector, all that leads to it.
fn add_upstream(root: &Node, receiver: &str, visited: &mut BTreeSet<String>, steps: &mut Vec<Arc<Node>>) {
    if root.at(&["connectors", receiver]).is_none() {
        return add_component(root, "receivers", receiver, steps);
    }
    if !visited.insert(receiver.to_owned()) {
        return;
    }
    add_component(root, "connectors", receiver, steps);
    let feeds = |pipeline: &&Entry| {
        signal_of(&pipeline.key).is_some() && listed(pipeline, "exporters").any(|id| id == receiver)
    };
    let mut feeding: Vec<_> = pipelines(root).unwrap_or_default().iter().filter(feeds).collect();
    feeding.sort_by(|one, other| one.key.cmp(&other.key));
    for pipeline in feeding {
        for id in listed(pipeline, "receivers") {
            add_upstream(root, id, visited, steps);
        }
        add_processors(root, pipeline, steps);
    }
}

fn add_processors(root: &Node, pipeline: &Entry, steps: &mut Vec<Arc<Node>>) {
    for id in listed(pipeline, "processors").filter(|id| !is_batcher(id)) {
        add_component(root, "processors", id, steps);
    }
}

/// A component's type, its settings, and those of the extensions that it names.
fn add_component(root: &Node, section: &str, id: &str, steps: &mut Vec<Arc<Node>>) {
    let settings = root.get(section).and_then(|all| all.get(id)).cloned().unwrap_or_else(|| map([]));
    let text = print(&settings).unwrap_or_default();
    steps.extend([literal(&component_type(id)), settings]);
    let extensions = root.at(&["extensions"]).map_or(&[][..], Node::entries);
    steps.extend(extensions.iter().filter(|it| text.contains(&it.key)).map(|it| it.value.clone()));
}

fn may_name_service(root: &Node, receiver: &str) -> bool {
    let mut text = root.at(&["receivers", receiver]).and_then(|it| print(it).ok()).unwrap_or_default();
    for pipeline in
        pipelines_of(root, Signal::Logs).filter(|it| listed(it, "receivers").any(|id| id == receiver))
    {
        text += &settings_text(root, pipeline, "processors");
    }
    text.contains("service.name") || text.contains("container")
}

/// The scrape jobs by name.
fn jobs(root: &Node) -> BTreeMap<&str, &Node> {
    let mut all = BTreeMap::new();
    for id in used(root, Signal::Metrics, "receivers") {
        for job in root.at(&["receivers", id, "config", "scrape_configs"]).map_or(&[][..], Node::items) {
            all.extend(job.at(&["job_name"]).and_then(Node::text).map(|name| (name, &**job)));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "
receivers:
  otlp: {}
  filelog: {include: [/var/log/*.log]}
  prometheus: {config: {scrape_configs: [{job_name: node, scrape_interval: 5s}, {job_name: db}]}}
processors: {filter: {x: 1}, transform: {y: 1}, batch: {timeout: 1s}}
exporters: {otlp: {endpoint: a}}
connectors: {spanmetrics: {}}
service:
  pipelines:
    logs: {receivers: [otlp, filelog], processors: [filter, batch], exporters: [otlp]}
    traces: {receivers: [otlp], processors: [transform], exporters: [otlp, spanmetrics]}
    metrics: {receivers: [prometheus, spanmetrics], exporters: [otlp]}
";

    fn after(from: &str, to: &str) -> Edit {
        let [old, new] = [CONFIG.to_owned(), CONFIG.replace(from, to)]
            .map(|text| crate::yaml::parse(text.as_bytes()).unwrap().unwrap());
        edit(&old, &new, false)
    }

    #[test]
    fn an_edit_changes_only_the_receivers_whose_data_passes_it() {
        for (from, to, expected) in [
            ("endpoint: a", "endpoint: b", ""),
            ("timeout: 1s", "timeout: 2s", ""),
            ("filter", "filter/noise", ""),
            ("filelog", "file_log/app", ""),
            ("x: 1", "x: 2", "logs filelog, logs otlp"),
            ("y: 1", "y: 2", "traces otlp, metrics spanmetrics"),
            ("*.log]", "*.log], include_file_path: true", "logs filelog"),
            ("[otlp, filelog]", "[otlp]", "logs filelog"),
            ("5s", "9s", "metrics prometheus"),
        ] {
            let changed =
                after(from, to).changed.into_iter().map(|(signal, id)| format!("{} {id}", signal.as_str()));
            assert_eq!(Vec::from_iter(changed).join(", "), expected, "{to}");
        }
        assert_eq!(after("filelog", "file_log/app").renamed["filelog"], "file_log/app");
        assert_eq!(Vec::from_iter(after("5s", "9s").jobs), ["node"]);
        assert!(after("x: 1", "x: 2").jobs.is_empty());
    }
}
