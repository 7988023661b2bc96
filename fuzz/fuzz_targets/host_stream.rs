//! Stream frames: decoded frames round-trip, and no sequence of frames makes a multiplexer buffer more than one window.
//! The log records on a stream decode alike in frames of any size, and round-trip.

#![no_main]

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use host_proto::log_stream::{Decoder, LogsOpen};
use host_proto::message::LogLine;
use host_proto::stream::{Channel, Mux, Payload, Side, WINDOW};
use libfuzzer_sys::fuzz_target;

fn decode_log(request: &LogsOpen, records: &[u8], frame_size: usize) -> Option<Vec<LogLine>> {
    let mut decoder = Decoder::new(request.replica_ids.clone());
    let mut lines = Vec::new();
    for frame in records.chunks(frame_size) {
        lines.extend(decoder.decode(frame).ok()?);
    }
    decoder.finish().ok()?;
    Some(lines)
}

fn check_log(records: &[u8]) {
    let request = LogsOpen {
        stream_id: 1,
        replica_ids: vec!["rep_1".parse().unwrap(), "rep_2".parse().unwrap()],
        since_us: None,
        until_us: None,
        contains: None,
        tail: None,
    };
    let whole = decode_log(&request, records, usize::MAX);
    assert_eq!(whole, decode_log(&request, records, 3));
    let Some(lines) = whole else { return };
    let mut encoded = Vec::new();
    for line in &lines {
        request.encode(line, &mut encoded);
    }
    assert_eq!(decode_log(&request, &encoded, usize::MAX), Some(lines));
}

fuzz_target!(|input: &[u8]| {
    check_log(input);
    let mut cx = Context::from_waker(Waker::noop());
    for (side, channel) in [(Side::Server, Channel::In), (Side::Agent, Channel::Out)] {
        let mux = Mux::new(side);
        let stream = mux.open().unwrap();
        assert!(pin!(stream.send(channel, &[0; 100])).poll(&mut cx).is_ready());
        // The last byte of each frame sets its repeat count.
        for (repeats, frame) in input.split(|byte| *byte == 0xff).filter_map(<[u8]>::split_last) {
            if let Ok((id, payload)) = Payload::decode(frame) {
                assert_eq!(Payload::decode(&payload.encode(id)), Ok((id, payload)));
            }
            for _ in 0..=usize::from(*repeats) * 8 {
                mux.receive(frame);
            }
        }
        let mut buffered = 0;
        while let Poll::Ready(Ok(payload)) = pin!(stream.recv()).poll(&mut cx) {
            if let Payload::Data(_, data) = payload {
                buffered += data.len() as u64;
            }
        }
        assert!(buffered <= WINDOW);
        drop(stream);
        while let Poll::Ready(frame) = mux.poll_transmit(&mut cx) {
            assert!(Payload::decode(&frame).is_ok());
        }
    }
});
