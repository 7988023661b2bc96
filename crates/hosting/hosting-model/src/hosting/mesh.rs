//! Stored mesh state.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::{Host, NetworkPlacement, Subnet};

/// A host with its networks.
#[derive(Debug, Clone, PartialEq)]
pub struct MeshHost {
    pub host: Host,
    /// The address that it last connected to the server from.
    pub observed_ip: Option<IpAddr>,
    pub settings: MeshSettings,
    pub segments: Vec<Segment>,
}

/// Operator overrides of auto-detected mesh settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MeshSettings {
    /// The endpoint that other hosts try first.
    pub endpoint: Option<SocketAddr>,
    /// The largest tunnel MTU that reaches the host.
    pub mtu: Option<u16>,
}

/// The part of a network that is on one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// Segments with the same name form one network.
    pub name: String,
    /// Its subnet and owner.
    pub network: NetworkPlacement,
    /// The /24 that other hosts use for it, if its own subnet is not unique.
    pub alias: Option<Subnet>,
}
