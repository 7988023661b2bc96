//! The server session bounds every string and list in every message from a host.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use host_proto::frame::Body as _;
use host_proto::generation::StateVersion;
use host_proto::id::SessionId;
use host_proto::limits::{
    HOST_LOG_LINES, MAX_FACT_ITEMS, MAX_HOST_LOG_CHARS, MAX_ITEMS, MAX_LAST_LINES, MAX_LOG_BATCH_BYTES,
    MAX_LOG_LINE_BYTES, MAX_ORPHANED_VOLUMES, MAX_REPLICAS, MAX_SHORT_TEXT_CHARS, MAX_USED_SUBNETS,
};
use host_proto::message::{HostLogsTail, LogLines, LogsResult, Metrics, StateApplied};
use host_proto::server::{Input, Output, Session, SessionParams, Settings};
use host_proto::{Frame, Moment, Secret, ToAgent, ToServer};
use serde_json::{Value, json};

/// Returns an oversized string with terminal control characters.
fn hostile_text() -> String {
    "\u{1b}]0;owned\u{7}\r\n\u{202e}ä".repeat(200)
}

fn many<T: Clone>(item: T, count: usize) -> Vec<T> {
    vec![item; count]
}

fn replica() -> Value {
    json!({
        "replica_id": "rep_1", "service_id": "svc_1", "release_id": "rel_1", "spec_hash": hostile_text(), "state": "running",
        "container_id": hostile_text(), "started_at": hostile_text(), "image_digest": hostile_text(), "last_error": hostile_text(), "held_reason": hostile_text(),
        "last_log_lines": many(hostile_text(), 20),
    })
}

fn blocks() -> Value {
    let mut blocks = many(json!({ "by": "route", "block": "10.0.0.0/8", "name": "r" }), 600);
    blocks[0] = json!({ "by": "route", "block": hostile_text(), "name": hostile_text() });
    json!(blocks)
}

fn docker() -> Value {
    json!({
        "version": hostile_text(), "api_min": hostile_text(), "api_max": hostile_text(), "api": hostile_text(), "storage_driver": hostile_text(),
        "firewall_backend": hostile_text(), "cgroup_version": hostile_text(), "root_dir": hostile_text(),
    })
}

fn hello() -> Value {
    json!({
        "protocol": { "major": 1, "minor": 0 },
        "features": many(hostile_text(), 300),
        "agent": { "version": hostile_text(), "arch": hostile_text(), "os": hostile_text(), "started_at": hostile_text() },
        "identity": { "machine_id": hostile_text(), "instance_id": hostile_text(), "boot_id": hostile_text(), "wg_public_key": hostile_text(),
            "session_secret_prev": hostile_text() },
        "time_at": hostile_text(),
        "facts": { "hostname": hostile_text(), "kernel": hostile_text(), "arch": hostile_text(), "os_release": hostile_text(), "virtualization": hostile_text(),
            "disk": many(json!({ "mount": hostile_text(), "fs": hostile_text(), "total_bytes": 5, "free_bytes": 7 }), 5),
            "docker": docker(), "wg": { "mode": hostile_text() },
            "public_ips": many("192.0.2.1", 5000), "private_ips": many("192.0.2.1", 5000) },
        "epoch": hostile_text(),
        "section_hashes": { "networks": hostile_text(), "other": hostile_text() },
        "replicas": many(replica(), 3),
        "foreign": { "ports": many(80, 70_000), "blocks": blocks() },
    })
}

/// Feeds `messages` to an admitted session and returns the messages that it outputs.
fn receive(messages: &[(&str, Value)]) -> Vec<ToServer> {
    let now = Moment(0);
    let mut session = Session::new(now, Settings::default());
    let hello = if messages[0].0 == "hello" { messages[0].1.clone() } else { minimal_hello() };
    let send = |session: &mut Session, kind: &str, data: &Value| {
        session.handle(
            now,
            Input::Text(json!({ "type": kind, "id": "m".repeat(200), "data": data }).to_string()),
        );
    };
    send(&mut session, "hello", &hello);
    session.handle(now, Input::Admit(session_params()));
    for (kind, data) in messages.iter().filter(|(kind, _)| *kind != "hello") {
        send(&mut session, kind, data);
    }
    let mut received = Vec::new();
    while let Some(output) = session.poll_output() {
        match output {
            Output::Hello(hello) => received.push(ToServer::Hello(hello)),
            Output::Message(frame) => {
                assert_eq!(frame.id, None, "an id of 200 characters is none");
                received.push(frame.body);
            }
            Output::Disconnected { reason } => assert!(reason.chars().count() <= 1000),
            Output::Send(text) => {
                assert!(!matches!(Frame::<ToAgent>::decode(&text), Ok(Frame { body: ToAgent::Error(_), .. })))
            }
            _ => {}
        }
    }
    received
}

fn minimal_hello() -> Value {
    json!({ "protocol": { "major": 1, "minor": 0 }, "agent": {}, "time_at": "", "facts": {},
        "identity": { "machine_id": "m", "instance_id": "i", "boot_id": "b", "wg_public_key": "k" } })
}

fn session_params() -> SessionParams {
    SessionParams {
        session_id: SessionId::generate(1, [0; 10]),
        session_secret: Secret::new("s"),
        time_at: String::new(),
        notice: None,
        reconnect_spread: Duration::ZERO,
        stored: StateVersion::new("e", 0),
        token_age: Duration::ZERO,
    }
}

/// Asserts that all strings are bounded and sanitized and all lists are bounded. Replica log lines may be longer.
fn assert_bounded(path: &str, value: &Value) {
    match value {
        Value::String(text) if path.ends_with("/b64") => assert!(text.len() <= 21_848, "{path}"),
        Value::String(text) if path.contains("/lines/") && !path.contains("host_logs_tail") => {
            assert!(text.chars().count() <= MAX_LOG_LINE_BYTES, "{path}");
        }
        Value::String(text) => {
            assert!(
                text.chars().count() <= MAX_HOST_LOG_CHARS,
                "{path} has {} characters",
                text.chars().count()
            );
            let unsafe_char = text.chars().find(|c| c.is_control() || *c == '\u{202e}');
            assert_eq!(unsafe_char, None, "{path}");
        }
        Value::Array(items) => {
            let max = match path {
                "hello/foreign/ports" | "state_applied/removed" | "state_applied/replicas" => MAX_REPLICAS,
                "metrics/replicas" | "replica_status/replicas" | "state_applied/idle" => MAX_REPLICAS,
                path if path.ends_with("blocks") => MAX_USED_SUBNETS,
                "state_applied/left_volumes" => MAX_ORPHANED_VOLUMES,
                _ => 5000,
            };
            assert!(items.len() <= max, "{path} has {} items", items.len());
            items
                .iter()
                .enumerate()
                .for_each(|(number, item)| assert_bounded(&format!("{path}/{number}"), item));
        }
        Value::Object(fields) => {
            fields.iter().for_each(|(name, item)| assert_bounded(&format!("{path}/{name}"), item))
        }
        _ => {}
    }
}

fn check(kind: &str, data: Value) -> ToServer {
    let mut received = receive(&[(kind, data)]);
    let message = received.pop().unwrap();
    assert_eq!(message.kind(), kind);
    assert_bounded(kind, &serde_json::from_str(message.data().unwrap().get()).unwrap());
    message
}

#[test]
fn hello_is_truncated_except_for_its_replica_list() {
    let ToServer::Hello(hello) = check("hello", hello()) else { panic!() };
    assert_eq!((hello.features.len(), hello.replicas.len()), (MAX_FACT_ITEMS, 3));
    assert_eq!(hello.replicas[0].last_log_lines.len(), MAX_LAST_LINES);
    assert_eq!((hello.facts.private_ips.len(), hello.facts.disk[0].free_bytes), (MAX_ITEMS, 5));
    assert_eq!(hello.identity.machine_id.chars().count(), MAX_SHORT_TEXT_CHARS);
    assert!(hello.identity.session_secret_prev.unwrap().expose().len() < MAX_SHORT_TEXT_CHARS);
}

#[test]
fn state_applied_is_truncated_and_affected_sections_fail() {
    let item = |section: &str, name: String| json!({ "section": section, "id": hostile_text(), "name": name, "state": "failed", "error": hostile_text() });
    let short = json!({ "section": "networks", "id": "net_1", "name": "n", "state": "failed" });
    let mut items = many(short, MAX_ITEMS);
    items[0] = item("networks", hostile_text());
    items.push(json!({ "section": "volumes", "id": "vol_1", "name": "v", "state": "failed" }));
    let ok = json!({ "ok": true, "hash": hostile_text() });
    let applied = json!({
        "epoch": hostile_text(), "generation": 1, "result": "partial", "items": items,
        "sections": { "volumes": ok, "files": ok, "networks": { "ok": false, "error": hostile_text() } },
        "replicas": many(replica(), 2), "removed": many("rep_1", 70_000), "blocks": blocks(),
        "idle": many("rep_1", 70_000),
        "left_volumes": many(json!({ "volume_id": "vol_1", "name": hostile_text() }), 600),
        "inventory": { "volumes": [hostile_text()], "containers": [{
            "id": hostile_text(), "name": hostile_text(), "image": hostile_text(),
            "compose": { "project": hostile_text(), "service": hostile_text(), "directory": hostile_text(), "restart": hostile_text() },
            "mounts": [{ "storage": { "volume": hostile_text(), "path": hostile_text() }, "target": hostile_text() }],
        }] },
    });
    let ToServer::StateApplied(applied) = check("state_applied", applied) else { panic!() };
    let StateApplied { items, removed, sections, left_volumes, .. } = *applied;
    assert_eq!((items.len(), removed.len()), (MAX_ITEMS, MAX_REPLICAS));
    assert_eq!(left_volumes.unwrap().len(), MAX_ORPHANED_VOLUMES);
    let results: Vec<_> = sections.values().map(|it| (it.ok, it.error.is_some())).collect();
    assert_eq!(results, [(false, true), (false, true), (true, false)], "networks, volumes, files");
}

#[test]
fn inconsistent_metrics_are_clamped() {
    let disk_usage = json!({ "mount": hostile_text(), "total_bytes": 5, "free_bytes": 6, "inodes_total": 1, "inodes_free": 2 });
    let metrics = json!({
        "at": hostile_text(),
        "host": { "cpu_busy_us": 9, "cpu_total_us": 8, "mem_total_bytes": 4, "mem_available_bytes": 7,
            "disk": many(disk_usage, 300), "net": many(json!({ "iface": hostile_text() }), 5) },
        "engine": { "up": true, "facts": docker() },
        "replicas": many(json!({ "replica_id": "rep_1" }), 70_000),
    });
    let ToServer::Metrics(metrics) = check("metrics", metrics) else { panic!() };
    let Metrics { host, replicas, .. } = *metrics;
    assert_eq!((host.cpu_busy_us, host.mem_available_bytes, replicas.len()), (8, 4, MAX_REPLICAS));
    let disk = &host.disk[0];
    assert_eq!((host.disk.len(), disk.free_bytes, disk.inodes_free), (MAX_FACT_ITEMS, 5, 1));
}

#[test]
fn req_9_host_log_keeps_the_newest_lines() {
    let line = |number: usize| json!({ "ts_us": number, "level": "error", "source": "agent", "text": hostile_text() });
    let lines: Vec<_> = (1..=510).map(line).collect();
    let ToServer::HostLogsTail(tail) = check("host_logs_tail", json!({ "seq": 7, "lines": lines })) else {
        panic!()
    };
    let HostLogsTail { seq, lines } = tail;
    assert_eq!((seq, lines.len(), lines[0].ts_us), (17, HOST_LOG_LINES, 11));
}

#[test]
fn req_3_log_batch_is_bounded_and_drops_are_counted() {
    let line = json!({ "ts_us": 1, "replica_id": "rep_1", "stream": "out", "text": "x".repeat(20_000) });
    let bytes = json!({ "ts_us": 1, "replica_id": "rep_1", "stream": "out", "b64": "eHh4".repeat(9_000) });
    let lines = [vec![bytes], many(line, 99)].concat();
    let batch = json!({ "subscription_id": "sub_1", "seq": 1, "lines": lines, "dropped": 1 });
    let ToServer::LogLines(LogLines { lines: retained, dropped, .. }) = check("log_lines", batch) else {
        panic!()
    };
    let size: usize = retained.iter().flat_map(|it| it.text.iter().chain(&it.b64)).map(String::len).sum();
    assert!(size <= MAX_LOG_BATCH_BYTES && retained.len() > 10, "{size}");
    assert_eq!(retained.len() as u64 + dropped, 101);
    assert!(retained[0].partial, "bytes go on in no next line, and are not whole");

    let empty = json!({ "ts_us": 1, "replica_id": "rep_1", "stream": "out" });
    let result = json!({ "query_id": "qry_1", "seq": 0, "eof": true, "lines": many(empty, 9_000) });
    let ToServer::LogsResult(LogsResult { lines, truncated_reason, .. }) = check("logs_result", result)
    else {
        panic!()
    };
    assert!(lines.len() < 5000 && truncated_reason.is_some(), "{}", lines.len());
}

#[test]
fn error_and_status_messages_are_bounded() {
    check("error", json!({ "code": "internal", "message": hostile_text() }));
    check("logs_ended", json!({ "subscription_id": "sub_1", "reason": "error", "message": hostile_text() }));
    check("replica_status", json!({ "replicas": [replica()] }));
    assert_eq!(receive(&[("goodbye", json!({ "reason": hostile_text() }))]).len(), 1, "the hello");
}
