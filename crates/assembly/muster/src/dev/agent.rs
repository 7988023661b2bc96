//! The demo agent: a small, real OpAMP agent built on `opamp-client`. It reports its platform, component health and
//! effective configuration, applies remote configuration in memory, and reports the result.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_config::sampling::component_type;
use agent_config::{Format, document};
use bytes::Bytes;
use model::document::yaml::Budget;
use opamp_client::{Client, Event, FileStorage, Notification, RemoteConfig, Storage};
use opamp_proto::agent::Saved;
use opamp_proto::wire::{AgentConfigFile, AgentConfigMap};

use super::demo_health;

/// Interval between health reports.
const HEALTH_INTERVAL: Duration = Duration::from_secs(10);

const CONFIG: &str = "\
# The demo agent's own configuration. Give it another one and it will run on that.
receivers:
  hostmetrics:
    collection_interval: 10s
processors:
  batch: {}
exporters:
  otlphttp:
    endpoint: https://telemetry.invalid:4318
    headers:
      Authorization: Bearer not-a-real-token
service:
  pipelines:
    metrics:
      receivers: [hostmetrics]
      processors: [batch]
      exporters: [otlphttp]
";

/// The components that the agent claims to have, by configuration section. They include all that the console writes.
/// Like a Collector, it rejects any others.
const COMPONENTS: [(&str, &[&str]); 5] = [
    ("receivers", &["filelog", "hostmetrics", "nop", "otlp", "prometheus"]),
    (
        "processors",
        &[
            "attributes",
            "batch",
            "cumulativetodelta",
            "filter",
            "memory_limiter",
            "probabilistic_sampler",
            "queue_batch",
            "resource",
            "tail_sampling",
            "transform",
        ],
    ),
    ("exporters", &["datadog", "debug", "file", "nop", "otlp", "otlp_grpc", "otlphttp"]),
    ("connectors", &["datadog", "forward", "spanmetrics"]),
    ("extensions", &["file_storage", "health_check", "zpages"]),
];

/// Persists the agent's identity but not its remote configuration status. The configuration is held in memory only, so
/// after a restart the agent reports none and is offered it again.
struct IdentityOnlyStorage(FileStorage);

impl Storage for IdentityOnlyStorage {
    fn load(&mut self) -> io::Result<Option<Saved>> {
        Ok(self.0.load()?.map(|saved| Saved { remote_config: None, ..saved }))
    }

    fn save(&mut self, saved: &Saved) -> io::Result<()> {
        self.0.save(saved)
    }
}

/// Runs the agent until its task is aborted.
pub(super) async fn run(url: &str, token: &str, state_dir: &Path) {
    // Use a WebSocket, so that changes in the console take effect immediately.
    let url = url.replacen("http", "ws", 1);
    let started_at = now_nanos();
    let builder = Client::builder(url)
        .service("demo-agent", env!("CARGO_PKG_VERSION"))
        .attribute("os.type", std::env::consts::OS)
        .attribute("host.arch", std::env::consts::ARCH)
        .attribute("host.name", hostname())
        .attribute("process.runtime.name", "muster dev")
        .bearer_token(token)
        .health(demo_health::health(started_at))
        .effective_config(config(CONFIG))
        .accept_remote_config()
        .storage(IdentityOnlyStorage(FileStorage::new(state_dir)));
    let (client, mut events) = match builder.start().await {
        Ok(started_at) => started_at,
        Err(error) => {
            tracing::warn!(error = &error as &dyn std::error::Error, "the demo agent cannot start");
            return;
        }
    };
    let mut ticker = tokio::time::interval(HEALTH_INTERVAL);
    loop {
        tokio::select! {
            _ = ticker.tick() => client.set_health(demo_health::health(started_at)),
            notification = events.next_notification() => match notification {
                Some(Notification::Event(event)) => handle_event(&client, event),
                Some(_) => {}
                None => return,
            },
        }
    }
}

fn handle_event(client: &Client, event: Event) {
    match event {
        Event::RemoteConfig(RemoteConfig { hash, config }) => apply(client, hash, config),
        Event::Disconnected { reason, .. } => tracing::debug!("the demo agent is not connected: {reason}"),
        other => tracing::debug!(event = ?other, "demo agent event"),
    }
}

/// Applies a valid configuration, and otherwise keeps the current one. An empty configuration restores the built-in
/// one.
fn apply(client: &Client, hash: Bytes, offered: AgentConfigMap) {
    match rejection(&offered) {
        Some(reason) => client.config_failed(hash, reason),
        None => {
            let is_empty = offered.config_map.is_empty();
            client.set_effective_config(if is_empty { config(CONFIG) } else { offered });
            client.config_applied(hash);
        }
    }
}

/// Why a Collector would not start with these files.
pub(super) fn rejection(offered: &AgentConfigMap) -> Option<String> {
    offered.config_map.iter().find_map(|(name, file)| {
        let text = std::str::from_utf8(&file.body).map_err(|_| "invalid UTF-8".to_owned());
        text.and_then(|text| check(Format::of(name, &file.content_type), text)).err().map(
            |reason| match &name[..] {
                "" => reason,
                name => format!("{name}: {reason}"),
            },
        )
    })
}

/// Rejects what a Collector with `COMPONENTS` would reject.
fn check(format: Format, text: &str) -> Result<(), String> {
    if format == Format::Other {
        return Ok(());
    }
    let document =
        document::read(format, text, 0, &mut Budget::default()).map_err(|error| error.to_string())?;
    let Some(root) = document.root else { return Ok(()) };
    for (section, supported) in COMPONENTS {
        for entry in root.get(section).map(|node| node.entries()).unwrap_or_default() {
            let id = entry.key.as_str();
            let kind = id.split('/').next().unwrap_or_default();
            if supported.iter().all(|known| component_type(known) != component_type(id)) {
                let supported = supported.join(", ");
                return Err(format!(
                    "{section}: unknown type {kind:?} for {id:?}; this agent supports {supported}"
                ));
            }
        }
    }
    Ok(())
}

pub(super) fn config(text: &str) -> AgentConfigMap {
    let body = Bytes::copy_from_slice(text.as_bytes());
    let file = AgentConfigFile { body, content_type: "text/yaml".to_owned(), ..Default::default() };
    AgentConfigMap { config_map: [("agent.yaml".to_owned(), file)].into_iter().collect() }
}

fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim().to_owned()
}

/// Nanoseconds since the Unix epoch, as OpAMP uses.
pub(super) fn now_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_its_own_configuration_and_explains_rejections() {
        let yaml = |text: &str| check(Format::Yaml, text);
        assert_eq!(yaml(CONFIG), Ok(()));
        assert_eq!(yaml(""), Ok(()));
        assert_eq!(yaml("receivers: {file_log/a: {}}\nprocessors: {probabilistic_sampler/b: {}}"), Ok(()));
        assert!(yaml("a: [1").is_err());
        let unknown = yaml("exporters:\n  kafka/a: {}\n").unwrap_err();
        assert!(unknown.starts_with("exporters: unknown type \"kafka\" for \"kafka/a\""), "{unknown}");
    }
}
