//! netd's configuration: the part of a desired state that DNS, ports, the mesh and the ingress need, including their
//! keys. Each one replaces the previous one entirely (R60).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use host_proto::desired::{DesiredRun, DesiredState, Dns, Protocol, Route, RouteKind};
use host_proto::id::{NetworkId, ProjectId};
use reconcile::firewall::{Subnet, service_addresses};
use serde::{Deserialize, Serialize};

/// The port on which netd serves DNS. The firewall redirects each gateway's port 53 to it, which leaves that port to a DNS
/// server of the host.
pub const DNS_PORT: u16 = 20053;

/// Default DNS port, for agents that predate the redirect and send none.
const fn standard_dns_port() -> u16 {
    53
}

/// What netd serves.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// The address pool of all networks. Reverse lookups within it are never forwarded.
    pub range: Subnet,
    /// The networks of this host; those with `names` are served on their gateways.
    pub networks: Vec<Network>,
    /// The networks of the replica that has each address. A replica on two networks sees the names of both.
    pub members: BTreeMap<Ipv4Addr, Vec<NetworkId>>,
    /// Containers with DNS servers of their own. They get REFUSED for external names, so the engine asks those next.
    #[serde(default)]
    pub own_resolvers: BTreeSet<Ipv4Addr>,
    /// The project of the replica that has each address.
    #[serde(default)]
    pub owners: BTreeMap<Ipv4Addr, ProjectId>,
    /// The tunnels to other hosts.
    #[serde(default)]
    pub mesh: Option<crate::mesh::Config>,
    pub dns: Dns,
    /// The DNS port on each gateway.
    #[serde(default = "standard_dns_port")]
    pub dns_port: u16,
    /// The ports: routes of kind `tcp` and `udp`.
    pub routes: Vec<Route>,
    /// Domains and their certificates, on an ingress host.
    #[serde(default)]
    pub ingress: Option<ingress::Config>,
}

/// A network whose containers may query DNS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    pub id: NetworkId,
    pub project_id: ProjectId,
    /// Project name as used in DNS.
    pub project: String,
    /// The source addresses that may query.
    pub subnet: Subnet,
    /// The address that the server listens on.
    pub gateway: Ipv4Addr,
    /// Whether DNS is served on this network.
    pub names: bool,
}

/// A replica has only the name of its project. Its ID is in the project's networks or, if it only joins those of
/// others, in the records of its replicas.
fn owners(state: &DesiredState) -> BTreeMap<Ipv4Addr, ProjectId> {
    let addresses =
        state.replicas.iter().flat_map(|spec| spec.networks.iter().map(|it| (it.ip, &spec.project)));
    let names: BTreeMap<_, _> = addresses.collect();
    let mut ids: BTreeMap<_, _> = state.networks.iter().map(|it| (&it.project, &it.project_id)).collect();
    for record in &state.dns.records {
        for value in &record.values {
            if let std::net::IpAddr::V4(ip) = value.ip
                && let Some(name) = names.get(&ip)
            {
                ids.entry(name).or_insert(&record.project_id);
            }
        }
    }
    names.into_iter().filter_map(|(ip, name)| Some((ip, (*ids.get(name)?).clone()))).collect()
}

impl Config {
    /// A configuration that serves nothing.
    pub fn empty(range: Subnet) -> Self {
        Self {
            range,
            networks: Vec::new(),
            members: BTreeMap::new(),
            own_resolvers: BTreeSet::new(),
            owners: BTreeMap::new(),
            mesh: None,
            dns: Dns::default(),
            dns_port: DNS_PORT,
            routes: Vec::new(),
            ingress: None,
        }
    }

    /// Extracts netd's part of a state. A network with an invalid subnet is skipped; the firewall reports and isolates
    /// it. Routes without a port are skipped too.
    pub fn from_state(state: &DesiredState, range: Subnet) -> Self {
        let networks = state.networks.iter().filter_map(|network| {
            Some(Network {
                id: network.id.clone(),
                project_id: network.project_id.clone(),
                project: network.project.clone(),
                subnet: network.subnet.parse().ok()?,
                gateway: network.gateway,
                names: network.internal_dns,
            })
        });
        let mut members: BTreeMap<Ipv4Addr, Vec<NetworkId>> = BTreeMap::new();
        for replica in state.replicas.iter().filter(|replica| replica.desired != DesiredRun::Absent) {
            let all: Vec<_> =
                replica.networks.iter().map(|attachment| attachment.network_id.clone()).collect();
            for attachment in &replica.networks {
                members.insert(attachment.ip, all.clone());
            }
        }
        let with_dns = state.replicas.iter().filter(|it| it.engine.host_config.contains_key("Dns"));
        let served = |route: &&Route| {
            protocol(route.kind).is_some() && route.listen_port.is_some_and(|port| port != 0)
        };
        Self {
            range,
            networks: networks.collect(),
            members,
            own_resolvers: with_dns.flat_map(|it| &it.networks).map(|it| it.ip).collect(),
            owners: owners(state),
            mesh: crate::mesh::Config::from_state(state),
            dns: Dns { service_addresses: service_addresses(state).cloned().collect(), ..state.dns.clone() },
            dns_port: DNS_PORT,
            routes: state.routes.iter().filter(served).cloned().collect(),
            ingress: ingress::Config::from_state(state),
        }
    }

    /// Returns the transitional configuration while replicas from `before` are stopping: no traffic is routed to them,
    /// but they can still resolve names. An old network that overlaps a new one is dropped.
    pub fn with_departing(mut self, before: &Self) -> Self {
        let overlap = |a: &Network, b: &Network| a.subnet.contains(b.gateway) || b.subnet.contains(a.gateway);
        let is_retained =
            |it: &&Network| !self.networks.iter().any(|own| own.id == it.id || overlap(own, it));
        let departing: Vec<_> = before.networks.iter().filter(is_retained).cloned().collect();
        self.networks.extend(departing);
        self.own_resolvers.extend(before.own_resolvers.iter().filter(|it| !self.members.contains_key(it)));
        self.owners = before.owners.clone().into_iter().chain(self.owners).collect();
        for (ip, networks) in &before.members {
            self.members.entry(*ip).or_insert_with(|| networks.clone());
        }
        self
    }

    /// Whether an address belongs to a desired replica or a route's upstream.
    pub(crate) fn has_address(&self, ip: IpAddr) -> bool {
        let member = match ip {
            IpAddr::V4(ip) => self.members.contains_key(&ip),
            IpAddr::V6(_) => false,
        };
        member || self.routes.iter().flat_map(|route| &route.upstreams).any(|upstream| upstream.ip == ip)
    }
}

/// Returns a route's transport protocol, or `None` if it is not a TCP or UDP route.
pub(crate) fn protocol(kind: RouteKind) -> Option<Protocol> {
    match kind {
        RouteKind::Tcp => Some(Protocol::Tcp),
        RouteKind::Udp => Some(Protocol::Udp),
        RouteKind::Http | RouteKind::Unknown => None,
    }
}

#[cfg(test)]
mod tests;
