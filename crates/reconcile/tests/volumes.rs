//! When volumes are created, kept, deleted and reported as left.

mod world;

use host_proto::desired::{DesiredRun, VolumeState};
use reconcile::Seen;
use world::{World, check, state, volume};

#[test]
fn r43_a_volume_goes_only_with_its_confirmation_and_when_nothing_uses_it() {
    let mut desired = state(1);
    desired.volumes.push(volume(1));
    let mut world = World::settled(desired);
    world.container("rep_1").volumes.insert("muster-data-1".to_owned());
    world.desired.volumes[0].state = VolumeState::Delete;
    let listed = std::mem::replace(&mut world.actual.volumes, Seen::Unknown("the engine is busy".to_owned()));
    check(
        &world,
        "deferred:
           ! volume muster-data-1: unknown: the engine is busy",
    );
    world.actual.volumes = listed;
    let refused = "deferred:
        ! volume muster-data-1: not removed: the desired state announced fewer removals";
    check(&world, refused);
    assert_eq!(world.plan().refused.volumes, 1);
    world.desired.removals.volumes = 1;
    check(
        &world,
        "deferred:
           ! volume muster-data-1: not deleted: the confirmation does not name this volume",
    );
    world.desired.volumes[0].delete_confirmation = Some("vol_1".to_owned());
    check(
        &world,
        "deferred:
           ! volume muster-data-1: waiting for shop-web-1 to be removed",
    );
    world.spec(1).desired = DesiredRun::Absent;
    check(
        &world,
        "replicas:
           - shop/web-1: stop within 10 s, remove
         no longer needed:
           - volume muster-data-1: delete muster-data-1 and its data",
    );
    world.settle();
    assert!(world.volumes().ours.is_empty());
}

#[test]
fn a_volume_that_the_state_does_not_list_any_more_is_kept() {
    let mut desired = state(0);
    desired.volumes.push(volume(1));
    let mut world = World::settled(desired);
    world.desired.volumes.clear();
    world.desired.removals.volumes = 9;
    check(&world, "nothing to do");
}

/// As after a restore of the control plane: what was deployed after the back-up and is deployed again has other identifiers.
#[test]
fn state_7_a_volume_is_not_made_anew_beside_one_of_its_name_that_the_control_plane_does_not_know() {
    let mut desired = state(0);
    desired.volumes.push(volume(1));
    let mut world = World::settled(desired);
    world.desired.volumes = vec![volume(2)];
    check(
        &world,
        "deferred:
           ! volume muster-data-2: this host has muster-data-1, an earlier volume of this name that is unknown to the control \
         plane and may hold the data. Copy what you need, remove it with docker volume rm, and deploy again",
    );
    // Two that the control plane knows are its own business, as when one of them is on its way out.
    world.desired.volumes.push(volume(1));
    check(
        &world,
        "volumes:
           + volume muster-data-2: create muster-data-2",
    );
    world.settle();
    world.volumes().ours.remove("vol_2");
    world.desired.volumes.pop();
    world.volumes().ours.remove("vol_1");
    check(
        &world,
        "volumes:
           + volume muster-data-2: create muster-data-2",
    );
}

#[test]
fn only_volumes_that_the_state_does_not_list_are_reported_as_left() {
    let mut desired = state(0);
    desired.volumes = vec![volume(1), volume(2)];
    let mut world = World::settled(desired);
    world.desired.volumes.pop();
    let left = reconcile::volumes::left(&world.desired, &world.actual, 10).unwrap();
    assert_eq!(left.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["muster-data-2"]);
}
