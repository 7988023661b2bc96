//! Builds the offer that returns a Collector to a configuration that did not come from this server. The empty map
//! cannot do that: the upstream supervisor stops its Collector for it, even if local files define pipelines.
//!
//! Only a configuration as it was written can be offered again. A Collector's own report is its re-serialised Go
//! structs, which loses settings such as scrapers, operators, sampling policies and `enabled: false`.

use std::sync::Arc;

use model::document::tree::{Node, Value};
use opamp_proto::wire::AgentConfigFile;
use redact::MASK;
use redact::reference::PREFIX;

use crate::bridge::Files;
use crate::collector::{has_defaults, pipelines};
use crate::{ConfigFile, ConfigFiles, yaml};

/// Returns one empty file, so that a supervisor runs only its local files.
pub fn local_only() -> Option<ConfigFiles> {
    ConfigFiles::try_new([ConfigFile::new("", None, "{}\n")]).ok()
}

/// Returns the offer that restores an agent's `effective` configuration. `is_remote` means that it came from a server.
/// Returns `None` if it has no pipelines, or if the report is masked or lossy and local files cannot replace it.
pub fn restore(effective: &Files, is_remote: bool) -> Option<ConfigFiles> {
    let parse = |file: &AgentConfigFile| yaml::parse(&file.body).ok().flatten();
    // With `reports_raw_config` a Collector adds its configuration as written.
    let raw = effective.get("raw").filter(|_| effective.contains_key("")).and_then(parse);
    let root = raw.clone().or_else(|| crate::document::merge(effective.values().filter_map(parse)));
    let root = root.filter(|root| has_real_pipeline(root))?;
    let endpoint = root.at(&["extensions", "opamp", "server", "ws", "endpoint"]).and_then(Node::text);
    let is_supervised =
        endpoint.is_some_and(|url| url.contains("//127.0.0.1:") || url.contains("//localhost:"));
    let single = |root: &Node| yaml::print(root).ok().map(|body| vec![ConfigFile::new("", None, body)]);
    let files = if has_defaults(&root) || (is_supervised && !is_remote) {
        None
    } else if is_supervised {
        // The supervisor adds these again at each start.
        let owned = ["server", "instance_uid", "ppid", "capabilities"];
        let root = owned.iter().fold(root, |root, key| yaml::remove(&root, &["extensions", "opamp", key]));
        single(&yaml::remove(&root, &["service", "telemetry", "resource"]))
    } else if raw.is_some() {
        single(&root)
    } else {
        verbatim(effective)
    };
    let files = files.filter(|files| !files.iter().any(|file| is_masked(&file.body)));
    files.and_then(|files| ConfigFiles::try_new(files).ok()).or_else(|| local_only().filter(|_| !is_remote))
}

/// Prepares an agent's effective configuration for import, when the server may not know its secrets. Where `written`
/// references a secret, the reference replaces the value. Whatever else looks like a secret is masked.
pub fn with_secret_references(effective: ConfigFiles, written: Option<&ConfigFiles>) -> ConfigFiles {
    let parse = |file: &ConfigFile| yaml::parse(file.body.as_bytes()).ok().flatten();
    let written =
        crate::document::merge(written.into_iter().flat_map(ConfigFiles::in_merge_order).filter_map(parse));
    let files = effective.iter().map(|file| {
        let trees = parse(file).zip(written.as_ref()).filter(|_| file.format() != crate::Format::Json);
        let changed = trees.and_then(|(root, written)| {
            Some(copy_references(&root, written)).filter(|changed| !changed.is_equivalent(&root))
        });
        let body = changed.and_then(|root| yaml::print(&root).ok()).unwrap_or_else(|| file.body.clone());
        ConfigFile { body, ..file.clone() }
    });
    ConfigFiles::try_new(files).unwrap_or(effective).redacted()
}

fn copy_references(node: &Arc<Node>, written: &Arc<Node>) -> Arc<Node> {
    let copy = |node: &Arc<Node>, written: Option<&Arc<Node>>| {
        written.map_or_else(|| node.clone(), |written| copy_references(node, written))
    };
    match &node.value {
        Value::Scalar(_) if written.text().is_some_and(|text| text.contains(PREFIX)) => written.clone(),
        Value::Scalar(_) => node.clone(),
        Value::List(items) => {
            yaml::list(items.iter().enumerate().map(|(index, item)| copy(item, written.items().get(index))))
        }
        Value::Map(entries) => yaml::map(
            entries.iter().map(|entry| (entry.key.as_str(), copy(&entry.value, written.get(&entry.key)))),
        ),
    }
}

/// Whether there is a pipeline besides the placeholder that a supervisor runs without a configuration.
fn has_real_pipeline(root: &Node) -> bool {
    let is_nop =
        |ids: Option<&Node>| ids.is_some_and(|ids| ids.items().iter().all(|id| id.text() == Some("nop")));
    pipelines(root).unwrap_or_default().iter().any(|pipeline| {
        pipeline.key != "traces"
            || !["receivers", "exporters"].iter().all(|end| is_nop(pipeline.value.at(&[end])))
    })
}

fn is_masked(text: &str) -> bool {
    text.contains("[REDACTED]") || text.contains(MASK)
}

fn verbatim(effective: &Files) -> Option<Vec<ConfigFile>> {
    let files = effective.iter().map(|(name, file)| {
        let content_type = Some(file.content_type.clone()).filter(|text| !text.is_empty());
        Some(ConfigFile::new(name.as_str(), content_type, std::str::from_utf8(&file.body).ok()?))
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUPERVISOR: &str =
        "extensions: {opamp: {server: {ws: {endpoint: 'ws://127.0.0.1:4711/v1/opamp'}}}}\n";
    const LOGS: &str = "service: {pipelines: {logs: {receivers: [otlp]}}, telemetry: {resource: {a: b}}}\n";

    fn offered(parts: &[&str], is_remote: bool) -> Option<String> {
        let effective = ConfigFiles::try_new([ConfigFile::new("", None, parts.concat())]).unwrap().to_wire();
        restore(&effective.config_map, is_remote).map(|files| files.as_slice()[0].body.clone())
    }

    #[test]
    fn a_supervised_collector_returns_to_its_local_files_if_they_have_pipelines() {
        assert_eq!(offered(&[SUPERVISOR, LOGS], false).unwrap(), "{}\n");
        let placeholder = "service: {pipelines: {traces: {receivers: [nop], exporters: [nop]}}}";
        assert_eq!(offered(&[SUPERVISOR, placeholder], false), None);
    }

    #[test]
    fn the_configuration_of_another_server_is_offered_again_without_the_parts_of_the_supervisor() {
        let body = offered(&[SUPERVISOR, LOGS, "x: ['$${1}', '${secret:key}']"], true).unwrap();
        assert!(!body.contains("4711") && !body.contains("resource") && body.contains("- otlp"), "{body}");
        assert!(body.contains("\"$${1}\"") && body.contains("\"${secret:key}\""), "{body}");
        assert_eq!(offered(&[LOGS], true).unwrap(), LOGS);
    }

    #[test]
    fn a_report_that_the_collector_encoded_is_never_offered() {
        let encoded = "connectors: {}\nservice::telemetry::logs::sampling: {enabled: true}\n";
        assert_eq!(offered(&[SUPERVISOR, LOGS, encoded], true), None);
        assert_eq!(offered(&[LOGS, encoded], false).unwrap(), "{}\n");
    }

    #[test]
    fn an_import_holds_no_secret_that_the_server_has_forgotten() {
        let files = |body: &str| ConfigFiles::try_new([ConfigFile::new("", None, body)]).unwrap();
        let written = files("a: {urls: [x, 'https://h/${secret:path}'], token: '${secret:key}'}");
        let effective =
            files("a: {urls: [y, 'https://h/rotated'], token: rotated}\nb: {password: rotated}\n");
        let body = with_secret_references(effective, Some(&written)).into_vec().remove(0).body;
        assert!(body.contains("https://h/${secret:path}") && body.contains("${secret:key}"), "{body}");
        assert!(body.contains("- y") && !body.contains("rotated"), "{body}");
    }

    #[test]
    fn masked_secrets_are_never_offered() {
        for mask in ["key: '[REDACTED]'", &format!("key: '{MASK}'")] {
            assert_eq!(offered(&[SUPERVISOR, LOGS, mask], true), None);
            assert_eq!(offered(&[LOGS, mask], false).unwrap(), "{}\n");
        }
    }
}
