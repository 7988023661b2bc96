//! Restores the stored state, probes the Collector and starts the OpAMP client. Nothing here waits for the server.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use fleet_model::pair::Build;
use opamp_client::{FileStorage, Packages, Saved, Storage as _, TelemetrySettings};
use opamp_proto::wire::{AgentCapabilities as Bit, AgentRemoteConfig, PackageType, RemoteConfigStatuses};
use opamp_proto::{InstanceUid, Moment};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::launcher::{Identity, Launcher};
use super::pair::{self, Pairing};
use super::telemetry::Telemetry;
use super::{Driver, oom};
use crate::collector::link::Link;
use crate::machine::Machine;
use crate::meter::SharedMeter;
use crate::plan::{Desired, LaunchPlan};
use crate::settings::{Mode, Settings};
use crate::storage::{Storage, Takeover};
use crate::uplink::{self, Jobs};
use crate::user::Account;
use crate::{description, health_endpoint};

pub(super) async fn start(
    settings: Settings,
    storage: Storage,
    takeover: Takeover,
    account: Option<Account>,
) -> Result<Driver, String> {
    if let Some(address) = &settings.health_endpoint {
        health_endpoint::serve(address).await?;
    }
    let (meter, link) = listen(&settings, &storage).await?;
    let launcher = Arc::new(Launcher { settings, storage, link, account, recent: Default::default() });
    let (settings, directory) = (&launcher.settings, &launcher.storage.directory);
    let _ = std::fs::remove_dir_all(directory.join(super::sampling::DIRECTORY));
    let (sender, offers) = mpsc::unbounded_channel();
    let packages = uplink::packages(settings, directory, &Jobs(sender.clone()))?;
    let fetcher = packages.as_ref().map(Packages::fetcher);
    let out_of_memory = oom::take_note(directory);
    let (desired, LastOffer { interrupted, error, pairing }) =
        restore(&launcher, takeover, packages.as_ref(), out_of_memory.as_ref())?;
    let hash = desired.remote.as_ref().map(|remote| remote.config_hash.clone());
    let (current, rejection) = first_plan(&launcher, desired)?;
    let (Identity { description, components }, probe_error) =
        match launcher.probe(&current.desired.executable).await {
            Ok(identity) => (identity.unwrap_or_default(), None),
            Err(reason) => (Identity::default(), Some(reason)),
        };
    if let Err(reason) = launcher.enable_counts(&current, &components).await {
        tracing::warn!("counting only by receiver: {reason}");
    }
    let (uid, own_telemetry) = (current.desired.instance_uid, uplink::own_telemetry(settings)?);
    let mut builder = uplink::builder(settings, directory, Jobs(sender), packages, own_telemetry.clone())
        .instance_uid(uid)
        .description(description::describe(&settings.agent, uid, &description));
    if settings.capabilities.has(Bit::ReportsAvailableComponents) && !components.is_empty() {
        builder = builder.available_components(components.clone());
    }
    let (client, notifications) = builder.start().await.map_err(|error| with_cause(&error))?;
    let config_error = rejection.clone().or(error);
    match (hash, rejection) {
        (Some(hash), Some(reason)) => {
            tracing::error!(reason, "not running the stored remote configuration");
            launcher.storage.record_refusal(&hash);
            client.config_failed(hash, reason);
        }
        (Some(hash), None) if interrupted => client.config_applied(hash),
        _ => {}
    }
    tracing::info!(instance_uid = %uid, executable = %current.desired.executable.display(), "supervisor started");
    Ok(Driver {
        machine: machine(settings, &current, out_of_memory),
        oom: oom::OomWatch::start(),
        started_at: Instant::now(),
        telemetry: own_telemetry.map(|own_telemetry| Telemetry::new(&own_telemetry)),
        validator: super::custom::validator(launcher.clone(), client.clone()),
        build_checker: super::build_check::checker(launcher.clone(), client.clone(), fetcher),
        metrics: launcher.link.as_ref().map(|link| link.metrics.clone()),
        usage: super::usage::Usage::new(&launcher, meter),
        launcher,
        client,
        notifications,
        offers,
        queue: VecDeque::new(),
        current: Arc::new(current),
        trial: None,
        validation: JoinSet::new(),
        run: None,
        description,
        probe_error,
        config_error,
        health: Default::default(),
        drain: Default::default(),
        pairing,
        restarts: Default::default(),
        comparing: Default::default(),
        sampling: super::sampling::Sampling::new(components),
        server_capabilities: Vec::new(),
        was_connected: false,
        is_connected: false,
    })
}

/// The plan to start with. It leaves out a stored remote configuration that cannot be rendered, and says why.
fn first_plan(launcher: &Launcher, desired: Desired) -> Result<(LaunchPlan, Option<String>), String> {
    let render = |desired| LaunchPlan::render(&launcher.settings, desired, launcher.port());
    match render(desired.clone()) {
        Ok(plan) => Ok((plan, None)),
        Err(reason) => Ok((render(Desired { remote: None, ..desired })?, Some(reason))),
    }
}

/// Loads the counts, and listens for the Collector that adds to them.
async fn listen(settings: &Settings, storage: &Storage) -> Result<(SharedMeter, Option<Link>), String> {
    let meter = match settings.relays_metrics() {
        true => SharedMeter::load(&storage.directory, settings.allows_usage),
        false => SharedMeter::default(),
    };
    let link = match &settings.mode {
        Mode::Collector(mode) => Some(Link::listen(mode.port, meter.clone()).await?),
        Mode::Generic(_) => None,
    };
    Ok((meter, link))
}

fn with_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

fn machine(settings: &Settings, current: &LaunchPlan, out_of_memory: Option<Bytes>) -> Machine {
    let hash = current.desired.remote.as_ref().map(|it| it.config_hash.clone()).unwrap_or_default();
    if current.files.is_some() && out_of_memory == Some(hash) {
        return Machine::after_crash(Moment::default(), settings.agent.timing, oom::REASON.to_owned());
    }
    Machine::new(Moment::default(), settings.agent.timing, current.files.is_none())
}

/// What became of the last remote configuration that the previous supervisor was offered.
struct LastOffer {
    /// The supervisor ended while it was applying it.
    interrupted: bool,
    error: Option<String>,
    pairing: Pairing,
}

fn restore(
    launcher: &Launcher,
    takeover: Takeover,
    packages: Option<&Packages>,
    out_of_memory: Option<&Bytes>,
) -> Result<(Desired, LastOffer), String> {
    let (settings, storage) = (&launcher.settings, &launcher.storage);
    let mut client_state = FileStorage::new(&storage.directory);
    let mut saved = client_state.load().map_err(|error| error.to_string())?;
    if let Some((saved, culprit)) = saved.as_mut().zip(out_of_memory) {
        blame(saved, culprit);
        client_state.save(saved).map_err(|error| error.to_string())?;
    }
    let accepted =
        client_state.load_connection().map_err(|error| error.to_string())?.unwrap_or_default().accepted;
    if let Some(remote) = takeover.remote.filter(|_| saved.is_none()) {
        tracing::info!("taking over the upstream supervisor's remote configuration");
        storage.commit(&remote)?;
    }
    let known = saved.as_ref().map(|saved| saved.instance_uid);
    let instance_uid = match known.or(takeover.instance_uid).or(settings.agent.instance_id) {
        Some(uid) => uid,
        None => new_uid()?,
    };
    let installed = packages.map(Packages::installed).transpose();
    let installed = installed.map_err(|error| format!("cannot read the installed packages: {error}"))?;
    let package = installed.iter().flatten().find(|package| package.kind == PackageType::TopLevel);
    let executable = match package {
        Some(package) => uplink::executable_in(package, &settings.agent.package_binary)?,
        None => settings.agent.executable.clone(),
    };
    storage.recover(&executable)?;
    let enabled = |bit| settings.capabilities.has(bit);
    let mut telemetry = TelemetrySettings::default();
    telemetry.metrics = accepted.own_metrics.filter(|_| enabled(Bit::ReportsOwnMetrics));
    telemetry.traces = accepted.own_traces.filter(|_| enabled(Bit::ReportsOwnTraces));
    telemetry.logs = accepted.own_logs.filter(|_| enabled(Bit::ReportsOwnLogs));
    let stored = storage.remote_config()?;
    let pair_state = pair::load(storage);
    let excuses = Excuses {
        refused: storage.take_refusal(),
        had_other_executable: storage.take_other_failed_executable(&executable),
        awaited_build: pair_state.is_config_waiting,
    };
    let reset = saved.clone().and_then(|saved| reset_stale_status(saved, stored.as_ref(), &excuses));
    if let Some(reset) = &reset {
        client_state.save(reset).map_err(|error| error.to_string())?;
    }
    let resumed = reset.as_ref().or(saved.as_ref()).and_then(|saved| saved.remote_config.as_ref());
    let offer = resumed.and_then(|resumed| pair::resumed_offer(resumed, stored.as_ref()));
    let remote = stored.filter(|_| enabled(Bit::AcceptsRemoteConfig));
    let last = saved.and_then(|saved| saved.remote_config);
    let last = LastOffer {
        interrupted: last.as_ref().is_some_and(|it| it.status == RemoteConfigStatuses::Applying),
        error: last.filter(|it| it.status == RemoteConfigStatuses::Failed).map(|it| it.error),
        pairing: Pairing::new(pair_state, package.map_or(Build::Local, uplink::build_of), offer),
    };
    let mut connections = accepted.other_connections;
    connections.retain(|_, _| enabled(Bit::AcceptsOtherConnectionSettings));
    let local = Default::default();
    let desired = Desired {
        remote,
        telemetry,
        connections,
        local,
        executable,
        instance_uid,
        fallback: false,
        tap: None,
    };
    Ok((desired, last))
}

/// Fails an offer whose trial ran out of memory. One that only waited meanwhile is not to blame for the interruption.
fn blame(saved: &mut Saved, culprit: &Bytes) {
    let pending = saved.remote_config.as_mut().filter(|it| it.status == RemoteConfigStatuses::Applying);
    let Some(offer) = pending else { return };
    offer.interruptions = 0;
    if offer.hash == culprit {
        offer.status = RemoteConfigStatuses::Failed;
        oom::REASON.clone_into(&mut offer.error);
    }
}

/// Why the last offer's failure or interruption may say nothing about it.
struct Excuses {
    /// The hash of an offer that an allow list refused. The operator may have changed the list.
    refused: Option<Vec<u8>>,
    had_other_executable: bool,
    awaited_build: bool,
}

/// Makes the server offer its configuration again if the stored copy is missing, or if the offer has an excuse. Marks
/// the attempt as interrupted, so that the client requests a new offer.
fn reset_stale_status(
    mut saved: Saved,
    stored: Option<&AgentRemoteConfig>,
    excuses: &Excuses,
) -> Option<Saved> {
    let last = saved.remote_config.as_mut()?;
    let is_stale = match last.status {
        RemoteConfigStatuses::Applied => stored.is_none_or(|it| it.config_hash != last.hash),
        RemoteConfigStatuses::Failed => {
            excuses.had_other_executable || excuses.refused.as_deref() == Some(&last.hash[..])
        }
        _ => excuses.awaited_build,
    };
    if !is_stale {
        return None;
    }
    last.status = RemoteConfigStatuses::Applying;
    last.interruptions = 0;
    last.error.clear();
    Some(saved)
}

fn new_uid() -> Result<InstanceUid, String> {
    let mut random = [0; 10];
    getrandom::fill(&mut random).map_err(|error| format!("cannot generate an instance_uid: {error}"))?;
    Ok(InstanceUid::generate(description::unix_nanos() / 1_000_000, random))
}
