//! Finds containers that Muster does not manage and that write to the data of a running replica. A host checks the
//! containers that it starts, but cannot keep Docker or a person from starting a second writer later.

use host_proto::inventory::{ForeignContainer, Storage, StorageMount, same_image};
use host_proto::report::ReplicaState;
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::MountSource;
use model::alert::Rule;
use model::condition::Condition;

use super::conditions::VolumeHost;
use super::database::holds_database;
use super::{WritableMount, writable_mounts_on};
use crate::anonymous;

/// Maximum number of containers that a message names.
const MAX_NAMED: usize = 5;

/// Data that a service and a foreign container both write.
pub(super) struct Conflict<'a> {
    pub(super) service: &'a Service,
    pub(super) host: &'a VolumeHost,
    /// The volume's name in the project; `None` for a host directory.
    pub(super) volume: Option<String>,
    pub(super) storage: Storage,
    container: &'a str,
}

/// Storage that a replica writes.
struct Claim {
    volume: Option<String>,
    storage: Storage,
    target: String,
    is_external: bool,
}

/// The conflicts in a project, as its hosts last reported them.
pub(super) fn conflicts<'a>(snapshot: &'a ProjectSnapshot, hosts: &'a [VolumeHost]) -> Vec<Conflict<'a>> {
    snapshot.replicas.iter().filter_map(|replica| conflicts_of(snapshot, replica, hosts)).flatten().collect()
}

fn conflicts_of<'a>(
    snapshot: &'a ProjectSnapshot,
    replica: &Replica,
    hosts: &'a [VolumeHost],
) -> Option<Vec<Conflict<'a>>> {
    use ReplicaState::{Restarting, Running, Starting, Stuck, Unhealthy};
    let (service, release) = (snapshot.service_of(replica)?, snapshot.release_of(replica)?);
    if release.spec.placement.share_volumes
        || !matches!(replica.state(), Starting | Running | Unhealthy | Restarting | Stuck)
    {
        return None;
    }
    let host = hosts.iter().find(|it| it.host.id == replica.host_id)?;
    // An adoption stops its originals before a replica starts, but the inventory can arrive after the replica's report.
    let originals = snapshot.adoption.iter().flat_map(|it| &it.pending).flat_map(|it| &it.containers);
    let foreign = host.inventory.as_ref()?.containers.iter();
    let foreign: Vec<_> =
        foreign.filter(|it| it.running && originals.clone().all(|own| own.id != it.id)).collect();
    let (image, mut found) = (release.spec.container.image.to_string(), Vec::new());
    for claim in claims(snapshot, service, release, replica) {
        let writers = foreign.iter().copied().filter(|it| is_second_writer(snapshot, &image, &claim, it));
        found.extend(writers.map(|it| Conflict {
            service,
            host,
            volume: claim.volume.clone(),
            storage: claim.storage.clone(),
            container: &it.name,
        }));
    }
    Some(found)
}

fn claims(snapshot: &ProjectSnapshot, service: &Service, release: &Release, replica: &Replica) -> Vec<Claim> {
    let declared = writable_mounts_on(snapshot, release, &replica.host_id).into_iter();
    let declared = declared.map(|WritableMount { mount, storage, shareable }| Claim {
        volume: if let MountSource::Volume { volume, .. } = &mount.source {
            Some(volume.clone())
        } else {
            None
        },
        storage,
        target: mount.target.clone(),
        is_external: shareable,
    });
    let inherited = anonymous::inherited(snapshot, service, replica).into_iter();
    let inherited =
        inherited.filter(|(target, _)| release.spec.container.mounts.iter().all(|it| it.target != *target));
    let inherited = inherited.map(|(target, name)| Claim {
        volume: Some(format!("{}-{}:{target}", service.name, replica.number)),
        storage: Storage::volume(&name, None),
        target,
        is_external: false,
    });
    declared.chain(inherited).collect()
}

/// Applications share external volumes and host directories on purpose, so there it takes more than a writable mount:
/// a second copy of the project, or a second database.
fn is_second_writer(
    snapshot: &ProjectSnapshot,
    image: &str,
    claim: &Claim,
    other: &ForeignContainer,
) -> bool {
    let is_copy = other.compose.as_ref().is_some_and(|compose| {
        compose.project == snapshot.project.name
            || snapshot.adoption.as_ref().is_some_and(|it| it.compose_project == compose.project)
    });
    let conflicts = |mount: &StorageMount| {
        let is_rival =
            is_copy || (holds_database(image, &claim.target) && holds_database(&other.image, &mount.target));
        (is_rival || !claim.is_external)
            && claim.storage.conflicts(&mount.storage, is_rival || same_image(image, &other.image))
    };
    other.mounts.iter().filter(|it| !it.read_only).any(conflicts)
}

/// The `SingleWriter` condition for these conflicts, which are about the same data; `None` if there are none.
pub(super) fn condition(snapshot: &ProjectSnapshot, conflicts: &[&Conflict<'_>]) -> Option<Condition> {
    let (first, project) = (conflicts.first()?, &snapshot.project.name);
    let mut names: Vec<_> = conflicts.iter().map(|it| it.container).collect();
    names.sort_unstable();
    names.dedup();
    names.truncate(MAX_NAMED);
    let (service, host) = (&first.service.name, &first.host.host.name);
    let data = first
        .volume
        .as_ref()
        .map_or_else(|| first.storage.to_string(), |it| format!("volume {project}/{it}"));
    let subject = match names[..] {
        [name] => format!("Container {name} writes"),
        _ => format!("Containers {} write", names.join(", ")),
    };
    let message = format!(
        "{subject} to {data} while {project}/{service} does, which can corrupt the data; run `docker stop {}` on {host}.",
        names.join(" ")
    );
    let current = || {
        Condition::unmet(Rule::VolumeShared, "second_writer", message)
            .next_step(format!("muster services show {project}/{service}"))
    };
    Some(first.host.unreachable(Rule::VolumeShared, &data).unwrap_or_else(current))
}

/// The `SingleWriter` condition of a service whose data has a second writer. The alert belongs to the volume.
pub fn service_condition(
    snapshot: &ProjectSnapshot,
    service: &Service,
    hosts: &[VolumeHost],
) -> Option<Condition> {
    let mut own = snapshot.replicas_of(&service.id).filter_map(|it| conflicts_of(snapshot, it, hosts));
    let own = own.find(|it| !it.is_empty())?;
    let first = own.first()?;
    condition(snapshot, &own.iter().filter(|it| it.storage == first.storage).collect::<Vec<_>>())
}
