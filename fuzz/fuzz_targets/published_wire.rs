//! Frames of the published wire format, for both edges: whatever an edge passes on, its session and its peer can read.

#![no_main]

use std::task::{Context, Poll, Waker};

use host_proto::frame::Body;
use host_proto::stream::{Mux, Side};
use host_proto::{Frame, ToAgent, ToServer};
use libfuzzer_sys::fuzz_target;
use published_wire::{Codecs, Data, Edge, agent, join, server};
use serde_json::json;

const CODECS: Codecs = Codecs {
    format_time: |time| time.to_string(),
    parse_time: |text| text.parse().ok(),
    expiry: |chain, _| chain.parse().ok(),
};
/// The first byte of a line selects one of these types for the rest, a whole text frame, or a binary frame.
const TYPES: &str = "hello hello_ack desired_state state_applied replica_status metrics event token_rotate ack build \
    build_log build_result build_cancel job job_log job_result job_cancel logs_query logs_result logs_subscribe \
    log_lines logs_unsubscribe host_logs_tail exec_open exec_resize exec_exit exec_close tcp_open tcp_close cert_issued \
    cert_status upgrade maintenance";

fn frame(line: &[u8]) -> Data {
    let Some((selector, rest)) = line.split_first() else { return Data::Ping };
    let text = String::from_utf8_lossy(rest);
    match TYPES.split(' ').nth(usize::from(selector.wrapping_sub(b'A'))) {
        Some(kind) => Data::Text(format!(r#"{{"t":"{kind}","id":"1","d":{text}}}"#)),
        None if *selector == b'{' => Data::Text(format!("{{{text}")),
        None => Data::Binary(line.to_vec()),
    }
}

/// Returns what the edge has for its session.
fn feed<M: Body>(edge: &mut impl Edge, now: u64, data: &Data) -> Vec<String> {
    edge.receive(now, data);
    while let Poll::Ready(data) = edge.channel().poll_transmit(&mut Context::from_waker(Waker::noop())) {
        assert!(!matches!(data, Data::Text(text) if !text.starts_with(r#"{"t":"#)));
    }
    let texts: Vec<_> = std::iter::from_fn(|| edge.channel().next_for_session()).collect();
    assert!(texts.iter().all(|text| Frame::<M>::decode(text).is_ok()));
    texts
}

fuzz_target!(|input: &[u8]| {
    let host_id: host_proto::id::HostId = "hst_1".parse().unwrap();
    let settings = agent::Settings {
        host_id: host_id.clone(),
        data_dir: String::new(),
        acme_account: Default::default(),
        codecs: CODECS,
        renew_at: CODECS.expiry,
    };
    let mut agent = agent::AgentEdge::new(settings, None);
    let settings = server::Settings {
        host_id,
        hostname: String::new(),
        mesh_ip: [10, 98, 0, 1].into(),
        epoch: String::new(),
        version: String::new(),
        public_url: String::new(),
        registry: serde_json::from_value(json!({ "registry": "", "username": "", "password": "" })).unwrap(),
        ranges: Default::default(),
        acme_primary: None,
        codecs: CODECS,
    };
    let mut server = server::ServerEdge::new(settings, Mux::new(Side::Server));
    if let Some(Ok(request)) = join::read_request(input) {
        assert!(matches!(join::read_request(join::write_request(&request, "", "").as_bytes()), Some(Ok(_))));
        let _ = join::read_response(input, &request, "muster.test");
    }
    for (hour, line) in (500_000..).zip(input.split(|byte| *byte == b'\n')) {
        let (now, data) = (hour * 3_600_000, frame(line));
        // What one edge has read gives the other one states, tasks and reports to write.
        feed::<ToAgent>(&mut agent, now, &data).iter().for_each(|text| server.send(now, text));
        feed::<ToServer>(&mut server, now, &data).iter().for_each(|text| agent.send(now, text));
    }
});
