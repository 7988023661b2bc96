//! Every wait in a deployment has a deadline.

use host_proto::desired::DesiredRun;
use hosting_model::hosting::{DeploymentFailure, DeploymentState, Phase};
use hosting_model::service::{Condition, Order};

use crate::world::{Behavior, Sim, SpecBuilder, spec};

#[test]
fn a_dependency_that_stays_unhealthy_fails_the_deployment_at_its_deadline() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").with_health_check())]);
    sim.finish();
    sim.set_behavior("db:1", Behavior::Unhealthy);
    sim.steps(1);
    let started_at = sim.now();
    sim.deploy(&[
        ("db", spec("db:1").with_health_check()),
        ("web", spec("web:1").depends_on("db", Condition::Healthy)),
    ]);
    sim.end();
    assert_eq!(sim.reason(), "web: timed out after 60 s waiting for db to be healthy");
    assert!((60_000..61_000).contains(&(sim.now() - started_at)), "{}", sim.now() - started_at);
}

#[test]
fn a_replica_that_is_never_removed_ends_both_the_update_and_its_rollback() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
    sim.finish();
    sim.adopting();
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
    sim.end();
    let reason = "timed out after 60 s waiting for replica 1 of the previous release to be removed";
    assert_eq!(sim.reason(), format!("db: {reason}; db was not fully rolled back: {reason}"));
}

#[test]
fn a_rollback_that_times_out_says_so_before_the_log_of_the_failure() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
    sim.finish();
    sim.adopting();
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
    sim.run_until(|sim| sim.snapshot.deployment.as_ref().unwrap().state == DeploymentState::RollingBack);
    let failure = DeploymentFailure::new(Some("db"), "it exited\n  a log line");
    sim.snapshot.deployment.as_mut().unwrap().failure = Some(failure);
    sim.end();
    let cause = "timed out after 60 s waiting for replica 1 of the previous release to be removed";
    assert_eq!(sim.reason(), format!("db: it exited; db was not fully rolled back: {cause}\n  a log line"));
}

#[test]
fn a_rolling_update_does_not_wait_for_an_adopting_host_to_remove_replicas() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").replicas(2))]);
    sim.finish();
    sim.adopting();
    sim.deploy(&[("web", spec("web:2").replicas(2))]);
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
        sim.deploy(&[("web", spec("web:1").replicas(count).order(order))]);
        sim.finish();
        let before = sim.ids("web");
        sim.set_behavior("web:2", Behavior::CrashesLate { restarted });
        sim.deploy(&[("web", spec("web:2").replicas(count).order(order))]);
        sim.finish();
        let case = format!("{order:?} {count} {restarted}: {}", sim.reason());
        assert_eq!(sim.state(), DeploymentState::RolledBack, "{case}");
        assert!(sim.reason().starts_with("web: it exited with code 3"), "{case}");
        assert_eq!(sim.images_in("web", Phase::Serving), vec!["web:1"; before.len()], "{case}");
        assert!(order == Order::StopFirst || sim.ids("web") == before, "old replicas were replaced; {case}");
    }
}

#[test]
fn a_first_deployment_or_a_scale_up_waits_until_its_host_confirms_the_uptime() {
    for existing in [0, 1] {
        let mut sim = Sim::new();
        if existing > 0 {
            sim.deploy(&[("web", spec("web:1"))]);
            sim.finish();
        }
        sim.acknowledges(false);
        sim.deploy(&[("web", spec("web:1").replicas(2))]);
        sim.run_for(30);
        assert_eq!((sim.is_deploying(), sim.serving("web")), (true, existing));
        sim.acknowledges(true);
        sim.run_for(1);
        assert_eq!((sim.is_deploying(), sim.serving("web")), (false, 2));
    }
}

#[test]
fn an_uptime_that_is_never_confirmed_counts_only_while_the_engine_responds() {
    for (is_down, outcome) in [(false, DeploymentState::Done), (true, DeploymentState::RolledBack)] {
        let mut sim = Sim::new();
        sim.acknowledges(false);
        sim.deploy(&[("web", spec("web:1"))]);
        sim.run_for(2);
        sim.engine_down(is_down);
        sim.end();
        assert_eq!(sim.state(), outcome, "{}", sim.reason());
    }
}

fn web(image: &str) -> SpecBuilder {
    spec(image).with_health_check().depends_on("job", Condition::Completed)
}

/// An update that is going to fail, after `job:2` has completed. From here on, `job:1` would fail.
fn failing_update(job: fn(&str) -> SpecBuilder) -> Sim {
    let mut sim = Sim::new();
    sim.set_behavior("job:1", Behavior::Job(0));
    sim.set_behavior("job:2", Behavior::Job(0));
    sim.set_behavior("web:2", Behavior::NeverHealthy);
    sim.deploy(&[("job", job("job:1")), ("web", web("web:1"))]);
    sim.finish();
    sim.deploy(&[("job", job("job:2")), ("web", web("web:2"))]);
    sim.run_until(|sim| sim.images("job") == ["job:2"]);
    sim.set_behavior("job:1", Behavior::Job(255));
    sim
}

#[test]
fn an_automatic_rollback_runs_no_earlier_migration() {
    let mut sim = failing_update(|image| spec(image).one_shot());
    sim.watch(|sim| {
        let mut jobs = sim.desired().replicas.into_iter().filter(|replica| replica.service == "job");
        assert!(jobs.all(|job| job.desired == DesiredRun::Stopped));
    });
    sim.end();
    assert_eq!(
        sim.reason(),
        "web: it did not become healthy in time; it had 306 s, which x-muster.deadline can raise; \
         the one-shot service job has run, and its changes remain"
    );
    assert_eq!(sim.images("job"), ["job:1"]);
}

#[test]
fn a_job_that_fills_a_volume_runs_again_in_a_rollback_and_its_failure_does_not_block_a_restart() {
    let mut sim = failing_update(|image| spec(image).one_shot().volume("assets"));
    sim.end();
    assert!(sim.reason().contains("job was not fully rolled back"), "{}", sim.reason());
    sim.deploy_only("web", web("web:3"));
    sim.end();
    assert_eq!(sim.state(), DeploymentState::Done, "{}", sim.reason());
}
