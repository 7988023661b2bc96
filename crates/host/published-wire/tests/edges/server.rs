//! The server's edge against a scripted agent: what it withholds, and how it bounds streams.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use host_proto::report::{RefusedReason, ReplicaState};
use host_proto::stream::{Mux, Payload, Side, Stream, TcpOpen};
use host_proto::{ToAgent, ToServer};
use published_wire::server::ServerEdge;
use published_wire::{Data, Edge};
use serde_json::{Value, json};

use crate::fixture::{NOW, for_peer, for_session, from, send, server_edge};

fn receive(edge: &mut ServerEdge, kind: &str, data: &Value) -> Vec<ToServer> {
    edge.receive(NOW, &Data::Text(json!({ "t": kind, "d": data }).to_string()));
    for_session(edge)
}

fn connected(streams: &Mux, replicas: &Value) -> ServerEdge {
    let mut edge = server_edge(streams.clone());
    let hello = json!({ "machineId": "m", "wgPublicKey": "k", "replicas": replicas });
    assert!(matches!(receive(&mut edge, "hello", &hello)[..], [ToServer::Hello(_)]));
    edge
}

/// A state with one replica, which has these further fields.
fn state(fields: Value) -> Value {
    let mut replica = json!({
        "replica_id": "rep_1", "service_id": "svc_1", "release_id": "rel_1", "project": "shop", "service": "web", "number": 1,
        "name": "web-1", "spec_hash": "", "image": { "ref": "web:1" }, "security": { "no_new_privileges": false },
        "networks": [{ "network_id": "net_1", "ip": "10.208.0.2" }],
    });
    replica.as_object_mut().unwrap().extend(from::<serde_json::Map<_, _>>(fields));
    let network = json!({
        "id": "net_1", "name": "shop", "bridge": "b", "project_id": "prj_1", "project": "shop", "subnet": "10.208.0.0/24",
        "gateway": "10.208.0.1",
    });
    json!({ "epoch": "one", "generation": 1, "networks": [network], "replicas": [replica] })
}

/// Returns the payload of the first message to the agent.
fn publish(edge: &mut ServerEdge, message: ToAgent) -> Value {
    send(edge, NOW, message);
    let Data::Text(text) = for_peer(edge).remove(0) else { panic!("not a message") };
    serde_json::from_str::<Value>(&text).unwrap()["d"].take()
}

fn applied(edge: &mut ServerEdge) -> host_proto::message::StateApplied {
    let messages = receive(edge, "state_applied", &json!({ "epoch": "one", "generation": 1 }));
    let result = |it| if let ToServer::StateApplied(it) = it { Some(*it) } else { None };
    messages.into_iter().find_map(result).unwrap()
}

#[test]
fn a_restriction_that_the_format_lacks_withholds_the_replica_and_the_backends_of_the_domain() {
    let mut edge = connected(&Mux::new(Side::Server), &Value::Null);
    let mut state = state(json!({ "security": { "no_new_privileges": false, "read_only_root": true } }));
    let upstreams = json!([{ "replica_id": "rep_2", "ip": "10.208.1.2", "port": 80 }]);
    let route = json!({
        "domain": { "name": "admin.test" }, "service_id": "svc_2", "service": "shop/admin", "upstreams": [],
        "guarded": { "rules": [{ "allow": ["10.0.0.0/8"] }], "upstreams": upstreams },
    });
    state["ingress"] = json!({ "http_port": 80, "https_port": 443, "routes": [route] });
    let sent = publish(&mut edge, ToAgent::DesiredState(from(state)));
    assert_eq!(sent["replicas"], json!([]));
    assert_eq!(sent["ingress"]["upstreams"], json!([{ "name": "admin.test", "ips": [] }]));
    let applied = applied(&mut edge);
    let errors: Vec<_> =
        applied.items.iter().filter_map(|it| it.error.as_ref()?.split_once("express ")).collect();
    assert_eq!(errors.iter().map(|it| it.1).collect::<Vec<_>>(), ["a domain's access rules", "read_only"]);
    assert_eq!(applied.replicas[0].state, ReplicaState::Failed);
}

#[test]
fn a_state_that_removes_more_than_its_budget_is_sent_for_adoption() {
    for (budget, adopt) in [(0, true), (1, false)] {
        let running = json!([{ "replicaId": "theirs", "containerId": "c", "state": "healthy" }]);
        let (mut edge, mut state) = (connected(&Mux::new(Side::Server), &running), state(json!({})));
        state["removals"] = json!({ "replicas": budget });
        assert_eq!(publish(&mut edge, ToAgent::DesiredState(from(state)))["adopt"], adopt);
        assert_eq!(applied(&mut edge).refused_reason, adopt.then_some(RefusedReason::RefusedRemovals));
    }
}

#[test]
fn only_a_passed_check_is_healthy_and_only_an_exit_completes() {
    let mut edge = connected(&Mux::new(Side::Server), &Value::Null);
    publish(
        &mut edge,
        ToAgent::DesiredState(from(state(json!({ "health": { "check": "tcp", "port": 80 } })))),
    );
    for (name, expected) in [
        ("running", (ReplicaState::Starting, None)),
        ("healthy", (ReplicaState::Running, None)),
        ("stopped", (ReplicaState::Exited, None)),
        ("exited", (ReplicaState::Exited, Some(0))),
    ] {
        let status = json!({ "replicaId": "rep_1", "state": name, "startedAt": 1_800_000_000 });
        let Some(ToServer::ReplicaStatus(it)) = receive(&mut edge, "replica_status", &status).pop() else {
            panic!()
        };
        assert_eq!((it.replicas[0].state, it.replicas[0].exit_code), expected, "{name}");
    }
}

fn read(stream: &Stream) -> Poll<Result<Payload, host_proto::stream::Reset>> {
    pin!(stream.recv()).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn req_4_a_flood_blocks_the_socket_until_it_is_read_and_a_stalled_reader_loses_its_stream() {
    for is_read in [true, false] {
        let streams = Mux::new(Side::Server);
        let (mut edge, stream) = (connected(&streams, &Value::Null), streams.open().unwrap());
        publish(&mut edge, ToAgent::DesiredState(from(state(json!({})))));
        let open = TcpOpen { stream_id: stream.id(), replica_id: "rep_1".parse().unwrap(), port: 80 };
        assert_eq!(
            publish(&mut edge, ToAgent::TcpOpen(open)),
            json!({ "streamId": 1, "target": "10.208.0.2:80" })
        );
        let (frame, mut sent) =
            (Data::Binary([&[2, 0, 0, 0, 0, 0, 0, 0, 1][..], &vec![7; 1 << 16]].concat()), 0);
        while !edge.channel().is_blocked() {
            edge.receive(NOW, &frame);
            sent += 1 << 16;
            assert!(sent <= 10 << 20, "the backlog is not bounded");
        }
        edge.channel().streams.reset_stalled(NOW);
        while is_read && sent > 0 {
            match read(&stream) {
                Poll::Ready(Ok(Payload::Data(_, data))) => sent -= data.len(),
                other => assert_eq!(other, Poll::Ready(Ok(Payload::Opened))),
            }
            assert_eq!(for_peer(&mut edge), []);
        }
        edge.channel().streams.reset_stalled(NOW + 5000);
        let is_closed =
            for_peer(&mut edge).iter().any(|it| matches!(it, Data::Text(it) if it.contains("too slow")));
        assert_eq!((edge.channel().is_blocked(), is_closed), (false, !is_read));
    }
}

#[test]
fn the_server_writes_values_as_they_are_published() {
    let mut edge = connected(&Mux::new(Side::Server), &Value::Null);
    edge.settings.acme_primary = Some([10, 9, 0, 1].into());
    let mut state: host_proto::DesiredState = from(state(json!({})));
    state.replicas[0].health.start_period_ms = 600_000;
    state.ingress = Some(from(json!({ "http_port": 80, "https_port": 443 })));
    let values = json!([{ "ip": "10.208.0.2", "network_id": "net_1" }]);
    state
        .dns
        .records
        .push(from(json!({ "project_id": "prj_1", "name": "web", "type": "A", "values": values })));
    let sent = publish(&mut edge, ToAgent::DesiredState(state.into()));
    assert_eq!(sent["host"]["roles"], json!(["app", "build", "data", "ingress"]));
    assert_eq!(sent["ingress"]["acmePrimaryAddr"], "10.9.0.1:80");
    assert_eq!(sent["dns"][0]["name"], "web.internal");
    assert_eq!(sent["dns"][0]["aliases"], json!(["web", "web.shop.internal"]));
    let health = &sent["replicas"][0]["health"];
    assert_eq!(json!([health["graceSec"], health["deadlineSec"]]), json!([1, 780]));
}

#[test]
fn a_new_replica_whose_domains_port_is_loopback_only_is_not_ready() {
    let mut edge = connected(&Mux::new(Side::Server), &Value::Null);
    let mut state = state(json!({}));
    state["ready_ports"] = json!({ "rep_1": [80] });
    publish(&mut edge, ToAgent::DesiredState(from(state)));
    for (port, expected) in [(80, ReplicaState::Starting), (9090, ReplicaState::Running)] {
        let status = json!({ "replicaId": "rep_1", "state": "healthy", "loopbackOnly": [port] });
        let Some(ToServer::ReplicaStatus(reported)) = receive(&mut edge, "replica_status", &status).pop()
        else {
            panic!("no status");
        };
        assert_eq!(reported.replicas[0].state, expected);
    }
}
