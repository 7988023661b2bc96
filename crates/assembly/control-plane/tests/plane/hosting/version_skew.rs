//! The rule for version skew, from the API to simulated hosts of several releases.

use std::time::Duration;

use host_proto::task::{JOBS, schema};
use host_proto::{ToAgent, upgrade};
use model::release;
use serde_json::json;
use sha2::{Digest, Sha256};
use testkit::{HelloOptions, Machine, SimHost, until_async, with_deadline};

use super::hosts::{Api, RunningHost, deploy_ok, start_host_with};
use crate::fixture::{TestServer, simulate};

const DB: &str = "db: {image: 'db:1', volumes: ['data:/data'], x-muster: {placement: {host: h1}}}";
const PINNED: &str = "new: {image: 'new:1', x-muster: {placement: {host: h1}}}";

fn project(services: &[&str]) -> String {
    format!("services: {{{}}}\nvolumes: {{data: {{}}}}", services.join(", "))
}

fn agent(version: &'static str, features: &[&str]) -> HelloOptions {
    let features = features.iter().map(|feature| (*feature).to_owned()).collect();
    HelloOptions { version: Some(version), features, ..HelloOptions::default() }
}

/// Runs `db` and `web` on h1, whose agent then returns as an early build of 0.2.0.
async fn outdated_host(server: &TestServer, api: &Api<'_>) -> RunningHost {
    let (machine, joined, current) = api.live_host("h1").await;
    deploy_ok(api, &project(&[DB, "web: {image: 'web:1'}"])).await;
    let replicas = current.observed.lock().unwrap().replicas.values().cloned().collect();
    api.disconnect("h1", current).await;
    start_host_with(server, &joined, &machine, HelloOptions { replicas, ..agent("0.2.0", &[JOBS]) }).await
}

#[tokio::test]
async fn a_host_of_the_previous_release_gets_work() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, machine) = (Api::admin(&server).await, Machine::named("h1"));
    let minor: u32 = env!("CARGO_PKG_VERSION_MINOR").parse().unwrap();
    let previous = format!("{}.{}.0", env!("CARGO_PKG_VERSION_MAJOR"), minor.saturating_sub(1));
    let options = agent(previous.leak(), &[JOBS, schema::FEATURE]);
    let _host = start_host_with(&server, &api.join(&machine).await, &machine, options).await;
    deploy_ok(&api, &project(&[DB])).await;
    assert_eq!(api.host("h1").await.problems, Vec::<String>::new());
    let backup = json!({ "project": "shop", "volume": "data", "options": { "mode": "live" } });
    let (status, body) = api.call("POST", "/backups", Some(backup)).await;
    assert!(status.is_success(), "{body}");
    server.stop().await;
}

#[tokio::test]
async fn an_outdated_host_keeps_its_containers_gets_no_work_and_is_asked_to_upgrade() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let outdated = outdated_host(&server, &api).await;
    let containers = || outdated.observed.lock().unwrap().last().replicas.clone();
    let before = containers();
    assert_eq!(before.len(), 2);

    let host = api.call("GET", "/hosts/h1", None).await.1;
    assert_eq!(host["agent_version"], "0.2.0-pre");
    assert!(host["conditions"].to_string().contains("agent_outdated"), "{host}");

    let (_, _, current) = api.live_host("h2").await;
    let backup = json!({ "project": "shop", "volume": "data", "options": { "mode": "live" } });
    let domain = json!({ "name": "shop.example.org", "project": "shop", "service": "web" });
    for (status, body) in [
        api.call("POST", "/domains", Some(domain)).await,
        api.call("POST", "/backups", Some(backup)).await,
        // h2 could run it, but the host would lose its container.
        api.deploy(&project(&[DB, "web: {image: 'web:2'}"])).await,
        api.deploy(&project(&[DB, "web: {image: 'web:1'}", PINNED])).await,
    ] {
        assert!(status.is_client_error() && body.to_string().contains("muster hosts upgrade"), "{body}");
    }

    deploy_ok(&api, &project(&[DB, "web: {image: 'web:1'}", "cache: {image: 'cache:1'}"])).await;
    assert_eq!(current.observed.lock().unwrap().replicas.len(), 1);
    assert_eq!(containers(), before);

    let (_, stop) = api.call("POST", "/services/shop/web/stop", None).await;
    assert_eq!(api.outcome(&stop["id"]).await.state, "done");
    server.stop().await;
}

#[tokio::test]
async fn the_plans_for_a_dead_outdated_host_name_the_data_that_it_may_not_have_reported() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let outdated = outdated_host(&server, &api).await;
    let _other = api.live_host("h2").await;
    api.disconnect("h1", outdated).await;
    tokio::time::sleep(Duration::from_mins(1)).await;
    until_async("h1 to be offline", async || api.host("h1").await.state == "offline").await;
    for (action, body) in [("recover", json!({})), ("fence", json!({ "empty_volumes": true }))] {
        let (_, plan) = api.call("POST", &format!("/hosts/h1/{action}/plan"), Some(body)).await;
        assert!(plan["destructive"].to_string().contains("its image's volumes"), "{action}: {plan}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_reaches_an_outdated_host() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, machine) = (Api::admin(&server).await, Machine::named("h1"));
    let token = api.join(&machine).await.host_token;
    let options = agent("0.1.0", &[upgrade::FEATURE]);
    let mut host = SimHost::connect(server.console, token.expose(), &machine, options).await;
    host.next().await.unwrap();
    until_async("the host", async || api.host("h1").await.agent_version == "0.1.0").await;

    let (file, sha256) = (dir.path().join("binary"), hex::encode(Sha256::digest("abc")));
    std::fs::write(&file, "abc").unwrap();
    let binary = tokio::fs::File::open(file).await.unwrap();
    server.hosting_admin().await.upload_agent_binary(&sha256, binary).await.unwrap();
    // Well-formed is enough, because only hosts verify it.
    let signature =
        format!("untrusted comment: a\nRUQ{}=\ntrusted comment: b\n{}==\n", "A".repeat(96), "A".repeat(86));
    let request = json!({ "binaries": [{ "arch": "x86_64", "sha256": sha256, "signature": signature }] });
    let (status, body) = api.call("POST", "/host-upgrades", Some(request)).await;
    assert!(status.is_success(), "{body}");
    with_deadline("the upgrade", async {
        while !matches!(host.next().await.unwrap().body, ToAgent::Upgrade(_)) {}
    })
    .await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_states_the_version_of_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    // The CLI would take a response without it for one of an old server, so errors have it too.
    for path in ["session", "no-such-route"] {
        let response = reqwest::get(format!("{}/api/v1/{path}", server.url())).await.unwrap();
        assert_eq!(response.headers()[release::HEADER], release::CURRENT, "{path}");
    }
    server.stop().await;
}
