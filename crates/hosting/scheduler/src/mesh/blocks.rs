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
    Subnet { base: Ipv4Addr::from(address - address % SIZE), prefix: PREFIX }
}

impl Topology {
    /// Assigns the blocks. One that overlaps anything but its host's routed subnets is left out, because a host routes
    /// no block that contains a network of its own.
    pub(super) fn assign_blocks(&self, pool: Subnet, mesh_range: Subnet) -> BTreeMap<HostId, Vec<Subnet>> {
        let mut owners: BTreeMap<Subnet, Option<&HostId>> = BTreeMap::new();
        let mut others = [self.subnets.foreign.as_slice(), &[mesh_range]].concat();
        for (id, segment) in &self.segments {
            let (host, routed) = (&segment.network.host_id, self.routed_subnet(id));
            others.extend(Some(segment.network.subnet).filter(|it| Some(*it) != routed));
            match routed {
                Some(subnet) if subnet.prefix >= PREFIX => {
                    owners.entry(block_at(subnet.first())).or_insert(Some(host)).take_if(|it| *it != host);
                }
                wide => others.extend(wide),
            }
        }
        for (host, member) in self.members.iter().filter(|(_, it)| mesh_range.contains(it.address)) {
            let position = (u32::from(member.address) - mesh_range.first()).saturating_sub(1);
            if let Some(address) = position.checked_mul(SIZE).and_then(|it| it.checked_add(pool.first())) {
                owners.entry(block_at(address)).or_insert(Some(host));
            }
        }
        others.retain(|it| it.overlaps(pool));
        let mut blocks: BTreeMap<HostId, Vec<Subnet>> = BTreeMap::new();
        for (block, host) in owners.into_iter().filter_map(|(block, host)| Some((block, host?))) {
            if pool.prefix <= PREFIX
                && pool.contains(block.base)
                && !others.iter().any(|it| it.overlaps(block))
            {
                blocks.entry(host.clone()).or_default().push(block);
            }
        }
        blocks
    }
}
