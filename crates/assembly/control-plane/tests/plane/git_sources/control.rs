//! People decide which commit runs, and which pull requests concern a source.

use std::time::Duration;

use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::forge::Forge;
use testkit::{poll_until_some, within};

use super::newest_commit::{BUILT, builder_whose_first_build_hangs};
use super::{Repository, TOKEN, assert_outcome, call_hook, compose, poll_slowly, set_source, until_phase};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::Api;

async fn post(api: &Api<'_>, path: &str, body: Option<Value>) {
    let (status, answer) = api.call("POST", path, body).await;
    assert!(status.is_success(), "{path}: {answer}");
}

async fn until_source(api: &Api<'_>, name: &str, field: &str, value: &str) {
    let path = format!("/sources/{name}");
    let found = poll_slowly(async || (api.call("GET", &path, None).await.1[field] == value).then_some(()));
    within(Duration::from_mins(5), field, found).await;
}

#[tokio::test]
async fn a_paused_source_deploys_only_what_it_is_given_until_it_is_resumed() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let push = |tag: u32| repository.commit(&[("app/compose.yaml", &compose(&format!("web:{tag}"), ""))]);
    let first = push(1);
    let secret = set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;

    post(&api, "/sources/shop/pause", None).await;
    let (second, third) = (push(2), push(3));
    call_hook(&server, "x-gitlab-token", &secret).await;
    until_source(&api, "shop", "newest_commit", &third).await;
    assert_eq!(until_phase(&api, &first, "paused").await["pause"]["by"], "admin");
    assert_eq!(api.call("POST", "/sources/shop/sync", None).await.0, StatusCode::CONFLICT);
    assert_eq!(api.service("web").await.image, "web:1");

    for (commit, reason) in [("--upload-pack=x", "hexadecimal"), ("0123456789", "not among the last")] {
        let (_, refusal) = api.call("POST", "/sources/shop/deploy", Some(json!({ "commit": commit }))).await;
        assert!(refusal.to_string().contains(reason), "{refusal}");
    }
    post(&api, "/sources/shop/deploy", Some(json!({ "commit": &second[..8] }))).await;
    assert_eq!(assert_outcome(&api, &second, "synced", "").await["pause"]["commit"], second);
    assert_eq!(api.service("web").await.image, "web:2");

    post(&api, "/sources/shop/resume", None).await;
    assert!(assert_outcome(&api, &third, "synced", "").await["pause"].is_null());
    server.stop().await;
}

#[tokio::test]
async fn a_promotion_builds_nothing_and_refuses_an_image_with_stagings_arguments() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = builder_whose_first_build_hangs(&server, &api).await;
    host.observed.lock().unwrap().hanging_builds = 0;
    let builds = || host.observed.lock().unwrap().builds.len();
    let first = repository.commit(&[BUILT, ("app/Dockerfile", "FROM web:1")]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;

    repository.git(&["checkout", "-q", "-b", "next"]);
    let second = repository.commit(&[("app/Dockerfile", "FROM web:2")]);
    let variables = json!({ "variables": { "API_URL": "/staging" } });
    api.call("PATCH", "/projects/shop-next/variables", Some(variables)).await;
    let settings = json!({ "url": repository.url, "path": "app", "branch": "next" });
    api.call("PUT", "/sources/shop-next", Some(json!({ "settings": settings, "staging_of": "shop" }))).await;
    until_source(&api, "shop-next", "synced_commit", &second).await;
    let stale = api.call("POST", "/sources/shop-next/promote", Some(json!({ "commit": first }))).await;
    assert_eq!(stale.0, StatusCode::CONFLICT);
    post(&api, "/sources/shop-next/promote", Some(json!({ "commit": second }))).await;
    assert_eq!(assert_outcome(&api, &second, "synced", "").await["pause"]["promoted_from"], "shop-next");
    let (_, staged) = api.call("GET", "/services/shop-next/web", None).await;
    assert_eq!((json!(api.service("web").await.image), builds()), (staged["image"].clone(), 2));

    let third = repository.commit(&[("app/Dockerfile", "FROM web:3\nARG API_URL")]);
    until_source(&api, "shop-next", "synced_commit", &third).await;
    post(&api, "/sources/shop-next/promote", Some(json!({ "commit": third }))).await;
    assert_outcome(&api, &third, "failed", "promote it with --build").await;
    post(&api, "/sources/shop-next/promote", Some(json!({ "commit": third, "build": true }))).await;
    until_phase(&api, &third, "synced").await;
    assert_eq!(builds(), 4);
    server.stop().await;
}

#[tokio::test]
async fn only_a_request_that_changes_the_app_gets_a_preview_and_closing_it_ends_its_status() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    forge.commit(&[("app/compose.yaml", &compose("web:1", ""))]);
    // A fork's status stays pending, as that of a long build does.
    let commit = forge.push_request(1, true, &[("app/compose.yaml", &compose("web:2", ""))]);
    forge.push_request(2, true, &[("docs/index.md", "Read me.")]);
    let settings = json!({ "url": forge.repository.url, "path": "app" });
    let previews = json!({ "domain": "pr-{number}.shop.test" });
    let body = json!({ "settings": settings, "forge_token": TOKEN, "previews": previews });
    assert_eq!(api.call("PUT", "/sources/shop", Some(body)).await.0, StatusCode::OK);
    let until_posted = async |state: &str| {
        let posted =
            poll_until_some(async || forge.posted(&commit).pop().filter(|status| status["state"] == state));
        within(Duration::from_mins(5), state, posted).await;
    };
    // The newer request is looked at first.
    until_posted("pending").await;
    let (_, previews) = api.call("GET", "/previews", None).await;
    assert_eq!(previews["items"].as_array().unwrap().len(), 1, "{previews}");

    forge.state().pulls[0]["state"] = "closed".into();
    until_posted("error").await;
    server.stop().await;
}
