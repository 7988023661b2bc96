//! The plans of changes that need no Compose files, rollback targets, redefined volumes and ports that are taken.

use std::time::Duration;

use host_proto::ToServer;
use host_proto::desired::VolumeOrigin;
use host_proto::message::{EngineMetrics, Metrics};
use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::{ImageBehavior, Machine, until, until_async, within};

use super::hosts::{Api, RunningHost, deploy_ok, files};
use crate::fixture::{TestServer, simulate};

fn database(version: u32, volume: &str, definition: &str) -> String {
    let service = format!("{{image: 'db:{version}', volumes: ['{volume}:/data']}}");
    format!("{{services: {{db: {service}}}, volumes: {{{volume}: {{{definition}}}}}}}")
}

async fn plan(api: &Api<'_>, method: &str, path: &str, body: Value) -> Value {
    let (status, plan) = api.call(method, path, Some(body)).await;
    assert_eq!(status, StatusCode::OK, "{method} {path}: {plan}");
    plan
}

async fn act(api: &Api<'_>, action: &str) {
    let (status, body) = api.call("POST", &format!("/services/shop/db/{action}"), Some(json!({}))).await;
    assert_eq!(status, StatusCode::CREATED, "{action}: {body}");
    assert_eq!(api.outcome(&body["id"]).await.state, "done");
}

fn behave(host: &RunningHost, image: &str, behavior: ImageBehavior) {
    host.observed.lock().unwrap().image_behaviors.insert(format!("docker.io/library/{image}"), behavior);
}

#[track_caller]
fn assert_contains(value: &Value, text: &str) {
    assert!(value.to_string().contains(text), "{value} lacks {text:?}");
}

#[tokio::test]
async fn every_change_has_a_plan_that_marks_lost_data_and_changes_nothing() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    deploy_ok(&api, &database(1, "old", "")).await;
    deploy_ok(&api, &database(1, "new", "")).await;
    let volumes = api.call("GET", "/volumes", None).await.1;
    let unused = format!("/volumes/{}/plan", volumes["items"][1]["id"].as_str().unwrap());
    let audit = async || api.call("GET", "/audit", None).await.1;
    let before = audit().await;
    for (method, path, body, lost) in [
        ("POST", "/services/shop/db/rollback/plan", json!({}), Some("`new`")),
        ("POST", "/services/shop/db/scale/plan", json!({"replicas": 0}), None),
        ("POST", "/services/shop/db/restart/plan", Value::Null, None),
        ("POST", "/services/shop/db/stop/plan", Value::Null, None),
        ("POST", "/services/shop/db/start/plan", Value::Null, None),
        ("POST", "/projects/shop/restart/plan", Value::Null, None),
        ("POST", "/projects/shop/stop/plan", Value::Null, None),
        ("POST", "/projects/shop/start/plan", Value::Null, None),
        ("DELETE", "/services/shop/db/plan", Value::Null, None),
        ("POST", "/projects/shop/image-updates/plan", json!({"digests": {}}), None),
        ("DELETE", "/projects/shop/plan", Value::Null, None),
        (
            "DELETE",
            "/projects/shop/plan?volumes=true",
            Value::Null,
            Some("moves volume new on h1 to the trash"),
        ),
        ("DELETE", unused.as_str(), Value::Null, Some("moves the Docker volume muster-shop-old-")),
        ("POST", "/hosts/h1/drain/plan", json!({"stop": true}), None),
        ("POST", "/hosts/h1/undrain/plan", Value::Null, None),
        ("PATCH", "/hosts/h1/plan", json!({"mode": "cordoned"}), None),
        (
            "DELETE",
            "/hosts/h1/plan?force=true",
            Value::Null,
            Some("volume shop/new on h1 is treated as lost"),
        ),
    ] {
        let plan = plan(&api, method, path, body).await;
        assert!(plan["summary"] != "" && plan["refusals"] == json!([]), "{path}: {plan}");
        let is_marked = plan["text"][0].as_str().is_some_and(|it| it.starts_with("! "));
        assert_eq!(is_marked, lost.is_some(), "{path}: {plan}");
        assert_contains(&plan["destructive"], lost.unwrap_or("[]"));
    }
    let scale = plan(&api, "POST", "/services/shop/db/scale/plan", json!({"replicas": 2})).await;
    assert_contains(&scale["refusals"], "2 replicas would write to `new`");
    assert_contains(
        &plan(&api, "DELETE", "/hosts/h1/plan", Value::Null).await["refusals"],
        "service shop/db",
    );
    assert_eq!(audit().await, before);
    act(&api, "rollback").await;
    server.stop().await;
}

#[tokio::test]
async fn plans_of_an_abort_and_a_fence_name_the_data_that_stays_behind() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    deploy_ok(&api, &database(1, "old", "")).await;
    behave(&host, "db:2", ImageBehavior::Slow);
    api.deploy(&database(2, "new", "")).await;
    let has_started =
        async || api.service("db").await.replicas.iter().any(|it| it.release == 2 && it.phase != "preparing");
    until_async("the new release to start", has_started).await;
    assert_contains(
        &plan(&api, "POST", "/deployments/2/abort/plan", Value::Null).await["destructive"],
        "`new`",
    );
    assert_eq!(api.call("POST", "/deployments/2/abort", None).await.0, StatusCode::OK);
    assert_eq!(api.outcome(&json!("2")).await.state, "rolled back");

    let _other = api.live_host("h2").await;
    api.disconnect("h1", host).await;
    let offline = async {
        while api.call("POST", "/hosts/h1/failover/plan", None).await.0 != StatusCode::OK {
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    };
    within(Duration::from_mins(3), "h1 to be offline", offline).await;
    let stranded = plan(&api, "POST", "/hosts/h1/fence/plan", json!({})).await;
    assert_eq!(stranded["text"], json!(["= shop/db-1 stays stranded: volume old is on this host"]));
    let emptied = plan(&api, "POST", "/hosts/h1/fence/plan", json!({"empty_volumes": true})).await;
    assert_eq!(emptied["text"][0], "! shop/db-1 starts without its data; volume old stays on h1");
    assert_eq!(api.service("db").await.replicas[0].host, "h1");
    server.stop().await;
}

#[tokio::test]
async fn rollback_skips_the_copies_that_restart_stop_and_start_make() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    for version in 1..=3 {
        deploy_ok(&api, &database(version, "data", "")).await;
    }
    for action in ["restart", "stop", "start", "restart", "rollback"] {
        act(&api, action).await;
    }
    assert_eq!(api.service("db").await.image, "db:2");
    act(&api, "restart").await;
    act(&api, "rollback").await;
    assert_eq!(api.service("db").await.image, "db:1", "a restart does not bring back what was rolled back");
    server.stop().await;
}

#[tokio::test]
async fn a_project_restarts_stops_and_starts_in_one_deployment_each() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let compose = "
        services:
          web: {image: 'web:1', deploy: {replicas: 2}}
          db: {image: 'db:1', volumes: ['data:/data']}
          idle: {image: 'web:1', deploy: {replicas: 0}}
        volumes: {data: {}}";
    deploy_ok(&api, compose).await;
    let changed_by = async |action: &str| {
        let (status, body) = api.call("POST", &format!("/projects/shop/{action}"), None).await;
        assert_eq!(status, StatusCode::CREATED, "{action}: {body}");
        let outcome = api.outcome(&body["id"]).await;
        assert_eq!(outcome.state, "done", "{outcome:?}");
        outcome.services.into_iter().map(|service| service.name).collect::<Vec<_>>()
    };
    let before = api.service("db").await.replicas[0].id.clone();
    assert_eq!(changed_by("restart").await, ["db", "web"]);
    assert_ne!(api.service("db").await.replicas[0].id, before);

    let earlier_states = host.observed.lock().unwrap().states.len();
    assert_eq!(changed_by("stop").await, ["db", "web"]);
    let is_database_last = host
        .observed
        .lock()
        .unwrap()
        .states
        .iter()
        .skip(earlier_states)
        .any(|state| state.replicas.iter().map(|replica| replica.service.as_str()).eq(["db"]));
    assert!(is_database_last, "the database outlives its clients");
    assert_eq!(api.call("POST", "/projects/shop/restart", None).await.0, StatusCode::NO_CONTENT);

    assert_eq!(changed_by("start").await, ["db", "idle", "web"]);
    assert_eq!(api.service("web").await.ready, 2);
    server.stop().await;
}

#[tokio::test]
async fn a_project_restart_leaves_databases_and_brokers_running_unless_nothing_else_runs() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let backing = "cache: {image: 'valkey/valkey:9'}, queue: {image: 'rabbitmq:4'}";
    let restarted = async || {
        let (status, body) = api.call("POST", "/projects/shop/restart", None).await;
        assert_eq!(status, StatusCode::CREATED, "{body}");
        let outcome = api.outcome(&body["id"]).await;
        assert_eq!(outcome.state, "done", "{outcome:?}");
        outcome.services.into_iter().map(|service| service.name).collect::<Vec<_>>()
    };
    deploy_ok(&api, &format!("services: {{{backing}}}")).await;
    assert_eq!(restarted().await, ["cache", "queue"]);

    deploy_ok(&api, &format!("services: {{{backing}, web: {{image: 'web:1'}}}}")).await;
    let plan = api.call("POST", "/projects/shop/restart/plan", None).await.1.to_string();
    assert!(
        plan.contains("muster restart shop/cache") && plan.contains("muster restart shop/queue"),
        "{plan}"
    );
    assert_eq!(restarted().await, ["web"]);
    server.stop().await;
}

#[tokio::test]
async fn replicas_that_already_shared_a_volume_start_again_after_a_stop() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let with = |options: &str| database(1, "data", "").replace("image:", &format!("{options}, image:"));
    deploy_ok(&api, &with("deploy: {replicas: 1}")).await;
    act(&api, "stop").await;
    assert_eq!(api.deploy(&with("deploy: {replicas: 2}")).await.0, StatusCode::CONFLICT);
    deploy_ok(&api, &with("deploy: {replicas: 2}, x-muster: {share_volumes: true}")).await;
    deploy_ok(&api, &with("deploy: {replicas: 2}")).await;
    act(&api, "stop").await;
    act(&api, "start").await;
    assert_eq!(api.service("db").await.ready, 2);
    server.stop().await;
}

#[tokio::test]
async fn a_name_added_after_a_failed_first_deployment_selects_that_volume() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    host.observed.lock().unwrap().inventory.volumes.insert("notes_data".to_owned());
    behave(&host, "db:1", ImageBehavior::Unhealthy);
    let (_, failed) = api.deploy(&database(1, "data", "")).await;
    assert_eq!(api.outcome(&failed["id"]).await.state, "rolled back");

    let named = database(2, "data", "name: notes_data");
    let planned = plan(&api, "POST", "/projects/shop/plan", files(&named)).await;
    assert_contains(&planned["text"][0], "! volume data switches to the Docker volume notes_data");
    deploy_ok(&api, &named).await;
    let volumes = api.call("GET", "/volumes", None).await.1;
    let with_state =
        |state: &str| volumes["items"].as_array().unwrap().iter().find(|it| it["state"] == state).unwrap();
    assert_eq!(with_state("in_use")["docker_name"], "notes_data");
    assert_contains(&with_state("replaced")["docker_name"], "muster-shop-data-");
    let mounts = json!(host.observed.lock().unwrap().last().replicas[0].mounts);
    assert_contains(&mounts, with_state("in_use")["id"].as_str().unwrap());
    server.stop().await;
}

#[tokio::test]
async fn a_volume_in_use_cannot_be_pointed_at_other_data_but_can_become_external() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    deploy_ok(&api, &database(1, "data", "name: a")).await;
    let nfs = "name: a, driver_opts: {type: nfs, o: 'addr=192.0.2.1', device: ':/export'}";
    for definition in ["name: b", "external: true", nfs] {
        let mut request = files(&database(1, "data", definition));
        request["allow_host_access"] = true.into();
        let (status, refused) = api.call("POST", "/projects/shop/deployments", Some(request)).await;
        assert_eq!(status, StatusCode::CONFLICT, "{definition}: {refused}");
        assert_contains(&refused["detail"], "volume data has its data in the Docker volume a");
    }
    deploy_ok(&api, &database(1, "data", "name: a, external: true")).await;
    let origin = || host.observed.lock().unwrap().last().volumes[0].origin;
    until("the volume to be external", || origin() == Some(VolumeOrigin::External)).await;
    server.stop().await;
}

#[tokio::test]
async fn a_host_whose_port_is_taken_by_a_foreign_process_is_the_last_choice() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    for (name, port) in [("h1", 80), ("h2", 81)] {
        let mut host = api.sim_host(name).await;
        let engine = EngineMetrics { containers: 1, up: true, facts: Machine::named(name).facts().docker };
        let metrics = Metrics { engine, foreign_ports: vec![port, 82], ..Metrics::default() };
        host.send(ToServer::Metrics(Box::new(metrics))).await;
        tokio::spawn(host.run());
        until_async("its report", async || api.host(name).await.in_sync).await;
    }
    let web = |port: &str| format!("{{services: {{web: {{image: 'web:1', ports: ['{port}']}}}}}}");
    let planned = async |port: &str| plan(&api, "POST", "/projects/shop/plan", files(&web(port))).await;
    assert_eq!(planned("81:80").await["services"][0]["hosts"], json!(["h1"]));
    assert_contains(&planned("82:80").await["warnings"], "a process outside Muster listens on port 82");
    assert_eq!(planned("82:80/udp").await["warnings"], json!([]));
    deploy_ok(&api, &web("80:80")).await;
    assert_eq!(api.service("web").await.replicas[0].host, "h2");
    server.stop().await;
}

#[tokio::test]
async fn deleting_the_volumes_of_a_removed_project_is_audited_once() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    deploy_ok(&api, &database(1, "data", "")).await;
    api.outcome(&api.call("DELETE", "/projects/shop", None).await.1["id"]).await;
    let is_gone =
        async || api.call("DELETE", "/projects/shop?volumes=true", None).await.0 == StatusCode::NOT_FOUND;
    until_async("the project to be gone", is_gone).await;
    let audit = api.call("GET", "/audit", None).await.1;
    let deletions = audit["items"].as_array().unwrap().iter().filter(|it| it["action"] == "volume.delete");
    assert_eq!(deletions.map(|it| &it["object"]).collect::<Vec<_>>(), ["volume/shop/data"]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deployments_in_quick_succession_do_not_conflict_with_the_controller() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    for version in 0..30 {
        let (status, body) = api.deploy(&format!("{{services: {{web: {{image: 'web:{version}'}}}}}}")).await;
        assert_eq!(status, StatusCode::CREATED, "deployment {version}: {body}");
    }
    server.stop().await;
}
