//! Keeps workloads running during adoption (STATE-7). A control plane restored from an older backup knows less than its
//! hosts run. Whatever the previous state contained and the restored server has never listed is *unclaimed*. It keeps
//! running, restarts after a reboot, and stays reachable by its ports and DNS names until a state without `adopt`
//! arrives.
//!
//! Everything derives from the unclaimed replicas: networks, volumes, files, rules, DNS records and ports are unclaimed
//! only if those replicas use them. Nothing is recreated: a replica whose container is missing is no longer served.

mod ingress;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use host_proto::DesiredState;
use host_proto::desired::{
    AddressMatch, DesiredRun, DnsRecord, FirewallRule, Kind, Mount, MountSource, ReplicaSpec, Route,
    ServiceAddress, VolumeState,
};
use host_proto::id::{NetworkId, ReplicaId};
use host_proto::message::{SubnetUser, UsedSubnet};

use crate::actual::{Actual, Container, Observed};
use crate::firewall::Subnet;

/// The effective desired state during adoption.
#[derive(Debug, Clone, PartialEq)]
pub struct Adopted {
    /// The server's state merged with the unclaimed resources. Generation, hashes and budgets come from the server's
    /// state.
    pub state: DesiredState,
    /// The replicas in `state` that the server does not list.
    pub unclaimed: BTreeSet<ReplicaId>,
}

/// Returns the part of `previous` that `server_state` does not list, or `None` if it lists everything. Apply it again
/// for each later state of the same epoch, so that a replica that the epoch listed and then removed is not kept as
/// unclaimed.
pub fn unclaimed(previous: &DesiredState, server_state: &DesiredState) -> Option<DesiredState> {
    let listed_ids: BTreeSet<&ReplicaId> = server_state
        .replicas
        .iter()
        .map(|spec| &spec.replica_id)
        .chain(&server_state.fenced_replica_ids)
        .collect();
    let is_unclaimed = |spec: &&ReplicaSpec| {
        spec.desired == DesiredRun::Running
            && !listed_ids.contains(&spec.replica_id)
            && !previous.fenced_replica_ids.contains(&spec.replica_id)
    };
    let replicas: Vec<ReplicaSpec> = previous.replicas.iter().filter(is_unclaimed).cloned().collect();
    let mut remainder = subset_for(previous, replicas);
    ingress::copy_unclaimed(previous, server_state, &mut remainder);
    (!remainder.replicas.is_empty() || remainder.ingress.is_some()).then_some(remainder)
}

/// Merges the server's state with the unclaimed replicas that still exist. Before the first observation, all are
/// assumed to exist. A replica for which `in_progress` holds may be being created.
///
/// - The server's state wins for everything that it lists.
/// - A route or DNS name in both points to the replicas of both.
/// - A listed replica that conflicts with an unclaimed one gets no traffic until it runs.
/// - If two ports or two subnets collide, the unclaimed one comes first.
pub fn with_unclaimed(
    server_state: &DesiredState,
    unclaimed: &DesiredState,
    observed: Option<&[Container]>,
    in_progress: impl Fn(&ReplicaId) -> bool,
) -> Adopted {
    let container_of = |id: &ReplicaId| observed.and_then(|all| all.iter().find(|it| it.replica_id == *id));
    let exists = |spec: &&ReplicaSpec| {
        observed.is_none() || container_of(&spec.replica_id).is_some() || in_progress(&spec.replica_id)
    };
    let replicas = unclaimed.replicas.iter().filter(exists).cloned().collect();
    let mut remainder = subset_for(unclaimed, replicas);
    let ids = remainder.replicas.iter().map(|spec| spec.replica_id.clone()).collect();
    let is_running = |id: &ReplicaId| container_of(id).is_some_and(Container::is_active);
    let is_blocked = |spec: &&ReplicaSpec| {
        !is_running(&spec.replica_id) && remainder.replicas.iter().any(|other| conflicts_with(spec, other))
    };
    let mut state = server_state.clone();
    let waiting: Vec<ReplicaSpec> = state.replicas.iter().filter(is_blocked).cloned().collect();
    remove_from_routing(&mut state, &waiting);
    ingress::merge(&mut state, unclaimed);

    prepend_missing(&mut state.networks, remainder.networks, |it, other| it.id == other.id);
    append_missing(&mut state.volumes, remainder.volumes, |it, other| it.id == other.id);
    append_missing(&mut state.files, remainder.files, |it, other| it.id == other.id);
    append_missing(&mut state.firewall, remainder.firewall, |it, other| it.id == other.id);
    append_missing(&mut state.registry.auth, remainder.registry.auth, |it, other| {
        it.registry == other.registry
    });
    state.replicas.append(&mut remainder.replicas);
    for route in &mut remainder.routes {
        if let Some(same) = state.routes.iter().find(|it| it.id == route.id) {
            route.upstreams.extend(same.upstreams.iter().cloned());
            *route = Route { upstreams: std::mem::take(&mut route.upstreams), ..same.clone() };
        }
    }
    state.routes.retain(|it| !remainder.routes.iter().any(|other| other.id == it.id));
    prepend_missing(&mut state.routes, remainder.routes, |it, other| it.id == other.id);
    for record in remainder.dns.records {
        match state.dns.records.iter_mut().find(|it| same_name(it, &record)) {
            None => state.dns.records.push(record),
            Some(same) => append_missing(&mut same.values, record.values, |it, other| it == other),
        }
    }
    state.dns.records.retain(|record| !record.values.is_empty());
    keep_service_addresses(&mut state, remainder.dns.service_addresses);
    Adopted { state, unclaimed: ids }
}

/// A service address in both states points to the replicas of both, limited to those that have DNS records.
fn keep_service_addresses(state: &mut DesiredState, unclaimed: Vec<ServiceAddress>) {
    let dns_ips: BTreeSet<_> = state.dns.records.iter().flat_map(|it| &it.values).map(|it| it.ip).collect();
    let all = &mut state.dns.service_addresses;
    for other in unclaimed {
        match all.iter_mut().find(|it| it.ip == other.ip) {
            Some(same) if same.service_id == other.service_id => {
                append_missing(&mut same.backends, other.backends, |a, b| a == b);
                append_missing(&mut same.replicas, other.replicas, |a, b| a == b);
            }
            Some(_) => {}
            None => all.push(other),
        }
    }
    all.iter_mut().for_each(|it| it.backends.retain(|ip| dns_ips.contains(&(*ip).into())));
}

/// Reports the subnets of unclaimed networks as in use, so that the server does not allocate them.
pub fn reserve_unclaimed_subnets(
    adopted: &Adopted,
    server_state: &DesiredState,
    actual: &mut Actual,
    max_subnets: usize,
) {
    let Observed::Known(used_subnets) = &mut actual.used_subnets else { return };
    for network in &adopted.state.networks {
        let known = server_state.networks.iter().any(|it| it.id == network.id);
        if !known && network.subnet.parse::<Subnet>().is_ok() {
            let (block, name) = (network.subnet.clone(), network.name.clone());
            used_subnets.insert(0, UsedSubnet { by: SubnetUser::Network, block, name });
        }
    }
    used_subnets.truncate(max_subnets);
}

/// Whether two replicas must not run together: they belong to the same service, and `spec` is a singleton or writes to
/// storage that `other` mounts. Differently numbered replicas of one release are meant to run together.
pub(crate) fn conflicts_with(spec: &ReplicaSpec, other: &ReplicaSpec) -> bool {
    let together = spec.release_id == other.release_id && spec.number != other.number;
    let has = |mount: &Mount| persistent_mounts(other).any(|other_mount| other_mount.source == mount.source);
    let writes = || persistent_mounts(spec).filter(|mount| !mount.read_only).any(has);
    spec.service_id == other.service_id && !together && (spec.kind == Kind::Singleton || writes())
}

/// Returns the mounts that outlive a replica: volumes and host paths.
fn persistent_mounts(spec: &ReplicaSpec) -> impl Iterator<Item = &Mount> {
    spec.mounts
        .iter()
        .filter(|mount| matches!(mount.source, MountSource::Volume { .. } | MountSource::HostPath { .. }))
}

/// Returns the part of a state that these replicas depend on.
fn subset_for(all: &DesiredState, replicas: Vec<ReplicaSpec>) -> DesiredState {
    let mounts: Vec<&MountSource> =
        replicas.iter().flat_map(|spec| &spec.mounts).map(|mount| &mount.source).collect();
    let networks: BTreeSet<&NetworkId> =
        replicas.iter().flat_map(|spec| &spec.networks).map(|attachment| &attachment.network_id).collect();
    let ids: BTreeSet<&ReplicaId> = replicas.iter().map(|spec| &spec.replica_id).collect();
    let mut subset = DesiredState::empty(all.epoch.clone(), all.generation);
    let listed = |it: &&host_proto::desired::Network| networks.contains(&it.id);
    subset.networks = all.networks.iter().filter(listed).cloned().collect();
    subset.firewall = all.firewall.iter().filter(|rule| applies_only_to(rule, &networks)).cloned().collect();
    let mounted = |it: &&host_proto::desired::Volume| {
        let named =
            |mount: &&MountSource| matches!(mount, MountSource::Volume { volume_id } if *volume_id == it.id);
        it.state != VolumeState::Delete && mounts.iter().any(named)
    };
    subset.volumes = all.volumes.iter().filter(mounted).cloned().collect();
    let is_file_mounted = |it: &&host_proto::desired::File| {
        mounts.iter().any(|mount| matches!(mount, MountSource::File { file_id } if *file_id == it.id))
    };
    subset.files = all.files.iter().filter(is_file_mounted).cloned().collect();
    for route in &all.routes {
        let routed_to = |it: &&host_proto::desired::Upstream| ids.contains(&it.replica_id);
        let upstreams: Vec<_> = route.upstreams.iter().filter(routed_to).cloned().collect();
        if !upstreams.is_empty() {
            subset.routes.push(Route { upstreams, ..route.clone() });
        }
    }
    subset.dns.records.clone_from(&all.dns.records);
    retain_dns_values(&mut subset.dns.records, |network, ip| has_address(&replicas, network, ip));
    for mut address in all.dns.service_addresses.iter().cloned() {
        let is_kept = |ip: &Ipv4Addr| has_address(&replicas, &address.network_id, (*ip).into());
        address.replicas.retain(is_kept);
        address.backends.retain(is_kept);
        if !address.backends.is_empty() {
            subset.dns.service_addresses.push(address);
        }
    }
    let pulled = |it: &&host_proto::desired::RegistryAuth| {
        replicas.iter().any(|spec| it.is_for(spec.image.registry()))
    };
    subset.registry.auth = all.registry.auth.iter().filter(pulled).cloned().collect();
    subset.replicas = replicas;
    subset
}

/// Whether a rule refers to at least one of these networks and to no other.
fn applies_only_to(rule: &FirewallRule, networks: &BTreeSet<&NetworkId>) -> bool {
    let ends = [&rule.src, &rule.dst];
    let mut network_ids = ends.iter().filter_map(|end| match end {
        AddressMatch::Network(id) => Some(id),
        AddressMatch::Any | AddressMatch::Cidr(_) => None,
    });
    network_ids.clone().next().is_some() && network_ids.all(|id| networks.contains(id))
}

fn has_address(replicas: &[ReplicaSpec], network: &NetworkId, ip: IpAddr) -> bool {
    let mut all = replicas.iter().flat_map(|spec| &spec.networks);
    all.any(|attachment| attachment.network_id == *network && IpAddr::V4(attachment.ip) == ip)
}

fn retain_dns_values(records: &mut Vec<DnsRecord>, keep: impl Fn(&NetworkId, IpAddr) -> bool) {
    for record in &mut *records {
        record.values.retain(|value| keep(&value.network_id, value.ip));
    }
    records.retain(|record| !record.values.is_empty());
}

/// Removes these replicas from all routes and DNS records.
fn remove_from_routing(state: &mut DesiredState, replicas: &[ReplicaSpec]) {
    if replicas.is_empty() {
        return;
    }
    for route in &mut state.routes {
        route.upstreams.retain(|it| !replicas.iter().any(|spec| spec.replica_id == it.replica_id));
    }
    retain_dns_values(&mut state.dns.records, |network, ip| !has_address(replicas, network, ip));
}

fn same_name(one: &DnsRecord, other: &DnsRecord) -> bool {
    (&one.project_id, &one.name, one.kind) == (&other.project_id, &other.name, other.kind)
}

/// Appends the items that the list lacks.
fn append_missing<T>(list: &mut Vec<T>, additions: Vec<T>, same: impl Fn(&T, &T) -> bool) {
    for item in additions {
        if !list.iter().any(|it| same(it, &item)) {
            list.push(item);
        }
    }
}

/// Prepends the items that the list lacks.
fn prepend_missing<T>(list: &mut Vec<T>, additions: Vec<T>, same: impl Fn(&T, &T) -> bool) {
    let mut all: Vec<T> =
        additions.into_iter().filter(|item| !list.iter().any(|it| same(it, item))).collect();
    all.append(list);
    *list = all;
}
