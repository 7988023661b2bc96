//! When time goes backwards: restores, clock jumps and lost database files. The failover of PostgreSQL is tested with
//! the binary, which rejoins its cluster.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use control_plane::config::Storage;
use control_plane::{App, RawConfig, archive};
use serde_json::{Value, json};
use server_base::clock;
use server_base::simulation::Simulation;
use testkit::{Operator, until_async};
use tokio::time::{advance, sleep};

use crate::fixture::{TestServer, settings, simulate, validated_config};
use crate::fleet::first_admin;
use crate::hosting::hosts::{Api, deploy_ok};

pub(crate) const RELEASE: &str = "/holds/history:server/release";
const HOUR: Duration = Duration::from_hours(1);
const SHOP: &str = "services: {db: {image: db, volumes: ['data:/data'], \
    x-muster: {jobs: {report: {command: [a], schedule: '*/10 * * * * *'}}}}}\nvolumes: {data: {}}";

pub(crate) async fn holds(operator: &Operator) -> Vec<Value> {
    items(operator, "/holds").await
}

async fn items(operator: &Operator, path: &str) -> Vec<Value> {
    operator.call_ok("GET", path, Value::Null).await["items"].as_array().unwrap().clone()
}

async fn release(admin: &Operator) {
    admin.call_ok("POST", RELEASE, json!({ "effects": holds(admin).await[0]["effects"] })).await;
}

/// Stops the server in `dir/data`, and starts one on its backup in `dir/new`.
pub(crate) async fn restore(
    server: TestServer,
    dir: &Path,
    configure: impl Fn(RawConfig) -> RawConfig,
) -> (TestServer, Operator) {
    let first_start = server.first_start.clone();
    server.stop().await;
    let [data, file, new] = ["data", "backup", "new"].map(|name| dir.join(name));
    let copy = move || {
        archive::backup(&Storage::local(&data), &file, None, "1").unwrap();
        archive::restore(&file, &Storage::local(&new), Some(&data.join("master.key"))).unwrap();
        fs::copy(data.join("master.key"), new.join("master.key")).unwrap();
    };
    tokio::task::spawn_blocking(copy).await.unwrap();
    let mut server = TestServer::start_with(configure(settings(&dir.join("new")))).await;
    server.first_start = first_start;
    let admin = first_admin(&server).await;
    (server, admin)
}

/// Steps the wall clock, but not the monotonic one.
fn jump(days: i64) {
    let now = clock::now_utc() + time::Duration::days(days);
    Simulation::install(now, now.unix_timestamp().unsigned_abs());
}

fn with_retention(raw: RawConfig) -> RawConfig {
    RawConfig { audit_retention: "30d".to_owned(), ..raw }
}

/// Starts a server that has an audit entry to expire.
async fn start_with_entry(dir: &Path) -> TestServer {
    let server = TestServer::start_with(with_retention(settings(dir))).await;
    first_admin(&server).await.call_ok("POST", "/views", json!({ "name": "a", "query": {} })).await;
    server
}

/// Lets time pass, including a run of the hourly retention. Returns the number of holds, and whether the entry remains.
async fn after(server: &TestServer, time: Duration) -> (usize, bool) {
    let until = clock::now().after(time);
    advance(time).await;
    clock::catch_up(until);
    sleep(Duration::from_secs(2)).await;
    let admin = first_admin(server).await;
    (holds(&admin).await.len(), !items(&admin, "/audit?action=view.create").await.is_empty())
}

#[tokio::test]
async fn retention_waits_after_a_restore_until_a_person_releases_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, _) =
        restore(start_with_entry(&dir.path().join("data")).await, dir.path(), with_retention).await;
    assert_eq!(after(&server, 40 * 24 * HOUR).await, (1, true));
    release(&first_admin(&server).await).await;
    assert_eq!(after(&server, HOUR).await, (0, false));
    server.stop().await;
}

#[tokio::test]
async fn default_retention_applies_only_to_a_new_installation_also_after_a_restore() {
    simulate();
    for (is_new, flag, kept) in
        [(true, None, 2), (true, Some("0"), 4), (false, None, 4), (false, Some("30d"), 2)]
    {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        if !is_new {
            // An earlier version has started on the database.
            fs::DirBuilder::new().mode(0o700).create(&data).unwrap();
            let options = store::OpenOptions::serve(data.join("muster.db"), "earlier");
            store::Store::open(options, clock::wall()).unwrap().close();
        }
        let server = TestServer::start(&data).await;
        let api = Api::admin(&server).await;
        let (_, _, host) = api.live_host("h1").await;
        for tag in 1..=4 {
            deploy_ok(&api, &format!("services: {{web: {{image: 'web:{tag}'}}}}")).await;
        }
        api.disconnect("h1", host).await;
        let flag = flag.map(str::to_owned);
        let configure =
            |raw| RawConfig { release_retention: flag.clone(), deployment_retention: flag.clone(), ..raw };
        let (server, admin) = restore(server, dir.path(), configure).await;
        release(&admin).await;
        let deployments_after = async |days: u32| {
            after(&server, days * 24 * HOUR).await;
            items(&first_admin(&server).await, "/deployments").await.len()
        };
        assert_eq!(deployments_after(29).await, 4);
        assert_eq!(deployments_after(62).await, kept, "{is_new} {flag:?}");
        server.stop().await;
    }
}

#[tokio::test]
async fn retention_counts_neither_a_clock_step_nor_a_pause_nor_downtime() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_entry(dir.path()).await;
    let date = async |server: &TestServer, action: &str| {
        let entries = items(&first_admin(server).await, &format!("/audit?action={action}")).await;
        clock::parse(entries[0]["at"].as_str().unwrap()).unwrap()
    };
    let created_at = date(&server, "view.create").await;
    for days in [2, 60, -400, 400] {
        jump(days);
        assert_eq!(after(&server, 24 * HOUR).await, (0, true), "{days}");
    }
    advance(60 * 24 * HOUR).await;
    assert_eq!(after(&server, 24 * HOUR).await, (0, true), "a pause");

    let first_start = server.first_start.clone();
    server.stop().await;
    jump(60);
    let mut server = TestServer::start_with(with_retention(settings(dir.path()))).await;
    server.first_start = first_start;
    assert_eq!(after(&server, 24 * 24 * HOUR).await, (0, true), "downtime");
    assert_eq!(date(&server, "view.create").await, created_at);
    first_admin(&server).await.call_ok("POST", "/tokens", json!({ "label": "a" })).await;
    assert!(date(&server, "token.create").await.0.abs_diff(clock::wall().0) < 1000);
    assert_eq!(after(&server, 25 * HOUR).await, (0, false));
    server.stop().await;
}

#[tokio::test]
async fn credentials_expire_by_the_wall_clock() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    admin.call_ok("POST", "/join-tokens", json!({})).await;
    jump(60);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(admin.call("GET", "/session", Value::Null).await.0, 401);
    assert_eq!(items(&first_admin(&server).await, "/join-tokens").await[0]["state"], "expired");
    server.stop().await;
}

#[tokio::test]
async fn cron_jobs_and_failover_wait_after_a_restore() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(&dir.path().join("data")).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    deploy_ok(&api, SHOP).await;
    let timers =
        |raw| RawConfig { host_offline_after: "10s".to_owned(), failover_after: "10s".to_owned(), ..raw };
    let (server, admin) = restore(server, dir.path(), timers).await;
    let is_skipped =
        async || items(&admin, "/jobs").await[0]["last_run"].to_string().contains("see muster approve");
    let has_failed_over = async || !items(&admin, "/audit?action=host.failover").await.is_empty();
    sleep(Duration::from_secs(40)).await;
    assert_eq!((is_skipped().await, has_failed_over().await), (true, false));
    release(&admin).await;
    until_async("a run and the failover", async || !is_skipped().await && has_failed_over().await).await;
    server.stop().await;
}

#[tokio::test]
async fn cron_jobs_and_backups_that_last_ran_a_month_ahead_run_after_the_clock_is_corrected() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    jump(30);
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    deploy_ok(&api, SHOP).await;
    let admin = first_admin(&server).await;
    let schedule = json!({ "project": "shop", "volume": "data", "cron": "*/10 * * * * *" });
    admin.call_ok("PUT", "/backup-schedules", schedule).await;
    for days in [0, -30] {
        jump(days);
        let period = clock::wall()..clock::wall().after(HOUR);
        let is_new = |it: &Value| period.contains(&clock::parse(it["created_at"].as_str().unwrap()).unwrap());
        sleep(Duration::from_secs(20)).await;
        for path in ["/tasks?name=report", "/backups"] {
            admin.poll_until("a run", path, |it| it["items"].as_array().unwrap().iter().any(is_new)).await;
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_fills_a_mount_point_in_place_and_a_failure_leaves_it_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let [data, file, cut, mount] = ["data", "backup", "cut", "mount"].map(|name| dir.path().join(name));
    TestServer::start(&data).await.stop().await;
    crate::archive::backup(&data, &file, "1").unwrap();
    let content = fs::read(&file).unwrap();
    fs::write(&cut, &content[..content.len() / 2]).unwrap();
    fs::create_dir_all(mount.join("lost+found")).unwrap();
    fs::copy(data.join("master.key"), mount.join("master.key")).unwrap();
    let inode = mount.metadata().unwrap().ino();

    crate::archive::restore(&cut, &mount, None).unwrap_err();
    assert_eq!(fs::read_dir(&mount).unwrap().count(), 2);
    crate::archive::restore(&file, &mount, None).unwrap();
    assert!(mount.metadata().unwrap().ino() == inode && mount.join("lost+found").exists());
    let server = TestServer::start(&mount).await;
    assert_eq!(server.first_start.admin_password, None);
    server.stop().await;
}

#[tokio::test]
async fn a_lost_database_file_prevents_a_start_but_an_interrupted_first_start_does_not() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (database, key) = (dir.path().join("muster.db"), dir.path().join("master.key"));
    TestServer::start(dir.path()).await.stop().await;
    assert_eq!(fs::metadata(dir.path().join("muster.db-wal")).map_or(0, |wal| wal.len()), 0, "checkpointed");
    fs::remove_file(&database).unwrap();
    for _ in ["missing", "empty"] {
        let error = App::build(validated_config(settings(dir.path()))).await.unwrap_err().to_string();
        assert!(error.contains("is missing or empty") && error.contains("muster restore"), "{error}");
        fs::write(&database, "").unwrap();
    }
    fs::remove_file(&key).unwrap();
    let server = TestServer::start(dir.path()).await;
    assert!(server.first_start.admin_password.is_some());
    server.stop().await;
}
