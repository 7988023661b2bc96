//! Keeps an open WireGuard device's peers and routes as configured, and tracks each peer's health.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use host_proto::mesh::{LinkState, LinkStatus, MeshStatus};
use reconcile::mesh_link::Link;

use super::device::{Device, Key, decode_key};
use super::interface::Interface;
use super::probe::Prober;
use super::{Config, Identity, Peer};

/// How often the address and routes are restored, in case another program removed them.
const RESYNC_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Tunnel {
    address: Ipv4Addr,
    port: u16,
    interface: Interface,
    device: Device,
    prober: Prober,
    peers: BTreeMap<Key, PeerState>,
    /// What the interface was last configured with, and when.
    synced: Option<(Config, Instant)>,
    problems: Vec<String>,
}

struct PeerState {
    /// The peer configuration that the device has.
    applied: Option<Peer>,
    created: Instant,
    link: Link,
    rtt_us: Option<u32>,
}

impl Tunnel {
    pub(super) async fn open(identity: &Identity) -> io::Result<Self> {
        let key = decode_key(identity.private_key.expose())
            .ok_or_else(|| io::Error::other("the private key is damaged; join this host again"))?;
        let interface = Interface::connect()?;
        let device = Device::open(&interface, key, identity.port).await?;
        Ok(Self {
            address: identity.address,
            port: identity.port,
            interface,
            device,
            prober: Prober::open()?,
            peers: BTreeMap::new(),
            synced: None,
            problems: Vec::new(),
        })
    }

    /// Applies configuration changes, sends due probes and returns the status. Only `peers` get a tunnel.
    pub(super) async fn tick(&mut self, config: &Config, peers: &[Peer]) -> io::Result<MeshStatus> {
        let counters = self.device.counters().await?;
        if self.synced.as_ref().is_some_and(|(synced, _)| synced.mtu != config.mtu) {
            self.peers.values_mut().for_each(|it| it.link.forget_size());
        }
        if self.synced.as_ref().is_none_or(|(synced, at)| synced != config || at.elapsed() > RESYNC_INTERVAL)
        {
            self.problems = self.interface.configure(self.address, self.port, config).await?;
            self.synced = Some((config.clone(), Instant::now()));
        }
        let desired_keys: BTreeSet<_> = peers.iter().map(|it| it.key).collect();
        for key in counters.keys().filter(|key| !desired_keys.contains(*key)) {
            self.device.remove_peer(*key).await?;
        }
        self.peers.retain(|key, _| counters.contains_key(key) && desired_keys.contains(key));
        let mut links = Vec::new();
        for peer in peers {
            let new =
                || PeerState { applied: None, created: Instant::now(), link: Link::default(), rtt_us: None };
            let peer_state = self.peers.entry(peer.key).or_insert_with(new);
            let (now, peer_counters) =
                (peer_state.created.elapsed(), counters.get(&peer.key).copied().unwrap_or_default());
            let endpoint = peer_state.link.next_endpoint(now, peer_counters.rx_bytes, &peer.endpoints);
            if endpoint.is_some() || peer_state.applied.as_ref() != Some(peer) {
                self.device.set_peer(peer, endpoint).await?;
                peer_state.applied = Some(peer.clone());
            }
            if let Some(probe) = peer_state.link.next_probe(now, peer_counters.tx_bytes) {
                self.prober.send(peer.address, probe, config.mtu);
            }
            let state = peer_state.link.state(now);
            links.push(LinkStatus {
                host_id: peer.host_id.clone(),
                state,
                endpoint: endpoint.or(peer_counters.endpoint),
                rtt_us: peer_state.rtt_us.filter(|_| state != LinkState::Down),
                rx_bytes: peer_counters.rx_bytes,
                tx_bytes: peer_counters.tx_bytes,
            });
        }
        Ok(MeshStatus {
            backend: Some(self.device.backend().to_owned()),
            problems: self.problems.clone(),
            links,
        })
    }

    /// Records replies to probes until it is cancelled or the socket fails.
    pub(super) async fn receive_replies(&mut self) -> io::Result<()> {
        loop {
            let reply = self.prober.receive().await?;
            let is_sender =
                |it: &&mut PeerState| it.applied.as_ref().is_some_and(|it| it.address == reply.from);
            if let Some(peer_state) = self.peers.values_mut().find(is_sender) {
                peer_state.link.on_reply(peer_state.created.elapsed(), reply.full_size);
                peer_state.rtt_us = Some(reply.rtt_us);
            }
        }
    }
}
