//! nginx and similar proxies resolve their upstreams once, at startup. A start-first update would move an upstream to a
//! new address and leave the proxy answering 502, so upstreams default to stop-first, which keeps the address.

use compose::{Project, Service};
use model::service::Order;

const PROXIES: [&str; 5] = ["nginx", "openresty", "haproxy", "httpd", "varnish"];

/// Makes stop-first the default of every service that a proxy depends on, and of its neighbours without published ports.
pub(super) fn keep_upstream_addresses(project: &mut Project) {
    let proxies: Vec<Service> = project.services.iter().filter(|it| is_proxy(it)).cloned().collect();
    for service in project.services.iter_mut().filter(|it| !it.explicit_order && !it.spec.one_shot) {
        let is_upstream_of = |proxy: &Service| {
            let networks = proxy.spec.container.network_names();
            let reachable = service.spec.container.network_names().iter().any(|it| networks.contains(it));
            let needed = proxy.spec.depends_on.iter().any(|it| it.service == service.name);
            proxy.name != service.name && reachable && (needed || service.spec.ports.is_empty())
        };
        if proxies.iter().any(is_upstream_of) {
            service.spec.update.order = Order::StopFirst;
        }
    }
}

fn is_proxy(service: &Service) -> bool {
    let container = &service.spec.container;
    let mut names = container
        .mounts
        .iter()
        .map(|it| it.target.as_str())
        .chain([&service.name, container.image.repository()]);
    names.any(|name| PROXIES.iter().any(|proxy| name.contains(proxy)))
}
