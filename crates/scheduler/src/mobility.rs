//! Which replicas can move to another host, in what order a drain stops the others, and what fencing gives up.

use std::fmt;

use host_proto::id::HostId;
use model::hosting::{Host, ProjectWorld, Replica, Service, VolumePlace};
use model::service::{HostAccess, Restart, Scale, bind};

use crate::{HostView, anonymous, place};

/// What ties a replica to its host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pin {
    /// The service runs on every host.
    Global,
    /// The service names the host.
    Named,
    /// It has data there: a description of the volume or path.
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
            Self::Data(what) => return write!(f, "{what} is on this host"),
            Self::Job => "it runs to completion",
            Self::Namespace => "it shares a namespace with another service",
            Self::OldAgent => "the host's agent is too old to report its volumes",
            Self::Singleton => "it is a singleton",
        })
    }
}

/// What ties a replica to its `host`; `None` if it is stateless.
pub fn pin(world: &ProjectWorld, replica: &Replica, host: &Host) -> Option<Pin> {
    let spec = &world.release_of(replica)?.spec;
    let service = world.service_of(replica)?;
    let claim = spec.claims().next().map(|(volume, path)| match path {
        "" => format!("volume {volume}"),
        path => format!("writable bind mount {}", bind::relative_path(path)),
    });
    let is_path = |it: &HostAccess| matches!(it, HostAccess::Path(_));
    let data = claim
        .or_else(|| spec.needed_host_access().into_iter().find(is_path).map(|it| it.to_string()))
        .or_else(|| {
            anonymous::home(world, service, replica.number).map(|_| "an anonymous volume".to_owned())
        });
    let mut joined = world.releases.values().flat_map(|it| it.spec.container.engine.joined_services());
    let shares =
        spec.container.engine.joined_services().next().is_some() || joined.any(|it| it == service.name);
    [
        (spec.scale == Scale::Global).then_some(Pin::Global),
        spec.placement.host.is_some().then_some(Pin::Named),
        data.map(Pin::Data),
        (spec.one_shot || world.is_completed(replica)).then_some(Pin::Job),
        shares.then_some(Pin::Namespace),
        has_old_agent(host).then_some(Pin::OldAgent),
        (spec.scale == Scale::Singleton).then_some(Pin::Singleton),
    ]
    .into_iter()
    .flatten()
    .next()
}

/// Whether maintenance stops a replica. One with another restart policy would never start again.
pub fn is_stoppable(world: &ProjectWorld, replica: &Replica) -> bool {
    world
        .release_of(replica)
        .is_some_and(|it| matches!(it.spec.container.restart, Restart::Always | Restart::UnlessCompleted))
}

/// Whether it is a replica's turn to stop for maintenance: nothing on its host that depends on it still runs.
pub(crate) fn stops_now(world: &ProjectWorld, service: &Service, replica: &Replica) -> bool {
    let depends = |it: &Replica| {
        world.release_of(it).is_some_and(|it| it.spec.depends_on.iter().any(|on| on.service == service.name))
    };
    let mut here =
        world.replicas.iter().filter(|it| it.host_id == replica.host_id && is_stoppable(world, it));
    is_stoppable(world, replica) && !here.any(|it| depends(it) && it.state().is_active())
}

/// The replicas and volumes that a project gives up when an operator declares a host dead (R85). Without
/// `empty_volumes`, only singletons that have no data.
pub fn fenced<'a>(
    world: &'a ProjectWorld,
    host: &Host,
    empty_volumes: bool,
) -> (Vec<&'a Replica>, Vec<&'a VolumePlace>) {
    let here = || world.replicas.iter().filter(|it| it.host_id == host.id);
    let loses_data = here().any(|it| matches!(pin(world, it, host), Some(Pin::Data(_))));
    let goes = |it: &&Replica| match pin(world, it, host) {
        None | Some(Pin::Singleton) => true,
        Some(Pin::Global | Pin::Named) => false,
        // A migration runs again only for a new, empty database.
        Some(Pin::Job) => empty_volumes && loses_data,
        Some(_) => empty_volumes,
    };
    let (going, staying): (Vec<_>, Vec<_>) = here().partition(goes);
    let used_by = |volume: &VolumePlace, replicas: &[&Replica]| {
        replicas.iter().any(|it| uses(world, it, &volume.spec.name))
    };
    let volumes = volumes_on(world, &host.id)
        .filter(|it| empty_volumes && used_by(it, &going) && !used_by(it, &staying))
        .collect();
    (going, volumes)
}

/// Refuses a fence that would delete data, or give up a stranded replica that no other host can run.
pub fn check_fence(
    world: &ProjectWorld,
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
    let (replicas, volumes) = fenced(world, host, empty_volumes);
    let mut after = world.clone();
    after.replicas.retain(|it| !replicas.contains(&it));
    after.volumes.retain(|it| !volumes.contains(&it));
    let stranded = replicas.iter().filter(|it| it.stays() && pin(world, it, host).is_some());
    for (service, release) in stranded.filter_map(|it| world.service_of(it).zip(world.release_of(it))) {
        let placed = place(&after, service, release, hosts, &[]);
        if placed.host.is_none() {
            return Err(format!("cannot move {}/{}: {}", world.project.name, service.name, placed.why_not()));
        }
    }
    Ok(())
}

/// Whether a host's agent predates the mesh and the reporting of image volumes.
pub(crate) fn has_old_agent(host: &Host) -> bool {
    host.facts.docker.as_ref().map_or(host.facts.wg.is_none(), |it| it.host_access.is_none())
}

fn volumes_on<'a>(world: &'a ProjectWorld, host: &HostId) -> impl Iterator<Item = &'a VolumePlace> {
    world.volumes.iter().filter(move |it| it.host_id == *host && it.spec.name != bind::UPLOAD_VOLUME)
}

pub(crate) fn uses(world: &ProjectWorld, replica: &Replica, volume: &str) -> bool {
    let mounts = world.release_of(replica).is_some_and(|it| it.spec.shared.volume(volume).is_some());
    mounts
        || world
            .service_of(replica)
            .is_some_and(|it| volume.starts_with(&format!("{}-{}:", it.name, replica.number)))
}
