//! End-to-end deployments on a simulated host and a virtual clock. The simulation applies each decision, advances the
//! containers, and checks invariants at every step.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]

mod blocks;
mod canary;
mod controller;
mod deadlines;
mod edits;
mod failover;
mod gaps;
mod networks;
mod renames;
mod visitors;
mod watch;
mod world;

use hosting_model::hosting::{DataStage, DeploymentStage, DeploymentState, Phase};
use hosting_model::service::{Condition, Order};
use proptest::prelude::*;
use scheduler::Presence;

use crate::world::{Behavior, Sim, spec};

/// How many seeds or cases a test plays: `quick`, or `full` in `make test-full`.
fn rounds<T>(quick: T, full: T) -> T {
    if option_env!("MUSTER_TEST_FULL").is_some() { full } else { quick }
}

#[test]
fn first_deployment_starts_services_in_dependency_order() {
    let mut sim = Sim::new();
    let db = spec("db:1").with_health_check();
    let web = spec("web:1").depends_on("db", Condition::Healthy);
    sim.deploy(&[("db", db), ("web", web)]);
    sim.run_until(|sim| sim.count("web") > 0);
    assert!(sim.serving("db") == 1, "web was made before db was healthy");
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::Done);
    assert_eq!((sim.serving("db"), sim.serving("web")), (1, 1));
}

#[test]
fn a_masking_copy_starts_no_service_that_only_has_a_databases_tools() {
    let mut sim = Sim::new();
    let postgres = || spec("postgres:16");
    let client = postgres().with(|it| it.container.command = Some(vec!["sleep".into(), "infinity".into()]));
    sim.deploy(&[("db", postgres()), ("client", client), ("tools", postgres().replicas(0))]);
    sim.finish();
    let copy = scheduler::copy::preview::masking_copy(&sim.snapshot, &[], None).unwrap();
    assert_eq!(copy.started, ["db".to_owned()].into());
}

#[test]
fn a_slow_pull_does_not_use_up_the_time_to_become_healthy() {
    let mut sim = Sim::new();
    sim.set_behavior("large:1", Behavior::SlowPull);
    sim.deploy(&[("web", spec("large:1").with_health_check())]);
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::Done);
}

#[test]
fn dependants_wait_for_a_one_shot_service_and_stay_when_it_fails() {
    let mut sim = Sim::new();
    sim.set_behavior("job:1", Behavior::Job(0));
    sim.set_behavior("job:2", Behavior::Job(3));
    let project = |job, web| {
        [("job", spec(job).one_shot()), ("web", spec(web).depends_on("job", Condition::Completed))]
    };
    let started_at = sim.now();
    sim.deploy(&project("job:1", "web:1"));
    sim.run_until(|sim| sim.count("web") > 0);
    assert!(sim.now() - started_at >= 90_000, "web started before the job completed");
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::Done);

    let before = (sim.ids("job"), sim.ids("web"));
    sim.deploy(&project("job:2", "web:2"));
    sim.finish();
    assert_eq!(sim.reason(), "job: it exited with code 3");
    assert_eq!((sim.ids("job"), sim.ids("web")), before);
}

#[test]
fn update_replaces_one_replica_at_a_time_without_losing_capacity() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").replicas(3).with_health_check())]);
    sim.finish();
    let singly = spec("web:2").replicas(3).with_health_check().with(|spec| spec.update.parallelism = Some(1));
    sim.deploy(&[("web", singly)]);
    sim.watch(|sim| {
        assert!(sim.serving("web") >= 3, "fewer than before");
        assert!(sim.count("web") <= 4, "more than one at a time");
    });
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::Done);
    assert_eq!(sim.images("web"), ["web:2", "web:2", "web:2"]);
}

#[test]
fn update_replaces_one_replica_and_then_batches() {
    for (parallelism, batch) in [(None, 5), (Some(1), 1), (Some(2), 2), (Some(0), 5)] {
        let web = |image| {
            spec(image).replicas(6).with_health_check().with(|it| it.update.parallelism = parallelism)
        };
        let (mut sim, most) = (Sim::new(), std::rc::Rc::new(std::cell::Cell::new(0)));
        sim.deploy(&[("web", web("web:1"))]);
        sim.finish();
        sim.deploy(&[("web", web("web:2"))]);
        let seen = most.clone();
        sim.watch(move |sim| {
            let starting = sim.images_in("web", Phase::Starting).len();
            let is_proven = sim.images_in("web", Phase::Serving).iter().any(|it| it == "web:2");
            assert!(sim.serving("web") >= 6 && (is_proven || starting <= 1), "{parallelism:?}");
            seen.set(seen.get().max(starting));
        });
        sim.finish();
        assert_eq!((sim.state(), most.get()), (DeploymentState::Done, batch), "{parallelism:?}");
        assert_eq!(sim.images("web"), ["web:2"; 6]);
    }
}

#[test]
fn an_update_starts_only_as_many_extra_replicas_as_fit_into_memory() {
    const GIB: u64 = 1 << 30;
    for (available, parallelism, extra) in [(0, None, 1), (3, None, 2), (9, None, 6), (0, Some(0), 6)] {
        let web = |image| {
            spec(image).replicas(6).with_health_check().with(|spec| spec.update.parallelism = parallelism)
        };
        let mut sim = Sim::new();
        sim.deploy(&[("web", web("web:1"))]);
        sim.finish();
        sim.sample_memory(available * GIB, GIB);
        sim.deploy(&[("web", web("web:2"))]);
        let most = std::rc::Rc::new(std::cell::Cell::new(0));
        let seen = most.clone();
        sim.watch(move |sim| seen.set(seen.get().max(sim.count("web"))));
        sim.finish();
        assert_eq!((sim.state(), most.get()), (DeploymentState::Done, 6 + extra), "{available} GiB");
    }
}

#[test]
fn a_deployment_is_done_only_when_the_replaced_replica_is_gone() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1"))]);
    sim.finish();
    sim.deploy(&[("web", spec("web:2"))]);
    sim.run_until(|sim| sim.state() == DeploymentState::Done);
    assert_eq!(sim.count("web"), 1);
}

#[test]
fn stop_first_never_runs_two_copies_of_a_replica() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
    sim.finish();
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
    sim.watch(|sim| assert!(sim.count("db") <= 1, "two at a time"));
    sim.finish();
    assert_eq!(sim.images("db"), ["db:2"]);
}

#[test]
fn stop_first_creates_successor_before_stopping_one_at_a_time() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst).replicas(3).with_health_check())]);
    sim.finish();
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst).replicas(3).with_health_check())]);
    sim.watch(|sim| {
        assert!(sim.serving("db") >= 2, "more than one at a time");
        assert!(sim.serving("db") == 3 || sim.created("db", "db:2") > 0, "one stops before the next is made");
    });
    sim.finish();
    assert_eq!((sim.state(), sim.created("db", "db:2")), (DeploymentState::Done, 3));
}

#[test]
fn stop_first_stops_nothing_if_new_container_cannot_be_created() {
    for behavior in [Behavior::NoImage, Behavior::Silent] {
        let mut sim = Sim::new();
        sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
        sim.finish();
        let before = sim.ids("db");
        sim.set_behavior("db:2", behavior);
        sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
        sim.watch(move |sim| {
            assert_eq!(sim.serving("db"), 1, "{behavior:?}: the old release does not serve");
        });
        sim.finish();
        assert_eq!((sim.state(), sim.ids("db")), (DeploymentState::RolledBack, before), "{behavior:?}");
    }
}

#[test]
fn bad_release_rolls_back_while_old_one_keeps_serving() {
    for behavior in
        [Behavior::NoImage, Behavior::NeverHealthy, Behavior::Exits, Behavior::Unhealthy, Behavior::Silent]
    {
        let mut sim = Sim::new();
        sim.deploy(&[("web", spec("web:1").replicas(2).with_health_check())]);
        sim.finish();
        sim.set_behavior("web:2", behavior);
        sim.deploy(&[("web", spec("web:2").replicas(2).with_health_check())]);
        sim.watch(move |sim| {
            assert_eq!(sim.serving("web"), 2, "{behavior:?}: the old release does not serve");
        });
        sim.finish();
        assert_eq!(sim.state(), DeploymentState::RolledBack, "{behavior:?}");
        assert_eq!(sim.images("web"), ["web:1", "web:1"], "{behavior:?}");
        assert!(sim.reason().starts_with("web: "), "{behavior:?}: {}", sim.reason());
    }
}

#[test]
fn a_bad_release_with_stop_first_brings_the_old_one_back() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
    sim.finish();
    sim.set_behavior("db:2", Behavior::Exits);
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
    sim.finish();
    assert_eq!((sim.state(), sim.images("db")), (DeploymentState::RolledBack, vec!["db:1".to_owned()]));
}

#[test]
fn one_failed_service_rolls_back_the_whole_deployment() {
    let mut sim = Sim::new();
    sim.deploy(&[("a", spec("a:1")), ("b", spec("b:1").depends_on("a", Condition::Started))]);
    sim.finish();
    sim.set_behavior("b:2", Behavior::NoImage);
    sim.deploy(&[("a", spec("a:2")), ("b", spec("b:2").depends_on("a", Condition::Started))]);
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    assert_eq!((sim.images("a"), sim.images("b")), (vec!["a:1".to_owned()], vec!["b:1".to_owned()]));
}

#[test]
fn scaling_leaves_remaining_replicas_untouched() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").replicas(2))]);
    sim.finish();
    let before = sim.ids("web");
    sim.deploy(&[("web", spec("web:1").replicas(4))]);
    sim.finish();
    assert_eq!(sim.serving("web"), 4);
    assert!(before.iter().all(|id| sim.ids("web").contains(id)));
    sim.deploy(&[("web", spec("web:1").replicas(1))]);
    sim.finish();
    assert_eq!(sim.ids("web"), before[..1]);
}

#[test]
fn failed_scale_up_rolls_back_once_new_replicas_are_removed() {
    for behavior in [Behavior::NoImage, Behavior::Exits, Behavior::Silent] {
        let mut sim = Sim::new();
        sim.deploy(&[("web", spec("web:1").replicas(2))]);
        sim.finish();
        let before = sim.ids("web");
        sim.set_behavior("web:1", behavior);
        sim.deploy(&[("web", spec("web:1").replicas(4))]);
        sim.finish();
        assert_eq!((sim.state(), sim.ids("web")), (DeploymentState::RolledBack, before), "{behavior:?}");
        assert!(!sim.reason().contains("not fully rolled back"), "{behavior:?}: {}", sim.reason());
    }
}

#[test]
fn service_omitted_from_deployment_is_removed() {
    let mut sim = Sim::new();
    sim.deploy(&[("a", spec("a:1")), ("b", spec("b:1"))]);
    sim.finish();
    sim.deploy(&[("a", spec("a:1"))]);
    sim.finish();
    assert_eq!((sim.serving("a"), sim.count("b"), sim.state()), (1, 0, DeploymentState::Done));
}

#[test]
fn a_port_passes_to_a_renamed_service_without_being_opened_twice() {
    let mut sim = Sim::new();
    sim.deploy(&[("a", spec("web:1").port(8080, 80))]);
    sim.finish();
    sim.deploy(&[("b", spec("web:1").port(8080, 80))]);
    sim.watch(|sim| assert_eq!(sim.desired().routes.len(), 1));
    sim.finish();
    assert_eq!((sim.state(), sim.has_upstreams(8080)), (DeploymentState::Done, true));
}

#[test]
fn deployment_without_eligible_host_rolls_back_with_reason() {
    let mut sim = Sim::new();
    sim.presence(Presence::Offline);
    sim.deploy(&[("web", spec("web:1"))]);
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    assert!(sim.reason().contains("is offline"), "{}", sim.reason());
}

#[test]
fn deployment_rolls_back_when_its_host_goes_offline() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1"))]);
    sim.steps(1);
    sim.presence(Presence::Offline);
    sim.end();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    assert_eq!(sim.reason(), "web: the host h1 of replica 1 is offline");
    sim.presence(Presence::Online);
    sim.steps(40);
    assert_eq!(sim.count("web"), 0, "what was begun goes when the host is back");
}

#[test]
fn deployment_rolls_back_when_engine_is_unreachable() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1"))]);
    sim.finish();
    sim.engine_down(true);
    sim.deploy(&[("web", spec("web:2"))]);
    // Longer than a replica's deadline.
    sim.steps(300);
    sim.engine_down(false);
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    assert_eq!(sim.reason(), "web: the container engine on h1 is not responding");
    assert_eq!(sim.images("web"), ["web:1"]);
}

#[test]
fn stop_first_keeps_replica_on_offline_host() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
    sim.finish();
    let before = sim.ids("db");
    sim.presence(Presence::Offline);
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
    sim.finish();
    assert_eq!((sim.state(), sim.ids("db")), (DeploymentState::RolledBack, before));
    assert_eq!(sim.reason(), "db: replica 1 of the previous release is on h1, which is offline");
}

#[test]
fn rollback_ends_without_offline_host_and_completes_on_its_return() {
    let mut sim = Sim::new();
    let web = || spec("web:1").depends_on("db", Condition::Healthy).order(Order::StopFirst);
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst)), ("web", web())]);
    sim.finish();
    let before = sim.ids("db");
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst)), ("web", web())]);
    sim.run_until(|sim| sim.phase(&before[0]) == Phase::Removing);
    sim.presence(Presence::Offline);
    sim.end();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    assert!(sim.reason().contains("; db was not fully rolled back: "), "{}", sim.reason());
    sim.presence(Presence::Online);
    sim.run_until(|sim| sim.serving("db") == 1);
    assert_eq!(sim.images("db"), ["db:1"]);
}

#[test]
fn a_service_that_waits_for_its_update_is_replaced_with_a_port_that_it_will_hand_over() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").port(5432, 5432)), ("pool", spec("pool:1"))]);
    sim.finish();
    sim.deploy(&[("db", spec("db:2")), ("pool", spec("pool:2").port(5432, 5432))]);
    let deployment = sim.snapshot.deployment.as_mut().unwrap();
    deployment.stage = DeploymentStage::Data;
    deployment.data.stage = DataStage::BackingUp;
    let lost = sim.ids("db");
    sim.snapshot.replicas.retain(|replica| !lost.contains(&replica.id));
    sim.run_for(20);
    assert_eq!(sim.images_in("db", Phase::Serving), ["db:1"], "{:?}", sim.waits_for("db"));
}

#[test]
fn rollback_to_broken_release_still_ends() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").order(Order::StopFirst))]);
    sim.finish();
    sim.deploy(&[("db", spec("db:2").order(Order::StopFirst))]);
    sim.set_behavior("db:1", Behavior::NoImage);
    sim.set_behavior("db:2", Behavior::Exits);
    sim.end();
    assert_eq!(sim.state(), DeploymentState::RolledBack);
    assert!(sim.reason().contains("; db was not fully rolled back: it failed to start"), "{}", sim.reason());
}

#[test]
fn removal_does_not_wait_for_offline_host() {
    let mut sim = Sim::new();
    sim.deploy(&[("a", spec("a:1")), ("b", spec("b:1"))]);
    sim.finish();
    sim.presence(Presence::Offline);
    sim.deploy(&[]);
    sim.end();
    assert_eq!(sim.state(), DeploymentState::Done);
    sim.presence(Presence::Online);
    sim.steps(40);
    assert_eq!((sim.count("a"), sim.count("b")), (0, 0));
}

#[test]
fn off_4_starting_server_waits_for_hosts_to_reconnect() {
    let mut sim = Sim::new();
    sim.presence(Presence::Awaited);
    sim.deploy(&[("web", spec("web:1"))]);
    sim.steps(100);
    sim.presence(Presence::Online);
    sim.finish();
    assert_eq!(sim.state(), DeploymentState::Done);
}

#[test]
fn dns_and_routes_point_only_to_serving_replicas() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").with_health_check().port(8080, 80))]);
    sim.finish();
    sim.deploy(&[("web", spec("web:2").with_health_check().port(8080, 80))]);
    sim.watch(|sim| {
        let state = sim.desired();
        let upstreams: Vec<_> =
            state.routes.iter().flat_map(|it| &it.upstreams).map(|it| &it.replica_id).collect();
        assert!((1..=2).contains(&upstreams.len()), "the port leads nowhere");
        assert!(upstreams.iter().all(|id| sim.phase(id) == Phase::Serving));
        let names: Vec<_> = state.dns.records.iter().filter(|it| it.name == "web").collect();
        assert_eq!((names.len(), names[0].values.len()), (1, upstreams.len()));
    });
    sim.finish();
}

#[test]
fn replaced_replica_stops_after_host_confirms_drain() {
    let drains = |sim: &Sim| sim.in_phase(Phase::Draining) == 1;
    for (acknowledges, min_ms, max_ms) in [(true, 2_000, 3_000), (false, 9_000, 11_000)] {
        let mut sim = Sim::new();
        sim.deploy(&[("web", spec("web:1").port(8080, 80))]);
        sim.finish();
        sim.acknowledges(acknowledges);
        sim.deploy(&[("web", spec("web:2").port(8080, 80))]);
        sim.run_until(drains);
        let start_time = sim.now();
        sim.run_until(|sim| !drains(sim));
        let elapsed = sim.now() - start_time;
        assert!((min_ms..=max_ms).contains(&elapsed), "answers: {acknowledges}, {elapsed} ms");
    }
}

#[test]
fn off_4_draining_replica_waits_for_its_host_after_server_start() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").port(8080, 80))]);
    sim.finish();
    sim.deploy(&[("web", spec("web:2").port(8080, 80))]);
    sim.run_until(|sim| sim.in_phase(Phase::Draining) == 1);
    sim.presence(Presence::Awaited);
    for _ in 0..100 {
        sim.steps(1);
        assert_eq!((sim.in_phase(Phase::Draining), sim.in_phase(Phase::Removing)), (1, 0));
    }
    sim.presence(Presence::Offline);
    sim.steps(1);
    assert_eq!((sim.in_phase(Phase::Draining), sim.in_phase(Phase::Removing)), (0, 1));
}

#[test]
fn old_replica_serves_until_new_ports_are_confirmed() {
    let cases = [("web:1", Order::StartFirst), ("web:2", Order::StartFirst), ("web:2", Order::StopFirst)];
    for (image, order) in cases {
        let mut sim = Sim::new();
        sim.deploy(&[("web", spec("web:1").order(order).port(8080, 80))]);
        sim.finish();
        let before = sim.ids("web");
        sim.deploy(&[("web", spec(image).order(order).port(8090, 80))]);
        sim.steps(1);
        sim.occupy_port(8090);
        let old = before[0].clone();
        sim.watch(move |sim| {
            assert_eq!(sim.phase(&old), Phase::Serving, "the old one goes");
            assert!(sim.has_upstreams(8080), "{image}: nobody answers on the port that was open before");
        });
        sim.finish();
        assert_eq!((sim.state(), sim.ids("web")), (DeploymentState::RolledBack, before), "{image}");
        assert!(sim.reason().contains("port 8090/tcp on h1: address already in use"), "{}", sim.reason());
    }
}

#[test]
fn new_ports_wait_for_host_acknowledgement() {
    for acknowledges in [true, false] {
        let mut sim = Sim::new();
        sim.deploy(&[("web", spec("web:1").port(8080, 80))]);
        sim.finish();
        sim.deploy(&[("web", spec("web:1").port(8090, 80))]);
        sim.acknowledges(acknowledges);
        let start_time = sim.now();
        sim.end();
        assert_eq!(sim.state(), DeploymentState::Done);
        let elapsed = sim.now() - start_time;
        // The wait for an unresponsive host times out.
        assert!(
            if acknowledges { elapsed < 1_000 } else { (10_000..15_000).contains(&elapsed) },
            "{acknowledges}: {elapsed} ms"
        );
    }
}

#[test]
fn deployment_waits_for_routes_until_timeout() {
    for acknowledges in [true, false] {
        let mut sim = Sim::new();
        let page = |image| spec(image).with_health_check().order(Order::StopFirst).port(8080, 80);
        sim.deploy(&[("web", page("web:1"))]);
        sim.finish();
        sim.deploy(&[("web", page("web:2"))]);
        sim.steps(1);
        sim.acknowledges(acknowledges);
        let start_time = sim.now();
        sim.end();
        assert_eq!(sim.state(), DeploymentState::Done);
        let upstreams: Vec<_> = sim.applied_routes().into_values().flatten().collect();
        assert_eq!(upstreams == sim.ids("web"), acknowledges);
        let elapsed = sim.now() - start_time;
        assert_eq!(elapsed < 10_000, acknowledges, "{acknowledges}: {elapsed} ms");
    }
}

#[test]
fn late_port_conflict_still_fails_the_deployment() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").port(8080, 80))]);
    sim.finish();
    let before = sim.ids("web");
    sim.acknowledges(false);
    sim.deploy(&[("web", spec("web:2").port(8090, 80))]);
    sim.steps(32);
    sim.occupy_port(8090);
    sim.acknowledges(true);
    sim.finish();
    assert_eq!((sim.state(), sim.ids("web")), (DeploymentState::RolledBack, before));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(rounds(32, 256)))]

    /// Any sequence of deployments and failures terminates, with each service serving one release at its desired
    /// replica count.
    #[test]
    fn every_deployment_sequence_converges(
        steps in proptest::collection::vec((0..3usize, 1..4u32, 0..8u8, any::<bool>(), 0..40u32), 1..6),
    ) {
        let mut sim = Sim::new();
        for (number, (service, count, behavior, stop_first, pause_steps)) in steps.into_iter().enumerate() {
            let names = ["a", "b", "c"];
            let image = format!("x:{number}");
            if let Some(behavior) = Behavior::from_index(behavior) {
                sim.set_behavior(&image, behavior);
            }
            let order = if stop_first { Order::StopFirst } else { Order::StartFirst };
            let changed = spec(&image).replicas(count).order(order).with_health_check();
            // The default deadline would only add steps in which nothing happens.
            let changed = changed.with(|spec| spec.update.deadline_ms = Some(60_000));
            let mut specs: Vec<_> = sim.current();
            specs.retain(|(name, _)| *name != names[service]);
            specs.push((names[service], changed));
            sim.deploy(&specs);
            // The next deployment may start before this one has finished.
            sim.steps(pause_steps);
        }
        sim.finish();
        sim.assert_converged();
    }
}
