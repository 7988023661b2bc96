//! The rotation of host tokens (TOKEN).

use std::time::Duration;

use host_proto::Moment;
use host_proto::frame::Frame;
use host_proto::message::ToAgent;
use host_proto::server::{Input, Output};

use crate::fixture::Simulation;

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns a simulation whose host token has the given age.
fn with_token_of_age(age: Duration) -> Simulation {
    let mut sim = Simulation::new();
    sim.control.store.token_issued_at = Moment(sim.now.0 - age.as_millis() as u64);
    sim.restart_server();
    sim.settle();
    sim
}

fn rotations(sim: &Simulation) -> usize {
    sim.control.outputs.iter().filter(|output| matches!(output, Output::TokenRotated)).count()
}

#[test]
fn token_1_a_token_is_replaced_over_the_open_socket_after_thirty_days() {
    let mut sim = with_token_of_age(30 * DAY - 5 * MINUTE);
    let attempts = sim.attempts;
    sim.run_for(4 * MINUTE);
    assert_eq!(rotations(&sim), 0);
    sim.run_for(2 * MINUTE);
    assert_eq!((rotations(&sim), sim.attempts), (1, attempts));
    assert_ne!(sim.hosts[0].disk.token, "token-1");
    sim.run_for(DAY / 4);
    assert_eq!(rotations(&sim), 1);
}

#[test]
fn token_1_an_overdue_token_is_replaced_when_its_host_connects() {
    let mut sim = with_token_of_age(40 * DAY);
    sim.run_for(MINUTE);
    assert_eq!(rotations(&sim), 1);
}

#[test]
fn token_2_the_old_token_works_for_ten_minutes_after_the_confirmation() {
    let mut sim = with_token_of_age(30 * DAY);
    sim.run_for(MINUTE);
    assert_eq!(rotations(&sim), 1);
    assert!(sim.control.accepts_token(sim.now + 8 * MINUTE, "token-1"));
    assert!(!sim.control.accepts_token(sim.now + 10 * MINUTE, "token-1"));
    let grace = sim.control.store.tokens["token-1"].unwrap().since(sim.control.store.token_issued_at);
    assert_eq!(grace, 10 * MINUTE);
}

#[test]
fn token_3_unpersisted_token_is_not_confirmed_and_the_old_one_stays_valid() {
    let mut sim = with_token_of_age(30 * DAY - MINUTE);
    sim.host().disk.full = true;
    sim.run_for(2 * MINUTE);
    let error = "no space left on device".to_owned();
    assert!(sim.control.outputs.contains(&Output::TokenNotRotated { error }));
    assert_eq!((rotations(&sim), sim.hosts[0].disk.token.as_str()), (0, "token-1"));
    sim.host().disk.full = false;
    sim.run_for(60 * MINUTE);
    assert_eq!(rotations(&sim), 1, "it is tried again");
}

#[test]
fn token_3_a_crash_before_or_after_the_new_token_is_on_the_disk_leaves_one_that_works() {
    for after_persist in [false, true] {
        let mut sim = Simulation::connected();
        let now = sim.now;
        sim.control.store.tokens.insert("token-9".to_owned(), None);
        sim.control.store.pending = Some("token-9".to_owned());
        sim.control.send_to_current(now, Input::Rotate(host_proto::Secret::new("token-9")));
        if after_persist {
            // The request arrives, but the confirmation is lost.
            sim.run_for(Duration::from_millis(15));
            assert_eq!(sim.hosts[0].disk.token, "token-9");
        }
        sim.blackhole(0);
        sim.restart_host(0, false);
        sim.settle();
        let expected = if after_persist { "token-9" } else { "token-1" };
        assert_eq!(sim.hosts[0].disk.token, expected);
        assert_eq!(sim.control.store.token, expected, "a token that is shown is a token that is confirmed");
    }
}

#[test]
fn token_3_when_the_server_lost_the_new_token_the_previous_one_is_tried_once() {
    let mut sim = with_token_of_age(30 * DAY);
    sim.run_for(MINUTE);
    let lost = sim.hosts[0].disk.token.clone();
    sim.control.store.tokens.remove(&lost);
    sim.control.store.tokens.insert("token-1".to_owned(), None);
    sim.control.store.pending = None;
    let attempts = sim.attempts;
    sim.reset_connection(0);
    assert!(sim.run_until(MINUTE, |sim| sim.hosts[0].session.is_online()));
    assert_eq!(sim.attempts, attempts + 2);
}

#[test]
fn rotation_is_confirmed_only_by_the_matching_response() {
    let mut sim = Simulation::connected();
    sim.inject(0, true, r#"{"type":"token_rotated","re":"msg_77","data":{"ok":true}}"#);
    sim.inject(0, true, r#"{"type":"token_rotated","data":{"ok":true}}"#);
    sim.run_for(MINUTE);
    assert_eq!(rotations(&sim), 0);
    // The agent responds even to a request without an id.
    let rotate = host_proto::message::TokenRotate { host_token: host_proto::Secret::new("t"), grace_ms: 1 };
    let text = Frame::notification(ToAgent::TokenRotate(rotate)).encode().unwrap();
    sim.inject(0, false, &text);
    sim.run_for(MINUTE);
    assert_eq!(rotations(&sim), 0);
}
