//! Published ports and their upstream replicas. An incoming release's port is opened immediately, so that a conflict is
//! detected before anything is replaced. A port that it drops stays open until the deployment finishes.

use std::collections::BTreeMap;

use host_proto::desired::{DesiredState, Route, RouteKind, Upstream};
use host_proto::id::RouteId;
use hosting_model::hosting::{Ability, Host, Phase, ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{Port, Protocol};

use crate::hash::route_id;
use crate::host_view::Routes;
use crate::readiness::takes_traffic;

/// Returns the route ID of a service's port.
pub fn route_of(service: &Service, port: &Port) -> Option<RouteId> {
    let ip = port.host_ip.map(|ip| ip.to_string()).unwrap_or_default();
    route_id(service.id.as_str(), port.host, port.protocol.as_str(), &ip)
}

/// Returns the upstream replicas of each route in a state.
pub fn routes_of(state: &DesiredState) -> Routes {
    let upstream_ids =
        |route: &Route| route.upstreams.iter().map(|upstream| upstream.replica_id.clone()).collect();
    state.routes.iter().map(|route| (route.id.clone(), upstream_ids(route))).collect()
}

/// A port that a service has or will have.
struct PortClaim<'a> {
    service: &'a Service,
    port: &'a Port,
    is_desired: bool,
    route: Route,
}

impl PortClaim<'_> {
    /// A port that passes to another service, as in a rename, stays with the old one until the new one serves it.
    fn yields_to(&self, other: &Self) -> bool {
        if self.service.id == other.service.id || !self.port.collides(other.port) {
            return false;
        }
        let is_handover = self.is_desired != other.is_desired;
        if !is_handover {
            return false;
        }
        if self.is_desired { !self.is_served() } else { other.is_served() }
    }

    fn is_served(&self) -> bool {
        !self.route.upstreams.is_empty()
    }
}

pub(super) fn of_project(project: &ProjectSnapshot, host: &Host) -> Vec<Route> {
    if !project.project.may(Ability::PublishPorts) {
        return Vec::new();
    }
    let is_adopting = crate::adoption::pending(project).is_some();
    let mut claims = Vec::new();
    for service in &project.services {
        let local: Vec<&Replica> = project
            .replicas_of(&service.id)
            .filter(|replica| replica.host_id == host.id && replica.phase != Phase::Removing)
            .collect();
        if local.is_empty() {
            continue;
        }
        // Until an adopted replica starts, the original container has its ports.
        if is_adopting && local.iter().all(|replica| replica.phase == Phase::Preparing) {
            continue;
        }
        add_claims(project, service, &local, &mut claims);
    }
    // A project can have thousands of ports, and only one that a service gives up can be handed over.
    if claims.iter().all(|claim| claim.is_desired) {
        return claims.into_iter().map(|claim| claim.route).collect();
    }
    let open = claims.iter().filter(|claim| !claims.iter().any(|other| claim.yields_to(other)));
    open.map(|claim| claim.route.clone()).collect()
}

/// Claims the ports of a service's current and desired releases. The desired one defines a port that both have.
fn add_claims<'a>(
    project: &'a ProjectSnapshot,
    service: &'a Service,
    local: &[&Replica],
    claims: &mut Vec<PortClaim<'a>>,
) {
    let current = project.established_release(service);
    let desired = project.desired(service).release;
    let mut ports = BTreeMap::new();
    for release in [current, desired].into_iter().flatten() {
        for port in &release.spec.ports {
            if let Some(id) = route_of(service, port) {
                ports.insert(id, (release, port));
            }
        }
    }
    for (id, (release, port)) in ports {
        let route = Route {
            id,
            kind: match port.protocol {
                Protocol::Tcp => RouteKind::Tcp,
                Protocol::Udp => RouteKind::Udp,
            },
            listen_ip: port.host_ip,
            listen_port: Some(port.host),
            hosts: Vec::new(),
            upstreams: upstreams(project, local, release, port),
        };
        let is_desired = desired.is_some_and(|desired| desired.id == release.id);
        claims.push(PortClaim { service, port, is_desired, route });
    }
}

/// Returns the upstreams for a release's port: the working replicas or, if there are none, the serving ones.
fn upstreams(project: &ProjectSnapshot, local: &[&Replica], release: &Release, port: &Port) -> Vec<Upstream> {
    let to_upstream = |replica: &&Replica| upstream(project, replica, release, port);
    let ready: Vec<Upstream> =
        local.iter().filter(|replica| takes_traffic(replica)).filter_map(to_upstream).collect();
    if !ready.is_empty() {
        return ready;
    }
    local.iter().filter(|replica| replica.phase == Phase::Serving).filter_map(to_upstream).collect()
}

fn upstream(
    project: &ProjectSnapshot,
    replica: &Replica,
    release: &Release,
    port: &Port,
) -> Option<Upstream> {
    let own_release = project.release_of(replica)?;
    let container_port = match own_release.spec.ports.iter().find(|own| own.collides(port)) {
        Some(own) => own.container,
        // Only the ports have changed, so the same container serves the new one.
        None if own_release.container_hash == release.container_hash => port.container,
        None => return None,
    };
    let ip = replica.addresses.first()?.ip;
    Some(Upstream { replica_id: replica.id.clone(), ip: ip.into(), port: container_port })
}
