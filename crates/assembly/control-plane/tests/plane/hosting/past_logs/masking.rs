//! A viewer sees none of a project's secrets in what its containers print.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::id::ReplicaId;
use host_proto::message::{EndReason, LogLine, LogLines, LogStream, LogsEnded, LogsResult, ReplicaStatus};
use host_proto::report::{ReplicaReport, ReplicaState};
use host_proto::{ToAgent, ToServer};
use serde_json::{Value, json};
use testkit::{Operator, SimHost, until_async};

use crate::fixture::{PASSWORD, TestServer};
use crate::hosting::hosts::{Api, deploy_ok};

const PRINTED: [&str; 3] = ["charging with sk_live_51Habc9Xyz", "db password open-sesame", "mode production"];
const MASKED: [&str; 3] = ["charging with <redacted>", "db password <redacted>", "mode production"];

fn lines(replicas: &[ReplicaId], contains: Option<String>) -> Vec<LogLine> {
    let line = |(ts_us, text): (u64, &str)| LogLine {
        ts_us,
        replica_id: replicas[0].clone(),
        stream: LogStream::Out,
        text: Some(text.to_owned()),
        b64: None,
        partial: false,
    };
    assert_eq!(contains, None, "a host would search the secrets too");
    (1..).zip(PRINTED).map(line).collect()
}

/// Answers requests for logs. After a subscription, it reports that the replica has crashed with the same lines.
async fn print_secrets(mut host: SimHost) {
    let mut replicas = Vec::new();
    while let Ok(frame) = host.next().await {
        match frame.body {
            ToAgent::LogsQuery(query) => {
                let mut lines = lines(&query.replica_ids, query.contains);
                lines.retain(|line| query.until_us.is_none_or(|until| line.ts_us <= until));
                let result =
                    LogsResult { query_id: query.query_id, seq: 0, lines, eof: true, truncated_reason: None };
                host.send(ToServer::LogsResult(result)).await;
            }
            ToAgent::LogsSubscribe(request) => {
                let subscription_id = request.subscription_id;
                let lines = lines(&request.replica_ids, request.contains);
                let batch = LogLines { subscription_id: subscription_id.clone(), seq: 1, lines, dropped: 0 };
                host.send(ToServer::LogLines(batch)).await;
                let ended = LogsEnded { subscription_id, reason: EndReason::ReplicaRemoved, message: None };
                host.send(ToServer::LogsEnded(ended)).await;
                let status =
                    ReplicaStatus { replicas: replicas.iter().map(crashed).collect(), progress: None };
                host.send(ToServer::ReplicaStatus(status)).await;
            }
            _ => {
                if let ToAgent::DesiredState(state) = &frame.body {
                    replicas.clone_from(&state.replicas);
                }
                host.handle(frame).await;
            }
        }
    }
}

fn crashed(spec: &host_proto::desired::ReplicaSpec) -> ReplicaReport {
    let ids = (spec.replica_id.clone(), spec.service_id.clone(), spec.release_id.clone());
    let last_log_lines = PRINTED.map(str::to_owned).to_vec();
    ReplicaReport { last_log_lines, ..ReplicaReport::new(ids, &spec.spec_hash, ReplicaState::Restarting) }
}

#[tokio::test]
async fn a_viewer_can_neither_read_nor_search_a_secret_in_a_log() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    tokio::spawn(print_secrets(api.sim_host("h1").await));
    until_async("the host", async || api.host("h1").await.in_sync).await;
    let variables = json!({ "variables": { "STRIPE_KEY": "sk_live_51Habc9Xyz", "MODE": "production" } });
    api.call("PATCH", "/projects/shop/variables", Some(variables)).await;
    api.call(
        "PUT",
        "/projects/shop/secrets/db",
        Some(json!({ "content": STANDARD.encode("open-sesame\n") })),
    )
    .await;
    let file = "services: {web: {image: 'app:1', secrets: [db], healthcheck: {test: [CMD, 'true']}}}";
    deploy_ok(&api, &format!("{file}\nsecrets: {{db: {{external: true}}}}")).await;
    api.call("POST", "/users", Some(json!({ "name": "vera", "role": "viewer", "password": PASSWORD }))).await;
    let viewer = Operator::log_in(server.console, "vera", PASSWORD).await;

    let texts = |logs: Value| {
        Vec::from_iter(logs["items"].as_array().unwrap().iter().map(|line| line["text"].clone()))
    };
    let read = async |query: &str| {
        texts(viewer.call_ok("GET", &format!("/services/shop/web/logs{query}"), Value::Null).await)
    };
    assert_eq!(texts(api.call("GET", "/services/shop/web/logs", None).await.1), PRINTED);
    assert_eq!(read("").await, MASKED);
    assert_eq!(read("?contains=CHARGING").await, MASKED[..1]);
    assert!(read("?contains=sk_live").await.is_empty());

    let url = format!("{}/api/v1/services/shop/web/logs?follow=true", server.url());
    for (query, expected) in [("", 1), ("&contains=db", 1), ("&contains=open-ses", 0)] {
        let request = reqwest::Client::new().get(format!("{url}{query}")).bearer_auth(viewer.token());
        let stream = request.send().await.unwrap().text().await.unwrap();
        assert!(stream.matches(MASKED[1]).count() == expected && !stream.contains("sesame"), "{stream}");
    }
    until_async("the masked report", async || {
        viewer.call_ok("GET", "/services/shop/web", Value::Null).await["replicas"][0]["last_lines"]
            == json!(MASKED)
    })
    .await;
    server.stop().await;
}
