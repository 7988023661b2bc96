//! Admission when several machines claim to be the same host (CONNECT-7, R11 to R14).

use std::time::Duration;

use host_proto::agent::{Event, OfflineCause};
use host_proto::message::CloseCode;
use host_proto::server::{Alert, Output};

use crate::host::Host;
use crate::world::World;

const MINUTE: Duration = Duration::from_secs(60);

fn is_duplicate(world: &World, agent: usize) -> bool {
    let duplicate = |event: &Event| matches!(event, Event::Offline { cause: OfflineCause::Duplicate, retry_in, .. } if *retry_in >= Some(5 * MINUTE));
    world.hosts[agent].events.iter().any(duplicate)
}

fn close_codes(world: &World) -> Vec<CloseCode> {
    let code = |output: &Output| match output {
        Output::Close { code, .. } => Some(*code),
        _ => None,
    };
    world.control.outputs.iter().filter_map(code).collect()
}

/// Starts a second machine from a copy of the first one's disk.
fn start_clone(world: &mut World, boot_id: &str, machine_id: &str) {
    let mut copy = Host::from_disk(world.hosts[0].disk.clone(), boot_id, 99);
    copy.machine_id = machine_id.to_owned();
    world.hosts.push(copy);
    world.start(1);
}

#[test]
fn connect_7_another_machine_with_the_same_token_is_refused_and_the_first_stays() {
    let mut world = World::connected();
    start_clone(&mut world, "boot-2", "machine-2");
    world.run_for(MINUTE);
    assert!(is_duplicate(&world, 1));
    assert!(world.hosts[0].session.is_online() && world.control.is_online());
    assert_eq!(close_codes(&world), [CloseCode::DuplicateHost]);
    assert!(matches!(world.control.alerts[..], [Alert::OtherMachine { .. }]));
    assert_eq!(world.hosts[0].events.len(), 1, "the first notices nothing");
}

#[test]
fn connect_7_rejects_another_machine_while_the_first_is_offline() {
    let mut world = World::connected();
    world.unreachable = true;
    world.reset_connection(0);
    world.unreachable = false;
    start_clone(&mut world, "boot-2", "machine-2");
    world.run_for(Duration::from_millis(500));
    assert!(is_duplicate(&world, 1));
}

#[test]
fn connect_7_rejects_a_clone_while_the_original_responds() {
    let mut world = World::connected();
    start_clone(&mut world, "boot-2", "machine-1");
    world.run_for(MINUTE);
    assert!(is_duplicate(&world, 1));
    assert!(world.hosts[0].session.is_online());
    assert!(matches!(world.control.alerts[..], [Alert::CloneDetected { .. }]), "{:?}", world.control.alerts);
}

#[test]
fn connect_7_reconnect_replaces_half_open_connection_immediately() {
    let mut world = World::connected();
    world.blackhole(0);
    world.restart_host(0, true);
    assert!(world.run_until(Duration::from_secs(1), |world| world.hosts[0].session.is_fresh()));
    assert_eq!(close_codes(&world), [CloseCode::Replaced]);
    assert_eq!(world.control.alerts, []);
}

#[test]
fn admits_rebooted_machine_after_probe_times_out() {
    let mut world = World::connected();
    world.blackhole(0);
    world.host().boot_id = "boot-2".to_owned();
    world.restart_host(0, true);
    assert!(!world.run_until(Duration::from_millis(4_900), |world| world.hosts[0].session.is_online()));
    assert!(world.run_until(Duration::from_millis(300), |world| world.hosts[0].session.is_online()));
    world.settle();
    assert_eq!(world.control.alerts, []);
}

#[test]
fn admits_rolled_back_disk_with_an_alert() {
    let mut world = World::connected();
    let snapshot = world.hosts[0].disk.clone();
    for _ in 0..3 {
        world.reset_connection(0);
        world.settle();
    }
    world.hosts[0].disk.secret = snapshot.secret;
    world.restart_host(0, false);
    world.settle();
    assert_eq!(world.control.alerts, [Alert::RolledBack]);
}

#[test]
fn a_full_disk_does_not_lock_a_host_out() {
    let mut world = World::connected();
    world.host().disk.full = true;
    for _ in 0..5 {
        world.restart_host(0, false);
        world.settle();
        world.run_for(2 * MINUTE);
    }
    assert_eq!(world.control.alerts, []);
}

#[test]
fn locks_out_alternating_clones() {
    let mut world = World::connected();
    start_clone(&mut world, "boot-2", "machine-1");
    world.run_for(Duration::from_secs(1));
    for turn in 0..6 {
        // The connected machine drops briefly and the other one connects.
        let (connected, other) = if turn % 2 == 0 { (0, 1) } else { (1, 0) };
        world.reset_connection(connected);
        world.restart_host(other, false);
        world.run_for(Duration::from_secs(20));
    }
    assert!(world.control.alerts.iter().any(|alert| matches!(alert, Alert::Flapping { .. })));
    let locked_out = |event: &Event| matches!(event, Event::Offline { cause: OfflineCause::Duplicate, retry_in, .. } if *retry_in >= Some(14 * MINUTE));
    assert!(world.hosts.iter().any(|host| host.events.iter().any(locked_out)));
}

#[test]
fn repeated_reboots_are_not_taken_for_a_clone() {
    let mut world = World::connected();
    for reboot in 0..5 {
        world.hosts[0].boot_id = format!("reboot-{reboot}");
        world.restart_host(0, true);
        world.run_for(Duration::from_secs(20));
        assert!(world.hosts[0].session.is_online());
    }
    assert_eq!(world.control.alerts, []);
}
