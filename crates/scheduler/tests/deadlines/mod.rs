//! No deployment waits without end.

use model::hosting::{DeploymentState, Phase};
use model::service::{Condition, Order};

use crate::world::{Fate, Sim, spec};

#[test]
fn a_dependency_that_stays_unhealthy_fails_the_deployment_at_its_deadline() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").checked())]);
    sim.finish();
    sim.fate("db:1", Fate::Unhealthy);
    sim.steps(1);
    let began = sim.now();
    sim.deploy(&[("db", spec("db:1").checked()), ("web", spec("web:1").after("db", Condition::Healthy))]);
    sim.end();
    assert_eq!(sim.reason(), "web: timed out after 60 s waiting for db to be healthy");
    assert!((60_000..61_000).contains(&(sim.now() - began)), "{}", sim.now() - began);
}

#[test]
fn a_replica_that_is_never_removed_ends_both_the_update_and_its_rollback() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
    sim.finish();
    sim.adopting();
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
    sim.end();
    let why = "timed out after 60 s waiting for replica 1 of the previous release to be removed";
    assert_eq!(sim.reason(), format!("db: {why}; db was not fully rolled back: {why}"));
}

#[test]
fn a_rolling_update_does_not_wait_for_an_adopting_host_to_remove_replicas() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").times(2))]);
    sim.finish();
    sim.adopting();
    sim.deploy(&[("web", spec("web:2").times(2))]);
    sim.end();
    assert_eq!(sim.state(), DeploymentState::Done);
    assert_eq!(sim.images_in("web", Phase::Serving), ["web:2", "web:2"]);
}

#[test]
fn an_update_without_a_health_check_that_crashes_after_seconds_is_rolled_back() {
    for (order, count, restarted) in [
        (Order::StartFirst, 1, true),
        (Order::StartFirst, 1, false),
        (Order::StartFirst, 3, true),
        (Order::StopFirst, 1, true),
        (Order::StopFirst, 1, false),
        (Order::StopFirst, 3, true),
    ] {
        let mut sim = Sim::new();
        sim.deploy(&[("web", spec("web:1").times(count).order(order))]);
        sim.finish();
        let before = sim.ids("web");
        sim.fate("web:2", Fate::CrashesLate { restarted });
        sim.deploy(&[("web", spec("web:2").times(count).order(order))]);
        sim.finish();
        let case = format!("{order:?} {count} {restarted}: {}", sim.reason());
        assert_eq!(sim.state(), DeploymentState::RolledBack, "{case}");
        assert!(sim.reason().starts_with("web: it exited with code 3"), "{case}");
        assert_eq!(sim.images_in("web", Phase::Serving), vec!["web:1"; before.len()], "{case}");
        assert!(order == Order::StopFirst || sim.ids("web") == before, "old replicas were replaced; {case}");
    }
}
