//! How many more replicas fit on a host. Each needs an address on every one of its networks.

use model::hosting::{ProjectWorld, Release, Replica, Service};
use model::service::{NetworkSpec, Order, Scale};

use crate::address::NETWORK_PREFIX;
use crate::blocks::place_of;
use crate::world::HostView;

/// The most ports of a Linux bridge.
const BRIDGE_PORTS: usize = 1023;

/// The room on the fullest network of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Room {
    /// The network's name.
    pub network: String,
    /// How many containers it holds on one host.
    pub capacity: usize,
    /// How many more replicas fit once the project is as it is wanted.
    pub free: usize,
}

/// The room for a release on a host; `None` if it needs no address from the server.
pub fn room(world: &ProjectWorld, service: &Service, release: &Release, view: &HostView) -> Option<Room> {
    let here = || world.replicas.iter().filter(|it| it.host_id == view.host.id && it.stays());
    let is_replaced = |it: &Replica| {
        it.service_id == service.id
            && world.release_of(it).is_some_and(|it| it.container_hash != release.container_hash)
    };
    // A start-first update runs one replica more than it ends with.
    let spare = here().any(is_replaced) && crate::storage::wanted_order(world, release) == Order::StartFirst;
    let is_fixed = |network: &&NetworkSpec| {
        release
            .spec
            .container
            .networks
            .iter()
            .any(|it| it.network == network.name && it.ipv4_address.is_some())
    };
    let rooms = release.spec.shared.networks.iter().filter(|it| !is_fixed(it)).map(|network| {
        let place = place_of(world, view, &network.name);
        let shared = view.blocks.shared.get(&network.global_name(&world.project.name)).copied();
        let subnet = place.map(|it| it.subnet).or(shared).or(network.fixed_subnet());
        let size = subnet.map_or(1 << (32 - NETWORK_PREFIX), |it| it.size());
        // The first two addresses and the last are never assigned, nor is a gateway elsewhere in the subnet.
        let gateway = network.gateway.zip(subnet).is_some_and(|(ip, subnet)| ip != subnet.gateway());
        let capacity = usize::try_from(size.saturating_sub(3 + u64::from(gateway)))
            .map_or(BRIDGE_PORTS, |it| it.min(BRIDGE_PORTS));
        let is_attached = |it: &&Replica| {
            it.addresses.iter().any(|at| place.is_some_and(|place| place.id == at.network_id))
        };
        let used = here().filter(is_attached).filter(|it| is_wanted(world, it)).count();
        let planned = view.blocks.planned.get(&network.name).copied().unwrap_or(0);
        let free = capacity.saturating_sub(used + planned + usize::from(spare));
        Room { network: network.name.clone(), capacity, free }
    });
    rooms.min_by_key(|it| it.free)
}

/// Whether a replica is neither to be replaced nor scaled away.
fn is_wanted(world: &ProjectWorld, replica: &Replica) -> bool {
    let wanted = world.service_of(replica).and_then(|it| world.wanted(it).release);
    wanted.zip(world.release_of(replica)).is_some_and(|(wanted, own)| {
        let has_slot = wanted.spec.scale == Scale::Global || replica.number <= wanted.spec.scale.count();
        has_slot && wanted.container_hash == own.container_hash
    })
}
