//! Finds the containers that hold what a replica needs: its singleton slot, an address or a volume. The replica starts
//! after those that the plan removes, and is held by those that stay.

use std::net::Ipv4Addr;

use host_proto::desired::{DesiredRun, Kind, ReplicaSpec};

use super::Grouped;
use crate::actual::Container;
use crate::adoption::conflicts_with;
use crate::item::Item;
use crate::plan::{HoldReason, Planner};
use crate::volumes;

/// Returns the removals that must finish before a container is created or first started.
pub(super) fn before_first_start(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
) -> Result<Vec<Item>, HoldReason> {
    let mut removals = Vec::new();
    for other in grouped.primary.values().filter(|other| other.replica_id != spec.replica_id) {
        let conflict =
            storage_conflict(planner, spec, other).or_else(|| singleton_conflict(planner, spec, other));
        if let Some(reason) = conflict {
            removals.push(planner.removal_of(other).ok_or(reason)?);
            continue;
        }
        let Some(address) = shared_address(spec, other) else { continue };
        if let Some(removal) = planner.removal_of(other) {
            removals.push(removal);
        } else if planner.is_unclaimed(&other.replica_id) {
            // The control plane cannot know that this address is taken.
            return Err(in_use(planner, format!("address {address}"), other));
        }
    }
    Ok(removals)
}

/// Like `before_first_start`, for a container that ran before: only volumes are checked.
pub(super) fn before_restart(
    planner: &Planner<'_>,
    spec: &ReplicaSpec,
    grouped: &Grouped<'_>,
) -> Result<Vec<Item>, HoldReason> {
    let mut removals = Vec::new();
    for other in grouped.primary.values().filter(|other| other.replica_id != spec.replica_id) {
        if let Some(reason) = storage_conflict(planner, spec, other) {
            removals.push(planner.removal_of(other).ok_or(reason)?);
        }
    }
    Ok(removals)
}

fn shared_address(spec: &ReplicaSpec, other: &Container) -> Option<Ipv4Addr> {
    let mut addresses = spec.networks.iter().map(|attachment| attachment.ip);
    addresses.find(|address| other.networks.values().flatten().any(|taken| taken == address))
}

/// Whether `other` belongs to the same service, and would run at the same time.
fn would_overlap(planner: &Planner<'_>, spec: &ReplicaSpec, other: &Container) -> bool {
    if spec.service_id != other.service_id {
        return false;
    }
    // A container that is created but not started competes for nothing.
    if spec.desired != DesiredRun::Running {
        return false;
    }
    // An unclaimed replica that is down, as after a reboot, is started again.
    other.is_active() || planner.is_unclaimed(&other.replica_id)
}

fn singleton_conflict(planner: &Planner<'_>, spec: &ReplicaSpec, other: &Container) -> Option<HoldReason> {
    let conflicts = spec.kind == Kind::Singleton && would_overlap(planner, spec, other);
    conflicts.then(|| wait_for_removal(other, "it is a singleton"))
}

/// Returns why a replica must not run while `other` mounts storage that it writes to.
fn storage_conflict(planner: &Planner<'_>, spec: &ReplicaSpec, other: &Container) -> Option<HoldReason> {
    if !would_overlap(planner, spec, other) {
        return None;
    }
    let other_spec = planner.desired.replicas.iter().find(|listed| listed.replica_id == other.replica_id);
    let server_knows_this = !planner.is_unclaimed(&spec.replica_id);
    let server_knows_other = other_spec.is_some() && !planner.is_unclaimed(&other.replica_id);
    // A control plane orders the replicas that it lists, but it cannot have intended to run one beside a container
    // that it does not know.
    if server_knows_this == server_knows_other {
        return None;
    }
    if other_spec.is_some_and(|other_spec| !conflicts_with(spec, other_spec)) {
        return None;
    }
    if server_knows_other {
        return Some(wait_for_removal(other, "it writes to the same storage"));
    }
    for volume in volumes::writable_by(planner.desired, spec) {
        if other.volumes.contains(&volume.name) {
            return Some(in_use(planner, format!("volume `{}`", volume.name), other));
        }
    }
    // The specs conflict without a common volume, as over a host path. Singletons have their own message.
    if other_spec.is_some() && spec.kind != Kind::Singleton {
        return Some(in_use(planner, "its writable storage".to_owned(), other));
    }
    None
}

fn wait_for_removal(other: &Container, reason: &str) -> HoldReason {
    HoldReason::WaitingFor(vec![format!("{} to be removed, because {reason}", other.name)])
}

fn in_use(planner: &Planner<'_>, resource: String, by: &Container) -> HoldReason {
    HoldReason::InUse { resource, by: by.name.clone(), adopting: planner.allowed.adopt }
}
