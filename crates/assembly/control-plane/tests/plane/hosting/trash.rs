//! The trash: what is deleted stays on its host, comes back with one request, and is purged only on request or in time.

use std::time::Duration;

use control_plane::RawConfig;
use host_proto::ToServer;
use host_proto::desired::{VolumeOrigin, VolumeState};
use host_proto::message::{DiskMetrics, EngineMetrics, Metrics};
use reqwest::StatusCode;
use serde_json::{Value, json};
use server_base::clock;
use server_base::simulation::Simulation;
use testkit::{HelloOptions, Operator, SimHost, poll_until_some, until, until_async, until_some, within};

use super::guard::{Site, answer, find_hold, write_store};
use super::hosts::{Api, RunningHost, deploy_ok, files, start_host};
use crate::fixture::{TestServer, settings, simulate};

const SHOP: &str = "services:
  db: {image: 'db:1', volumes: ['data:/data'], secrets: [token], environment: {LEVEL: '${LEVEL:-info}'}}
  web: {image: 'web:1', x-muster: {domains: [{name: shop.test, port: 80, https: false}]}}
volumes: {data: {}}
secrets: {token: {external: true}}
";
const PASSWORD: &str = "a long enough password";

fn database(key: &str, definition: &str) -> String {
    format!(
        "services: {{db: {{image: 'db:1', volumes: ['{key}:/data']}}}}\nvolumes: {{{key}: {{{definition}}}}}"
    )
}

async fn ok(api: &Api<'_>, method: &str, path: &str, body: Value) -> Value {
    let (status, body) = api.call(method, path, Some(body).filter(|it| !it.is_null())).await;
    assert!(status.is_success(), "{method} {path}: {body}");
    body
}

async fn items(api: &Api<'_>, path: &str) -> Vec<Value> {
    ok(api, "GET", path, Value::Null).await["items"].as_array().unwrap().clone()
}

/// The path of the newest entry of a kind.
async fn entry(api: &Api<'_>, kind: &str) -> String {
    let entries = items(api, "/trash").await;
    let found = entries.iter().find(|it| it["kind"] == kind && it["purging"] == false);
    format!("/trash/{}", found.unwrap_or_else(|| panic!("no {kind} in {entries:?}"))["id"].as_str().unwrap())
}

pub(super) async fn purge(api: &Api<'_>, kind: &str) {
    ok(api, "DELETE", &entry(api, kind).await, Value::Null).await;
}

/// Removes `shop` as the CLI does.
pub(super) async fn remove_shop(api: &Api<'_>, query: &str) {
    let path = format!("/projects/shop{query}");
    until_async("the removal", async || api.call("DELETE", &path, None).await.0 == StatusCode::NOT_FOUND)
        .await;
}

/// Deletes the volume that the last deployment left unused, and returns its ID.
async fn delete_unused(api: &Api<'_>) -> String {
    let unused = async || items(api, "/volumes").await.into_iter().find(|it| it["state"] != "in_use");
    let id = until_some("an unused volume", unused).await["id"].as_str().unwrap().to_owned();
    ok(api, "DELETE", &format!("/volumes/{id}"), Value::Null).await;
    id
}

fn was_told_to_delete(host: &RunningHost) -> bool {
    let observed = host.observed.lock().unwrap();
    observed.states.iter().flat_map(|it| &it.volumes).any(|it| it.state == VolumeState::Delete)
}

fn mounts(host: &RunningHost, volume: &str) -> bool {
    json!(host.observed.lock().unwrap().last().replicas).to_string().contains(volume)
}

/// Everything about `shop` that must come back.
async fn inventory(api: &Api<'_>) -> Value {
    let pick = async |path: &str, fields: &[&str]| {
        let pick =
            |it: &Value| fields.iter().map(|field| it.pointer(field).unwrap().clone()).collect::<Vec<_>>();
        items(api, path).await.iter().map(pick).collect::<Vec<_>>()
    };
    json!([
        pick("/services?project=shop", &["/id", "/name", "/image", "/wanted"]).await,
        pick("/volumes?project=shop", &["/id", "/docker_name", "/state", "/schedule/cron"]).await,
        items(api, "/projects/shop/secrets").await,
        items(api, "/projects/shop/variables").await,
        ok(api, "GET", "/projects/shop/source", Value::Null).await["files"],
        ok(api, "GET", "/users/admin/access", Value::Null).await.to_string().contains("shop/data"),
    ])
}

#[tokio::test]
async fn a_project_comes_back_whole_after_another_had_its_name() {
    simulate();
    let site = Site::start("services: {first: {image: 'first:1'}}").await;
    let api = Api::admin(&site.server).await;
    ok(&api, "PUT", "/projects/shop/secrets/token", json!({ "content": "b2xk" })).await;
    ok(&api, "PATCH", "/projects/shop/variables", json!({ "variables": { "LEVEL": "debug" } })).await;
    deploy_ok(&api, SHOP).await;
    let schedule = json!({ "project": "shop", "volume": "data", "cron": "0 3 1 1 *" });
    ok(&api, "PUT", "/backup-schedules", schedule).await;
    let domain =
        json!({ "project": "shop", "service": "web", "name": "manual.test", "port": 80, "https": false });
    ok(&api, "POST", "/domains", domain).await;
    let before = inventory(&api).await;
    let volume = before[1][0][0].as_str().unwrap();
    assert_eq!(before[5], true, "{before}");

    remove_shop(&api, "?volumes=true").await;
    let project = entry(&api, "project").await;
    for path in ["/projects", "/volumes", "/deployments", "/domains", "/holds"] {
        assert_eq!(items(&api, path).await, [] as [Value; 0], "{path}");
    }
    let kept = || site.state().volumes.iter().any(|it| it.origin == Some(VolumeOrigin::External));
    until("the volume to be listed as kept", kept).await;

    deploy_ok(&api, &database("data", "")).await;
    assert!(!mounts(&site.host, volume), "the new project starts empty");
    assert_eq!(items(&api, "/projects/shop/secrets").await, [] as [Value; 0]);
    assert_eq!(items(&api, "/volumes").await[0]["schedule"]["by_default"], true);
    let (status, refusal) = api.call("POST", &format!("{project}/restore"), None).await;
    assert!(
        !status.is_success() && refusal.to_string().contains("another project is named shop"),
        "{refusal}"
    );
    remove_shop(&api, "?volumes=true").await;
    let blog =
        "services: {app: {image: blog, x-muster: {domains: [{name: shop.test, port: 80, https: false}]}}}";
    api.outcome(&ok(&api, "POST", "/projects/blog/deployments", files(blog)).await["id"]).await;

    let plan = ok(&api, "POST", &format!("{project}/restore/plan"), Value::Null).await;
    assert!(plan["warnings"].to_string().contains("because blog/app uses it"), "{plan}");
    assert_eq!([&plan["destructive"], &plan["refusals"]], [&json!([]); 2], "{plan}");
    let deployment = ok(&api, "POST", &format!("{project}/restore"), Value::Null).await;
    assert_eq!(api.outcome(&deployment["id"]).await.state, "done");
    assert_eq!(inventory(&api).await, before);
    assert!(mounts(&site.host, volume) && !was_told_to_delete(&site.host));
    let domains = items(&api, "/domains").await;
    let domains: Vec<_> = domains.iter().map(|it| [&it["name"], &it["project"]]).collect();
    assert_eq!(domains, [["manual.test", "shop"], ["shop.test", "blog"]]);
    assert_eq!(items(&api, "/trash").await.len(), 2, "the other project and its volume stay");
    site.server.stop().await;
}

#[tokio::test]
async fn a_project_in_the_trash_says_so_and_has_no_stopped_services() {
    simulate();
    let site = Site::start(&database("data", "")).await;
    let api = Api::admin(&site.server).await;
    assert_eq!(items(&api, "/projects").await[0]["in_trash"], false);
    ok(&api, "DELETE", "/projects/shop?volumes=true", Value::Null).await;
    until_async("no services", async || items(&api, "/services").await.is_empty()).await;
    assert_eq!(items(&api, "/projects").await[0]["in_trash"], true);

    remove_shop(&api, "?volumes=true").await;
    let (status, problem) = api.call("GET", "/projects/shop", None).await;
    assert_eq!((status, &problem["type"]), (StatusCode::NOT_FOUND, &json!("urn:muster:problem:in-trash")));
    ok(&api, "PUT", "/projects/shop/secrets/token", json!({ "content": "YQ==" })).await;
    assert_eq!(items(&api, "/projects").await[0]["in_trash"], false, "this is another project");
    site.server.stop().await;
}

#[tokio::test]
async fn a_fixed_name_is_refused_until_its_volume_leaves_the_trash() {
    simulate();
    let named = database("data", "name: pgdata");
    let site = Site::start(&named).await;
    let api = Api::admin(&site.server).await;
    remove_shop(&api, "?volumes=true").await;
    for compose in [named.clone(), database("other", "name: pgdata, external: true")] {
        let (_, refusal) = api.deploy(&compose).await;
        assert!(refusal.to_string().contains("the Docker volume pgdata on h1 is in the trash"), "{refusal}");
    }
    let plan = ok(&api, "DELETE", &format!("{}/plan", entry(&api, "project").await), Value::Null).await;
    assert!(plan["destructive"].to_string().contains("deletes the Docker volume pgdata on h1"), "{plan}");
    assert!(!was_told_to_delete(&site.host));
    purge(&api, "project").await;
    until_async("an empty trash", async || items(&api, "/trash").await.is_empty()).await;
    assert!(was_told_to_delete(&site.host));
    deploy_ok(&api, &named).await;
    site.server.stop().await;
}

#[tokio::test]
async fn a_volume_whose_name_is_taken_displaces_the_new_one_only_on_request() {
    simulate();
    let site = Site::start(&database("data", "")).await;
    let api = Api::admin(&site.server).await;
    deploy_ok(&api, &database("other", "")).await;
    let id = delete_unused(&api).await;
    deploy_ok(&api, &database("data", "")).await;
    assert!(!mounts(&site.host, &id));
    let mut teams = Vec::new();
    for project in ["shop", "blog"] {
        let user = json!({ "name": project, "role": "operator", "password": PASSWORD, "scope": { "projects": [project] } });
        ok(&api, "POST", "/users", user).await;
        teams.push(Operator::log_in(site.server.console, project, PASSWORD).await);
    }
    let restore = format!("/trash/{id}/restore");
    assert_eq!(teams[1].call_ok("GET", "/trash", Value::Null).await["items"], json!([]));
    assert_eq!(teams[1].call("POST", &restore, Value::Null).await.0, 404);
    teams[0].call_ok("POST", &restore, Value::Null).await;
    let volumes = items(&api, "/volumes").await;
    assert!(volumes.iter().any(|it| it["id"] == id && it["state"] == "replaced"), "{volumes:?}");

    ok(&api, "DELETE", &format!("/volumes/{id}"), Value::Null).await;
    let plan = ok(&api, "POST", &format!("{restore}/plan?switch=true"), Value::Null).await;
    assert!(plan["destructive"][0].to_string().contains("later writes stay"), "{plan}");
    ok(&api, "POST", &format!("{restore}?switch=true"), Value::Null).await;
    until("the service on its old volume", || mounts(&site.host, &id)).await;
    assert!(find_hold(&api, "project:shop").await.is_none() && !was_told_to_delete(&site.host));
    site.server.stop().await;
}

#[tokio::test]
async fn a_released_hold_and_a_later_removal_keep_the_volume_in_the_trash() {
    simulate();
    let site = Site::start(&database("data", "")).await;
    let api = Api::admin(&site.server).await;
    api.outcome(&ok(&api, "DELETE", "/projects/shop", Value::Null).await["id"]).await;
    write_store(site.dir.path(), "UPDATE volume_place SET doomed = 1").await;
    ok(&api, "PATCH", "/hosts/h1", json!({ "labels": {} })).await;
    answer(&api, "project:shop", "release").await;
    remove_shop(&api, "").await;
    let volume = format!("{}/restore", entry(&api, "volume").await);
    assert_eq!(api.call("POST", &volume, None).await.0, StatusCode::CONFLICT);
    for path in [format!("{}/restore", entry(&api, "project").await), volume] {
        ok(&api, "POST", &path, Value::Null).await;
    }
    assert_eq!(items(&api, "/volumes").await[0]["state"], "unused");
    assert!(!was_told_to_delete(&site.host));
    site.server.stop().await;
}

async fn until_trash(api: &Api<'_>, description: &str, is_reached: impl Fn(&[Value]) -> bool) {
    let poll = poll_until_some(async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        is_reached(&items(api, "/trash").await).then_some(())
    });
    within(Duration::from_secs(90), description, poll).await;
}

#[tokio::test]
async fn an_entry_expires_by_running_time_once_its_host_is_online() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let raw = RawConfig {
        trash_retention: "20s".to_owned(),
        host_offline_after: "2s".to_owned(),
        ..settings(dir.path())
    };
    let server = TestServer::start_with(raw).await;
    let api = Api::admin(&server).await;
    let (machine, joined, host) = api.live_host("h1").await;
    for key in ["a", "b"] {
        deploy_ok(&api, &database(key, "")).await;
    }
    let deleted_at = tokio::time::Instant::now();
    delete_unused(&api).await;
    if Simulation::current().is_some() {
        // Longer than the retention.
        Simulation::install(clock::now_utc() + Duration::from_hours(6), 2);
    }
    until_trash(&api, "the expiry", <[Value]>::is_empty).await;
    assert!(was_told_to_delete(&host) && deleted_at.elapsed() >= Duration::from_secs(20));

    deploy_ok(&api, &database("c", "")).await;
    let id = delete_unused(&api).await;
    api.disconnect("h1", host).await;
    let is_due =
        |it: &Value| it["expires_at"].as_str().and_then(clock::parse).is_none_or(|at| at <= clock::wall());
    until_trash(&api, "the end of its time", |all| is_due(&all[0])).await;
    ok(&api, "POST", &format!("/trash/{id}/restore"), Value::Null).await;
    ok(&api, "DELETE", &format!("/volumes/{id}"), Value::Null).await;
    purge(&api, "volume").await;
    assert_eq!(api.call("POST", &format!("/trash/{id}/restore"), None).await.0, StatusCode::CONFLICT);
    let host = start_host(&server, &joined, &machine).await;
    until_trash(&api, "the purge", <[Value]>::is_empty).await;
    assert!(was_told_to_delete(&host));
    server.stop().await;
}

#[tokio::test]
async fn an_entry_of_an_older_server_expires_after_its_remaining_time() {
    simulate();
    let site = Site::start(&database("a", "")).await;
    let api = Api::admin(&site.server).await;
    deploy_ok(&api, &database("b", "")).await;
    delete_unused(&api).await;
    let age = Duration::from_hours(48) - Duration::from_secs(10);
    let stopped_at = tokio::time::Instant::now();
    let site =
        site.restart(&format!("UPDATE trash SET kept_since = NULL, age_ms = {}", age.as_millis())).await;
    until_trash(&Api::admin(&site.server).await, "the expiry", <[Value]>::is_empty).await;
    assert!(was_told_to_delete(&site.host) && stopped_at.elapsed() >= Duration::from_secs(10));
    site.server.stop().await;
}

#[tokio::test]
async fn an_entry_from_before_a_server_restore_never_expires() {
    simulate();
    for clock_error_hours in [0, -1, 1] {
        let site = Site::start(&database("a", "")).await;
        let api = Api::admin(&site.server).await;
        deploy_ok(&api, &database("b", "")).await;
        delete_unused(&api).await;
        let at = clock::now().0 + clock_error_hours * 3_600_000;
        let loss = json!({ "at": at, "evidence": "a restore", "is_released": true });
        let sql = format!(
            "UPDATE trash SET kept_since = 0; INSERT INTO setting (name, value) VALUES ('history_loss', '{loss}')"
        );
        let site = site.restart(&sql).await;
        let api = Api::admin(&site.server).await;
        let entries = items(&api, "/trash").await;
        assert!(entries[0]["expires_at"].is_null() && entries[0]["purging"] == false, "{entries:?}");
        site.server.stop().await;
    }
}

#[tokio::test]
async fn a_later_entry_expires_although_the_clock_was_ahead_at_the_restore() {
    simulate();
    let site = Site::start(&database("a", "")).await;
    deploy_ok(&Api::admin(&site.server).await, &database("b", "")).await;
    let at = clock::now().after(Duration::from_hours(1));
    let loss = json!({ "at": at, "evidence": "a restore", "is_released": true });
    let site =
        site.restart(&format!("INSERT INTO setting (name, value) VALUES ('history_loss', '{loss}')")).await;
    let api = Api::admin(&site.server).await;
    delete_unused(&api).await;
    let entries = items(&api, "/trash").await;
    assert!(entries[0]["expires_at"].is_string(), "{entries:?}");
    site.server.stop().await;
}

async fn until_status_says(api: &Api<'_>, text: &str) {
    let poll = poll_until_some(async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        ok(api, "GET", "/status", Value::Null).await.to_string().contains(text).then_some(())
    });
    within(Duration::from_secs(60), text, poll).await;
}

#[tokio::test]
async fn a_filling_host_names_its_trash_to_those_who_may_know() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (machine, joined, host) = api.live_host("h1").await;
    for key in ["a", "b"] {
        deploy_ok(&api, &database(key, "")).await;
    }
    let id = delete_unused(&api).await;
    api.disconnect("h1", host).await;
    let mut host =
        SimHost::connect(server.console, joined.host_token.expose(), &machine, HelloOptions::default()).await;
    let engine = EngineMetrics { containers: 0, up: true, facts: machine.facts().docker };
    let mut metrics = Metrics { engine, ..Metrics::default() };
    metrics.host.disk = vec![DiskMetrics {
        mount: "/".to_owned(),
        total_bytes: 100 << 30,
        free_bytes: 1 << 20,
        ..DiskMetrics::default()
    }];
    host.send(ToServer::Metrics(Box::new(metrics))).await;
    tokio::spawn(host.run());
    until_status_says(&api, "The trash holds 1 volume there: shop/a.").await;
    let user = json!({ "name": "blog", "role": "viewer", "password": PASSWORD, "scope": { "projects": ["blog"], "hosts": ["team=blog"] } });
    ok(&api, "POST", "/users", user).await;
    ok(&api, "PATCH", "/hosts/h1", json!({ "labels": { "team": "blog" } })).await;
    until_status_says(&api, &format!("The trash holds 1 volume there: {id}.")).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_backup_keeps_its_file_until_it_is_purged() {
    let dir = tempfile::tempdir().unwrap();
    let server =
        TestServer::start_with(RawConfig { disk_reserve: "900000GiB".to_owned(), ..settings(dir.path()) })
            .await;
    let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
    let id = super::recovery::back_up(&server, &api, false).await;
    let backup = admin.backup(&id).await.unwrap();
    admin.delete_backup(&id).await.unwrap();
    assert_eq!(admin.scan_backup_target("server").await.unwrap().items, []);
    assert_eq!(items(&api, "/backups").await, [] as [Value; 0]);
    until_status_says(&api, "The trash holds 1 backup of 1 MiB there: shop/db.data.").await;
    ok(&api, "POST", &format!("/trash/{id}/restore"), Value::Null).await;
    assert_eq!(admin.backup(&id).await.unwrap(), backup);
    admin.delete_backup(&id).await.unwrap();
    let file = std::path::Path::new(&backup.location);
    assert!(file.exists());
    purge(&api, "backup").await;
    until("the deletion of its file", || !file.exists()).await;
    server.stop().await;
}
