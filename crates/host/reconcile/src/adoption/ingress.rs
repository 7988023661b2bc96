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
    let unlisted = |route: &HttpRoute| {
        let listed = server_state
            .ingress
            .iter()
            .flat_map(|it| &it.routes)
            .find(|it| it.domain.key() == route.domain.key());
        let mut route = route.clone();
        route.upstreams.retain(|it| {
            listed
                .is_none_or(|listed| listed.service_id == route.service_id && !listed.upstreams.contains(it))
        });
        (!route.upstreams.is_empty()).then_some(route)
    };
    let routes: Vec<_> = ingress.routes.iter().filter_map(unlisted).collect();
    let has_certificate = |name: &String| server_state.certificates.iter().any(|it| it.names.contains(name));
    remainder.certificates =
        previous.certificates.iter().filter(|it| !it.names.iter().all(has_certificate)).cloned().collect();
    if !(routes.is_empty() && remainder.certificates.is_empty()) {
        remainder.ingress = Some(Ingress { routes, acme: None, ..ingress.clone() });
    }
}

/// Merges the unclaimed routes and certificates into the server's state.
pub(super) fn merge(state: &mut DesiredState, unclaimed: &DesiredState) {
    let Some(unclaimed_ingress) = &unclaimed.ingress else { return };
    state.certificates.extend_from_slice(&unclaimed.certificates);
    let ingress =
        state.ingress.get_or_insert_with(|| Ingress { routes: Vec::new(), ..unclaimed_ingress.clone() });
    for route in &unclaimed_ingress.routes {
        match ingress.routes.iter_mut().find(|it| it.domain.key() == route.domain.key()) {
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
