//! One writer per volume: the check that every start of a container passes. The desired state says which mounts are
//! exclusive, and which services share them on purpose.

use std::collections::BTreeSet;

use host_proto::DesiredState;
use host_proto::desired::{DesiredRun, MountSource, ReplicaSpec, VolumeKind};
use host_proto::id::ServiceId;
use host_proto::inventory::{Storage, same_image};

use super::{Grouped, planned_removals};
use crate::actual::{Actual, Container};
use crate::item::Item;
use crate::plan::{HoldReason, Planner};

/// A mount that no other container may write.
struct ExclusiveMount<'a> {
    storage: Storage,
    target: &'a str,
    except: &'a BTreeSet<ServiceId>,
}

fn exclusive_mounts<'a>(
    desired: &'a DesiredState,
    spec: &'a ReplicaSpec,
) -> impl Iterator<Item = ExclusiveMount<'a>> {
    spec.sole_writer.iter().flat_map(|(target, except)| {
        storage(desired, spec, target).into_iter().flatten().map(move |storage| ExclusiveMount {
            storage,
            target,
            except,
        })
    })
}

/// Returns the storage at a mount point. A volume that binds a host path counts as both.
fn storage(desired: &DesiredState, spec: &ReplicaSpec, target: &str) -> Option<Vec<Storage>> {
    let Some(mount) = spec.mounts.iter().find(|it| it.target == target) else {
        return Some(vec![Storage::volume(spec.inherited_volumes.get(target)?, None)]);
    };
    match &mount.source {
        MountSource::Volume { volume_id } => {
            let volume = desired.volume(volume_id)?;
            let named = Storage::volume(&volume.name, mount.options.subpath.as_deref());
            Some(match volume.kind() {
                VolumeKind::HostPath(path) => vec![named, Storage::host_path(path)],
                _ => vec![named],
            })
        }
        MountSource::HostPath { path } => Some(vec![Storage::host_path(path)]),
        MountSource::File { .. } | MountSource::Tmpfs { .. } => None,
    }
}

/// Returns the removals that must finish before a replica starts, or the reason why it cannot start.
pub(super) fn check(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
) -> Result<Vec<Item>, HoldReason> {
    let mut needs = Vec::new();
    for claim in exclusive_mounts(planner.desired, spec) {
        let wait_for = |name: &str| {
            HoldReason::WaitingFor(vec![format!("{name} to stop, because it writes to {}", claim.storage)])
        };
        if let Some(name) = foreign_writer(planner.actual, spec, &claim.storage) {
            return Err(wait_for(name));
        }
        let mut others = planner.desired.replicas.iter().filter(|it| it.replica_id != spec.replica_id);
        if let Some(other) =
            others.find(|it| may_run(planner, it, grouped) && competes(planner, spec, &claim, it))
        {
            return Err(wait_for(&other.name));
        }
        for (item, other) in unlisted(planner, grouped) {
            let may_run = other.is_active() || planner.retries.is_busy(&item);
            if !may_run || claim.except.contains(&other.service_id) || !writes(other, spec, &claim) {
                continue;
            }
            if !planned_removals(planner).contains(&other.id) {
                return Err(wait_for(&other.name));
            }
            needs.push(item);
        }
    }
    Ok(needs)
}

/// Returns a warning if a foreign container writes to a running replica's storage.
pub(crate) fn warning(desired: &DesiredState, actual: &Actual, spec: &ReplicaSpec) -> Option<String> {
    exclusive_mounts(desired, spec).find_map(|claim| {
        let name = foreign_writer(actual, spec, &claim.storage)?;
        Some(format!(
            "container {name} also writes to {}; stop it to avoid corrupting the data",
            claim.storage
        ))
    })
}

fn foreign_writer<'a>(actual: &'a Actual, spec: &ReplicaSpec, storage: &Storage) -> Option<&'a str> {
    let found = actual.foreign.iter().find(|it| it.writes(storage, &spec.project, &spec.image.reference));
    found.map(|it| it.name.as_str())
}

/// Whether a listed replica runs, or this plan or an unfinished step may start it.
fn may_run(planner: &Planner<'_>, spec: &ReplicaSpec, grouped: &Grouped<'_>) -> bool {
    let item = Item::Replica(spec.replica_id.clone());
    grouped.primary.get(&spec.replica_id).is_some_and(|it| it.is_active())
        || (spec.desired == DesiredRun::Running
            && (planner.is_planned(&item) || planner.retries.is_busy(&item)))
}

/// Whether `other` competes for the claimed storage. Jobs of the same project may run alongside its replicas, as may a
/// replica that does not claim the storage.
fn competes(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    claim: &ExclusiveMount<'_>,
    other: &ReplicaSpec,
) -> bool {
    let same_project = spec.project == other.project;
    let job = same_project && [spec.desired, other.desired].contains(&DesiredRun::Job);
    let related = same_project || same_image(&spec.image.reference, &other.image.reference);
    !job && !claim.except.contains(&other.service_id)
        && exclusive_mounts(planner.desired, other)
            .any(|other_claim| claim.storage.conflicts(&other_claim.storage, related))
}

/// Returns the managed containers that the state does not list.
fn unlisted<'a>(planner: &Planner<'_>, grouped: &Grouped<'a>) -> Vec<(Item, &'a Container)> {
    let listed: BTreeSet<_> = planner.desired.replicas.iter().map(|it| &it.replica_id).collect();
    let primary = grouped.primary.iter().filter(|(id, _)| !listed.contains(*id));
    let primary = primary.map(|(id, it)| (Item::Replica((*id).clone()), *it));
    primary.chain(grouped.duplicates.iter().map(|it| (Item::Container(it.id.clone()), *it))).collect()
}

fn writes(other: &Container, spec: &ReplicaSpec, claim: &ExclusiveMount<'_>) -> bool {
    let related = other.title.split('/').next() == Some(&spec.project);
    let is_subpath = claim.storage.volume.is_some() && !claim.storage.path.is_empty();
    other.mounts.iter().filter(|it| !it.read_only).any(|it| {
        // The engine does not list a volume's subpath, so the mount point tells subpaths apart.
        let is_other_subpath = is_subpath && it.storage.path.is_empty() && it.target != claim.target;
        !is_other_subpath && claim.storage.conflicts(&it.storage, related)
    })
}
