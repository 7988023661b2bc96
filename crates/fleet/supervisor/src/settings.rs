//! supervisor.yaml: the upstream supervisor's format, plus `allow`, `attestation` and the keys of generic mode.

mod agent;
mod attestation;
mod reader;
mod server;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub(crate) use agent::base_name;
pub(crate) use attestation::Attestation;
use bytes::Bytes;
use fleet_model::remote_config::{
    COMPARE_CAPABILITY, DRAIN_CAPABILITY, METRICS_CAPABILITY, OUTPUT_CAPABILITY, PAIR_CAPABILITY,
    USAGE_CAPABILITY, VALIDATE_CAPABILITY,
};
use model::document::tree::Node;
use nix::sys::signal::Signal;
use opamp_proto::AgentCapabilities;
use opamp_proto::wire::AgentCapabilities as Bit;
use reader::{Context, Field};
pub(crate) use server::Server;

use crate::machine::Timing;
use crate::policy::{Policy, SECTIONS};

/// The environment and the files that settings refer to.
pub trait Sources {
    /// An environment variable.
    fn env(&self, name: &str) -> Option<String>;
    /// A file's content.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
}

struct System;

impl Sources for System {
    fn env(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        std::fs::read(path)
    }
}

/// A validated supervisor.yaml. The files that it names are already read, so they may be private to root.
pub struct Settings {
    /// The user to switch to when started as root.
    pub run_as: Option<String>,
    /// `telemetry.logs.level` is `debug`.
    pub debug_logs: bool,
    /// `telemetry.logs.encoding` is `json`.
    pub json_logs: bool,
    /// Warnings for the log, such as ignored keys.
    pub warnings: Vec<String>,
    pub(crate) server: Server,
    pub(crate) attestation: Attestation,
    pub(crate) capabilities: AgentCapabilities,
    pub(crate) agent: Agent,
    pub(crate) mode: Mode,
    pub(crate) policy: Policy,
    pub(crate) allowed_hosts: Option<Vec<String>>,
    pub(crate) allows_samples: bool,
    /// Whether it may compare live data, of which only names and counts leave the machine.
    pub(crate) allows_comparison: bool,
    /// Whether the names of sources may leave the machine with their counts.
    pub(crate) allows_usage: bool,
    pub(crate) storage: PathBuf,
    pub(crate) health_endpoint: Option<String>,
}

/// The part of `agent` that both modes share.
pub(crate) struct Agent {
    pub(crate) executable: PathBuf,
    pub(crate) args: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) instance_id: Option<opamp_proto::InstanceUid>,
    pub(crate) identifying: BTreeMap<String, String>,
    pub(crate) non_identifying: BTreeMap<String, String>,
    pub(crate) timing: Timing,
    pub(crate) stop_signal: Signal,
    pub(crate) reload: Option<Reload>,
    pub(crate) passthrough_logs: bool,
    pub(crate) own_metrics_interval: Duration,
    /// The executable's name inside a package.
    pub(crate) package_binary: String,
    pub(crate) package_keys: Vec<String>,
}

pub(crate) enum Mode {
    Collector(Collector),
    Generic(Generic),
}

impl Mode {
    /// The files in `agent.config_files`.
    pub(crate) fn local_paths(&self) -> Vec<&str> {
        match self {
            Self::Generic(mode) => mode.paths.iter().map(String::as_str).collect(),
            Self::Collector(mode) => (mode.layers.iter())
                .filter_map(
                    |layer| if let Layer::Local { path, .. } = layer { path.as_deref() } else { None },
                )
                .collect(),
        }
    }
}

pub(crate) struct Collector {
    /// Configuration sources in merge order.
    pub(crate) layers: Vec<Layer>,
    pub(crate) fallback: Vec<Arc<Node>>,
    pub(crate) port: u16,
    pub(crate) bootstrap_timeout: Duration,
    pub(crate) include_resource_attributes: bool,
    pub(crate) validate: bool,
    pub(crate) count_severities: bool,
}

pub(crate) enum Layer {
    OwnTelemetry,
    Remote,
    /// `path` is `None` for `yaml:` and `env:` sources, and `tree` for an empty one.
    Local {
        path: Option<String>,
        tree: Option<Arc<Node>>,
    },
}

pub(crate) struct Generic {
    /// Local files by base name.
    pub(crate) files: BTreeMap<String, Bytes>,
    pub(crate) paths: Vec<String>,
    /// The names that a remote configuration may write.
    pub(crate) remote_files: Vec<String>,
    pub(crate) validate: Vec<String>,
    pub(crate) health: Option<HealthCheck>,
    pub(crate) health_timeout: Duration,
}

#[derive(Clone)]
pub(crate) enum HealthCheck {
    Http(url::Url),
    Tcp(String),
    Command(Vec<String>),
}

pub(crate) struct Reload {
    /// Without a signal, `command` is run.
    pub(crate) signal: Option<Signal>,
    pub(crate) command: Vec<String>,
    /// Text in the agent's output that means the reload failed.
    pub(crate) error_output: Option<String>,
}

/// Keys of `capabilities`, with their default and the bits that they set.
const CAPABILITIES: [(&str, bool, &[Bit]); 13] = [
    ("accepts_remote_config", false, &[Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig]),
    ("accepts_restart_command", false, &[Bit::AcceptsRestartCommand]),
    ("accepts_opamp_connection_settings", false, &[Bit::AcceptsOpAmpConnectionSettings]),
    ("accepts_other_connection_settings", false, &[Bit::AcceptsOtherConnectionSettings]),
    ("accepts_packages", false, &[Bit::AcceptsPackages]),
    ("reports_effective_config", true, &[Bit::ReportsEffectiveConfig]),
    ("reports_own_metrics", true, &[Bit::ReportsOwnMetrics]),
    ("reports_own_logs", false, &[Bit::ReportsOwnLogs]),
    ("reports_own_traces", false, &[Bit::ReportsOwnTraces]),
    ("reports_health", true, &[Bit::ReportsHealth]),
    ("reports_available_components", false, &[Bit::ReportsAvailableComponents]),
    ("reports_heartbeat", true, &[Bit::ReportsHeartbeat]),
    ("reports_remote_config", false, &[]),
];

impl Settings {
    /// Reads a supervisor.yaml and the files that it names.
    pub fn load(path: &Path) -> Result<Self, String> {
        let bytes =
            std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        Self::parse(&bytes, &System).map_err(|reason| format!("{}: {reason}", path.display()))
    }

    /// Parses the content of a supervisor.yaml.
    pub fn parse(bytes: &[u8], sources: &dyn Sources) -> Result<Self, String> {
        let tree = crate::yaml::parse_settings(bytes)?;
        let context = Context { sources, warnings: Default::default() };
        let root = Field::root(tree.as_deref(), &context);
        root.deny_unknown(&[
            "server",
            "capabilities",
            "agent",
            "storage",
            "allow",
            "attestation",
            "telemetry",
            "healthcheck",
            "extensions",
        ])?;
        let server = server::parse(&root.get("server"), &root.get("extensions"))?;
        let (agent, mode) = agent::parse(&root.get("agent"))?;
        let (allow, telemetry) = (root.get("allow"), root.get("telemetry"));
        let logs = telemetry.get("logs");
        telemetry.warn_unknown(&["logs"])?;
        logs.warn_unknown(&["level", "encoding"])?;
        root.get("storage").warn_unknown(&["directory"])?;
        root.get("healthcheck").warn_unknown(&["endpoint"])?;
        let storage = root.get("storage").get("directory").text()?;
        let allows_comparison = allow.get("comparison").flag(true)?;
        Ok(Self {
            run_as: root.get("agent").get("run_as").text()?,
            debug_logs: logs.get("level").text()?.is_some_and(|level| level.eq_ignore_ascii_case("debug")),
            json_logs: logs.get("encoding").text()?.as_deref() == Some("json"),
            server,
            attestation: attestation::parse(&root.get("attestation"))?,
            capabilities: capabilities(&root.get("capabilities"), &agent)?,
            policy: policy(&allow, &mode)?,
            allowed_hosts: allow.get("hosts").optional_list()?,
            allows_samples: allow.get("samples").flag(false)?,
            allows_comparison,
            allows_usage: allow.get("usage").flag(allows_comparison)?,
            agent,
            mode,
            storage: storage.unwrap_or_else(|| "/var/lib/otelcol/supervisor".to_owned()).into(),
            health_endpoint: root.get("healthcheck").get("endpoint").text()?,
            warnings: context.warnings.take(),
        })
    }

    /// Whether the Collector reports its metrics to the supervisor, which relays them.
    pub(crate) fn relays_metrics(&self) -> bool {
        matches!(self.mode, Mode::Collector(_)) && self.capabilities.has(Bit::ReportsOwnMetrics)
    }

    /// The supervisor's own custom capabilities.
    pub(crate) fn custom_capabilities(&self) -> Vec<String> {
        let can_validate = match &self.mode {
            Mode::Collector(mode) => mode.validate,
            Mode::Generic(mode) => !mode.validate.is_empty(),
        };
        let validates = can_validate && self.capabilities.has(Bit::AcceptsRemoteConfig);
        let checks_builds = can_validate && self.capabilities.has(Bit::AcceptsPackages);
        let all = [
            (VALIDATE_CAPABILITY, validates),
            (agent_config::build_check::CAPABILITY, checks_builds),
            (METRICS_CAPABILITY, self.relays_metrics()),
            (OUTPUT_CAPABILITY, self.reports_output()),
            (USAGE_CAPABILITY, self.relays_metrics()),
            (DRAIN_CAPABILITY, self.relays_metrics()),
            (COMPARE_CAPABILITY, self.relays_metrics()),
            (
                PAIR_CAPABILITY,
                self.capabilities.has(Bit::AcceptsRemoteConfig)
                    || self.capabilities.has(Bit::AcceptsPackages),
            ),
            // Announced even if nothing is allowed, so that the supervisor can say which setting is missing.
            (agent_config::sampling::CAPABILITY, matches!(self.mode, Mode::Collector(_))),
        ];
        all.into_iter().filter(|(_, has)| *has).map(|(name, _)| name.to_owned()).collect()
    }

    /// Whether recent output is served. Follows `ReportsHealth`, since health reports already quote the agent's output.
    pub(crate) fn reports_output(&self) -> bool {
        self.capabilities.has(Bit::ReportsHealth)
    }

    /// A summary for `--check`, as labels and values. It contains no credentials.
    pub fn summary(&self) -> Vec<(&'static str, String)> {
        let mode = if matches!(self.mode, Mode::Collector(_)) { "collector" } else { "generic" };
        let attestation = match self.attestation {
            Attestation::Off => "off",
            Attestation::Anchor(_) => "required",
            Attestation::TrustOnFirstUse => "required, with trust on first use",
        };
        vec![
            ("Mode", mode.to_owned()),
            ("Server", self.server.endpoint.to_string()),
            ("Attestation", attestation.to_owned()),
            ("Executable", self.agent.executable.display().to_string()),
            ("Storage", self.storage.display().to_string()),
            ("Capabilities", self.capabilities.names().collect::<Vec<_>>().join(", ")),
        ]
    }
}

fn capabilities(field: &Field<'_>, agent: &Agent) -> Result<AgentCapabilities, String> {
    field.warn_unknown(&CAPABILITIES.map(|(key, ..)| key))?;
    let mut set = AgentCapabilities::default().with(Bit::ReportsStatus);
    for (key, default, bits) in CAPABILITIES {
        if field.get(key).flag(default)? {
            set = bits.iter().copied().fold(set, AgentCapabilities::with);
        }
    }
    if set.has(Bit::AcceptsPackages) && agent.package_keys.is_empty() {
        field
            .get("accepts_packages")
            .warn("ignored: set agent.package.public_keys to accept signed packages");
        set = set.without(Bit::AcceptsPackages);
    }
    Ok(set)
}

/// A misspelt restriction must not be ignored, so unknown keys are errors here.
fn policy(allow: &Field<'_>, mode: &Mode) -> Result<Policy, String> {
    if matches!(mode, Mode::Generic(_)) {
        return allow.deny_unknown(&["hosts"]).map(|()| Policy::default());
    }
    allow.deny_unknown(&["components", "paths", "executables", "hosts", "samples", "comparison", "usage"])?;
    let absolute = |field: Field<'_>| match field.optional_list()? {
        Some(paths) if paths.iter().any(|path| !path.starts_with('/')) => {
            Err(field.error("expected absolute paths"))
        }
        paths => Ok(paths.map(|paths| paths.into_iter().map(PathBuf::from).collect())),
    };
    let components = allow.get("components");
    components.deny_unknown(&SECTIONS)?;
    let mut types = Vec::new();
    for section in SECTIONS {
        types.extend(components.get(section).list()?.into_iter().map(|name| (section, name)));
    }
    Ok(Policy {
        components: components.is_present().then_some(types),
        paths: absolute(allow.get("paths"))?,
        executables: absolute(allow.get("executables"))?,
    })
}
