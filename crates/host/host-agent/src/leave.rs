//! Removes this machine from its control plane. Containers keep running unless their removal is requested; even then
//! only those with this host's label are removed, and never volumes. The identity is deleted last, so that an
//! interrupted leave can be retried.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host_drivers::docker::{Engine, EngineOptions, FileDirs, ObserveRequest, Observer};
use host_drivers::files::unmount_tmpfs;
use host_drivers::netd;
use host_drivers::nft::{Iptables, Nft, Program};
use host_proto::id::HostId;
use host_proto::{DesiredState, Secret};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use reconcile::{Action, StepError};

use crate::cache::Cache;
use crate::identity::{Identity, IdentityError, Joined};
use crate::link::chain;
use crate::options::Options;
use crate::status::status;
use crate::units;

/// How long to wait for a process to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of `leave`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeaveSummary {
    /// Number of removed containers.
    pub containers: usize,
    /// Number of removed networks.
    pub networks: usize,
    /// Names of the remaining volumes. Only an operator deletes their data.
    pub volumes: Vec<String>,
}

/// Why `leave` failed.
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    /// The identity cannot be read, or the machine has not joined.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The agent did not exit.
    #[error("the agent (process {pid}) did not exit; stop it and try again")]
    StillRunning { pid: u32 },
    /// A systemd unit could not be removed.
    #[error(transparent)]
    Unit(#[from] units::UnitError),
    /// An engine request failed.
    #[error("{object}: {error}")]
    Engine {
        /// The object that was being removed.
        object: String,
        error: StepError,
    },
    /// A file could not be removed.
    #[error("{}", path.display())]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// Stops the agent, removes containers if requested, and deletes the host's identity.
///
/// # Errors
/// See `LeaveError`. The identity is kept until everything else has succeeded.
pub async fn leave(options: &Options, remove_containers: bool) -> Result<LeaveSummary, LeaveError> {
    let (identity, joined) = Identity::read_joined(&options.identity)?;
    let [boot, netd, agent] = units::UNITS;
    // Remove the unit first, or systemd restarts the agent.
    units::remove(&[agent]).await?;
    stop_agent(options).await?;
    let mut summary = LeaveSummary::default();
    // Without containers, the remaining infrastructure is not needed.
    let keeps_containers = !remove_containers && has_containers(options, &joined.host_id).await;
    if !keeps_containers {
        summary = remove_managed(options, &joined.host_id).await?;
        // DNS, ports and firewall rules only served the removed containers.
        units::remove(&[netd, boot]).await?;
        teardown_net(options).await;
        // Remove the marker only now, because it keeps a clone's netd out of the mesh.
        let _ = std::fs::remove_file(options.refused_marker());
        let secrets = options.secrets();
        unmount_tmpfs(&secrets).map_err(|source| LeaveError::File { path: secrets.clone(), source })?;
        for dir in [options.files(), secrets] {
            remove_dir(&dir)?;
        }
    }
    remove_dir(&options.log_archive())?;
    // The permissions were for this control plane, not for the next one.
    for path in [options.host_access_file(), options.upgrade_keys_file(), options.upgrade_record()] {
        remove_file(&path)?;
    }
    if keeps_containers {
        // The next server takes the containers over. Without their state, it would cut them off.
        let mut left = identity;
        left.joined = Some(Joined {
            host_token: Secret::default(),
            previous_token: None,
            session_secret: None,
            ..joined
        });
        left.write(&options.left_identity())?;
    } else {
        remove_state(options)?;
    }
    std::fs::remove_file(&options.identity)
        .map_err(|source| LeaveError::File { path: options.identity.clone(), source })?;
    Ok(summary)
}

/// Removes what a host that has left keeps for a takeover, if it has.
pub(crate) fn forget_left(options: &Options) -> Result<(), LeaveError> {
    if !options.left_identity().exists() {
        return Ok(());
    }
    remove_state(options)?;
    remove_file(&options.left_identity())
}

fn remove_state(options: &Options) -> Result<(), LeaveError> {
    remove_dir(&options.markers())?;
    remove_dir(&options.records())?;
    remove_file(&options.cache())?;
    remove_file(&options.cache().with_extension("cache.bad"))
}

fn remove_file(path: &Path) -> Result<(), LeaveError> {
    match std::fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(LeaveError::File { path: path.to_owned(), source })
        }
        _ => Ok(()),
    }
}

/// Stops the agent and netd, and removes their units, the networking and the runtime state, also after a `leave`. The
/// identity and the data directory are the caller's to keep or delete.
///
/// # Errors
/// See `LeaveError`.
pub async fn uninstall(options: &Options, remove_containers: bool) -> Result<(), LeaveError> {
    let [boot, netd, agent] = units::UNITS;
    units::remove(&[agent]).await?;
    if let Ok((identity, joined)) = Identity::read_joined(&options.identity) {
        stop_agent(options).await?;
        if remove_containers || !has_containers(options, &joined.host_id).await {
            remove_managed(options, &joined.host_id).await?;
        }
        let cache = Cache::new(options.cache(), joined.host_id, identity.cache_key());
        cache.remove().map_err(|source| LeaveError::File { path: options.cache(), source })?;
    }
    forget_left(options)?;
    units::remove(&[netd, boot]).await?;
    teardown_net(options).await;
    let secrets = options.secrets();
    unmount_tmpfs(&secrets).map_err(|source| LeaveError::File { path: secrets.clone(), source })?;
    // A directory that the user chose may hold other files, and a reboot empties it anyway.
    remove_dir(if options.run_dir == Options::default().run_dir { &options.run_dir } else { &secrets })?;
    // These would mislead the agent of a later join.
    for path in [options.refused_marker(), options.upgrade_record()] {
        let _ = std::fs::remove_file(path);
    }
    Ok(())
}

/// The number of managed containers; `None` if the machine has not joined or the engine does not answer.
pub async fn count_containers(options: &Options) -> Option<usize> {
    count(options, &Identity::read_joined(&options.identity).ok()?.1.host_id).await
}

/// Stops netd and removes the firewall table if the host has no containers. Returns whether it did. The machine stays
/// joined.
///
/// # Errors
/// If the identity cannot be read or the engine fails.
pub async fn stop_net_if_idle(options: &Options) -> Result<bool, LeaveError> {
    let (_, joined) = Identity::read_joined(&options.identity)?;
    let engine = engine(options, &joined.host_id).await?;
    let actual = Observer::new(engine).observe(None, &list_request()).await;
    if !require_observed(actual.containers, "containers")?.is_empty() {
        return Ok(false);
    }
    teardown_net(options).await;
    Ok(true)
}

/// Whether managed containers exist. Returns `true` if that is unknown.
pub(crate) async fn has_containers(options: &Options, host: &HostId) -> bool {
    count(options, host).await != Some(0)
}

async fn count(options: &Options, host: &HostId) -> Option<usize> {
    let actual = Observer::new(engine(options, host).await.ok()?).observe(None, &list_request()).await;
    Some(actual.containers.known()?.len())
}

/// Returns an observation request that lists the managed objects.
fn list_request() -> ObserveRequest {
    ObserveRequest { refresh_lists: true, ..ObserveRequest::default() }
}

/// Stops netd, and removes the mesh interface and the firewall rules.
async fn teardown_net(options: &Options) {
    stop_netd(options).await;
    if let Err(error) = host_drivers::mesh::remove().await {
        tracing::warn!("cannot remove the mesh interface and its routes: {error}");
    }
    if let Err(error) = Iptables::remove().await {
        tracing::warn!("cannot remove the iptables rules with the comment `muster`: {}", chain(&error));
    }
    if let Err(error) = Nft::new(Program::new(options.nft.clone())).remove().await {
        tracing::warn!("cannot remove the nftables table: {}", chain(&error));
    }
}

pub(crate) async fn engine(options: &Options, host: &HostId) -> Result<Arc<Engine>, LeaveError> {
    let engine = Engine::connect(EngineOptions {
        socket: options.docker.clone(),
        host: host.clone(),
        files: FileDirs { files: options.files(), secrets: options.secrets() },
        allow_host_paths: Vec::new(),
        host_access_file: None,
        program: None,
    });
    Ok(Arc::new(engine.await.map_err(failed("the container engine"))?))
}

fn failed(object: &str) -> impl FnOnce(StepError) -> LeaveError {
    let object = object.to_owned();
    move |error| LeaveError::Engine { object, error }
}

pub(crate) async fn stop_agent(options: &Options) -> Result<(), LeaveError> {
    let Some(running) = status(options)?.running else { return Ok(()) };
    if terminate(running.pid).await { Ok(()) } else { Err(LeaveError::StillRunning { pid: running.pid }) }
}

pub(crate) async fn stop_netd(options: &Options) {
    if let Ok(status) = netd::Client::new(options.netd_socket()).status().await
        && !terminate(status.pid).await
    {
        tracing::warn!("netd (process {}) did not exit", status.pid);
    }
}

/// Sends SIGTERM and returns whether the process exited in time.
async fn terminate(pid: u32) -> bool {
    let Ok(number) = i32::try_from(pid) else { return false };
    if kill(Pid::from_raw(number), Signal::SIGTERM).is_err() {
        return true;
    }
    let exited = async {
        while Path::new(&format!("/proc/{pid}")).exists() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(EXIT_TIMEOUT, exited).await.is_ok()
}

/// Removes the containers and networks with this host's label. Others are not even listed.
async fn remove_managed(options: &Options, host: &HostId) -> Result<LeaveSummary, LeaveError> {
    let engine = engine(options, host).await?;
    let actual = Observer::new(engine.clone()).observe(None, &list_request()).await;
    let empty_state = DesiredState::empty("", 0);
    let mut summary = LeaveSummary::default();
    for container in require_observed(actual.containers, "containers")? {
        let id = container.id;
        if let Err(error) =
            engine.apply(&Action::Stop { container: id.clone(), grace_ms: None }, &empty_state).await
        {
            tracing::warn!("{}: failed to stop, killing it: {error}", container.name);
        }
        let remove = Action::RemoveContainer { container: id, force: true };
        engine.apply(&remove, &empty_state).await.map_err(failed(&container.name))?;
        summary.containers += 1;
    }
    for name in require_observed(actual.networks, "networks")?.managed.into_values() {
        let remove = Action::RemoveNetwork { name: name.clone() };
        engine.apply(&remove, &empty_state).await.map_err(failed(&name))?;
        summary.networks += 1;
    }
    summary.volumes = require_observed(actual.volumes, "volumes")?.managed.into_values().collect();
    Ok(summary)
}

fn require_observed<T>(observed: reconcile::Observed<T>, object: &str) -> Result<T, LeaveError> {
    match observed {
        reconcile::Observed::Known(value) => Ok(value),
        reconcile::Observed::Unknown(text) => Err(LeaveError::Engine {
            object: object.to_owned(),
            error: StepError { text, kind: reconcile::StepErrorKind::Unavailable },
        }),
    }
}

fn remove_dir(path: &Path) -> Result<(), LeaveError> {
    match std::fs::remove_dir_all(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(LeaveError::File { path: path.to_owned(), source })
        }
        _ => Ok(()),
    }
}
