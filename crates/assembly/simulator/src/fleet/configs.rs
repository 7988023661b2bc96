//! Collector configurations, good and bad. Each *release* names itself, as in `a-base/wrong-key/7`, so that the
//! ground truth shows which one an agent runs.

use crate::models::collector::{DEAD_ENDPOINT, TAKEN_PORT, VALID_KEY};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{Model, selector, team_of, text};
use crate::world::World;

/// - `moved` sends to another endpoint, which works, and `regional` needs the label `region`.
/// - `reduced` drops the metrics of a base. As a layer, it takes the logs away from the base's exporter.
/// - `coupled` renames the exporter of a base. As a layer, it uses that exporter by its usual name.
pub(crate) const VARIANTS: &[&str] = &[
    "good",
    "good",
    "good",
    "good",
    "moved",
    "regional",
    "reduced",
    "coupled",
    "invalid",
    "port-taken",
    "unhealthy",
    "wrong-key",
    "dead-endpoint",
    "filtered",
];
/// The variants that a gate must stop.
const BAD_VARIANTS: [&str; 6] =
    ["invalid", "port-taken", "unhealthy", "wrong-key", "dead-endpoint", "filtered"];
/// Equal stages, so that no stage is larger than the first.
pub(super) const BATCH_PERCENT: usize = 25;
/// Part of every value of a team's secret, and of no key that a release spells out.
pub(super) const SECRET_MARK: &str = "-9Xw4-";

fn variant_of(release: &str) -> &str {
    release.split('/').nth(1).unwrap_or_default()
}

pub(super) fn is_good(release: &str) -> bool {
    matches!(variant_of(release), "good" | "moved")
}

pub(super) fn is_bad(release: &str) -> bool {
    BAD_VARIANTS.contains(&variant_of(release))
}

pub(super) fn is_layer(config: &str) -> bool {
    config.ends_with("layer")
}

impl Model {
    /// Returns the text of a new release.
    pub(super) fn new_release(&mut self, config: &str, variant: &str) -> String {
        let (release, team) = (format!("{config}/{variant}/{}", self.next_serial()), team_of(config));
        let endpoint = match variant {
            "moved" => "eu.backend.example.test:4317",
            "regional" => "${var:region}.backend.example.test:4317",
            "dead-endpoint" => DEAD_ENDPOINT,
            // With the base's endpoint, its exporter would count as that one under a new name.
            _ if is_layer(config) => "audit.backend.example.test:4317",
            _ => "backend.example.test:4317",
        };
        let key = if variant == "wrong-key" {
            "Expired-7Kq2".to_owned()
        } else {
            format!("${{secret:{team}-key}}")
        };
        let port = if variant == "port-taken" {
            TAKEN_PORT
        } else if is_layer(config) {
            "4327"
        } else {
            "4317"
        };
        let (kind, settings) = match variant {
            "invalid" => ("batch", "timeout: -1s"),
            "unhealthy" => ("memory_limiter", "check_interval: 1s, limit_mib: 1"),
            "filtered" => ("filter", "logs: {log_record: [\"true\"]}"),
            _ => ("batch", "timeout: 200ms"),
        };
        let (exporter, pipelines) = pipelines(config, variant, &format!("{kind}/{config}"));
        format!(
            "receivers:
  otlp/{config}: {{protocols: {{grpc: {{endpoint: \"0.0.0.0:{port}\"}}}}}}
  hostmetrics/{config}: {{collection_interval: 30s, scrapers: {{cpu: {{}}}}}}
processors:
  attributes/{config}: {{actions: [{{key: release, value: {release}, action: upsert}}]}}
  {kind}/{config}: {{{settings}}}
exporters:
  {exporter}: {{endpoint: \"{endpoint}\", headers: {{api-key: \"{key}\"}}}}
service:
  pipelines:
{pipelines}"
        )
    }

    /// The request that sets a `valid` or `expired` key.
    pub(super) fn new_secret(&mut self, choice: &str) -> Value {
        let prefix = if choice == "valid" { VALID_KEY } else { "Expired" };
        json!({ "content": STANDARD.encode(format!("{prefix}{SECRET_MARK}{}", self.next_serial())) })
    }
}

/// Returns the ID of the exporter to define, and the entries of `service.pipelines`.
fn pipelines(config: &str, variant: &str, processor: &str) -> (&'static str, String) {
    let pipeline = |name: &str, receiver: &str, processor: &str, exporter: &str| {
        format!(
            "    {name}: {{receivers: [{receiver}/{config}], processors: [{processor}], exporters: [{exporter}]}}\n"
        )
    };
    let marker = &format!("attributes/{config}");
    if is_layer(config) {
        let exporter = if variant == "coupled" { "otlp/backend" } else { "otlp/audit" };
        let exporters = if variant == "reduced" { ", exporters: [otlp/audit]" } else { "" };
        let logs = format!("    logs: {{processors: [..., {processor}]{exporters}}}\n");
        return ("otlp/audit", logs + &pipeline("metrics/audit", "hostmetrics", marker, exporter));
    }
    let exporter = if variant == "coupled" { "otlp/renamed" } else { "otlp/backend" };
    let logs = pipeline("logs", "otlp", &format!("{marker}, {processor}"), exporter);
    let metrics = if variant == "reduced" {
        String::new()
    } else {
        pipeline("metrics", "hostmetrics", marker, exporter)
    };
    (exporter, logs + &metrics)
}

pub(super) fn files(text: &str) -> Value {
    json!([{ "name": "collector.yaml", "body": text }])
}

pub(super) fn release_in(text: &str) -> &str {
    text.split_once("key: release, value: ").and_then(|(_, rest)| rest.split(',').next()).unwrap_or_default()
}

/// The release that an assignment rolls out.
pub(super) async fn release_of(world: &mut World, assignment: &Value) -> String {
    let (config, revision) = (config_of(assignment), assignment["revision"].as_u64().unwrap());
    let key = (world.faults.rewinds, config.to_owned(), revision);
    if !world.fleet.releases.contains_key(&key) {
        let revision =
            world.api.get(&format!("/configs/{config}/revisions/{revision}")).await.unwrap_or_default();
        world.fleet.releases.insert(key.clone(), release_in(text(&revision["files"][0]["body"])).to_owned());
    }
    world.fleet.releases[&key].clone()
}

pub(super) fn config_of(assignment: &Value) -> &str {
    text(&assignment["config"]).trim_start_matches("layer/")
}

/// A `muster.yaml` that rolls out each configuration from the file `CONFIG.yaml`.
pub(crate) fn manifest(configs: &[&str]) -> String {
    let entry = |config: &&str| {
        let (selector, layer) = (selector(team_of(config), "all"), is_layer(config));
        format!(
            "  {config}:
    files: [{config}.yaml]
    assignments:
      - selector: \"{selector}\"
        layer: {layer}
        batch_percent: {BATCH_PERCENT}
        strategy: {{soak_seconds: 60, approval: none, on_failure: rollback}}
"
        )
    };
    "configs:\n".to_owned() + &configs.iter().map(entry).collect::<String>()
}
