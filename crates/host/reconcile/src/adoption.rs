//! Keeps workloads running during adoption (STATE-7). A control plane restored from an older backup knows less than its
//! hosts run. Whatever the previous state contained and the restored server has never listed is *unclaimed*. It keeps
//! running, restarts after a reboot, and stays reachable by its ports and DNS names until a state without `adopt`
//! arrives.
//!
//! Everything derives from the unclaimed replicas: networks, volumes, files, rules, DNS records and ports are unclaimed
//! only if those replicas use them. Nothing is recreated: a replica whose container is missing is no longer served.

mod ingress;
mod subset;

use std::collections::BTreeSet;

use host_proto::DesiredState;
use host_proto::desired::{
    DesiredRun, Dns, DnsRecord, Kind, MountSource, ReplicaSpec, Route, ServiceAddress,
};
use host_proto::id::ReplicaId;
use host_proto::message::{SubnetUser, UsedSubnet};

use self::subset::{has_address, retain_dns_values, subset_for};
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
    let listed: BTreeSet<&ReplicaId> = server_state.replicas.iter().map(|spec| &spec.replica_id).collect();
    let mut replicas = Vec::new();
    for spec in previous.replicas.iter().filter(|spec| spec.desired == DesiredRun::Running) {
        let id = &spec.replica_id;
        // A fence holds whichever server has set it (R85).
        let is_fenced =
            previous.fenced_replica_ids.contains(id) || server_state.fenced_replica_ids.contains(id);
        if !listed.contains(id) && !is_fenced {
            replicas.push(spec.clone());
        }
    }
    let mut remainder = subset_for(previous, replicas);
    ingress::copy_unclaimed(previous, server_state, &mut remainder);
    let is_empty = remainder.replicas.is_empty() && remainder.ingress.is_none();
    if is_empty { None } else { Some(remainder) }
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
    let mut replicas = unclaimed.replicas.clone();
    if let Some(containers) = observed {
        replicas.retain(|spec| container_of(spec, containers).is_some() || in_progress(&spec.replica_id));
    }
    let ids = replicas.iter().map(|spec| spec.replica_id.clone()).collect();
    let blocked = blocked_replicas(server_state, &replicas, observed.unwrap_or_default());
    let mut state = server_state.clone();
    remove_from_routing(&mut state, &blocked);
    ingress::merge(&mut state, unclaimed);
    merge(&mut state, subset_for(unclaimed, replicas));
    Adopted { state, unclaimed: ids }
}

fn container_of<'a>(spec: &ReplicaSpec, containers: &'a [Container]) -> Option<&'a Container> {
    containers.iter().find(|container| container.replica_id == spec.replica_id)
}

/// The listed replicas that do not run, and cannot start because of an unclaimed one.
fn blocked_replicas(
    server_state: &DesiredState,
    unclaimed: &[ReplicaSpec],
    containers: &[Container],
) -> Vec<ReplicaSpec> {
    let mut blocked = Vec::new();
    for spec in &server_state.replicas {
        let is_running = container_of(spec, containers).is_some_and(Container::is_active);
        if !is_running && unclaimed.iter().any(|other| conflicts_with(spec, other)) {
            blocked.push(spec.clone());
        }
    }
    blocked
}

fn merge(state: &mut DesiredState, mut unclaimed: DesiredState) {
    unclaimed.networks.retain(|network| !state.networks.iter().any(|listed| listed.id == network.id));
    state.networks.splice(..0, unclaimed.networks);
    append_missing(&mut state.volumes, unclaimed.volumes, |one, other| one.id == other.id);
    append_missing(&mut state.files, unclaimed.files, |one, other| one.id == other.id);
    append_missing(&mut state.firewall, unclaimed.firewall, |one, other| one.id == other.id);
    append_missing(&mut state.registry.auth, unclaimed.registry.auth, |one, other| {
        one.registry == other.registry
    });
    state.replicas.extend(unclaimed.replicas);
    merge_routes(&mut state.routes, unclaimed.routes);
    merge_dns_records(&mut state.dns.records, unclaimed.dns.records);
    merge_service_addresses(&mut state.dns, unclaimed.dns.service_addresses);
}

/// A route in both states has the server's settings and the backends of both.
fn merge_routes(routes: &mut Vec<Route>, mut unclaimed: Vec<Route>) {
    for route in &mut unclaimed {
        if let Some(listed) = routes.iter().find(|listed| listed.id == route.id) {
            let upstreams = [route.upstreams.as_slice(), listed.upstreams.as_slice()].concat();
            *route = Route { upstreams, ..listed.clone() };
        }
    }
    routes.retain(|listed| !unclaimed.iter().any(|route| route.id == listed.id));
    routes.splice(..0, unclaimed);
}

fn merge_dns_records(records: &mut Vec<DnsRecord>, unclaimed: Vec<DnsRecord>) {
    for record in unclaimed {
        match records.iter_mut().find(|listed| same_name(listed, &record)) {
            None => records.push(record),
            Some(listed) => append_missing(&mut listed.values, record.values, PartialEq::eq),
        }
    }
    records.retain(|record| !record.values.is_empty());
}

/// A service address in both states points to the replicas of both, limited to those that have DNS records.
fn merge_service_addresses(dns: &mut Dns, unclaimed: Vec<ServiceAddress>) {
    for address in unclaimed {
        match dns.service_addresses.iter_mut().find(|listed| listed.ip == address.ip) {
            Some(listed) if listed.service_id == address.service_id => {
                append_missing(&mut listed.backends, address.backends, PartialEq::eq);
                append_missing(&mut listed.replicas, address.replicas, PartialEq::eq);
            }
            // The server has given the address to another service.
            Some(_) => {}
            None => dns.service_addresses.push(address),
        }
    }
    let resolvable: BTreeSet<_> =
        dns.records.iter().flat_map(|record| &record.values).map(|value| value.ip).collect();
    for address in &mut dns.service_addresses {
        address.backends.retain(|ip| resolvable.contains(&(*ip).into()));
    }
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
        let known = server_state.networks.iter().any(|listed| listed.id == network.id);
        if !known && network.subnet.parse::<Subnet>().is_ok() {
            let block = network.subnet.clone();
            let name = network.name.clone();
            used_subnets.insert(0, UsedSubnet { by: SubnetUser::Network, block, name });
        }
    }
    used_subnets.truncate(max_subnets);
}

/// Whether `spec` must not run together with `other`.
pub(crate) fn conflicts_with(spec: &ReplicaSpec, other: &ReplicaSpec) -> bool {
    if spec.service_id != other.service_id {
        return false;
    }
    // Differently numbered replicas of one release are meant to run together.
    if spec.release_id == other.release_id && spec.number != other.number {
        return false;
    }
    spec.kind == Kind::Singleton || writes_to_storage_of(spec, other)
}

fn writes_to_storage_of(spec: &ReplicaSpec, other: &ReplicaSpec) -> bool {
    for mount in spec.mounts.iter().filter(|mount| !mount.read_only) {
        let is_persistent = matches!(mount.source, MountSource::Volume { .. } | MountSource::HostPath { .. });
        if is_persistent && other.mounts.iter().any(|other_mount| other_mount.source == mount.source) {
            return true;
        }
    }
    false
}

/// Removes these replicas from all routes and DNS records.
fn remove_from_routing(state: &mut DesiredState, replicas: &[ReplicaSpec]) {
    if replicas.is_empty() {
        return;
    }
    for route in &mut state.routes {
        route
            .upstreams
            .retain(|upstream| !replicas.iter().any(|spec| spec.replica_id == upstream.replica_id));
    }
    retain_dns_values(&mut state.dns.records, |network, ip| !has_address(replicas, network, ip));
}

fn same_name(one: &DnsRecord, other: &DnsRecord) -> bool {
    one.project_id == other.project_id && one.name == other.name && one.kind == other.kind
}

/// Appends the items that the list lacks.
fn append_missing<T>(list: &mut Vec<T>, additions: Vec<T>, same: impl Fn(&T, &T) -> bool) {
    for item in additions {
        if !list.iter().any(|listed| same(listed, &item)) {
            list.push(item);
        }
    }
}
