//! The backups of data whose file says nothing about them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::id::TaskId;
use host_proto::task::{JOBS, JobKind, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use serde_json::{Value, json};
use testkit::{HelloOptions, Machine, SimHost, until_async};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::adoption::{plan, request};
use super::declared_backups::{host, operator, until_volume, volume};
use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};

const SHOP: &str = "
services:
  db: {image: 'postgres:17', volumes: ['data:/var/lib/postgresql/data', 'exports:/srv/reports']}
  web: {image: 'web:1', volumes: ['uploads:/app/uploads']}
  cache: {image: 'redis:7', volumes: ['cache:/data'], x-muster: {backup: false}}
  search: {image: 'elasticsearch:8', volumes: ['index:/usr/share/elasticsearch/data']}
volumes: {data: {}, exports: {}, uploads: {}, cache: {}, index: {}}
";

#[tokio::test]
async fn an_ordinary_file_gets_daily_backups_that_stop_nothing() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let jobs = host(&server, &api).await;
    let planned = plan(&api, request(SHOP)).await;
    assert!(planned.to_string().contains("= index cannot be backed up"), "{planned}");
    deploy_ok(&api, SHOP).await;

    until_volume(&operator, "the first dump", |it| it["last_success_at"].is_string()).await;
    for (name, mode) in [("data", "dump"), ("exports", "live"), ("uploads", "live")] {
        let is_done = |list: &Value| {
            let mut volumes = list["items"].as_array().unwrap().iter();
            volumes.any(|it| it["name"] == name && it["last_success_at"].is_string())
        };
        operator.poll_until("the first backup", "/volumes", is_done).await;
        let volume = volume(&operator, name).await;
        assert_eq!(
            [&volume["last_backup"]["mode"], &volume["schedule"]["cron"]],
            [mode, "0 3 * * *"],
            "{volume}"
        );
    }
    for name in ["cache", "index"] {
        let volume = volume(&operator, name).await;
        assert_eq!([&volume["schedule"], &volume["last_backup"]], [&Value::Null; 2], "{volume}");
    }
    let stops = |job: &JobKind| matches!(job, JobKind::Backup(backup) if backup.stop);
    assert!(!jobs.lock().unwrap().iter().any(stops));
    assert_eq!(
        operator.call_ok("GET", "/projects/shop", Value::Null).await["without_backup"],
        json!(["index"])
    );
    server.stop().await;
}

#[tokio::test]
async fn only_the_file_ends_a_default_backup_and_it_needs_no_approval() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let jobs = host(&server, &api).await;
    let web = |extension| {
        format!(
            "{{services: {{web: {{image: 'web:1', volumes: ['data:/srv'], {extension}}}}}, volumes: {{data: {{}}}}}}"
        )
    };
    deploy_ok(&api, &web("")).await;
    let (status, body) =
        operator.call("DELETE", "/backup-schedules?project=shop&volume=data", Value::Null).await;
    assert!(status == 409 && body.to_string().contains("to false"), "{body}");

    let off = web("x-muster: {backup: false}");
    assert_eq!(plan(&api, request(&off)).await["destructive"], json!([]));
    deploy_ok(&api, &off).await;
    assert_eq!(volume(&operator, "data").await["schedule"], Value::Null);
    if !crate::fixture::is_on_postgres() {
        jobs.lock().unwrap().clear();
        tokio::time::sleep(Duration::from_mins(5)).await;
        assert!(jobs.lock().unwrap().is_empty());
    }
    server.stop().await;
}

#[tokio::test]
async fn a_backup_that_its_target_has_lost_is_replaced_within_minutes() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    host(&server, &api).await;
    deploy_ok(&api, "{services: {web: {image: 'web:1', volumes: ['data:/srv']}}, volumes: {data: {}}}").await;
    let has_succeeded = |volume: &Value| volume["last_backup"]["state"] == "succeeded";
    let first = until_volume(&operator, "the first backup", has_succeeded).await["last_backup"].clone();

    std::fs::remove_file(first["location"].as_str().unwrap()).unwrap();
    operator.call_ok("POST", "/backup-targets/server/scan", Value::Null).await;
    let is_replaced = |volume: &Value| has_succeeded(volume) && volume["last_backup"]["id"] != first["id"];
    until_volume(&operator, "another backup", is_replaced).await;
    let path = format!("/backups/{}", first["id"].as_str().unwrap());
    assert_eq!(operator.call_ok("GET", &path, Value::Null).await["state"], "missing");
    server.stop().await;
}

/// A host that leaves its backups unanswered, apart from the failures that a test sends.
async fn slow_host(
    server: &TestServer,
    api: &Api<'_>,
) -> (Arc<Mutex<Vec<TaskId>>>, UnboundedSender<(TaskId, Outcome)>) {
    let machine = Machine::named("h1");
    let token = api.join(&machine).await.host_token;
    let options = HelloOptions { features: vec![JOBS.to_owned()], ..HelloOptions::default() };
    let mut host = SimHost::connect(server.console, token.expose(), &machine, options).await;
    let (fail, mut failures) = unbounded_channel();
    let tasks = Arc::new(Mutex::new(Vec::new()));
    let seen = tasks.clone();
    tokio::spawn(async move {
        loop {
            tokio::select! {
                Ok(frame) = host.next() => match &frame.body {
                    ToAgent::Job(job) if !seen.lock().unwrap().contains(&job.id) => seen.lock().unwrap().push(job.id.clone()),
                    _ => host.handle(frame).await,
                },
                Some((id, outcome)) = failures.recv() => {
                    host.send(ToServer::JobResult(TaskResult { id, log_size: 0, outcome })).await;
                }
                else => return,
            }
        }
    });
    until_async("the host", async || api.host("h1").await.in_sync).await;
    (tasks, fail)
}

#[tokio::test]
async fn a_default_backup_is_tried_again_before_it_alerts_and_keeps_nobody_waiting() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let (tasks, fail) = slow_host(&server, &api).await;
    deploy_ok(&api, "{services: {web: {image: 'web:1', volumes: ['data:/srv']}}, volumes: {data: {}}}").await;
    until_volume(&operator, "the first attempt", |_| tasks.lock().unwrap().len() == 1).await;
    fail.send((tasks.lock().unwrap()[0].clone(), Outcome::failed("its container was replaced"))).unwrap();
    let retried = until_volume(&operator, "the second attempt", |_| tasks.lock().unwrap().len() == 2).await;
    assert!(!retried["conditions"].to_string().contains("backup_failed"), "{retried}");

    operator.call_ok("POST", "/backups", json!({ "project": "shop", "volume": "data" })).await;
    fail.send((tasks.lock().unwrap()[1].clone(), Outcome::failed("no such table"))).unwrap();
    until_volume(&operator, "the failure", |it| it["conditions"].to_string().contains("backup_failed")).await;
    server.stop().await;
}

#[tokio::test]
async fn a_volume_that_starts_empty_is_backed_up_again_within_minutes() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let (tasks, fail) = slow_host(&server, &api).await;
    deploy_ok(&api, "{services: {web: {image: 'web:1', volumes: ['data:/srv']}}, volumes: {data: {}}}").await;
    for attempt in 0..3 {
        let volume =
            until_volume(&operator, "another attempt", |_| tasks.lock().unwrap().len() > attempt).await;
        assert!(!volume["conditions"].to_string().contains("backup_failed"), "{volume}");
        fail.send((tasks.lock().unwrap()[attempt].clone(), Outcome::empty_volume())).unwrap();
    }
    let is_tidy =
        |list: &Value| list["items"].as_array().unwrap().len() == 1 && list["items"][0]["state"] == "failed";
    operator.poll_until("only the latest attempt", "/backups", is_tidy).await;
    server.stop().await;
}
