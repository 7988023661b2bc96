//! Offline hosts, their return, and drains, on several simulated hosts.

use hosting_model::hosting::{DeploymentState, HostMode};
use hosting_model::service::{Condition, Order};

use crate::world::cluster::{Cluster, Link};
use crate::world::{SpecBuilder, spec};

fn deployed(hosts: u8, services: &[(&str, SpecBuilder)]) -> Cluster {
    let mut cluster = Cluster::new(hosts);
    cluster.sim.deploy(services);
    cluster.converge();
    cluster
}

fn web() -> (&'static str, SpecBuilder) {
    ("web", spec("web:1").replicas(3).spread())
}

#[test]
fn off_1_off_2_h14_a_host_leaves_the_routes_after_60_s_and_is_replaced_after_180_s() {
    let mut cluster = deployed(3, &[web()]);
    cluster.link(0, Link::PoweredOff);
    cluster.run(59);
    assert!(cluster.is_reachable(0));
    cluster.run(1);
    assert!(!cluster.is_reachable(0));
    cluster.run(120);
    assert_eq!(cluster.hosts_of("web"), [1, 2]);
    cluster.run(1);
    assert_eq!(cluster.hosts_of("web"), [1, 1, 2]);
    cluster.restart_server();
    cluster.run(1);
    assert!(!cluster.is_reachable(0));
    cluster.run(400);
    assert_eq!(cluster.stops, [""; 0]);
}

#[test]
fn off_2_h13_singletons_and_replicas_with_volumes_are_not_replaced() {
    let stop_first = spec("api:1").order(Order::StopFirst);
    let mut cluster = deployed(
        3,
        &[("api", stop_first), ("db", spec("db:1").volume("data")), ("cron", spec("cron:1").singleton())],
    );
    cluster.link(0, Link::Cut);
    cluster.run(400);
    assert_eq!(["api", "db", "cron"].map(|it| cluster.hosts_of(it)), [vec![0, 1], vec![0], vec![0]]);
}

#[test]
fn off_3_returning_host_keeps_longest_running_copy_unless_configured_otherwise() {
    for (service_spec, link, surviving_host) in [
        (spec("web:1"), Link::Cut, 0),
        (spec("web:1"), Link::PoweredOff, 1),
        (spec("web:1").keep_replacement(), Link::Cut, 1),
    ] {
        let mut cluster = deployed(2, &[("web", service_spec)]);
        cluster.link(0, link);
        cluster.run(200);
        assert!(cluster.hosts_of("web").contains(&1));
        cluster.link(0, Link::Up);
        cluster.converge();
        assert_eq!(cluster.hosts_of("web"), [surviving_host], "{link:?}");
    }
}

#[test]
fn h11_a_replica_with_nowhere_to_go_is_untouched_when_its_host_returns() {
    let mut cluster = deployed(1, &[web()]);
    let before = cluster.running("web");
    cluster.link(0, Link::Cut);
    cluster.run(300);
    assert!(!cluster.is_reachable(0));
    cluster.link(0, Link::Up);
    cluster.run(60);
    assert_eq!((cluster.running("web"), cluster.stops.len()), (before, 0));
}

#[test]
fn off_5_mass_silence_holds_routes_and_rescheduling_until_ten_minutes_after_a_host_responds() {
    let mut cluster = deployed(3, &[web()]);
    (0..3).for_each(|host| cluster.link(host, Link::Cut));
    cluster.run(1000);
    cluster.link(0, Link::Up);
    cluster.run(590);
    assert!(cluster.is_reachable(1) && cluster.is_reachable(2));
    assert_eq!(cluster.hosts_of("web"), [0, 1, 2]);
    cluster.run(20);
    assert_eq!(cluster.hosts_of("web"), [0, 0, 0, 1, 2]);
}

#[test]
fn the_clock_of_a_straggler_restarts_when_mass_silence_ends() {
    let mut cluster = deployed(3, &[web()]);
    (0..3).for_each(|host| cluster.link(host, Link::Cut));
    cluster.run(300);
    (0..2).for_each(|host| cluster.link(host, Link::Up));
    cluster.run(59);
    assert!(cluster.is_reachable(2));
    cluster.run(125);
    assert_eq!(cluster.hosts_of("web").len(), 4);
}

#[test]
fn h61_a_host_with_a_broken_mesh_comes_last() {
    let mut cluster = Cluster::new(3);
    cluster.views[0].mesh_failed = true;
    cluster.sim.deploy(&[web()]);
    cluster.converge();
    assert_eq!(cluster.hosts_of("web"), [1, 1, 2]);
}

#[test]
fn nothing_fails_over_from_or_to_an_outdated_agent() {
    for old in 0..2 {
        let mut cluster = deployed(2, &[("web", spec("web:1"))]);
        cluster.views[old].host.agent_version = "0.1.0".to_owned();
        cluster.link(0, Link::Cut);
        cluster.run(200);
        assert_eq!(cluster.hosts_of("web"), [0]);
        assert_eq!(cluster.check_fence(0), Ok(()));
    }
}

#[test]
fn a_host_whose_agent_would_delete_image_volumes_is_not_fenced() {
    let mut cluster = deployed(2, &[("web", spec("web:1"))]);
    cluster.link(0, Link::PoweredOff);
    cluster.run(60);
    std::sync::Arc::make_mut(&mut cluster.views[0].host.facts).docker = Some(Default::default());
    assert_eq!(cluster.check_fence(0), Ok(()));
    cluster.views[0].host.agent_version = "0.1.0".to_owned();
    assert!(cluster.check_fence(0).unwrap_err().contains("would delete image volumes"));
}

#[test]
fn fence_requires_a_host_for_stranded_replicas() {
    let mut cluster = deployed(2, &[("db", spec("db:1").volume("data"))]);
    cluster.link(0, Link::PoweredOff);
    cluster.run(60);
    assert_eq!(cluster.check_fence(0), Ok(()));
    cluster.mode(1, HostMode::Cordoned);
    assert!(cluster.check_fence(0).unwrap_err().contains("h1 is cordoned"));
}

#[test]
fn a_batch_keeps_a_service_on_all_of_its_hosts() {
    let mut cluster = deployed(3, &[web()]);
    cluster.sim.deploy(&[("web", spec("web:2").replicas(3))]);
    cluster.run(60);
    assert_eq!(cluster.sim.images("web"), ["web:2"; 3]);
    assert_eq!(cluster.hosts_of("web"), [0, 1, 2]);
}

#[test]
fn a_deployment_succeeds_after_a_failover() {
    for order in [Order::StartFirst, Order::StopFirst] {
        let mut cluster = deployed(3, &[web()]);
        cluster.link(0, Link::Cut);
        cluster.run(200);
        cluster.sim.deploy(&[("web", spec("web:2").replicas(3).order(order))]);
        cluster.run(200);
        assert!(!cluster.sim.is_deploying());
        assert_eq!(cluster.sim.state(), DeploymentState::Done);
        cluster.link(0, Link::Up);
        cluster.converge();
        assert_eq!(cluster.sim.images("web"), ["web:2"; 3]);
    }
}

#[test]
fn a_drain_starts_replacements_first_and_maintenance_stops_dependents_first() {
    let mut cluster = deployed(
        2,
        &[
            ("db", spec("db:1").volume("rows")),
            ("files", spec("files:1").volume("files").depends_on("db", Condition::Started)),
            ("api", spec("api:1").order(Order::StopFirst)),
            ("cron", spec("cron:1").singleton()),
        ],
    );
    cluster.mode(0, HostMode::Draining);
    for _ in 0..60 {
        cluster.run(1);
        assert!(cluster.sim.serving("api") >= 1);
    }
    assert_eq!(["db", "files", "api", "cron"].map(|it| cluster.hosts_of(it)), [[0], [0], [1], [1]]);
    cluster.stops.clear();
    cluster.mode(0, HostMode::Maintenance);
    cluster.run(10);
    assert_eq!(cluster.stops, ["files", "db"]);
    cluster.mode(0, HostMode::Normal);
    cluster.converge();
}

#[test]
fn seeded_faults_converge_without_wrong_stops_or_duplicate_singletons() {
    fault_sequences(crate::rounds(35, 100));
    fault_sequence(423);
}

#[test]
fn a_cancelled_drain_stops_a_singleton_at_most_for_its_move() {
    for seconds in 1..6 {
        let mut cluster = deployed(2, &[("cron", spec("cron:1").singleton())]);
        cluster.mode(0, HostMode::Draining);
        cluster.run(seconds);
        cluster.mode(0, HostMode::Normal);
        cluster.converge();
        assert_eq!(cluster.hosts_of("cron"), [cluster.stops.len()], "cancelled after {seconds} s");
    }
}

mod full {
    #[test]
    #[ignore = "runs in make test-full"]
    fn ten_thousand_fault_sequences() {
        super::fault_sequences(10_000);
    }
}

fn fault_sequences(sequences: u64) {
    let failed = (0..sequences).find(|seed| std::panic::catch_unwind(|| fault_sequence(*seed)).is_err());
    assert_eq!(failed, None, "the failing seed");
}

fn fault_sequence(seed: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let services = |random: &mut fastrand::Rng| {
        let [web, api, cron, db] =
            ["web", "api", "cron", "db"].map(|it| spec(&format!("{it}:{}", random.u8(1..3))));
        [
            ("web", web.replicas(random.u32(1..4)).spread()),
            ("api", api.order(Order::StopFirst)),
            ("cron", cron.singleton()),
            ("db", db.volume("data")),
        ]
    };
    let hosts = random.u8(2..5);
    let mut cluster = deployed(hosts, &services(&mut random));
    for _ in 0..12 {
        let host = usize::from(random.u8(..hosts));
        match random.u8(..11) {
            0 => cluster.link(host, Link::Cut),
            1 => cluster.link(host, Link::PoweredOff),
            2 | 3 => cluster.link(host, Link::Up),
            4 => cluster.mode(host, HostMode::Draining),
            5 => cluster.mode(host, HostMode::Maintenance),
            6 => cluster.mode(host, HostMode::Normal),
            7 => cluster.restart_server(),
            8 => cluster.fail_engine(host, random.u8(1..4)),
            _ if cluster.sim.is_deploying() => {}
            _ => cluster.sim.deploy(&services(&mut random)),
        }
        let seconds = [1, 5, 40][random.usize(..3)];
        (0..random.u8(1..8)).for_each(|_| cluster.tick(seconds));
    }
    for host in 0..usize::from(hosts) {
        cluster.link(host, Link::Up);
        cluster.mode(host, HostMode::Normal);
    }
    cluster.converge();
}
