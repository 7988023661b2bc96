//! Which components and pipelines differ between two revisions, and which signals each of them can affect.

use std::collections::BTreeSet;

use fleet_model::assignment::delivery::{ChangedComponent, ChangedComponents, Signal};
use fleet_model::states::Area;
use model::document::tree::{Entry, Node};

use super::{Revisions, pipelines_of, used};
use crate::collector::pipelines;
use crate::outline::name;
use crate::sampling::{listed, signal_of};

/// Larger revisions are not examined, so their rollouts name nothing and wait for everything.
const MAX_SIZE: usize = 2000;
/// The kinds of components, with the lists of a pipeline that name them. The most likely causes of a finding come first.
const LISTS: [(Area, &[&str]); 5] = [
    (Area::Processor, &["processors"]),
    (Area::Connector, &["receivers", "exporters"]),
    (Area::Receiver, &["receivers"]),
    (Area::Exporter, &["exporters"]),
    (Area::Extension, &[]),
];

fn pipeline<'a>(root: &'a Node, key: &str) -> Option<&'a Entry> {
    pipelines(root)?.iter().find(|pipeline| pipeline.key == key)
}

fn has(pipeline: &Entry, lists: &[&str], id: &str) -> bool {
    lists.iter().any(|list| listed(pipeline, list).any(|member| member == id))
}

/// The processors of a pipeline that another one has too, in the order of the first.
fn shared_processors<'a>(own: &'a Entry, other: &Entry) -> Vec<&'a str> {
    listed(own, "processors").filter(|id| has(other, &["processors"], id)).collect()
}

/// Adds the signals that connectors make of these. `links` has, for each signal, what one connector makes of it.
fn with_downstream(mut signals: [bool; 4], links: &[[bool; 4]; 4]) -> [bool; 4] {
    // Each round follows one more connector.
    for _ in Signal::ALL {
        let is_made =
            |to: usize| signals.iter().zip(links).any(|(is_affected, made)| *is_affected && made[to]);
        signals = std::array::from_fn(|to| signals[to] || is_made(to));
    }
    signals
}

impl Revisions {
    /// The keys of a map in either revision.
    fn keys(&self, path: &[&str]) -> BTreeSet<&str> {
        let maps = [self.old.at(path), self.new.at(path)].into_iter().flatten();
        maps.flat_map(Node::entries).map(|entry| entry.key.as_str()).collect()
    }

    /// The number of pipelines and of the components in their lists, which bounds the work.
    fn size(&self) -> usize {
        let all = [&self.old, &self.new].into_iter().flat_map(|root| pipelines(root).unwrap_or_default());
        all.map(|pipeline| {
            1 + pipeline.value.entries().iter().map(|list| list.value.items().len()).sum::<usize>()
        })
        .sum()
    }

    /// What a rollout names as the causes of its findings.
    pub fn changed_components(&self) -> ChangedComponents {
        if self.size() > MAX_SIZE {
            return ChangedComponents::default();
        }
        let links = self.links();
        let mut all = Vec::new();
        for (area, lists) in LISTS {
            let section = area.section().unwrap_or_default();
            for id in self.ids(area, lists) {
                let signals = if self.keeps(&[section, id]) {
                    Signal::ALL.map(|signal| self.moves(signal, lists, id))
                } else {
                    self.signals_through(lists, id)
                };
                if signals.contains(&true) {
                    all.push(ChangedComponent {
                        area,
                        id: name(id),
                        signals: with_downstream(signals, &links),
                    });
                }
            }
        }
        for key in self.keys(&["service", "pipelines"]) {
            let is_kept = pipeline(&self.old, key)
                .zip(pipeline(&self.new, key))
                .is_some_and(|(old, new)| shared_processors(old, new) == shared_processors(new, old));
            if !is_kept {
                let signals = Signal::ALL.map(|signal| signal_of(key).is_none_or(|own| own == signal));
                let signals = with_downstream(signals, &links);
                all.push(ChangedComponent { area: Area::Pipeline, id: name(key), signals });
            }
        }
        ChangedComponents { all, is_complete: self.keeps_other_settings() }
    }

    /// The components of a kind that either revision defines, or lists without defining them.
    fn ids(&self, area: Area, lists: &[&str]) -> BTreeSet<&str> {
        let mut ids = self.keys(&[area.section().unwrap_or_default()]);
        let &[list] = lists else { return ids };
        let connectors = self.keys(&["connectors"]);
        for root in [&self.old, &self.new] {
            ids.extend(super::all_used(root, list).into_iter().filter(|id| !connectors.contains(id)));
        }
        ids
    }

    /// Whether a component joins or leaves a pipeline that stays.
    fn moves(&self, signal: Signal, lists: &[&str], id: &str) -> bool {
        pipelines_of(&self.old, signal).any(|old| {
            pipeline(&self.new, &old.key).is_some_and(|new| has(old, lists, id) != has(new, lists, id))
        })
    }

    fn signals_through(&self, lists: &[&str], id: &str) -> [bool; 4] {
        let is_in = |root: &Node, signal: Signal| pipelines_of(root, signal).any(|one| has(one, lists, id));
        let signals = Signal::ALL.map(|signal| is_in(&self.old, signal) || is_in(&self.new, signal));
        // It is an extension, or the pipelines of other files use it.
        if signals.contains(&true) { signals } else { [true; 4] }
    }

    /// For each signal, those that a connector makes of it.
    fn links(&self) -> [[bool; 4]; 4] {
        let members = |list: &str| {
            Signal::ALL.map(|signal| &used(&self.old, signal, list) | &used(&self.new, signal, list))
        };
        let (exporters, receivers) = (members("exporters"), members("receivers"));
        let mut links = [[false; 4]; 4];
        for id in self.keys(&["connectors"]) {
            let made = receivers.each_ref().map(|ids| ids.contains(id));
            // Its other end may be in other files.
            let made = if made.contains(&true) { made } else { [true; 4] };
            for (link, _) in links.iter_mut().zip(&exporters).filter(|(_, ids)| ids.contains(id)) {
                *link = std::array::from_fn(|to| link[to] || made[to]);
            }
        }
        links
    }

    fn keeps_other_settings(&self) -> bool {
        let is_compared = |key: &str| {
            key == "service" || Area::COMPONENTS.into_iter().any(|area| area.section() == Some(key))
        };
        self.keys(&[]).into_iter().all(|key| is_compared(key) || self.keeps(&[key]))
            && self
                .keys(&["service"])
                .into_iter()
                .all(|key| key == "pipelines" || self.keeps(&["service", key]))
    }
}
