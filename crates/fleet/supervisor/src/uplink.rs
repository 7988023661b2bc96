//! The OpAMP client that connects to the server. Its hooks turn offers into `Job`s and wait for the trial's result.

use std::path::{Path, PathBuf};
use std::time::Duration;

use fleet_model::pair::Build;
use fleet_model::pair::machine::Candidate;
use http::HeaderValue;
use opamp_client::{
    Builder, Client, FileStorage, HookFuture, OtherConnections, OwnTelemetry, Package, PackageHook, Packages,
    TelemetrySettings,
};
use opamp_proto::InstanceUid;
use opamp_proto::wire::{self, AgentCapabilities as Bit, PackageType};
use tokio::sync::{mpsc, oneshot};

use crate::settings::{Attestation, Mode, Settings};

pub(crate) enum Change {
    Remote(wire::AgentRemoteConfig),
    Telemetry(Box<TelemetrySettings>),
    Connections(OtherConnections),
    /// Another executable, and the configuration that goes with it.
    Build {
        build: Build,
        executable: PathBuf,
        remote: Option<wire::AgentRemoteConfig>,
    },
    /// Go back to the local executable if the running one is in this directory.
    Uninstall(PathBuf),
    InstanceUid(InstanceUid),
    Fallback(bool),
    /// Apply the local files if they have changed.
    Reread,
    Restart,
    Tap(Option<agent_config::sampling::Sink>),
}

impl Change {
    pub(crate) fn is_same_kind(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }

    /// The remote configuration that it applies.
    pub(crate) const fn remote(&self) -> Option<&wire::AgentRemoteConfig> {
        match self {
            Self::Remote(remote) => Some(remote),
            Self::Build { remote, .. } => remote.as_ref(),
            _ => None,
        }
    }

    /// The halves of the pair that it changes, if any.
    pub(crate) fn candidate(&self) -> Option<Candidate> {
        let config = self.remote().map(|remote| remote.config_hash.to_vec());
        match self {
            Self::Remote(_) => Some(Candidate { config, build: None }),
            Self::Build { build, .. } => Some(Candidate { config, build: Some(build.clone()) }),
            _ => None,
        }
    }
}

pub(crate) struct Job {
    pub(crate) change: Change,
    pub(crate) reply: Option<oneshot::Sender<Result<(), String>>>,
}

#[derive(Clone)]
pub(crate) struct Jobs(pub(crate) mpsc::UnboundedSender<Job>);

impl Jobs {
    fn submit(&self, change: Change) -> HookFuture {
        let (reply, result) = oneshot::channel();
        let _ = self.0.send(Job { change, reply: Some(reply) });
        // A shutdown produces no result, so the offer is tried again at the next start.
        Box::pin(async move {
            match result.await {
                Ok(result) => result,
                Err(_) => std::future::pending().await,
            }
        })
    }
}

/// The top-level package replaces the executable. Add-ons are only stored.
struct Upgrades {
    jobs: Jobs,
    binary: String,
}

impl PackageHook for Upgrades {
    fn activate(&self, package: Package) -> HookFuture {
        match executable_in(&package, &self.binary) {
            _ if package.kind != PackageType::TopLevel => Box::pin(async { Ok(()) }),
            Ok(executable) => {
                self.jobs.submit(Change::Build { build: build_of(&package), executable, remote: None })
            }
            Err(reason) => Box::pin(async { Err(reason) }),
        }
    }

    /// Changes nothing after a failed trial, which has already been rolled back.
    fn rolled_back(&self, rejected: Package, restored: Option<Package>) -> HookFuture {
        restored.map_or_else(|| self.remove(rejected), |package| self.activate(package))
    }

    fn remove(&self, package: Package) -> HookFuture {
        self.jobs.submit(Change::Uninstall(package.path.parent().unwrap_or(&package.path).to_owned()))
    }
}

pub(crate) fn build_of(package: &Package) -> Build {
    Build::Package { name: package.name.clone(), version: package.version.clone() }
}

/// Resolves the `current` link, so that the path keeps naming this version during the next upgrade.
pub(crate) fn executable_in(package: &Package, binary: &str) -> Result<PathBuf, String> {
    let directory =
        package.path.canonicalize().map_err(|error| format!("cannot open the package: {error}"))?;
    let single_file = if package.name.is_empty() { "package" } else { &package.name };
    let candidates = [binary, &format!("bin/{binary}"), single_file].map(|name| directory.join(name));
    let found = candidates.into_iter().find(|path| path.is_file());
    found.ok_or_else(|| format!("the package has no file {binary:?}; set agent.package.agent_binary"))
}

pub(crate) fn packages(settings: &Settings, storage: &Path, jobs: &Jobs) -> Result<Option<Packages>, String> {
    if !settings.capabilities.has(Bit::AcceptsPackages) {
        return Ok(None);
    }
    let packages = Packages::signed_by(storage.join("packages"), &settings.agent.package_keys);
    let packages = packages.map_err(|error| format!("agent.package.public_keys: {error}"))?;
    let mut limits = opamp_client::PackageLimits::default();
    // An upgrade waits for as long as a backend is down. Its trial has its own time limits.
    limits.hook_timeout = Duration::MAX;
    let hook = Upgrades { jobs: jobs.clone(), binary: settings.agent.package_binary.clone() };
    Ok(Some(packages.limits(limits).hook(hook)))
}

/// In generic mode the supervisor exports telemetry about the agent, which cannot do so itself.
pub(crate) fn own_telemetry(settings: &Settings) -> Result<Option<OwnTelemetry>, String> {
    let is_enabled =
        [Bit::ReportsOwnMetrics, Bit::ReportsOwnLogs].iter().any(|bit| settings.capabilities.has(*bit));
    let create = || OwnTelemetry::with_timing(settings.agent.own_metrics_interval, Duration::from_secs(10));
    (is_enabled && matches!(settings.mode, Mode::Generic(_)))
        .then(create)
        .transpose()
        .map_err(|error| error.to_string())
}

/// Configures everything except the agent's identity and initial status.
pub(crate) fn builder(
    settings: &Settings,
    storage: &Path,
    jobs: Jobs,
    packages: Option<Packages>,
    telemetry: Option<OwnTelemetry>,
) -> Builder {
    let (server, mut capabilities) = (&settings.server, settings.capabilities);
    let (headers, token_file) = (server.headers.clone(), server.token_file.clone());
    let mut builder = Client::builder(&server.url).tls(server.tls.clone()).storage(FileStorage::new(storage));
    builder = builder.builtin_resolver().headers(move || {
        let (mut headers, token_file) = (headers.clone(), token_file.clone());
        async move {
            if let Some((name, scheme, path)) = token_file {
                headers.insert(name, read_token(&scheme, &path).await?);
            }
            Ok(headers)
        }
    });
    if let Some(hosts) = &settings.allowed_hosts {
        builder = builder.allowed_hosts(hosts);
    }
    if capabilities.has(Bit::AcceptsOtherConnectionSettings) {
        let jobs = jobs.clone();
        builder = builder.accept_other_connections(move |all| jobs.submit(Change::Connections(all)));
        capabilities = capabilities.with(Bit::ReportsConnectionSettingsStatus);
    }
    let custom = settings.custom_capabilities();
    if !custom.is_empty() {
        builder = builder.custom_capabilities(custom);
    }
    let own = [Bit::ReportsOwnMetrics, Bit::ReportsOwnLogs, Bit::ReportsOwnTraces];
    if matches!(settings.mode, Mode::Generic(_)) {
        capabilities = capabilities.without(Bit::ReportsOwnTraces).without(Bit::ReportsAvailableComponents);
    } else if own.iter().any(|bit| capabilities.has(*bit)) {
        builder =
            builder.accept_telemetry_settings(move |offer| jobs.submit(Change::Telemetry(Box::new(offer))));
    }
    if let Some(telemetry) = telemetry {
        builder = builder.own_telemetry(telemetry);
    }
    if own.iter().any(|bit| capabilities.has(*bit)) {
        capabilities = capabilities.with(Bit::ReportsConnectionSettingsStatus);
    }
    // The options below add their own capabilities.
    builder = builder.capabilities(capabilities);
    if capabilities.has(Bit::AcceptsOpAmpConnectionSettings) {
        builder = builder.accept_connection_settings();
    }
    if capabilities.has(Bit::AcceptsRestartCommand) {
        builder = builder.report_command_status();
    }
    builder = match &settings.attestation {
        Attestation::Off => builder,
        Attestation::Anchor(anchor) => builder.require_attestation(anchor.clone()),
        Attestation::TrustOnFirstUse => builder.trust_on_first_use(),
    };
    if server.request_certificate {
        builder = builder.request_certificate();
    }
    match packages {
        Some(packages) => builder.accept_packages(packages),
        None => builder,
    }
}

async fn read_token(scheme: &str, path: &Path) -> Result<HeaderValue, String> {
    let bytes = tokio::fs::read(path).await;
    let bytes = bytes.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let text = model::text::decode(&bytes).map_err(|error| format!("{} is {error}", path.display()))?;
    let value = format!("{scheme} {}", text.split_whitespace().next().unwrap_or_default());
    let mut value =
        HeaderValue::try_from(value.trim()).map_err(|_| format!("invalid token in {}", path.display()))?;
    value.set_sensitive(true);
    Ok(value)
}
