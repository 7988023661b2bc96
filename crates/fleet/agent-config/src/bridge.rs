//! The OpAMP Bridge of the OpenTelemetry Operator. Its configuration is a set of `OpenTelemetryCollector` resources keyed
//! by `NAMESPACE/NAME`, and it deletes every managed resource that an offer lacks. A revision is therefore a [`Change`]
//! to what the Bridge reports: it sets the resources that it names, and deletes those whose file is `$patch: delete`.

pub mod cluster;
pub mod resource;
pub mod standalone;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::document::tree::Node;
use model::{Attributes, Selector};
use opamp_proto::wire::{AgentConfigFile, ComponentHealth};

use crate::collector::{has_sections, pipelines};
use crate::{ConfigFiles, yaml};

/// The files of an offer or of an effective configuration, by name.
pub type Files = BTreeMap<String, AgentConfigFile>;

const MODE_ATTRIBUTE: &str = "opentelemetry.io/opamp.bridge.mode";
/// The `service.name` of a Bridge. Older versions report no mode.
const SERVICE_NAME: &str = "io.opentelemetry.operator-opamp-bridge";
const REPORTING_LABEL: &str = "opentelemetry.io/opamp-reporting";
/// Metadata that the API server sets. It refuses to create a resource that has a `resourceVersion`.
const SERVER_METADATA: [&str; 5] =
    ["resourceVersion", "uid", "generation", "creationTimestamp", "managedFields"];

/// Whether an agent is a Bridge in operator mode. In standalone mode it takes plain Collector files.
pub fn is_bridge(attributes: &Attributes) -> bool {
    let attribute_is = |key, text| attributes.get(key).is_some_and(|value| value.text_equals(text));
    attribute_is(MODE_ATTRIBUTE, "operator")
        || (attribute_is("service.name", SERVICE_NAME) && attributes.get(MODE_ATTRIBUTE).is_none())
}

/// Returns selectors equivalent to `is_bridge`: a Bridge matches at least one.
pub fn selectors() -> Vec<Selector> {
    let texts =
        [format!("{MODE_ATTRIBUTE}=operator"), format!("service.name={SERVICE_NAME},!{MODE_ATTRIBUTE}")];
    texts.iter().filter_map(|text| Selector::parse(text).ok()).collect()
}

fn is_resource_key(name: &str) -> bool {
    name.split_once('/')
        .is_some_and(|(namespace, name)| !namespace.is_empty() && !name.is_empty() && !name.contains('/'))
}

fn parse(body: &[u8]) -> Option<Arc<Node>> {
    yaml::parse(body).ok().flatten()
}

fn text<'n>(root: Option<&'n Node>, path: &[&str]) -> Option<&'n str> {
    root?.at(path)?.text()
}

/// Classification of a revision's files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The resources that it sets on a Bridge.
    pub resources: BTreeSet<String>,
    /// The resources that it deletes.
    pub deletions: BTreeSet<String>,
    /// Whether it configures a Collector directly, perhaps as an overlay.
    pub is_collector: bool,
    /// Whether it defines Collector pipelines.
    pub has_pipelines: bool,
    /// The first file that a Bridge cannot accept.
    plain_file: Option<String>,
    /// Whether it has a file that only a Bridge can accept.
    needs_bridge: bool,
}

impl Contents {
    /// Classifies files by name and content. Content types do not count, since agents ignore them.
    pub fn of(files: &ConfigFiles) -> Self {
        let mut contents = Self::default();
        for file in files {
            let (name, root) = (file.name.clone(), parse(file.body.as_bytes()));
            let is_deletion = root.as_deref().is_some_and(resource::is_deletion);
            let is_collector = root.as_deref().is_some_and(has_sections);
            let expanded = crate::document::merge(root.clone());
            contents.is_collector |= is_collector;
            contents.has_pipelines |=
                expanded.as_deref().and_then(pipelines).is_some_and(|all| !all.is_empty());
            contents.needs_bridge |= root.as_deref().is_some_and(resource::is_resource);
            if is_collector || !is_resource_key(&name) {
                contents.plain_file.get_or_insert(name);
            } else if is_deletion {
                contents.needs_bridge = true;
                contents.deletions.insert(name);
            } else {
                contents.resources.insert(name);
            }
        }
        contents
    }

    /// Returns why the revision must not be offered to an agent.
    pub fn rejection_reason(&self, is_bridge: bool) -> Option<String> {
        match &self.plain_file {
            Some(name) if is_bridge => Some(format!(
                "an OpAMP Bridge takes only OpenTelemetryCollector resources in files named NAMESPACE/NAME, and \
                 {name:?} is not one"
            )),
            _ if self.needs_bridge && !is_bridge => Some(
                "the configuration holds Kubernetes resources, which only an OpAMP Bridge takes".to_owned(),
            ),
            _ => None,
        }
    }
}

/// The resources that a Bridge lists in its health, which it refreshes with every heartbeat.
pub fn listed_resources(health: ComponentHealth) -> BTreeSet<String> {
    health.component_health_map.into_keys().filter(|name| is_resource_key(name)).collect()
}

/// The reported files that a Bridge could delete. Only a resource that is known to be read-only is left out.
fn managed(reported: &Files) -> impl Iterator<Item = (&String, &AgentConfigFile)> {
    reported
        .iter()
        .filter(|(name, file)| is_resource_key(name) && !is_reporting(parse(&file.body).as_deref()))
}

fn is_reporting(root: Option<&Node>) -> bool {
    text(root, &["metadata", "labels", REPORTING_LABEL])
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The change that an operator requested on a Bridge.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Change {
    /// The resources to create or update.
    pub set: Files,
    /// The resources to delete. This wins over `set`.
    pub delete: BTreeSet<String>,
}

impl Change {
    /// The files to offer: the change, and every other managed resource exactly as it was `reported`.
    ///
    /// # Errors
    /// A resource is `listed` in the Bridge's health but was not reported, so the offer could not carry it.
    pub fn offer(&self, reported: &Files, listed: &BTreeSet<String>) -> Result<Files, String> {
        if let Some(name) = listed.iter().find(|name| !reported.contains_key(*name) && !self.affects(name)) {
            return Err(format!(
                "the Bridge lists {name} in its health but not in its effective configuration, so an offer could \
                 delete it; nothing is offered until the two agree"
            ));
        }
        let all = managed(reported).chain(&self.set).filter(|(name, _)| !self.delete.contains(*name));
        Ok(all.map(|(name, file)| (name.clone(), file.clone())).collect())
    }

    /// The reported resources that the change overwrites or deletes, in a form that can be offered again.
    pub fn replaced(&self, reported: &Files) -> Files {
        let replaced = managed(reported).filter(|(name, _)| self.affects(name));
        replaced.map(|(name, file)| (name.clone(), resource::stripped(file, &[]))).collect()
    }

    fn affects(&self, name: &str) -> bool {
        self.set.contains_key(name) || self.delete.contains(name)
    }
}
