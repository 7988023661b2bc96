//! A host is lost while the server survives: a new machine takes its place, or its services are recovered elsewhere.

use std::sync::{Arc, Mutex};

use host_proto::desired::{MountSource, VolumeOrigin};
use host_proto::inventory::Inventory;
use host_proto::join::JoinResponse;
use host_proto::task::{JOBS, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, Machine, SimHost, until, until_async, until_some};

use super::hosts::{Api, deploy_ok, files};
use super::recovery::back_up;
use crate::fixture::{TestServer, simulate};

const DATABASE: &str = "{services: {db: {image: db, volumes: ['data:/data']}}, volumes: {data: {}}}";

async fn join_as_h1(server: &TestServer, api: &Api<'_>) -> JoinResponse {
    let (_, token) = api.call("POST", "/join-tokens", Some(json!({ "for_host": "h1" }))).await;
    let joined = Machine::named("new").join(server.console, token["token"].as_str().unwrap()).await;
    joined.unwrap_or_else(|response| panic!("{}", response.text()))
}

/// Connects the new machine, which reports nothing yet.
async fn say_hello(server: &TestServer, joined: &JoinResponse) -> SimHost {
    let options = HelloOptions { features: [JOBS.to_owned()].into(), ..HelloOptions::default() };
    let mut host =
        SimHost::connect(server.console, joined.host_token.expose(), &Machine::named("new"), options).await;
    let ack = host.next().await.unwrap();
    host.handle(ack).await;
    host
}

async fn connect(server: &TestServer, joined: &JoinResponse, disk: Inventory) -> Arc<Mutex<SimHostState>> {
    run(say_hello(server, joined).await, disk)
}

/// Runs the new machine with these volumes. Each of its jobs succeeds.
fn run(mut host: SimHost, disk: Inventory) -> Arc<Mutex<SimHostState>> {
    let state = host.state.clone();
    state.lock().unwrap().inventory = disk;
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            // Like a real agent, it also creates the volumes that no container mounts.
            if let ToAgent::DesiredState(desired) = &frame.body {
                let created = desired.volumes.iter().filter(|it| it.origin != Some(VolumeOrigin::External));
                host.state.lock().unwrap().inventory.volumes.extend(created.map(|it| it.name.clone()));
            }
            match frame.body {
                ToAgent::Job(job) => {
                    let result = TaskResult { id: job.id, log_size: 0, outcome: Outcome::default() };
                    host.send(ToServer::JobResult(result)).await;
                }
                _ => host.handle(frame).await,
            }
        }
    });
    state
}

/// The IDs of all volumes that the machine was ever told to mount.
fn mounted(machine: &Mutex<SimHostState>) -> Vec<String> {
    let machine = machine.lock().unwrap();
    let mut ids = Vec::new();
    for mount in machine.states.iter().flat_map(|it| &it.replicas).flat_map(|it| &it.mounts) {
        if let MountSource::Volume { volume_id } = &mount.source {
            ids.push(volume_id.to_string());
        }
    }
    ids.dedup();
    ids
}

async fn items(api: &Api<'_>, path: &str) -> Vec<Value> {
    api.call("GET", path, None).await.1["items"].as_array().unwrap().clone()
}

async fn volume_id(api: &Api<'_>) -> String {
    items(api, "/volumes").await[0]["id"].as_str().unwrap().to_owned()
}

/// Waits until the host is released with a lost volume, and returns that volume's condition.
async fn until_lost(api: &Api<'_>) -> Value {
    until_async("the release", async || {
        let host = api.host("h1").await;
        !host.adopting && host.in_sync
    })
    .await;
    let lost =
        async || items(api, "/status").await.into_iter().find(|it| it["condition"]["reason"] == "lost");
    until_some("a lost volume", lost).await["condition"].clone()
}

async fn refused_backup(api: &Api<'_>) -> String {
    let (status, problem) =
        api.call("POST", "/backups", Some(json!({ "project": "shop", "volume": "data" }))).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    problem.to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_hosts_service_starts_only_on_its_restored_backup() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let backup = back_up(&server, &api, false).await;
    let lost = volume_id(&api).await;
    let machine = connect(&server, &join_as_h1(&server, &api).await, Inventory::default()).await;
    let restore = until_some("a restore", async || items(&api, "/restores").await.pop()).await;
    assert!(restore.to_string().contains(&backup), "{restore}");
    until("the service", || !mounted(&machine).is_empty()).await;
    assert!(!mounted(&machine).contains(&lost));
    let state = machine.lock().unwrap().last().clone();
    let restored = state.volume(&mounted(&machine)[0].parse().unwrap()).unwrap();
    assert!(restored.has_data);
    assert_eq!(restored.data_set.as_ref().unwrap().as_str(), lost.replace("vol_", "dat_"));
    server.stop().await;
}

async fn waits_until_its_volume_is_given_up(compose: &str) {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _old = api.live_host("h1").await;
    deploy_ok(&api, compose).await;
    let lost = volume_id(&api).await;
    let machine = connect(&server, &join_as_h1(&server, &api).await, Inventory::default()).await;
    let condition = until_lost(&api).await;
    assert!(condition.to_string().contains("muster hosts recover h1 --empty-volumes"), "{condition}");
    assert!(refused_backup(&api).await.contains("was lost"));
    assert!(mounted(&machine).is_empty());
    assert_eq!(api.call("DELETE", &format!("/volumes/{lost}"), None).await.0, StatusCode::NO_CONTENT);
    until("the service", || !mounted(&machine).is_empty()).await;
    server.stop().await;
}

#[tokio::test]
async fn a_replaced_hosts_service_without_a_backup_waits_for_a_person() {
    waits_until_its_volume_is_given_up(DATABASE).await;
}

#[tokio::test]
async fn a_new_machine_does_not_create_the_volume_of_a_global_service_before_it_is_checked() {
    waits_until_its_volume_is_given_up(&DATABASE.replace("image: db", "image: db, deploy: {mode: global}"))
        .await;
}

#[tokio::test]
async fn the_status_of_a_recovery_lists_only_the_data_that_needs_a_person() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _old = api.live_host("h1").await;
    let app = DATABASE.replace("db: {", "web: {image: web, depends_on: [db]}, db: {");
    let cache = DATABASE.replace("db: {", "cache: {x-muster: {backup: false}, ");
    for (project, compose) in [("blog", &app), ("chat", &cache), ("shop", &app), ("wiki", &cache)] {
        let (_, started) =
            api.call("POST", &format!("/projects/{project}/deployments"), Some(files(compose))).await;
        assert_eq!(api.outcome(&started["id"]).await.state, "done");
    }
    let _machine = connect(&server, &join_as_h1(&server, &api).await, Inventory::default()).await;
    until_lost(&api).await;
    until_async("the services to be down", async || api.service("web").await.state == "failed").await;
    let listed = async || {
        let mut all = items(&api, "/status").await;
        all.retain(|item| {
            ["blog/", "shop/"].iter().any(|name| item["subject"].as_str().unwrap().starts_with(name))
        });
        all.iter().map(|item| json!([item["subject"], item["condition"]["reason"]])).collect::<Vec<_>>()
    };
    let expected = [json!(["blog/data", "lost"]), json!(["shop/data", "lost"])];
    until_async("one item for each lost volume", async || listed().await == expected).await;
    let (status, body) = api.call("POST", "/hosts/h1/recover", Some(json!({ "empty_volumes": true }))).await;
    assert!(status.is_success(), "{body}");
    until_async("the services", async || api.service("web").await.state == "running").await;
    server.stop().await;
}

#[tokio::test]
async fn an_unchecked_machine_is_neither_released_by_hand_nor_sent_a_later_deployment() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _old = api.live_host("h1").await;
    deploy_ok(&api, DATABASE).await;
    let host = say_hello(&server, &join_as_h1(&server, &api).await).await;
    let (status, problem) = api.call("PATCH", "/hosts/h1", Some(json!({ "adopting": false }))).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(items(&api, "/holds").await.is_empty());
    assert!(refused_backup(&api).await.contains("has a new machine"));
    let with_reader = DATABASE.replace("db: {", "reader: {image: reader, volumes: ['data:/data:ro']}, db: {");
    let (status, deployment) = api.deploy(&with_reader).await;
    assert_eq!(status, StatusCode::CREATED, "{deployment}");
    let machine = run(host, Inventory::default());
    until_lost(&api).await;
    assert_ne!(api.outcome(&deployment["id"]).await.state, "done");
    assert!(mounted(&machine).is_empty());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_rejoins_with_its_volumes_keeps_them_despite_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    back_up(&server, &api, false).await;
    let volume = items(&api, "/volumes").await.remove(0);
    let volumes = [volume["docker_name"].as_str().unwrap().to_owned()].into();
    let disk = Inventory { volumes, ..Inventory::default() };
    let machine = connect(&server, &join_as_h1(&server, &api).await, disk).await;
    until("the service", || !mounted(&machine).is_empty()).await;
    assert_eq!(mounted(&machine), [volume["id"].as_str().unwrap()]);
    assert!(items(&api, "/restores").await.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn a_replaced_hosts_cache_and_stateless_service_start_by_themselves() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _old = api.live_host("h1").await;
    deploy_ok(&api, &DATABASE.replace("db: {", "web: {image: web}, cache: {x-muster: {backup: false}, "))
        .await;
    let machine = connect(&server, &join_as_h1(&server, &api).await, Inventory::default()).await;
    until("both services", || machine.lock().unwrap().replicas.len() == 2).await;
    server.stop().await;
}

#[tokio::test]
async fn a_dead_hosts_data_without_a_backup_starts_empty_only_on_request() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, old) = api.live_host("h1").await;
    deploy_ok(&api, DATABASE).await;
    let (_, _, other) = api.live_host("h2").await;
    let recover = async |path: &str, body: Value| {
        api.call("POST", &format!("/hosts/h1/recover{path}"), Some(body)).await
    };
    assert!(recover("", json!({})).await.1.to_string().contains("is not offline"));

    api.disconnect("h1", old).await;
    tokio::time::sleep(std::time::Duration::from_mins(1)).await;
    let offline = async || {
        items(&api, "/status").await.into_iter().find(|item| item["condition"]["reason"] == "offline")
    };
    let condition = until_some("h1 to be offline", offline).await["condition"].clone();
    assert_eq!(condition["message"], "Host h1 is offline. 1 volume on it has no backup.");
    assert_eq!(condition["next_step"], "muster hosts recover h1");
    let (status, problem) = recover("", json!({})).await;
    assert!(
        status == StatusCode::CONFLICT && problem.to_string().contains("data has no backup"),
        "{problem}"
    );

    let (_, plan) = recover("/plan", json!({ "empty_volumes": true })).await;
    assert_eq!(plan["risks"][0]["kind"], "empty_volume", "{plan}");
    assert_eq!(api.service("db").await.replicas[0].host, "h1");
    let (_, started) = recover("", json!({ "empty_volumes": true })).await;
    assert_eq!(started, json!({ "restores": [], "stranded": [] }));
    until("the service on h2", || !mounted(&other.observed).is_empty()).await;
    let volumes = items(&api, "/volumes").await;
    assert!(
        volumes.iter().any(|volume| volume["host"] == "h1" && volume["state"] == "replaced"),
        "{volumes:?}"
    );
    assert_ne!(volumes[0]["data_set"], volumes[1]["data_set"]);
    server.stop().await;
}
