//! Send queue priorities, drop accounting and size limits (R24, REQ-11).

use std::time::Duration;

use host_proto::agent::{Input, Output};
use host_proto::frame::Frame;
use host_proto::limits::MAX_MESSAGE;
use host_proto::message::{CloseCode, LogLine, LogLines, LogStream, LogsQuery, Metrics, Ping, ToServer};
use host_proto::server;
use host_proto::{DesiredState, Moment, ToAgent};

use crate::fixture::Simulation;

const SECOND: Duration = Duration::from_secs(1);

fn batch(seq: u64, lines: usize) -> Input {
    let line = LogLine {
        ts_us: seq,
        replica_id: "rep_1".parse().unwrap(),
        stream: LogStream::Out,
        text: Some("x".to_owned()),
        b64: None,
        partial: false,
    };
    let subscription_id = "sub_1".parse().unwrap();
    let batch = LogLines { subscription_id, seq, lines: vec![line; lines], dropped: 0 };
    Input::Send(Box::new(Frame::notification(ToServer::LogLines(batch))))
}

fn metrics(seq: u64) -> Input {
    let metrics = Metrics { seq, ..Metrics::default() };
    Input::Send(Box::new(Frame::notification(ToServer::Metrics(Box::new(metrics)))))
}

/// Completes the current write and returns the next message.
fn next(sim: &mut Simulation) -> Option<ToServer> {
    let now = sim.now;
    let session = &mut sim.hosts[0].session;
    session.handle(now, Input::Sent);
    let mut sent = None;
    while let Some(output) = session.poll_output() {
        if let Output::Send(text) = output {
            sent = Some(Frame::<ToServer>::decode(&text).unwrap().body);
        }
    }
    sent
}

#[test]
fn control_messages_overtake_logs_and_metrics_and_drops_are_counted() {
    let mut sim = Simulation::connected();
    sim.run_for(SECOND);
    let now = sim.now;
    let session = &mut sim.hosts[0].session;
    // The socket accepts the first message and then blocks.
    session.handle(now, batch(1, 1));
    assert!(matches!(session.poll_output(), Some(Output::Send(_))));
    for seq in 2..=200 {
        session.handle(now, batch(seq, 3));
    }
    for seq in 1..=5 {
        session.handle(now, metrics(seq));
    }
    session.handle(now, Input::Send(Box::new(Frame::notification(ToServer::Ping(Ping::default())))));
    assert_eq!(session.poll_output(), None);
    assert!(matches!(next(&mut sim), Some(ToServer::Ping(_))));
    let (mut lines, mut dropped) = (0, 0);
    let last = loop {
        match next(&mut sim) {
            Some(ToServer::LogLines(batch)) => {
                lines += batch.lines.len() as u64;
                dropped += batch.dropped;
            }
            other => break other,
        }
    };
    assert_eq!((lines, dropped), (128 * 3, 71 * 3), "every line is there or counted");
    let Some(ToServer::Metrics(metrics)) = last else { panic!("{last:?}") };
    assert_eq!((metrics.seq, metrics.dropped_before), (5, 4));
}

#[test]
fn newest_state_replaces_a_queued_one() {
    let start = Moment(0);
    let mut session = server::Session::new(start, server::Settings::default());
    let hello = Simulation::new().hosts[0].encoded_hello();
    session.handle(start, server::Input::Text(hello));
    let mut texts = Vec::new();
    let mut drain = |session: &mut server::Session, now: Moment| {
        let mut plans = Vec::new();
        while let Some(output) = session.poll_output() {
            match output {
                server::Output::Hello(_) => {
                    session.handle(now, server::Input::Admit(crate::control::session_params()))
                }
                server::Output::Plan(plan) => plans.push(plan),
                server::Output::Send(text) => texts.push(text),
                _ => {}
            }
        }
        plans
    };
    // The write of `hello_ack` stays in flight.
    let mut plans = drain(&mut session, start);
    for round in 1..=3u64 {
        let now = start + SECOND * u32::try_from(round).unwrap();
        let above = plans.pop().unwrap().above;
        let mut state = DesiredState::empty("epoch-1", above + 1);
        state.gc.keep_releases = 10 + u32::try_from(round).unwrap();
        session.handle(now, server::Input::Desired(Box::new((&state).into())));
        session.handle(now, server::Input::Changed);
        plans = drain(&mut session, now);
    }
    session.handle(start + SECOND * 4, server::Input::Sent);
    drain(&mut session, start + SECOND * 4);
    assert_eq!(texts.len(), 2);
    let Frame { body: ToAgent::DesiredState(state), .. } = Frame::decode(&texts[1]).unwrap() else {
        panic!()
    };
    assert_eq!((state.generation, state.gc.keep_releases), (3, 13));
}

#[test]
fn req_11_oversized_message_closes_with_1009_on_both_sides() {
    let long = format!("{{\"type\":\"ping\",\"data\":\"{}\"}}", "x".repeat(MAX_MESSAGE));
    for to_server in [true, false] {
        let mut sim = Simulation::connected();
        sim.inject(0, to_server, &long);
        sim.run_for(SECOND / 10);
        let closed = |output: &server::Output| {
            matches!(output, server::Output::Close { code: CloseCode::TooLarge, .. })
        };
        assert_eq!(sim.control.outputs.iter().any(closed), to_server);
        assert!(!sim.hosts[0].session.is_online());
        sim.settle();
    }
}

#[test]
fn req_11_oversized_state_is_not_sent() {
    let mut sim = Simulation::connected();
    let now = sim.now;
    sim.run_for(SECOND);
    sim.control.send_to_current(now, server::Input::Changed);
    let mut state = DesiredState::empty("epoch-1", 90);
    state.dns.domain = "x".repeat(MAX_MESSAGE);
    sim.control.expects_refusal = true;
    sim.control.send_to_current(now, server::Input::Desired(Box::new((&state).into())));
    sim.run_for(SECOND);
    let refused = |output: &server::Output| matches!(output, server::Output::NotSent { .. });
    assert!(sim.control.outputs.iter().any(refused));
    assert!(sim.hosts[0].session.is_online());
}

#[test]
fn slow_consumer_is_disconnected() {
    let mut sim = Simulation::connected();
    sim.run_for(SECOND);
    let query = LogsQuery {
        query_id: "qry_1".parse().unwrap(),
        replica_ids: Vec::new(),
        since_us: None,
        until_us: None,
        direction: Default::default(),
        limit: 1,
        contains: None,
        streams: Vec::new(),
    };
    let frame = Frame::notification(ToAgent::LogsQuery(query));
    sim.control.holds_writes = true;
    for _ in 0..2 {
        let now = sim.now;
        sim.control.send_to_current(now, server::Input::Send(Box::new(frame.clone())));
        sim.run_for(SECOND);
    }
    sim.control.holds_writes = false;
    sim.run_for(SECOND * 200);
    let slow = |output: &server::Output| {
        matches!(output, server::Output::Close { code: CloseCode::SlowConsumer, .. })
    };
    assert!(sim.control.outputs.iter().any(slow));
    sim.settle();
}
