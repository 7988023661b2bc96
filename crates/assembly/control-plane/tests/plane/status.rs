//! /api/v1/status, and the conditions of the server and of Git sources.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use control_plane::RawConfig;
use model::alert::Rule;
use serde_json::{Value, json};
use testkit::Operator;

use crate::agreement::{views_agree, views_recover};
use crate::fixture::{PASSWORD, TestServer, settings, simulate};
use crate::fleet::first_admin;
use crate::git_sources::{Repository, assert_outcome, set_source, sync};
use crate::hosting::hosts::{Api, deploy_ok};

const SETUP_ITEMS: [&str; 3] = ["alert-channel", "bucket", "recovery-file"];

#[tokio::test]
async fn a_working_installation_is_healthy() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, first_admin(&server).await);
    for item in SETUP_ITEMS {
        operator.call_ok("PUT", &format!("/setup/{item}"), json!({ "dismissed": true })).await;
    }
    let healthy = json!({ "health": "healthy", "items": [] });
    assert_eq!(operator.call_ok("GET", "/status", Value::Null).await, healthy);
    let _host = api.live_host("h1").await;
    deploy_ok(&api, "services: {web: {image: 'web:1'}}").await;
    operator.poll_until("a healthy status", "/status", |status| *status == healthy).await;
    server.stop().await;
}

#[tokio::test]
async fn after_the_first_day_the_status_is_not_clean_until_each_setup_item_is_done_or_dismissed() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let mut server = TestServer::start(dir.path()).await;
    let mut admin = first_admin(&server).await;
    let until_listed = async |admin: &Operator, list: &str, expected: &[&str]| {
        let subjects = |status: &Value| {
            Value::from_iter(
                status[list].as_array().into_iter().flatten().map(|item| item["subject"].clone()),
            )
        };
        admin.poll_until(list, "/status", |status| subjects(status) == json!(expected)).await
    };
    until_listed(&admin, "notices", &["recovery-file"]).await;
    let config = json!({ "name": "web", "files": [{ "name": "a.yaml", "body": "a: 1" }] });
    admin.call_ok("POST", "/configs", config).await;
    assert_eq!(until_listed(&admin, "notices", &SETUP_ITEMS).await["health"], "healthy");

    let yesterday = server_base::clock::now().before(std::time::Duration::from_hours(24));
    server.store.put_setting("setup_began_at", yesterday.0.to_string()).await.unwrap();
    assert_eq!(until_listed(&admin, "items", &SETUP_ITEMS).await["health"], "warning");
    views_agree(&server, &admin, Rule::SetupIncomplete, "bucket", &[]).await;
    assert_eq!(admin.call("PUT", "/setup/buckets", json!({ "dismissed": true })).await.0, 404);
    admin.call_ok("PUT", "/setup/bucket", json!({ "dismissed": true })).await;
    admin.call_ok("POST", "/backup-key/recovery-file", Value::Null).await;

    let first_start = server.first_start.clone();
    server.stop().await;
    server = TestServer::start(dir.path()).await;
    server.first_start = first_start;
    admin = first_admin(&server).await;
    until_listed(&admin, "items", &["alert-channel"]).await;
    let channel =
        json!({ "name": "ops", "kind": "slack", "destination": { "url": format!("{}/chat", server.url()) } });
    admin.call_ok("POST", "/alert-channels", channel).await;
    assert_eq!(until_listed(&admin, "items", &[]).await["health"], "healthy");
    admin.call_ok("PUT", "/setup/bucket", json!({ "dismissed": false })).await;
    until_listed(&admin, "items", &["bucket"]).await;
    server.stop().await;
}

#[tokio::test]
async fn a_filling_disk_alerts_while_writes_still_work_and_only_unscoped_users_see_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let raw = RawConfig { disk_reserve: "900000GiB".to_owned(), ..settings(dir.path()) };
    let server = TestServer::start_with(raw).await;
    let admin = first_admin(&server).await;
    views_agree(&server, &admin, Rule::ServerDiskFilling, "server", &[]).await;

    let new =
        json!({ "name": "team", "role": "operator", "password": PASSWORD, "scope": { "projects": ["a"] } });
    admin.call_ok("POST", "/users", new).await;
    let team = Operator::log_in(server.console, "team", PASSWORD).await;
    assert_eq!(team.call_ok("GET", "/status", Value::Null).await["items"], json!([]));

    let silence =
        json!({ "rule": "server_disk_filling", "duration_seconds": 600, "comment": "more disk is ordered" });
    admin.call_ok("POST", "/alert-silences", silence).await;
    let status = admin.call_ok("GET", "/status", Value::Null).await;
    assert!(status["health"] == "warning" && status["items"][0]["silenced_until"].is_string(), "{status}");
    server.stop().await;
}

#[tokio::test]
async fn a_task_that_keeps_panicking_degrades_the_server_until_it_ends() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    let is_broken = Arc::new(AtomicBool::new(true));
    let flag = is_broken.clone();
    tokio::spawn(server.supervisor.run("broken", move || {
        let is_broken = flag.load(Ordering::Relaxed);
        async move { assert!(!is_broken, "a bug") }
    }));
    let item = views_agree(&server, &admin, Rule::ServerDegraded, "server", &[]).await;
    assert!(item["condition"]["message"].as_str().unwrap().contains("broken"), "{item}");
    is_broken.store(false, Ordering::Relaxed);
    views_recover(&server, &admin, Rule::ServerDegraded, "server", &[]).await;
    server.stop().await;
}

#[tokio::test]
async fn a_source_with_a_broken_commit_is_not_synced_until_the_next_one() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, first_admin(&server).await);
    let _host = api.live_host("h1").await;
    let broken = repository.commit(&[("app/compose.yaml", "services: {web: {}}")]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &broken, "failed", "").await;
    let pages = ["/sources", "/sources/shop"];
    views_agree(&server, &admin, Rule::GitSyncFailed, "shop", &pages).await;
    let fixed = repository.commit(&[("app/compose.yaml", "services: {web: {image: 'web:1'}}")]);
    sync(&api, &fixed, "synced", "").await;
    views_recover(&server, &admin, Rule::GitSyncFailed, "shop", &pages).await;
    server.stop().await;
}

fn sources_with_agreement_checks(directory: &Path) -> String {
    let read = |entry: std::io::Result<std::fs::DirEntry>| match entry.unwrap().path() {
        path if path.is_dir() => sources_with_agreement_checks(&path),
        path => std::fs::read_to_string(path)
            .ok()
            .filter(|text| text.contains("views_agree("))
            .unwrap_or_default(),
    };
    std::fs::read_dir(directory).unwrap().map(read).collect()
}

#[test]
fn every_rule_has_a_test_that_its_views_agree() {
    let sources = sources_with_agreement_checks(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plane"));
    let missing: Vec<_> =
        Rule::ALL.iter().filter(|rule| !sources.contains(&format!("Rule::{rule:?}"))).collect();
    assert!(missing.is_empty(), "call agreement::views_agree for {missing:?}");
}
