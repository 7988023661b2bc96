//! Adoption lifecycle. The replicas' containers are created first, so that a missing image stops nothing. Then the
//! original containers stop and the replicas start. The originals stay stopped if the deployment succeeds, and are
//! restored once the project has nothing left to run.

mod plan;
mod refusal;

use std::time::Duration;

use host_proto::desired::Takeover;
use host_proto::report::{ItemState, ReplicaState};
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, VolumePlacement};
use hosting_model::service::{MountSource, bind};
use model::RunningTime;
pub use plan::{AdoptionPlan, Request, plan};
pub use refusal::AdoptionRefusal;

use crate::desired::engine_volume_name;
use crate::host_view::{HostView, Presence, find_view};
use crate::place::Refusal;
use crate::restore::replaced_copies;
use crate::step::Change;

/// Timeout for pulling the images and stopping the original containers.
const STOP_DEADLINE: Duration = Duration::from_mins(30);

/// The host's progress in stopping or restoring the original containers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Progress<Failure = StopFailure> {
    Done,
    Waiting,
    Failed(Failure),
}

/// Why a host does not stop or restore the original containers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HostFailure {
    #[error("the agent on {host} does not support adoption; upgrade it")]
    AgentOutdated { host: String },
    #[error("{0}")]
    Unreachable(Unreachable),
    #[error("{container}: {}", .error.as_deref().unwrap_or("failed"))]
    Container { container: String, error: Option<String> },
}

/// A host whose last report may be out of date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreachable {
    host: String,
    presence: Presence,
    engine_down: bool,
}

impl Unreachable {
    fn of(view: &HostView) -> Option<Self> {
        view.presence.unknown_reason(&view.host.name, view.engine_down)?;
        Some(Self { host: view.host.name.clone(), presence: view.presence, engine_down: view.engine_down })
    }
}

impl std::fmt::Display for Unreachable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.presence.unknown_reason(&self.host, self.engine_down).unwrap_or_default())
    }
}

/// Why the original containers have not stopped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StopFailure {
    #[error("the Compose containers did not stop in time")]
    TimedOut,
    #[error("cannot stop the Compose containers: {0}")]
    Host(HostFailure),
}

/// The original containers during a rollback.
pub(crate) enum Originals {
    NotAdopted,
    Restoring,
    /// Waiting would not change this.
    Settled(RestoreOutcome),
}

/// What the reason of a rollback says about the original containers.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreOutcome {
    #[error("the Compose containers are as they were before")]
    Restored,
    #[error("the Compose container {container} is not running")]
    NotRunning { container: String },
    #[error("the Compose containers are not restored yet: {0}")]
    Failed(HostFailure),
}

/// A warning about a volume of an adopted project that a restore or a later deployment created.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "Docker Compose would start without the current data of volume {volume}; to go back to Compose, mount \
     the Docker volume {engine_name} there as an external volume"
)]
pub struct UnknownToCompose {
    pub volume: String,
    pub engine_name: String,
}

/// What the host is asked to do with the original containers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Stop,
    Restore,
}

/// The original containers of an adoption that is in progress.
pub fn pending(snapshot: &ProjectSnapshot) -> Option<&Takeover> {
    snapshot.adoption.as_ref()?.pending.as_ref()
}

/// Returns what the host should do with the original containers; `None` leaves them unchanged.
pub(crate) fn takeover(snapshot: &ProjectSnapshot) -> Option<Takeover> {
    let pending = pending(snapshot)?;
    let stop = snapshot.services.iter().any(|service| snapshot.desired(service).release.is_some());
    let is_due = if stop {
        may_stop_originals(snapshot)
    } else {
        // The originals would be second writers beside any container of the project.
        snapshot.containers().next().is_none()
    };
    is_due.then(|| Takeover { stop, ..pending.clone() })
}

fn may_stop_originals(snapshot: &ProjectSnapshot) -> bool {
    let active: Vec<_> = snapshot.replicas.iter().filter(|replica| replica.is_active()).collect();
    let has_started =
        !snapshot.jobs.is_empty() || active.iter().any(|replica| replica.phase != Phase::Preparing);
    if has_started {
        return true;
    }
    // A container proves that the host has its image.
    !active.is_empty()
        && active.iter().all(|replica| replica.has_container() && replica.state() != ReplicaState::Failed)
}

fn adopted_host<'a>(snapshot: &ProjectSnapshot, hosts: &'a [HostView]) -> Option<&'a HostView> {
    find_view(hosts, &snapshot.adoption.as_ref()?.host_id)
}

fn progress(takeover: &Takeover, action: Action, view: &HostView) -> Progress<HostFailure> {
    let Some(inventory) = &view.inventory else {
        return Progress::Failed(HostFailure::AgentOutdated { host: view.host.name.clone() });
    };
    let should_be_stopped = action == Action::Stop;
    if inventory.takeovers.get(&takeover.id) == Some(&should_be_stopped) {
        return Progress::Done;
    }
    // An adoption survives a restart of the server, so the host gets time to reconnect.
    if view.presence != Presence::Awaited
        && let Some(unreachable) = Unreachable::of(view)
    {
        return Progress::Failed(HostFailure::Unreachable(unreachable));
    }
    for item in view.items.iter() {
        let is_original = takeover.containers.iter().any(|original| original.id == item.id);
        if is_original && matches!(item.state, ItemState::Failed | ItemState::Refused) {
            return Progress::Failed(HostFailure::Container {
                container: item.name.clone(),
                error: item.error.clone(),
            });
        }
    }
    Progress::Waiting
}

/// Whether the original containers have stopped, so that replicas can start.
pub(crate) fn stopped(snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) -> Progress {
    let Some(takeover) = pending(snapshot) else { return Progress::Done };
    let Some(view) = adopted_host(snapshot, hosts) else { return Progress::Done };
    let timed_out = snapshot
        .deployment
        .as_ref()
        .is_some_and(|deployment| now >= deployment.created_at.after(STOP_DEADLINE));
    match progress(takeover, Action::Stop, view) {
        Progress::Done => Progress::Done,
        Progress::Waiting if timed_out => Progress::Failed(StopFailure::TimedOut),
        Progress::Waiting => Progress::Waiting,
        Progress::Failed(failure) => Progress::Failed(StopFailure::Host(failure)),
    }
}

/// Whether a rollback has restored the original containers.
pub(crate) fn restored(snapshot: &ProjectSnapshot, hosts: &[HostView]) -> Originals {
    let Some(takeover) = pending(snapshot) else { return Originals::NotAdopted };
    let Some(view) = adopted_host(snapshot, hosts) else { return Originals::NotAdopted };
    match progress(takeover, Action::Restore, view) {
        Progress::Waiting => return Originals::Restoring,
        Progress::Failed(failure) => return Originals::Settled(RestoreOutcome::Failed(failure)),
        Progress::Done => {}
    }
    for original in takeover.containers.iter().filter(|original| original.running) {
        let mut containers = view.inventory.iter().flat_map(|inventory| &inventory.containers);
        if !containers.any(|container| container.id == original.id && container.running) {
            return Originals::Settled(RestoreOutcome::NotRunning { container: original.name.clone() });
        }
    }
    Originals::Settled(RestoreOutcome::Restored)
}

/// Whether an adoption in progress takes over from the container with this ID.
pub(crate) fn is_original(snapshot: &ProjectSnapshot, container_id: &str) -> bool {
    let Some(takeover) = pending(snapshot) else { return false };
    takeover.containers.iter().any(|original| original.id == container_id)
}

/// Ends an adoption whose deployment has finished. A failed adoption is dropped once the containers are restored.
pub(crate) fn end(snapshot: &ProjectSnapshot, hosts: &[HostView]) -> Option<Change> {
    if snapshot.deployment.is_some() {
        return None;
    }
    let takeover = takeover(snapshot)?;
    if snapshot.services.iter().any(|service| service.current.is_some()) {
        return Some(Change::EndAdoption { succeeded: true });
    }
    let view = adopted_host(snapshot, hosts)?;
    let is_restored = !takeover.stop && progress(&takeover, Action::Restore, view) == Progress::Done;
    is_restored.then_some(Change::EndAdoption { succeeded: false })
}

/// Warns if Docker Compose does not know a volume of an adopted project.
pub fn unknown_to_compose(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> Option<UnknownToCompose> {
    snapshot.adoption.as_ref()?;
    let name = volume.spec.name.as_live()?;
    if volume.pending_deletion || name == bind::UPLOAD_VOLUME {
        return None;
    }
    let is_restored = replaced_copies(snapshot, name).next().is_some();
    let is_named_by_muster = volume.spec.engine_name.is_none();
    if !is_restored && !is_named_by_muster {
        return None;
    }
    Some(UnknownToCompose { volume: name.to_owned(), engine_name: engine_volume_name(snapshot, volume) })
}

/// Returns why a host is ineligible: during an adoption every replica starts on the adopted host, and a service that
/// mounts its directories in place stays there.
pub(crate) fn refusal(
    snapshot: &ProjectSnapshot,
    release: &Release,
    host: &HostView,
    hosts: &[HostView],
) -> Option<Refusal> {
    let adoption = snapshot.adoption.as_ref()?;
    if adoption.host_id == host.host.id {
        return None;
    }
    let wanted = match adopted_host(snapshot, hosts) {
        Some(view) => view.host.name.clone(),
        None => adoption.host_id.to_string(),
    };
    if adoption.pending.is_some() {
        return Some(Refusal::NotNamed { wanted });
    }
    for mount in &release.spec.container.mounts {
        if let MountSource::HostPath { path, .. } = &mount.source
            && adoption.contains(path)
        {
            return Some(Refusal::VolumeElsewhere { volume: path.clone(), host: wanted });
        }
    }
    None
}
