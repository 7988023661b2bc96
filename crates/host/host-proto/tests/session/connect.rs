//! Connection setup, keepalive and reconnection (CONNECT, R14 to R18).

use std::time::Duration;

use host_proto::agent::{Event, OfflineCause};
use host_proto::message::CloseCode;
use host_proto::server::{Input, Output};

use crate::fixture::Simulation;

const MINUTE: Duration = Duration::from_secs(60);

fn offline_events(sim: &Simulation) -> Vec<(OfflineCause, Option<Duration>)> {
    let mut found = Vec::new();
    for event in &sim.hosts[0].events {
        if let Event::Offline { cause: reason, retry_in, .. } = event {
            found.push((*reason, *retry_in));
        }
    }
    found
}

fn close_codes(sim: &Simulation) -> Vec<CloseCode> {
    let code = |output: &Output| match output {
        Output::Close { code, .. } => Some(*code),
        _ => None,
    };
    sim.control.outputs.iter().filter_map(code).collect()
}

#[test]
fn connect_3_and_connect_4_hello_is_acknowledged_and_followed_by_a_newer_state() {
    let mut sim = Simulation::connected();
    assert!(matches!(sim.control.outputs[0], Output::Hello(_)));
    assert!(matches!(sim.hosts[0].events[0], Event::Online(_)));
    assert_eq!(sim.hosts[0].generations(), [1, 2], "the first is one to adopt, the second is not");
    sim.reset_connection(0);
    sim.settle();
    sim.run_for(MINUTE);
    assert_eq!(sim.hosts[0].generations(), [1, 2, 3], "one more, though nothing changed");
}

#[test]
fn a_socket_without_a_hello_is_closed_after_five_seconds() {
    use host_proto::server::{Session, Settings};
    let start = host_proto::Moment(0);
    let mut session = Session::new(start, Settings::default());
    assert_eq!(session.poll_timeout(), Some(start + Duration::from_secs(5)));
    session.handle(start + Duration::from_secs(5), Input::Timer);
    assert!(matches!(session.poll_output(), Some(Output::Send(text)) if text.contains("bad_message")));
    let reason = CloseCode::BadMessage.reason().to_owned();
    assert_eq!(session.poll_output(), Some(Output::Close { code: CloseCode::BadMessage, reason }));
    assert_eq!(session.poll_timeout(), None);
}

#[test]
fn connect_5_pings_keep_an_idle_connection_open() {
    let mut sim = Simulation::connected();
    sim.run_for(60 * MINUTE);
    assert_eq!((offline_events(&sim), close_codes(&sim)), (vec![], vec![]));
    assert_eq!(sim.attempts, 1);
}

#[test]
fn connect_5_sixty_seconds_of_silence_close_the_socket_on_both_sides() {
    let mut sim = Simulation::connected();
    sim.blackhole(0);
    sim.unreachable = true;
    assert!(!sim.run_until(Duration::from_millis(59_500), |sim| {
        !sim.hosts[0].session.is_online() || !sim.control.is_online()
    }));
    let both = |sim: &Simulation| !sim.hosts[0].session.is_online() && !sim.control.is_online();
    assert!(sim.run_until(Duration::from_secs(2), both));
    assert_eq!(close_codes(&sim), [CloseCode::IdleTimeout]);
}

#[test]
fn connect_6_reconnect_backoff_has_jitter_within_1_to_30_seconds() {
    let mut sim = Simulation::connected();
    sim.unreachable = true;
    sim.reset_connection(0);
    sim.run_for(20 * MINUTE);
    let delays: Vec<Duration> = offline_events(&sim).into_iter().filter_map(|(_, delay)| delay).collect();
    assert!(delays.len() > 40);
    assert!(delays[0] <= Duration::from_secs(2) && delays[1] <= Duration::from_secs(4), "{delays:?}");
    let bounds = Duration::from_secs(1)..=Duration::from_secs(30);
    assert!(delays.iter().all(|pause| bounds.contains(pause)), "{delays:?}");
    let late = &delays[6..];
    assert!(late.iter().any(|pause| *pause < Duration::from_secs(10)), "no jitter: {late:?}");
    assert!(late.iter().any(|pause| *pause > Duration::from_secs(20)), "never long: {late:?}");
}

#[test]
fn connect_6_at_most_forty_attempts_in_ten_minutes_of_503() {
    for seed in 0..50 {
        let mut sim = Simulation::new();
        sim.hosts[0] = crate::host::Host::new("boot-1", seed);
        sim.reject_with = Some((503, None));
        sim.attempts = 0;
        sim.start(0);
        sim.run_for(10 * MINUTE);
        assert!(sim.attempts <= 40, "{} attempts with seed {seed}", sim.attempts);
    }
}

#[test]
fn connect_6_backoff_resets_only_after_a_stable_connection() {
    let mut sim = Simulation::connected();
    for _ in 0..8 {
        sim.reset_connection(0);
        assert!(sim.run_until(MINUTE, |sim| sim.hosts[0].session.is_online()));
    }
    let flapping: Duration = offline_events(&sim).iter().filter_map(|(_, delay)| *delay).skip(4).sum();
    assert!(flapping > Duration::from_secs(20), "{:?}", offline_events(&sim));
    sim.run_for(2 * MINUTE);
    sim.reset_connection(0);
    let (_, delay) = offline_events(&sim).pop().unwrap();
    assert!(delay.unwrap() <= Duration::from_secs(2), "{delay:?}");
}

#[test]
fn connect_6_honours_retry_after() {
    let mut sim = Simulation::new();
    sim.reject_with = Some((503, Some(Duration::from_secs(90))));
    sim.reset_connection(0);
    sim.run_for(MINUTE);
    let (_, delay) = offline_events(&sim).pop().unwrap();
    assert!(delay.unwrap() >= Duration::from_secs(90), "{delay:?}");
}

#[test]
fn goodbye_sets_the_reconnect_delay() {
    let mut sim = Simulation::connected();
    let reconnect_after = Duration::from_millis(17_300);
    let goodbye = Input::Goodbye { reason: "restart".to_owned(), reconnect_after };
    sim.control.send_to_current(sim.now, goodbye);
    sim.run_for(Duration::from_secs(1));
    assert_eq!(close_codes(&sim), [CloseCode::Restart]);
    assert_eq!(offline_events(&sim), [(OfflineCause::Unreachable, Some(reconnect_after))]);
    sim.run_for(Duration::from_secs(20));
    assert!(sim.hosts[0].session.is_online());
}

#[test]
fn connect_8_unauthorized_agent_keeps_its_token_and_retries_after_five_minutes() {
    let mut sim = Simulation::connected();
    sim.control.store.tokens.clear();
    sim.reset_connection(0);
    sim.run_for(MINUTE);
    let (reason, delay) = offline_events(&sim).pop().unwrap();
    assert_eq!(reason, OfflineCause::Unauthorized);
    assert!((5 * MINUTE..=6 * MINUTE).contains(&delay.unwrap()), "{delay:?}");
    assert_eq!(sim.hosts[0].disk.token, "token-1");
    sim.control.store.tokens.insert("token-1".to_owned(), None);
    sim.run_for(7 * MINUTE);
    assert!(sim.hosts[0].session.is_online());
}

#[test]
fn removed_host_never_reconnects_and_keeps_its_state() {
    let mut sim = Simulation::connected();
    let removed = Input::Removed { reason: "sold".to_owned() };
    sim.control.send_to_current(sim.now, removed);
    sim.run_for(60 * MINUTE);
    assert_eq!(sim.attempts, 1);
    assert_eq!(close_codes(&sim), [CloseCode::HostRemoved]);
    assert_eq!(sim.hosts[0].events.last(), Some(&Event::Removed { reason: "sold".to_owned() }));
    assert_eq!(sim.hosts[0].disk.token, "token-1");
}

#[test]
fn stopped_agent_sends_goodbye() {
    let mut sim = Simulation::connected();
    let now = sim.now;
    let stop = host_proto::agent::Input::Stop { reason: "upgrade".to_owned() };
    sim.host().session.handle(now, stop);
    sim.run_for(MINUTE);
    assert!(sim.control.outputs.contains(&Output::Disconnected { reason: "upgrade".to_owned() }));
    assert_eq!(offline_events(&sim), [(OfflineCause::Stopped, None)]);
    assert_eq!(sim.attempts, 1);
}

#[test]
fn three_bad_messages_in_a_row_end_the_connection_and_two_do_not() {
    let mut sim = Simulation::connected();
    for _ in 0..2 {
        sim.inject(0, true, "{}");
    }
    sim.inject(0, true, r#"{"type":"pong","data":{"seq":1,"t_us":1}}"#);
    for _ in 0..2 {
        sim.inject(0, true, r#"{"type":"pong","data":7}"#);
    }
    sim.run_for(Duration::from_secs(1));
    assert_eq!(close_codes(&sim), []);
    sim.inject(0, true, "nonsense");
    sim.run_for(Duration::from_secs(1));
    assert_eq!(close_codes(&sim), [CloseCode::BadMessage]);
    sim.settle();
}

#[test]
fn unknown_message_types_keep_the_connection_open() {
    let mut sim = Simulation::connected();
    for to_server in [true, false] {
        for _ in 0..5 {
            sim.inject(0, to_server, r#"{"type":"teleport","id":"msg_9","data":{"to":"mars"}}"#);
            sim.inject(0, to_server, r#"{"type":"teleport","data":{"to":"mars"}}"#);
        }
    }
    sim.run_for(MINUTE);
    assert_eq!((close_codes(&sim), sim.attempts), (vec![], 1));
    // Each side responds to the messages with an id. The agent reports the five responses as events.
    let is_type_error =
        |event: &&Event| matches!(event, Event::Error(error) if error.message.contains("type"));
    assert_eq!(sim.hosts[0].events.iter().filter(is_type_error).count(), 5);
}

#[test]
fn stalled_agent_is_degraded_while_its_socket_is_alive() {
    let mut sim = Simulation::connected();
    sim.host().responsive = false;
    sim.run_for(3 * MINUTE);
    assert!(sim.control.outputs.contains(&Output::Degraded(true)));
    assert!(sim.control.is_online());
    sim.host().responsive = true;
    sim.run_for(MINUTE);
    assert_eq!(sim.control.outputs.last(), Some(&Output::Degraded(false)));
}

#[test]
fn major_version_mismatch_is_rejected_with_a_long_backoff() {
    let mut sim = Simulation::new();
    sim.control.settings.protocol.major = 2;
    sim.reset_connection(0);
    sim.run_for(MINUTE);
    let (reason, delay) = offline_events(&sim).pop().unwrap();
    assert_eq!(reason, OfflineCause::Unsupported);
    assert!(delay.unwrap() >= 30 * MINUTE);
    assert_eq!(close_codes(&sim), [CloseCode::UnsupportedProtocol]);
}
