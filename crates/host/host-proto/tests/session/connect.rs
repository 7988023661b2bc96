//! Connection setup, keepalive and reconnection (CONNECT, R14 to R18).

use std::time::Duration;

use host_proto::agent::{Event, OfflineCause};
use host_proto::message::CloseCode;
use host_proto::server::{Input, Output};

use crate::world::World;

const MINUTE: Duration = Duration::from_secs(60);

fn offline_events(world: &World) -> Vec<(OfflineCause, Option<Duration>)> {
    let mut found = Vec::new();
    for event in &world.hosts[0].events {
        if let Event::Offline { cause: reason, retry_in, .. } = event {
            found.push((*reason, *retry_in));
        }
    }
    found
}

fn close_codes(world: &World) -> Vec<CloseCode> {
    let code = |output: &Output| match output {
        Output::Close { code, .. } => Some(*code),
        _ => None,
    };
    world.control.outputs.iter().filter_map(code).collect()
}

#[test]
fn connect_3_and_connect_4_hello_is_acknowledged_and_followed_by_a_newer_state() {
    let mut world = World::connected();
    assert!(matches!(world.control.outputs[0], Output::Hello(_)));
    assert!(matches!(world.hosts[0].events[0], Event::Online(_)));
    assert_eq!(world.hosts[0].generations(), [1, 2], "the first is one to adopt, the second is not");
    world.reset_connection(0);
    world.settle();
    world.run_for(MINUTE);
    assert_eq!(world.hosts[0].generations(), [1, 2, 3], "one more, though nothing changed");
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
    let mut world = World::connected();
    world.run_for(60 * MINUTE);
    assert_eq!((offline_events(&world), close_codes(&world)), (vec![], vec![]));
    assert_eq!(world.attempts, 1);
}

#[test]
fn connect_5_sixty_seconds_of_silence_close_the_socket_on_both_sides() {
    let mut world = World::connected();
    world.blackhole(0);
    world.unreachable = true;
    assert!(!world.run_until(Duration::from_millis(59_500), |world| {
        !world.hosts[0].session.is_online() || !world.control.is_online()
    }));
    let both = |world: &World| !world.hosts[0].session.is_online() && !world.control.is_online();
    assert!(world.run_until(Duration::from_secs(2), both));
    assert_eq!(close_codes(&world), [CloseCode::IdleTimeout]);
}

#[test]
fn connect_6_reconnect_backoff_has_jitter_within_1_to_30_seconds() {
    let mut world = World::connected();
    world.unreachable = true;
    world.reset_connection(0);
    world.run_for(20 * MINUTE);
    let delays: Vec<Duration> = offline_events(&world).into_iter().filter_map(|(_, delay)| delay).collect();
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
        let mut world = World::new();
        world.hosts[0] = crate::host::Host::new("boot-1", seed);
        world.refuse = Some((503, None));
        world.attempts = 0;
        world.start(0);
        world.run_for(10 * MINUTE);
        assert!(world.attempts <= 40, "{} attempts with seed {seed}", world.attempts);
    }
}

#[test]
fn connect_6_backoff_resets_only_after_a_stable_connection() {
    let mut world = World::connected();
    for _ in 0..8 {
        world.reset_connection(0);
        assert!(world.run_until(MINUTE, |world| world.hosts[0].session.is_online()));
    }
    let flapping: Duration = offline_events(&world).iter().filter_map(|(_, delay)| *delay).skip(4).sum();
    assert!(flapping > Duration::from_secs(20), "{:?}", offline_events(&world));
    world.run_for(2 * MINUTE);
    world.reset_connection(0);
    let (_, delay) = offline_events(&world).pop().unwrap();
    assert!(delay.unwrap() <= Duration::from_secs(2), "{delay:?}");
}

#[test]
fn connect_6_honours_retry_after() {
    let mut world = World::new();
    world.refuse = Some((503, Some(Duration::from_secs(90))));
    world.reset_connection(0);
    world.run_for(MINUTE);
    let (_, delay) = offline_events(&world).pop().unwrap();
    assert!(delay.unwrap() >= Duration::from_secs(90), "{delay:?}");
}

#[test]
fn goodbye_sets_the_reconnect_delay() {
    let mut world = World::connected();
    let reconnect_after = Duration::from_millis(17_300);
    let goodbye = Input::Goodbye { reason: "restart".to_owned(), reconnect_after };
    world.control.with_current(world.now, goodbye);
    world.run_for(Duration::from_secs(1));
    assert_eq!(close_codes(&world), [CloseCode::Restart]);
    assert_eq!(offline_events(&world), [(OfflineCause::Unreachable, Some(reconnect_after))]);
    world.run_for(Duration::from_secs(20));
    assert!(world.hosts[0].session.is_online());
}

#[test]
fn connect_8_unauthorized_agent_keeps_its_token_and_retries_after_five_minutes() {
    let mut world = World::connected();
    world.control.store.tokens.clear();
    world.reset_connection(0);
    world.run_for(MINUTE);
    let (reason, delay) = offline_events(&world).pop().unwrap();
    assert_eq!(reason, OfflineCause::Unauthorized);
    assert!((5 * MINUTE..=6 * MINUTE).contains(&delay.unwrap()), "{delay:?}");
    assert_eq!(world.hosts[0].disk.token, "token-1");
    world.control.store.tokens.insert("token-1".to_owned(), None);
    world.run_for(7 * MINUTE);
    assert!(world.hosts[0].session.is_online());
}

#[test]
fn removed_host_never_reconnects_and_keeps_its_state() {
    let mut world = World::connected();
    let removed = Input::Removed { reason: "sold".to_owned() };
    world.control.with_current(world.now, removed);
    world.run_for(60 * MINUTE);
    assert_eq!(world.attempts, 1);
    assert_eq!(close_codes(&world), [CloseCode::HostRemoved]);
    assert_eq!(world.hosts[0].events.last(), Some(&Event::Removed { reason: "sold".to_owned() }));
    assert_eq!(world.hosts[0].disk.token, "token-1");
}

#[test]
fn stopped_agent_sends_goodbye() {
    let mut world = World::connected();
    let now = world.now;
    let stop = host_proto::agent::Input::Stop { reason: "upgrade".to_owned() };
    world.host().session.handle(now, stop);
    world.run_for(MINUTE);
    assert!(world.control.outputs.contains(&Output::Left { reason: "upgrade".to_owned() }));
    assert_eq!(offline_events(&world), [(OfflineCause::Stopped, None)]);
    assert_eq!(world.attempts, 1);
}

#[test]
fn three_bad_messages_in_a_row_end_the_connection_and_two_do_not() {
    let mut world = World::connected();
    for _ in 0..2 {
        world.inject(0, true, "{}");
    }
    world.inject(0, true, r#"{"type":"pong","data":{"seq":1,"t_us":1}}"#);
    for _ in 0..2 {
        world.inject(0, true, r#"{"type":"pong","data":7}"#);
    }
    world.run_for(Duration::from_secs(1));
    assert_eq!(close_codes(&world), []);
    world.inject(0, true, "nonsense");
    world.run_for(Duration::from_secs(1));
    assert_eq!(close_codes(&world), [CloseCode::BadMessage]);
    world.settle();
}

#[test]
fn unknown_message_types_keep_the_connection_open() {
    let mut world = World::connected();
    for to_server in [true, false] {
        for _ in 0..5 {
            world.inject(0, to_server, r#"{"type":"teleport","id":"msg_9","data":{"to":"mars"}}"#);
            world.inject(0, to_server, r#"{"type":"teleport","data":{"to":"mars"}}"#);
        }
    }
    world.run_for(MINUTE);
    assert_eq!((close_codes(&world), world.attempts), (vec![], 1));
    // Each side responds to the messages with an id. The agent reports the five responses as events.
    let is_type_error =
        |event: &&Event| matches!(event, Event::Error(error) if error.message.contains("type"));
    assert_eq!(world.hosts[0].events.iter().filter(is_type_error).count(), 5);
}

#[test]
fn stalled_agent_is_degraded_while_its_socket_is_alive() {
    let mut world = World::connected();
    world.host().responsive = false;
    world.run_for(3 * MINUTE);
    assert!(world.control.outputs.contains(&Output::Degraded(true)));
    assert!(world.control.is_online());
    world.host().responsive = true;
    world.run_for(MINUTE);
    assert_eq!(world.control.outputs.last(), Some(&Output::Degraded(false)));
}

#[test]
fn major_version_mismatch_is_rejected_with_a_long_backoff() {
    let mut world = World::new();
    world.control.settings.protocol.major = 2;
    world.reset_connection(0);
    world.run_for(MINUTE);
    let (reason, delay) = offline_events(&world).pop().unwrap();
    assert_eq!(reason, OfflineCause::Unsupported);
    assert!(delay.unwrap() >= 30 * MINUTE);
    assert_eq!(close_codes(&world), [CloseCode::UnsupportedProtocol]);
}
