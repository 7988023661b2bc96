//! Which replicas can move to another host, in what order a drain stops the others, and what fencing gives up.

use std::fmt;

use host_proto::id::HostId;
use model::hosting::{Host, ProjectWorld, Replica, Service, VolumePlace};
use model::service::{HostAccess, Restart, Scale, bind};

use crate::anonymous;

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
        host.facts.docker.as_ref().is_some_and(|it| it.host_access.is_none()).then_some(Pin::OldAgent),
        (spec.scale == Scale::Singleton).then_some(Pin::Singleton),
    ]
    .into_iter()
    .flatten()
    .next()
}

/// Whether maintenance stops a replica. One with another restart policy would never start again.
pub fn is_stoppable(world: &ProjectWorld, replica: &Replica) -> bool {
    world.release_of(replica).is_some_and(|it| it.spec.container.restart == Restart::Always)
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
    let goes = |it: &&Replica| match pin(world, it, host) {
        None | Some(Pin::Singleton) => true,
        Some(Pin::Global | Pin::Named) => false,
        Some(_) => empty_volumes,
    };
    let (going, staying): (Vec<_>, Vec<_>) =
        world.replicas.iter().filter(|it| it.host_id == host.id).partition(goes);
    let used_by = |volume: &VolumePlace, replicas: &[&Replica]| {
        replicas.iter().any(|it| uses(world, it, &volume.spec.name))
    };
    let volumes = volumes_on(world, &host.id)
        .filter(|it| empty_volumes && used_by(it, &going) && !used_by(it, &staying))
        .collect();
    (going, volumes)
}

fn volumes_on<'a>(world: &'a ProjectWorld, host: &HostId) -> impl Iterator<Item = &'a VolumePlace> {
    world.volumes.iter().filter(move |it| it.host_id == *host && it.spec.name != bind::UPLOAD_VOLUME)
}

fn uses(world: &ProjectWorld, replica: &Replica, volume: &str) -> bool {
    let mounts = world.release_of(replica).is_some_and(|it| it.spec.shared.volume(volume).is_some());
    mounts
        || world
            .service_of(replica)
            .is_some_and(|it| volume.starts_with(&format!("{}-{}:", it.name, replica.number)))
}
