//! Semantic diff of Collector configurations: added, removed and changed components and pipelines.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::document::tree::{Entry, Node, Value, index};
use model::document::yaml::Budget;

use super::super::bridge::resource;
use super::super::collector::{self, Area};
use super::super::document;
use super::super::files::ConfigFiles;
use super::super::show::{masked, path_text};
use super::{Change, ComponentChange};

/// Maximum number of changes reported.
pub const MAX_CHANGES: usize = 500;
/// Maximum number of differences listed per component.
const MAX_DETAILS: usize = 6;

pub(super) fn changes(from: &ConfigFiles, to: &ConfigFiles) -> Vec<ComponentChange> {
    let resources = resource::from_revision(to);
    if !resources.is_empty() {
        return diff_resources(&resource::from_revision(from), &resources);
    }
    let (Some(from), Some(to)) = (merged_root(from), merged_root(to)) else { return Vec::new() };
    if !collector::is_collector(&from) && !collector::is_collector(&to) {
        return Vec::new();
    }
    diff_collector(&from, &to)
}

/// Returns the changes in each Bridge resource. A resource that the new revision omits is left unchanged.
fn diff_resources(from: &BTreeMap<&str, Arc<Node>>, to: &BTreeMap<&str, Arc<Node>>) -> Vec<ComponentChange> {
    let mut changes = Changes(Vec::new());
    for (name, new) in to {
        let old = from.get(name).filter(|old| !resource::is_deletion(old));
        match old {
            _ if from.get(name).is_some_and(|old| old.is_equivalent(new)) => {}
            _ if resource::is_deletion(new) => {
                changes.push(Area::Other, name, Change::Removed, String::new())
            }
            None => changes.push(Area::Other, name, Change::Added, String::new()),
            Some(old) => {
                let configs = resource::config(old).zip(resource::config(new));
                let [old, new] = [old, new].map(|root| match configs {
                    Some(_) => crate::yaml::remove(root, &["spec", "config"]),
                    None => root.clone(),
                });
                let mut details = Vec::new();
                collect_differences(&mut Vec::new(), 0, &old, &new, &mut details);
                if !details.is_empty() {
                    changes.push(Area::Other, name, Change::Changed, join_details(details));
                }
                for nested in configs.iter().flat_map(|(old, new)| diff_collector(old, new)) {
                    changes.push(
                        nested.area,
                        &format!("{name}: {}", nested.name),
                        nested.change,
                        nested.detail,
                    );
                }
            }
        }
    }
    changes.0
}

fn diff_collector(from: &Arc<Node>, to: &Arc<Node>) -> Vec<ComponentChange> {
    let mut changes = Changes(Vec::new());
    for area in Area::COMPONENTS {
        let section = area.section().unwrap_or_default();
        let (old, new) = (collector::components(from, area), collector::components(to, area));
        changes.diff_entries(area, &[section], old, new, |_| false);
    }
    let pipelines = |root: &Arc<Node>| collector::pipelines(root).unwrap_or_default().to_vec();
    changes.diff_pipelines(&pipelines(from), &pipelines(to));
    let service =
        |root: &Arc<Node>| root.get("service").map(|node| node.entries().to_vec()).unwrap_or_default();
    changes.diff_entries(Area::Service, &["service"], &service(from), &service(to), |key| key == "pipelines");
    let has_area =
        |key: &str| key == "service" || Area::COMPONENTS.iter().any(|area| area.section() == Some(key));
    changes.diff_entries(Area::Other, &[], from.entries(), to.entries(), has_area);
    changes.0
}

/// Merges all files into one document. Returns `None` if one cannot be parsed.
fn merged_root(files: &ConfigFiles) -> Option<Arc<Node>> {
    let mut budget = Budget::default();
    let roots: Result<Vec<_>, _> = files
        .in_merge_order()
        .map(|file| document::read(file.format(), &file.body, 0, &mut budget).map(|document| document.root))
        .collect();
    document::merge(roots.ok()?.into_iter().flatten())
}

struct Changes(Vec<ComponentChange>);

impl Changes {
    fn push(&mut self, area: Area, name: &str, change: Change, detail: String) {
        if self.0.len() < MAX_CHANGES {
            let name = name.chars().take(super::super::show::MAX_DISPLAY_CHARS).collect();
            self.0.push(ComponentChange { area, name, change, detail });
        }
    }

    /// Compares the entries of two maps. `parent` is the path to them.
    fn diff_entries(
        &mut self,
        area: Area,
        parent: &[&str],
        old: &[Entry],
        new: &[Entry],
        skip: impl Fn(&str) -> bool,
    ) {
        self.compare_maps(area, old, new, skip, |key, old, new| {
            let mut path = parent.to_vec();
            path.push(key);
            let mut details = Vec::new();
            collect_differences(&mut path, parent.len() + 1, old, new, &mut details);
            join_details(details)
        });
    }

    fn diff_pipelines(&mut self, old: &[Entry], new: &[Entry]) {
        self.compare_maps(
            Area::Pipeline,
            old,
            new,
            |_| false,
            |_, old, new| join_details(pipeline_details(old, new)),
        );
    }

    /// Compares two maps: removals and changes in the old map's order, then additions in the new one's.
    fn compare_maps(
        &mut self,
        area: Area,
        old: &[Entry],
        new: &[Entry],
        skip: impl Fn(&str) -> bool,
        detail: impl Fn(&str, &Node, &Node) -> String,
    ) {
        let (old_index, new_index) = (index(old), index(new));
        for Entry { key, value, .. } in old.iter().filter(|entry| !skip(&entry.key)) {
            match new_index.get(key.as_str()) {
                None => self.push(area, key, Change::Removed, String::new()),
                Some(other) if value.is_equivalent(&other.value) => {}
                Some(other) => self.push(area, key, Change::Changed, detail(key, value, &other.value)),
            }
        }
        for Entry { key, .. } in new.iter().filter(|entry| !skip(&entry.key)) {
            if !old_index.contains_key(key.as_str()) {
                self.push(area, key, Change::Added, String::new());
            }
        }
    }
}

/// Collects the paths below a component that differ. `base_len` is the length of the path to the component.
fn collect_differences<'a>(
    path: &mut Vec<&'a str>,
    base_len: usize,
    old: &'a Node,
    new: &'a Node,
    details: &mut Vec<String>,
) {
    if details.len() > MAX_DETAILS || old.is_equivalent(new) {
        return;
    }
    let both_maps = matches!((&old.value, &new.value), (Value::Map(_), Value::Map(_)));
    if !both_maps {
        let at = path_text(&path[base_len..]);
        let at = if at.is_empty() { at } else { format!("{at}: ") };
        details.push(format!("{at}{} → {}", masked(path, old), masked(path, new)));
        return;
    }
    let (old_index, new_index) = (index(old.entries()), index(new.entries()));
    for entry in old.entries() {
        path.push(&entry.key);
        match new_index.get(entry.key.as_str()) {
            Some(other) => collect_differences(path, base_len, &entry.value, &other.value, details),
            None => details.push(format!("{} removed", path_text(&path[base_len..]))),
        }
        path.pop();
    }
    for entry in new.entries().iter().filter(|entry| !old_index.contains_key(entry.key.as_str())) {
        path.push(&entry.key);
        details.push(format!("{} added", path_text(&path[base_len..])));
        path.pop();
    }
}

/// Describes the changes in a pipeline, such as `receivers +otlp -jaeger`.
fn pipeline_details(old: &Node, new: &Node) -> Vec<String> {
    let mut details = Vec::new();
    for area in [Area::Receiver, Area::Processor, Area::Exporter] {
        let section = area.section().unwrap_or_default();
        let ids = |node: &Node| -> Vec<String> {
            let list = node.get(section).map(|list| list.items()).unwrap_or_default();
            list.iter().map(|item| masked(&[section], item)).collect()
        };
        let (old, new) = (ids(old), ids(new));
        let (old_ids, new_ids): (std::collections::HashSet<_>, std::collections::HashSet<_>) =
            (old.iter().collect(), new.iter().collect());
        let removed = old.iter().filter(|id| !new_ids.contains(id)).map(|id| format!(" -{id}"));
        let added = new.iter().filter(|id| !old_ids.contains(id)).map(|id| format!(" +{id}"));
        let summary: String = removed.chain(added).take(MAX_DETAILS).collect();
        if !summary.is_empty() {
            details.push(format!("{section}{summary}"));
        } else if old != new {
            details.push(format!("{section} reordered"));
        }
    }
    details
}

fn join_details(mut details: Vec<String>) -> String {
    let more = details.len() > MAX_DETAILS;
    details.truncate(MAX_DETAILS);
    let text = details.join("; ");
    if more { text + "; and more" } else { text }
}
