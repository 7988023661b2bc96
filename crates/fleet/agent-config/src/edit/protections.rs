//! The settings that keep data through an outage or a burst. Without them nothing is lost until the next one, so no gate
//! can see their removal, and the plan names it. A lost storage is named as lost state.

use std::time::Duration;

use fleet_model::assignment::delivery::Signal;
use fleet_model::data_diff::{DataEffect, noun};
use fleet_model::states::EffectKind;
use model::document::tree::{Entry, Node};

use super::{Revisions, all_used, pipelines_of};
use crate::outline::name;
use crate::sampling::{component_type, listed};

/// The Collector's defaults.
const RETRY_TIME: Duration = Duration::from_mins(5);
const QUEUE_SIZE: u64 = 1000;
const REQUESTS: &str = "requests";
const MEMORY_LIMITER: &str = "memorylimiter";

/// A boolean setting that protects data while it is on.
struct Switch {
    section: &'static str,
    path: &'static [&'static str],
    is_default: bool,
    consequence: &'static str,
}

const SWITCHES: [Switch; 6] = [
    Switch {
        section: "exporters",
        path: &["retry_on_failure", "enabled"],
        is_default: true,
        consequence: "no longer retries, so a failed request loses its data",
    },
    Switch {
        section: "exporters",
        path: &["sending_queue", "enabled"],
        is_default: true,
        consequence: "no longer has a queue, so an outage of its backend can lose data at once",
    },
    Switch {
        section: "exporters",
        path: &["remote_write_queue", "enabled"],
        is_default: true,
        consequence: "no longer has a queue, so an outage of its backend can lose data at once",
    },
    Switch {
        section: "exporters",
        path: &["sending_queue", "block_on_overflow"],
        is_default: false,
        consequence: "no longer waits when its queue is full, and rejects data instead",
    },
    Switch {
        section: "processors",
        path: &["block_on_overflow"],
        is_default: true,
        consequence: "no longer waits when its queue is full, and rejects data instead",
    },
    Switch {
        section: "receivers",
        path: &["retry_on_failure", "enabled"],
        is_default: false,
        consequence: "no longer retries, so data that its pipeline refuses is lost",
    },
];

/// A component's settings, if it has any.
#[derive(Clone, Copy)]
struct Settings<'a>(Option<&'a Node>);

impl<'a> Settings<'a> {
    fn text(self, path: &[&str]) -> Option<&'a str> {
        self.0?.at(path).filter(|node| !node.is_null_or_empty())?.text()
    }

    /// `None` for a reference that only the agent can resolve.
    fn is_on(self, switch: &Switch) -> Option<bool> {
        self.text(switch.path).map_or(Some(switch.is_default), |text| text.to_ascii_lowercase().parse().ok())
    }

    fn retry_time(self) -> Option<Duration> {
        let time = self.text(&["retry_on_failure", "max_elapsed_time"]);
        let time = time.map_or(Some(RETRY_TIME), model::duration::parse)?;
        Some(if time.is_zero() { Duration::MAX } else { time })
    }

    fn queue_size(self) -> Option<u64> {
        self.text(&["sending_queue", "queue_size"]).map_or(Some(QUEUE_SIZE), |text| text.parse().ok())
    }

    fn queue_unit(self) -> &'a str {
        self.text(&["sending_queue", "sizer"]).unwrap_or(REQUESTS)
    }

    fn has_write_ahead_log(self) -> bool {
        self.text(&["wal", "directory"]).is_some()
    }
}

/// The settings that protect less, each with its consequence. A limit that stays at or above its default is only tuned.
fn weakened(section: &str, old: Settings<'_>, new: Settings<'_>) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for switch in SWITCHES.iter().filter(|switch| switch.section == section) {
        if old.is_on(switch) != Some(false) && new.is_on(switch) == Some(false) {
            found.push((switch.path.join("."), switch.consequence.to_owned()));
        }
    }
    if section != "exporters" {
        return found;
    }
    if let (Some(before), Some(after)) = (old.retry_time(), new.retry_time())
        && after < before.min(RETRY_TIME)
    {
        let consequence = format!("retries for only {after:?}, so a longer outage loses data");
        found.push(("retry_on_failure.max_elapsed_time".to_owned(), consequence));
    }
    // The default says nothing about a queue of items or bytes.
    let has_other_unit = new.queue_unit() != REQUESTS && new.queue_unit() == old.queue_unit();
    if let (Some(before), Some(after)) = (old.queue_size(), new.queue_size())
        && (after < before.min(QUEUE_SIZE) || (has_other_unit && after <= before / 10))
    {
        let consequence =
            format!("queues only {after} {}, so a shorter outage loses data", name(new.queue_unit()));
        found.push(("sending_queue.queue_size".to_owned(), consequence));
    }
    if old.has_write_ahead_log() && !new.has_write_ahead_log() {
        found.push((
            "wal".to_owned(),
            "no longer has a write-ahead log, so a restart loses its queue".to_owned(),
        ));
    }
    found
}

fn has_memory_limiter(pipeline: &Entry) -> bool {
    listed(pipeline, "processors").any(|id| component_type(id) == MEMORY_LIMITER)
}

/// The extension of that name limits the receivers that have it as a middleware.
fn has_limiting_extension(root: &Node) -> bool {
    let enabled = root.at(&["service", "extensions"]).map_or(&[][..], Node::items);
    enabled.iter().filter_map(|id| id.text()).any(|id| component_type(id) == MEMORY_LIMITER)
}

fn effect(subject: &str, detail: String) -> DataEffect {
    let kind = EffectKind::LostProtection;
    DataEffect { kind: kind.into(), id: format!("{}/{subject}", kind.as_str()), detail }
}

impl Revisions {
    pub(super) fn lost_protections(&self) -> Vec<DataEffect> {
        let mut effects = Vec::new();
        for section in ["receivers", "processors", "exporters"] {
            for [old_id, new_id] in self.successors(section) {
                let old = Settings(self.old.at(&[section, old_id]));
                let new = Settings(self.new.at(&[section, new_id]));
                let id = name(new_id);
                for (setting, consequence) in weakened(section, old, new) {
                    effects.push(effect(&format!("{section}/{id}/{setting}"), format!("{id} {consequence}")));
                }
            }
        }
        for signal in
            Signal::ALL.into_iter().filter(|signal| self.loses_memory_limiter(*signal)).map(Signal::as_str)
        {
            let detail = format!(
                "removes the memory limiter of {}, so a burst can end the Collector and lose its queues",
                noun(signal)
            );
            effects.push(effect(&format!("memory_limiter/{signal}"), detail));
        }
        effects
    }

    /// The components that stay, and each that the only new one of its type replaces.
    fn successors(&self, section: &str) -> Vec<[&str; 2]> {
        let mut pairs = self.kept(section);
        let (before, after) = (all_used(&self.old, section), all_used(&self.new, section));
        for id in before.difference(&after).copied() {
            let same_type =
                after.difference(&before).filter(|other| component_type(other) == component_type(id));
            if let [other] = same_type.copied().collect::<Vec<_>>()[..]
                && !pairs.contains(&[id, other])
            {
                pairs.push([id, other]);
            }
        }
        pairs
    }

    /// Whether a pipeline goes on without its memory limiter, under its own name or another.
    fn loses_memory_limiter(&self, signal: Signal) -> bool {
        if has_limiting_extension(&self.new) {
            return false;
        }
        let mut limited = pipelines_of(&self.old, signal).filter(|old| has_memory_limiter(old));
        limited.any(|old| match pipelines_of(&self.new, signal).find(|new| new.key == old.key) {
            Some(new) => !has_memory_limiter(new),
            None => {
                let is_added =
                    |new: &&Entry| pipelines_of(&self.old, signal).all(|known| known.key != new.key);
                let added: Vec<_> = pipelines_of(&self.new, signal).filter(is_added).collect();
                !added.is_empty() && !added.into_iter().any(has_memory_limiter)
            }
        })
    }
}
