//! Component types that a new Collector build knows under another name, and configurations with those names.
//!
//! A Collector declares the Go module of each type. Its available components include deprecated aliases, and the output
//! of `otelcol components` has only the present names. A type is renamed if its module has another name in the new build.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::document::tree::{Node, Position};
use model::document::yaml::Budget;
use opamp_proto::wire::ComponentDetails;
use serde::{Deserialize, Serialize};

use crate::collector::{self, Area};
use crate::{ConfigFile, ConfigFiles, Format, document};

/// The attribute of an available component that has its module and version.
const MODULE_KEY: &str = "code.namespace";
/// The settings of a component that name extensions.
const EXTENSION_KEYS: [&str; 4] = ["authenticator", "encoding", "storage", "watch_observers"];
/// The Collector's own limit.
const MAX_TYPE_LEN: usize = 63;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message, Serialize, Deserialize)]
pub struct Rename {
    /// Such as `exporters`.
    #[prost(string, tag = "1")]
    pub section: String,
    #[prost(string, tag = "2")]
    pub from: String,
    #[prost(string, tag = "3")]
    pub to: String,
}

impl Rename {
    /// Whether it has a section of components and two types, so that it can change nothing else in a file.
    pub fn is_valid(&self) -> bool {
        let is_type = |text: &str| {
            text.len() <= MAX_TYPE_LEN
                && text.starts_with(|c: char| c.is_ascii_alphabetic())
                && text.chars().all(is_type_character)
        };
        Area::COMPONENTS.iter().any(|area| area.section() == Some(self.section.as_str()))
            && is_type(&self.from)
            && is_type(&self.to)
    }
}

fn is_type_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// The module of each type, by section and type.
pub type Modules = BTreeMap<(String, String), String>;

fn without_version(module: &str) -> Option<String> {
    module.trim_matches(['"', '\'', ' ']).split_whitespace().next().map(str::to_owned)
}

/// Reads the output of `otelcol components`, which may be mixed with log lines.
pub fn listed(output: &str) -> Modules {
    let mut modules = Modules::new();
    let mut section = "";
    let mut name = "";
    for line in output.lines() {
        let field = line.trim_start_matches([' ', '-']);
        if let Some(text) = field.strip_prefix("name: ") {
            name = text.trim();
        } else if let Some(text) = field.strip_prefix("module: ") {
            let name = std::mem::take(&mut name);
            if let Some(module) = without_version(text).filter(|_| !name.is_empty()) {
                modules.insert((section.to_owned(), name.to_owned()), module);
            }
        } else if let Some(key) = line.trim_end().strip_suffix(':').filter(|_| field == line) {
            section = key;
        }
    }
    modules
}

/// The modules of a Collector's available components.
pub fn available(components: &BTreeMap<String, ComponentDetails>) -> Modules {
    let mut modules = Modules::new();
    for (section, details) in components {
        for (name, component) in &details.sub_component_map {
            let Some(pair) = component.metadata.iter().find(|pair| pair.key == MODULE_KEY) else { continue };
            let text = fleet_model::attribute::from_wire(pair.clone()).value.to_string();
            modules.extend(without_version(&text).map(|module| ((section.clone(), name.clone()), module)));
        }
    }
    modules
}

/// The renames from the build that has `old_available` and `old_listed` to the one that has `new_listed`.
pub fn declared(old_available: &Modules, old_listed: &Modules, new_listed: &Modules) -> Vec<Rename> {
    let mut old = old_available.clone();
    old.extend(old_listed.clone());
    let mut renames = Vec::new();
    for (key @ (section, from), module) in &old {
        if new_listed.contains_key(key) {
            continue;
        }
        let same_module =
            new_listed.iter().filter(|((other, _), found)| other == section && *found == module);
        let successors: Vec<_> = same_module.map(|(successor, _)| successor).collect();
        // A module with several components does not tell which one succeeds.
        let &[successor] = successors.as_slice() else { continue };
        // The old build had both, so they are different components.
        if old_listed.contains_key(key) && old_listed.contains_key(successor) {
            continue;
        }
        renames.push(Rename { section: section.clone(), from: from.clone(), to: successor.1.clone() });
    }
    renames
}

/// The files with these renames, and the renames that changed something. Comments and layout stay as they are.
pub fn apply(files: &ConfigFiles, renames: &[Rename]) -> Option<(ConfigFiles, Vec<Rename>)> {
    let mut applied = Vec::new();
    let mut renamed = Vec::new();
    for file in files.iter() {
        // Only the YAML parser gives positions, and it reads JSON too.
        let format = if matches!(file.format(), Format::Other) { Format::Other } else { Format::Yaml };
        let parsed = document::read(format, &file.body, 0, &mut Budget::default());
        let edits = match parsed.ok().and_then(|document| document.root) {
            Some(root) => Finder { root: &root, renames, edits: BTreeMap::new() }.find(),
            None => BTreeMap::new(),
        };
        let mut lines: Vec<_> = file.body.split_inclusive('\n').map(str::to_owned).collect();
        // From the end, so that an edit moves no other.
        for (position, rename) in edits.into_iter().rev() {
            let line = (position.line as usize).checked_sub(1).and_then(|index| lines.get_mut(index));
            if line.and_then(|line| replace(line, position.column, rename)).is_some() {
                applied.push(rename.clone());
            }
        }
        renamed.push(ConfigFile { body: lines.concat(), ..file.clone() });
    }
    applied.sort_unstable();
    applied.dedup();
    if applied.is_empty() {
        return None;
    }
    Some((ConfigFiles::try_new(renamed).ok()?, applied))
}

/// Replaces the type of the ID at a column. `None` if something else is there, such as a YAML alias.
fn replace(line: &mut String, column: u32, rename: &Rename) -> Option<()> {
    let (offset, _) = line.char_indices().nth((column as usize).checked_sub(1)?)?;
    let id = line[offset..].trim_start_matches(['"', '\'']);
    if id.strip_prefix(rename.from.as_str())?.starts_with(is_type_character) {
        return None;
    }
    let start = line.len() - id.len();
    line.replace_range(start..start + rename.from.len(), &rename.to);
    Some(())
}

/// Finds where one file defines or uses renamed components.
struct Finder<'a, 'r> {
    root: &'a Node,
    renames: &'r [Rename],
    edits: BTreeMap<Position, &'r Rename>,
}

impl<'r> Finder<'_, 'r> {
    fn find(mut self) -> BTreeMap<Position, &'r Rename> {
        let root = self.root;
        for area in Area::COMPONENTS {
            for entry in collector::components(root, area) {
                self.note(area, &entry.key, entry.position);
                self.settings(&entry.value);
            }
        }
        self.list(Area::Extension, root.get("service").and_then(|service| service.get("extensions")));
        for pipeline in collector::pipelines(root).unwrap_or_default() {
            for area in [Area::Receiver, Area::Processor, Area::Exporter] {
                self.list(area, area.section().and_then(|section| pipeline.value.get(section)));
            }
        }
        self.edits
    }

    fn settings(&mut self, node: &Node) {
        for entry in node.entries() {
            if EXTENSION_KEYS.contains(&entry.key.as_str()) {
                self.list(Area::Extension, Some(&entry.value));
            }
            self.settings(&entry.value);
        }
    }

    fn list(&mut self, area: Area, list: Option<&Arc<Node>>) {
        for (id, position) in collector::ids(list) {
            let may_be_connector = matches!(area, Area::Receiver | Area::Exporter) && !self.defines(area, id);
            // Another file may define it, as either.
            if !(may_be_connector && self.defines(Area::Connector, id)) {
                self.note(area, id, position);
            }
            if may_be_connector {
                self.note(Area::Connector, id, position);
            }
        }
    }

    fn defines(&self, area: Area, id: &str) -> bool {
        collector::components(self.root, area).iter().any(|entry| entry.key == id)
    }

    fn note(&mut self, area: Area, id: &str, position: Position) {
        let kind = id.split('/').next().unwrap_or(id);
        let renames = self.renames;
        let is_for_it =
            |rename: &&Rename| Some(rename.section.as_str()) == area.section() && rename.from == kind;
        let Some(rename) = renames.iter().find(is_for_it) else { return };
        // Two components would become one.
        if !self.defines(area, &id.replacen(kind, &rename.to, 1)) {
            self.edits.entry(position).or_insert(rename);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rename(section: &str, from: &str, to: &str) -> Rename {
        Rename { section: section.into(), from: from.into(), to: to.into() }
    }

    fn exporters(all: &[(&str, &str)]) -> Modules {
        let entry = |(name, module): &(&str, &str)| {
            format!(
                "    - name: {name}\n      module: {module} v0.1.0\n      stability:\n        logs: Beta\n"
            )
        };
        let entries: String = all.iter().map(entry).collect();
        listed(&format!(
            "a warning\nexporters:\n{entries}providers:\n    - scheme: env\n      module: env v1\n"
        ))
    }

    fn renamed(name: &str, body: &str) -> Option<String> {
        let renames = [
            rename("exporters", "otlp", "otlp_grpc"),
            rename("exporters", "otlphttp", "otlp_http"),
            rename("connectors", "spanmetrics", "span_metrics"),
            rename("extensions", "filestorage", "file_storage"),
        ];
        let files = ConfigFiles::try_new([ConfigFile::new(name, None, body)]).unwrap();
        Some(apply(&files, &renames)?.0.into_vec().remove(0).body)
    }

    #[test]
    fn a_type_is_renamed_if_its_module_has_another_name() {
        let new = exporters(&[("otlp_http", "m/http"), ("debug", "m/debug")]);
        assert_eq!(new.len(), 2);
        let expected = [rename("exporters", "otlphttp", "otlp_http")];
        let before_aliases = exporters(&[("otlphttp", "m/http"), ("debug", "m/debug"), ("gone", "m/gone")]);
        assert_eq!(declared(&Modules::new(), &before_aliases, &new), expected);
        let with_alias = exporters(&[("otlphttp", "m/http"), ("otlp_http", "m/http")]);
        assert_eq!(declared(&with_alias, &new, &new), expected);
        assert!(declared(&with_alias, &with_alias, &new).is_empty(), "two components of one module");
    }

    #[test]
    fn only_the_ids_of_components_change() {
        let text = |grpc: &str, http: &str, connector: &str, storage: &str| {
            format!(
                "# otlphttp é\nreceivers:\n  otlp: {{}}\nexporters:\n  {grpc}/a:\n    endpoint: otlp:4317\n  \
                 \"{http}\":\n    sending_queue: {{storage: {storage}}}\nconnectors:\n  {connector}:\n\
                 extensions:\n  {storage}:\nservice:\n  extensions: [{storage}]\n  pipelines:\n    traces:\n      \
                 receivers: [otlp]\n      exporters: [{grpc}/a, '{http}', {connector}]  # otlp\n    metrics:\n      \
                 receivers:\n        - {connector}\n      exporters: [{grpc}/a]\n"
            )
        };
        let new = text("otlp_grpc", "otlp_http", "span_metrics", "file_storage");
        assert_eq!(
            renamed("a.yaml", &text("otlp", "otlphttp", "spanmetrics", "filestorage")),
            Some(new.clone())
        );
        assert_eq!(renamed("a.yaml", &new), None);
    }

    #[test]
    fn json_and_overlays_are_renamed_but_two_components_never_merge() {
        let overlay = r#"{"service": {"pipelines": {"logs": {"exporters": ["otlphttp", "otlphttp/b"]}}}}"#;
        assert_eq!(renamed("a.json", overlay), Some(overlay.replace("otlphttp", "otlp_http")));
        assert_eq!(renamed("a.yaml", "exporters:\n  otlphttp:\n  otlp_http:\n"), None);
        assert!(!rename("exporters", "otlp", "a: b").is_valid());
    }
}
