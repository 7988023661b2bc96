//! Decides which replicas can move to another host, the order in which a drain stops the others, and what fencing
//! abandons.

use std::fmt;

use host_proto::id::HostId;
use hosting_model::hosting::{Host, ProjectSnapshot, Replica, Service, VolumePlacement};
use hosting_model::service::{HostAccess, Restart, Scale, bind};

use crate::{HostView, anonymous, place};

/// What ties a replica to its host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pin {
    /// The service runs on every host.
    Global,
    /// The service names the host.
    Named,
    /// It has data on the host. Holds a description of the volume or path.
    Data(String),
    /// It runs to completion, and must not run twice.
    Job,
    /// It shares a namespace with another service.
    Namespace,
    /// The agent does not report an image's volumes, so it may have data.
    OldAgent,
    /// It can move, but only after its host confirmed that it stopped.
    Singleton,
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Global => "it is a global service",
            Self::Named => "its placement names this host",
            Self::Data(description) => return write!(f, "{description} is on this host"),
            Self::Job => "it runs to completion",
            Self::Namespace => "it shares a namespace with another service",
            Self::OldAgent => "the host's agent is too old to report its volumes",
            Self::Singleton => "it is a singleton",
        })
    }
}

/// What ties a replica to its `host`; `None` if it is stateless.
pub fn pin(snapshot: &ProjectSnapshot, replica: &Replica, host: &Host) -> Option<Pin> {
    let spec = &snapshot.release_of(replica)?.spec;
    let service = snapshot.service_of(replica)?;
    let claim = spec.claims().next().map(|(volume, path)| match path {
        "" => format!("volume {volume}"),
        path => format!("writable bind mount {}", bind::relative_path(path)),
    });
    let is_path = |it: &HostAccess| matches!(it, HostAccess::Path(_));
    let data = claim
        .or_else(|| spec.needed_host_access().into_iter().find(is_path).map(|it| it.to_string()))
        .or_else(|| {
            anonymous::volume_host(snapshot, service, replica.number)
                .map(|_| "an anonymous volume".to_owned())
        });
    let mut joined = snapshot.releases.values().flat_map(|it| it.spec.container.engine.joined_services());
    let shares =
        spec.container.engine.joined_services().next().is_some() || joined.any(|it| it == service.name);
    [
        (spec.scale == Scale::Global).then_some(Pin::Global),
        spec.placement.host.is_some().then_some(Pin::Named),
        data.map(Pin::Data),
        (spec.one_shot || snapshot.is_completed(replica)).then_some(Pin::Job),
        shares.then_some(Pin::Namespace),
        has_old_agent(host).then_some(Pin::OldAgent),
        (spec.scale == Scale::Singleton).then_some(Pin::Singleton),
    ]
    .into_iter()
    .flatten()
    .next()
}

/// Whether maintenance stops a replica. One with another restart policy would never start again.
pub fn is_stoppable(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    snapshot
        .release_of(replica)
        .is_some_and(|it| matches!(it.spec.container.restart, Restart::Always | Restart::UnlessCompleted))
}

/// Whether a replica may stop for maintenance, because no running replica on its host depends on it.
pub(crate) fn can_stop_now(snapshot: &ProjectSnapshot, service: &Service, replica: &Replica) -> bool {
    let depends = |it: &Replica| {
        snapshot
            .release_of(it)
            .is_some_and(|it| it.spec.depends_on.iter().any(|on| on.service == service.name))
    };
    let mut on_host =
        snapshot.replicas.iter().filter(|it| it.host_id == replica.host_id && is_stoppable(snapshot, it));
    is_stoppable(snapshot, replica) && !on_host.any(|it| depends(it) && it.state().is_active())
}

/// Returns the replicas and volumes that a project abandons when an operator declares a host dead (R85). Without
/// `empty_volumes`, singletons without data are the only pinned replicas included.
pub fn fenced<'a>(
    snapshot: &'a ProjectSnapshot,
    host: &Host,
    empty_volumes: bool,
) -> (Vec<&'a Replica>, Vec<&'a VolumePlacement>) {
    let on_host = || snapshot.replicas.iter().filter(|it| it.host_id == host.id);
    let loses_data = on_host().any(|it| matches!(pin(snapshot, it, host), Some(Pin::Data(_))));
    let is_abandoned = |it: &&Replica| match pin(snapshot, it, host) {
        None | Some(Pin::Singleton) => true,
        Some(Pin::Global | Pin::Named) => false,
        // A migration runs again only for a new, empty database.
        Some(Pin::Job) => empty_volumes && loses_data,
        Some(_) => empty_volumes,
    };
    let (abandoned, remaining): (Vec<_>, Vec<_>) = on_host().partition(is_abandoned);
    let used_by = |volume: &VolumePlacement, replicas: &[&Replica]| {
        replicas.iter().any(|it| uses(snapshot, it, &volume.spec.name))
    };
    let volumes = volumes_on(snapshot, &host.id)
        .filter(|it| empty_volumes && used_by(it, &abandoned) && !used_by(it, &remaining))
        .collect();
    (abandoned, volumes)
}

/// Refuses a fence that would delete data, or abandon a stranded replica that no other host can run.
pub fn check_fence(
    snapshot: &ProjectSnapshot,
    host: &Host,
    empty_volumes: bool,
    hosts: &[HostView],
) -> Result<(), String> {
    let name = &host.name;
    if empty_volumes && has_old_agent(host) {
        return Err(format!(
            "the agent on {name} is too old and would delete image volumes when it returns; \
             use muster hosts rm {name} --force"
        ));
    }
    let (replicas, volumes) = fenced(snapshot, host, empty_volumes);
    let mut after = snapshot.clone();
    after.replicas.retain(|it| !replicas.contains(&it));
    after.volumes.retain(|it| !volumes.contains(&it));
    let stranded = replicas.iter().filter(|it| it.is_active() && pin(snapshot, it, host).is_some());
    for (service, release) in stranded.filter_map(|it| snapshot.service_of(it).zip(snapshot.release_of(it))) {
        let placement = place(&after, service, release, hosts, &[]);
        if placement.host.is_none() {
            return Err(format!(
                "cannot move {}/{}: {}",
                snapshot.project.name,
                service.name,
                placement.failure_reason()
            ));
        }
    }
    Ok(())
}

/// Whether a host's agent predates the mesh and the reporting of image volumes.
pub(crate) fn has_old_agent(host: &Host) -> bool {
    host.facts.docker.as_ref().map_or(host.facts.wg.is_none(), |it| it.host_access.is_none())
}

fn volumes_on<'a>(snapshot: &'a ProjectSnapshot, host: &HostId) -> impl Iterator<Item = &'a VolumePlacement> {
    snapshot.volumes.iter().filter(move |it| it.host_id == *host && it.spec.name != bind::UPLOAD_VOLUME)
}

pub(crate) fn uses(snapshot: &ProjectSnapshot, replica: &Replica, volume: &str) -> bool {
    let mounts = snapshot.release_of(replica).is_some_and(|it| {
        it.spec.shared.volume(volume).is_some() || crate::storage::directories::touches(it, volume)
    });
    mounts
        || snapshot
            .service_of(replica)
            .is_some_and(|it| volume.starts_with(&format!("{}-{}:", it.name, replica.number)))
}
