//! Published ports and their upstream replicas. An incoming release's port is opened immediately, so that a conflict is
//! detected before anything is replaced. A port that it drops stays open until the deployment finishes.

use std::collections::BTreeMap;

use host_proto::desired::{DesiredState, Route, RouteKind, Upstream};
use host_proto::id::RouteId;
use hosting_model::hosting::{Host, Phase, ProjectSnapshot, Release, Replica, Service};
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
        let new_owner = if self.is_desired { self } else { other };
        let serves = !new_owner.route.upstreams.is_empty();
        self.service.id != other.service.id
            && self.is_desired != other.is_desired
            && self.port.collides(other.port)
            && serves == other.is_desired
    }
}

pub(super) fn of_project(project: &ProjectSnapshot, host: &Host) -> Vec<Route> {
    let mut all: Vec<PortClaim<'_>> = Vec::new();
    for service in &project.services {
        let local: Vec<&Replica> = project
            .replicas_of(&service.id)
            .filter(|it| it.host_id == host.id && it.phase != Phase::Removing)
            .collect();
        // Until an adopted replica starts, the original container has its ports.
        let adopting = crate::adoption::pending(project).is_some();
        if local.iter().all(|it| adopting && it.phase == Phase::Preparing) {
            continue;
        }
        let current = service.current.as_ref().and_then(|id| project.releases.get(id));
        let mut ports: BTreeMap<RouteId, (&Release, &Port)> = BTreeMap::new();
        for release in [current, project.desired(service).release].into_iter().flatten() {
            let routed = |port| Some((route_of(service, port)?, (release, port)));
            ports.extend(release.spec.ports.iter().filter_map(routed));
        }
        for (id, (release, port)) in ports {
            let upstreams = upstreams(project, &local, release, port);
            let is_desired = project.desired(service).release.is_some_and(|it| it.id == release.id);
            let route = Route {
                id,
                kind: match port.protocol {
                    Protocol::Tcp => RouteKind::Tcp,
                    Protocol::Udp => RouteKind::Udp,
                },
                listen_ip: port.host_ip,
                listen_port: Some(port.host),
                hosts: Vec::new(),
                upstreams,
            };
            all.push(PortClaim { service, port, is_desired, route });
        }
    }
    let open = all.iter().filter(|claim| !all.iter().any(|other| claim.yields_to(other)));
    open.map(|it| it.route.clone()).collect()
}

/// Returns the upstreams for a release's port: the working replicas or, if there are none, the serving ones. A replica
/// of another release that lacks the port also qualifies if its container is identical, since only the ports changed.
fn upstreams(project: &ProjectSnapshot, local: &[&Replica], release: &Release, port: &Port) -> Vec<Upstream> {
    let to_upstream = |replica: &&Replica| {
        let replica_release = project.release_of(replica)?;
        let own_port = replica_release.spec.ports.iter().find(|own_port| own_port.collides(port));
        let own_port =
            own_port.or((replica_release.container_hash == release.container_hash).then_some(port))?;
        let ip = replica.addresses.first()?.ip;
        Some(Upstream { replica_id: replica.id.clone(), ip: ip.into(), port: own_port.container })
    };
    let ready: Vec<Upstream> = local.iter().filter(|it| takes_traffic(it)).filter_map(to_upstream).collect();
    if !ready.is_empty() {
        return ready;
    }
    local.iter().filter(|it| it.phase == Phase::Serving).filter_map(to_upstream).collect()
}
