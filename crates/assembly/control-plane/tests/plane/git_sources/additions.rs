//! What a project has besides its files: databases, volumes, and a staging.

use reqwest::StatusCode;
use serde_json::{Value, json};

use super::newest_commit::builder_whose_first_build_hangs;
use super::{Repository, TOKEN, assert_outcome, compose, set_source, sync, until_phase};
use crate::fixture::{TestServer, simulate};
use crate::hosting::domains::IngressHost;
use crate::hosting::hosts::{Api, RunningHost, deploy_ok};

fn mounts(host: &RunningHost, image: &str) -> Vec<String> {
    let replicas = host.observed.lock().unwrap().last().replicas.clone();
    let replica = replicas.iter().find(|replica| replica.image.reference.ends_with(image));
    replica.into_iter().flat_map(|replica| &replica.mounts).map(|mount| mount.target.clone()).collect()
}

async fn add(api: &Api<'_>, body: Value) -> (StatusCode, Value) {
    api.call("POST", "/projects/shop/additions", Some(body)).await
}

#[tokio::test]
async fn a_source_keeps_an_added_volume_and_database_across_commits() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let first = repository.commit(&[("app/compose.yaml", &compose("web:1", ""))]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;
    for body in [
        json!({}),
        json!({ "volumes": ["uploads"] }),
        json!({ "volumes": ["/a/../b"] }),
        json!({ "databases": ["a"] }),
    ] {
        assert_eq!(add(&api, body).await.0, StatusCode::UNPROCESSABLE_ENTITY);
    }
    let (_, added) = add(&api, json!({ "volumes": ["/app/uploads"], "databases": ["postgres"] })).await;
    assert!(added["source"] == "shop" && added["warnings"].to_string().contains("are not copied"), "{added}");
    assert_outcome(&api, &first, "waiting", "starts on a new, empty volume").await;
    api.call("POST", "/sources/shop/approve", Some(json!({ "commit": first }))).await;
    assert_outcome(&api, &first, "synced", "").await;
    assert_eq!(mounts(&host, "web:1"), ["/app/uploads"]);

    let file = compose("web:2", "x-muster: {project_variables: true}");
    sync(&api, &repository.commit(&[("app/compose.yaml", &file)]), "synced", "").await;
    assert_eq!(mounts(&host, "web:2"), ["/app/uploads"]);
    assert_eq!(api.service("postgres").await.ready, 1);
    let change = json!({ "redeploy": { "variables": { "DATABASE_URL": "postgresql://elsewhere/app" } } });
    let (_, plan) = api.call("POST", "/projects/shop/plan", Some(change)).await;
    assert!(plan["warnings"].to_string().contains("to use another database, remove that one"), "{plan}");
    server.stop().await;
}

#[tokio::test]
async fn a_project_without_a_source_keeps_an_added_volume_across_deployments() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    deploy_ok(&api, &compose("web:1", "")).await;
    let (_, added) = add(&api, json!({ "volumes": ["/data"] })).await;
    let body = json!({ "redeploy": {}, "files": added["files"] });
    let (status, started) = api.call("POST", "/projects/shop/deployments", Some(body)).await;
    assert_eq!(status, StatusCode::CREATED, "{started}");
    assert_eq!(api.outcome(&started["id"]).await.state, "done");
    deploy_ok(&api, &compose("web:2", "")).await;
    assert_eq!(mounts(&host, "web:2"), ["/data"]);
    server.stop().await;
}

#[tokio::test]
async fn staging_runs_productions_files_with_its_own_domains_ports_and_volumes() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    let file = "services:\n  \
        web: {image: 'web:1', ports: ['8080:80'], x-muster: {domains: [{name: shop.test, port: 80}, {name: www.shop.test, port: 80}]}}\n  \
        api: {image: 'api:1', volumes: ['data:/data'], x-muster: {domains: [{name: api.shop.test, port: 80}]}}\n\
        volumes: {data: {name: shop_data}}";
    let commit = repository.commit(&[("app/compose.yaml", file)]);
    repository.git(&["branch", "next"]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &commit, "synced", "").await;

    let settings = json!({ "url": repository.url, "path": "app", "branch": "next", "poll_seconds": 0 });
    let body = json!({ "settings": settings, "staging_of": "shop", "app": { "domain": "next.shop.test" } });
    let (status, saved) = api.call("PUT", "/sources/shop-next", Some(body)).await;
    assert!(status == StatusCode::OK && !saved.to_string().contains(TOKEN), "{saved}");
    let outcome = testkit::poll_until_some(async || {
        let (_, source) = api.call("GET", "/sources/shop-next", None).await;
        (source["state"] != "syncing" && source["state"] != "deploying").then_some(source)
    });
    let source = testkit::within(super::TIMEOUT, "the staging", outcome).await;
    assert_eq!(source["state"], "synced", "{source}");
    let (_, domains) = api.call("GET", "/domains", None).await;
    let describe = |domain: &Value| {
        format!("{} {}", domain["project"].as_str().unwrap(), domain["name"].as_str().unwrap())
    };
    let mut names: Vec<_> = domains["items"].as_array().unwrap().iter().map(describe).collect();
    names.sort();
    let expected = [
        "shop api.shop.test",
        "shop shop.test",
        "shop www.shop.test",
        "shop-next api-next.shop.test",
        "shop-next next.shop.test",
    ];
    assert_eq!(names, expected);
    let state = host.observed.lock().unwrap().last().clone();
    assert_eq!((state.replicas.len(), state.volumes.len()), (4, 2));
    server.stop().await;
}

#[tokio::test]
async fn an_addition_that_fits_several_services_is_refused_and_not_kept() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let commit = repository.commit(&[("app/compose.yaml", "services: {one: {image: a}, two: {image: b}}")]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &commit, "synced", "").await;
    let (status, refusal) = add(&api, json!({ "volumes": ["/data"] })).await;
    assert!(status == 422 && refusal.to_string().contains("--service: one, two"), "{refusal}");
    assert_eq!(add(&api, json!({ "volumes": ["/data"], "service": "two" })).await.0, StatusCode::OK);
    server.stop().await;
}

#[tokio::test]
async fn a_bare_repository_is_built_once_with_its_reasons_shown_and_its_password_made() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = builder_whose_first_build_hangs(&server, &api).await;
    let commit = repository.commit(&[
        ("app/package.json", r#"{"dependencies": {"express": "5", "pg": "8"}, "scripts": {"build": "tsc"}}"#),
        ("app/Procfile", "web: node server.js\nworker: node worker.js\nrelease: node migrate.js\n"),
    ]);
    set_source(&api, &repository, "project").await;
    let source = until_phase(&api, &commit, "building").await;
    assert!(source["proposal"].to_string().contains("pg is a dependency"), "{source}");
    let (_, variables) = api.call("GET", "/projects/shop/variables", None).await;
    assert!(variables.to_string().contains("MUSTER_POSTGRES_PASSWORD"), "{variables}");
    testkit::until_async("the build", async || !host.observed.lock().unwrap().builds.is_empty()).await;
    let builds = host.observed.lock().unwrap().builds.clone();
    assert_eq!(builds.len(), 1);
    assert_eq!(Vec::from_iter(builds[0].recipe.args.keys()), ["BUILDKIT_CACHE_MOUNT_NS"]);
    assert!(builds[0].secrets.contains_key("variables"));
    server.stop().await;
}

#[tokio::test]
async fn only_a_new_database_gets_a_generated_password() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let file = compose("web:1", "environment: {URL: '${MUSTER_VALKEY_PASSWORD:?}'}")
        + "  valkey: {image: 'cache:1'}";
    deploy_ok(&api, &file).await;
    let unset = json!({ "variables": { "MUSTER_VALKEY_PASSWORD": null } });
    assert!(api.call("PATCH", "/projects/shop/variables", Some(unset)).await.0.is_success());
    let body = json!({ "files": [{ "name": "compose.yaml", "text": file }] });
    let (status, refusal) = api.call("POST", "/projects/shop/plan", Some(body)).await;
    assert!(status == 422 && refusal.to_string().contains("must be set"), "{refusal}");
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_worker_gets_the_database_that_a_source_adds() {
        simulate();
        let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (_, _, host) = api.live_host("h1").await;
        let file = compose("web:1", "") + "  worker: {image: 'worker:1'}";
        let commit = repository.commit(&[("app/compose.yaml", &file)]);
        set_source(&api, &repository, "project").await;
        assert_outcome(&api, &commit, "synced", "").await;
        for body in
            [json!({ "databases": ["postgres"] }), json!({ "databases": ["postgres"], "service": "worker" })]
        {
            let (status, added) = add(&api, body).await;
            assert_eq!(status, StatusCode::OK, "{added}");
            assert_outcome(&api, &commit, "synced", "").await;
        }
        assert_eq!(add(&api, json!({ "service": "wroker" })).await.0, StatusCode::UNPROCESSABLE_ENTITY);
        let replicas = host.observed.lock().unwrap().last().replicas.clone();
        let connected = replicas.iter().filter(|replica| replica.env.contains_key("DATABASE_URL"));
        let mut images: Vec<_> = connected.map(|replica| replica.image.reference.as_str()).collect();
        images.sort_unstable();
        images.dedup();
        assert_eq!(images, ["docker.io/library/web:1", "docker.io/library/worker:1"]);
        server.stop().await;
    }
}
