//! What hosts report about their tunnels. Every host has one to every other, so they are kept in a compact form.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use host_proto::id::HostId;
use host_proto::mesh::{LinkState, LinkStatus};
use server_base::lock;

use super::LiveHosts;

/// A peer and its endpoint, which most hosts report alike.
type FarEnd = (HostId, Option<SocketAddr>);

/// A [`LinkStatus`] that shares its far end with other hosts.
#[derive(Debug, Clone)]
pub(crate) struct Tunnel {
    far_end: Arc<FarEnd>,
    state: LinkState,
    rtt_us: Option<u32>,
    rx_bytes: u64,
    tx_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct FarEnds(BTreeSet<Arc<FarEnd>>);

impl FarEnds {
    fn share(&mut self, end: FarEnd) -> Arc<FarEnd> {
        if let Some(known) = self.0.get(&end) {
            return known.clone();
        }
        let end = Arc::new(end);
        self.0.insert(end.clone());
        end
    }
}

impl LiveHosts {
    /// Replaces a host's tunnels. Returns whether its peers or their states have changed.
    pub(crate) fn record_tunnels(&self, id: &HostId, links: Vec<LinkStatus>) -> bool {
        let mut ends = lock(&self.far_ends);
        let (known, mut tunnels) = (ends.0.len(), Vec::with_capacity(links.len()));
        for LinkStatus { host_id, state, endpoint, rtt_us, rx_bytes, tx_bytes } in links {
            tunnels.push(Tunnel {
                far_end: ends.share((host_id, endpoint)),
                state,
                rtt_us,
                rx_bytes,
                tx_bytes,
            });
        }
        let changed = self.with_entry(id, |entry| {
            let before = std::mem::replace(&mut entry.state.tunnels, tunnels);
            let now = entry.state.tunnels.iter().map(|it| (&it.far_end.0, it.state));
            now.ne(before.iter().map(|it| (&it.far_end.0, it.state)))
        });
        if ends.0.len() > known {
            ends.0.retain(|it| Arc::strong_count(it) > 1);
        }
        changed
    }

    /// The tunnels of a host's last metrics.
    pub fn tunnels(&self, id: &HostId) -> Vec<LinkStatus> {
        let link = |it: &Tunnel| LinkStatus {
            host_id: it.far_end.0.clone(),
            state: it.state,
            endpoint: it.far_end.1,
            rtt_us: it.rtt_us,
            rx_bytes: it.rx_bytes,
            tx_bytes: it.tx_bytes,
        };
        lock(&self.hosts).get(id).into_iter().flat_map(|it| &it.state.tunnels).map(link).collect()
    }

    /// Whether a host reports that it has no interface, or that its tunnels to all connected peers are down.
    pub fn is_mesh_failed(&self, id: &HostId) -> bool {
        let hosts = lock(&self.hosts);
        let Some(status) = hosts.get(id).and_then(|it| it.state.metrics.as_ref()?.mesh.as_ref()) else {
            return false;
        };
        let is_connected = |peer: &HostId| {
            hosts.get(peer).and_then(|it| it.link.as_ref()).is_some_and(|link| !self.has_missed_ping(link))
        };
        let tunnels = hosts.get(id).into_iter().flat_map(|it| &it.state.tunnels);
        let mut links = tunnels.filter(|it| is_connected(&it.far_end.0)).peekable();
        (status.backend.is_none() && !status.problems.is_empty())
            || (links.peek().is_some() && links.all(|it| it.state == LinkState::Down))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tunnels_are_returned_as_reported_and_share_only_the_far_ends_in_use() {
        let live = LiveHosts::default();
        let [one, other, peer] = [1, 2, 3].map(|it| HostId::generate(1, [it; 10]));
        let links = |port: u16, state| {
            let endpoint = Some(SocketAddr::from(([192, 0, 2, 1], port)));
            vec![LinkStatus {
                host_id: peer.clone(),
                state,
                endpoint,
                rtt_us: Some(1),
                rx_bytes: 2,
                tx_bytes: 3,
            }]
        };
        assert!(live.record_tunnels(&one, links(1, LinkState::Up)));
        assert!(live.record_tunnels(&other, links(1, LinkState::Down)));
        assert_eq!(lock(&live.far_ends).0.len(), 1);
        assert!((2..=9).all(|port| !live.record_tunnels(&one, links(port, LinkState::Up))));
        assert_eq!(lock(&live.far_ends).0.len(), 2);
        assert_eq!(live.tunnels(&one), links(9, LinkState::Up));
        assert_eq!(live.tunnels(&other), links(1, LinkState::Down));
        assert!(live.record_tunnels(&one, links(9, LinkState::Down)));
    }
}
