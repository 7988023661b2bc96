//! Computes how many more replicas fit on a host. Each needs an address on every one of its networks.

use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{NetworkSpec, Order, Scale};

use crate::address::NETWORK_PREFIX;
use crate::blocks::usable_network;
use crate::host_view::HostView;

/// Maximum number of ports on a Linux bridge.
const MAX_BRIDGE_PORTS: usize = 1023;

/// The capacity of a release's fullest network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkCapacity {
    /// The network's name.
    pub network: String,
    /// Maximum number of containers on one host.
    pub capacity: usize,
    /// Number of additional replicas that fit once the project reaches its desired state.
    pub free: usize,
}

/// Returns the capacity for a release on a host; `None` if it needs no address from the server.
pub fn remaining_capacity(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    view: &HostView,
) -> Option<NetworkCapacity> {
    let local = || snapshot.replicas.iter().filter(|it| it.host_id == view.host.id && it.is_active());
    let is_replaced = |it: &Replica| {
        it.service_id == service.id
            && snapshot.release_of(it).is_some_and(|it| it.container_hash != release.container_hash)
    };
    // A start-first update runs one replica more than it ends with.
    let spare =
        local().any(is_replaced) && crate::storage::desired_order(snapshot, release) == Order::StartFirst;
    let is_fixed = |network: &&NetworkSpec| {
        release
            .spec
            .container
            .networks
            .iter()
            .any(|it| it.network == network.name && it.ipv4_address.is_some())
    };
    let capacities = release.spec.shared.networks.iter().filter(|it| !is_fixed(it)).map(|network| {
        let placement = usable_network(snapshot, view, &network.name);
        let shared = view.subnets.shared.get(&network.global_name(&snapshot.project.name)).copied();
        let subnet = placement.map(|it| it.subnet).or(shared).or(network.fixed_subnet());
        let size = subnet.map_or(1 << (32 - NETWORK_PREFIX), |it| it.size());
        // The first two addresses and the last are never assigned, nor is a gateway elsewhere in the subnet.
        let gateway = network.gateway.zip(subnet).is_some_and(|(ip, subnet)| ip != subnet.gateway());
        let capacity = usize::try_from(size.saturating_sub(3 + u64::from(gateway)))
            .map_or(MAX_BRIDGE_PORTS, |it| it.min(MAX_BRIDGE_PORTS));
        let is_attached = |it: &&Replica| {
            it.addresses
                .iter()
                .any(|address| placement.is_some_and(|placement| placement.id == address.network_id))
        };
        let used = local().filter(is_attached).filter(|it| is_desired(snapshot, it)).count();
        let planned = view.subnets.planned.get(&network.name).copied().unwrap_or(0);
        let free = capacity.saturating_sub(used + planned + usize::from(spare));
        NetworkCapacity { network: network.name.clone(), capacity, free }
    });
    capacities.min_by_key(|it| it.free)
}

/// Whether a replica will be neither replaced nor scaled away.
fn is_desired(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    let desired = snapshot.service_of(replica).and_then(|it| snapshot.desired(it).release);
    desired.zip(snapshot.release_of(replica)).is_some_and(|(desired, own)| {
        let has_slot = desired.spec.scale == Scale::Global || replica.number <= desired.spec.scale.count();
        has_slot && desired.container_hash == own.container_hash
    })
}
