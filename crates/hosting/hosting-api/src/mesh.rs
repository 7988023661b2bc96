//! /api/v1/mesh: the health of the WireGuard tunnels between hosts.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// The mesh.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Mesh {
    /// The CIDR range from which hosts' mesh addresses are allocated.
    pub range: String,
    /// The MTU of all tunnels.
    pub mtu: u16,
    /// Every host, by name.
    pub hosts: Vec<MeshHost>,
}

/// A host in the mesh.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MeshHost {
    /// The host's id.
    pub id: String,
    /// The host's name.
    pub name: String,
    /// Its mesh address.
    pub address: String,
    /// Its WireGuard public key in base64.
    pub public_key: String,
    /// `healthy`, `connecting`, `degraded`, `failed`, `offline`, `standalone` (no peers) or `unsupported` (old agent).
    #[schema(value_type = states::MeshHostState)]
    pub state: String,
    /// `kernel` or `userspace`.
    #[schema(required)]
    pub backend: Option<String>,
    /// Problems of the host itself, each with its fix.
    pub problems: Vec<String>,
    /// An operator's overrides.
    pub settings: MeshSettings,
    /// Its networks.
    pub networks: Vec<MeshNetwork>,
    /// Its tunnels, as it reports them.
    pub links: Vec<MeshLink>,
    /// The number of its tunnels, also if `links` is left empty.
    #[serde(default)]
    #[schema(required)]
    pub links_total: usize,
    /// How many of them are up.
    #[serde(default)]
    #[schema(required)]
    pub links_up: usize,
}

/// Overrides for one host; `null` means detected.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MeshSettings {
    /// The IP address, with an optional port, that other hosts try first.
    pub endpoint: Option<String>,
    /// The largest tunnel MTU that reaches the host, from 1280 to 1420.
    pub mtu: Option<u16>,
}

/// A network on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MeshNetwork {
    /// Its name across hosts.
    pub name: String,
    /// Its subnet on this host.
    pub subnet: String,
    /// The subnet by which other hosts reach it.
    #[schema(required)]
    pub mesh_subnet: Option<String>,
}

/// A tunnel to a peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MeshLink {
    /// The peer's id.
    pub peer_id: String,
    /// The peer's name.
    pub peer: String,
    /// `up`, `connecting`, `degraded` (large packets are lost) or `down`.
    #[schema(value_type = states::MeshLinkState)]
    pub state: String,
    /// Where packets are sent.
    #[schema(required)]
    pub endpoint: Option<String>,
    /// Round-trip time in milliseconds.
    #[schema(required)]
    pub rtt_ms: Option<f64>,
    /// Bytes received.
    pub rx_bytes: u64,
    /// Bytes sent.
    pub tx_bytes: u64,
    /// The cause and the fix, if it is degraded or down.
    #[schema(required)]
    pub problem: Option<String>,
}
