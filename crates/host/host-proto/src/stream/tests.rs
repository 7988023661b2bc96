//! Tests a server and an agent multiplexer connected back to back.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::*;

/// Polls once.
fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

fn frames(mux: &Mux) -> Vec<Vec<u8>> {
    std::iter::from_fn(|| poll_once(std::future::poll_fn(|cx| mux.poll_transmit(cx)))).collect()
}

struct MuxPair {
    server: Mux,
    agent: Mux,
}

impl MuxPair {
    fn new() -> Self {
        Self { server: Mux::new(Side::Server), agent: Mux::new(Side::Agent) }
    }

    fn deliver(&self) {
        for (from, to) in [(&self.server, &self.agent), (&self.agent, &self.server)] {
            frames(from).iter().for_each(|frame| assert!(to.receive(frame)));
        }
    }

    /// The server's and the agent's end of a stream.
    fn open(&self) -> (Stream, Stream) {
        let server_end = self.server.open().unwrap();
        let agent_end = self.agent.accept(server_end.id()).unwrap();
        agent_end.notify(Payload::Opened);
        self.deliver();
        assert_eq!(poll_once(server_end.recv()), Some(Ok(Payload::Opened)));
        (server_end, agent_end)
    }
}

fn drain(stream: &Stream) -> Vec<u8> {
    let mut all = Vec::new();
    while let Some(Ok(Payload::Data(_, data))) = poll_once(stream.recv()) {
        all.extend(data);
    }
    all
}

#[test]
fn req_4_frames_are_kind_stream_id_and_payload() {
    let cases = [
        (Payload::Data(Channel::In, b"a".to_vec()), &b"\x01\0\0\x01\x02a"[..]),
        (Payload::Data(Channel::Err, b"bc".to_vec()), b"\x03\0\0\x01\x02bc"),
        (Payload::Eof, b"\x04\0\0\x01\x02"),
        (Payload::Ack(1 << 32), b"\x05\0\0\x01\x02\0\0\0\x01\0\0\0\0"),
        (Payload::Resize(TerminalSize { cols: 300, rows: 24 }), b"\x06\0\0\x01\x02\x01\x2c\0\x18"),
        (Payload::Signal("INT".to_owned()), b"\x07\0\0\x01\x02INT"),
        (Payload::Exit(137), b"\x08\0\0\x01\x02\0\0\0\x89"),
        (Payload::Reset(Reset::new(ResetCode::Busy, "no")), b"\x09\0\0\x01\x02\0\x07no"),
        (Payload::Opened, b"\x0a\0\0\x01\x02"),
    ];
    for (payload, frame) in cases {
        assert_eq!(payload.encode(258), frame);
        assert_eq!(Payload::decode(frame), Ok((258, payload)));
    }
    assert_eq!(Payload::decode(b"\x01\0\0\0"), Err(MalformedFrame { stream_id: None }));
}

#[test]
fn req_4_a_stalled_stream_holds_one_window_and_stalls_no_other() {
    let pair = MuxPair::new();
    let ((stalled, flood), (reader, writer)) = (pair.open(), pair.open());
    let data: Vec<u8> = (0..3 * WINDOW).map(|it| (it % 251) as u8).collect();
    let mut flooding = pin!(flood.send(Channel::Out, &data));
    for _ in 0..3 {
        assert_eq!(poll_once(flooding.as_mut()), None);
        assert_eq!(poll_once(writer.send(Channel::Out, b"echo")), Some(Ok(())));
        pair.deliver();
        assert_eq!(drain(&reader), b"echo");
    }
    let mut received = drain(&stalled);
    assert_eq!(received.len() as u64, WINDOW);
    for done in [None, Some(Ok(()))] {
        pair.deliver();
        assert_eq!(poll_once(flooding.as_mut()), done);
        pair.deliver();
        received.extend(drain(&stalled));
    }
    assert!(received == data);
}

#[test]
fn h25_a_keystroke_does_not_wait_for_queued_bulk_data() {
    let pair = MuxPair::new();
    let ((bulk, _far), (terminal, _other)) = (pair.open(), pair.open());
    poll_once(bulk.send(Channel::In, &vec![0; 1 << 20])).unwrap().unwrap();
    poll_once(terminal.send(Channel::In, b"x")).unwrap().unwrap();
    let position = frames(&pair.server).iter().position(|frame| frame.ends_with(b"x"));
    assert!(position.is_some_and(|it| it <= 1), "{position:?}");
}

#[test]
fn a_protocol_violation_resets_only_its_stream() {
    let over = vec![Payload::Data(Channel::Out, vec![0; MAX_DATA]); WINDOW as usize / MAX_DATA + 1];
    let late = vec![Payload::Eof, Payload::Data(Channel::Out, vec![0])];
    let misdirected = vec![Payload::Data(Channel::In, vec![0])];
    for payloads in [over, late, misdirected, vec![Payload::Ack(1)], vec![Payload::Opened]] {
        let pair = MuxPair::new();
        let ((bad, agent_end), (good, _other)) = (pair.open(), pair.open());
        let expected = payloads.iter().filter(|it| pair.server.receive(&it.encode(bad.id()))).count();
        assert_eq!(expected, payloads.len() - 1);
        pair.deliver();
        assert_eq!(poll_once(agent_end.control()).unwrap().unwrap_err().code, ResetCode::Protocol);
        assert_eq!(poll_once(good.send(Channel::In, b"a")), Some(Ok(())));
    }
}

#[test]
fn data_in_flight_to_a_dropped_stream_does_not_count_against_the_host() {
    let pair = MuxPair::new();
    let (server_end, agent_end) = pair.open();
    poll_once(agent_end.send(Channel::Out, &vec![0; 1 << 20])).unwrap().unwrap();
    drop(server_end);
    pair.deliver();
    assert_eq!(poll_once(agent_end.control()).unwrap().unwrap_err().code, ResetCode::Aborted);
    assert!(!pair.server.receive(&Payload::Data(Channel::Out, vec![0]).encode(agent_end.id())));
}

#[test]
fn a_stream_that_is_cancelled_before_the_host_knows_it_is_reset_when_it_opens() {
    let pair = MuxPair::new();
    let id = pair.server.open().unwrap().id();
    frames(&pair.server).iter().for_each(|frame| assert!(!pair.agent.receive(frame)));
    let agent_end = pair.agent.accept(id).unwrap();
    agent_end.notify(Payload::Opened);
    frames(&pair.agent).iter().for_each(|frame| assert!(!pair.server.receive(frame)));
    pair.deliver();
    assert!(poll_once(agent_end.control()).unwrap().is_err());
}

#[test]
fn h26_alternating_tiny_writes_are_merged() {
    let pair = MuxPair::new();
    let (server_end, agent_end) = pair.open();
    for channel in [Channel::Out, Channel::Err].repeat(20_000) {
        assert!(pair.server.receive(&Payload::Data(channel, vec![7]).encode(agent_end.id())));
    }
    let chunks: Vec<_> = std::iter::from_fn(|| poll_once(server_end.recv())).collect();
    let size = |it: &Result<Payload, Reset>| if let Ok(Payload::Data(_, data)) = it { data.len() } else { 0 };
    assert_eq!(chunks.iter().map(size).sum::<usize>(), 40_000);
    assert!(chunks.len() < 1100);
}

#[test]
fn req_13_streams_are_limited_and_end_with_the_connection() {
    let pair = MuxPair::new();
    let streams: Vec<_> = (0..MAX_STREAMS).map(|_| pair.open()).collect();
    assert_eq!(pair.server.open().unwrap_err().code, ResetCode::Busy);
    pair.server.close();
    for (server_end, _) in &streams {
        assert_eq!(poll_once(server_end.recv()).unwrap().unwrap_err().code, ResetCode::Disconnected);
    }
    assert_eq!(pair.server.open().unwrap_err().code, ResetCode::Disconnected);
}
