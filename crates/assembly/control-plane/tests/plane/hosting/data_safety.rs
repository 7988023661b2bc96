//! One backup policy, one latest backup, and data that a plan or a host has lost sight of.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::inventory::{DataSetReport, DataSetState};
use host_proto::report::ResolvedImage;
use host_proto::task::backup::{BACKUPS_PATH, DIRECTORIES, LAST_HEADER, LOADERS};
use host_proto::task::{EXEC_JOBS, JOBS, JobKind, Outcome, TaskResult, sync};
use host_proto::volume_check::VolumeChecked;
use host_proto::{Frame, Secret, ToAgent, ToServer};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, Machine, Operator, SimHost, until, until_async};

use super::adoption::{plan, request};
use super::declared_backups::{STREAM, operator, stack, until_volume, volume};
use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};

/// What a host keeps across connections.
#[derive(Clone, Default)]
struct Disk {
    /// The backups of each data set.
    noted: BTreeMap<String, Vec<String>>,
    jobs: Vec<JobKind>,
}

/// A host on which every job succeeds. Its directories are empty.
struct Host {
    token: Secret,
    disk: Arc<Mutex<Disk>>,
    state: Arc<Mutex<SimHostState>>,
    task: tokio::task::JoinHandle<()>,
}

impl Host {
    async fn join(server: &TestServer, api: &Api<'_>, name: &str) -> Self {
        let machine = Machine::named(name);
        let host =
            Self::connect(server, &machine, api.join(&machine).await.host_token, Disk::default()).await;
        until_async("the host", async || api.host(name).await.in_sync).await;
        host
    }

    async fn connect(server: &TestServer, machine: &Machine, token: Secret, disk: Disk) -> Self {
        let features = [JOBS, EXEC_JOBS, LOADERS, DIRECTORIES, sync::FEATURE].map(str::to_owned).into();
        let options = HelloOptions { features, ..HelloOptions::default() };
        let host = SimHost::connect(server.console, token.expose(), machine, options).await;
        let (state, disk) = (host.state.clone(), Arc::new(Mutex::new(disk)));
        let task = tokio::spawn(serve(host, server.console, token.clone(), disk.clone()));
        Self { token, disk, state, task }
    }
}

async fn serve(mut host: SimHost, server: std::net::SocketAddr, token: Secret, disk: Arc<Mutex<Disk>>) {
    while let Ok(frame) = host.next().await {
        match &frame.body {
            ToAgent::VolumeCheck(check) => {
                let noted = |data_set: &_| disk.lock().unwrap().noted.get(&format!("{data_set}")).cloned();
                let noted_backups = check.data_set.as_ref().map(|it| noted(it).unwrap_or_default());
                let checked =
                    VolumeChecked { check_id: check.check_id, noted_backups, ..VolumeChecked::default() };
                let text =
                    Frame::response(frame.id.clone(), ToServer::VolumeChecked(checked)).encode().unwrap();
                host.connection.send(1, text.as_bytes()).await;
            }
            ToAgent::Job(job) => {
                disk.lock().unwrap().jobs.push(job.work.clone());
                let outcome = match &job.work {
                    JobKind::Backup(backup) => back_up(server, &token, &disk, backup).await,
                    _ => Outcome::default(),
                };
                host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
            }
            _ => host.handle(frame).await,
        }
    }
}

async fn back_up(
    server: std::net::SocketAddr,
    token: &Secret,
    disk: &Mutex<Disk>,
    backup: &host_proto::task::backup::Backup,
) -> Outcome {
    if matches!(backup.source, host_proto::task::backup::BackupLocation::Directory(_)) {
        return Outcome::empty_volume();
    }
    let line = format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id);
    let bearer = format!("Bearer {}", token.expose());
    Connection::to(server)
        .await
        .request(&line, &[("authorization", &bearer), (LAST_HEADER, "true")], STREAM)
        .await;
    if let Some(data_set) = &backup.data_set {
        disk.lock().unwrap().noted.entry(data_set.to_string()).or_default().push(backup.backup_id.clone());
    }
    let digest = Some(format!("sha256:{}", hex::encode(Sha256::digest(STREAM))));
    Outcome { digest, is_noted: backup.data_set.is_some(), ..Outcome::default() }
}

async fn take_backup(operator: &Operator, name: &str) -> Value {
    let started = operator.call_ok("POST", "/backups", json!({ "project": "shop", "volume": name })).await;
    let path = format!("/backups/{}", started["id"].as_str().unwrap());
    operator.poll_until("the backup", &path, |it| it["state"] == "succeeded").await
}

async fn restore(operator: &Operator, backup: &Value) {
    let started = operator.call_ok("POST", "/restores", json!({ "backups": [backup["id"]] })).await;
    let path = format!("/restores/{}", started["id"].as_str().unwrap());
    let ended = operator.poll_until("the restore", &path, |it| it["finished_at"].is_string()).await;
    assert_eq!(ended["state"], "succeeded", "{ended}");
}

async fn latest(operator: &Operator) -> Vec<Value> {
    let list = operator.call_ok("GET", "/backups", Value::Null).await;
    let items = list["items"].as_array().unwrap().iter();
    items.filter(|it| it["latest"] == true).map(|it| it["id"].clone()).collect()
}

fn has_reason(volume: &Value, reason: &str) -> bool {
    volume["conditions"].as_array().unwrap().iter().any(|it| it["reason"] == reason)
}

const MIXED: &str = "{services: {db: {image: 'postgres:17', volumes: ['data:/var/lib/postgresql/data']}, \
    app: {image: app, volumes: ['files:/files', './cache:/cache']}, \
    metrics: {image: 'influxdb:2', volumes: ['series:/var/lib/influxdb2']}}, \
    volumes: {data: {}, files: {}, series: {}}}";

#[tokio::test]
async fn every_way_to_take_a_backup_has_the_defaults_of_the_one_line() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let host = Host::join(&server, &api, "h1").await;
    let text = plan(&api, request(MIXED)).await["text"].to_string();
    assert!(text.contains("= series cannot be backed up without a stop"), "{text}");
    deploy_ok(&api, MIXED).await;
    for (name, mode, stops) in
        [("data", "dump", (false, false)), ("files", "live", (true, true)), ("series", "stop", (true, false))]
    {
        assert_eq!(volume(&operator, name).await["policy"]["options"]["mode"], mode);
        assert_eq!(take_backup(&operator, name).await["mode"], mode);
        let Some(JobKind::Backup(job)) = host.disk.lock().unwrap().jobs.pop() else { panic!("no job") };
        assert_eq!((job.stop, job.only_if_needed), stops, "{name}");

        let set = json!({ "project": "shop", "volume": name, "cron": "monthly" });
        let planned = operator.call_ok("PUT", "/backup-schedules/plan", set.clone()).await;
        assert_eq!(planned["destructive"] == json!([]), mode != "stop", "{planned}");
        assert_ne!(volume(&operator, name).await["schedule"]["cron"], "0 3 1 * *");
        let schedule = operator.call_ok("PUT", "/backup-schedules", set).await;
        assert_eq!(schedule["options"]["mode"], mode);
        assert_eq!(schedule["retention"], json!({ "last": 7, "daily": 7, "weekly": 4, "monthly": 0 }));
        assert_eq!(schedule["restore_test"].is_object(), mode == "dump");
    }
    assert_eq!(operator.call_ok("GET", "/projects/shop", Value::Null).await["without_backup"], Value::Null);

    let set = json!({
        "project": "shop", "volume": "data", "cron": "monthly",
        "retention": { "last": 2 }, "restore_test": { "cron": "off" }, "options": { "mode": "stop" },
    });
    let risks =
        operator.call_ok("PUT", "/backup-schedules/plan", set.clone()).await["destructive"].to_string();
    assert!(risks.contains("stops db") && risks.contains("fewer backups"), "{risks}");
    let schedule = operator.call_ok("PUT", "/backup-schedules", set).await;
    assert_eq!(schedule["retention"], json!({ "last": 2, "daily": 7, "weekly": 4, "monthly": 0 }));
    assert_eq!(schedule["restore_test"], Value::Null);
    server.stop().await;
}

#[tokio::test]
async fn after_a_restore_the_restored_backup_is_the_latest_for_every_purpose() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let _host = Host::join(&server, &api, "h1").await;
    deploy_ok(&api, &stack("db", "data", "null")).await;
    let good = take_backup(&operator, "data").await;
    let bad = take_backup(&operator, "data").await;
    assert_eq!(latest(&operator).await, [bad["id"].clone()]);
    restore(&operator, &good).await;
    assert_eq!(latest(&operator).await, [good["id"].clone()]);
    let test =
        operator.call_ok("POST", "/restore-tests", json!({ "project": "shop", "volume": "data" })).await;
    assert_eq!(test["backup"], good["id"]);
    server.stop().await;
}

#[tokio::test]
async fn a_host_that_returns_to_a_snapshot_is_reported_and_its_newer_backup_is_kept() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let host = Host::join(&server, &api, "h1").await;
    deploy_ok(&api, &stack("db", "data", "{schedule: '* * * * *', retention: 1, restore_test: false}")).await;
    let next_backup = async |after: &Value| {
        let is_next =
            |it: &Value| it["last_backup"]["state"] == "succeeded" && it["last_backup"]["id"] != after["id"];
        until_volume(&operator, "the next backup", is_next).await["last_backup"].clone()
    };
    let first = next_backup(&Value::Null).await;
    let snapshot = host.disk.lock().unwrap().clone();

    // An ordinary reboot is no reason to warn.
    host.task.abort();
    let host = Host::connect(&server, &Machine::named("h1"), host.token, snapshot.clone()).await;
    let newer = next_backup(&first).await;
    assert!(!has_reason(&volume(&operator, "data").await, "went_back"));

    host.task.abort();
    let _host = Host::connect(&server, &Machine::named("h1"), host.token, snapshot).await;
    let reported = until_volume(&operator, "the condition", |it| has_reason(it, "went_back")).await;
    let next_step = format!("muster backups restore {}", newer["id"].as_str().unwrap());
    assert_eq!(reported["conditions"][0]["next_step"], next_step);
    let of_old_data = next_backup(&next_backup(&newer).await).await;
    assert_eq!(latest(&operator).await, [of_old_data["id"].clone(), newer["id"].clone()]);
    restore(&operator, &newer).await;
    until_volume(&operator, "the end of the condition", |it| !has_reason(it, "went_back")).await;
    server.stop().await;
}

async fn is_dumped_and_restored(image: &str, directory: &str, is_reported: bool) {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let host = Host::join(&server, &api, "h1").await;
    let reference = image.parse::<hosting_model::ImageRef>().unwrap().to_string();
    let versions = is_reported.then(|| ("PGDATA".to_owned(), directory.to_owned())).into_iter().collect();
    let resolved = ResolvedImage { digest: format!("sha256:{}", "1".repeat(64)), local: true, versions };
    host.state.lock().unwrap().images.insert(reference.clone(), resolved);
    host.state.lock().unwrap().image_volumes.insert(reference, "/var/lib/postgresql".to_owned());
    let file = stack("db", "data", "{restore_test: false}")
        .replace("postgres:17", image)
        .replace("/var/lib/postgresql/data", directory);
    deploy_ok(&api, &file).await;
    let dumped = until_volume(&operator, "a dump", |it| it["last_backup"]["state"] == "succeeded").await;
    assert_eq!(dumped["last_backup"]["database"], "PostgreSQL", "{image}");
    assert_eq!(volume(&operator, "db-1:/var/lib/postgresql").await["schedule"], Value::Null, "{image}");
    restore(&operator, &dumped["last_backup"]).await;
    assert_eq!(volume(&operator, "data").await["schedule"]["options"]["mode"], "dump", "{image}");
    server.stop().await;
}

#[tokio::test]
async fn postgres_18_is_dumped_from_a_volume_at_its_data_directory() {
    is_dumped_and_restored("postgres:18", "/var/lib/postgresql/18/docker", false).await;
}

#[tokio::test]
async fn postgres_is_dumped_from_the_data_directory_that_its_image_sets() {
    is_dumped_and_restored("acme/postgres:18", "/srv/pg", true).await;
}

#[tokio::test]
async fn a_lost_anonymous_volume_can_start_empty_on_either_of_two_hosts() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let hosts = [Host::join(&server, &api, "h1").await, Host::join(&server, &api, "h2").await];
    let reference = "redis:7".parse::<hosting_model::ImageRef>().unwrap().to_string();
    for host in &hosts {
        host.state.lock().unwrap().image_volumes.insert(reference.clone(), "/data".to_owned());
    }
    // The project uses both hosts, and the one with the volume is the busier.
    let file = |cache: &str| {
        format!(
            "{{services: {{cache: {{image: 'redis:7', {cache}}}, \
             web: {{image: web, deploy: {{replicas: 3}}, x-muster: {{placement: {{host: h2}}}}}}, \
             worker: {{image: worker, x-muster: {{placement: {{host: h1}}}}}}}}}}"
        )
    };
    deploy_ok(&api, &file("x-muster: {placement: {host: h2}}")).await;
    deploy_ok(&api, &file("deploy: {replicas: 0}")).await;
    let lost = volume(&operator, "cache-1:/data").await;
    hosts[1].state.lock().unwrap().inventory.data_sets = vec![DataSetReport {
        volume_id: lost["id"].as_str().unwrap().parse().unwrap(),
        data_set: lost["data_set"].as_str().unwrap().parse().unwrap(),
        state: DataSetState::Missing,
    }];
    // The host reports with its next state.
    deploy_ok(&api, &file("deploy: {replicas: 0}").replace("replicas: 3", "replicas: 4")).await;
    let planned = plan(&api, request(&file("deploy: {replicas: 1}"))).await;
    assert!(planned["destructive"].to_string().contains("starts on a new, empty volume"), "{planned}");
    deploy_ok(&api, &file("deploy: {replicas: 1}")).await;
    assert_ne!(volume(&operator, "cache-1:/data").await["data_set"], lost["data_set"]);
    server.stop().await;
}

async fn replace_h1(server: &TestServer, api: &Api<'_>, old: &Host) -> Host {
    old.task.abort();
    let (_, token) = api.call("POST", "/join-tokens", Some(json!({ "for_host": "h1" }))).await;
    let machine = Machine::named("new");
    let joined = machine.join(server.console, token["token"].as_str().unwrap()).await;
    let joined = joined.unwrap_or_else(|response| panic!("{}", response.text()));
    Host::connect(server, &machine, joined.host_token, Disk::default()).await
}

#[tokio::test]
async fn a_replaced_host_needs_one_answer_for_all_data_without_a_backup() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let old = Host::join(&server, &api, "h1").await;
    let file = "{services: {app: {image: app, volumes: ['data:/data', './empty:/empty'], x-muster: {backup: daily}}, \
        a: {image: influxdb, volumes: ['first:/cache']}, b: {image: qdrant, volumes: ['second:/cache']}}, \
        volumes: {data: {}, first: {}, second: {}}}";
    deploy_ok(&api, file).await;
    until_volume(&operator, "a backup", |it| it["last_success_at"].is_string()).await;
    let is_found_empty =
        |list: &Value| list["items"].as_array().unwrap().iter().any(|it| it["state"] == "failed");
    operator.poll_until("the directory's backup", "/backups", is_found_empty).await;

    let new = replace_h1(&server, &api, &old).await;
    until("the app, without an answer", || new.state.lock().unwrap().replicas.values().count() > 0).await;
    let is_restored = |list: &Value| list["items"][0]["state"] == "succeeded";
    operator.poll_until("the restore", "/restores", is_restored).await;
    let next_step = volume(&operator, "first").await["conditions"][0]["next_step"].clone();
    assert_eq!(next_step, "muster hosts recover h1 --empty-volumes");
    assert_eq!(operator.call("POST", "/hosts/h1/recover", json!({})).await.0, 409);
    let answer = json!({ "empty_volumes": true });
    let planned = operator.call_ok("POST", "/hosts/h1/recover/plan", answer.clone()).await;
    assert_eq!(planned["destructive"].as_array().unwrap().len(), 2, "{planned}");
    operator.call_ok("POST", "/hosts/h1/recover", answer.clone()).await;
    until("all services", || new.state.lock().unwrap().replicas.len() == 3).await;
    assert_eq!(operator.call("POST", "/hosts/h1/recover", answer).await.0, 409);
    server.stop().await;
}

#[tokio::test]
async fn a_replaced_host_restores_the_volume_that_took_the_place_of_an_anonymous_one() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let old = Host::join(&server, &api, "h1").await;
    let reference = "note".parse::<hosting_model::ImageRef>().unwrap().to_string();
    old.state.lock().unwrap().image_volumes.insert(reference, "/data".to_owned());
    deploy_ok(&api, "{services: {note: {image: note}}}").await;
    take_backup(&operator, "note-1:/data").await;
    deploy_ok(&api, "{services: {note: {image: note, volumes: ['data:/data']}}, volumes: {data: {}}}").await;
    let newer = take_backup(&operator, "data").await;

    let _new = replace_h1(&server, &api, &old).await;
    let is_restored = |list: &Value| list["items"][0]["state"] == "succeeded";
    let restores = operator.poll_until("the restore", "/restores", is_restored).await;
    assert!(restores.to_string().contains(newer["id"].as_str().unwrap()), "{restores}");
    server.stop().await;
}

#[tokio::test]
async fn a_volume_above_a_databases_anonymous_one_is_not_taken_for_the_database() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let host = Host::join(&server, &api, "h1").await;
    let reference = "mongo:7".parse::<hosting_model::ImageRef>().unwrap().to_string();
    host.state.lock().unwrap().image_volumes.insert(reference, "/data/db".to_owned());
    deploy_ok(&api, "{services: {db: {image: 'mongo:7', volumes: ['data:/data']}}, volumes: {data: {}}}")
        .await;
    assert!(!take_backup(&operator, "db-1:/data/db").await.to_string().contains("not in this one"));

    let elsewhere = "the database of db is in volume db-1:/data/db";
    let backup = take_backup(&operator, "data").await;
    assert!(backup["warnings"].to_string().contains(elsewhere), "{backup}");
    let test = json!({ "project": "shop", "volume": "data" });
    let (status, refusal) = operator.call("POST", "/restore-tests", test).await;
    assert!(status == 409 && refusal.to_string().contains(elsewhere), "{refusal}");
    server.stop().await;
}

#[tokio::test]
async fn a_restore_from_another_volume_is_followed_by_a_backup() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let host = Host::join(&server, &api, "h1").await;
    let reference = "note".parse::<hosting_model::ImageRef>().unwrap().to_string();
    host.state.lock().unwrap().image_volumes.insert(reference, "/data".to_owned());
    deploy_ok(&api, "{services: {note: {image: note}}}").await;
    let anonymous = take_backup(&operator, "note-1:/data").await;
    let named = "{services: {note: {image: note, volumes: ['data:/data'], \
        x-muster: {backup: {schedule: '0 3 17 7 *', restore_test: false}}}}, volumes: {data: {}}}";
    deploy_ok(&api, named).await;
    let is_backed_up = |volume: &Value| volume["last_backup"]["state"] == "succeeded";
    let first = until_volume(&operator, "the first backup", is_backed_up).await["last_backup"]["id"].clone();

    restore(&operator, &anonymous).await;
    let is_later = |id: &Value| *id != first && *id != anonymous["id"];
    until_volume(&operator, "another backup", |it| is_backed_up(it) && is_later(&it["last_backup"]["id"]))
        .await;
    server.stop().await;
}

#[tokio::test]
async fn lost_data_is_restored_while_a_deployment_waits_for_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let old = Host::join(&server, &api, "h1").await;
    let file = "{services: {note: {image: note, volumes: ['data:/data']}, web: {image: 'web:1', depends_on: [note]}}, \
        volumes: {data: {}}}";
    deploy_ok(&api, file).await;
    take_backup(&operator, "data").await;
    let reference = "web:2".parse::<hosting_model::ImageRef>().unwrap().to_string();
    old.state.lock().unwrap().image_behaviors.insert(reference, testkit::sim_host::ImageBehavior::Slow);
    let (_, deployment) = api.deploy(&file.replace("web:1", "web:2")).await;
    until("its replica", || old.state.lock().unwrap().replicas.len() == 3).await;

    let _new = replace_h1(&server, &api, &old).await;
    let replaced_at = tokio::time::Instant::now();
    assert_eq!(api.outcome(&deployment["id"]).await.state, "done");
    assert!(replaced_at.elapsed() < Duration::from_mins(2));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deploying_the_same_files_after_a_removal_deletes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let _host = Host::join(&server, &api, "h1").await;
    let with_upload = |hash: &str| {
        let mut request = request("services: {app: {image: app, volumes: ['./files:/files']}}");
        request["uploads"] = json!({ "./files": { "chunks": [hash], "files": 1, "size_bytes": 0 } });
        request
    };
    let hash = hex::encode(Sha256::digest("archive"));
    server.hosting_admin().await.put_blob(&hash, b"archive".to_vec()).await.unwrap();
    let deployment = operator.call_ok("POST", "/projects/shop/deployments", with_upload(&hash)).await;
    api.outcome(&deployment["id"]).await;
    let removal = operator.call_ok("DELETE", "/projects/shop", Value::Null).await;
    api.outcome(&removal["id"]).await;
    assert_eq!(plan(&api, with_upload(&hash)).await["destructive"], json!([]));
    let other = plan(&api, with_upload(&"0".repeat(64))).await;
    assert!(other["destructive"].to_string().contains("deletes the files"), "{other}");
    server.stop().await;
}
