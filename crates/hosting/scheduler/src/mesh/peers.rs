//! Each host's list of peers. Nearly all hosts see a peer alike, so it is encoded once per topology.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use host_proto::desired::Peer;
use host_proto::encoded::{Item, List, Shared};
use host_proto::id::HostId;
use host_proto::mesh::PORT;

use super::{Member, Topology};

const MAX_ENDPOINTS: usize = 8;
/// Below the UDP timeout of common NATs.
const KEEPALIVE_S: u16 = 25;

/// A member as hosts see it that have none of its addresses.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct EncodedPeer {
    from_outside: Item,
    from_same_nat: Item,
    address: Item,
}

/// Where another host is, relative to a member.
#[derive(Clone, Copy)]
enum Location {
    /// The server sees both at one address, so they are behind the same NAT or proxy.
    SameNat,
    Outside,
}

impl Member {
    fn candidate_ips(&self, from: Location) -> impl Iterator<Item = &IpAddr> {
        let observed = match from {
            Location::Outside => self.observed_ip.as_ref(),
            Location::SameNat => None,
        };
        observed.into_iter().chain(&self.own_ips)
    }

    /// Returns the addresses at which another host may reach this one, best first. `its_ips` are the other's own.
    fn endpoints(&self, from: Location, its_ips: &[IpAddr]) -> Vec<SocketAddr> {
        let mut endpoints = Vec::from_iter(self.endpoint);
        for ip in self.candidate_ips(from).filter(|ip| !its_ips.contains(ip)) {
            let endpoint = SocketAddr::new(*ip, PORT);
            if endpoints.len() < MAX_ENDPOINTS && !endpoints.contains(&endpoint) {
                endpoints.push(endpoint);
            }
        }
        endpoints
    }
}

impl Topology {
    pub(super) fn encode_peers(&self) -> Vec<EncodedPeer> {
        let encode = |(id, member): (&HostId, &Member)| {
            let peer = |from| self.encode_peer(id, member, member.endpoints(from, &[]));
            let from_outside = peer(Location::Outside);
            EncodedPeer {
                from_same_nat: if member.observed_ip.is_some() {
                    peer(Location::SameNat)
                } else {
                    from_outside.clone()
                },
                from_outside,
                address: Item::entry(id.as_str(), &member.address),
            }
        };
        self.members.iter().map(encode).collect()
    }

    fn encode_peer(&self, id: &HostId, member: &Member, endpoints: Vec<SocketAddr>) -> Item {
        let blocks = self.subnets.blocks_of(id);
        let subnets = self.routes(self.by_host.get(id)).map(|(_, subnet)| subnet);
        let outside = subnets.filter(|subnet| !blocks.iter().any(|block| block.contains(subnet.base())));
        let subnets: BTreeSet<_> =
            outside.chain(blocks.iter().copied()).map(|subnet| subnet.to_string()).collect();
        Item::element(&Peer {
            host_id: id.clone(),
            public_key: member.public_key.clone(),
            allowed_ips: std::iter::once(format!("{}/32", member.address)).chain(subnets).collect(),
            endpoints,
            keepalive_s: KEEPALIVE_S,
            via_host_id: None,
            psk: None,
        })
    }

    /// Sets the peers of the member `from`, and their mesh addresses.
    pub(super) fn add_peers(&self, from: &Member, shared: &mut Shared) {
        let others =
            || self.members.iter().zip(&self.peers).filter(|((_, member), _)| !std::ptr::eq(*member, from));
        let peers = others().map(|((id, member), encoded)| {
            let location =
                if member.observed_ip == from.observed_ip { Location::SameNat } else { Location::Outside };
            // An address that both have would lead the host to itself.
            if member.candidate_ips(location).any(|ip| from.own_ips.contains(ip)) {
                return self.encode_peer(id, member, member.endpoints(location, &from.own_ips));
            }
            match location {
                Location::SameNat => encoded.from_same_nat.clone(),
                Location::Outside => encoded.from_outside.clone(),
            }
        });
        shared.peers = Some(List::new(peers));
        shared.mesh_addresses = Some(List::new(others().map(|(_, encoded)| encoded.address.clone())));
    }
}
