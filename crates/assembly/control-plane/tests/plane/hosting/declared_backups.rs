//! `x-muster.backup` and restore tests.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::task::backup::{BACKUPS_PATH, BackupLocation, LAST_HEADER};
use host_proto::task::{EXEC_JOBS, JOBS, JobKind, Outcome, TaskResult};
use host_proto::{Secret, ToAgent, ToServer};
use model::alert::Rule;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine, Operator, SimHost, poll_until_some, until_async, within};

use super::adoption::{plan, request};
use super::guard::write_store;
use super::hosts::{Api, deploy_ok};
use crate::agreement::{views_agree, views_recover};
use crate::fixture::{TestServer, simulate};

/// A zstd frame with the text `rows`.
pub(super) const STREAM: &[u8] = b"\x28\xb5\x2f\xfd\x20\x04\x21\0\0rows";

/// The jobs that the host has received.
pub(super) type Jobs = Arc<Mutex<Vec<JobKind>>>;

/// Joins a host on which every job succeeds, except a check that has the word `broken`.
pub(super) async fn host(server: &TestServer, api: &Api<'_>) -> Jobs {
    connect(server, api, api.join(&Machine::named("h1")).await.host_token).await
}

async fn connect(server: &TestServer, api: &Api<'_>, token: Secret) -> Jobs {
    let (machine, address, jobs) = (Machine::named("h1"), server.console, Jobs::default());
    let features = [JOBS, EXEC_JOBS].map(str::to_owned).into();
    let options = HelloOptions { features, ..HelloOptions::default() };
    let (mut host, seen) = (SimHost::connect(address, token.expose(), &machine, options).await, jobs.clone());
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            let ToAgent::Job(job) = &frame.body else {
                host.handle(frame).await;
                continue;
            };
            seen.lock().unwrap().push(job.work.clone());
            let outcome = match &job.work {
                JobKind::Backup(backup) => {
                    let line = format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id);
                    let bearer = format!("Bearer {}", token.expose());
                    Connection::to(address)
                        .await
                        .request(&line, &[("authorization", &bearer), (LAST_HEADER, "true")], STREAM)
                        .await;
                    let digest = Some(format!("sha256:{}", hex::encode(Sha256::digest(STREAM))));
                    Outcome { digest, ..Outcome::default() }
                }
                JobKind::Exec { command, .. } if command.expose().contains("broken") => {
                    Outcome::failed("no table")
                }
                JobKind::Exec { command, .. } if command.expose().contains("restart-agent") => {
                    Outcome::new(host_proto::task::Status::Lost, "the host agent restarted")
                }
                _ => Outcome::default(),
            };
            host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
        }
    });
    until_async("the host", async || api.host("h1").await.in_sync).await;
    jobs
}

pub(super) async fn operator(server: &TestServer) -> Operator {
    Operator::log_in(server.console, "admin", server.first_start.admin_password.as_ref().unwrap()).await
}

pub(super) fn stack(service: &str, volume: &str, backup: &str) -> String {
    format!(
        "{{services: {{{service}: {{image: 'postgres:17', volumes: ['{volume}:/var/lib/postgresql/data'], \
         x-muster: {{backup: {backup}}}}}}}, volumes: {{{volume}: {{}}}}}}"
    )
}

pub(super) async fn volume(operator: &Operator, name: &str) -> Value {
    let list = operator.call_ok("GET", "/volumes", Value::Null).await;
    list["items"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap().clone()
}

/// Polls the volume `data` for longer than one step usually may take.
pub(super) async fn until_volume(operator: &Operator, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let probe = async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Some(volume(operator, "data").await).filter(&holds)
    };
    within(Duration::from_mins(3), what, poll_until_some(probe)).await
}

async fn until_notices(operator: &Operator, expected: &[&str]) -> Value {
    let reasons = |status: &Value| -> Vec<Value> {
        status["notices"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|it| it["condition"]["reason"].clone())
            .collect()
    };
    operator.poll_until("the notices", "/status", |status| reasons(status) == expected).await
}

#[tokio::test]
async fn a_declaration_follows_renames_yields_to_a_command_and_is_not_removed_silently() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    host(&server, &api).await;
    deploy_ok(&api, &stack("db", "data", "null")).await;
    assert_eq!(volume(&operator, "data").await["schedule"]["by_default"], true);
    deploy_ok(&api, &stack("db", "data", "false")).await;
    assert_eq!(volume(&operator, "data").await["schedule"], Value::Null);

    let replica = api.service("db").await.replicas.remove(0).id;
    deploy_ok(&api, &stack("db", "data", "daily")).await;
    assert_eq!(
        api.service("db").await.replicas.remove(0).id,
        replica,
        "adding the line restarted the service"
    );
    let schedule = volume(&operator, "data").await["schedule"].clone();
    assert_eq!(
        [&schedule["cron"], &schedule["options"]["mode"], &schedule["declared_by"]],
        ["0 3 * * *", "dump", "db"]
    );
    for (file, list, expected) in [
        (stack("db", "data", "false"), "destructive", "`data` ends with its x-muster.backup"),
        (stack("db", "data", "{exclude: [typo]}"), "warnings", "no writable mount"),
        (stack("db", "data", "{retention: 1}"), "destructive", "keeps fewer backups"),
        (stack("db", "data", "{target: offsite}"), "refusals", "target offsite not found"),
        (
            stack("db", "data", "daily").replace("postgres:17", "influxdb:2").replace("/postgresql", ""),
            "warnings",
            "stops",
        ),
    ] {
        let planned = plan(&api, request(&file)).await;
        assert!(planned[list].to_string().contains(expected), "{file}: {planned}");
    }
    for backup in ["hourly", "null"] {
        assert_eq!(plan(&api, request(&stack("db", "data", backup))).await["destructive"], json!([]));
    }

    let unschedule = "/backup-schedules?project=shop&volume=data";
    assert_eq!(operator.call("DELETE", unschedule, Value::Null).await.0, 409);
    let set =
        json!({ "project": "shop", "volume": "data", "cron": "monthly", "options": { "mode": "dump" } });
    let warnings = operator.call_ok("PUT", "/backup-schedules", set).await["warnings"].to_string();
    assert!(warnings.contains("changes to x-muster.backup of db have no effect"), "{warnings}");
    deploy_ok(&api, &stack("store", "data", "hourly")).await;
    assert_eq!(volume(&operator, "data").await["schedule"]["cron"], "0 3 1 * *");
    operator.call_ok("DELETE", unschedule, Value::Null).await;
    assert_eq!(volume(&operator, "data").await["schedule"]["declared_by"], "store");

    let renamed = stack("store", "pgdata", "hourly");
    let planned = plan(&api, request(&renamed)).await;
    assert!(!planned["destructive"].to_string().contains("backup"), "{planned}");
    deploy_ok(&api, &renamed).await;
    assert_eq!(volume(&operator, "pgdata").await["schedule"]["cron"], "0 * * * *");
    assert_eq!(volume(&operator, "data").await["schedule"], Value::Null);
    server.stop().await;
}

#[tokio::test]
async fn one_line_dumps_a_database_and_tests_the_dump_and_a_failed_test_alerts() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let jobs = host(&server, &api).await;
    deploy_ok(&api, &stack("db", "data", "daily")).await;
    let has_ended = |it: &Value| it["last_restore_test"]["finished_at"].is_string();
    let tested = until_volume(&operator, "the first restore test", has_ended).await;
    assert_eq!(
        [&tested["last_backup"]["database"], &tested["last_restore_test"]["state"]],
        ["PostgreSQL", "passed"],
        "{tested}"
    );
    assert_eq!(tested["last_restored_at"], tested["last_restore_test"]["finished_at"]);
    let action = |job: &JobKind| {
        let location = match job {
            JobKind::Backup(backup) => &backup.source,
            JobKind::Restore { items } => items[0].into.as_ref()?,
            JobKind::Exec { command, .. } => {
                return command.expose().contains("await 300; check").then_some("check");
            }
            _ => return None,
        };
        let BackupLocation::Command { command, .. } = location else { return Some("files") };
        ["dump", "load"].into_iter().find(|it| command.expose().contains(&format!("0; {it}")))
    };
    assert_eq!(jobs.lock().unwrap().iter().filter_map(action).collect::<Vec<_>>(), ["dump", "load", "check"]);

    until_notices(&operator, &["no_alert_channel", "no_bucket", "recovery_file_not_saved"]).await;
    assert_eq!(operator.call_ok("GET", "/volumes", Value::Null).await["key_needs_export"], true);
    operator.call_ok("POST", "/backup-key/export", Value::Null).await;
    until_notices(&operator, &["no_alert_channel", "no_bucket"]).await;

    let test = async |check: &str| {
        let request = json!({ "project": "shop", "volume": "data", "check": check });
        operator.call_ok("POST", "/restore-tests", request).await;
        until_volume(&operator, "the test's result", has_ended).await
    };
    let interrupted = test("restart-agent").await;
    assert_eq!(interrupted["last_restore_test"]["state"], "cancelled", "{interrupted}");
    assert!(!interrupted.to_string().contains("The last restore test"), "{interrupted}");
    let failed = test("broken").await;
    assert!(failed["last_restore_test"]["error"].to_string().contains("no table"), "{failed}");
    assert_eq!(failed["last_restored_at"], tested["last_restored_at"]);
    assert_eq!(failed["last_restore_was_test"], true);
    views_agree(&server, &operator, Rule::RestoreTestFailed, "shop/data", &["/volumes"]).await;
    let status = operator.call_ok("GET", "/status", Value::Null).await.to_string();
    assert_eq!(status.matches("The last restore test").count(), 1, "{status}");
    test("true").await;
    views_recover(&server, &operator, Rule::RestoreTestFailed, "shop/data", &["/volumes"]).await;
    server.stop().await;
}

#[tokio::test]
async fn a_continuous_schedule_can_be_set_by_request_where_it_could_be_declared() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    host(&server, &api).await;
    let file = "{services: {db: {image: 'postgres:17', volumes: ['data:/var/lib/postgresql/data']}, \
                cms: {image: 'mariadb:11', volumes: ['pages:/var/lib/mysql']}}, volumes: {data: {}, pages: {}}}";
    deploy_ok(&api, file).await;
    assert_eq!(volume(&operator, "data").await["supports_continuous"], true);
    assert_eq!(volume(&operator, "pages").await["supports_continuous"], false);
    let set = json!({ "project": "shop", "volume": "data", "cron": "continuous", "base_schedule": "weekly" });
    for (field, value, expected) in [
        ("volume", json!("pages"), "are for PostgreSQL"),
        ("options", json!({ "mode": "live" }), "takes no mode"),
        ("cron", json!("daily"), "only to a continuous backup"),
    ] {
        let mut refused = set.clone();
        refused[field] = value;
        let (status, answer) = operator.call("PUT", "/backup-schedules", refused).await;
        assert!(status >= 400 && answer.to_string().contains(expected), "{field}: {answer}");
    }
    let schedule = operator.call_ok("PUT", "/backup-schedules", set).await;
    assert_eq!(schedule["continuous"], true);
    assert_eq!(schedule["cron"], "0 3 * * 0");
    let is_base = |volume: &Value| volume["last_backup"]["continuous"]["kind"] == "base";
    until_volume(&operator, "the first base", is_base).await;
    server.stop().await;
}

#[tokio::test]
async fn a_continuous_backup_is_refused_or_fails_loudly_where_it_cannot_work() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    host(&server, &api).await;
    let continuous = stack("db", "data", "continuous");
    for (file, expected) in [
        (continuous.replace("postgres:17", "mariadb:11"), "supports hourly, daily"),
        (continuous.replace("postgres:17", "postgres:12"), "13 or newer"),
        (stack("db", "data", "{max_log: 1gb}"), "only to schedule: continuous"),
        (stack("db", "data", "{schedule: continuous, mode: live}"), "does not apply"),
        (stack("db", "data", "{schedule: continuous, max_log: 100}"), "from 32mb"),
    ] {
        let (status, answer) = operator.call("POST", "/projects/shop/deployments", request(&file)).await;
        assert!(status >= 400 && answer.to_string().contains(expected), "{file}: {answer}");
    }
    deploy_ok(&api, &continuous).await;
    let failed = until_volume(&operator, "the first base", |it| it["last_backup"]["state"] == "failed").await;
    assert!(failed["last_backup"]["error"].to_string().contains("where it ends"), "{failed}");
    let restore = json!({ "backups": [failed["last_backup"]["id"]], "at": "2027-01-01T00:00:00Z" });
    assert!(operator.call("POST", "/restores", restore).await.1.to_string().contains("no continuous backup"));
    let ended = plan(&api, request(&stack("db", "data", "daily"))).await;
    assert!(ended["destructive"].to_string().contains("continuous backup of `data` ends"), "{ended}");
    server.stop().await;
}

#[tokio::test]
async fn a_continuous_backup_that_cannot_work_is_named_in_the_plan_and_falls_back_to_dumps() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    // Its bases do not say where they end.
    host(&server, &api).await;
    let continuous =
        stack("db", "data", "{schedule: continuous, base_schedule: '0 3 17 7 *', restore_test: false}");
    for (keys, is_named) in [
        ("command: 'postgres -c wal_level=minimal'", true),
        ("command: [postgres, '--wal-level=MINIMAL']", true),
        (r#"command: [sh, '-c', "exec postgres -c 'max_wal_senders=0'"]"#, true),
        ("environment: {POSTGRESQL_WAL_LEVEL: minimal}", true),
        ("command: 'postgres -c wal_level=minimal -cwal_level=logical -c max_wal_senders=10'", false),
    ] {
        let file = continuous.replace("x-muster", &format!("{keys}, x-muster"));
        let warnings = plan(&api, request(&file)).await["warnings"].to_string();
        assert_eq!(warnings.contains("takes dumps instead"), is_named, "{keys}: {warnings}");
    }

    deploy_ok(&api, &continuous).await;
    let dumped = until_volume(&operator, "a dump", |it| it["last_success_at"].is_string()).await;
    until_volume(&operator, "the next base", |it| it["last_backup"]["state"] == "failed").await;
    let item = views_agree(&server, &operator, Rule::BackupLagging, "shop/data", &["/volumes"]).await;
    assert_eq!([&item["condition"]["type"], &item["condition"]["reason"]], ["BackedUp", "base_failed"]);
    let status = operator.call_ok("GET", "/status", Value::Null).await;
    let items = status["items"].as_array().unwrap();
    assert_eq!(items.iter().filter(|it| it["kind"] == "volume").count(), 1, "{status}");
    assert_eq!(volume(&operator, "data").await["last_success_at"], dumped["last_success_at"]);

    deploy_ok(&api, &stack("db", "data", "daily")).await;
    views_recover(&server, &operator, Rule::BackupLagging, "shop/data", &["/volumes"]).await;
    server.stop().await;
}

/// Lets four more backups be due, and returns the IDs of those that remain, newest first.
async fn rotate(api: &Api<'_>) -> Vec<Value> {
    let next_minute = 60 - server_base::clock::now().0.unsigned_abs() / 1_000 % 60;
    tokio::time::sleep(Duration::from_secs(next_minute + 3 * 60 + 30)).await;
    let list = api.call("GET", "/backups", None).await.1;
    let verified = list["items"].as_array().unwrap().iter().filter(|it| it["state"] == "succeeded");
    verified.map(|it| it["id"].clone()).collect()
}

#[tokio::test]
async fn a_plan_warns_of_exactly_the_backups_that_stop_a_service() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    // Its agent cannot copy files while they change.
    host(&server, &api).await;
    let clickhouse = "image: clickhouse/clickhouse-server, volumes: ['a:/var/lib/clickhouse']";
    let member = "image: mongo, command: --replSet rs0, volumes: ['a:/data/db']";
    let nested = "image: 'postgres:17', volumes: ['a:/var/lib/postgresql', 'b:/var/lib/postgresql/data']";
    for (service, other, expected) in [
        (clickhouse, "image: app", None),
        (clickhouse, "image: zookeeper", Some("cannot dump")),
        (member, "image: mongo", None),
        (member, "image: mongo, command: --replSet rs0", Some("cannot dump")),
        (nested, "image: app", None),
        ("image: prom/prometheus, volumes: ['a:/prometheus']", "image: app", Some("keeps a database")),
        ("image: app, volumes: ['a:/uploads']", "image: app", None),
    ] {
        let file = format!(
            "{{services: {{db: {{{service}, x-muster: {{backup: daily}}}}, other: {{{other}}}}}, volumes: {{a: {{}}, b: {{}}}}}}"
        );
        let planned = plan(&api, request(&file)).await;
        let mut warnings = planned["warnings"].as_array().unwrap().iter().filter_map(Value::as_str);
        let warning = warnings.find(|it| it.starts_with("db:") && it.contains("backup"));
        assert_eq!(warning.is_some(), expected.is_some(), "{file}: {planned}");
        assert!(warning.zip(expected).is_none_or(|(found, part)| found.contains(part)), "{file}: {planned}");
    }
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_restored_schedule_spares_earlier_backups_until_it_changes_whatever_the_clock_showed() {
        simulate();
        if server_base::simulation::Simulation::current().is_none() {
            // It would take 24 real minutes.
            return;
        }
        let keeping = |count| stack("db", "data", &format!("{{schedule: '* * * * *', retention: {count}}}"));
        for clock_error_hours in [-1, 1] {
            let dir = tempfile::tempdir().unwrap();
            let server = TestServer::start(dir.path()).await;
            let api = Api::admin(&server).await;
            let token = api.join(&Machine::named("h1")).await.host_token;
            connect(&server, &api, token.clone()).await;
            deploy_ok(&api, &keeping(2)).await;
            let (earlier, password) = (rotate(&api).await, server.first_start.admin_password.clone());
            assert_eq!(earlier.len(), 2);
            server.stop().await;

            let at = server_base::clock::now().0 + clock_error_hours * 3_600_000;
            let loss = json!({ "at": at, "evidence": "a restore", "is_released": true });
            write_store(
                dir.path(),
                &format!("INSERT INTO setting (name, value) VALUES ('history_loss', '{loss}')"),
            )
            .await;
            let mut server = TestServer::start(dir.path()).await;
            server.first_start.admin_password = password;
            let api = Api::admin(&server).await;
            connect(&server, &api, token).await;
            assert_eq!(rotate(&api).await[2..], earlier, "{clock_error_hours}");
            deploy_ok(&api, &keeping(3)).await;
            assert_eq!(rotate(&api).await.len(), 3, "{clock_error_hours}");
            server.stop().await;
        }
    }
}
