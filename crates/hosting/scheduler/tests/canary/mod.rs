//! Canary releases under seeded traffic.

use hosting_model::hosting::{DeploymentState, Phase};
use hosting_model::service::canary::StageState::{
    AwaitingApproval, Failed, Passed, Pending, Soaking, Unjudged,
};
use hosting_model::service::canary::{CanarySpec, LowTraffic, StageState};
use model::stages::Approval;

use crate::world::{Sim, spec};

const HEALTHY: (f64, f64) = (0.0, 20.0);

fn update(replicas: u32, canary: CanarySpec, per_tick: u32, releases: [(f64, f64); 2]) -> Sim {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").replicas(replicas))]);
    sim.end();
    sim.traffic.per_tick = per_tick;
    sim.traffic.releases = releases;
    sim.deploy(&[("web", spec("web:2").replicas(replicas).canary(canary))]);
    sim
}

#[test]
fn every_old_replica_serves_until_the_last_stage_has_soaked() {
    let mut sim = update(4, CanarySpec::default(), 10, [HEALTHY; 2]);
    let started_at = sim.now();
    sim.watch(|sim| {
        if sim.stage_states().contains(&Soaking) {
            assert_eq!(sim.images_in("web", Phase::Serving), ["web:1"; 4]);
            assert_eq!(sim.images_in("web", Phase::Starting), ["web:2"; 2]);
        }
    });
    sim.run_until(|sim| sim.stage_states() == [Passed; 3]);
    assert!((180_000..190_000).contains(&(sim.now() - started_at)));
    sim.finish();
    assert_eq!(sim.images("web"), ["web:2"; 4]);
}

/// The seeds below `count` whose good release does not end as done.
fn wrongly_rolled_back(count: usize) -> Vec<usize> {
    let is_rolled_back = |seed: &usize| {
        let both = ([0.0, 0.001, 0.01, 0.05, 0.3][seed % 5], [2.0, 80.0, 900.0][seed % 3]);
        let mut sim = update(1, CanarySpec::default(), [2, 5, 10, 40][seed % 4], [both; 2]);
        sim.traffic.seed = *seed as u64;
        sim.end();
        sim.state() != DeploymentState::Done
    };
    (0..count).filter(is_rolled_back).collect()
}

#[test]
fn a_good_release_passes_at_each_error_rate_and_traffic() {
    assert_eq!(wrongly_rolled_back(crate::rounds(5, 15)), [0; 0]);
}

#[test]
fn a_release_that_fails_one_request_in_five_is_drained_before_it_replaces_anything() {
    for seed in 0..crate::rounds(10, 100) {
        let mut sim = update(1, CanarySpec::default(), 5, [(0.002, 20.0), (0.2, 20.0)]);
        sim.traffic.seed = seed;
        let old = sim.ids("web");
        sim.run_until(|sim| sim.images_in("web", Phase::Draining) == ["web:2"]);
        sim.end();
        assert_eq!(sim.stage_states(), [Failed, Pending, Pending], "seed {seed}");
        assert!(sim.reason().contains("requests failed, against"), "{}", sim.reason());
        assert_eq!((sim.state(), sim.ids("web")), (DeploymentState::RolledBack, old));
    }
}

#[test]
fn latency_must_rise_by_both_the_ratio_and_the_floor() {
    for (old, new, fails) in [(50.0, 400.0, true), (1.0, 8.0, false), (200.0, 300.0, false)] {
        let mut sim = update(1, CanarySpec::default(), 10, [(0.0, old), (0.0, new)]);
        sim.steps(200);
        assert_eq!(sim.stage_states()[0], Soaking);
        sim.end();
        assert_eq!(sim.reason().contains("p95 latency"), fails, "{old} to {new} ms: {}", sim.reason());
    }
}

#[test]
fn without_traffic_no_stage_passes() {
    let idle = |on_low_traffic| {
        let mut sim = update(1, CanarySpec { on_low_traffic, ..CanarySpec::default() }, 0, [HEALTHY; 2]);
        sim.steps(3000);
        sim
    };
    assert!(idle(LowTraffic::Rollback).reason().contains("too little traffic to judge"));
    assert_eq!(idle(LowTraffic::Continue).stage_states(), [Unjudged; 3]);
    let mut sim = idle(LowTraffic::Wait);
    assert_eq!(sim.stage_states(), [StageState::LowTraffic, Pending, Pending]);
    sim.approve(0);
    sim.run_until(|sim| sim.stage_states()[1] == StageState::LowTraffic);
    sim.traffic.per_tick = 5;
    sim.end();
    assert_eq!((sim.state(), sim.stage_states()), (DeploymentState::Done, vec![Unjudged, Passed, Passed]));
    assert_eq!(
        scheduler::canary::summary(sim.stages()).unwrap(),
        "1 of 3 canary stages had too little traffic to judge"
    );
}

#[test]
fn a_missing_report_holds_a_stage_but_not_its_rollback() {
    let mut sim = update(
        1,
        CanarySpec { on_low_traffic: LowTraffic::Continue, ..CanarySpec::default() },
        10,
        [HEALTHY; 2],
    );
    sim.steps(100);
    sim.traffic.unreported = true;
    sim.steps(1000);
    assert_eq!(sim.stage_states(), [Soaking, Pending, Pending]);
    sim.traffic.releases[1].0 = 0.5;
    sim.end();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
}

#[test]
fn the_gate_keeps_watching_while_a_stage_awaits_approval() {
    for (approval, second) in [(Approval::First, Passed), (Approval::Every, AwaitingApproval)] {
        let mut sim = update(1, CanarySpec { approval, ..CanarySpec::default() }, 10, [HEALTHY; 2]);
        sim.steps(1000);
        assert_eq!(sim.stage_states(), [AwaitingApproval, Pending, Pending]);
        sim.approve(0);
        sim.steps(300);
        assert_eq!(sim.stage_states()[..2], [Passed, second]);
        sim.traffic.releases[1].0 = 0.5;
        sim.end();
        assert_eq!(sim.state(), DeploymentState::RolledBack);
    }
}

#[test]
fn deploying_again_does_not_skip_the_stages() {
    let mut sim = update(1, CanarySpec::default(), 10, [HEALTHY; 2]);
    sim.steps(300);
    let replicas = sim.ids("web");
    sim.deploy(&[("web", spec("web:2").canary(CanarySpec::default()))]);
    sim.steps(100);
    assert_eq!((sim.stage_states(), sim.ids("web")), (vec![Soaking, Pending, Pending], replicas));
    assert_eq!(sim.images_in("web", Phase::Serving), ["web:1"]);
}

#[test]
fn a_release_that_failed_its_few_requests_does_not_continue_by_itself() {
    let mut sim = update(
        1,
        CanarySpec { on_low_traffic: LowTraffic::Continue, ..CanarySpec::default() },
        0,
        [HEALTHY; 2],
    );
    sim.steps(100);
    let counted = sim.traffic.stages.values_mut().next().unwrap();
    counted.baseline.latency[0] = 80;
    counted.canary.latency[0] = 4;
    counted.canary.errors = 4;
    sim.steps(1000);
    assert_eq!(sim.stage_states(), [StageState::LowTraffic, Pending, Pending]);
}

mod full {
    #[test]
    #[ignore = "runs in make test-full"]
    fn at_most_one_of_100_good_releases_is_rolled_back() {
        let wrong = super::wrongly_rolled_back(100);
        assert!(wrong.len() <= 1, "{wrong:?}");
    }
}
