//! Domains, backends and certificates that a restored server does not know stay in service while the host adopts. They
//! are tracked apart from replicas, because an ingress host also serves replicas of other hosts.

use host_proto::DesiredState;
use host_proto::desired::{HttpRoute, Ingress};

/// Copies into `remainder` the ingress routes and certificates of `previous` that `server_state` does not list.
pub(super) fn copy_unclaimed(
    previous: &DesiredState,
    server_state: &DesiredState,
    remainder: &mut DesiredState,
) {
    let Some(ingress) = &previous.ingress else { return };
    let routes: Vec<_> =
        ingress.routes.iter().filter_map(|route| unclaimed_part(route, server_state)).collect();
    let is_covered =
        |name: &String| server_state.certificates.iter().any(|listed| listed.names.contains(name));
    for certificate in &previous.certificates {
        if !certificate.names.iter().all(is_covered) {
            remainder.certificates.push(certificate.clone());
        }
    }
    if routes.is_empty() && remainder.certificates.is_empty() {
        return;
    }
    remainder.ingress = Some(Ingress { routes, acme: None, ..ingress.clone() });
}

/// Returns a route with only the backends that the server does not list, if it has any.
fn unclaimed_part(route: &HttpRoute, server_state: &DesiredState) -> Option<HttpRoute> {
    let mut listed_routes = server_state.ingress.iter().flat_map(|ingress| &ingress.routes);
    let mut unclaimed = route.clone();
    if let Some(listed) = listed_routes.find(|listed| listed.domain.key() == route.domain.key()) {
        // The server has given the domain to another service.
        if listed.service_id != route.service_id {
            return None;
        }
        unclaimed.upstreams.retain(|upstream| !listed.upstreams.contains(upstream));
    }
    if unclaimed.upstreams.is_empty() { None } else { Some(unclaimed) }
}

/// Merges the unclaimed routes and certificates into the server's state.
pub(super) fn merge(state: &mut DesiredState, unclaimed: &DesiredState) {
    let Some(unclaimed_ingress) = &unclaimed.ingress else { return };
    state.certificates.extend_from_slice(&unclaimed.certificates);
    let ingress =
        state.ingress.get_or_insert_with(|| Ingress { routes: Vec::new(), ..unclaimed_ingress.clone() });
    for route in &unclaimed_ingress.routes {
        match ingress.routes.iter_mut().find(|listed| listed.domain.key() == route.domain.key()) {
            Some(same) => {
                same.upstreams.extend_from_slice(&route.upstreams);
                // Unclaimed backends stay protected by their access rules.
                if same.rules.is_empty() {
                    same.rules.clone_from(&route.rules);
                }
            }
            None => ingress.routes.push(route.clone()),
        }
    }
}
