//! Desired states: generations, epochs and coalescing (STATE, R26, R31, R32).

use std::time::Duration;

use host_proto::StateVersion;
use host_proto::agent::Event;
use host_proto::desired::DesiredState;
use host_proto::frame::Frame;
use host_proto::message::ToAgent;
use host_proto::server::{Input, Output};

use crate::fixture::Simulation;

const SECOND: Duration = Duration::from_secs(1);

fn offer(sim: &mut Simulation, epoch: &str, generation: u64) {
    let state = Box::new(DesiredState::empty(epoch, generation));
    let text = Frame::notification(ToAgent::DesiredState(state)).encode().unwrap();
    sim.inject(0, false, &text);
    sim.run_for(Duration::from_millis(50));
}

#[test]
fn state_5_a_state_is_fresh_only_until_the_connection_ends() {
    let mut sim = Simulation::connected();
    assert!(sim.hosts[0].session.is_fresh());
    sim.unreachable = true;
    sim.reset_connection(0);
    assert!(!sim.hosts[0].session.is_fresh());
    sim.unreachable = false;
    assert!(sim.run_until(60 * SECOND, |sim| sim.hosts[0].session.is_online()));
    assert!(!sim.hosts[0].session.is_fresh(), "it is online, and no state came yet");
    sim.run_for(SECOND);
    assert!(sim.hosts[0].session.is_fresh());
}

#[test]
fn state_5_restarted_agent_is_not_fresh_until_it_receives_a_state() {
    let mut sim = Simulation::connected();
    sim.unreachable = true;
    sim.restart_host(0, true);
    sim.run_for(60 * SECOND);
    assert!(!sim.hosts[0].session.is_fresh());
    assert_eq!(sim.hosts[0].session.position().unwrap().version, StateVersion::new("epoch-1", 2));
}

#[test]
fn state_6_rejects_stale_generation_within_an_epoch() {
    let mut sim = Simulation::connected();
    let applied = sim.hosts[0].applied.clone();
    offer(&mut sim, "epoch-1", 2);
    offer(&mut sim, "epoch-1", 1);
    assert_eq!(sim.hosts[0].applied, applied);
    let stale = |event: &&Event| matches!(event, Event::StaleState { applied: 2, .. });
    assert_eq!(sim.hosts[0].events.iter().filter(stale).count(), 2);
    offer(&mut sim, "epoch-9", 1);
    let (epoch, generation, _, adopt) = sim.hosts[0].applied.last().cloned().unwrap();
    assert_eq!((epoch.as_str(), generation, adopt), ("epoch-9", 1, true));
}

#[test]
fn state_7_first_state_of_an_epoch_is_always_adopted() {
    let mut sim = Simulation::connected();
    offer(&mut sim, "epoch-9", 5);
    offer(&mut sim, "epoch-9", 6);
    let adopt: Vec<bool> = sim.hosts[0].applied.iter().skip(2).map(|(.., adopt)| *adopt).collect();
    assert_eq!(adopt, [true, false]);
}

#[test]
fn state_13_generations_continue_after_a_server_restart() {
    let mut sim = Simulation::connected();
    sim.restart_server();
    let now = sim.now;
    sim.control.change_desired_state(now);
    sim.settle();
    sim.restart_server();
    sim.settle();
    sim.run_for(60 * SECOND);
    let generations = sim.hosts[0].generations();
    assert!(generations.windows(2).all(|pair| pair[0] < pair[1]), "{generations:?}");
    assert!(sim.hosts[0].applied.iter().all(|(epoch, ..)| epoch == "epoch-1"));
}

#[test]
fn state_13_a_store_that_was_rolled_back_begins_a_new_epoch_and_adopts() {
    let mut sim = Simulation::connected();
    let backup = sim.control.store.clone();
    for _ in 0..5 {
        let now = sim.now;
        sim.control.change_desired_state(now);
        sim.settle();
    }
    let ratchet = sim.control.store.ratchet.clone();
    sim.control.store = backup;
    sim.control.store.ratchet = ratchet;
    sim.control.desired = 1;
    sim.restart_server();
    sim.settle();
    assert!(sim.control.outputs.contains(&Output::StoreIsBehind { applied: 7 }));
    let new: Vec<(u64, bool)> = sim.hosts[0]
        .applied
        .iter()
        .filter(|(epoch, ..)| epoch != "epoch-1")
        .map(|(_, generation, _, adopt)| (*generation, *adopt))
        .collect();
    assert_eq!(new, [(1, true), (2, false)]);
}

#[test]
fn changes_are_sent_immediately_then_coalesced_for_200_ms() {
    let mut sim = Simulation::connected();
    sim.run_for(SECOND);
    let before = sim.hosts[0].applied.len();
    let start = sim.now;
    sim.control.change_desired_state(start);
    sim.run_for(Duration::from_millis(15));
    assert_eq!(sim.hosts[0].applied.len(), before + 1, "the first goes out at once");
    for _ in 0..100 {
        let now = sim.now;
        sim.control.change_desired_state(now);
        sim.run_for(Duration::from_millis(10));
    }
    sim.settle();
    let sent = sim.hosts[0].applied.len() - before;
    assert!((5..=7).contains(&sent), "{sent} states in {:?}", sim.now.since(start));
}

#[test]
fn noop_plan_delays_the_next_change_only_briefly() {
    let mut sim = Simulation::connected();
    sim.run_for(SECOND);
    let before = sim.hosts[0].applied.len();
    let now = sim.now;
    sim.control.notify_changed(now);
    sim.run_for(Duration::from_millis(5));
    let now = sim.now;
    sim.control.change_desired_state(now);
    sim.run_for(Duration::from_millis(40));
    assert_eq!(sim.hosts[0].applied.len(), before + 1, "it waits as after one that was sent");
}

#[test]
fn unchanged_state_is_not_sent_and_uses_no_generation() {
    let mut sim = Simulation::connected();
    let (sent, version) = (sim.hosts[0].applied.len(), sim.control.store.version.clone());
    for _ in 0..10 {
        let now = sim.now;
        sim.control.notify_changed(now);
        sim.run_for(SECOND);
    }
    assert_eq!((sim.hosts[0].applied.len(), sim.control.store.version.clone()), (sent, version));
}

fn change(sim: &mut Simulation) {
    let now = sim.now;
    sim.control.change_desired_state(now);
    sim.settle();
}

#[test]
fn deltas_follow_the_first_state_of_a_connection_if_both_sides_announce_them() {
    let mut sim = Simulation::connected();
    let before = sim.control.deltas;
    change(&mut sim);
    assert_eq!(sim.control.deltas, before + 1);
    sim.reset_connection(0);
    sim.settle();
    assert_eq!(sim.control.deltas, before + 1, "a connection begins with a whole state");
    sim.control.settings.features.clear();
    sim.reset_connection(0);
    sim.settle();
    change(&mut sim);
    assert_eq!(sim.control.deltas, before + 1);
}

#[test]
fn failed_delta_is_followed_by_whole_states_on_the_same_connection() {
    let mut sim = Simulation::connected();
    // The host now has a base that the server does not know.
    offer(&mut sim, "epoch-1", 1);
    sim.control.expects_failed_delta = true;
    let (deltas, attempts, applied) = (sim.control.deltas, sim.attempts, sim.hosts[0].applied.len());
    change(&mut sim);
    change(&mut sim);
    assert_eq!((sim.control.deltas, sim.attempts), (deltas + 1, attempts));
    assert_eq!(sim.hosts[0].applied.len(), applied + 2);
    assert!(sim.control.outputs.iter().any(|it| matches!(it, Output::NotSent { .. })));
}

#[test]
fn delta_refers_to_the_last_state_written_and_not_to_one_that_was_replaced() {
    let mut sim = Simulation::connected();
    sim.run_for(SECOND);
    sim.control.holds_writes = true;
    change(&mut sim);
    let deltas = sim.control.deltas;
    // These two share a line that the host has never received.
    for keep_releases in [90, 91] {
        let mut state = DesiredState::empty("epoch-1", keep_releases.into());
        (state.dns.ttl_s, state.gc.keep_releases) = (5, keep_releases);
        let now = sim.now;
        sim.control.send_to_current(now, Input::Desired(Box::new((&state).into())));
    }
    sim.control.holds_writes = false;
    let now = sim.now;
    sim.control.send_to_current(now, Input::Sent);
    sim.run_for(SECOND);
    assert!(sim.hosts[0].runs(91));
    assert_eq!(sim.control.deltas, deltas + 1);
}
