//! A project's stored source and variables, redeployments, and restarting, stopping and starting a service.

use reqwest::StatusCode;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::{ImageBehavior, Operator};

use super::hosts::{Api, RunningHost, deploy_ok};
use crate::fixture::{PASSWORD, TestServer, bearer, simulate, stored_text};
use crate::fleet::first_admin;

const SHOP: &str = "# comment-in-the-file
services:
  web:
    image: web:${TAG}
    command: [serve, '--key=${KEY}']
    environment: {LEVEL: '${LEVEL:-info}', LITERAL: literal-value}
    volumes: ['./site:/site:ro']
    secrets: [token]
  db: {image: 'db:1'}
secrets: {token: {environment: TOKEN}}
";

/// Deploys [`SHOP`] with one upload, and returns the request and the deployment's number.
async fn deploy_shop(server: &TestServer, api: &Api<'_>) -> (Value, String) {
    let blob = hex::encode(Sha256::digest(b"archive"));
    let authorization = bearer(first_admin(server).await.token());
    let headers = [("authorization", authorization.as_str()), ("content-type", "application/octet-stream")];
    let mut connection = Connection::to(server.console).await;
    let stored = connection.request(&format!("PUT /api/v1/blobs/{blob}"), &headers, b"archive").await;
    assert!((200..300).contains(&stored.status), "{}", stored.text());
    let request = json!({
        "files": [{ "name": "compose.yaml", "text": SHOP }],
        "variables": { "TAG": "1", "KEY": "key-value", "TOKEN": "token-value" },
        "uploads": { "./site": { "chunks": [blob], "files": 1, "size_bytes": 7 } },
    });
    let id = post_and_expect_state(api, "/projects/shop/deployments", Some(request.clone()), "done").await;
    (request, id)
}

async fn post_and_expect_state(api: &Api<'_>, path: &str, body: Option<Value>, state: &str) -> String {
    let (status, started) = api.call("POST", path, body).await;
    assert_eq!(status, StatusCode::CREATED, "{path}: {started}");
    let finished = api.outcome(&started["id"]).await;
    assert_eq!(finished.state, state, "{finished:?}");
    finished.id
}

fn level_values(host: &RunningHost) -> Vec<String> {
    let observed = host.observed.lock().unwrap();
    observed.last().replicas.iter().filter_map(|it| Some(it.env.get("LEVEL")?.expose().to_owned())).collect()
}

#[tokio::test]
async fn a_redeployment_changes_one_variable_and_nothing_is_stored_as_plain_text() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let (mut request, first) = deploy_shop(&server, &api).await;

    let change = Some(json!({ "redeploy": { "variables": { "LEVEL": "debug-value" } } }));
    let (_, plan) = api.call("POST", "/projects/shop/plan", change.clone()).await;
    let changes: Vec<_> = plan["services"].as_array().unwrap().iter().map(|it| &it["changes"]).collect();
    assert_eq!(
        json!(changes),
        json!([[], ["new value for LEVEL", "./site: uploaded (1 file, 1 KiB)"]]),
        "{plan}"
    );
    assert_eq!(api.call("GET", "/projects/shop/variables", None).await.1["items"], json!([]));
    post_and_expect_state(&api, "/projects/shop/deployments", change, "done").await;
    assert_eq!(level_values(&host), ["debug-value"]);

    request["variables"]["LEVEL"] = json!("stale");
    let (_, plan) = api.call("POST", "/projects/shop/plan", Some(request.clone())).await;
    assert!(plan["warnings"].to_string().contains("project variable LEVEL overrides"), "{plan}");
    assert_eq!(api.call("POST", "/projects/shop/deployments", Some(request)).await.0, StatusCode::NO_CONTENT);

    let (_, current) = api.call("GET", "/projects/shop/source", None).await;
    assert_eq!(current["variables"], json!({ "KEY": "key-value", "LEVEL": "debug-value", "TAG": "1" }));
    assert_eq!(current["omitted"], json!(["secret variable TOKEN", "upload ./site"]));
    let (_, previous) = api.call("GET", &format!("/projects/shop/source?deployment={first}"), None).await;
    assert_eq!(
        (&previous["files"][0]["text"], &previous["variables"]["LEVEL"]),
        (&json!(SHOP), &Value::Null)
    );
    let (status, _) = api.call("GET", "/projects/shop/source?deployment=99", None).await;
    assert_eq!(status, StatusCode::NOT_FOUND);

    let vera = json!({ "name": "vera", "role": "viewer", "password": PASSWORD });
    assert!(api.call("POST", "/users", Some(vera)).await.0.is_success());
    let viewer = Operator::log_in(server.console, "vera", PASSWORD).await;
    let listed = viewer.call_ok("GET", "/projects/shop/variables", Value::Null).await;
    assert_eq!((&listed["items"][0]["name"], &listed["items"][0]["value"]), (&json!("LEVEL"), &Value::Null));
    let audit = api.call("GET", "/audit", None).await.1.to_string();
    assert!(audit.contains("project.set-variables") && audit.contains("project.export"), "{audit}");

    server.stop().await;
    let files = std::fs::read_dir(dir.path()).unwrap().map(|it| it.unwrap().path()).filter(|it| it.is_file());
    let stored: String =
        files.map(|it| String::from_utf8_lossy(&std::fs::read(it).unwrap()).into_owned()).collect();
    let stored = stored + &stored_text(dir.path());
    assert!(stored.contains("web:1"));
    for text in ["comment-in-the-file", "literal-value", "key-value", "token-value", "debug-value"] {
        assert!(!stored.contains(text), "{text}");
    }
}

#[tokio::test]
async fn a_redeployment_skips_files_that_were_rolled_back_and_gets_no_new_host_access() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/web:2".to_owned(), ImageBehavior::NoImage);
    let (mut request, _) = deploy_shop(&server, &api).await;
    request["variables"]["TAG"] = json!("2");
    post_and_expect_state(&api, "/projects/shop/deployments", Some(request), "rolled back").await;
    let (status, _) = api.call("POST", "/projects/shop/deployments", Some(json!({ "redeploy": {} }))).await;
    assert_eq!(status, StatusCode::NO_CONTENT);

    let files = json!([{ "name": "compose.yaml", "text": SHOP.replace("./site:", "/etc:") }]);
    let (_, plan) =
        api.call("POST", "/projects/shop/plan", Some(json!({ "redeploy": {}, "files": files }))).await;
    assert!(plan["refusals"].to_string().contains("need host access"), "{plan}");
    let unused = Some(json!({ "redeploy": { "variables": { "LEVLE": "x" } } }));
    let (_, plan) = api.call("POST", "/projects/shop/plan", unused).await;
    assert!(plan["warnings"].to_string().contains("do not use the variable LEVLE"), "{plan}");
    let invalid = Some(json!({ "variables": { "a=b": "c" } }));
    assert_eq!(
        api.call("PATCH", "/projects/shop/variables", invalid).await.0,
        StatusCode::UNPROCESSABLE_ENTITY
    );
    server.stop().await;
}

#[tokio::test]
async fn restart_stop_and_start_keep_the_volume_and_the_replica_count() {
    simulate();
    const APP: &str = "services:
  db: {image: 'db:1', volumes: ['data:/data'], deploy: {replicas: 2}, x-muster: {share_volumes: true}}
  agent: {image: 'agent:1', deploy: {mode: global}}
volumes: {data: {}}";
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    deploy_ok(&api, APP).await;
    let volumes = || host.observed.lock().unwrap().last().volumes.clone();
    let (before, old) = (volumes(), api.service("db").await.replicas);

    post_and_expect_state(&api, "/services/shop/db/restart", None, "done").await;
    let new = api.service("db").await.replicas;
    assert!(new.len() == 2 && new.iter().all(|it| old.iter().all(|old| old.id != it.id)), "{new:?}");
    assert_eq!(api.call("POST", "/services/shop/db/start", None).await.0, StatusCode::NO_CONTENT);
    for (name, count) in [("db", 2), ("agent", 1)] {
        let path = |verb| format!("/services/shop/{name}/{verb}");
        post_and_expect_state(&api, &path("stop"), None, "done").await;
        assert_eq!(api.service(name).await.state, "stopped");
        assert_eq!(api.call("POST", &path("stop"), None).await.0, StatusCode::NO_CONTENT);
        assert_eq!(api.call("POST", &path("restart"), None).await.0, StatusCode::CONFLICT);
        post_and_expect_state(&api, &path("start"), None, "done").await;
        assert_eq!(api.service(name).await.ready, count);
    }
    assert_eq!(api.deploy(APP).await.0, StatusCode::NO_CONTENT, "the services are as the files say");
    post_and_expect_state(&api, "/services/shop/db/stop", None, "done").await;
    deploy_ok(&api, APP).await;
    assert_eq!((api.service("db").await.ready, volumes()), (2, before));
    server.stop().await;
}
