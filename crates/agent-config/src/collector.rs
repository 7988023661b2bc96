//! What a configuration of an OpenTelemetry Collector means: components by kind, and the pipelines that use them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::document::tree::{Entry, Node, Place, Value};
pub use model::states::Area;

use crate::check::typos::misspelling;

/// Something to say about a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remark {
    /// Where.
    pub place: Place,
    /// Whether a Collector would not start with it.
    pub is_error: bool,
    /// What.
    pub message: String,
}

/// Whether this is a Collector's configuration: it has pipelines.
pub fn is_collector(root: &Node) -> bool {
    pipelines(root).is_some()
}

/// Whether this is at least a part of a Collector's configuration, such as an overlay without pipelines.
pub(super) fn has_sections(root: &Node) -> bool {
    root.entries().iter().any(|entry| entry.key.split("::").next().is_some_and(is_section))
}

/// Whether a Collector encoded this. Until it has reported, its supervisor sends the merged files instead.
pub(super) fn has_defaults(root: &Node) -> bool {
    root.get("connectors").is_some() && root.at(&["service", "telemetry", "logs", "sampling"]).is_some()
}

fn is_section(key: &str) -> bool {
    key == "service" || Area::COMPONENTS.iter().any(|area| area.section() == Some(key))
}

/// The pipelines by name.
pub(super) fn pipelines(root: &Node) -> Option<&[Entry]> {
    match &root.at(&["service", "pipelines"])?.value {
        Value::Map(entries) => Some(entries),
        Value::Scalar(_) | Value::List(_) => None,
    }
}

/// The components of an area; none when there is no such section.
pub(super) fn components(root: &Node, area: Area) -> &[Entry] {
    area.section().and_then(|section| root.get(section)).map_or(&[], |section| section.entries())
}

/// The ids in a list of a pipeline or of `service.extensions`. What only the agent can resolve (`${…}`) is left out.
pub(super) fn ids(list: Option<&Arc<Node>>) -> impl Iterator<Item = (&str, Place)> {
    let (one, many) = match list.map(|list| &list.value) {
        Some(Value::List(items)) => (None, items.as_slice()),
        Some(Value::Scalar(_)) => (list, [].as_slice()),
        Some(Value::Map(_)) | None => (None, [].as_slice()),
    };
    let nodes = one.into_iter().chain(many).filter(|item| !item.is_nothing());
    nodes.filter_map(|item| Some((item.text()?.trim(), item.place))).filter(|(id, _)| !is_template(id))
}

/// Whether a text holds something that only the agent can resolve, such as `${env:HOST}`.
pub(super) fn is_template(text: &str) -> bool {
    text.contains("${")
}

/// What a Collector, or its operator, would have to say about this configuration. `is_whole`: the agent has no
/// local files that could complete it.
pub fn remarks(root: &Node, is_whole: bool) -> Vec<Remark> {
    let Some(pipelines) = pipelines(root) else { return Vec::new() };
    let mut review = Review { root, is_whole, used: BTreeMap::new(), remarks: Vec::new() };
    review.top_level();
    for pipeline in pipelines {
        review.pipeline(pipeline);
    }
    review.extensions();
    review.unused();
    review.remarks
}

struct Review<'a> {
    root: &'a Node,
    is_whole: bool,
    /// Where ids are used: in pipelines by the list's name, extensions by theirs.
    used: BTreeMap<&'static str, BTreeSet<&'a str>>,
    remarks: Vec<Remark>,
}

impl<'a> Review<'a> {
    fn error(&mut self, place: Place, message: String) {
        self.remarks.push(Remark { place, is_error: true, message });
    }

    fn warning(&mut self, place: Place, message: String) {
        self.remarks.push(Remark { place, is_error: false, message });
    }

    /// Something is missing that the agent's local files could supply.
    fn missing(&mut self, place: Place, message: String) {
        self.remarks.push(Remark { place, is_error: self.is_whole, message });
    }

    fn top_level(&mut self) {
        let sections: Vec<_> = Area::COMPONENTS.iter().filter_map(|area| area.section()).collect();
        for entry in self.root.entries().iter().filter(|entry| !is_section(&entry.key)) {
            let hint = misspelling(&entry.key, &sections).map(|word| format!("; did you mean {word}?"));
            let message =
                format!("unknown Collector section {}{}", name(&entry.key), hint.unwrap_or_default());
            self.warning(entry.place, message);
        }
    }

    fn pipeline(&mut self, pipeline: &'a Entry) {
        let title = format!("the pipeline {}", name(&pipeline.key));
        let signal = pipeline.key.split('/').next().unwrap_or_default().trim();
        if !["traces", "metrics", "logs", "profiles"].contains(&signal) {
            let message = format!("{title} has an unknown signal; use traces, metrics, logs or profiles");
            self.warning(pipeline.place, message);
        }
        for entry in pipeline.value.entries() {
            if let Some(word) = misspelling(&entry.key, &["receivers", "processors", "exporters"]) {
                self.warning(
                    entry.place,
                    format!("unknown key {} in {title}; did you mean {word}?", name(&entry.key)),
                );
            }
        }
        for area in [Area::Receiver, Area::Processor, Area::Exporter] {
            let section = area.section().unwrap_or_default();
            let list = pipeline.value.get(section);
            let is_empty = list.is_none_or(|list| list.is_nothing());
            if is_empty && area != Area::Processor && !pipeline.value.text().is_some_and(is_template) {
                // An absent list can come from the agent's local files; an empty one replaces theirs.
                if list.is_none() && !self.is_whole && matches!(pipeline.value.value, Value::Map(_)) {
                    let message =
                        format!("{title} has no {section}; the agent's local files must supply them");
                    self.warning(pipeline.place, message);
                } else {
                    self.error(pipeline.place, format!("{title} has no {section}"));
                }
            }
            self.uses(&title, area, list);
        }
    }

    /// The components that a list names.
    fn uses(&mut self, title: &str, area: Area, list: Option<&'a Arc<Node>>) {
        let section = area.section().unwrap_or_default();
        let mut here = BTreeSet::new();
        for (id, place) in ids(list) {
            if !here.insert(id) {
                self.warning(place, format!("{title} lists {} twice", name(id)));
            }
            if !self.is_defined(area, id) {
                self.missing(place, format!("{title} uses the {area} {}, which is not defined", name(id)));
            }
        }
        self.used.entry(section).or_default().extend(here);
    }

    fn is_defined(&self, area: Area, id: &str) -> bool {
        let areas: &[Area] = match area {
            Area::Receiver => &[Area::Receiver, Area::Connector],
            Area::Exporter => &[Area::Exporter, Area::Connector],
            _ => &[area],
        };
        areas.iter().any(|area| {
            let section = area.section().and_then(|section| self.root.get(section));
            section.is_some_and(|section| {
                section.text().is_some_and(is_template)
                    || section.entries().iter().any(|entry| entry.key.trim() == id)
            })
        })
    }

    fn extensions(&mut self) {
        let list = self.root.at(&["service"]).and_then(|service| service.get("extensions"));
        for (id, place) in ids(list) {
            // A supervisor adds some of its own, so that this one may be right.
            if !self.is_defined(Area::Extension, id) {
                self.missing(place, format!("the extension {} is not defined", name(id)));
            }
            self.used.entry("extensions").or_default().insert(id);
        }
    }

    fn unused(&mut self) {
        for area in Area::COMPONENTS {
            for entry in components(self.root, area) {
                if let Some(message) = self.why_unused(area, &entry.key) {
                    self.warning(entry.place, message);
                }
            }
        }
    }

    fn why_unused(&self, area: Area, key: &str) -> Option<String> {
        let id = key.trim();
        let is_used = |section: &str| self.used.get(section).is_some_and(|ids| ids.contains(id));
        match area {
            Area::Connector => match (is_used("receivers"), is_used("exporters")) {
                (true, true) => None,
                (false, false) => Some(format!("no pipeline uses the connector {}", name(id))),
                (false, true) => Some(format!("no pipeline receives from the connector {}", name(id))),
                (true, false) => Some(format!("no pipeline exports to the connector {}", name(id))),
            },
            Area::Extension if is_used("extensions") => None,
            Area::Extension => {
                Some(format!("the extension {} is not listed in service.extensions", name(id)))
            }
            area if area.section().is_some_and(is_used) => None,
            area => Some(format!("no pipeline uses the {area} {}", name(id))),
        }
    }
}

/// A name in a message: short, and in quotes when it could be misread.
fn name(text: &str) -> String {
    let short: String = text.chars().take(64).collect();
    let is_plain = !short.is_empty() && short.chars().all(|c| c.is_alphanumeric() || "/_-.".contains(c));
    if is_plain { short } else { format!("{short:?}") }
}
