//! Plans container creation: what must exist first, and what must be removed.

use host_proto::desired::{DesiredRun, Kind, Mount, MountSource, Pull, ReplicaSpec, VolumeState};
use host_proto::id::NetworkId;

use super::removal::removal_actions;
use super::{Grouped, planned_removals, title, writers};
use crate::action::Action;
use crate::actual::{Container, ContainerState};
use crate::adoption::conflicts_with;
use crate::images::pull_name;
use crate::item::{Item, Phase};
use crate::plan::{HoldReason, Planner, Step};

/// Plans a new container, in place of `old` if there is one.
pub(super) fn create(
    planner: &mut Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
    old: Option<&Container>,
) {
    let item = Item::Replica(spec.replica_id.clone());
    pull(planner, spec);
    let prepared = check_replaceable(planner, spec, old)
        .and_then(|()| prerequisites(planner, spec, grouped))
        .and_then(|required_items| planner.needs(required_items));
    let needs = match prepared {
        Ok(needs) => needs,
        Err(reason) => return planner.hold(item, title(spec), reason),
    };
    let mut actions = Vec::new();
    if let Some(old) = old {
        actions.extend(removal_actions(old, Some(spec.stop.grace_ms), planner.retries.failures(&item)));
    }
    let name = spec.name.clone();
    actions.push(Action::CreateContainer { replica: spec.replica_id.clone(), name: name.clone() });
    if spec.desired == DesiredRun::Running {
        actions.push(Action::Start { container: name });
    }
    planner.step(Step { item, title: title(spec), phase: Phase::Replicas, needs, actions });
}

/// Checks that the existing container may be replaced. A dead one cannot run again, so adoption does not protect it.
fn check_replaceable(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    old: Option<&Container>,
) -> Result<(), HoldReason> {
    let Some(old) = old else { return Ok(()) };
    if old.state == ContainerState::Removing {
        return Err(HoldReason::Busy);
    }
    if !planner.allowed.fresh {
        return Err(HoldReason::NotFresh);
    }
    let same = old.spec_hash == spec.spec_hash;
    if planner.allowed.adopt && !same { Err(HoldReason::Adopt) } else { Ok(()) }
}

/// Returns the items that must complete before creation, or why it is blocked.
fn prerequisites(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
) -> Result<Vec<Item>, HoldReason> {
    if spec.desired == DesiredRun::Running {
        may_start(planner, spec, grouped, true)?;
    }
    for attachment in &spec.networks {
        network_name(planner, &attachment.network_id)?;
    }
    check_mounts_listed(planner, spec)?;
    let mut required_items = dependencies(spec);
    required_items.push(Item::Image(pull_name(&spec.image)));
    required_items.extend(conflicting_removals(planner, spec, grouped)?);
    // A job is started as soon as its container exists.
    if spec.desired != DesiredRun::Stopped {
        required_items.extend(writers::check(planner, spec, grouped)?);
    }
    Ok(required_items)
}

/// Checks that a replica may start: it is not fenced (R85) and, on its first start, its dependencies are ready. The
/// control plane handles dependencies on other hosts.
pub(super) fn may_start(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
    is_first_start: bool,
) -> Result<(), HoldReason> {
    if planner.desired.fenced_replica_ids.contains(&spec.replica_id) {
        return Err(HoldReason::Fenced);
    }
    let is_confirmed = planner.allowed.fresh && !planner.allowed.unclaimed.contains(&spec.replica_id);
    if spec.wait_for_server && !is_confirmed {
        return Err(HoldReason::WaitingFor(vec![
            "the server to confirm that it still belongs here".to_owned(),
        ]));
    }
    if !is_first_start || spec.depends_on.is_empty() {
        return Ok(());
    }
    let unready: Vec<String> = planner
        .desired
        .replicas
        .iter()
        .filter(|other| spec.depends_on.contains(&other.replica_id))
        .filter(|other| {
            let container = grouped.primary.get(&other.replica_id);
            !container.is_some_and(|it| it.spec_hash == other.spec_hash && it.is_ready(&other.health.check))
        })
        .map(|other| format!("{} to be ready", title(other)))
        .collect();
    if unready.is_empty() { Ok(()) } else { Err(HoldReason::WaitingFor(unready)) }
}

/// Returns the removals that must first release a singleton slot, an address or a volume. A container that is created
/// but not started holds no singleton slot.
pub(super) fn conflicting_removals(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
) -> Result<Vec<Item>, HoldReason> {
    let removals = planned_removals(planner);
    let is_singleton = spec.kind == Kind::Singleton && spec.desired == DesiredRun::Running;
    let mut required_items = Vec::new();
    for other in grouped.primary.values().filter(|other| other.replica_id != spec.replica_id) {
        let unclaimed = planner.allowed.unclaimed.contains(&other.replica_id);
        let singleton_conflict =
            is_singleton && other.service_id == spec.service_id && (other.is_active() || unclaimed);
        let address = spec
            .networks
            .iter()
            .find(|attachment| other.networks.values().any(|ip| *ip == Some(attachment.ip)));
        let volume = storage_conflict(planner, spec, other);
        if removals.contains(&other.id) && (singleton_conflict || address.is_some() || volume.is_some()) {
            required_items.push(Item::Replica(other.replica_id.clone()));
        } else if let Some(reason) = volume {
            return Err(reason);
        } else if singleton_conflict {
            return Err(HoldReason::WaitingFor(vec![format!(
                "{} to be removed, because it is a singleton",
                other.name
            )]));
        } else if let (Some(address), true) = (address, unclaimed) {
            return Err(in_use_reason(planner, format!("address {}", address.ip), other));
        }
    }
    Ok(required_items)
}

/// Like `conflicting_removals`, for a container that ran before: only volumes are checked.
pub(super) fn volume_conflict_removals(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
) -> Result<Vec<Item>, HoldReason> {
    let removals = planned_removals(planner);
    let mut required_items = Vec::new();
    for other in grouped.primary.values().filter(|other| other.replica_id != spec.replica_id) {
        match storage_conflict(planner, spec, other) {
            None => {}
            Some(_) if removals.contains(&other.id) => {
                required_items.push(Item::Replica(other.replica_id.clone()))
            }
            Some(reason) => return Err(reason),
        }
    }
    Ok(required_items)
}

/// Returns why a replica must not run while `other` mounts a volume that it writes to. The control plane orders the
/// replicas that it lists, but it cannot have intended to run one beside a container that it does not know.
fn storage_conflict(planner: &Planner<'_>, spec: &ReplicaSpec, other: &Container) -> Option<HoldReason> {
    let listed = planner.desired.replicas.iter().find(|it| it.replica_id == other.replica_id);
    let unclaimed = |id| planner.allowed.unclaimed.contains(id);
    let unknown_to_server = listed.is_none() || unclaimed(&other.replica_id);
    let may_run = other.is_active() || unclaimed(&other.replica_id);
    if spec.desired != DesiredRun::Running
        || spec.service_id != other.service_id
        || unknown_to_server == unclaimed(&spec.replica_id)
        || !may_run
        || listed.is_some_and(|listed| !conflicts_with(spec, listed))
    {
        return None;
    }
    if !unknown_to_server {
        return Some(HoldReason::WaitingFor(vec![format!(
            "{} to be removed, because it writes to the same storage",
            other.name
        )]));
    }
    let name = |mount: &Mount| match &mount.source {
        MountSource::Volume { volume_id } => planner.desired.volume(volume_id).map(|it| it.name.as_str()),
        _ => None,
    };
    let written = spec.mounts.iter().filter(|mount| !mount.read_only).filter_map(name);
    let shared_volume = written.into_iter().find(|name| other.volumes.contains(*name));
    match (shared_volume, listed) {
        (Some(name), _) => Some(in_use_reason(planner, format!("volume `{name}`"), other)),
        (None, Some(_)) if spec.kind != Kind::Singleton => {
            Some(in_use_reason(planner, "its writable storage".to_owned(), other))
        }
        (None, _) => None,
    }
}

fn in_use_reason(planner: &Planner<'_>, resource: String, by: &Container) -> HoldReason {
    HoldReason::InUse { resource, by: by.name.clone(), adopting: planner.allowed.adopt }
}

/// Returns the networks, volumes and files that a replica depends on.
pub(crate) fn dependencies(spec: &ReplicaSpec) -> Vec<Item> {
    let networks = spec.networks.iter().map(|attachment| Item::Network(attachment.network_id.clone()));
    let mounts = spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume { volume_id } => Some(Item::Volume(volume_id.clone())),
        MountSource::File { file_id } => Some(Item::File(file_id.clone())),
        MountSource::Tmpfs { .. } | MountSource::HostPath { .. } => None,
    });
    networks.chain(mounts).collect()
}

/// Returns the engine name of a network in the state.
pub(super) fn network_name<'a>(planner: &Planner<'a>, id: &NetworkId) -> Result<&'a str, HoldReason> {
    let network = planner.desired.networks.iter().find(|network| network.id == *id);
    network
        .map(|network| network.name.as_str())
        .ok_or_else(|| HoldReason::Refused(format!("its network {id} is not in the desired state")))
}

/// Checks that the state lists the volumes and files that the replica mounts.
fn check_mounts_listed(planner: &Planner<'_>, spec: &ReplicaSpec) -> Result<(), HoldReason> {
    for mount in &spec.mounts {
        match &mount.source {
            MountSource::Volume { volume_id } => {
                let volume = planner.desired.volume(volume_id);
                if volume.is_none_or(|volume| volume.state == VolumeState::Delete) {
                    return Err(HoldReason::Refused(format!(
                        "its volume {volume_id} is not kept in the desired state"
                    )));
                }
            }
            MountSource::File { file_id } if planner.desired.file(file_id).is_none() => {
                return Err(HoldReason::Refused(format!("its file {file_id} is not in the desired state")));
            }
            MountSource::File { .. } | MountSource::Tmpfs { .. } | MountSource::HostPath { .. } => {}
        }
    }
    Ok(())
}

/// Plans the image pull, once for all replicas that use it.
fn pull(planner: &mut Planner<'_>, spec: &ReplicaSpec) {
    let image = pull_name(&spec.image);
    let item = Item::Image(image.clone());
    let present = planner.actual.images.contains(&image);
    // An image pinned by digest cannot change.
    let repull = spec.image.pull == Pull::Always && spec.image.digest.is_none();
    if (present && !repull) || planner.is_planned(&item) || planner.plan.mentions(&item) {
        return;
    }
    let title = format!("image {image}");
    if spec.image.pull == Pull::Never {
        return planner.hold(
            item,
            title,
            HoldReason::Refused("not on this host, and the pull policy forbids pulling".to_owned()),
        );
    }
    let actions = vec![Action::PullImage { image }];
    planner.step(Step { item, title, phase: Phase::Replicas, needs: Vec::new(), actions });
}
