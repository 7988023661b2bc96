//! Logs of removed containers: which ones the server asks a host for.

mod masking;
mod streamed;

use host_proto::id::ReplicaId;
use host_proto::message::{EndReason, LOG_ARCHIVE, LogLine, LogLines, LogStream, LogsEnded, LogsResult};
use host_proto::{ToAgent, ToServer};
use hosting_api::client::hosting::LogQuery;
use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost, until_async};

use super::hosts::{Api, deploy_ok, start_host_with};
use crate::fixture::{TestServer, simulate};

fn service(name: &str, version: u32) -> String {
    format!("services: {{{name}: {{image: 'app:{version}'}}}}")
}

/// The release of each line. A simulated host answers with one line per replica.
async fn releases(api: &Api<'_>, query: &str) -> Vec<u64> {
    let (status, logs) = api.call("GET", &format!("/services/shop/web/logs{query}"), None).await;
    assert_eq!(status, StatusCode::OK, "{logs}");
    let lines = logs["items"].as_array().unwrap().iter();
    let mut releases: Vec<_> = lines.map(|it| it["release"].as_u64().unwrap()).collect();
    releases.sort_unstable();
    releases
}

#[tokio::test]
async fn logs_of_removed_containers_are_found_only_through_their_own_project() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, machine) = (Api::admin(&server).await, Machine::named("h1"));
    let options = HelloOptions { features: vec![LOG_ARCHIVE.to_owned()], ..HelloOptions::default() };
    let host = start_host_with(&server, &api.join(&machine).await, &machine, options).await;
    deploy_ok(&api, &service("web", 1)).await;
    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/app:2".to_owned(), ImageBehavior::Crashes);
    let failed = api.deploy(&service("web", 2)).await.1["id"].clone();
    assert_eq!(api.outcome(&failed).await.state, "rolled back");
    until_async("one replica", async || api.service("web").await.replicas.len() == 1).await;
    let by_deployment = format!("?deployment={}", failed.as_str().unwrap());
    assert_eq!(releases(&api, "").await, [1, 2]);
    assert_eq!(releases(&api, "?release=2").await, [2]);
    assert_eq!(releases(&api, &by_deployment).await, [2]);

    deploy_ok(&api, &service("renamed", 1)).await;
    assert_eq!(releases(&api, "").await, [1, 2], "after the service was removed");
    super::trash::remove_shop(&api, "?volumes=true").await;
    deploy_ok(&api, &service("web", 3)).await;
    assert_eq!(releases(&api, "").await, [1]);
    assert_eq!(releases(&api, "?release=2").await, [0; 0]);
    let path = format!("/services/shop/web/logs{by_deployment}");
    assert_eq!(api.call("GET", &path, None).await.0, StatusCode::NOT_FOUND);
    server.stop().await;
}

#[tokio::test]
async fn a_projects_logs_of_a_period_include_a_renamed_service() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, machine) = (Api::admin(&server).await, Machine::named("h1"));
    let options = HelloOptions { features: vec![LOG_ARCHIVE.to_owned()], ..HelloOptions::default() };
    let _host = start_host_with(&server, &api.join(&machine).await, &machine, options).await;
    let settings = "{image: 'app:1', healthcheck: {test: [CMD, 'true']}}";
    for name in ["web", "renamed"] {
        deploy_ok(&api, &format!("services: {{{name}: {settings}}}")).await;
    }
    let is_gone = async || api.call("GET", "/services/shop/web", None).await.0 == StatusCode::NOT_FOUND;
    until_async("the old service to go", is_gone).await;
    let client = server.hosting_admin().await;
    for (since, has_removed) in [(None, false), (Some("1970-01-01T00:00:00Z".to_owned()), true)] {
        let query = LogQuery { since, ..LogQuery::default() };
        let mut logs = client.read_logs("shop", None, None, &query).await.unwrap();
        let mut lines = Vec::new();
        while let Some(batch) = logs.next_batch().await {
            lines.extend(batch);
        }
        assert_eq!(lines.iter().any(|line| line.replica.starts_with("web-")), has_removed, "{lines:?}");
    }
    server.stop().await;
}

#[tokio::test]
async fn an_agent_that_keeps_no_logs_is_named() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    for version in [1, 2] {
        deploy_ok(&api, &service("web", version)).await;
    }
    until_async("one replica", async || api.service("web").await.replicas.len() == 1).await;
    assert_eq!(releases(&api, "").await, [2]);
    let logs: Value = api.call("GET", "/services/shop/web/logs?release=1", None).await.1;
    let missing = "the agent on h1 keeps no logs of removed containers; see muster hosts upgrade";
    assert_eq!(logs, json!({ "items": [], "missing": [missing], "incomplete": true }));
    server.stop().await;
}

/// Only a query reaches back to last night. The subscription repeats a recent line, adds a new one and ends.
async fn serve_errors(mut host: SimHost) {
    let lines = |replicas: &[ReplicaId]| -> Vec<LogLine> {
        let line = |(ts_us, text): (u64, &str)| LogLine {
            ts_us,
            replica_id: replicas[0].clone(),
            stream: LogStream::Out,
            text: Some(text.to_owned()),
            b64: None,
            partial: false,
        };
        [(1, "error last night"), (2, "error just now"), (3, "error to come")].map(line).into()
    };
    while let Ok(frame) = host.next().await {
        match frame.body {
            ToAgent::LogsQuery(query) => {
                let lines = lines(&query.replica_ids)[..2].to_vec();
                let result =
                    LogsResult { query_id: query.query_id, seq: 0, lines, eof: true, truncated_reason: None };
                host.send(ToServer::LogsResult(result)).await;
            }
            ToAgent::LogsSubscribe(request) => {
                let subscription_id = request.subscription_id;
                let lines = lines(&request.replica_ids)[1..].to_vec();
                let batch = LogLines { subscription_id: subscription_id.clone(), seq: 1, lines, dropped: 0 };
                host.send(ToServer::LogLines(batch)).await;
                let ended = LogsEnded { subscription_id, reason: EndReason::ReplicaRemoved, message: None };
                host.send(ToServer::LogsEnded(ended)).await;
            }
            _ => host.handle(frame).await,
        }
    }
}

#[tokio::test]
async fn a_followed_search_covers_all_kept_lines_once() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    tokio::spawn(serve_errors(api.sim_host("h1").await));
    until_async("the host", async || api.host("h1").await.in_sync).await;
    deploy_ok(&api, "services: {web: {image: 'app:1', healthcheck: {test: [CMD, 'true']}}}").await;
    let url = format!("{}/api/v1/services/shop/web/logs?follow=true&contains=error", server.url());
    let request =
        reqwest::Client::new().get(url).bearer_auth(crate::fleet::first_admin(&server).await.token());
    let stream = request.send().await.unwrap().text().await.unwrap();
    for text in ["error last night", "error just now", "error to come"] {
        assert_eq!(stream.matches(text).count(), 1, "{text}: {stream}");
    }
    server.stop().await;
}
