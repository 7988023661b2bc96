//! Stable addresses: each replica number of a service has an address on each of its networks that outlives the replica.
//! The host translates it, so a client that resolves a name only once keeps working through updates and failovers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::ServiceAddress;
use host_proto::id::HostId;
use hosting_model::database::is_database;
use hosting_model::hosting::{Address, NetworkPlacement, ProjectSnapshot, Release, Replica, Subnet};
use hosting_model::service::Order;
use hosting_model::service::project::StableAddresses;
use model::RunningTime;

use crate::capacity::has_fixed_address;
use crate::desired::names::dns_targets;
use crate::storage::same_application;

/// Maximum number of stable addresses per service and network. Higher replica numbers share them.
const SLOTS: u32 = 16;

fn slot(replica: &Replica) -> u32 {
    slot_of(replica.number)
}

pub(crate) const fn slot_of(number: u32) -> u32 {
    number.saturating_sub(1) % SLOTS + 1
}

/// Whether clients reach a release on this network through stable addresses.
fn is_translated(release: &Release, network: &str) -> bool {
    if release.spec.placement.direct_addresses || release.spec.one_shot {
        return false;
    }
    // A fixed address already outlives its replica.
    if has_fixed_address(release, network) {
        return false;
    }
    release.spec.shared.network(network).is_some()
}

fn has_stable_address(snapshot: &ProjectSnapshot, replica: &Replica, network: &NetworkPlacement) -> bool {
    snapshot.release_of(replica).is_some_and(|release| is_translated(release, &network.spec.name))
}

/// What one stable address stands for.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ServiceSlot<'a> {
    service: &'a str,
    slot: u32,
}

/// The slots that need a stable address on a network.
fn needed<'a>(snapshot: &'a ProjectSnapshot, placement: &NetworkPlacement) -> BTreeSet<ServiceSlot<'a>> {
    let mut needed = BTreeSet::new();
    for replica in snapshot.replicas.iter().filter(|replica| replica.is_active()) {
        if has_stable_address(snapshot, replica, placement)
            && let Some(service) = snapshot.service_of(replica)
        {
            needed.insert(ServiceSlot { service: &service.name, slot: slot(replica) });
        }
    }
    needed
}

/// Whether `assign` may change anything, given the addresses that the project itself uses.
pub fn is_due(snapshot: &ProjectSnapshot, placement: &NetworkPlacement, used: &BTreeSet<Ipv4Addr>) -> bool {
    let stable = &placement.spec.stable;
    stable.ips().any(|ip| used.contains(&ip))
        || needed(snapshot, placement).iter().any(|need| stable.get(need.service, need.slot).is_none())
}

/// Returns the stable addresses that a network should have. `used` holds the addresses of containers and of other
/// projects.
///
/// Stable addresses take at most half of the subnet, from the top of the part that Docker does not assign, and yield to
/// a container that needs one. A removed service keeps its addresses until they run out, so that an old client does not
/// reach another service.
pub fn assign(
    snapshot: &ProjectSnapshot,
    placement: &NetworkPlacement,
    used: &BTreeSet<Ipv4Addr>,
    now: RunningTime,
) -> StableAddresses {
    let mut stable = placement.spec.stable.clone();
    for slots in stable.services.values_mut() {
        slots.retain(|_, ip| !used.contains(ip));
    }
    let needed = needed(snapshot, placement);
    for &ServiceSlot { service, slot } in &needed {
        if stable.get(service, slot).is_some() {
            continue;
        }
        let mut free = free_address(placement, &stable, used);
        if free.is_none() {
            // Only now are the addresses of removed services reused.
            stable.services.retain(|name, _| needed.iter().any(|need| need.service == name));
            free = free_address(placement, &stable, used);
        }
        let Some(ip) = free else { break };
        stable.services.entry(service.to_owned()).or_default().insert(slot, ip);
        stable.since.get_or_insert(now);
    }
    stable
}

fn free_address(
    placement: &NetworkPlacement,
    stable: &StableAddresses,
    used: &BTreeSet<Ipv4Addr>,
) -> Option<Ipv4Addr> {
    let assigned: BTreeSet<Ipv4Addr> = stable.ips().chain([placement.gateway()]).collect();
    candidates(placement.subnet).find(|ip| !used.contains(ip) && !assigned.contains(ip))
}

fn candidates(subnet: Subnet) -> impl Iterator<Item = Ipv4Addr> {
    let end = subnet.dynamic_range().map_or(0, Subnet::first);
    let half = usize::try_from(subnet.size() / 2).unwrap_or(usize::MAX);
    (subnet.first().saturating_add(2)..end).rev().take(half).map(Ipv4Addr::from)
}

/// Whether a container of another service may have cached the direct address of one of this service's replicas, because
/// it was created before its network had stable addresses.
pub fn direct_address_may_be_cached(snapshot: &ProjectSnapshot, release: &Release) -> bool {
    for client in snapshot.replicas.iter().filter(|replica| replica.service_id != release.service_id) {
        if !client.is_active() || snapshot.is_completed(client) {
            continue;
        }
        for network in snapshot.networks.iter().filter(|network| crate::blocks::is_attached(client, network))
        {
            let predates_stable = network.spec.stable.since.is_none_or(|since| client.created_at < since);
            if predates_stable && is_translated(release, &network.spec.name) {
                return true;
            }
        }
    }
    false
}

/// Adds a project's stable addresses on a host. `resolve` returns the address at which the host reaches a replica.
pub(crate) fn add(
    project: &ProjectSnapshot,
    host: &HostId,
    replicas: &[&Replica],
    resolve: impl Fn(&Address) -> Option<Ipv4Addr>,
    addresses: &mut Vec<ServiceAddress>,
) {
    let names: BTreeMap<_, _> =
        project.networks.iter().map(|network| (&network.id, &network.spec.name)).collect();
    for placement in project.networks.iter().filter(|network| network.host_id == *host) {
        let ip_of = |replica: &&Replica| {
            let is_on_network =
                |address: &&Address| names.get(&address.network_id) == Some(&&placement.spec.name);
            resolve(replica.addresses.iter().find(is_on_network)?)
        };
        for (name, slots) in &placement.spec.stable.services {
            let service = project.service(name);
            let is_own = |replica: &&Replica| service.is_some_and(|service| service.id == replica.service_id);
            let all: Vec<_> = replicas.iter().copied().filter(is_own).collect();
            let mut targets = dns_targets(&all);
            // A renamed service that keeps its old name as an alias also serves the clients that cached that name.
            if targets.is_empty() {
                targets = dns_targets(&with_alias(project, replicas, &placement.spec.name, name));
            }
            let service_id = match (service, targets.first()) {
                (Some(service), _) => &service.id,
                (None, Some(successor)) => &successor.service_id,
                (None, None) => continue,
            };
            for (number, ip) in slots {
                let own: Vec<_> = all.iter().copied().filter(|replica| slot(replica) == *number).collect();
                let mut backends: Vec<_> =
                    targets.iter().filter(|replica| slot(replica) == *number).filter_map(ip_of).collect();
                // Clients that cached this address reach the other replicas while its own does not work.
                if backends.is_empty() {
                    backends = targets.iter().filter_map(ip_of).collect();
                }
                let mut releases = own.iter().filter_map(|replica| project.release_of(replica));
                let translated = own.iter().filter(|replica| has_stable_address(project, replica, placement));
                addresses.push(ServiceAddress {
                    ip: *ip,
                    network_id: placement.engine_id().clone(),
                    service_id: service_id.clone(),
                    replicas: translated.filter_map(ip_of).collect(),
                    backends,
                    stateful: releases.all(|release| may_be_cluster_member(project, release)),
                });
            }
        }
    }
}

fn with_alias<'a>(
    project: &ProjectSnapshot,
    replicas: &[&'a Replica],
    network: &str,
    alias: &String,
) -> Vec<&'a Replica> {
    let mut found = Vec::new();
    for &replica in replicas {
        let Some(release) = project.release_of(replica) else { continue };
        let mut attachments = release.spec.container.networks.iter();
        if attachments.any(|attachment| attachment.network == network && attachment.aliases.contains(alias)) {
            found.push(replica);
        }
    }
    found
}

/// Members of a cluster compare addresses, so they get each other's own. A proxy and its app must not, even if both have
/// volumes: the proxy would keep an address that the app leaves when it moves.
fn may_be_cluster_member(project: &ProjectSnapshot, release: &Release) -> bool {
    if !release.spec.container.has_volume() || release.spec.update.order != Order::StopFirst {
        return false;
    }
    let is_peer =
        |other: &Release| other.service_id != release.service_id && same_application(other, release);
    let mut running = project.replicas.iter().filter_map(|replica| project.release_of(replica));
    is_database(&release.spec.container) || running.any(is_peer)
}
