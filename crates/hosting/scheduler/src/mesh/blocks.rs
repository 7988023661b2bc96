//! The blocks of the pool that are routed to one host each. A network within its host's block changes no peer.
//!
//! Blocks are derived, not stored. A block belongs to the only host with a routed subnet in it. An empty one belongs to
//! the host whose mesh address has the same position in the mesh range.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use host_proto::id::HostId;
use hosting_model::hosting::Subnet;

use super::Topology;

/// Four networks in a block, and 1,024 blocks in the default pool.
const PREFIX: u8 = 22;
const SIZE: u32 = 1 << (32 - PREFIX);

fn block_at(address: u32) -> Subnet {
    Subnet::containing(address.into(), PREFIX)
}

/// Who has routed subnets in a block.
#[derive(PartialEq, Eq)]
enum Owner<'a> {
    Host(&'a HostId),
    SeveralHosts,
}

/// The block that has the same position in the pool as a host's address has in the mesh range.
fn default_block(address: Ipv4Addr, pool: Subnet, mesh_range: Subnet) -> Option<Subnet> {
    if !mesh_range.contains(address) {
        return None;
    }
    let position = (u32::from(address) - mesh_range.first()).saturating_sub(1);
    Some(block_at(position.checked_mul(SIZE)?.checked_add(pool.first())?))
}

impl Topology {
    /// Assigns the blocks. One that overlaps anything but its host's routed subnets is left out, because a host routes
    /// no block that contains a network of its own.
    pub(super) fn assign_blocks(&self, pool: Subnet, mesh_range: Subnet) -> BTreeMap<HostId, Vec<Subnet>> {
        let mut blocks: BTreeMap<HostId, Vec<Subnet>> = BTreeMap::new();
        // The pool is smaller than one block.
        if pool.prefix() > PREFIX {
            return blocks;
        }
        let mut owners = BTreeMap::new();
        let mut obstacles = [self.subnets.foreign.as_slice(), &[mesh_range]].concat();
        for (id, segment) in &self.segments {
            let routed = self.routed_subnet(id);
            if routed != Some(segment.network.subnet) {
                obstacles.push(segment.network.subnet);
            }
            let Some(routed) = routed else { continue };
            let is_wider_than_block = routed.prefix() < PREFIX;
            if is_wider_than_block {
                obstacles.push(routed);
                continue;
            }
            let host = &segment.network.host_id;
            let owner = owners.entry(block_at(routed.first())).or_insert(Owner::Host(host));
            if *owner != Owner::Host(host) {
                *owner = Owner::SeveralHosts;
            }
        }
        for (host, member) in &self.members {
            if let Some(block) = default_block(member.address, pool, mesh_range) {
                owners.entry(block).or_insert(Owner::Host(host));
            }
        }
        obstacles.retain(|obstacle| obstacle.overlaps(pool));
        for (block, owner) in owners {
            let Owner::Host(host) = owner else { continue };
            if pool.contains(block.base()) && !obstacles.iter().any(|obstacle| obstacle.overlaps(block)) {
                blocks.entry(host.clone()).or_default().push(block);
            }
        }
        blocks
    }
}
