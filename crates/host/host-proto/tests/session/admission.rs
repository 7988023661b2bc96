//! Admission when several machines claim to be the same host (CONNECT-7, R11 to R14).

use std::time::Duration;

use host_proto::agent::{Event, OfflineCause};
use host_proto::message::CloseCode;
use host_proto::server::{Alert, Output};

use crate::fixture::Simulation;
use crate::host::Host;

const MINUTE: Duration = Duration::from_secs(60);

fn is_duplicate(sim: &Simulation, agent: usize) -> bool {
    let duplicate = |event: &Event| matches!(event, Event::Offline { cause: OfflineCause::Duplicate, retry_in, .. } if *retry_in >= Some(5 * MINUTE));
    sim.hosts[agent].events.iter().any(duplicate)
}

fn close_codes(sim: &Simulation) -> Vec<CloseCode> {
    let code = |output: &Output| match output {
        Output::Close { code, .. } => Some(*code),
        _ => None,
    };
    sim.control.outputs.iter().filter_map(code).collect()
}

/// Starts a second machine from a copy of the first one's disk.
fn start_clone(sim: &mut Simulation, boot_id: &str, machine_id: &str) {
    let mut copy = Host::from_disk(sim.hosts[0].disk.clone(), boot_id, 99);
    copy.machine_id = machine_id.to_owned();
    sim.hosts.push(copy);
    sim.start(1);
}

#[test]
fn connect_7_another_machine_with_the_same_token_is_refused_and_the_first_stays() {
    let mut sim = Simulation::connected();
    start_clone(&mut sim, "boot-2", "machine-2");
    sim.run_for(MINUTE);
    assert!(is_duplicate(&sim, 1));
    assert!(sim.hosts[0].session.is_online() && sim.control.is_online());
    assert_eq!(close_codes(&sim), [CloseCode::DuplicateHost]);
    assert!(matches!(sim.control.alerts[..], [Alert::OtherMachine { .. }]));
    assert_eq!(sim.hosts[0].events.len(), 1, "the first notices nothing");
}

#[test]
fn connect_7_rejects_another_machine_while_the_first_is_offline() {
    let mut sim = Simulation::connected();
    sim.unreachable = true;
    sim.reset_connection(0);
    sim.unreachable = false;
    start_clone(&mut sim, "boot-2", "machine-2");
    sim.run_for(Duration::from_millis(500));
    assert!(is_duplicate(&sim, 1));
}

#[test]
fn connect_7_rejects_a_clone_while_the_original_responds() {
    let mut sim = Simulation::connected();
    start_clone(&mut sim, "boot-2", "machine-1");
    sim.run_for(MINUTE);
    assert!(is_duplicate(&sim, 1));
    assert!(sim.hosts[0].session.is_online());
    assert!(matches!(sim.control.alerts[..], [Alert::CloneDetected { .. }]), "{:?}", sim.control.alerts);
}

#[test]
fn connect_7_reconnect_replaces_half_open_connection_immediately() {
    let mut sim = Simulation::connected();
    sim.blackhole(0);
    sim.restart_host(0, true);
    assert!(sim.run_until(Duration::from_secs(1), |sim| sim.hosts[0].session.is_fresh()));
    assert_eq!(close_codes(&sim), [CloseCode::Replaced]);
    assert_eq!(sim.control.alerts, []);
}

#[test]
fn admits_rebooted_machine_after_probe_times_out() {
    let mut sim = Simulation::connected();
    sim.blackhole(0);
    sim.host().boot_id = "boot-2".to_owned();
    sim.restart_host(0, true);
    assert!(!sim.run_until(Duration::from_millis(4_900), |sim| sim.hosts[0].session.is_online()));
    assert!(sim.run_until(Duration::from_millis(300), |sim| sim.hosts[0].session.is_online()));
    sim.settle();
    assert_eq!(sim.control.alerts, []);
}

#[test]
fn admits_rolled_back_disk_with_an_alert() {
    let mut sim = Simulation::connected();
    let snapshot = sim.hosts[0].disk.clone();
    for _ in 0..3 {
        sim.reset_connection(0);
        sim.settle();
    }
    sim.hosts[0].disk.secret = snapshot.secret;
    sim.restart_host(0, false);
    sim.settle();
    assert_eq!(sim.control.alerts, [Alert::RolledBack]);
}

#[test]
fn a_full_disk_does_not_lock_a_host_out() {
    let mut sim = Simulation::connected();
    sim.host().disk.full = true;
    for _ in 0..5 {
        sim.restart_host(0, false);
        sim.settle();
        sim.run_for(2 * MINUTE);
    }
    assert_eq!(sim.control.alerts, []);
}

#[test]
fn locks_out_alternating_clones() {
    let mut sim = Simulation::connected();
    start_clone(&mut sim, "boot-2", "machine-1");
    sim.run_for(Duration::from_secs(1));
    for turn in 0..6 {
        // The connected machine drops briefly and the other one connects.
        let (connected, other) = if turn % 2 == 0 { (0, 1) } else { (1, 0) };
        sim.reset_connection(connected);
        sim.restart_host(other, false);
        sim.run_for(Duration::from_secs(20));
    }
    assert!(sim.control.alerts.iter().any(|alert| matches!(alert, Alert::Flapping { .. })));
    let locked_out = |event: &Event| matches!(event, Event::Offline { cause: OfflineCause::Duplicate, retry_in, .. } if *retry_in >= Some(14 * MINUTE));
    assert!(sim.hosts.iter().any(|host| host.events.iter().any(locked_out)));
}

#[test]
fn repeated_reboots_are_not_taken_for_a_clone() {
    let mut sim = Simulation::connected();
    for reboot in 0..5 {
        sim.hosts[0].boot_id = format!("reboot-{reboot}");
        sim.restart_host(0, true);
        sim.run_for(Duration::from_secs(20));
        assert!(sim.hosts[0].session.is_online());
    }
    assert_eq!(sim.control.alerts, []);
}
