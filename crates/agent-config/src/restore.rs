//! The offer that returns a Collector to a configuration that did not come from this server. The empty map cannot do
//! that: the upstream supervisor stops its Collector for it, even if local files define pipelines.

use std::sync::Arc;

use model::document::tree::Node;

use crate::bridge::Files;
use crate::collector::pipelines;
use crate::redact::MASK;
use crate::{ConfigFile, ConfigFiles, yaml};

/// One file that adds nothing, so that a supervisor runs its local files alone.
pub fn local_only() -> Option<ConfigFiles> {
    ConfigFiles::try_new([ConfigFile::new("", None, "{}\n")]).ok()
}

/// What to offer to an agent to make it run its `effective` configuration again. `is_remote`: some server gave it that
/// one. `None` if it runs no pipelines, or if its secrets are masked and its local files cannot supply them.
pub fn restore(effective: &Files, is_remote: bool) -> Option<ConfigFiles> {
    let parsed = effective.values().filter_map(|file| yaml::parse(&file.body).ok().flatten());
    let root = crate::document::merge(parsed).filter(|root| collects(root))?;
    let is_supervised = root.at(&["extensions", "opamp", "server", "ws", "endpoint"]).and_then(Node::text);
    let is_supervised =
        is_supervised.is_some_and(|url| url.contains("//127.0.0.1:") || url.contains("//localhost:"));
    let files = match (is_supervised, is_remote) {
        (true, false) => None,
        (true, true) => unsupervised(effective, &root).map(|body| vec![ConfigFile::new("", None, body)]),
        (false, _) => verbatim(effective),
    };
    let files = files.filter(|files| !files.iter().any(|file| is_masked(&file.body)));
    files.and_then(|files| ConfigFiles::try_new(files).ok()).or_else(|| local_only().filter(|_| !is_remote))
}

/// Whether there is a pipeline besides the placeholder that a supervisor runs without a configuration.
fn collects(root: &Node) -> bool {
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

/// The configuration without the parts that the supervisor adds anew at each start.
fn unsupervised(effective: &Files, merged: &Arc<Node>) -> Option<String> {
    // With `reports_raw_config` a Collector adds its configuration as written.
    let raw = effective.get("raw").and_then(|file| yaml::parse(&file.body).ok().flatten());
    let mut root = yaml::remove(raw.as_ref().unwrap_or(merged), &["extensions", "opamp"]);
    let telemetry = root.at(&["service", "telemetry"]).and_then(|node| yaml::print(node).ok());
    root = match telemetry.is_some_and(|text| is_masked(&text)) {
        true => yaml::remove(&root, &["service", "telemetry"]),
        false => yaml::remove(&root, &["service", "telemetry", "resource"]),
    };
    let text = yaml::print(&root).ok()?;
    if raw.is_some() {
        return Some(text);
    }
    // The Collector has expanded the values, so their dollar signs are literal. Secrets were stored as references.
    let reference = |text: String, scheme| text.replace(&format!("$${{{scheme}:"), &format!("${{{scheme}:"));
    Some(["secret", "env", "file"].into_iter().fold(text.replace('$', "$$"), reference))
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
        let body = offered(&[SUPERVISOR, LOGS, "x: ['${1}', '${secret:key}']"], true).unwrap();
        assert!(!body.contains("4711") && !body.contains("resource") && body.contains("- otlp"), "{body}");
        assert!(body.contains("\"$${1}\"") && body.contains("\"${secret:key}\""), "{body}");
        assert_eq!(offered(&[LOGS], true).unwrap(), LOGS);
    }

    #[test]
    fn masked_secrets_are_never_offered() {
        for mask in ["key: '[REDACTED]'", &format!("key: '{MASK}'")] {
            assert_eq!(offered(&[SUPERVISOR, LOGS, mask], true), None);
            assert_eq!(offered(&[LOGS, mask], false).unwrap(), "{}\n");
        }
    }
}
