//! An `OpenTelemetryCollector` resource as a file: naming, validation and import.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::document::tree::{Node, Value};
use model::document::yaml::Budget;
use opamp_proto::wire::AgentConfigFile;

use super::{Files, REPORTING_LABEL, SERVER_METADATA, is_reporting, is_resource_key, managed, parse, text};
use crate::collector::{self, Diagnostic};
use crate::{ConfigFile, ConfigFiles, document, yaml};

const API_VERSION: &str = "opentelemetry.io/v1beta1";
const MANAGED_LABEL: &str = "opentelemetry.io/opamp-managed";
const MODES: [&str; 4] = ["deployment", "daemonset", "statefulset", "sidecar"];
/// Cluster-specific metadata, in addition to `SERVER_METADATA`.
const CLUSTER_METADATA: [&[&str]; 3] = [
    &["metadata", "finalizers"],
    &["metadata", "ownerReferences"],
    &["metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration"],
];

/// Whether a document is an `OpenTelemetryCollector`.
pub(crate) fn is_resource(root: &Node) -> bool {
    text(Some(root), &["kind"]) == Some("OpenTelemetryCollector")
}

/// Whether a document asks for the deletion of a resource.
pub(crate) fn is_deletion(root: &Node) -> bool {
    text(Some(root), &["$patch"]) == Some("delete")
}

/// The Collector configuration in a resource.
pub(crate) fn config(root: &Node) -> Option<Arc<Node>> {
    document::merge(root.get("spec")?.get("config").cloned())
}

/// The resources and deletions of a revision by name, whatever their content types.
pub(crate) fn from_revision(files: &ConfigFiles) -> BTreeMap<&str, Arc<Node>> {
    let named = files.iter().filter(|file| is_resource_key(&file.name));
    let roots = named.filter_map(|file| Some((file.name.as_str(), parse(file.body.as_bytes())?)));
    roots.filter(|(_, root)| is_resource(root) || is_deletion(root)).collect()
}

/// The resources in an effective configuration, by name.
pub(crate) fn from_effective(reported: &Files) -> BTreeMap<&str, Arc<Node>> {
    let mut budget = Budget::default();
    let named = reported.iter().filter(|(name, _)| is_resource_key(name));
    let roots = named.filter_map(|(name, file)| {
        Some((name.as_str(), crate::drift::read_effective(name, file, &mut budget)??))
    });
    roots.filter(|(_, root)| is_resource(root)).collect()
}

/// The UIDs that the API server gave to the reported resources. No two clusters share one.
pub fn uids(reported: &Files) -> BTreeSet<String> {
    let uid = |root: Arc<Node>| text(Some(&root), &["metadata", "uid"]).map(str::to_owned);
    from_effective(reported).into_values().filter_map(uid).filter(|uid| !uid.is_empty()).collect()
}

/// Normalises a file for saving. A resource is named `NAMESPACE/NAME`, from its path without the extension or else from
/// its metadata. Resources are typed as YAML, as are Collector files without an extension, which a standalone Bridge
/// uses.
pub fn normalize(mut file: ConfigFile) -> ConfigFile {
    let Some(root) = parse(file.body.as_bytes()) else { return file };
    let is_bridge_file = is_resource(&root) || is_deletion(&root);
    let metadata = |key| text(Some(&root), &["metadata", key]);
    if is_bridge_file && is_resource_key(&file.name) {
        let is_exact = file.name.split('/').nth(1) == metadata("name");
        let stem = [".yaml", ".yml", ".json"].iter().find_map(|suffix| file.name.strip_suffix(suffix));
        if let Some(stem) = stem.filter(|stem| !is_exact && is_resource_key(stem)) {
            file.name = stem.to_owned();
        }
    } else if is_bridge_file && let Some((namespace, name)) = metadata("namespace").zip(metadata("name")) {
        file.name = format!("{namespace}/{name}");
    }
    let is_bare_collector = !file.name.contains('.') && collector::is_collector(&root);
    if file.content_type == "text/plain" && (is_bridge_file || is_bare_collector) {
        "text/yaml".clone_into(&mut file.content_type);
    }
    file
}

/// Whether a file that is not saved as YAML is meant to be a resource, even if it cannot be parsed.
pub(crate) fn looks_like_resource(file: &ConfigFile) -> bool {
    is_resource_key(&file.name)
        && file.body.lines().any(|line| line.trim_end() == "kind: OpenTelemetryCollector")
}

/// Returns a Bridge's managed resources without their status and other cluster-specific fields.
pub fn import(reported: &Files) -> Files {
    let portable =
        |(name, file): (&String, &AgentConfigFile)| (name.clone(), stripped(file, &CLUSTER_METADATA));
    managed(reported).map(portable).collect()
}

/// Returns a reported resource without the fields set by the API server, and without `extra_paths`.
pub(super) fn stripped(file: &AgentConfigFile, extra_paths: &[&[&str]]) -> AgentConfigFile {
    let body = || {
        let root = yaml::remove(&parse(&file.body)?, &["status"]);
        let root = SERVER_METADATA.iter().fold(root, |root, key| yaml::remove(&root, &["metadata", key]));
        let root = extra_paths.iter().fold(root, |root, path| yaml::remove(&root, path));
        yaml::print(&root).ok()
    };
    AgentConfigFile { body: body().map_or_else(|| file.body.clone(), Into::into), ..file.clone() }
}

/// Returns the problems that the Bridge, the API server or the Collector would find in the resource in file `name`.
pub(crate) fn diagnostics(name: &str, root: &Node) -> Vec<Diagnostic> {
    let mut all = Vec::new();
    let mut report = |path: &[&str], is_error, message: String| {
        let nearest = (0..=path.len()).rev().find_map(|length| root.at(&path[..length]));
        all.push(Diagnostic { position: nearest.unwrap_or(root).position, is_error, message });
    };
    let at = |path: &[&str]| text(Some(root), path);
    match name.split_once('/').filter(|_| is_resource_key(name)) {
        None => {
            report(&["metadata"], false, "name this file NAMESPACE/NAME, or set metadata.namespace".into())
        }
        Some((namespace, short_name)) => {
            for (key, value) in [("namespace", namespace), ("name", short_name)] {
                if at(&["metadata", key]).is_some_and(|written| written != value) {
                    let message = format!("metadata.{key} is ignored: the file name makes it {value:?}");
                    report(&["metadata", key], false, message);
                }
            }
        }
    }
    if at(&["apiVersion"]).is_some_and(|version| version != API_VERSION) {
        report(&["apiVersion"], false, format!("the Bridge reads every resource as {API_VERSION}"));
    }
    if is_reporting(Some(root)) {
        let message = format!("the Bridge refuses a resource with the label {REPORTING_LABEL}; remove it");
        report(&["metadata", "labels", REPORTING_LABEL], true, message);
    } else if at(&["metadata", "labels", MANAGED_LABEL]).is_none() {
        let message = format!("the Bridge refuses this resource; add the label {MANAGED_LABEL}: \"true\"");
        report(&["metadata", "labels"], true, message);
    }
    if root.at(&["metadata", "resourceVersion"]).is_some() {
        let message = "a resource with a resourceVersion cannot be created; remove it";
        report(&["metadata", "resourceVersion"], false, message.into());
    }
    if at(&["spec", "mode"]).is_some_and(|mode| !MODES.contains(&mode) && !collector::is_template(mode)) {
        report(&["spec", "mode"], false, format!("unknown mode; use one of {}", MODES.join(", ")));
    }
    match config(root) {
        Some(config) if !matches!(config.value, Value::Map(_)) => {
            report(
                &["spec", "config"],
                true,
                format!("spec.config must be a map in {API_VERSION}, not text"),
            );
        }
        Some(config) if collector::is_collector(&config) => {
            // Only another `--config` could define what this one lacks.
            all.extend(collector::diagnostics(&config, root.at(&["spec", "args", "config"]).is_none()));
        }
        _ => report(&["spec", "config"], false, "spec.config has no service.pipelines".into()),
    }
    all
}
