//! Computes how many more replicas fit on a host. Each needs an address on every one of its networks.

use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service, Subnet};
use hosting_model::service::{NetworkSpec, Order, Scale};

use crate::address::NETWORK_PREFIX;
use crate::blocks::{is_attached, usable_network};
use crate::host_view::HostView;
use crate::step::runs_container_of;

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
    let local =
        || snapshot.replicas.iter().filter(|replica| replica.host_id == view.host.id && replica.is_active());
    let own = local().filter(|replica| replica.service_id == service.id);
    let is_update = own
        .filter_map(|replica| snapshot.release_of(replica))
        .any(|old| old.container_hash != release.container_hash);
    // A start-first update runs one replica more than it ends with.
    let surge =
        usize::from(is_update && crate::storage::desired_order(snapshot, release) == Order::StartFirst);
    let mut fullest: Option<NetworkCapacity> = None;
    for network in
        release.spec.shared.networks.iter().filter(|network| !has_fixed_address(release, &network.name))
    {
        let mut used = surge + view.subnets.planned.get(&network.name).copied().unwrap_or(0);
        let subnet = match usable_network(snapshot, view, &network.name) {
            Some(placement) => {
                used += local()
                    .filter(|replica| is_attached(replica, placement) && is_desired(snapshot, replica))
                    .count();
                Some(placement.subnet)
            }
            None => view.subnets.shared.get(&network.global_name(&snapshot.project.name)).copied(),
        };
        let capacity = max_containers(network, subnet.or(network.fixed_subnet()));
        let free = capacity.saturating_sub(used);
        if fullest.as_ref().is_none_or(|fullest| free < fullest.free) {
            fullest = Some(NetworkCapacity { network: network.name.clone(), capacity, free });
        }
    }
    fullest
}

pub(crate) fn has_fixed_address(release: &Release, network: &str) -> bool {
    let mut attachments = release.spec.container.networks.iter();
    attachments.any(|attachment| attachment.network == network && attachment.ipv4_address.is_some())
}

/// How many containers fit on a network. Without a `subnet`, it will get one of the default size.
fn max_containers(network: &NetworkSpec, subnet: Option<Subnet>) -> usize {
    let size = subnet.map_or(1 << (32 - NETWORK_PREFIX), Subnet::size);
    // The first two addresses and the last are never assigned, nor is a gateway elsewhere in the subnet.
    let has_custom_gateway = network.gateway.zip(subnet).is_some_and(|(ip, subnet)| ip != subnet.gateway());
    let addresses = size.saturating_sub(3 + u64::from(has_custom_gateway));
    usize::try_from(addresses).unwrap_or(usize::MAX).min(MAX_BRIDGE_PORTS)
}

/// Whether a replica will be neither replaced nor scaled away.
fn is_desired(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    let Some(service) = snapshot.service_of(replica) else { return false };
    let Some(desired) = snapshot.desired(service).release else { return false };
    let has_slot = desired.spec.scale == Scale::Global || replica.number <= desired.spec.scale.count();
    has_slot && runs_container_of(snapshot, replica, desired)
}
