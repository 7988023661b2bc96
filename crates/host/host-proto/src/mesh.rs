//! The WireGuard mesh: its settings in the desired state, and the health that a host reports.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::id::{HostId, NetworkId};

/// The name of the interface. It has the prefix of our bridges, so a firewall without mesh rules keeps it closed.
pub const INTERFACE: &str = "mst-mesh";
/// The ID of the failed item with which a host reports that another firewall drops the mesh's traffic.
pub const FORWARDING: &str = "mesh_forwarding";
/// The feature of an agent whose ingress answers peers at its mesh address, on the HTTP port.
pub const MESH_INGRESS: &str = "mesh_ingress";
/// The UDP port that every host listens on. WireGuard's usual 51820 is left to the host's own VPN.
pub const PORT: u16 = 5050;
/// The smallest tunnel MTU.
pub const MIN_MTU: u16 = 1280;
/// The largest tunnel MTU: Ethernet's 1500 less [`OVERHEAD`].
pub const MAX_MTU: u16 = 1420;
/// Bytes that WireGuard over IPv6 adds to a packet.
pub const OVERHEAD: u16 = 80;

/// How a host's networks extend to its peers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Mesh {
    /// The tunnel MTU, which is the same on all hosts.
    pub mtu: u16,
    /// The mesh address of each peer.
    #[cfg_attr(test, schema(value_type = BTreeMap<HostId, String>))]
    pub addresses: BTreeMap<HostId, Ipv4Addr>,
    /// For each local network, its subnets on other hosts.
    pub remote_subnets: BTreeMap<NetworkId, Vec<String>>,
    /// For replicas in a subnet that is not unique: their address, and the one that other hosts use for them.
    #[cfg_attr(test, schema(value_type = BTreeMap<String, String>))]
    pub aliases: BTreeMap<Ipv4Addr, Ipv4Addr>,
}

/// A host's view of the mesh.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct MeshStatus {
    /// `kernel` or `userspace`; absent without an interface.
    pub backend: Option<String>,
    /// Setup errors, each with a suggested fix.
    pub problems: Vec<String>,
    /// One entry per peer.
    pub links: Vec<LinkStatus>,
}

impl MeshStatus {
    /// Whether the two differ only in counters and round-trip times.
    pub fn same_health(&self, other: &Self) -> bool {
        let links = self.links.iter().map(|it| (&it.host_id, it.state));
        (&self.backend, &self.problems) == (&other.backend, &other.problems)
            && links.eq(other.links.iter().map(|it| (&it.host_id, it.state)))
    }
}

/// The tunnel to one peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct LinkStatus {
    pub host_id: HostId,
    pub state: LinkState,
    /// Where packets are sent.
    #[cfg_attr(test, schema(value_type = Option<String>))]
    pub endpoint: Option<SocketAddr>,
    /// Round-trip time of the last probe, in microseconds.
    pub rtt_us: Option<u32>,
    /// Bytes received.
    pub rx_bytes: u64,
    /// Bytes sent.
    pub tx_bytes: u64,
}

/// The result of probing a peer through its tunnel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// Probes are answered.
    Up,
    /// Small probes are answered, but MTU-sized ones are not.
    Degraded,
    /// No probe is answered.
    Down,
    /// No result yet, or one that this version does not know.
    #[serde(other)]
    Connecting,
}
