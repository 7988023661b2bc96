//! Domains, backends and certificates that a restored server does not know stay in service while the host adopts. They
//! are tracked apart from replicas, because an ingress host also serves replicas of other hosts.

use host_proto::DesiredState;
use host_proto::desired::{HttpRoute, Ingress};

/// Copies into `rest` the ingress routes and certificates of `before` that `own` does not list.
pub(super) fn keep(before: &DesiredState, own: &DesiredState, rest: &mut DesiredState) {
    let Some(ingress) = &before.ingress else { return };
    let unnamed = |route: &HttpRoute| {
        let named =
            own.ingress.iter().flat_map(|it| &it.routes).find(|it| it.domain.key() == route.domain.key());
        let mut route = route.clone();
        route.upstreams.retain(|it| {
            named.is_none_or(|named| named.service_id == route.service_id && !named.upstreams.contains(it))
        });
        (!route.upstreams.is_empty()).then_some(route)
    };
    let routes: Vec<_> = ingress.routes.iter().filter_map(unnamed).collect();
    let certified = |name: &String| own.certificates.iter().any(|it| it.names.contains(name));
    rest.certificates =
        before.certificates.iter().filter(|it| !it.names.iter().all(certified)).cloned().collect();
    if !(routes.is_empty() && rest.certificates.is_empty()) {
        rest.ingress = Some(Ingress { routes, acme: None, ..ingress.clone() });
    }
}

/// Adds what [`keep`] kept to the server's state.
pub(super) fn merge(state: &mut DesiredState, unclaimed: &DesiredState) {
    let Some(kept) = &unclaimed.ingress else { return };
    state.certificates.extend_from_slice(&unclaimed.certificates);
    let ingress = state.ingress.get_or_insert_with(|| Ingress { routes: Vec::new(), ..kept.clone() });
    for route in &kept.routes {
        match ingress.routes.iter_mut().find(|it| it.domain.key() == route.domain.key()) {
            Some(same) => {
                same.upstreams.extend_from_slice(&route.upstreams);
                // The kept backends stay behind their rules.
                if same.rules.is_empty() {
                    same.rules.clone_from(&route.rules);
                }
            }
            None => ingress.routes.push(route.clone()),
        }
    }
}
