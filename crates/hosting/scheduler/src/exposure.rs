//! Which published ports only their own host may reach: a database's, unless its file names an address, and one that would
//! lead past a domain's login or allow list. Releases keep what their files say, so a port follows the rules as they change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use host_proto::desired::{Domain, Route};
use host_proto::id::RouteId;
use hosting_model::database::{Database, is_client, is_database};
use hosting_model::hosting::Service;
use hosting_model::hosting::ingress::Rules;
use hosting_model::service::{Port, Protocol, ServiceSpec};

use crate::access::is_guarded;
use crate::desired::route_of;
use crate::traffic::probes::ProjectDomains;

pub const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The ports of databases, caches and their poolers, which identify one in an image of any name.
const DATABASE_PORTS: [u16; 13] =
    [1433, 1521, 2379, 3306, 5432, 5984, 6379, 6432, 7687, 9042, 11211, 26257, 27017];

/// Why a port is bound to loopback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    Database,
    /// Only the ingress enforces a domain's rules.
    Guarded {
        domain: String,
    },
}

/// Continues "port P".
impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Database => f.write_str("is a database's"),
            Self::Guarded { domain } => write!(f, "would bypass the access rules of {domain}"),
        }
    }
}

#[derive(Debug, Clone)]
pub struct ClosedPort<'a> {
    pub service: &'a Service,
    pub port: &'a Port,
    pub cause: Cause,
}

pub type ClosedPorts<'a> = BTreeMap<RouteId, ClosedPort<'a>>;

/// Why a port of a service with these domains is closed to other machines, if it is.
pub fn cause(
    project: &str,
    spec: &ServiceSpec,
    port: &Port,
    domains: &[&Domain],
    rules: &[Rules],
) -> Option<Cause> {
    if port.host_ip.is_some_and(|ip| ip.is_loopback()) {
        return None;
    }
    let mut behind =
        domains.iter().filter(|domain| port.protocol == Protocol::Tcp && domain.port == port.container);
    if let Some(domain) = behind.find(|domain| is_guarded(project, domain, rules)) {
        return Some(Cause::Guarded { domain: domain.to_string() });
    }
    let names_address = port.host_ip.is_some() || port.names_all_addresses;
    (!names_address && is_database_port(spec, port)).then_some(Cause::Database)
}

fn is_database_port(spec: &ServiceSpec, port: &Port) -> bool {
    if DATABASE_PORTS.contains(&port.container) {
        return true;
    }
    // The other ports of an app with a database inside are the app's.
    let is_app = Database::of(&spec.container).is_some_and(|database| !database.is_stock_image);
    is_database(&spec.container) && !is_app && !is_client(spec)
}

/// The closed ports of a project. During a deployment, the domains of either release close a port.
pub fn closed_ports<'a>(domains: &ProjectDomains<'a>) -> ClosedPorts<'a> {
    let project = domains.project;
    let mut closed = ClosedPorts::new();
    for service in &project.services {
        let releases = [project.established_release(service), project.desired(service).release];
        let specs = || releases.iter().flatten().map(|release| &release.spec);
        if specs().all(|spec| spec.ports.is_empty()) {
            continue;
        }
        let own: Vec<&Domain> =
            releases.iter().flatten().flat_map(|release| domains.of_release(release)).collect();
        for spec in specs() {
            for port in &spec.ports {
                if let Some(cause) = cause(&project.project.name, spec, port, &own, domains.rules)
                    && let Some(route) = route_of(service, port)
                {
                    closed.insert(route, ClosedPort { service, port, cause });
                }
            }
        }
    }
    closed
}

/// Binds the closed ports among a host's routes to loopback. A host that cannot bind an address does not get them.
pub fn confine(routes: &mut Vec<Route>, closed: &ClosedPorts<'_>, can_bind_address: bool) {
    if closed.is_empty() {
        return;
    }
    let on_loopback = routes.iter().filter(|route| route.listen_ip == Some(LOOPBACK));
    let mut taken: BTreeSet<_> = on_loopback.map(socket).collect();
    routes.retain_mut(|route| {
        if !closed.contains_key(&route.id) {
            return true;
        }
        route.listen_ip = Some(LOOPBACK);
        // One port may be published on several addresses.
        can_bind_address && taken.insert(socket(route))
    });
}

fn socket(route: &Route) -> (bool, Option<u16>) {
    (route.kind == host_proto::desired::RouteKind::Tcp, route.listen_port)
}
