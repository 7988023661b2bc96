//! Compiles the networks and rules of a desired state into one nftables table (R34, R48). All managed bridges start
//! with `mst`, so traffic of a network that the table does not know yet is rejected by interface name.
//!
//! The table runs just before the engine's own rules, and a packet must pass both: the engine can still drop what is
//! accepted here (R49), but cannot accept what is rejected here.

mod explicit;
mod mesh;
mod ports;
mod refusal;
mod ruleset;
mod services;

pub use host_proto::cidr::{InvalidCidr, Subnet};
use host_proto::desired::{DesiredState, Egress, Network};
pub use ports::{PortState, PublishedPort};
use refusal::Refusal;
pub use ruleset::{BRIDGE_PREFIX, Ruleset, TABLE};
use ruleset::{Chains, Zone};
pub use services::service_addresses;

/// The chain that counts the new connections from and to the mesh that our rules allow.
pub const MESH_ALLOWED: &str = "mesh_allowed";
/// The chain that counts those of them that every other firewall allows too.
pub const MESH_FORWARDED: &str = "mesh_forwarded";
/// A compiled table, and the parts of the state that it omits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Compiled {
    /// The rules to install.
    pub ruleset: Ruleset,
    /// Parts that this version cannot apply. Their traffic is rejected by default.
    pub refused: Vec<Refused>,
}

/// A part of the state that is not in the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The identifier of the network or rule.
    pub id: String,
    /// Human-readable reason.
    pub reason: String,
}

/// Compiles the table for a state. `range` is the pool that all networks of all hosts are allocated from; a container
/// can reach only its own network within it.
///
/// - Traffic within a network is allowed. Traffic between networks is not, even within a project: a container that
///   needs both must attach to both.
/// - With `egress: allow`, a network can reach external addresses, but not `range` or this host's services. With `deny`
///   it can reach nothing.
/// - The host accepts only DNS queries on the network's gateway, and echo requests.
/// - Inbound traffic must belong to a connection opened from inside, or match a rule. Traffic from the host is not
///   filtered.
/// - The state's rules come before these defaults, in order; the first match wins.
/// - Established connections continue, except those opened by a network whose egress is now denied.
pub fn compile(state: &DesiredState, range: Subnet) -> Compiled {
    compile_with_ports(state, range, &[], 53)
}

/// [`compile`] with DNAT rules for published ports. Networks with `egress: allow` may connect to those ports too.
/// Queries to port 53 of a gateway are redirected to `dns_port`.
pub fn compile_with_ports(
    state: &DesiredState,
    range: Subnet,
    ports: &[PublishedPort],
    dns_port: u16,
) -> Compiled {
    let mut refused = Vec::new();
    let mut zones: Vec<Zone> = Vec::new();
    for network in &state.networks {
        match build_zone(network, &zones, dns_port) {
            Ok(zone) => zones.push(zone),
            Err(reason) => refused.push(Refused { id: network.id.to_string(), reason: reason.to_string() }),
        }
    }
    let mut chains = Chains {
        mesh: mesh::chains(state, &zones),
        services: services::chains(state, &zones),
        ..Chains::default()
    };
    for rule in &state.firewall {
        if let Err(reason) = explicit::add(rule, &zones, &mut chains) {
            refused.push(Refused { id: rule.id.to_string(), reason: reason.to_string() });
        }
    }
    Compiled { ruleset: Ruleset::new(&zones, &chains, range, ports), refused }
}

/// Returns the table for a host without a state, which blocks all traffic to and from managed networks.
pub fn deny_all(range: Subnet) -> Ruleset {
    Ruleset::new(&[], &Chains::default(), range, &[])
}

fn build_zone(network: &Network, known: &[Zone], dns_port: u16) -> Result<Zone, Refusal> {
    let subnet: Subnet = network.subnet.parse()?;
    if !ruleset::is_bridge(&network.bridge) {
        return Err(Refusal::InvalidBridge(network.bridge.clone()));
    }
    if !subnet.contains(network.gateway) {
        return Err(Refusal::GatewayOutsideSubnet { gateway: network.gateway, subnet });
    }
    if let Some(other) = known.iter().find(|other| other.bridge == network.bridge) {
        return Err(Refusal::BridgeTaken { bridge: network.bridge.clone(), owner: other.id.clone() });
    }
    Ok(Zone {
        id: network.id.clone(),
        bridge: network.bridge.clone(),
        subnet,
        gateway: network.gateway,
        allows_egress: network.egress == Egress::Allow,
        internal_dns: network.internal_dns,
        dns_port,
    })
}

#[cfg(test)]
mod tests;
