//! The firewall rules that close a project to its host's LAN, to link-local addresses and to the ports that other projects
//! publish on the host. They are explicit rules, which every agent enforces. Traffic within a bridge, DNS and the ingress
//! never reach them, and every address in the mesh is in the pool, which they leave out.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use host_proto::desired::{
    Action, AddressMatch, Chain, DesiredState, Egress, FirewallRule, PortRange, Protocol, RouteKind,
};
use host_proto::id::NetworkId;
use hosting_model::hosting::{Host, ProjectSnapshot, Replica, Subnet};
use hosting_model::service::TelemetryRole;

use super::routes;

const fn block(octets: [u8; 4], prefix: u8) -> Subnet {
    Subnet::containing(Ipv4Addr::new(octets[0], octets[1], octets[2], octets[3]), prefix)
}

/// Link-local addresses, and the others at which clouds serve a machine's metadata.
const METADATA: [Subnet; 3] =
    [block([169, 254, 0, 0], 16), block([168, 63, 129, 16], 32), block([192, 0, 0, 0], 24)];
/// The ranges of RFC 1918, and that of RFC 6598, which VPNs use. Hosts forward no IPv6 for containers.
const PRIVATE: [Subnet; 4] = [
    block([10, 0, 0, 0], 8),
    block([172, 16, 0, 0], 12),
    block([192, 168, 0, 0], 16),
    block([100, 64, 0, 0], 10),
];

/// Such a project is never closed: it can reach the LAN through its host.
pub fn has_host_access(project: &ProjectSnapshot) -> bool {
    let mut releases = project.containers().filter_map(|replica| project.release_of(replica));
    releases.any(|release| release.spec.host_access)
}

/// Adds the rules for those of a host's `projects` that are closed. `pool` is the range of all projects' networks.
pub fn close<'a>(
    state: &mut DesiredState,
    host: &Host,
    projects: impl Iterator<Item = &'a ProjectSnapshot>,
    is_closed: impl Fn(&str) -> bool,
    pool: Subnet,
) {
    let (closed, open): (Vec<_>, Vec<_>) =
        projects.partition(|project| is_closed(&project.project.name) && !has_host_access(project));
    if closed.is_empty() {
        return;
    }
    let shared: BTreeSet<_> =
        open.iter().flat_map(|project| attachments(project, host)).map(|attached| attached.network).collect();
    let private: Vec<_> = PRIVATE.into_iter().flat_map(|range| without(range, pool)).collect();
    // The first match wins, also among projects that share a network.
    let mut rejects = Vec::new();
    for project in closed {
        let mut attached = attachments(project, host);
        attached.retain(|attached| has_egress(state, attached.network));
        if host.facts.published_format {
            // Its rules cannot reject, so only all outbound traffic can be blocked.
            let is_own = |id: &NetworkId| attached.iter().any(|attached| attached.network == id);
            for network in state.networks.iter_mut().filter(|network| is_own(&network.id)) {
                network.egress = Egress::Deny;
            }
            continue;
        }
        // Muster's Collector exports to where an operator has pointed it.
        for collector in attached.iter().filter(|attached| is_collector(project, attached.replica)) {
            let source = collector.source();
            state
                .firewall
                .extend(private.iter().filter_map(|range| outbound(&source, *range, Action::Accept)));
        }
        let foreign_ports = foreign_ports(state, project, host);
        for source in sources(&attached, &shared) {
            let ranges = METADATA.iter().chain(&private);
            rejects.extend(ranges.filter_map(|range| outbound(&source, *range, Action::Reject)));
            rejects.extend(foreign_ports.iter().filter_map(|ports| to_host(&source, project, ports)));
        }
    }
    let mut ids = BTreeSet::new();
    state.firewall.extend(rejects.into_iter().filter(|rule| ids.insert(rule.id.clone())));
}

/// A container on a network.
struct Attachment<'a> {
    replica: &'a Replica,
    network: &'a NetworkId,
    ip: Ipv4Addr,
}

/// What a rule matches, and a name for that in its ID.
#[derive(PartialEq)]
struct Source {
    name: String,
    address: AddressMatch,
}

impl Attachment<'_> {
    fn source(&self) -> Source {
        let name = format!("{}-{:x}", super::bridge(self.network), self.ip.to_bits());
        Source { name, address: AddressMatch::Cidr(format!("{}/32", self.ip)) }
    }
}

fn attachments<'a>(project: &'a ProjectSnapshot, host: &Host) -> Vec<Attachment<'a>> {
    let mut all = Vec::new();
    for replica in project.containers().filter(|replica| replica.host_id == host.id) {
        for address in &replica.addresses {
            let placement = project.networks.iter().find(|placement| placement.id == address.network_id);
            all.extend(placement.map(|placement| Attachment {
                replica,
                network: placement.engine_id(),
                ip: address.ip,
            }));
        }
    }
    all
}

fn has_egress(state: &DesiredState, id: &NetworkId) -> bool {
    state.networks.iter().any(|network| network.id == *id && network.egress == Egress::Allow)
}

fn is_collector(project: &ProjectSnapshot, replica: &Replica) -> bool {
    let role = project.release_of(replica).and_then(|release| release.spec.container.telemetry);
    matches!(role, Some(TelemetryRole::Collector { .. }))
}

/// A whole network, because a container can forge its address. Only on one that an open project shares, each container.
fn sources(attached: &[Attachment<'_>], shared: &BTreeSet<&NetworkId>) -> Vec<Source> {
    let mut sources = Vec::new();
    for attachment in attached {
        let network = attachment.network;
        let source = match shared.contains(network) {
            true => attachment.source(),
            false => Source { name: super::bridge(network), address: AddressMatch::Network(network.clone()) },
        };
        if !sources.contains(&source) {
            sources.push(source);
        }
    }
    sources
}

/// The blocks that cover `range` except for `hole`.
fn without(range: Subnet, hole: Subnet) -> Vec<Subnet> {
    if !range.overlaps(hole) {
        return vec![range];
    }
    if range.prefix() >= hole.prefix() {
        return Vec::new();
    }
    let prefix = range.prefix() + 1;
    let halves = [range.first(), range.first() | (1 << (32 - prefix))];
    halves.into_iter().flat_map(|base| without(Subnet::containing(base.into(), prefix), hole)).collect()
}

fn outbound(source: &Source, range: Subnet, action: Action) -> Option<FirewallRule> {
    let verb = if action == Action::Accept { "open" } else { "lan" };
    Some(FirewallRule {
        id: format!("fwr_{verb}-{}-{:x}", source.name, range.first()).parse().ok()?,
        chain: Chain::NetOut,
        action,
        proto: None,
        src: source.address.clone(),
        dst: AddressMatch::Cidr(range.to_string()),
        ports: Vec::new(),
        comment: String::new(),
    })
}

struct Ports {
    protocol: Protocol,
    ranges: Vec<PortRange>,
}

/// The host's other ports are closed to every container.
fn foreign_ports(state: &DesiredState, project: &ProjectSnapshot, host: &Host) -> Vec<Ports> {
    let own: BTreeSet<_> = routes::of_project(project, host).into_iter().map(|route| route.id).collect();
    let mut all = Vec::new();
    for (kind, protocol) in [(RouteKind::Tcp, Protocol::Tcp), (RouteKind::Udp, Protocol::Udp)] {
        let foreign = state.routes.iter().filter(|route| route.kind == kind && !own.contains(&route.id));
        let mut ranges = Vec::<PortRange>::new();
        for port in foreign.filter_map(|route| route.listen_port).collect::<BTreeSet<_>>() {
            match ranges.last_mut() {
                Some(range) if range.last + 1 == port => range.last = port,
                _ => ranges.push(PortRange { first: port, last: port }),
            }
        }
        // A rule without ports would match all of them.
        if !ranges.is_empty() {
            all.push(Ports { protocol, ranges });
        }
    }
    all
}

fn to_host(source: &Source, project: &ProjectSnapshot, ports: &Ports) -> Option<FirewallRule> {
    let protocol = if ports.protocol == Protocol::Tcp { "tcp" } else { "udp" };
    let owner = super::id_suffix(project.project.id.as_str());
    Some(FirewallRule {
        id: format!("fwr_host-{}-{owner}-{protocol}", source.name).parse().ok()?,
        chain: Chain::HostIn,
        action: Action::Reject,
        proto: Some(ports.protocol),
        src: source.address.clone(),
        dst: AddressMatch::Any,
        ports: ports.ranges.clone(),
        comment: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_is_cut_out_of_a_private_range() {
        let rest = |hole: &str| -> Vec<_> {
            without(PRIVATE[0], hole.parse().unwrap()).iter().map(Subnet::to_string).collect()
        };
        assert_eq!(rest("10.208.0.0/12"), ["10.0.0.0/9", "10.128.0.0/10", "10.192.0.0/12", "10.224.0.0/11"]);
        assert_eq!(rest("172.20.0.0/14"), ["10.0.0.0/8"]);
        assert!(rest("10.0.0.0/8").is_empty());
    }
}
