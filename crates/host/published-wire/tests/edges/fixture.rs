//! Test fixture: edges with fixed settings, and the frames that they exchange.

use std::task::{Context, Poll, Waker};

use host_proto::frame::Body;
use host_proto::stream::{Mux, Side};
use host_proto::{DesiredState, Frame, Secret, ToServer};
use published_wire::agent::{self, AgentEdge};
use published_wire::server::{self, ServerEdge};
use published_wire::{Codecs, Data, Edge};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) const NOW: u64 = 1_800_000_000_000;
/// A test's times are numbers, and a certificate's chain is its expiry.
const CODECS: Codecs = Codecs {
    format_time: |time| time.to_string(),
    parse_time: |text| text.parse().ok(),
    expiry: |chain, _| chain.parse().ok(),
};

pub(crate) fn from<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

pub(crate) fn agent_edge(cached: Option<&DesiredState>) -> AgentEdge {
    let settings = agent::Settings {
        host_id: "hst_1".parse().unwrap(),
        data_dir: "/var/lib/5050".to_owned(),
        acme_account: (Secret::new("key"), "thumbprint".to_owned()),
        codecs: CODECS,
        renew_at: CODECS.expiry,
    };
    AgentEdge::new(settings, cached)
}

pub(crate) fn server_edge(streams: Mux) -> ServerEdge {
    let settings = server::Settings {
        host_id: "hst_1".parse().unwrap(),
        hostname: "berlin".to_owned(),
        mesh_ip: "10.98.0.1".parse().unwrap(),
        epoch: "one".to_owned(),
        version: "1.0.0".to_owned(),
        public_url: "https://muster.test".to_owned(),
        registry: from(json!({ "registry": "muster.test", "username": "hst_1", "password": "token" })),
        ranges: ["10.208.0.0/12".to_owned(), "10.98.0.0/16".to_owned()],
        acme_primary: None,
        codecs: CODECS,
    };
    ServerEdge::new(settings, streams)
}

/// Starts a connection of the agent, up to its `hello`.
pub(crate) fn connect(agent: &mut AgentEdge, replicas: &[Value]) -> Mux {
    let streams = Mux::new(Side::Agent);
    agent.connected(streams.clone());
    let hello = json!({
        "protocol": { "major": 1, "minor": 0 }, "agent": { "version": "1.0.0" }, "time_at": "", "facts": {},
        "identity": { "machine_id": "machine", "instance_id": "i", "boot_id": "b", "wg_public_key": "key" },
        "replicas": replicas,
    });
    send(agent, NOW, ToServer::Hello(from(hello)));
    streams
}

/// Gives an edge a message of its own session.
pub(crate) fn send<E: Edge>(edge: &mut E, now: u64, body: E::Local) {
    edge.send(now, &Frame::notification(body).encode().unwrap());
}

pub(crate) fn for_session<M: Body>(edge: &mut impl Edge) -> Vec<M> {
    let texts = std::iter::from_fn(|| edge.channel().next_for_session());
    texts.map(|text| Frame::decode(&text).unwrap().body).collect()
}

pub(crate) fn for_peer(edge: &mut impl Edge) -> Vec<Data> {
    let mut cx = Context::from_waker(Waker::noop());
    let next = || match edge.channel().poll_transmit(&mut cx) {
        Poll::Ready(data) => Some(data),
        Poll::Pending => None,
    };
    std::iter::from_fn(next).collect()
}

/// Passes on everything that one edge has for the other.
pub(crate) fn transfer(from: &mut impl Edge, to: &mut impl Edge) {
    for_peer(from).iter().for_each(|data| to.receive(NOW, data));
}
