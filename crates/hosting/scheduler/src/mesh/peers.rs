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

impl Member {
    /// Returns the addresses at which another host may reach this one, best first. `its_ips` are the other's own.
    fn endpoints(&self, is_same_nat: bool, its_ips: &[IpAddr]) -> Vec<SocketAddr> {
        let observed = self.observed_ip.filter(|_| !is_same_nat);
        let ips = observed.iter().chain(&self.own_ips).filter(|it| !its_ips.contains(it));
        let mut seen = BTreeSet::new();
        let all = self.endpoint.into_iter().chain(ips.map(|ip| SocketAddr::new(*ip, PORT)));
        all.filter(|it| seen.insert(*it)).take(MAX_ENDPOINTS).collect()
    }
}

impl Topology {
    pub(super) fn encode_peers(&self) -> Vec<EncodedPeer> {
        let encode = |(id, member): (&HostId, &Member)| {
            let peer = |is_same_nat| self.encode_peer(id, member, member.endpoints(is_same_nat, &[]));
            let from_outside = peer(false);
            EncodedPeer {
                from_same_nat: if member.observed_ip.is_some() { peer(true) } else { from_outside.clone() },
                from_outside,
                address: Item::entry(id.as_str(), &member.address),
            }
        };
        self.members.iter().map(encode).collect()
    }

    fn encode_peer(&self, id: &HostId, member: &Member, endpoints: Vec<SocketAddr>) -> Item {
        let blocks = self.subnets.blocks_of(id);
        let subnets = self.routes(self.by_host.get(id)).map(|(_, it)| it);
        let outside = subnets.filter(|it| !blocks.iter().any(|block| block.contains(it.base)));
        let subnets: BTreeSet<_> = outside.chain(blocks.iter().copied()).map(|it| it.to_string()).collect();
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
        let others = || self.members.iter().zip(&self.peers).filter(|((_, it), _)| !std::ptr::eq(*it, from));
        let peers = others().map(|((id, member), encoded)| {
            // Hosts that the server sees at one address are behind the same NAT or proxy.
            let is_same_nat = member.observed_ip == from.observed_ip;
            let observed = member.observed_ip.filter(|_| !is_same_nat);
            if observed.iter().chain(&member.own_ips).any(|it| from.own_ips.contains(it)) {
                self.encode_peer(id, member, member.endpoints(is_same_nat, &from.own_ips))
            } else if is_same_nat {
                encoded.from_same_nat.clone()
            } else {
                encoded.from_outside.clone()
            }
        });
        shared.peers = Some(List::new(peers));
        shared.mesh_addresses = Some(List::new(others().map(|(_, it)| it.address.clone())));
    }
}
