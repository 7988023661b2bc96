//! Other containers on a replica's volume, and the foreign containers that an adoption stops and restores.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod world;

use host_proto::desired::{DesiredRun, Original, Takeover};
use host_proto::inventory::{ComposeService, ForeignContainer, Storage, StorageMount};
use reconcile::takeover::inventory;
use reconcile::{Action, ContainerState, StepErrorKind};
use serde_json::json;

use crate::world::{World, state, volume};

/// Returns two services that each claim exclusive access to the same volume.
fn competing_writers() -> World {
    let mut world = World::new(state(2));
    world.desired.volumes.push(volume(1));
    for (spec, service) in world.desired.replicas.iter_mut().zip(["svc_db", "svc_postgres"]) {
        spec.service_id = service.parse().unwrap();
        spec.mounts =
            serde_json::from_value(json!([{"type": "volume", "volume_id": "vol_1", "target": "/data"}]))
                .unwrap();
        spec.sole_writer.insert("/data".to_owned(), Default::default());
    }
    world
}

fn running(world: &mut World) -> Vec<String> {
    world.containers().iter().filter(|it| it.is_active()).map(|it| it.replica_id.to_string()).collect()
}

fn compose_container(id: &str, running: bool) -> ForeignContainer {
    let compose = Some(ComposeService { restart: "always".to_owned(), ..ComposeService::default() });
    let mounts =
        vec![StorageMount { storage: Storage::volume("muster-data-1", None), ..StorageMount::default() }];
    ForeignContainer {
        id: id.to_owned(),
        name: format!("wiki-{id}-1"),
        running,
        compose,
        mounts,
        ..ForeignContainer::default()
    }
}

#[test]
fn a_second_writer_starts_only_when_the_first_has_exited() {
    let mut world = competing_writers();
    world.settle();
    assert_eq!(running(&mut world), ["rep_1"]);
    world.desired.replicas.remove(0);
    world.desired.removals.replicas = 1;
    world.execute(world.plan(), &mut |action| action.stops().then_some(StepErrorKind::Retry));
    assert_eq!(running(&mut world), ["rep_1"], "the stop failed");
    world.retries.retry_now();
    world.settle();
    assert_eq!(running(&mut world), ["rep_2"]);
}

#[test]
fn services_that_share_a_volume_on_purpose_and_jobs_run_together() {
    let mut world = competing_writers();
    world.spec(2).sole_writer.insert("/data".to_owned(), ["svc_db".parse().unwrap()].into());
    world.settle();
    assert_eq!(running(&mut world), ["rep_1", "rep_2"]);
    let mut world = competing_writers();
    world.spec(2).desired = DesiredRun::Job;
    world.settle();
    assert_eq!(world.container("rep_2").state, ContainerState::Created);
}

#[test]
fn a_foreign_writer_holds_back_first_starts_restarts_and_jobs() {
    let mut world = competing_writers();
    world.settle();
    world.spec(2).desired = DesiredRun::Job;
    world.container("rep_1").state = ContainerState::Exited;
    world.actual.foreign.push(compose_container("db", true));
    let plan = world.plan();
    let waits = "waiting for wiki-db-1 to stop, because it writes to volume muster-data-1";
    assert!(
        plan.is_idle() && plan.held.len() == 2 && plan.held.iter().all(|it| it.reason.to_string() == waits),
        "{plan}"
    );
    world.actual.foreign[0].mounts[0].read_only = true;
    world.settle();
    assert_eq!(running(&mut world), ["rep_1"]);
}

#[test]
fn a_volume_that_binds_a_host_path_waits_for_the_writer_of_that_path() {
    let mut world = competing_writers();
    world.desired.volumes[0].options =
        serde_json::from_value(json!({"o": "bind", "device": "/srv/pg"})).unwrap();
    let mut other = ForeignContainer { image: "nginx:2".to_owned(), ..compose_container("db", true) };
    other.mounts[0].storage = Storage::host_path("/srv/pg");
    world.actual.foreign.push(other);
    world.settle();
    assert_eq!(running(&mut world), [""; 0]);
}

#[test]
fn state_8_a_takeover_stops_only_the_containers_that_it_names_and_restores_them() {
    let mut world = World::settled(state(0));
    world.actual.foreign = [("db", true), ("app", true), ("init", false), ("other", true)]
        .map(|(id, runs)| compose_container(id, runs))
        .into();
    let before = world.actual.foreign.clone();
    let original = |(it, stage): (&ForeignContainer, u32)| Original {
        id: it.id.clone(),
        name: it.name.clone(),
        running: it.running,
        restart: "always".to_owned(),
        stage,
    };
    world.desired.takeovers.push(Takeover {
        id: "t".to_owned(),
        stop: true,
        containers: before.iter().zip([0, 2, 1]).map(original).collect(),
    });
    let progress =
        |world: &World| inventory(&world.desired, &world.actual).unwrap().takeovers.get("t").copied();
    world.fresh = false;
    assert!(world.plan().is_idle() && progress(&world).is_none(), "a cached state stops nothing");
    world.fresh = true;
    world.settle();
    let stopped: Vec<_> =
        world.executed.iter().filter(|it| matches!(it, Action::Suspend { .. })).cloned().collect();
    assert_eq!(stopped, ["app", "init", "db"].map(|id| Action::Suspend { container: id.to_owned() }));
    assert_eq!((progress(&world), &world.actual.foreign[3]), (Some(true), &before[3]));

    world.desired.takeovers[0].stop = false;
    assert_eq!(progress(&world), None);
    world.settle();
    assert_eq!((progress(&world), &world.actual.foreign), (Some(false), &before));
    world.actual.foreign[0].running = false;
    assert!(world.plan().is_idle(), "one that exits again is left to its restart policy");
}
