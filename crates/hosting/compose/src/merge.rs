//! Merges YAML trees by Compose's rules: maps are merged, lists are appended, commands are replaced, and unique items
//! are replaced in place. `!reset` removes a value and `!override` replaces it entirely.

use std::collections::HashMap;
use std::sync::Arc;

use model::document::tree::{Entry, Node, Position, Scalar, Value};

use super::problem::Problems;
use super::{mounts, ports};

/// The merge tags of a file, by position.
#[derive(Debug, Default)]
pub(super) struct Tags(HashMap<Position, Tag>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tag {
    /// Removes the value, including that of earlier files.
    Reset,
    /// The value replaces that of earlier files.
    Override,
}

/// How two values are merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Maps are merged, lists appended and scalars replaced.
    Plain,
    /// The later value wins.
    Replace,
    /// A list of `KEY=value` is treated as a map.
    Pairs,
    /// A scalar is shorthand for a map with that `context`.
    Build,
    /// A list of names is treated as a map with null values.
    Names,
    /// A list of names is treated as a map with the default condition.
    Dependencies,
    /// A map is treated as a list of `name=value`, without duplicates.
    Hosts,
    /// A scalar is treated as a list, without duplicates.
    Unique,
    /// A scalar is treated as a list. Duplicates are kept, as they may be relative to different files.
    Paths,
    /// An item replaces the earlier item with the same key.
    Keyed(Key),
    /// Merged if the driver is unchanged, otherwise replaced.
    Logging,
}

/// The identity of a list item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Key {
    Port,
    Target,
    File,
}

impl Tags {
    pub(super) fn add(&mut self, tags: Vec<(Position, String)>, problems: &mut Problems<'_>) {
        for (position, tag) in tags {
            match tag.as_str() {
                "!reset" => drop(self.0.insert(position, Tag::Reset)),
                "!override" => drop(self.0.insert(position, Tag::Override)),
                // The tag is not shown: it is often an unquoted password.
                _ => problems.warn_at(position, "", "unknown YAML tag is ignored; use !reset or !override, or quote a value that starts with !"),
            }
        }
    }

    fn get(&self, node: &Node) -> Option<Tag> {
        self.0.get(&node.position).copied()
    }

    /// `base` without the values that `over` resets or overrides.
    pub(super) fn strip(&self, base: &Arc<Node>, over: &Node) -> Arc<Node> {
        if self.0.is_empty() || over.entries().is_empty() {
            return Arc::clone(base);
        }
        let Value::Map(entries) = &base.value else { return Arc::clone(base) };
        let over: HashMap<_, _> = over.entries().iter().map(|entry| (&entry.key, &entry.value)).collect();
        let retained = entries.iter().filter_map(|entry| match over.get(&entry.key) {
            None => Some(entry.clone()),
            Some(over) if self.get(over).is_some() => None,
            Some(over) => {
                // A map can reset one entry of what an earlier file wrote as a list.
                let value = match entry.value.value {
                    Value::List(_) if !over.entries().is_empty() => {
                        normalize(&entry.value, service_rule(&[&entry.key]))
                    }
                    _ => Arc::clone(&entry.value),
                };
                let value = self.strip(&value, over);
                Some(Entry { value, ..entry.clone() })
            }
        });
        map(base.position, retained.collect())
    }

    /// Merges a document over `base` and applies its tags.
    pub(super) fn overlay(
        &self,
        base: &Arc<Node>,
        document: &Arc<Node>,
        problems: &mut Problems<'_>,
    ) -> Arc<Node> {
        let base = self.strip(base, document);
        without_resets(document, self)
            .map(|over| merge_nodes(&base, &over, &mut Vec::new(), problems))
            .unwrap_or(base)
    }
}

pub(super) fn map(position: Position, entries: Vec<Entry>) -> Arc<Node> {
    Arc::new(Node::new(position, Value::Map(entries)))
}

/// A map without some of its keys.
pub(super) fn without(node: &Node, keys: &[&str]) -> Arc<Node> {
    map(
        node.position,
        node.entries().iter().filter(|entry| !keys.contains(&entry.key.as_str())).cloned().collect(),
    )
}

/// Merges `over` onto `base`.
pub(super) fn merge_nodes(
    base: &Arc<Node>,
    over: &Arc<Node>,
    path: &mut Vec<String>,
    problems: &mut Problems<'_>,
) -> Arc<Node> {
    let rule = rule(path);
    if rule == Rule::Replace || is_null(base) {
        return Arc::clone(over);
    }
    if is_null(over) {
        return Arc::clone(base);
    }
    let (base, over) = (normalize(base, rule), normalize(over, rule));
    match (rule, &base.value, &over.value) {
        (Rule::Logging, _, _) if drivers_differ(&base, &over) => over,
        (Rule::Keyed(key), Value::List(old), Value::List(new)) => merge_keyed(&base, old, new, key),
        (Rule::Unique | Rule::Hosts, Value::List(old), Value::List(new)) => merge_unique(&base, old, new),
        (_, Value::List(old), Value::List(new)) => {
            Arc::new(Node::new(over.position, Value::List(old.iter().chain(new).map(Arc::clone).collect())))
        }
        (_, Value::Map(old), Value::Map(new)) => map(over.position, merge_entries(old, new, path, problems)),
        (_, Value::Scalar(_), _) => over,
        (_, _, _) => {
            let text =
                "cannot be merged with an earlier value of another type; use the same form, or !override";
            problems.error_at(over.position, &path.join("."), text);
            over
        }
    }
}

fn merge_entries(
    old: &[Entry],
    new: &[Entry],
    path: &mut Vec<String>,
    problems: &mut Problems<'_>,
) -> Vec<Entry> {
    let over: HashMap<&str, &Entry> = new.iter().map(|entry| (entry.key.as_str(), entry)).collect();
    let known: HashMap<&str, &Entry> = old.iter().map(|entry| (entry.key.as_str(), entry)).collect();
    let added = new.iter().filter(|entry| !known.contains_key(entry.key.as_str()));
    let mut entries = Vec::new();
    for entry in old.iter().chain(added) {
        let Some(later) = over.get(entry.key.as_str()) else {
            entries.push(entry.clone());
            continue;
        };
        path.push(entry.key.chars().take(64).collect());
        let base = known.get(entry.key.as_str()).map(|entry| &entry.value);
        let value = base
            .map_or_else(|| Arc::clone(&later.value), |base| merge_nodes(base, &later.value, path, problems));
        entries.push(Entry { key: entry.key.clone(), position: later.position, value });
        path.pop();
    }
    entries
}

/// Returns the tree without its `!reset` values.
fn without_resets(node: &Arc<Node>, tags: &Tags) -> Option<Arc<Node>> {
    if tags.0.is_empty() {
        return Some(Arc::clone(node));
    }
    match (tags.get(node), &node.value) {
        (Some(Tag::Reset), _) => None,
        (_, Value::Map(entries)) => {
            let retained =
                |entry: &Entry| Some(Entry { value: without_resets(&entry.value, tags)?, ..entry.clone() });
            let entries = entries.iter().filter_map(retained).collect();
            Some(Arc::new(Node::new(node.position, Value::Map(entries))))
        }
        (_, Value::List(items)) => {
            let items = items.iter().filter_map(|item| without_resets(item, tags)).collect();
            Some(Arc::new(Node::new(node.position, Value::List(items))))
        }
        (_, Value::Scalar(_)) => Some(Arc::clone(node)),
    }
}

fn rule(path: &[String]) -> Rule {
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    match path.as_slice() {
        [_, _, .., last] if last.starts_with("x-") && *last != "x-muster" => Rule::Replace,
        ["services", _, subpath @ ..] => service_rule(subpath),
        [_, _, "labels"] => Rule::Pairs,
        ["networks", _, "ipam", "config"] => Rule::Replace,
        _ => Rule::Plain,
    }
}

fn service_rule(subpath: &[&str]) -> Rule {
    match subpath {
        ["command" | "entrypoint"]
        | ["x-muster", "jobs", _, "command"]
        | ["build", "args" | "labels", _]
        | ["healthcheck", "test"]
        | ["x-muster", "domains"]
        | ["ulimits" | "environment" | "labels", _] => Rule::Replace,
        ["environment" | "labels" | "sysctls" | "annotations"] | ["deploy", "labels"] => Rule::Pairs,
        ["build"] => Rule::Build,
        ["build", "args" | "labels" | "additional_contexts"] => Rule::Pairs,
        ["build", "extra_hosts"] => Rule::Hosts,
        ["networks"] => Rule::Names,
        ["depends_on"] => Rule::Dependencies,
        ["extra_hosts"] => Rule::Hosts,
        ["ports"] => Rule::Keyed(Key::Port),
        ["env_file" | "label_file"] => Rule::Paths,
        ["volumes" | "devices"] => Rule::Keyed(Key::Target),
        ["secrets" | "configs"] => Rule::Keyed(Key::File),
        ["logging"] => Rule::Logging,
        [
            "group_add" | "tmpfs" | "dns" | "dns_search" | "dns_opt" | "cap_add" | "cap_drop" | "profiles"
            | "expose" | "links" | "security_opt",
        ]
        | ["networks", _, "aliases"] => Rule::Unique,
        _ => Rule::Plain,
    }
}

/// Normalizes short and long syntax to one form, so that they can be merged.
fn normalize(node: &Arc<Node>, rule: Rule) -> Arc<Node> {
    let value = match (rule, &node.value) {
        (Rule::Pairs, Value::List(items)) => Value::Map(unique(items, |item| {
            let text = item.text()?;
            let (key, value) = match text.split_once('=') {
                Some((key, value)) => (key, text_node(item.position, value)),
                None => (text, null_node(item.position)),
            };
            Some(Entry { key: key.to_owned(), position: item.position, value })
        })),
        (Rule::Names, Value::List(items)) => Value::Map(unique(items, |item| {
            let key = item.text()?.to_owned();
            Some(Entry { key, position: item.position, value: null_node(item.position) })
        })),
        (Rule::Dependencies, Value::List(items)) => Value::Map(unique(items, |item| {
            let key = item.text()?.to_owned();
            let value = text_node(item.position, "service_started");
            let condition = Entry { key: "condition".to_owned(), position: item.position, value };
            let value = Arc::new(Node::new(item.position, Value::Map(vec![condition])));
            Some(Entry { key, position: item.position, value })
        })),
        (Rule::Hosts, Value::Map(entries)) => {
            let host_entry = |entry: &Entry, value: &Arc<Node>| {
                value.text().map(|text| text_node(entry.position, &format!("{}={text}", entry.key)))
            };
            let items = entries.iter().flat_map(|entry| match &entry.value.value {
                Value::List(many) => {
                    many.iter().filter_map(|value| host_entry(entry, value)).collect::<Vec<_>>()
                }
                Value::Scalar(_) | Value::Map(_) => host_entry(entry, &entry.value).into_iter().collect(),
            });
            Value::List(items.collect())
        }
        (Rule::Build, Value::Scalar(_)) => Value::Map(vec![Entry {
            key: "context".to_owned(),
            position: node.position,
            value: Arc::clone(node),
        }]),
        (Rule::Unique | Rule::Paths, Value::Scalar(_)) => Value::List(vec![Arc::clone(node)]),
        _ => return Arc::clone(node),
    };
    Arc::new(Node::new(node.position, value))
}

/// Converts a list to map entries. The last entry for a key wins.
fn unique(items: &[Arc<Node>], entry: impl Fn(&Arc<Node>) -> Option<Entry>) -> Vec<Entry> {
    let mut index_by_key: HashMap<String, usize> = HashMap::new();
    let mut entries: Vec<Entry> = Vec::new();
    for entry in items.iter().filter_map(entry) {
        match index_by_key.get(&entry.key) {
            Some(index) => entries[*index] = entry,
            None => {
                index_by_key.insert(entry.key.clone(), entries.len());
                entries.push(entry);
            }
        }
    }
    entries
}

fn merge_keyed(base: &Arc<Node>, old: &[Arc<Node>], new: &[Arc<Node>], key: Key) -> Arc<Node> {
    let mut index_by_key: HashMap<String, usize> = HashMap::new();
    let mut items: Vec<Arc<Node>> = Vec::new();
    for item in old.iter().chain(new) {
        let key = match key {
            Key::Port => ports::merge_key(item),
            Key::Target => mounts::merge_key(item),
            Key::File => file_key(item),
        };
        match key.as_ref().and_then(|key| index_by_key.get(key)) {
            Some(index) => items[*index] = Arc::clone(item),
            None => {
                index_by_key.extend(key.map(|key| (key, items.len())));
                items.push(Arc::clone(item));
            }
        }
    }
    Arc::new(Node::new(base.position, Value::List(items)))
}

/// The mount target of a secret or config, or else its name.
fn file_key(item: &Node) -> Option<String> {
    let text = item.get("target").or_else(|| item.get("source")).and_then(|node| node.text());
    text.or_else(|| item.text()).map(str::to_owned)
}

fn merge_unique(base: &Arc<Node>, old: &[Arc<Node>], new: &[Arc<Node>]) -> Arc<Node> {
    let mut seen = std::collections::HashSet::new();
    let is_new = |item: &&Arc<Node>| item.text().is_none_or(|text| seen.insert(text.to_owned()));
    let items = old.iter().chain(new).filter(is_new).map(Arc::clone).collect();
    Arc::new(Node::new(base.position, Value::List(items)))
}

fn drivers_differ(base: &Node, over: &Node) -> bool {
    let driver = |node: &Node| node.get("driver").and_then(|driver| driver.text()).map(str::to_owned);
    match (driver(base), driver(over)) {
        (Some(base), Some(over)) => base != over,
        (None, _) | (_, None) => false,
    }
}

fn is_null(node: &Node) -> bool {
    matches!(node.value, Value::Scalar(_)) && node.is_null_or_empty()
}

fn text_node(position: Position, text: &str) -> Arc<Node> {
    Arc::new(Node::new(position, Value::Scalar(Scalar { text: text.to_owned(), is_string: true })))
}

fn null_node(position: Position) -> Arc<Node> {
    Arc::new(Node::new(position, Value::Scalar(Scalar { text: String::new(), is_string: false })))
}
