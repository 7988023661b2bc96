//! What an agent loses when one configuration replaces another. Plans print these effects, and the server withholds an
//! offer until they are confirmed.

use std::fmt;

use fleet_model::states::EffectKind;
use serde::{Deserialize, Serialize};

use crate::collector::is_respelling;
use crate::outline::{Components, Outline, Pipeline, Queue, Requirement};

const UNKNOWN_CONFIG: &str = "it replaces a configuration that the database does not know, as after a return to an \
    older copy of it (muster configs import saves what an agent runs)";

/// Stored as JSON once confirmed. The most serious kinds come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// A base and its layers do not fit together.
    InvalidMerge(Requirement),
    /// A configuration without layers drops something that it still refers to.
    Undefined(Requirement),
    LostPipeline(String),
    LostExporter {
        pipeline: String,
        id: String,
    },
    LostReceiver {
        pipeline: String,
        id: String,
    },
    LostLayer(String),
    /// The restart that applies a configuration discards this exporter's queue.
    LostQueue(String),
    /// The agent has applied a configuration that the database does not know, so its losses are unknown too.
    UnknownConfig,
}

/// An exporter whose queue is not empty and has recently failed to drain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    pub exporter: String,
    /// Whether it has sent nothing for longer than a batch usually waits.
    pub is_stuck: bool,
}

/// The effects of sending `next` to an agent that has `current`. Renaming a component or a pipeline has none.
pub fn effects(current: &Outline, next: &Outline) -> Vec<Effect> {
    let mut all = Vec::new();
    for requirement in next.missing.difference(&current.missing) {
        if !(current.layers.is_empty() && next.layers.is_empty()) {
            all.push(Effect::InvalidMerge(requirement.clone()));
        } else if current.provided.contains(requirement) {
            all.push(Effect::Undefined(requirement.clone()));
        }
    }
    for (name, before) in &current.pipelines {
        let Some(after) = next.pipelines.get(name).or_else(|| successor(name, before, current, next)) else {
            all.push(Effect::LostPipeline(name.clone()));
            continue;
        };
        let exporters = dropped(&before.exporters, &after.exporters);
        all.extend(exporters.map(|id| Effect::LostExporter { pipeline: name.clone(), id: id.clone() }));
        let receivers = dropped(&before.receivers, &after.receivers)
            .filter(|id| !has_moved(id, name, before, current, next));
        all.extend(receivers.map(|id| Effect::LostReceiver { pipeline: name.clone(), id: id.clone() }));
    }
    all.extend(current.layers.difference(&next.layers).cloned().map(Effect::LostLayer));
    all.sort_unstable();
    all
}

/// What `next` newly refers to without defining it. That is no effect, because an agent's local files may define it.
pub fn unresolved(current: &Outline, next: &Outline) -> Vec<Effect> {
    let has_layers = !(current.layers.is_empty() && next.layers.is_empty());
    let added =
        next.missing.difference(&current.missing).filter(|missing| !current.provided.contains(missing));
    added.filter(|_| !has_layers).cloned().map(Effect::Undefined).collect()
}

/// The queues that an agent with `current` would lose by restarting with `next`. A persistent queue is
/// stored under its exporter's ID, so a new name abandons it.
pub fn lost_queues(current: &Outline, next: &Outline, backlogs: &[Backlog]) -> Vec<Effect> {
    let is_lost = |backlog: &&Backlog| match current.queue(&backlog.exporter).unwrap_or_default() {
        Queue::Memory => true,
        Queue::Batching => backlog.is_stuck,
        Queue::Persistent => next.queue(&backlog.exporter) != Some(Queue::Persistent),
    };
    backlogs.iter().filter(is_lost).map(|backlog| Effect::LostQueue(backlog.exporter.clone())).collect()
}

/// A new pipeline that carries the same signal from the same receivers to the same exporters.
fn successor<'a>(
    name: &str,
    before: &Pipeline,
    current: &Outline,
    next: &'a Outline,
) -> Option<&'a Pipeline> {
    let carries_on = |(other, after): &(&String, &Pipeline)| {
        let mut lost =
            dropped(&before.receivers, &after.receivers).chain(dropped(&before.exporters, &after.exporters));
        let is_new = !current.pipelines.contains_key(*other);
        is_new && other.split('/').next() == name.split('/').next() && lost.next().is_none()
    };
    // An overlay that only adds processors says nothing about the data of its pipeline.
    let is_known = !before.receivers.is_empty() && !before.exporters.is_empty();
    next.pipelines.iter().find(carries_on).map(|(_, after)| after).filter(|_| is_known)
}

/// Whether a receiver of the pipeline `name` has joined another one, which carries its signal to the same exporters.
fn has_moved(id: &str, name: &str, before: &Pipeline, current: &Outline, next: &Outline) -> bool {
    let takes_over = |(other, after): (&String, &Pipeline)| {
        other.split('/').next() == name.split('/').next()
            && after.receivers.contains_key(id)
            && current.pipelines.get(other).is_none_or(|it| !it.receivers.contains_key(id))
            && dropped(&before.exporters, &after.exporters).next().is_none()
    };
    !before.exporters.is_empty() && next.pipelines.iter().any(takes_over)
}

fn dropped<'a>(before: &'a Components, after: &'a Components) -> impl Iterator<Item = &'a String> {
    let is_renamed = |digest: &Option<u64>| digest.is_some() && after.values().any(|other| other == digest);
    // It stays the same component, and `crate::edit` compares its settings if both sides define it.
    let is_respelled = move |id: &str| {
        after.iter().any(|(other, digest)| {
            digest.is_some() && !before.contains_key(other) && is_respelling(id, other)
        })
    };
    before
        .iter()
        .filter(move |(id, digest)| !after.contains_key(*id) && !is_renamed(digest))
        .filter(move |(id, digest)| digest.is_none() || !is_respelled(id))
        .map(|(id, _)| id)
}

impl Effect {
    /// Identifies it, whatever its wording.
    pub fn id(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub fn from_id(id: &str) -> Option<Self> {
        serde_json::from_str(id).ok()
    }

    /// The entry of `accept` with which a commit says that it intends this; `None` if only a person can.
    pub fn declaration(&self) -> Option<String> {
        let kind = self.kind().as_str();
        match self {
            Self::LostPipeline(name) => Some(format!("{kind}/{name}")),
            Self::LostExporter { pipeline, id } | Self::LostReceiver { pipeline, id } => {
                Some(format!("{kind}/{id} of {pipeline}"))
            }
            _ => None,
        }
    }

    pub const fn kind(&self) -> EffectKind {
        match self {
            Self::InvalidMerge(_) => EffectKind::InvalidMerge,
            Self::Undefined(_) => EffectKind::UndefinedComponent,
            Self::LostPipeline(_) => EffectKind::LostPipeline,
            Self::LostExporter { .. } => EffectKind::LostExporter,
            Self::LostReceiver { .. } => EffectKind::LostReceiver,
            Self::LostLayer(_) => EffectKind::LostLayer,
            Self::LostQueue(_) => EffectKind::LostQueue,
            Self::UnknownConfig => EffectKind::UnknownConfig,
        }
    }

    /// The exporters and receivers that a lost pipeline of `current` takes with it. Other effects have no parts.
    pub fn parts(&self, current: &Outline) -> Vec<Self> {
        let Self::LostPipeline(name) = self else { return Vec::new() };
        let Some(lost) = current.pipelines.get(name) else { return Vec::new() };
        let exporter = |id: &String| Self::LostExporter { pipeline: name.clone(), id: id.clone() };
        let receiver = |id: &String| Self::LostReceiver { pipeline: name.clone(), id: id.clone() };
        lost.exporters.keys().map(exporter).chain(lost.receivers.keys().map(receiver)).collect()
    }

    /// Whether an outline has the thing that this effect takes away.
    pub fn takes_from(&self, outline: &Outline) -> bool {
        let find = |name: &String| outline.pipelines.get(name);
        match self {
            Self::InvalidMerge(it) | Self::Undefined(it) => outline.provided.contains(it),
            Self::LostPipeline(name) => find(name).is_some(),
            Self::LostExporter { pipeline, id } => {
                find(pipeline).is_some_and(|it| it.exporters.contains_key(id))
            }
            Self::LostReceiver { pipeline, id } => {
                find(pipeline).is_some_and(|it| it.receivers.contains_key(id))
            }
            Self::LostLayer(name) => outline.layers.contains(name),
            Self::LostQueue(exporter) => outline.queue(exporter).is_some(),
            Self::UnknownConfig => false,
        }
    }

    /// Whether it concerns something that `current` does not define, and that an agent's local files therefore may.
    pub fn depends_on_local_files(&self, current: &Outline) -> bool {
        matches!(self, Self::InvalidMerge(_) | Self::LostQueue(_)) && !self.takes_from(current)
    }

    /// Whether an agent's effective configuration shows that its local files prevent the effect.
    pub fn is_prevented(&self, current: &Outline, effective: &Outline) -> bool {
        self.depends_on_local_files(current)
            && match self {
                Self::LostQueue(exporter) => effective.queue(exporter) == Some(Queue::Persistent),
                _ => self.takes_from(effective),
            }
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Component(area, id) => write!(f, "the {area} {id} is used but not defined"),
            Self::Enabled(id) => write!(f, "the extension {id} is used but not in service.extensions"),
            Self::List(pipeline, list) => write!(f, "the pipeline {pipeline} has no {list}"),
            Self::ConnectorEnd(id, list) => write!(f, "no pipeline has the connector {id} among its {list}"),
        }
    }
}

/// One line of a plan. It names components, and quotes no settings.
impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&model::wording::sentence(match self {
            Self::InvalidMerge(requirement) => format!("invalid merge: {requirement}"),
            Self::Undefined(requirement) => format!("{requirement}, unless local files provide that"),
            Self::LostPipeline(name) => format!("the pipeline {name} stops"),
            Self::LostExporter { pipeline, id } => format!("the pipeline {pipeline} stops sending to {id}"),
            Self::LostReceiver { pipeline, id } => {
                format!("the pipeline {pipeline} stops receiving from {id}")
            }
            Self::LostLayer(name) => format!("the layer {name} is removed"),
            Self::LostQueue(exporter) => format!("a restart loses the data queued for {exporter}"),
            Self::UnknownConfig => UNKNOWN_CONFIG.to_owned(),
        }))
    }
}

#[cfg(test)]
mod tests;
