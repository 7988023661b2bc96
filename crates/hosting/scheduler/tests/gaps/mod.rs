//! When the ingress holds a domain's requests.

use std::net::Ipv4Addr;
use std::sync::Arc;

use host_proto::desired::Domain;
use hosting_model::hosting::DeploymentState::{Done, RolledBack};
use hosting_model::hosting::Phase;
use hosting_model::hosting::ingress::Domains;
use hosting_model::service::Order;

use crate::world::site::{DOMAIN, Site};
use crate::world::{SpecBuilder, spec};

fn web(image: &str) -> SpecBuilder {
    let domain = Domain { name: DOMAIN.to_owned(), ..Domain::default() };
    spec(image).with_health_check().order(Order::StopFirst).with(|spec| spec.domains.push(domain))
}

fn established() -> Site {
    let mut site = Site::new(1);
    site.sim.deploy(&[("web", web("web:1"))]);
    site.run_for(600);
    site
}

/// What a request gets: a replica's image, `held` or `503`. `address` is `None` while the replicas' host is offline.
fn outcome(site: &Site, address: Option<Ipv4Addr>) -> String {
    let project = &site.sim.snapshot;
    let domains = Domains { projects: vec![Arc::new(project.clone())], manual: Vec::new() };
    let route = scheduler::ingress::routes(&domains, |_| address).pop().map(|(_, route)| route);
    if let Some(upstream) = route.as_ref().and_then(|route| route.upstreams.first()) {
        let replica = project.replica(&upstream.replica_id).unwrap();
        return project.release_of(replica).unwrap().spec.container.image.short();
    }
    if route.is_some_and(|route| route.hold) { "held" } else { "503" }.to_owned()
}

/// The outcomes until the deployment ends, without repetitions.
fn outcomes(site: &mut Site) -> Vec<String> {
    let mut seen = vec![outcome(site, Some(Ipv4Addr::LOCALHOST))];
    while site.sim.is_deploying() {
        site.run_for(1);
        seen.push(outcome(site, Some(Ipv4Addr::LOCALHOST)));
    }
    seen.dedup();
    seen
}

#[test]
fn a_stop_first_update_holds_requests_for_its_whole_gap() {
    let mut site = established();
    site.sim.deploy(&[("web", web("web:2"))]);
    assert_eq!(outcomes(&mut site), ["web:1", "held", "web:2"]);
    assert_eq!(site.sim.state(), Done);
}

#[test]
fn a_release_that_never_loads_gets_no_request_and_the_hold_lasts_through_its_rollback() {
    let mut site = established();
    site.broken_image = Some("web:2");
    site.error_status = 503;
    site.sim.deploy(&[("web", web("web:2"))]);
    assert_eq!(outcomes(&mut site), ["web:1", "held", "web:1"]);
    assert_eq!(site.sim.state(), RolledBack);
}

#[test]
fn the_last_replica_waits_for_its_release_only_where_requests_are_held() {
    for holds_requests in [true, false] {
        let mut site = established();
        site.sim.deploy(&[("web", web("web:2"))]);
        while site.sim.images_in("web", Phase::Draining).is_empty() {
            assert!(site.sim.is_deploying());
            site.run_for(1);
        }
        site.keep_requests_open(holds_requests);
        site.run_for(5);
        assert_eq!(!site.sim.images_in("web", Phase::Draining).is_empty(), holds_requests);
    }
}

#[test]
fn a_first_deployment_and_a_stop_hold_nothing() {
    let mut site = Site::new(1);
    site.sim.deploy(&[("web", web("web:1"))]);
    assert_eq!(outcomes(&mut site), ["503", "web:1"]);
    site.sim.deploy(&[("web", web("web:1").replicas(0))]);
    assert_eq!(outcomes(&mut site), ["web:1", "503"]);
}

#[test]
fn an_offline_host_is_no_planned_gap_even_during_a_deployment() {
    let mut site = established();
    assert_eq!(outcome(&site, None), "503");
    site.sim.deploy(&[("web", web("web:2"))]);
    assert_eq!(outcome(&site, None), "503");
}
