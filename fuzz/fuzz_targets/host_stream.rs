//! Stream frames: decoded frames round-trip, and no sequence of frames makes a multiplexer buffer more than one window.

#![no_main]

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use host_proto::stream::{Channel, Mux, Payload, Side, WINDOW};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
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
