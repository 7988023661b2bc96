//! What the settings of two revisions say about the data, without any sample. A plan prints it, and the gate expects it.

mod changes;
mod destination;
mod listeners;
pub mod local;
mod protections;
mod rotated_files;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fleet_model::assignment::delivery::{Edit, Role, Signal};
use fleet_model::data_diff::{DataEffect, noun};
use fleet_model::finding::Change;
use fleet_model::states::EffectKind;
use model::document::tree::{Entry, Node};

use crate::ConfigFiles;
use crate::collector::{is_respelling, pipelines};
use crate::outline::name;
use crate::sampling::{TAILING, component_type, listed, signal_of};

/// How far back a Prometheus query looks for the latest sample, by default.
const STALE_AFTER: Duration = Duration::from_mins(5);
/// OTTL functions that take text out of a record.
const MASKING_FUNCTIONS: [&str; 7] = [
    "replace_pattern(",
    "replace_all_patterns(",
    "delete_key(",
    "delete_matching_keys(",
    "keep_keys(",
    "SHA1(",
    "SHA256(",
];

/// A Collector's configuration before and after a change.
#[derive(Debug)]
pub struct Revisions {
    old: Arc<Node>,
    new: Arc<Node>,
}

pub(crate) fn pipelines_of(root: &Node, signal: Signal) -> impl Iterator<Item = &Entry> {
    pipelines(root).unwrap_or_default().iter().filter(move |it| signal_of(&it.key) == Some(signal))
}

/// The IDs in one list of a signal's pipelines.
pub(crate) fn used<'a>(root: &'a Node, signal: Signal, list: &str) -> BTreeSet<&'a str> {
    pipelines_of(root, signal).flat_map(|it| listed(it, list)).collect()
}

fn all_used<'a>(root: &'a Node, list: &str) -> BTreeSet<&'a str> {
    Signal::ALL.into_iter().flat_map(|signal| used(root, signal, list)).collect()
}

/// Where a component keeps its queue or its checkpoints: the extension's type and its directory.
pub fn storage<'a>(root: &'a Node, section: &str, id: &str) -> Option<(String, Option<&'a str>)> {
    let settings = root.at(&[section, id])?;
    let extension = settings.at(&["sending_queue", "storage"]).or_else(|| settings.at(&["storage"]));
    let extension = extension.filter(|it| !it.is_null_or_empty())?.text()?;
    let directory = root.at(&["extensions", extension, "directory"]).and_then(Node::text);
    Some((component_type(extension), directory.map(|it| it.trim_end_matches('/'))))
}

fn reads_from_start(root: &Node, receiver: &str) -> bool {
    root.at(&["receivers", receiver, "start_at"]).and_then(Node::text) == Some("beginning")
}

fn children(node: &Node) -> impl Iterator<Item = &Arc<Node>> {
    node.entries().iter().map(|entry| &entry.value).chain(node.items())
}

fn masking_rules(node: &Node) -> usize {
    let is_statement = node.text().is_some_and(|text| MASKING_FUNCTIONS.iter().any(|it| text.contains(it)));
    let is_action = matches!(node.at(&["action"]).and_then(Node::text), Some("hash" | "delete"));
    let blocked = node.at(&["blocked_values"]).map_or(0, |it| it.items().len());
    usize::from(is_statement || is_action)
        + blocked
        + children(node).map(|it| masking_rules(it)).sum::<usize>()
}

fn masking(root: &Node, signal: Signal) -> usize {
    let rules = |id: &str| {
        usize::from(component_type(id) == "redaction") + root.at(&["processors", id]).map_or(0, masking_rules)
    };
    used(root, signal, "processors").into_iter().map(rules).sum()
}

fn intervals(node: &Node) -> Vec<&str> {
    let own = ["collection_interval", "scrape_interval"].into_iter().filter_map(|key| node.get(key)?.text());
    own.chain(children(node).flat_map(|it| intervals(it))).collect()
}

fn is_routed(root: &Node, signal: Signal, receiver: &str, exporter: &str) -> bool {
    pipelines_of(root, signal).any(|it| {
        listed(it, "receivers").any(|id| id == receiver) && listed(it, "exporters").any(|id| id == exporter)
    })
}

impl Revisions {
    /// `None` unless both are YAML.
    pub fn of(old: Option<&ConfigFiles>, new: Option<&ConfigFiles>) -> Option<Self> {
        Some(Self { old: crate::gate::merged(old)?, new: crate::gate::merged(new)? })
    }

    /// For a layer that its agents did not have.
    pub fn of_added(new: Option<&ConfigFiles>) -> Option<Self> {
        Some(Self { old: crate::yaml::map([]), new: crate::gate::merged(new)? })
    }

    fn keeps(&self, path: &[&str]) -> bool {
        match (self.old.at(path), self.new.at(path)) {
            (Some(old), Some(new)) => old.is_equivalent(new),
            (old, new) => old.is_none() && new.is_none(),
        }
    }

    /// The ID under which a pipeline goes on with a component whose type is now spelled differently.
    fn respelled(&self, list: &str, id: &str) -> Option<&str> {
        let mut defined = self.new.at(&[list])?.entries().iter().map(|entry| entry.key.as_str());
        let other = defined.find(|other| is_respelling(id, other))?;
        let has = |pipeline: &Entry, wanted: &str| listed(pipeline, list).any(|member| member == wanted);
        let after = pipelines(&self.new)?;
        let switches = |old: &Entry| match after.iter().find(|new| new.key == old.key) {
            Some(new) => has(new, other) && !has(new, id),
            // The pipeline is renamed too.
            None => after.iter().any(|new| has(new, other)),
        };
        pipelines(&self.old)?
            .iter()
            .any(|old| has(old, id) && !has(old, other) && switches(old))
            .then_some(other)
    }

    /// The components that stay in use, each with its old and its new ID.
    fn kept(&self, list: &str) -> Vec<[&str; 2]> {
        let before = all_used(&self.old, list);
        let after = all_used(&self.new, list);
        let mut kept = Vec::new();
        for entry in self.old.at(&[list]).map_or(&[][..], Node::entries) {
            let id = entry.key.as_str();
            // Without pipelines, it is a layer or an overlay that changes a component of other files.
            if before.is_empty() || (before.contains(id) && after.contains(id)) {
                kept.push([id, id]);
            }
            kept.extend(self.respelled(list, id).map(|other| [id, other]));
        }
        kept
    }

    pub fn keeps_receivers(&self) -> bool {
        self.keeps(&["receivers"]) && self.keeps(&["variables"])
    }

    pub fn keeps_processing(&self) -> bool {
        ["processors", "connectors", "variables"].into_iter().all(|it| self.keeps(&[it]))
            && self.keeps(&["service", "pipelines"])
    }

    fn keeps_old_pipelines(&self) -> bool {
        let keeps_old_entries = |path: &[&str]| {
            let entries = self.old.at(path).map_or(&[][..], Node::entries);
            entries.iter().all(|entry| self.keeps(&[path, &[entry.key.as_str()]].concat()))
        };
        // An overlay without pipelines may change those of other files.
        pipelines(&self.old).is_some_and(|old| !old.is_empty())
            && keeps_old_entries(&["service", "pipelines"])
            && ["processors", "connectors", "variables"].into_iter().all(|it| keeps_old_entries(&[it]))
    }

    fn unmasks(&self, signal: Signal) -> bool {
        pipelines_of(&self.new, signal).next().is_some()
            && masking(&self.new, signal) < masking(&self.old, signal)
    }

    /// Whether a receiver no longer feeds an exporter, although both stay.
    fn reroutes(&self, signal: Signal) -> bool {
        let [receivers, exporters] = ["receivers", "exporters"].map(|list| used(&self.new, signal, list));
        pipelines_of(&self.old, signal).any(|pipeline| {
            listed(pipeline, "receivers").filter(|id| receivers.contains(id)).any(|from| {
                listed(pipeline, "exporters")
                    .any(|to| exporters.contains(to) && !is_routed(&self.new, signal, from, to))
            })
        })
    }

    /// What the gate expects. No agent loses a receiver or an exporter before a person has confirmed that.
    pub fn edit(&self) -> Edit {
        let mut edit = Edit {
            keeps_receivers: self.keeps_receivers(),
            keeps_processing: self.keeps_processing(),
            keeps_old_pipelines: self.keeps_old_pipelines(),
            changes_scrapes: intervals(&self.old) != intervals(&self.new),
            closes_listener: !self.closed_listeners().is_empty()
                || !crate::size_limits::lowered(&self.old, &self.new).is_empty(),
            // A changed processor may drop more than the plan named.
            reroutes: Signal::ALL.map(|signal| self.reroutes(signal) && self.keeps(&["processors"])),
            unmasks: Signal::ALL.map(|signal| self.unmasks(signal)),
            ..Edit::default()
        };
        for signal in Signal::ALL {
            for (role, list) in [(Role::Receiver, "receivers"), (Role::Exporter, "exporters")] {
                let (old, new) = (used(&self.old, signal, list), used(&self.new, signal, list));
                // A component that takes the place of another has to get its traffic.
                if new.is_subset(&old) {
                    old.difference(&new).for_each(|id| edit.retire(role, id, signal));
                }
            }
        }
        edit
    }

    /// The destinations and listeners that the change replaces, the stored state that it abandons, the masking and the
    /// protections that it removes, and the old logs that it sends.
    pub fn effects(&self) -> Vec<DataEffect> {
        let effect = |kind: EffectKind, subject: &str, detail: String| DataEffect {
            kind: kind.into(),
            id: format!("{}/{subject}", kind.as_str()),
            detail,
        };
        let mut effects = self.changed_destinations();
        effects.extend(self.closed_listeners());
        effects.extend(self.slowed_scrapes());
        effects.extend(self.lost_protections());
        effects.extend(self.gained_rotated_files());
        for signal in Signal::ALL.into_iter().filter(|signal| self.unmasks(*signal)).map(Signal::as_str) {
            let detail = format!("removes rules that mask or delete values in {}", noun(signal));
            effects.push(effect(EffectKind::LostMasking, signal, detail));
        }
        for [old_id, new_id] in self.kept("receivers") {
            let forgets = storage(&self.new, "receivers", new_id).is_none();
            if forgets && reads_from_start(&self.new, new_id) && !reads_from_start(&self.old, old_id) {
                let id = name(new_id);
                let detail = format!(
                    "{id} sends all its logs again, now and at each restart; set its `storage` first"
                );
                effects.push(effect(EffectKind::LostState, &format!("receivers/{id}/start_at"), detail));
            }
        }
        for (section, loss) in [
            ("receivers", "loses its stored checkpoints, and skips or repeats data"),
            ("processors", "loses its stored state"),
            ("exporters", "abandons whatever is in its stored queue"),
        ] {
            for id in self.abandoned(section).into_iter().map(name) {
                let detail = format!("{id} {loss}; to avoid that, keep its name and its storage directory");
                effects.push(effect(EffectKind::LostState, &format!("{section}/{id}"), detail));
            }
        }
        effects
    }

    /// The gate expects fewer metrics after any change of an interval, so only the plan can show `10m` in place of `10s`.
    fn slowed_scrapes(&self) -> Vec<DataEffect> {
        let interval = |root: &Node, id: &str| crate::gate::longest_scrape(root.at(&["receivers", id])?);
        let mut effects = Vec::new();
        for [old_id, new_id] in self.kept("receivers") {
            let Some(after) = interval(&self.new, new_id) else { continue };
            if after <= STALE_AFTER || interval(&self.old, old_id) >= Some(after) {
                continue;
            }
            let id = name(new_id);
            effects.push(DataEffect {
                kind: EffectKind::DroppedRecords.into(),
                id: format!("{}/metrics/{id}", Change::InputFell.as_str()),
                detail: format!(
                    "{id} scrapes only every {} minutes, so its metrics go stale in between",
                    after.as_secs().div_ceil(60)
                ),
            });
        }
        effects
    }

    /// State is stored under a component's ID. One that is removed without a successor is an effect by itself.
    fn abandoned(&self, section: &str) -> Vec<&str> {
        let (old, new) = (all_used(&self.old, section), all_used(&self.new, section));
        // The file receiver names its checkpoints without the underscores of its type.
        let is_same_reader =
            |id: &str, other: &str| id.replace('_', "").starts_with("filelog") && is_respelling(id, other);
        let keeps_place = |id: &str, other: &str| {
            is_same_reader(id, other) && storage(&self.old, section, id) == storage(&self.new, section, other)
        };
        let is_lost = |id: &&str| match storage(&self.old, section, id) {
            None => false,
            place if new.contains(id) => place != storage(&self.new, section, id),
            _ if new.difference(&old).any(|other| keeps_place(id, other)) => false,
            _ => new
                .difference(&old)
                .any(|other| component_type(other) == component_type(id) || is_respelling(id, other)),
        };
        old.iter().copied().filter(is_lost).collect()
    }

    /// What the restart loses or repeats, with the fix.
    pub fn restart_notes(&self) -> Vec<String> {
        let note = |id: &str| {
            self.old.at(&["receivers", id])?;
            let loss = match reads_from_start(&self.new, id) {
                true => "sends its logs again after the restart",
                false => "skips the lines written during the restart",
            };
            let fix = match storage(&self.new, "receivers", id) {
                Some(_) => ", this once",
                None => "; set its `storage` to a file_storage extension",
            };
            (TAILING.contains(&component_type(id).as_str()) && storage(&self.old, "receivers", id).is_none())
                .then(|| format!("{} {loss}{fix}.", name(id)))
        };
        let receivers = all_used(&self.old, "receivers");
        let gaining = receivers.iter().filter(|id| self.rereads_gained_files(id)).map(|id| {
            format!(
                "{} reads the files that it gains from their start. Lines that an earlier revision has sent from them \
                 are sent twice.",
                name(id)
            )
        });
        receivers.iter().copied().filter_map(note).chain(gaining).collect()
    }

    /// A receiver forgets the offset of a file that it stops matching. With stored offsets it ignores `start_at`, and
    /// reads any unknown file whole.
    fn rereads_gained_files(&self, id: &str) -> bool {
        let patterns = |root: &Node, list: &str| -> BTreeSet<String> {
            let items = root.at(&["receivers", id, list]).map_or(&[][..], Node::items);
            items.iter().filter_map(|item| item.text().map(str::to_owned)).collect()
        };
        let has_storage = |root: &Node| storage(root, "receivers", id).is_some();
        let excludes_less = !patterns(&self.old, "exclude").is_subset(&patterns(&self.new, "exclude"));
        let includes_more = !patterns(&self.new, "include").is_subset(&patterns(&self.old, "include"));
        let rereads = has_storage(&self.old) && has_storage(&self.new) && (excludes_less || includes_more);
        // Rotated files are an effect by themselves.
        rereads && self.gained_rotated_file(id, id).is_none()
    }
}
