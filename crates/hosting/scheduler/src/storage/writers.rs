//! Finds containers that Muster does not manage and that write to the data of a running replica. A host checks the
//! containers that it starts, but cannot keep Docker or a person from starting a second writer later.

use host_proto::inventory::{ForeignContainer, Storage, same_image};
use host_proto::report::ReplicaState;
use hosting_model::database::{holds_database, mount_at};
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
use model::alert::Rule;
use model::condition::Condition;

use super::conditions::VolumeHost;
use super::mounts::{WritableMount, mounted_volume, writable_mounts_on};
use crate::{adoption, anonymous};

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
    snapshot.replicas.iter().flat_map(|replica| conflicts_of(snapshot, replica, hosts)).collect()
}

fn conflicts_of<'a>(
    snapshot: &'a ProjectSnapshot,
    replica: &Replica,
    hosts: &'a [VolumeHost],
) -> Vec<Conflict<'a>> {
    let Some(service) = snapshot.service_of(replica) else { return Vec::new() };
    let Some(release) = snapshot.release_of(replica) else { return Vec::new() };
    if release.spec.placement.share_volumes || !may_be_writing(replica) {
        return Vec::new();
    }
    let Some(host) = hosts.iter().find(|view| view.host.id == replica.host_id) else { return Vec::new() };
    let Some(inventory) = &host.inventory else { return Vec::new() };
    let image = release.spec.container.image.to_string();
    let mut conflicts = Vec::new();
    for claim in claims(snapshot, service, release, replica) {
        for container in &inventory.containers {
            if is_second_writer(snapshot, &image, &claim, container) {
                conflicts.push(Conflict {
                    service,
                    host,
                    volume: claim.volume.clone(),
                    storage: claim.storage.clone(),
                    container: &container.name,
                });
            }
        }
    }
    conflicts
}

fn may_be_writing(replica: &Replica) -> bool {
    use ReplicaState::{Restarting, Running, Starting, Stuck, Unhealthy};
    matches!(replica.state(), Starting | Running | Unhealthy | Restarting | Stuck)
}

fn claims(snapshot: &ProjectSnapshot, service: &Service, release: &Release, replica: &Replica) -> Vec<Claim> {
    let mut claims = Vec::new();
    for WritableMount { mount, storage, shareable } in writable_mounts_on(snapshot, release, &replica.host_id)
    {
        let volume = mounted_volume(mount).map(str::to_owned);
        claims.push(Claim { volume, storage, target: mount.target.clone(), is_external: shareable });
    }
    for (target, engine_name) in anonymous::inherited(snapshot, service, replica) {
        if mount_at(&release.spec, &target).is_none() {
            let volume = Some(anonymous::name(&service.name, replica.number, &target));
            claims.push(Claim {
                volume,
                storage: Storage::volume(&engine_name, None),
                target,
                is_external: false,
            });
        }
    }
    claims
}

fn is_second_writer(
    snapshot: &ProjectSnapshot,
    image: &str,
    claim: &Claim,
    other: &ForeignContainer,
) -> bool {
    if !other.running {
        return false;
    }
    // An adoption stops its originals before a replica starts, but the inventory can arrive after the replica's report.
    if adoption::is_original(snapshot, &other.id) {
        return false;
    }
    for mount in other.mounts.iter().filter(|mount| !mount.read_only) {
        // Applications share external volumes and host directories on purpose, so there it takes more than a writable
        // mount: a second copy of the project, or a second database.
        let is_second_database =
            holds_database(image, &claim.target) && holds_database(&other.image, &mount.target);
        let is_rival = is_second_database || is_same_project(snapshot, other);
        if claim.is_external && !is_rival {
            continue;
        }
        let is_related = is_rival || same_image(image, &other.image);
        if claim.storage.conflicts(&mount.storage, is_related) {
            return true;
        }
    }
    false
}

/// Whether a container belongs to this project as Docker Compose runs it.
fn is_same_project(snapshot: &ProjectSnapshot, container: &ForeignContainer) -> bool {
    let Some(compose) = &container.compose else { return false };
    compose.project == snapshot.project.name
        || snapshot.adoption.as_ref().is_some_and(|adoption| adoption.compose_project == compose.project)
}

/// The `SingleWriter` condition for these conflicts, which are about the same data; `None` if there are none.
pub(super) fn condition(snapshot: &ProjectSnapshot, conflicts: &[&Conflict<'_>]) -> Option<Condition> {
    let first = conflicts.first()?;
    let project = &snapshot.project.name;
    let data = match &first.volume {
        Some(volume) => format!("volume {project}/{volume}"),
        None => first.storage.to_string(),
    };
    if let Some(unknown) = first.host.unreachable(Rule::VolumeShared, &data) {
        return Some(unknown);
    }
    let mut names: Vec<_> = conflicts.iter().map(|conflict| conflict.container).collect();
    names.sort_unstable();
    names.dedup();
    names.truncate(MAX_NAMED);
    let service = &first.service.name;
    let host = &first.host.host.name;
    let subject = match names[..] {
        [name] => format!("Container {name} writes"),
        _ => format!("Containers {} write", names.join(", ")),
    };
    let message = format!(
        "{subject} to {data} while {project}/{service} does, which can corrupt the data; run `docker stop {}` on {host}.",
        names.join(" ")
    );
    let condition = Condition::unmet(Rule::VolumeShared, "second_writer", message);
    Some(condition.next_step(format!("muster services show {project}/{service}")))
}

/// The `SingleWriter` condition of a service whose data has a second writer. The alert belongs to the volume.
pub fn service_condition(
    snapshot: &ProjectSnapshot,
    service: &Service,
    hosts: &[VolumeHost],
) -> Option<Condition> {
    for replica in snapshot.replicas_of(&service.id) {
        let conflicts = conflicts_of(snapshot, replica, hosts);
        let Some(first) = conflicts.first() else { continue };
        let same_data: Vec<_> =
            conflicts.iter().filter(|conflict| conflict.storage == first.storage).collect();
        return condition(snapshot, &same_data);
    }
    None
}
