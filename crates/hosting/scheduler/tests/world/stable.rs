//! Stable service addresses through updates, scaling, renames and a full subnet.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use model::RunningTime;
use scheduler::stable::{assign, direct_address_may_be_cached};

use super::{Sim, SpecBuilder, spec};

/// Deploys, then assigns addresses as the controller does. `taken` holds the addresses of other containers.
fn deploy(sim: &mut Sim, specs: &[(&str, SpecBuilder)], taken: &[Ipv4Addr]) -> Vec<Ipv4Addr> {
    sim.deploy(specs);
    sim.finish();
    let own = sim.snapshot.replicas.iter().flat_map(|it| &it.addresses).map(|it| it.ip);
    let used: BTreeSet<_> = own.chain(taken.iter().copied()).collect();
    sim.snapshot.networks[0].spec.stable =
        assign(&sim.snapshot, &sim.snapshot.networks[0], &used, RunningTime(sim.now));
    sim.desired().dns.service_addresses.iter().map(|it| it.ip).collect()
}

#[test]
fn addresses_outlive_replicas_and_route_to_remaining_ones() {
    let mut sim = Sim::new();
    let first = deploy(&mut sim, &[("web", spec("web:1").replicas(20))], &[]);
    assert_eq!(first.len(), 16);
    assert_eq!(deploy(&mut sim, &[("web", spec("web:2"))], &[]), first);
    let state = sim.desired();
    assert!(state.dns.service_addresses.iter().all(|it| it.backends == [state.replicas[0].networks[0].ip]));
}

#[test]
fn a_renamed_service_does_not_inherit_an_address_and_a_container_may_take_one() {
    let mut sim = Sim::new();
    let old = deploy(&mut sim, &[("web", spec("web:1"))], &[]);
    let new = deploy(&mut sim, &[("api", spec("web:1"))], &[]);
    let own = *new.iter().find(|it| !old.contains(it)).unwrap();
    let after = deploy(&mut sim, &[("api", spec("web:2"))], &[own]);
    assert!(after.len() == new.len() && !after.contains(&own), "{after:?}");
}

#[test]
fn only_possible_cluster_members_bypass_stable_addresses() {
    for (images, expected) in
        [(["nginx:1", "app:1"], 0), (["app:1", "postgres:17"], 1), (["kafka:3", "kafka:4"], 2)]
    {
        let mut sim = Sim::new();
        deploy(&mut sim, &[("a", spec(images[0]).volume("a")), ("b", spec(images[1]).volume("b"))], &[]);
        let members = sim.desired().dns.service_addresses.iter().filter(|address| address.stateful).count();
        assert_eq!(members, expected, "{images:?}");
    }
}

#[test]
fn legacy_client_may_hold_replica_address_until_replaced() {
    let mut sim = Sim::new();
    let is_held = |sim: &Sim| {
        let release = sim.snapshot.service("api").unwrap().current.as_ref().unwrap();
        direct_address_may_be_cached(&sim.snapshot, &sim.snapshot.releases[release])
    };
    deploy(&mut sim, &[("api", spec("api:1")), ("proxy", spec("proxy:1"))], &[]);
    assert!(is_held(&sim));
    deploy(&mut sim, &[("api", spec("api:1")), ("proxy", spec("proxy:2"))], &[]);
    assert!(!is_held(&sim));
}
