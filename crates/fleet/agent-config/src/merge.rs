//! Merges the files of a configuration as the Collector's supervisor does: `a::b` keys are paths, maps are joined,
//! `service.extensions` lists are concatenated, and for any other value the later file wins.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use model::document::tree::{Entry, Node, Position, Value, index};
use model::document::yaml::MAX_DEPTH;

use super::collector::has_sections;
use super::show::path_text;

/// Bytes that expanding one file's paths may allocate. Aliases can multiply a small file.
const MAX_EXPANDED_BYTES: usize = 16 << 20;

/// In a pipeline's list, stands for the items that earlier parts put there. Only Muster understands it.
pub(super) const INHERITED: &str = "...";

/// A value that a later file replaces with a different one.
#[derive(Debug)]
pub(super) struct Overwrite {
    pub(super) path: String,
    pub(super) loser: Position,
    pub(super) winner: Position,
}

/// Merges trees that are given in merge order, and lists what was overwritten.
pub(super) fn merge(roots: impl IntoIterator<Item = Arc<Node>>) -> (Option<Arc<Node>>, Vec<Overwrite>) {
    let mut overwrites = Vec::new();
    let is_null = |root: &Node| root.text().is_some() && root.is_null_or_empty();
    let roots = roots.into_iter().filter(|root| !is_null(root)).map(expand_paths);
    let root = roots.reduce(|earlier, later| merge_nodes(&mut Vec::new(), &earlier, &later, &mut overwrites));
    (root, overwrites)
}

fn merge_nodes<'a>(
    path: &mut Vec<&'a str>,
    earlier: &'a Arc<Node>,
    later: &Arc<Node>,
    overwrites: &mut Vec<Overwrite>,
) -> Arc<Node> {
    let value = match (&earlier.value, &later.value) {
        (Value::List(old), _) if *path == ["service", "extensions"] => {
            let mut seen = HashSet::new();
            Value::List(
                old.iter().chain(later.items()).filter(|id| seen.insert(id.text())).cloned().collect(),
            )
        }
        (_, Value::List(new)) if matches!(path[..], ["service", "pipelines", _, _]) && inherits(later) => {
            let old = if earlier.text().is_some() { std::slice::from_ref(earlier) } else { earlier.items() };
            let items = new.iter().flat_map(|item| match item.text() {
                Some(INHERITED) => old,
                _ => std::slice::from_ref(item),
            });
            let mut seen = HashSet::new();
            Value::List(
                items.filter(|id| !id.is_null_or_empty() && seen.insert(id.text())).cloned().collect(),
            )
        }
        (Value::Map(old), Value::Map(new)) => {
            let mut added = index(new);
            let mut entries = Vec::new();
            for entry in old {
                path.push(&entry.key);
                entries.push(match added.remove(entry.key.as_str()) {
                    Some(new) => Entry {
                        value: merge_nodes(path, &entry.value, &new.value, overwrites),
                        ..new.clone()
                    },
                    None => entry.clone(),
                });
                path.pop();
            }
            entries.extend(new.iter().filter(|entry| added.contains_key(entry.key.as_str())).cloned());
            Value::Map(entries)
        }
        _ => {
            let is_lost = !path.is_empty() && !earlier.is_null_or_empty() && !earlier.is_equivalent(later);
            if is_lost && overwrites.len() < super::check::MAX_PROBLEMS {
                overwrites.push(Overwrite {
                    path: path_text(path),
                    loser: earlier.position,
                    winner: later.position,
                });
            }
            return Arc::clone(later);
        }
    };
    Arc::new(Node::new(earlier.position, value))
}

/// Whether a list has the [`INHERITED`] marker.
pub(super) fn inherits(list: &Node) -> bool {
    list.items().iter().any(|item| item.text() == Some(INHERITED))
}

/// Rewrites `a::b: 1` as `a: {b: 1}` in a Collector configuration. Other agents' keys stay as they are.
fn expand_paths(root: Arc<Node>) -> Arc<Node> {
    if !has_sections(&root) {
        return root;
    }
    let mut budget = MAX_EXPANDED_BYTES;
    nest(root.position, keyed(&root).collect(), 0, &mut budget).unwrap_or(root)
}

/// An entry and the part of its key that is still to be expanded.
type Keyed<'a> = (&'a str, &'a Entry);

fn keyed(map: &Node) -> impl Iterator<Item = Keyed<'_>> {
    map.entries().iter().map(|entry| (entry.key.as_str(), entry))
}

/// Groups entries by the first segment of their keys. `None`: the result would be too deep or too large.
fn nest(position: Position, entries: Vec<Keyed<'_>>, depth: usize, budget: &mut usize) -> Option<Arc<Node>> {
    if depth > MAX_DEPTH {
        return None;
    }
    let mut order = Vec::new();
    let mut groups: HashMap<&str, Vec<Keyed<'_>>> = HashMap::new();
    for (key, entry) in entries {
        *budget = budget.checked_sub(key.len() + size_of::<Entry>())?;
        let (head, rest) = key.split_once("::").map_or((key, None), |(head, rest)| (head, Some(rest)));
        let children = groups.entry(head).or_insert_with(|| {
            order.push((head, entry));
            Vec::new()
        });
        match rest {
            Some(rest) => children.push((rest, entry)),
            None => children.extend(keyed(&entry.value)),
        }
    }
    let mut nested = Vec::new();
    for (head, first) in order {
        let value = match groups.remove(head).filter(|children| !children.is_empty()) {
            Some(children) => nest(first.value.position, children, depth + 1, budget)?,
            None => Arc::clone(&first.value),
        };
        nested.push(Entry { key: head.to_owned(), position: first.position, value });
    }
    Some(Arc::new(Node::new(position, Value::Map(nested))))
}
