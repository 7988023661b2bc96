//! Decides which replicas can move to another host, the order in which a drain stops the others, and what fencing
//! abandons.

use std::fmt;

use hosting_model::hosting::{Host, ProjectSnapshot, Replica, Risk, RiskKind, Service, VolumePlacement};
use hosting_model::service::{HostAccess, Restart, Scale, ServiceSpec, VolumeName, bind};

use crate::place::{PlacementFailure, place};
use crate::{HostView, anonymous};

/// What ties a replica to its host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pin {
    /// The service runs on every host.
    Global,
    /// The service names the host.
    Named,
    /// It has data on the host.
    Data(LocalData),
    /// It runs to completion, and must not run twice.
    Job,
    /// It shares a namespace with another service.
    Namespace,
    /// The host's agent is outdated, so its reports do not prove that the replica has no data.
    OutdatedAgent,
    /// It can move, but only after its host confirmed that it stopped.
    Singleton,
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Global => "it is a global service",
            Self::Named => "its placement names this host",
            Self::Data(data) => return write!(f, "{data} is on this host"),
            Self::Job => "it runs to completion",
            Self::Namespace => "it shares a namespace with another service",
            Self::OutdatedAgent => "the host's agent is too old; see muster hosts upgrade",
            Self::Singleton => "it is a singleton",
        })
    }
}

/// Data that exists only on a replica's host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalData {
    Volume(String),
    /// A writable bind mount with a path relative to the project.
    RelativeBind(String),
    HostPath(String),
    AnonymousVolume,
}

impl fmt::Display for LocalData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::RelativeBind(path) => write!(f, "writable bind mount {}", bind::relative_path(path)),
            Self::HostPath(path) => write!(f, "bind mount {path}"),
            Self::AnonymousVolume => f.write_str("an anonymous volume"),
        }
    }
}

/// What ties a replica to its `host`; `None` if it is stateless.
pub fn pin(snapshot: &ProjectSnapshot, replica: &Replica, host: &Host) -> Option<Pin> {
    let spec = &snapshot.release_of(replica)?.spec;
    let service = snapshot.service_of(replica)?;
    if spec.scale == Scale::Global {
        return Some(Pin::Global);
    }
    if spec.placement.host.is_some() {
        return Some(Pin::Named);
    }
    if let Some(data) = mounted_data(spec) {
        return Some(Pin::Data(data));
    }
    if anonymous::volume_host(snapshot, service, replica.number).is_some() {
        return Some(Pin::Data(LocalData::AnonymousVolume));
    }
    if spec.one_shot || snapshot.is_completed(replica) {
        return Some(Pin::Job);
    }
    if shares_namespace(snapshot, service, spec) {
        return Some(Pin::Namespace);
    }
    if host.has_outdated_agent() {
        return Some(Pin::OutdatedAgent);
    }
    // This comes last, because it is the only pin that a drain overcomes.
    (spec.scale == Scale::Singleton).then_some(Pin::Singleton)
}

fn mounted_data(spec: &ServiceSpec) -> Option<LocalData> {
    match spec.claims().next() {
        Some((volume, "")) => return Some(LocalData::Volume(volume.to_owned())),
        Some((_, path)) => return Some(LocalData::RelativeBind(path.to_owned())),
        None => {}
    }
    spec.needed_host_access().into_iter().find_map(|need| match need {
        HostAccess::Path(path) => Some(LocalData::HostPath(path)),
        HostAccess::Option(_) => None,
    })
}

/// Whether a service joins another's namespace, or another joins its own.
fn shares_namespace(snapshot: &ProjectSnapshot, service: &Service, spec: &ServiceSpec) -> bool {
    if spec.container.engine.joined_services().next().is_some() {
        return true;
    }
    let mut owners =
        snapshot.releases.values().flat_map(|release| release.spec.container.engine.joined_services());
    owners.any(|owner| owner == service.name)
}

/// Whether maintenance stops a replica. One with another restart policy would never start again.
pub fn is_stoppable(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    snapshot.release_of(replica).is_some_and(|release| {
        matches!(release.spec.container.restart, Restart::Always | Restart::UnlessCompleted)
    })
}

/// Whether a replica may stop for maintenance, because no running replica on its host depends on it.
pub(crate) fn can_stop_now(snapshot: &ProjectSnapshot, service: &Service, replica: &Replica) -> bool {
    if !is_stoppable(snapshot, replica) {
        return false;
    }
    for other in snapshot.replicas.iter().filter(|other| other.host_id == replica.host_id) {
        let Some(release) = snapshot.release_of(other) else { continue };
        let is_dependent =
            release.spec.depends_on.iter().any(|dependency| dependency.service == service.name);
        // A dependent that maintenance never stops would be awaited for ever.
        if is_dependent && other.state().is_active() && is_stoppable(snapshot, other) {
            return false;
        }
    }
    true
}

/// What a fence does with replicas that may have data on the dead host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatefulReplicas {
    /// Singletons without data are the only pinned replicas that move.
    StayStranded,
    StartEmpty,
}

/// What a project gives up on a fenced host.
#[derive(Debug)]
pub struct Abandoned<'a> {
    pub replicas: Vec<&'a Replica>,
    pub volumes: Vec<&'a VolumePlacement>,
}

/// Returns what a project abandons when an operator declares a host dead (R85).
pub fn fenced<'a>(snapshot: &'a ProjectSnapshot, host: &Host, stateful: StatefulReplicas) -> Abandoned<'a> {
    let starts_empty = stateful == StatefulReplicas::StartEmpty;
    let on_host = || snapshot.replicas.iter().filter(|replica| replica.host_id == host.id);
    let has_data = on_host().any(|replica| matches!(pin(snapshot, replica, host), Some(Pin::Data(_))));
    let is_abandoned = |replica: &&Replica| match pin(snapshot, replica, host) {
        None | Some(Pin::Singleton) => true,
        Some(Pin::Global | Pin::Named) => false,
        // A migration runs again only for a new, empty database.
        Some(Pin::Job) => starts_empty && has_data,
        Some(Pin::Data(_) | Pin::Namespace | Pin::OutdatedAgent) => starts_empty,
    };
    let (replicas, stranded): (Vec<_>, Vec<_>) = on_host().partition(is_abandoned);
    if !starts_empty {
        return Abandoned { replicas, volumes: Vec::new() };
    }
    let mut volumes = Vec::new();
    for volume in snapshot.volumes.iter().filter(|volume| volume.host_id == host.id) {
        // Every host has its own copy of the uploads.
        if !volume.storage().can_be_lost() {
            continue;
        }
        let is_user = |replica: &&Replica| uses_volume(snapshot, replica, &volume.spec.name);
        if replicas.iter().any(is_user) && !stranded.iter().any(is_user) {
            volumes.push(volume);
        }
    }
    Abandoned { replicas, volumes }
}

/// Why a host cannot be fenced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FenceRefusal {
    #[error(
        "the agent on {host} is too old and would delete image volumes when it returns; use muster hosts rm {host} --force"
    )]
    AgentDeletesVolumes { host: String },
    #[error("cannot move {project}/{service}: {failure}")]
    NoOtherHost { project: String, service: String, failure: PlacementFailure },
}

/// What a service or a replica risks by leaving a dead host whose agent is outdated.
pub fn unreported_data(name: &str, host: &str) -> Risk {
    let text = format!(
        "{name} loses any data that the outdated agent on {host} has not reported, as in its image's volumes"
    );
    RiskKind::EmptyVolume.to(&[name], text)
}

/// Refuses a fence that would delete data, or abandon a stranded replica that no other host can run.
pub fn check_fence(
    snapshot: &ProjectSnapshot,
    host: &Host,
    stateful: StatefulReplicas,
    hosts: &[HostView],
) -> Result<(), FenceRefusal> {
    if stateful == StatefulReplicas::StartEmpty && host.deletes_image_volumes() {
        return Err(FenceRefusal::AgentDeletesVolumes { host: host.name.clone() });
    }
    let abandoned = fenced(snapshot, host, stateful);
    let mut after = snapshot.clone();
    after.replicas.retain(|replica| !abandoned.replicas.contains(&replica));
    after.volumes.retain(|volume| !abandoned.volumes.contains(&volume));
    for replica in abandoned.replicas.iter().filter(|replica| replica.is_active()) {
        // A stateless replica fails over with or without the fence.
        if pin(snapshot, replica, host).is_none() {
            continue;
        }
        let Some(service) = snapshot.service_of(replica) else { continue };
        let Some(release) = snapshot.release_of(replica) else { continue };
        let placement = place(&after, service, release, hosts, &[]);
        if placement.host.is_none() {
            return Err(FenceRefusal::NoOtherHost {
                project: snapshot.project.name.clone(),
                service: service.name.clone(),
                failure: placement.failure(),
            });
        }
    }
    Ok(())
}

/// Whether a replica mounts the live volume or the directory of this name.
pub(crate) fn uses(snapshot: &ProjectSnapshot, replica: &Replica, volume: &str) -> bool {
    let is_declared = snapshot.release_of(replica).is_some_and(|release| {
        release.spec.shared.volume(volume).is_some() || crate::storage::directories::touches(release, volume)
    });
    if is_declared {
        return true;
    }
    // An anonymous volume is named after its replica.
    let Some(service) = snapshot.service_of(replica) else { return false };
    volume.starts_with(&format!("{}-{}:", service.name, replica.number))
}

/// [`uses`] for a volume in any role. Only a live one counts as used.
pub(crate) fn uses_volume(snapshot: &ProjectSnapshot, replica: &Replica, volume: &VolumeName) -> bool {
    volume.as_live().is_some_and(|name| uses(snapshot, replica, name))
}
