//! Canaries from the API to simulated hosts, also outdated ones.

use std::time::Duration;

use host_proto::ToServer;
use host_proto::canary::Comparison;
use host_proto::message::IngressStatus;
use serde_json::json;
use server_base::simulation::Simulation;
use testkit::until_async;

use super::{IngressHost, NAME, assert_refused, until_response_contains, web};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::{Api, deploy_ok};

#[tokio::test]
async fn canary_needs_current_ingress_and_advances_on_traffic_or_approval() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let file = |version, extra_keys| {
        web(version, &format!("{NAME}, canary: {{stages: [10, 60], soak: 1s}}, {extra_keys}"))
    };
    assert_refused(api.deploy(&file(1, "singleton: true")).await, "two releases at once");
    deploy_ok(&api, &file(1, "")).await;
    let report = |canaries| {
        host.outbox
            .send(ToServer::IngressStatus(IngressStatus { canaries, ..IngressStatus::default() }))
            .unwrap()
    };
    let body = json!({ "files": [{ "name": "c.yaml", "text": file(2, "") }] });
    let is_refused = async || {
        api.call("POST", "/projects/shop/plan", Some(body.clone()))
            .await
            .1
            .to_string()
            .contains("cannot split traffic")
    };
    report(None);
    until_async("a refusal", async || is_refused().await).await;
    report(Some([].into()));
    until_async("a plan", async || !is_refused().await).await;

    let id = api.deploy(&file(2, "")).await.1["id"].take();
    let path = format!("/deployments/{}", id.as_str().unwrap());
    until_response_contains(&api, &format!("{path}/canary"), "too little traffic").await;
    assert!(api.call("POST", &format!("{path}/approve"), None).await.0.is_success());
    let split = host.state(|it| it.ingress?.routes.pop()?.canary.filter(|it| it.percent == 60)).await;
    let names = host.state(|it| Some(json!(it.dns).to_string())).await;
    assert!(!names.contains(&json!(split.upstreams[0].ip).to_string()), "{names}");
    let mut traffic = Comparison::default();
    traffic.baseline.latency[0] = 80;
    traffic.canary.latency[0] = 120;
    report(Some([(split.id, traffic)].into()));
    let done = api.outcome(&id).await;
    assert_eq!(
        done.services[0].reason.as_deref(),
        Some("1 of 2 canary stages had too little traffic to judge")
    );
    assert_refused(api.call("POST", &format!("{path}/approve"), None).await, "no canary stage");
    until_response_contains(&api, "/audit", "deployment.approve").await;

    let back = api.call("POST", "/services/shop/web/rollback", Some(json!({}))).await.1;
    assert_eq!(api.outcome(&back["id"]).await.state, "done", "a rollback has no canary");
    server.stop().await;
}

#[tokio::test]
async fn a_stage_that_awaits_approval_raises_one_event() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let receiver = crate::webhooks::Receiver::start(200).await;
    api.call("POST", "/webhooks", Some(json!({ "name": "ops", "url": receiver.url }))).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let file =
        |version| web(version, &format!("{NAME}, canary: {{stages: [10], soak: 1s, approval: every}}"));
    let report = |canaries| {
        let status = IngressStatus { canaries: Some(canaries), ..IngressStatus::default() };
        host.outbox.send(ToServer::IngressStatus(status)).unwrap();
    };
    report([].into());
    deploy_ok(&api, &file(1)).await;
    let id = api.deploy(&file(2)).await.1["id"].take();
    let split = host.state(|it| it.ingress?.routes.pop()?.canary).await;
    let mut traffic = Comparison::default();
    traffic.baseline.latency[0] = 800;
    traffic.canary.latency[0] = 120;
    report([(split.id, traffic)].into());
    until_response_contains(&api, "/webhooks/ops/deliveries", "deployment.awaiting_approval").await;

    api.call("POST", &format!("/deployments/{}/approve", id.as_str().unwrap()), None).await;
    assert_eq!(api.outcome(&id).await.state, "done");
    let (_, deliveries) = api.call("GET", "/webhooks/ops/deliveries", None).await;
    assert_eq!(deliveries["items"].as_array().unwrap().len(), 1, "{deliveries}");
    server.stop().await;
}

#[tokio::test]
async fn a_forward_clock_step_does_not_end_a_soak() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let file = |version| web(version, &format!("{NAME}, canary: {{stages: [10], soak: 1m}}"));
    let report = |canaries| {
        let status = IngressStatus { canaries: Some(canaries), ..IngressStatus::default() };
        host.outbox.send(ToServer::IngressStatus(status)).unwrap();
    };
    report([].into());
    deploy_ok(&api, &file(1)).await;
    let started_at = tokio::time::Instant::now();
    let id = api.deploy(&file(2)).await.1["id"].take();
    let split = host.state(|it| it.ingress?.routes.pop()?.canary).await;
    Simulation::install(server_base::clock::now_utc() + Duration::from_hours(1), 2);
    let mut traffic = Comparison::default();
    traffic.baseline.latency[0] = 800;
    traffic.canary.latency[0] = 120;
    report([(split.id, traffic)].into());
    assert_eq!(Api::admin(&server).await.outcome(&id).await.state, "done");
    assert!(started_at.elapsed() >= Duration::from_mins(1));
    server.stop().await;
}
