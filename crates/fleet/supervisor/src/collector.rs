//! Collector mode: merges local and remote files with the sections that the supervisor owns.

pub(crate) mod link;
mod own_telemetry;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use agent_config::document::merge;
use model::document::tree::{Node, Value};

use crate::plan::{Desired, Files};
use crate::settings::{Collector, Layer, Settings};
use crate::yaml::{self, list, literal, map, plain, set};
use crate::{connections, description, policy};

pub(crate) const CONFIG_FILE: &str = "effective.yaml";
/// Values that differ between runs are passed as variables, so that the validated file is the file that runs.
pub(crate) const TOKEN_VARIABLE: &str = "MUSTER_SUPERVISOR_TOKEN";
pub(crate) const METRICS_TOKEN_VARIABLE: &str = "MUSTER_SUPERVISOR_METRICS_TOKEN";
pub(crate) const DIRECTORY_VARIABLE: &str = "MUSTER_SUPERVISOR_CONFIG_DIR";

/// A processor that configurations for the Collectors of app telemetry may use without defining it.
const APP_BATCH: &str = "batch/muster";

const BOOTSTRAP: &str = "{receivers: {nop: }, exporters: {nop: }, service: {telemetry: {metrics: {level: none}}, \
                         pipelines: {traces: {receivers: [nop], exporters: [nop]}}}}";

/// The pipeline that runs below a configuration in `agent.args`, which may have none. The upstream supervisor adds it too.
const PLACEHOLDER: &str = "{receivers: {nop: }, exporters: {nop: }, service: {pipelines: {traces: {receivers: [nop], exporters: [nop]}}}}";

/// `None` if there is no remote configuration, no local pipeline and no configuration in `agent.args`.
pub(crate) fn compose(
    settings: &Settings,
    mode: &Collector,
    desired: &Desired,
    port: u16,
) -> Result<Option<Files>, String> {
    let remote = remote_trees(desired)?;
    // Merging a single file expands its `a::b` keys.
    for tree in remote.iter().filter_map(|tree| merge([tree.clone()])) {
        settings.policy.check(&tree, &policy::resolve)?;
    }
    let telemetry = set(None, &["service", "telemetry", "logs", "encoding"], plain("json"));
    let mut trees = Vec::new();
    if desired.fallback {
        trees.extend([telemetry].into_iter().chain(mode.fallback.iter().cloned()));
    } else {
        for layer in &mode.layers {
            match layer {
                Layer::OwnTelemetry => trees.push(telemetry.clone()),
                Layer::Remote => trees.extend(remote.iter().cloned()),
                Layer::Local { path, tree } => match path.as_ref().and_then(|path| desired.local.get(path)) {
                    Some(reread) => trees.extend(yaml::parse(reread)?),
                    None => trees.extend(tree.clone()),
                },
            }
        }
    }
    let has_pipelines =
        |root: &Node| root.at(&["service", "pipelines"]).is_some_and(|node| !node.is_null_or_empty());
    let mut root = merge(trees.clone()).filter(|root| !remote.is_empty() || has_pipelines(root));
    if root.is_none() && args_define_config(&settings.agent.args) {
        root = merge(yaml::parse(PLACEHOLDER.as_bytes())?.into_iter().chain(trees));
    }
    let Some(root) = root.map(with_app_batch) else { return Ok(None) };
    let exporters = connections::exporters(&root, &desired.connections, &settings.policy)?;
    let root = merge([root.clone()].into_iter().chain(exporters)).unwrap_or(root);
    let mut files = Files::new();
    let root = own_telemetry::add(root, settings, &desired.telemetry, port, &mut files)?;
    let mut root = with_extension(&with_resource(root, settings, desired), mode, port);
    if let Some(sink) = &desired.tap {
        root = agent_config::sampling::with_tap(root, sink);
    }
    files.insert(CONFIG_FILE.to_owned(), yaml::print(&root)?.into());
    Ok(Some(files))
}

/// Defines [`APP_BATCH`] if a pipeline uses it. A build without the processor would refuse even an unused definition.
fn with_app_batch(root: Arc<Node>) -> Arc<Node> {
    let pipelines = root.at(&["service", "pipelines"]).map_or(&[][..], Node::entries);
    let is_used = pipelines
        .iter()
        .filter_map(|pipeline| pipeline.value.at(&["processors"]))
        .flat_map(Node::items)
        .any(|id| id.text() == Some(APP_BATCH));
    if !is_used || root.at(&["processors", APP_BATCH]).is_some() {
        return root;
    }
    set(Some(&root), &["processors", APP_BATCH], map([]))
}

/// Whether the Collector's own arguments may give it pipelines.
pub(crate) fn args_define_config(args: &[String]) -> bool {
    let is_config = |arg: &str| arg == "--config" || arg.starts_with("--config=");
    args.iter()
        .any(|arg| is_config(arg) || arg.contains("service.pipelines") || arg.contains("service::pipelines"))
}

/// A configuration that only makes the Collector describe itself.
pub(crate) fn bootstrap(mode: &Collector, port: u16) -> Result<Files, String> {
    let root = yaml::parse(BOOTSTRAP.as_bytes())?.unwrap_or_else(|| map([]));
    Ok([(CONFIG_FILE.to_owned(), yaml::print(&with_extension(&root, mode, port))?.into())].into())
}

/// The remote files in merge order: by name, the unnamed one last.
fn remote_trees(desired: &Desired) -> Result<Vec<Arc<Node>>, String> {
    let mut files: Vec<_> = desired.remote_files().collect();
    files.sort_by_key(|(name, _)| name.is_empty());
    let mut trees = Vec::new();
    for (name, file) in files {
        trees.extend(yaml::parse(&file.body).map_err(|reason| format!("file {name:?}: {reason}"))?);
    }
    Ok(trees)
}

/// Adds the agent's description to the resource of its own telemetry, in whichever of the two formats is in use.
fn with_resource(root: Arc<Node>, settings: &Settings, desired: &Desired) -> Arc<Node> {
    let path = ["service", "telemetry", "resource"];
    let mut attributes = description::host_attributes();
    attributes.insert("service.instance.id".to_owned(), desired.instance_uid.to_string());
    attributes.extend(settings.agent.non_identifying.clone());
    attributes.extend(settings.agent.identifying.clone());
    let configured = root.at(&path[..2]).and_then(|telemetry| telemetry.get("resource"));
    let mut resource = configured.cloned().unwrap_or_else(|| map([]));
    for (name, value) in &attributes {
        resource = match resource.get("attributes").map(|node| &node.value) {
            Some(Value::List(items)) => {
                if items.iter().any(|item| item.at(&["name"]).and_then(Node::text) == Some(name)) {
                    continue;
                }
                let item = map([("name", literal(name)), ("value", literal(value))]);
                set(Some(&resource), &["attributes"], list(items.iter().cloned().chain([item])))
            }
            _ if resource.get(name).is_some() => continue,
            _ => set(Some(&resource), &[name], literal(value)),
        };
    }
    set(Some(&root), &path, resource)
}

/// Connects the `opamp` extension to the supervisor. No file can override this, or the supervisor would get no status.
fn with_extension(root: &Node, mode: &Collector, port: u16) -> Arc<Node> {
    let socket = map([
        ("endpoint", plain(format!("ws://127.0.0.1:{port}/v1/opamp"))),
        ("headers", map([("Authorization", plain(format!("Bearer ${{env:{TOKEN_VARIABLE}}}")))])),
        ("tls", map([("insecure", plain(true))])),
    ]);
    let configured = root.at(&["extensions", "opamp"]).map_or(&[][..], Node::entries).iter();
    let preserved =
        configured.filter(|entry| ["agent_description", "reports_raw_config"].contains(&entry.key.as_str()));
    let owned = [
        ("server", map([("ws", socket)])),
        ("capabilities", map([("reports_available_components", plain(true))])),
    ];
    let mut extension = map(preserved.map(|entry| (entry.key.as_str(), entry.value.clone())).chain(owned));
    if mode.include_resource_attributes {
        extension = set(Some(&extension), &["agent_description", "include_resource_attributes"], plain(true));
    }
    let enabled = root.at(&["service", "extensions"]).map_or(&[][..], Node::items).iter();
    let enabled =
        [plain("opamp")].into_iter().chain(enabled.filter(|id| id.text() != Some("opamp")).cloned());
    let enabled = list(enabled);
    set(Some(&set(Some(root), &["extensions", "opamp"], extension)), &["service", "extensions"], enabled)
}
