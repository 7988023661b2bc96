//! Why a network or rule is left out of the table.

use std::net::Ipv4Addr;

use host_proto::id::NetworkId;

use super::{BRIDGE_PREFIX, InvalidCidr, Subnet};

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error(transparent)]
    InvalidCidr(#[from] InvalidCidr),
    #[error("invalid bridge name `{0}`; expected `{prefix}` and 1 to 12 letters and digits", prefix = BRIDGE_PREFIX)]
    InvalidBridge(String),
    #[error("the gateway {gateway} is not in {subnet}")]
    GatewayOutsideSubnet { gateway: Ipv4Addr, subnet: Subnet },
    #[error("the bridge {bridge} is already used by {owner}")]
    BridgeTaken { bridge: String, owner: NetworkId },
    #[error("explicit mesh rules are not supported")]
    MeshRule,
    #[error("this version does not support the rule's chain")]
    UnknownChain,
    #[error("the rule mixes IPv4 and IPv6")]
    MixedFamilies,
    #[error("network {0} not found on this host")]
    UnknownNetwork(NetworkId),
    #[error("invalid port range {first}-{last}")]
    InvalidPortRange { first: u16, last: u16 },
}
