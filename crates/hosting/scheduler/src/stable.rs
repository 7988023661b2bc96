//! Stable addresses: each replica number of a service has an address on each of its networks that outlives the replica.
//! The host translates it, so a client that resolves a name only once keeps working through updates and failovers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::ServiceAddress;
use host_proto::id::HostId;
use hosting_model::hosting::{Address, NetworkPlacement, ProjectSnapshot, Release, Replica, Subnet};
use hosting_model::service::Order;
use hosting_model::service::project::StableAddresses;
use model::RunningTime;

use crate::desired::names::dns_targets;

/// Maximum number of stable addresses per service and network. Higher replica numbers share them.
const SLOTS: u32 = 16;

fn slot(replica: &Replica) -> u32 {
    replica.number.saturating_sub(1) % SLOTS + 1
}

/// Whether clients reach a release on this network through stable addresses.
fn is_translated(release: &Release, network: &str) -> bool {
    let attachments = &release.spec.container.networks;
    !release.spec.placement.direct_addresses
        && !release.spec.one_shot
        && release.spec.shared.networks.iter().any(|it| it.name == network)
        && !attachments.iter().any(|it| it.network == network && it.ipv4_address.is_some())
}

/// The service and slot of each replica that needs a stable address on a network.
fn needed<'a>(snapshot: &'a ProjectSnapshot, placement: &NetworkPlacement) -> BTreeSet<(&'a str, u32)> {
    let need = |replica: &'a Replica| {
        snapshot.release_of(replica).filter(|it| is_translated(it, &placement.spec.name))?;
        Some((snapshot.service_of(replica)?.name.as_str(), slot(replica)))
    };
    snapshot.replicas.iter().filter(|it| it.is_active()).filter_map(need).collect()
}

/// Whether `assign` may change anything, given the addresses that the project itself uses.
pub fn is_due(snapshot: &ProjectSnapshot, placement: &NetworkPlacement, used: &BTreeSet<Ipv4Addr>) -> bool {
    let stable = &placement.spec.stable;
    stable.ips().any(|ip| used.contains(&ip))
        || needed(snapshot, placement).iter().any(|(service, slot)| stable.get(service, *slot).is_none())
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
    stable.services.values_mut().for_each(|slots| slots.retain(|_, ip| !used.contains(ip)));
    let needed = needed(snapshot, placement);
    for (service, slot) in &needed {
        if stable.get(service, *slot).is_some() {
            continue;
        }
        let free = |stable: &StableAddresses| {
            let assigned: BTreeSet<Ipv4Addr> = stable.ips().chain([placement.gateway()]).collect();
            candidates(placement.subnet).find(|ip| !used.contains(ip) && !assigned.contains(ip))
        };
        let ip = free(&stable).or_else(|| {
            stable.services.retain(|name, _| needed.iter().any(|(service, _)| service == name));
            free(&stable)
        });
        let Some(ip) = ip else { break };
        stable.services.entry((*service).to_owned()).or_default().insert(*slot, ip);
        stable.since_ms.get_or_insert(now.0);
    }
    stable
}

fn candidates(subnet: Subnet) -> impl Iterator<Item = Ipv4Addr> {
    let end = subnet.dynamic_range().map_or(0, Subnet::first);
    let half = usize::try_from(subnet.size() / 2).unwrap_or(usize::MAX);
    (subnet.first().saturating_add(2)..end).rev().take(half).map(Ipv4Addr::from)
}

/// Whether a container of another service may have cached the direct address of one of this service's replicas, because
/// it was created before its network had stable addresses.
pub fn direct_address_may_be_cached(snapshot: &ProjectSnapshot, release: &Release) -> bool {
    let predates = |replica: &Replica, address: &Address| {
        let placement = snapshot.networks.iter().find(|it| it.id == address.network_id);
        placement.is_some_and(|it| {
            is_translated(release, &it.spec.name)
                && it.spec.stable.since_ms.is_none_or(|since| replica.created_at.0 < since)
        })
    };
    let others = snapshot.replicas.iter().filter(|it| it.service_id != release.service_id && it.is_active());
    others
        .filter(|it| !snapshot.is_completed(it))
        .any(|it| it.addresses.iter().any(|address| predates(it, address)))
}

/// Adds a project's stable addresses on a host. `resolve` returns the address at which the host reaches a replica.
pub(crate) fn add(
    project: &ProjectSnapshot,
    host: &HostId,
    replicas: &[&Replica],
    resolve: impl Fn(&Address) -> Option<Ipv4Addr>,
    addresses: &mut Vec<ServiceAddress>,
) {
    let names: BTreeMap<_, _> = project.networks.iter().map(|it| (&it.id, &it.spec.name)).collect();
    for placement in project.networks.iter().filter(|it| it.host_id == *host) {
        let ip_of = |replica: &&Replica| {
            let is_on_network = |it: &&Address| names.get(&it.network_id) == Some(&&placement.spec.name);
            resolve(replica.addresses.iter().find(is_on_network)?)
        };
        for service in &project.services {
            let Some(slots) = placement.spec.stable.services.get(&service.name) else { continue };
            let all: Vec<_> = replicas.iter().copied().filter(|it| it.service_id == service.id).collect();
            let targets = dns_targets(&all);
            for (number, ip) in slots {
                let own: Vec<_> = all.iter().copied().filter(|it| slot(it) == *number).collect();
                let mut backends: Vec<_> =
                    targets.iter().filter(|it| slot(it) == *number).filter_map(ip_of).collect();
                if backends.is_empty() {
                    backends = targets.iter().filter_map(ip_of).collect();
                }
                let releases = || own.iter().filter_map(|it| project.release_of(it));
                let is_named = |it: &&&Replica| {
                    project.release_of(it).is_some_and(|it| is_translated(it, &placement.spec.name))
                };
                addresses.push(ServiceAddress {
                    ip: *ip,
                    network_id: placement.engine_id().clone(),
                    service_id: service.id.clone(),
                    replicas: own.iter().filter(is_named).filter_map(ip_of).collect(),
                    backends,
                    stateful: releases()
                        .all(|it| it.spec.container.has_volume() && it.spec.update.order == Order::StopFirst),
                });
            }
        }
    }
}
