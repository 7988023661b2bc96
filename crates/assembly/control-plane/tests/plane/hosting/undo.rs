//! Backups before deployments and undo, on hosts whose databases are lists of rows.

mod major_upgrades;
mod reindex;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::desired::{DesiredRun, DesiredState, MountSource, ReplicaSpec};
use host_proto::task::backup::{BACKUPS_PATH, BackupLocation, LAST_HEADER};
use host_proto::task::{JOBS, JobKind, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, Machine, SimHost, poll_until_some, until, within};

use super::hosts::{Api, deploy_ok, files};
use crate::fixture::{TestServer, simulate};

const DATA: &str = "/var/lib/postgresql/data";

/// The ground truth of all hosts.
#[derive(Default)]
struct Truth {
    /// By volume ID, and by backup ID.
    rows: BTreeMap<String, BTreeSet<usize>>,
    acknowledged: usize,
    /// The images that have run on each volume.
    ran: BTreeMap<String, BTreeSet<String>>,
    /// The volume of each reachable database, by service.
    serving: BTreeMap<String, String>,
    /// `dump`, `load` or `job`, in order.
    tasks: Vec<&'static str>,
    failing: Option<&'static str>,
    /// How a backup of files ends. By default, it finds an empty volume.
    archive_outcome: Option<Outcome>,
}

fn volume_of(spec: &ReplicaSpec) -> Option<String> {
    spec.mounts.iter().find_map(|it| match &it.source {
        MountSource::Volume { volume_id } => Some(volume_id.to_string()),
        _ => None,
    })
}

impl Truth {
    /// Clients write a row to every database that has a network.
    fn write(&mut self, state: &DesiredState) {
        for spec in state.replicas.iter().filter(|it| it.desired == DesiredRun::Running) {
            let Some(volume) = volume_of(spec) else { continue };
            self.ran.entry(volume.clone()).or_default().insert(spec.image.reference.clone());
            if !spec.networks.is_empty() {
                self.acknowledged += 1;
                self.rows.entry(volume.clone()).or_default().insert(self.acknowledged);
                self.serving.insert(spec.service.clone(), volume);
            }
        }
    }

    /// Returns the outcome of a task, and the backup that it uploads.
    fn run(&mut self, work: JobKind, state: &DesiredState) -> (Outcome, Option<String>) {
        let volume = |location: Option<&BackupLocation>| match location? {
            BackupLocation::Command { replica_id, .. } => {
                volume_of(state.replicas.iter().find(|it| it.replica_id == *replica_id)?)
            }
            _ => None,
        };
        let (task, copies, upload): (_, Vec<_>, _) = match work {
            JobKind::Backup(it) if matches!(it.source, BackupLocation::Volume(_)) => {
                return (self.archive_outcome.clone().unwrap_or_else(Outcome::empty_volume), None);
            }
            JobKind::Backup(it) => {
                ("dump", vec![(volume(Some(&it.source)).unwrap(), it.backup_id.clone())], Some(it.backup_id))
            }
            JobKind::Restore { items } if items[0].into.is_none() => return (Outcome::default(), None),
            JobKind::Restore { items } => (
                "load",
                items.into_iter().map(|it| (it.backup_id, volume(it.into.as_ref()).unwrap())).collect(),
                None,
            ),
            JobKind::Exec { .. } => return (Outcome::default(), None),
            _ => ("job", Vec::new(), None),
        };
        self.tasks.push(task);
        if self.failing == Some(task) {
            return (Outcome::failed(format!("the {task} broke")), None);
        }
        for (from, to) in copies {
            assert!(!self.rows.contains_key(&to), "a client reached an empty database");
            self.rows.insert(to, self.rows[&from].clone());
        }
        self.write(state);
        (Outcome::default(), upload)
    }

    fn rows_of(&self, service: &str) -> &BTreeSet<usize> {
        &self.rows[&self.serving[service]]
    }

    fn assert_nothing_is_lost(&self) {
        assert_eq!(self.rows_of("db").len(), self.acknowledged);
        assert!(self.ran.values().all(|it| it.len() == 1), "two versions ran on one volume: {:?}", self.ran);
    }
}

async fn upload(server: SocketAddr, token: &str, backup: &str) -> String {
    // A zstd frame with one raw block.
    let stream = b"\x28\xb5\x2f\xfd\x00\x50\x21\x00\x00rows";
    let (line, bearer) = (format!("PATCH {BACKUPS_PATH}/{backup}"), format!("Bearer {token}"));
    let response = Connection::to(server)
        .await
        .request(&line, &[("authorization", &bearer), (LAST_HEADER, "true")], stream)
        .await;
    assert_eq!(response.status, 204, "{}", response.text());
    format!("sha256:{}", hex::encode(Sha256::digest(stream)))
}

async fn join(
    server: &TestServer,
    api: &Api<'_>,
    name: &str,
    truth: &Arc<Mutex<Truth>>,
) -> Arc<Mutex<SimHostState>> {
    let machine = Machine::named(name);
    let token = api.join(&machine).await.host_token.expose().to_owned();
    let hello = HelloOptions { features: vec![JOBS.to_owned()], ..HelloOptions::default() };
    let mut host = SimHost::connect(server.console, &token, &machine, hello).await;
    let (state, truth, server) = (host.state.clone(), truth.clone(), server.console);
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            if let ToAgent::DesiredState(state) = &frame.body {
                truth.lock().unwrap().write(state);
            }
            let ToAgent::Job(job) = frame.body else {
                host.handle(frame).await;
                continue;
            };
            let (mut outcome, backup) =
                truth.lock().unwrap().run(job.work, host.state.lock().unwrap().last());
            if let Some(backup) = backup {
                outcome.digest = Some(upload(server, &token, &backup).await);
            }
            host.send(ToServer::JobResult(TaskResult { id: job.id, log_size: 0, outcome })).await;
        }
    });
    until("a state", || !state.lock().unwrap().states.is_empty()).await;
    state
}

fn database(name: &str, image: &str, target: &str, keys: &str) -> String {
    format!(
        "  {name}: {{image: '{image}', healthcheck: {{test: 'true'}}, volumes: ['{name}:{target}'], x-muster: {{{keys}}}}}\n"
    )
}

fn project(web: u32, databases: &str) -> String {
    let job = if web > 1 { "x-muster: {jobs: {migrate: {command: migrate, pre_deploy: true}}}" } else { "" };
    format!(
        "volumes: {{db: {{}}, other: {{}}}}\nservices:\n  web: {{image: 'web:{web}', healthcheck: {{test: 'true'}}, {job}}}\n{databases}"
    )
}

/// Waits for a deployment that a request has started, and checks how it ends.
async fn assert_ends(
    api: &Api<'_>,
    (status, started): (reqwest::StatusCode, Value),
    state: &str,
    reason: &str,
) -> Value {
    assert_eq!(status, 201, "{started}");
    api.outcome(&started["id"]).await;
    let (_, ended) =
        api.call("GET", &format!("/deployments/{}", started["id"].as_str().unwrap()), None).await;
    assert!(ended["state"] == state && ended["reason"].to_string().contains(reason), "{ended:#}");
    ended
}

async fn plan(api: &Api<'_>, compose: &str) -> Value {
    api.call("POST", "/projects/shop/plan", Some(files(compose))).await.1
}

#[tokio::test]
async fn an_undo_returns_code_and_the_data_on_every_host_or_changes_neither() {
    simulate();
    let (dir, truth) = (tempfile::tempdir().unwrap(), Arc::<Mutex<Truth>>::default());
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    join(&server, &api, "h1", &truth).await;
    join(&server, &api, "h2", &truth).await;
    let databases = database("db", "postgres:17", DATA, "placement: {host: h1}")
        + &database("other", "mariadb:11.4", "/var/lib/mysql", "placement: {host: h2}");
    deploy_ok(&api, &project(1, &databases)).await;
    let migrated = assert_ends(&api, api.deploy(&project(2, &databases)).await, "done", "").await;
    assert_eq!(truth.lock().unwrap().tasks, ["dump", "dump", "job"]);
    let (_, refused) = api.call("POST", "/deployments/1/undo", None).await;
    assert!(refused.to_string().contains("no deployment before 1"), "{refused}");
    let (_, plan) = api.call("POST", "/deployments/2/undo/plan", None).await;
    let since = &migrated["backups"][0]["taken_at"].as_str().unwrap()[..19];
    assert!(
        plan["destructive"].to_string().contains(&format!("those from {since}Z until the undo")),
        "{plan:#}"
    );

    let before = truth.lock().unwrap().serving.clone();
    truth.lock().unwrap().failing = Some("load");
    assert_ends(&api, api.call("POST", "/deployments/2/undo", None).await, "rolled back", "the load broke")
        .await;
    assert_eq!(truth.lock().unwrap().serving, before);
    assert_eq!(api.service("web").await.image, "web:2");

    truth.lock().unwrap().failing = None;
    let last_write = truth.lock().unwrap().acknowledged;
    assert_ends(&api, api.call("POST", "/deployments/2/undo", None).await, "done", "").await;
    assert_eq!(api.service("web").await.image, "web:1");
    let (_, trash) = api.call("GET", "/trash", None).await;
    let (_, source) = api.call("GET", "/projects/shop/source", None).await;
    assert!(source.to_string().contains("web:1"), "{source}");
    // A mock host reports a prepared container as running, so the undo can end before the host is told to start it.
    let has_switched = || truth.lock().unwrap().serving.iter().all(|(name, volume)| before[name] != *volume);
    until("the new volumes to be in use", has_switched).await;
    let truth = truth.lock().unwrap();
    for linked in migrated["backups"].as_array().unwrap() {
        let [service, id] = ["service", "id"].map(|it| linked[it].as_str().unwrap());
        let kept: BTreeSet<_> =
            truth.rows_of(service).iter().copied().filter(|it| *it <= last_write).collect();
        assert_eq!(kept, truth.rows[id]);
        assert!(kept.len() < truth.rows[&before[service]].len());
        let entry = trash["items"].as_array().unwrap().iter().find(|it| it["id"] == before[service]);
        assert!(entry.unwrap()["reason"].to_string().contains("undo of deployment 2"), "{trash:#}");
    }
    assert_eq!(truth.tasks.iter().filter(|it| **it == "job").count(), 1);
}

#[tokio::test]
async fn a_failed_backup_stops_only_a_project_that_has_asked_for_backups() {
    simulate();
    let (dir, truth) = (tempfile::tempdir().unwrap(), Arc::<Mutex<Truth>>::default());
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    join(&server, &api, "h1", &truth).await;
    let file = |web, tag: &str, keys| project(web, &database("db", &format!("postgres:{tag}"), DATA, keys));
    deploy_ok(&api, &file(1, "17.1", "")).await;
    let updated = assert_ends(&api, api.deploy(&file(1, "17.2", "")).await, "done", "").await;
    let back = api.call("POST", "/services/shop/db/rollback", Some(json!({}))).await;
    for deployment in [updated, assert_ends(&api, back, "done", "").await] {
        let (_, backup) = api
            .call("GET", &format!("/backups/{}", deployment["backups"][0]["id"].as_str().unwrap()), None)
            .await;
        assert_eq!((&backup["deployment"], &backup["restorable"]), (&deployment["id"], &json!(true)));
    }

    truth.lock().unwrap().failing = Some("dump");
    let warned = assert_ends(&api, api.deploy(&file(2, "17.1", "")).await, "done", "").await;
    assert_eq!(warned["backups"][0]["error"], "the dump broke");
    truth.lock().unwrap().tasks.clear();
    assert_ends(
        &api,
        api.deploy(&file(3, "17.1", "backup: daily")).await,
        "rolled back",
        "must be backed up first",
    )
    .await;
    deploy_ok(&api, &file(3, "17.1", "backup: daily, backup_before_deploy: false")).await;
    assert_eq!(truth.lock().unwrap().tasks, ["dump", "dump", "job"]);
}

/// Deploys a project on one host.
async fn with_project(compose: &str, test: impl AsyncFnOnce(&Api<'_>, &Mutex<SimHostState>)) {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = join(&server, &api, "h1", &Arc::default()).await;
    deploy_ok(&api, compose).await;
    test(&api, &host).await;
}

#[tokio::test]
async fn the_volume_that_an_undo_set_aside_can_be_mounted_again() {
    let file = |web| project(web, &database("db", "postgres:17", DATA, ""));
    with_project(&file(1), async |api, host| {
        let first = host.lock().unwrap().last().volumes[0].clone();
        deploy_ok(api, &file(2)).await;
        assert_ends(api, api.call("POST", "/deployments/2/undo", None).await, "done", "").await;
        let path = format!("/trash/{}/restore?switch=true", first.id);
        let (status, body) = api.call("POST", &path, None).await;
        assert_eq!(status, 204, "{body}");
        let is_mounted = || {
            host.lock().unwrap().last().replicas.iter().any(|it| volume_of(it) == Some(first.id.to_string()))
        };
        until("the switch", is_mounted).await;
        assert_eq!(host.lock().unwrap().last().volume(&first.id), Some(&first));
    })
    .await;
}

#[tokio::test]
async fn an_empty_volume_stops_no_migration_and_the_plan_names_the_stop() {
    let keys = "backup: {mode: stop}, jobs: {migrate: {command: migrate, pre_deploy: true}}";
    let file = |image| project(1, &database("other", image, "/uploads", keys));
    with_project(&file("app:1"), async |api, _| {
        let plan = plan(api, &file("app:2")).await;
        assert!(
            plan["warnings"].to_string().contains("other is stopped while `other` is backed up"),
            "{plan}"
        );
        deploy_ok(api, &file("app:2")).await;
    })
    .await;
}

#[tokio::test]
async fn only_an_empty_volume_waives_a_required_backup() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let truth = Arc::<Mutex<Truth>>::default();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    join(&server, &api, "h1", &truth).await;
    let keys = "backup: {mode: stop}, jobs: {migrate: {command: migrate, pre_deploy: true}}";
    let file = |image| project(1, &database("other", image, "/uploads", keys));
    deploy_ok(&api, &file("app:1")).await;

    let lookalike = Outcome::failed("cannot archive the volume: queue.db: it is empty");
    truth.lock().unwrap().archive_outcome = Some(lookalike);
    truth.lock().unwrap().tasks.clear();
    assert_ends(&api, api.deploy(&file("app:2")).await, "rolled back", "must be backed up first").await;
    assert!(truth.lock().unwrap().tasks.is_empty(), "the migration ran without a backup");

    truth.lock().unwrap().archive_outcome = Some(Outcome::empty_volume());
    deploy_ok(&api, &file("app:3")).await;
    assert_eq!(truth.lock().unwrap().tasks, ["job"]);
}

#[tokio::test]
async fn another_engine_or_postgresql_version_on_the_same_files_is_named() {
    let file =
        |db, app| project(1, &(database("db", db, "/var/lib/mysql", "") + &database("other", app, DATA, "")));
    with_project(&file("mysql:8.4", "app:1-pg16"), async |api, _| {
        let lines = plan(api, &file("mariadb:11", "app:1-pg17")).await["destructive"].to_string();
        assert!(lines.contains("MySQL to MariaDB") && lines.contains("PostgreSQL 16 to 17"), "{lines}");
        assert_eq!(plan(api, &file("mysql:8.4.3", "app:2-pg16")).await["destructive"], json!([]));
    })
    .await;
}

#[tokio::test]
async fn the_files_beside_an_apps_own_database_are_backed_up_without_a_stop() {
    let app = format!(
        "  app: {{image: app, volumes: ['db:{DATA}', 'other:/uploads'], x-muster: {{backup: daily}}}}"
    );
    with_project(&project(1, &app), async |api, _| {
        let (_, volumes) = api.call("GET", "/volumes?project=shop", None).await;
        let mode =
            |it: &Value| format!("{} {}", it["name"], it["schedule"]["options"]["mode"]).replace('"', "");
        let modes: BTreeSet<_> = volumes["items"].as_array().unwrap().iter().map(mode).collect();
        assert_eq!(Vec::from_iter(modes), ["db dump", "other live"]);
    })
    .await;
}

#[tokio::test]
async fn a_rollback_after_a_pre_deploy_job_is_one_deployment_that_keeps_the_data() {
    let file = |web, image| project(web, &database("db", image, DATA, ""));
    with_project(&file(1, "postgres:17.1"), async |api, _| {
        deploy_ok(api, &file(2, "postgres:17.2")).await;
        let (_, plan) = api.call("POST", "/projects/shop/rollback/plan", Some(json!({}))).await;
        assert!(plan["warnings"].to_string().contains("deployment 2 may have migrated the data"), "{plan}");
        let started = api.call("POST", "/projects/shop/rollback", Some(json!({}))).await;
        assert_eq!(assert_ends(api, started, "done", "").await["id"], "3");
        assert_eq!(
            [api.service("db").await.image, api.service("web").await.image],
            ["postgres:17.1", "web:1"]
        );
        assert_eq!(api.call("GET", "/trash", None).await.1["items"], json!([]));
        let (_, plan) = api.call("POST", "/projects/shop/rollback/plan", Some(json!({ "data": true }))).await;
        assert_eq!(json!([plan["undoes"], plan["risks"][0]["kind"]]), json!(["2", "earlier_data"]), "{plan}");
    })
    .await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn only_the_last_five_successful_deployments_keep_their_backups() {
        simulate();
        let (dir, truth) = (tempfile::tempdir().unwrap(), Arc::<Mutex<Truth>>::default());
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        join(&server, &api, "h1", &truth).await;
        for web in 1..=8 {
            truth.lock().unwrap().failing = (web == 2).then_some("job");
            let started = api.deploy(&project(web, &database("db", "postgres:17", DATA, ""))).await;
            assert_ends(&api, started, if web == 2 { "rolled back" } else { "done" }, "").await;
        }
        let kept = poll_until_some(async || {
            // Simulated time is free, but each request costs CPU time.
            tokio::time::sleep(Duration::from_secs(30)).await;
            let (_, backups) = api.call("GET", "/backups", None).await;
            let items = backups["items"].as_array().unwrap().iter().filter(|it| it["restorable"] == true);
            Some(items.map(|it| it["deployment"].clone()).collect::<Vec<_>>()).filter(|it| it.len() < 7)
        });
        assert_eq!(within(Duration::from_mins(12), "the expiry", kept).await, ["8", "7", "6", "5", "4", "2"]);
        let (_, refused) = api.call("POST", "/deployments/3/undo", None).await;
        assert!(refused.to_string().contains("has expired"), "{refused}");
    }
}
