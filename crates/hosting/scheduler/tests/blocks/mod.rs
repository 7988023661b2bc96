//! Subnet conflicts with foreign networks: deployments complete in another subnet, and working networks do not move.

use hosting_model::hosting::DeploymentState;
use hosting_model::service::Order;

use crate::world::{Sim, spec};

#[test]
fn avoids_subnet_of_foreign_network() {
    let mut sim = Sim::new();
    sim.foreign_network("10.208.0.0/23", "corp");
    // The host connects and reports the network before anything is deployed.
    sim.steps(1);
    sim.deploy(&[("web", spec("web:1").replicas(2).with_health_check())]);
    sim.finish();
    assert_eq!((sim.state(), sim.refusals()), (DeploymentState::Done, 0));
    assert_eq!(sim.subnets(), ["10.208.2.0/24"]);
}

#[test]
fn refused_subnet_is_replaced_within_the_deployment() {
    let (first, stop) = (Order::StartFirst, Order::StopFirst);
    let cases = [
        (true, first, "10.208.0.0/23", "10.208.2.0/24"),
        (false, first, "10.208.0.0/23", "10.208.2.0/24"),
        (false, stop, "10.208.0.0/23", "10.208.2.0/24"),
        (true, stop, "10.208.0.0/24", "10.208.1.0/24"),
        (false, first, "10.208.0.0/24", "10.208.1.0/24"),
    ];
    for (reports_subnets, order, subnet, expected) in cases {
        let mut sim = Sim::new();
        if !reports_subnets {
            sim.disable_subnet_reports();
        }
        sim.deploy(&[
            ("web", spec("web:1").order(order).replicas(2).with_health_check()),
            ("db", spec("db:1")),
        ]);
        // The foreign network appears after the controller has decided, but before the host is updated.
        sim.foreign_network(subnet, "corp");
        sim.finish();
        assert_eq!(sim.state(), DeploymentState::Done, "{}", sim.reason());
        assert_eq!((sim.serving("web"), sim.serving("db")), (2, 1));
        assert_eq!(sim.subnets(), [expected], "tells: {reports_subnets}, {order:?}, {subnet}");
    }
}

#[test]
fn network_with_containers_keeps_its_subnet_despite_overlap() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").replicas(2).with_health_check())]);
    sim.finish();
    let (before, ids) = (sim.subnets(), sim.ids("web"));
    sim.foreign_network("10.208.0.0/16", "overlay");
    sim.steps(40);
    assert_eq!((sim.subnets(), sim.ids("web")), (before.clone(), ids));
    sim.deploy(&[("web", spec("web:2").replicas(2).with_health_check())]);
    sim.watch(|sim| assert_eq!(sim.serving("web").min(2), 2, "fewer than before"));
    sim.finish();
    assert_eq!((sim.state(), sim.subnets()), (DeploymentState::Done, before));
}

#[test]
fn unused_network_moves_when_its_subnet_is_taken() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1"))]);
    sim.finish();
    sim.deploy(&[]);
    sim.finish();
    assert!(sim.subnets().is_empty());
    sim.foreign_network("10.208.0.128/25", "corp");
    sim.steps(1);
    sim.deploy(&[("web", spec("web:1"))]);
    sim.finish();
    assert_eq!((sim.state(), sim.refusals()), (DeploymentState::Done, 0));
    assert_eq!(sim.subnets(), ["10.208.1.0/24"]);
}

#[test]
fn subnet_exhaustion_names_the_conflict() {
    let mut sim = Sim::new();
    sim.foreign_network("10.192.0.0/10", "corp");
    sim.steps(1);
    sim.deploy(&[("web", spec("web:1"))]);
    sim.end();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    let reason = "web: no eligible host: h1 has no free subnet for the network default in 10.208.0.0/20, which \
         overlaps with 10.192.0.0/10 of the engine's network corp; h2 is offline";
    assert_eq!(sim.reason(), reason);
}

#[test]
fn gives_up_when_engine_refuses_every_subnet() {
    let mut sim = Sim::new();
    sim.refuses_all_networks();
    sim.deploy(&[("web", spec("web:1"))]);
    sim.end();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    assert!(sim.reason().starts_with("web: the network default on h1: 10.208."), "{}", sim.reason());
    assert!(sim.reason().contains("Pool overlaps"), "{}", sim.reason());
    assert!(sim.refusals() < 100, "{}", sim.refusals());
}
