//! Networks switch between internal and open in place: all replicas stay connected, and external access lasts only as
//! long as a running release allows it.

use host_proto::desired::{Egress, MountSource};
use hosting_model::hosting::{DeploymentState, Phase};
use hosting_model::service::Order;

use crate::world::{Behavior, Sim, spec};

/// Returns the egress policy of the only network in the desired state.
fn egress(sim: &Sim) -> Egress {
    let networks = sim.desired().networks;
    assert_eq!(networks.len(), 1, "{networks:?}");
    networks[0].egress
}

#[test]
fn toggling_internal_keeps_network_and_replicas() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").replicas(2)), ("db", spec("db:1"))]);
    sim.finish();
    let before = (sim.ids("web"), sim.ids("db"), sim.desired().networks[0].id.clone());
    assert_eq!(egress(&sim), Egress::Allow);
    for (internal, expected) in [(true, Egress::Deny), (false, Egress::Allow)] {
        let service_spec = |image| if internal { spec(image).internal() } else { spec(image) };
        sim.deploy(&[("web", service_spec("web:1").replicas(2)), ("db", service_spec("db:1"))]);
        sim.finish();
        assert_eq!(sim.state(), DeploymentState::Done);
        assert_eq!(egress(&sim), expected);
        assert_eq!((sim.ids("web"), sim.ids("db"), sim.desired().networks[0].id.clone()), before);
    }
}

#[test]
fn deployment_waits_for_isolation_until_timeout() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1"))]);
    sim.finish();
    sim.acknowledges(false);
    sim.deploy(&[("web", spec("web:1").internal())]);
    let started_at = sim.now();
    sim.steps(8);
    assert_eq!(egress(&sim), Egress::Deny);
    assert!(sim.is_deploying(), "nobody has said that the network is closed");
    sim.end();
    assert!((10_000..11_000).contains(&(sim.now() - started_at)), "{}", sim.now() - started_at);
    sim.deploy(&[("web", spec("web:1"))]);
    sim.finish();
    sim.acknowledges(true);
    sim.deploy(&[("web", spec("web:1").internal())]);
    let started_at = sim.now();
    sim.end();
    assert!(sim.now() - started_at < 2_000);
}

#[test]
fn network_stays_open_until_last_open_replica_is_gone() {
    let mut sim = Sim::new();
    sim.deploy(&[("web", spec("web:1").replicas(2).with_health_check())]);
    sim.finish();
    sim.deploy(&[("web", spec("web:2").replicas(2).with_health_check().internal())]);
    sim.watch(|sim| {
        let runs = |phase| sim.images_in("web", phase).contains(&"web:1".to_owned());
        let needs = [Phase::Serving, Phase::Draining].into_iter().any(runs);
        assert_eq!(egress(sim), if needs { Egress::Allow } else { Egress::Deny });
    });
    sim.finish();
    assert_eq!((sim.state(), egress(&sim)), (DeploymentState::Done, Egress::Deny));
}

#[test]
fn rollback_keeps_shared_network_and_restores_isolation() {
    for (behavior, order) in [
        (Behavior::Exits, Order::StopFirst),
        (Behavior::NoImage, Order::StopFirst),
        (Behavior::Exits, Order::StartFirst),
    ] {
        let mut sim = Sim::new();
        let db = |image| spec(image).order(order);
        sim.deploy(&[("web", spec("web:1").internal()), ("db", db("db:1").internal())]);
        sim.finish();
        let (web, network) = (sim.ids("web"), sim.desired().networks[0].id.clone());
        sim.set_behavior("db:2", behavior);
        sim.deploy(&[("web", spec("web:1")), ("db", db("db:2"))]);
        sim.finish();
        assert_eq!((sim.state(), sim.ids("web")), (DeploymentState::RolledBack, web));
        assert_eq!((egress(&sim), sim.desired().networks[0].id.clone()), (Egress::Deny, network));
        let attached = sim.desired().replicas.into_iter().flat_map(|it| it.networks).map(|it| it.network_id);
        assert!(attached.into_iter().all(|it| it == sim.desired().networks[0].id));
        // The same holds for later deployments.
        sim.deploy(&[("web", spec("web:1").internal().replicas(2)), ("db", db("db:1").internal())]);
        sim.finish();
        assert_eq!((sim.state(), egress(&sim)), (DeploymentState::Done, Egress::Deny));
    }
}

#[test]
fn release_with_undefined_volume_fails_with_reason() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1").unknown_volume("data"))]);
    sim.finish();
    assert_eq!((sim.state(), sim.count("db")), (DeploymentState::RolledBack, 0));
    let reason = "db: it references the undefined volume data; deploy files that define it";
    assert_eq!(sim.reason(), reason);
}

#[test]
fn mount_with_missing_source_is_never_omitted() {
    let mut sim = Sim::new();
    sim.deploy(&[("db", spec("db:1"))]);
    sim.finish();
    // Placement prevents this state. A host that receives it anyway refuses to create the replica.
    sim.mount_unplaced_volume("db", "data");
    let state = sim.desired();
    let MountSource::Volume { volume_id } = &state.replicas[0].mounts[0].source else {
        panic!("{:?}", state.replicas[0].mounts)
    };
    assert!(state.volumes.iter().all(|it| it.id != *volume_id));
}
