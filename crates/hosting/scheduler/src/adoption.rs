//! Adoption lifecycle. The replicas' containers are created first, so that a missing image stops nothing. Then the
//! original containers stop and the replicas start. The originals stay stopped if the deployment succeeds, and are
//! restored once the project has nothing left to run.

mod plan;

use std::time::Duration;

use host_proto::desired::Takeover;
use host_proto::report::{ItemState, ReplicaState};
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, VolumePlacement};
use hosting_model::service::{MountSource, bind};
use model::RunningTime;
pub use plan::{AdoptionPlan, Request, plan};

use crate::desired::engine_volume_name;
use crate::host_view::{HostView, Presence};
use crate::place::Refusal;
use crate::restore::{REPLACED, base_name};
use crate::step::Change;

/// Timeout for pulling the images and stopping the original containers.
const STOP_DEADLINE: Duration = Duration::from_mins(30);

/// The host's progress in stopping or restoring the original containers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Progress {
    Done,
    Waiting,
    Failed(String),
}

/// The original containers of an adoption that is in progress.
pub fn pending(snapshot: &ProjectSnapshot) -> Option<&Takeover> {
    snapshot.adoption.as_ref()?.pending.as_ref()
}

/// Returns what the host should do with the original containers; `None` leaves them unchanged.
pub(crate) fn takeover(snapshot: &ProjectSnapshot) -> Option<Takeover> {
    let pending = pending(snapshot)?;
    let stop = snapshot.services.iter().any(|it| snapshot.desired(it).release.is_some());
    let active = || snapshot.replicas.iter().filter(|it| it.is_active());
    let created = active().next().is_some()
        && active().all(|it| it.has_container() && it.state() != ReplicaState::Failed);
    let started = !snapshot.jobs.is_empty() || active().any(|it| it.phase != Phase::Preparing);
    let due = if stop { created || started } else { snapshot.containers().next().is_none() };
    due.then(|| Takeover { stop, ..pending.clone() })
}

fn adopted_host_view<'a>(snapshot: &ProjectSnapshot, hosts: &'a [HostView]) -> Option<&'a HostView> {
    hosts.iter().find(|view| snapshot.adoption.as_ref().is_some_and(|it| it.host_id == view.host.id))
}

fn progress(takeover: &Takeover, stop: bool, view: &HostView) -> Progress {
    if view.inventory.as_ref().and_then(|it| it.takeovers.get(&takeover.id)) == Some(&stop) {
        return Progress::Done;
    }
    if view.inventory.is_none() {
        return Progress::Failed(format!(
            "the agent on {} does not support adoption; upgrade it",
            view.host.name
        ));
    }
    let mut failed =
        view.items.iter().filter(|it| matches!(it.state, ItemState::Failed | ItemState::Refused));
    let failed = failed.find(|item| takeover.containers.iter().any(|it| it.id == item.id));
    let failed = failed.map(|it| format!("{}: {}", it.name, it.error.as_deref().unwrap_or("failed")));
    let unreachable = view
        .presence
        .unknown_reason(&view.host.name, view.engine_down)
        .filter(|_| view.presence != Presence::Awaited);
    unreachable.or(failed).map_or(Progress::Waiting, Progress::Failed)
}

/// Whether the original containers have stopped, so that replicas can start.
pub(crate) fn stopped(snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) -> Progress {
    let Some((takeover, view)) = pending(snapshot).zip(adopted_host_view(snapshot, hosts)) else {
        return Progress::Done;
    };
    let timed_out = snapshot.deployment.as_ref().is_some_and(|it| now >= it.created_at.after(STOP_DEADLINE));
    match progress(takeover, true, view) {
        Progress::Waiting if timed_out => {
            Progress::Failed("the Compose containers did not stop in time".to_owned())
        }
        Progress::Failed(reason) => Progress::Failed(format!("cannot stop the Compose containers: {reason}")),
        other => other,
    }
}

/// Returns the suffix for a rollback reason that describes the original containers; `None` while they are still being
/// restored.
pub(crate) fn restored(snapshot: &ProjectSnapshot, hosts: &[HostView]) -> Option<String> {
    let Some((takeover, view)) = pending(snapshot).zip(adopted_host_view(snapshot, hosts)) else {
        return Some(String::new());
    };
    let runs =
        |id: &str| view.inventory.iter().flat_map(|it| &it.containers).any(|it| it.id == id && it.running);
    match (progress(takeover, false, view), takeover.containers.iter().find(|it| it.running && !runs(&it.id)))
    {
        (Progress::Waiting, _) => None,
        (Progress::Failed(reason), _) => {
            Some(format!("; the Compose containers are not restored yet: {reason}"))
        }
        (Progress::Done, Some(down)) => Some(format!("; the Compose container {} is not running", down.name)),
        (Progress::Done, None) => Some("; the Compose containers are as they were before".to_owned()),
    }
}

/// Ends an adoption whose deployment has finished. A failed adoption is dropped once the containers are restored.
pub(crate) fn end(snapshot: &ProjectSnapshot, hosts: &[HostView]) -> Option<Change> {
    let takeover = takeover(snapshot).filter(|_| snapshot.deployment.is_none())?;
    let succeeded = snapshot.services.iter().any(|it| it.current.is_some());
    let restored = !takeover.stop
        && adopted_host_view(snapshot, hosts)
            .is_some_and(|it| progress(&takeover, false, it) == Progress::Done);
    (succeeded || restored).then_some(Change::EndAdoption { succeeded })
}

/// Warns that Docker Compose does not know a volume of an adopted project, because a restore or a later deployment
/// created it.
pub fn unknown_to_compose(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> Option<String> {
    snapshot.adoption.as_ref()?;
    let (key, name) = (&volume.spec.name, engine_volume_name(snapshot, volume));
    let is_restored =
        snapshot.volumes.iter().any(|it| it.spec.name.strip_prefix(REPLACED) == Some(key.as_str()));
    let is_current = !volume.pending_deletion && base_name(key) == key && key != bind::UPLOAD_VOLUME;
    (is_current && (is_restored || volume.spec.engine_name.is_none())).then(|| {
        format!(
            "Docker Compose would start without the current data of volume {key}; to go back to Compose, mount the \
             Docker volume {name} there as an external volume"
        )
    })
}

/// Returns why a host is ineligible: during an adoption every replica starts on the adopted host, and a service that
/// mounts its directories in place stays there.
pub(crate) fn refusal(
    snapshot: &ProjectSnapshot,
    release: &Release,
    host: &HostView,
    hosts: &[HostView],
) -> Option<Refusal> {
    let adoption = snapshot.adoption.as_ref().filter(|it| it.host_id != host.host.id)?;
    let adopted_host = adopted_host_view(snapshot, hosts)
        .map_or_else(|| adoption.host_id.to_string(), |it| it.host.name.clone());
    if adoption.pending.is_some() {
        return Some(Refusal::NotNamed { wanted: adopted_host });
    }
    release.spec.container.mounts.iter().find_map(|mount| match &mount.source {
        MountSource::HostPath { path, .. } if adoption.contains(path) => {
            Some(Refusal::VolumeElsewhere { volume: path.clone(), host: adopted_host.clone() })
        }
        _ => None,
    })
}
