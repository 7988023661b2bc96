//! What hosts must confirm before a deployment goes on: open and routed ports, isolated networks and stopped containers.
//! Only online hosts are awaited, and only for a limited time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use host_proto::desired::Section;
use host_proto::id::{NetworkId, ReleaseId, RouteId, ServiceId};
use host_proto::report::{ItemResult, ItemState};
use hosting_model::hosting::{DeploymentItem, Phase, ProjectSnapshot, Release, Replica};
use hosting_model::service::Port;
use model::RunningTime;

use super::{Updater, find_service, running_deployment};
use crate::desired::route_of;
use crate::host_view::{HostView, Presence};
use crate::readiness::takes_traffic;
use crate::verdict::Wait;
use crate::verdict::limits::ERROR_GRACE;

/// Maximum wait for a host to confirm its routes, once everything else is ready.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

impl Updater<'_> {
    /// Services of the deployment whose ports cannot be opened.
    pub(super) fn port_failures(&self) -> BTreeMap<ServiceId, String> {
        let Some(deployment) = running_deployment(self.snapshot) else { return BTreeMap::new() };
        // A port that was just released may still be held.
        if self.now.since(deployment.created_at) < ERROR_GRACE / 2 {
            return BTreeMap::new();
        }
        let items = self.scope.items();
        items.filter_map(|item| Some((item.service_id.clone(), self.first_port_failure(item)?))).collect()
    }

    fn first_port_failure(&self, item: &DeploymentItem) -> Option<String> {
        let service = find_service(self.snapshot, &item.service_id)?;
        // A port that the service already had is not this deployment's fault.
        for port in new_ports(self.snapshot, item) {
            let Some(route) = route_of(service, port) else { continue };
            for view in self.hosts {
                let Some(failure) = route_failure(view, &route) else { continue };
                let cause = failure.error.as_deref().unwrap_or("it cannot be opened");
                let address = match port.host_ip {
                    Some(ip) => SocketAddr::new(ip, port.host).to_string(),
                    None => port.host.to_string(),
                };
                return Some(format!("port {address}/{} on {}: {cause}", port.protocol, view.host.name));
            }
        }
        None
    }

    /// The first confirmation that is missing for a service whose new replicas all serve.
    pub(super) fn confirmation_wait(&self, item: &DeploymentItem) -> Option<Wait> {
        self.open_ports_wait(&item.service_id)
            .or_else(|| self.routed_ports_wait(item))
            .or_else(|| self.isolation_wait(item))
            .or_else(|| self.stop_wait(item))
    }

    /// The wait for a service's hosts to confirm that the deployment's new ports are open. `None` if they have, or if
    /// there are no new ports.
    pub(super) fn open_ports_wait(&self, service: &ServiceId) -> Option<Wait> {
        let began_at = running_deployment(self.snapshot)?.created_at;
        let ports = new_ports(self.snapshot, self.scope.running_item(service)?);
        let service = find_service(self.snapshot, service)?;
        let routes: Vec<RouteId> = ports.filter_map(|port| route_of(service, port)).collect();
        self.await_hosts("its ports to be open", |view| {
            if routes.iter().all(|route| is_open(view, route)) {
                return None;
            }
            // A host applies containers first, and acknowledges only when everything is applied.
            let active = replicas_on(self.snapshot, &service.id, view).filter(|replica| replica.is_active());
            active.map(|replica| replica.reported_since.unwrap_or(began_at).max(began_at)).max()
        })
    }

    /// The wait for online hosts that have not confirmed yet. `since` returns when the wait for a host began, or `None` if
    /// it has confirmed or has nothing to confirm.
    fn await_hosts(&self, awaited: &str, since: impl Fn(&HostView) -> Option<RunningTime>) -> Option<Wait> {
        let online = self.hosts.iter().filter(|view| view.presence == Presence::Online);
        let until = online.filter_map(since).max()?.after(CONFIRM_TIMEOUT);
        (self.now < until).then(|| Wait::new(until, awaited))
    }

    /// A service's ports must have an upstream, so that a finished deployment is reachable.
    fn routed_ports_wait(&self, item: &DeploymentItem) -> Option<Wait> {
        let snapshot = self.snapshot;
        if !snapshot.project.may(hosting_model::hosting::Ability::PublishPorts) {
            return None;
        }
        let ports = &snapshot.releases.get(item.to.as_ref()?)?.spec.ports;
        let service = find_service(snapshot, &item.service_id)?;
        let routes: Vec<RouteId> = ports.iter().filter_map(|port| route_of(service, port)).collect();
        self.await_hosts("its ports to be routed to it", |view| {
            let serving = replicas_on(snapshot, &service.id, view).filter(|replica| takes_traffic(replica));
            let since = serving.map(|replica| replica.phase_since).max()?;
            routes.iter().any(|route| awaits_upstream(snapshot, &service.id, view, route)).then_some(since)
        })
    }

    /// A service's internal networks must be isolated when the deployment finishes.
    fn isolation_wait(&self, item: &DeploymentItem) -> Option<Wait> {
        let snapshot = self.snapshot;
        let release = snapshot.releases.get(item.to.as_ref()?)?;
        let started_at = snapshot.deployment.as_ref()?.created_at;
        self.await_hosts("its networks to be isolated", |view| {
            let active = replicas_on(snapshot, &item.service_id, view).filter(|replica| replica.is_active());
            let mut addresses = active.flat_map(|replica| &replica.addresses);
            if !addresses.any(|address| awaits_isolation(snapshot, release, view, &address.network_id)) {
                return None;
            }
            // The replicas that needed external access were removed last.
            let local = snapshot.replicas.iter().filter(|replica| replica.host_id == view.host.id);
            Some(local.map(|replica| replica.phase_since).fold(started_at, Ord::max))
        })
    }

    /// Replaced containers must stop, so that only the final release runs when a deployment ends. A container that
    /// outlives its grace period does not block the deployment.
    pub(super) fn stop_wait(&self, item: &DeploymentItem) -> Option<Wait> {
        self.await_hosts("its old replicas to stop", |view| {
            if view.engine_down {
                return None;
            }
            let local = replicas_on(self.snapshot, &item.service_id, view);
            local.filter(|replica| replica.phase == Phase::Removing).map(|it| self.last_progress(it)).max()
        })
    }
}

fn is_open(view: &HostView, route: &RouteId) -> bool {
    view.routes.contains_key(route) && route_failure(view, route).is_none()
}

fn awaits_upstream(
    snapshot: &ProjectSnapshot,
    service: &ServiceId,
    view: &HostView,
    route: &RouteId,
) -> bool {
    // A port that cannot be opened is reported elsewhere.
    if route_failure(view, route).is_some() {
        return false;
    }
    let Some(upstreams) = view.routes.get(route) else { return true };
    // A port that still routes to a draining replica has no gap.
    let mut routable = replicas_on(snapshot, service, view)
        .filter(|replica| matches!(replica.phase, Phase::Serving | Phase::Draining));
    !routable.any(|replica| upstreams.contains(&replica.id))
}

/// Whether a release declares a network internal that a host still has open.
fn awaits_isolation(snapshot: &ProjectSnapshot, release: &Release, view: &HostView, id: &NetworkId) -> bool {
    let Some(network) = snapshot.networks.iter().find(|network| network.id == *id) else { return false };
    let is_internal = release.spec.shared.network(&network.spec.name).is_some_and(|spec| spec.internal);
    is_internal && !view.isolated.contains(network.engine_id())
}

fn replicas_on<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &'a ServiceId,
    view: &'a HostView,
) -> impl Iterator<Item = &'a Replica> {
    snapshot.replicas_of(service).filter(move |replica| replica.host_id == view.host.id)
}

/// The ports that a service publishes and did not publish before.
fn new_ports<'a>(snapshot: &'a ProjectSnapshot, item: &DeploymentItem) -> impl Iterator<Item = &'a Port> {
    let release = |id: &Option<ReleaseId>| id.as_ref().and_then(|id| snapshot.releases.get(id));
    let before = release(&item.from);
    let after = release(&item.to);
    let is_new = move |port: &&Port| before.is_none_or(|before| !before.spec.ports.contains(port));
    after.into_iter().flat_map(|release| &release.spec.ports).filter(is_new)
}

/// Returns the failure that a host reports for a route.
fn route_failure<'a>(view: &'a HostView, route: &RouteId) -> Option<&'a ItemResult> {
    view.items.iter().find(|item| {
        item.section == Section::Routes
            && item.id == route.as_str()
            && matches!(item.state, ItemState::Failed | ItemState::Refused)
    })
}
