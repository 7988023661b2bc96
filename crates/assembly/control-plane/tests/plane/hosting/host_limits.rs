//! Hosts that send oversized, too frequent or impossible data: the server bounds what it stores and shows, and keeps
//! running.

use std::time::Duration;

use host_proto::limits::{HOST_LOG_LINES, MAX_MESSAGE, MAX_NAME_CHARS, MESSAGE_BURST, MESSAGES_PER_SECOND};
use host_proto::message::{
    ErrorCode, HostLogLevel, HostLogLine, HostLogSource, HostLogsTail, HostMetrics, Metrics, Ping,
};
use host_proto::{ToAgent, ToServer};
use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::{HelloOptions, Machine, SimHost, until_some, with_deadline, within};
use tokio::time::Instant;

use super::hosts::Api;
use crate::fixture::{TestServer, simulate};

async fn get_host(api: &Api<'_>) -> Value {
    let (status, body) = api.call("GET", "/hosts/h1", None).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    body
}

#[tokio::test]
async fn host_facts_are_truncated_and_free_memory_is_capped() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let mut facts = machine.facts();
    facts.os_release = "\u{1b}]0;owned\u{7}".repeat(100_000);
    let hello_options = HelloOptions { facts: Some(facts), ..HelloOptions::default() };
    let mut host =
        SimHost::connect(server.console, joined.host_token.expose(), &machine, hello_options).await;
    let host_metrics =
        HostMetrics { mem_total_bytes: 64 << 30, mem_available_bytes: 64 << 30, ..HostMetrics::default() };
    host.send(ToServer::Metrics(Box::new(Metrics { host: host_metrics, ..Metrics::default() }))).await;
    let reported = until_some("memory that is free", async || {
        let host = get_host(&api).await;
        host["memory_available_bytes"].is_u64().then_some(host)
    })
    .await;
    assert_eq!(reported["memory_available_bytes"], reported["memory_bytes"]);
    let os = reported["os"].as_str().unwrap();
    assert_eq!(os.chars().count(), MAX_NAME_CHARS);
    assert!(!os.chars().any(char::is_control), "{os:?}");
    server.stop().await;
}

#[tokio::test]
async fn req_9_excess_host_log_lines_are_dropped_with_notice() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut host = api.sim_host("h1").await;
    let mut number = 0;
    let mut tail = |count: usize| {
        let line = |number| HostLogLine {
            ts_us: number,
            level: HostLogLevel::Error,
            source: HostLogSource::Agent,
            replica_id: None,
            release_id: None,
            text: "again".to_owned(),
        };
        number += count as u64;
        let lines = (number - count as u64..number).map(line).collect();
        ToServer::HostLogsTail(HostLogsTail { seq: 1, lines })
    };
    for _ in 0..5 {
        host.send(tail(HOST_LOG_LINES)).await;
    }
    let lines = until_some("a line in the place of others", async || {
        host.send(tail(1)).await;
        let (_, body) = api.call("GET", "/hosts/h1/log?limit=500", None).await;
        body.to_string().contains("lines dropped").then_some(body)
    })
    .await;
    let lines = lines["items"].as_array().unwrap();
    assert_eq!(lines.len(), HOST_LOG_LINES);
    let notice = lines.iter().filter_map(|it| it["text"].as_str()).find(|it| it.contains("dropped")).unwrap();
    assert!(notice.ends_with(" lines dropped: log rate too high"), "{notice}");
    server.stop().await;
}

#[tokio::test]
async fn flooding_host_is_throttled_without_loss() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let mut host =
        SimHost::connect(server.console, joined.host_token.expose(), &machine, HelloOptions::default()).await;
    let started = Instant::now();
    let surplus = 3 * MESSAGES_PER_SECOND;
    let last = u64::from(MESSAGE_BURST + surplus);
    for seq in 1..=last {
        host.send(ToServer::Ping(Ping { seq, t_us: 0 })).await;
    }
    let mut pongs = 0;
    let all = async {
        while pongs < last {
            if let ToAgent::Pong(pong) = host.next().await.unwrap().body {
                pongs += 1;
                assert_eq!(pong.seq, pongs);
            }
        }
    };
    within(Duration::from_secs(60), "every answer", all).await;
    assert!(started.elapsed() >= Duration::from_millis(2_900), "{:?}", started.elapsed());
    server.stop().await;
}

#[tokio::test]
async fn host_removed_between_upgrade_and_hello_is_notified() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let connection = SimHost::dial(server.console, joined.host_token.expose()).await.ok().unwrap();
    let (status, body) = api.call("DELETE", "/hosts/h1", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    let mut host = SimHost::send_hello(connection, &machine, HelloOptions::default()).await;
    let frame = with_deadline("a word", host.next()).await.unwrap();
    assert!(matches!(frame.body, ToAgent::HostRemoved(_)), "{frame:?}");
    assert_eq!(with_deadline("the end", host.next()).await.unwrap_err(), 4003);
    server.stop().await;
}

#[tokio::test]
async fn req_11_oversized_message_gets_error_and_close_code() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let mut host =
        SimHost::connect(server.console, joined.host_token.expose(), &machine, HelloOptions::default()).await;
    host.send_text(&" ".repeat(MAX_MESSAGE + 1)).await;
    let error = within(Duration::from_secs(20), "an error", async {
        loop {
            if let ToAgent::Error(error) = host.next().await.unwrap().body {
                return error;
            }
        }
    });
    let error = error.await;
    assert_eq!((error.code, error.fatal), (ErrorCode::MessageTooLarge, true));
    assert_eq!(with_deadline("the end", host.next()).await.unwrap_err(), 1009);

    // A frame that declares a much larger size is not read, and gets only the close code.
    let mut connection = SimHost::dial(server.console, joined.host_token.expose()).await.ok().unwrap();
    let head = [0x81, 0xff, 0, 0, 0, 0, 0x40, 0, 0, 0, 1, 2, 3, 4];
    connection.write(&head).await;
    let close = loop {
        let frame = with_deadline("a close frame", connection.wait()).await.expect("a frame");
        if frame.opcode == 8 {
            break frame.close_code();
        }
    };
    assert_eq!(close, Some(1009));
    server.stop().await;
}

#[tokio::test]
async fn rejects_credential_with_invalid_registry_or_empty_password() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let set = async |registry: &str, password: &str| {
        let body = json!({ "registry": registry, "username": "robot", "password": password });
        api.call("PUT", "/registries", Some(body)).await
    };
    for good in ["r.example", "r.example:5000", "localhost", "[2001:db8::1]:5000", "192.0.2.1:5000"] {
        assert_eq!(set(good, "secret").await.0, StatusCode::NO_CONTENT, "{good}");
    }
    let long = "r".repeat(256);
    let bad = [
        "",
        "not a host",
        "r.example:",
        "r.example:99999",
        "user@r.example",
        "-r.example",
        "r..example",
        &long,
    ];
    for bad in bad {
        let (status, problem) = set(bad, "secret").await;
        assert_eq!(
            (status, &problem["field"]),
            (StatusCode::UNPROCESSABLE_ENTITY, &"registry".into()),
            "{problem}"
        );
    }
    let (status, problem) = set("r.example", "").await;
    assert_eq!(
        (status, &problem["field"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &"password".into()),
        "{problem}"
    );
    server.stop().await;
}
