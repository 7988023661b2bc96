//! The conditions of volumes, and backups that are real.

use std::os::unix::fs::symlink;
use std::process::Command;

use host_proto::desired::VolumeOrigin;
use host_proto::inventory::Inventory;
use host_proto::task::backup::{BACKUPS_PATH, BackupLocation, LAST_HEADER};
use host_proto::task::{JOBS, JobKind, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use hosting_model::dump;
use model::alert::Rule;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine, Operator, SimHost, until_async};

use super::adoption::{STACK, adopt, compose_project, deploy, host, plan, request};
use super::hosts::{Api, RunningHost, deploy_ok};
use crate::agreement::{views_agree, views_recover};
use crate::fixture::{TestServer, simulate};

const DATABASE: &str = "{services: {db: {image: 'postgres:17', volumes: ['data:/pg']}}, volumes: {data: {}}}";
const LEAP_DAY: &str = "0 0 29 2 *";

async fn operator(server: &TestServer) -> Operator {
    Operator::log_in(server.console, "admin", server.first_start.admin_password.as_ref().unwrap()).await
}

/// Changes the inventory of the only host, and deploys another project so that the host reports it.
async fn report(api: &Api<'_>, host: &RunningHost, change: impl FnOnce(&mut Inventory)) {
    let version = {
        let mut state = host.observed.lock().unwrap();
        change(&mut state.inventory);
        state.states.len()
    };
    let other = request(&format!("services: {{other: {{image: 'other:{version}'}}}}"));
    api.outcome(&api.call("POST", "/projects/other/deployments", Some(other)).await.1["id"]).await;
}

/// The subject and the reason of each item of /status that is about a volume, apart from the wait for a first default backup.
async fn problems(api: &Api<'_>) -> Vec<String> {
    let status = api.call("GET", "/status", None).await.1;
    let volumes = api.call("GET", "/volumes", None).await.1;
    let awaits_default = |item: &Value| {
        let mut by_default =
            volumes["items"].as_array().unwrap().iter().filter(|it| it["schedule"]["by_default"] == true);
        item["condition"]["reason"] == "awaiting_backup"
            && by_default.any(|it| item["subject"] == format!("shop/{}", it["name"].as_str().unwrap()))
    };
    let items =
        status["items"].as_array().unwrap().iter().filter(|it| it["kind"] == "volume" && !awaits_default(it));
    items
        .map(|it| {
            format!("{} {}", it["subject"].as_str().unwrap(), it["condition"]["reason"].as_str().unwrap())
        })
        .collect()
}

async fn until_problems(api: &Api<'_>, expected: &[&str]) {
    let wait = testkit::poll_until_some(async || (problems(api).await == expected).then_some(()));
    if tokio::time::timeout(testkit::DEADLINE, wait).await.is_err() {
        assert_eq!(problems(api).await, expected);
    }
}

async fn schedule(operator: &Operator, volume: &str, options: Value) -> Value {
    let body = json!({ "project": "shop", "volume": volume, "cron": LEAP_DAY, "options": options });
    operator.call_ok("PUT", "/backup-schedules", body).await
}

#[tokio::test]
async fn compose_up_after_an_adoption_raises_a_critical_alert_for_each_volume_and_directory() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let h2 = host(&server, &api, "h2", compose_project(), true).await;
    assert_eq!(deploy(&api, adopt(STACK)).await.state, "done");
    until_problems(&api, &[]).await;

    report(&api, &h2, |it| it.containers.iter_mut().for_each(|it| it.running = true)).await;
    let pages = ["/volumes", "/services", "/services/shop/db"];
    let item = views_agree(&server, &operator, Rule::VolumeShared, "shop/data", &pages).await;
    let message = item["condition"]["message"].as_str().unwrap();
    assert!(message.ends_with("run `docker stop shop-db-1` on h2."), "{message}");
    let directory = "shop/h2:/srv/shop/files";
    views_agree(&server, &operator, Rule::VolumeShared, directory, &["/services/shop/app"]).await;
    let all = ["shop/data", "shop/db-1:/logs", directory].map(|it| format!("{it} second_writer"));
    assert_eq!(problems(&api).await, all);

    report(&api, &h2, |it| it.containers.iter_mut().for_each(|it| it.running = false)).await;
    views_recover(&server, &operator, Rule::VolumeShared, "shop/data", &pages).await;
    server.stop().await;
}

#[tokio::test]
async fn readers_and_declared_sharing_are_no_second_writer_but_a_second_database_is() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let h1 = host(&server, &api, "h1", json!({"volumes": ["outside"]}), false).await;
    let stack = "{services: {db: {image: 'postgres:17', volumes: ['own:/own', 'outside:/pg']}, \
        app: {image: 'app:1', volumes: ['shared:/s'], x-muster: {share_volumes: true}}}, \
        volumes: {own: {name: own}, shared: {name: shared}, outside: {external: true}}}";
    deploy_ok(&api, stack).await;
    for (volume, image, read_only, is_fault) in [
        ("own", "busybox", false, true),
        ("own", "postgres:17", true, false),
        ("outside", "postgis/postgis:17", false, true),
        ("outside", "busybox", false, false),
        ("shared", "app:1", false, false),
    ] {
        let mounts = json!([{"storage": {"volume": volume}, "target": "/data", "read_only": read_only}]);
        let container =
            json!({"id": "1", "name": "other", "image": image, "running": true, "mounts": mounts});
        report(&api, &h1, |it| it.containers = vec![serde_json::from_value(container).unwrap()]).await;
        let problem = format!("shop/{volume} second_writer");
        until_problems(&api, Vec::from_iter(is_fault.then_some(problem.as_str())).as_slice()).await;
    }
    server.stop().await;
}

#[tokio::test]
async fn the_pruned_volume_of_a_stopped_service_is_missing_and_not_created_again() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let h1 = host(&server, &api, "h1", json!({}), false).await;
    deploy_ok(&api, DATABASE).await;
    deploy_ok(&api, &DATABASE.replace("image:", "scale: 0, image:")).await;
    until_problems(&api, &[]).await;
    report(&api, &h1, |it| it.volumes.clear()).await;
    views_agree(&server, &operator, Rule::VolumeMissing, "shop/data", &["/volumes"]).await;
    assert_eq!(h1.observed.lock().unwrap().last().volumes[0].origin, Some(VolumeOrigin::External));
    deploy_ok(&api, DATABASE).await;
    views_recover(&server, &operator, Rule::VolumeMissing, "shop/data", &["/volumes"]).await;
    assert_eq!(h1.observed.lock().unwrap().last().volumes[0].origin, None);
    server.stop().await;
}

#[tokio::test]
async fn a_schedule_that_a_rename_leaves_behind_is_in_the_plan_and_raises_an_alert() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    let _h1 = host(&server, &api, "h1", json!({}), false).await;
    let stack = |db: &str, app: &str| {
        format!(
            "{{services: {{db: {{image: 'db:1', volumes: [{db}]}}, app: {{image: 'app:1', volumes: [{app}]}}}}, \
             volumes: {{data: {{}}, pgdata: {{}}}}}}"
        )
    };
    deploy_ok(&api, &stack("'data:/pg'", "'./a:/a'")).await;
    for volume in ["data", "project.data"] {
        schedule(&operator, volume, json!({})).await;
    }
    for (db, app, expected) in [
        ("'data:/pg'", "'./renamed:/a'", ""),
        ("'data:/elsewhere'", "'./a:/a'", ""),
        ("'pgdata:/pg'", "'./a:/a'", "`data` does not cover `pgdata`, which db mounts at /pg instead"),
        ("'pgdata:/pg'", "'./a:/a', 'data:/old:ro'", "`data` does not cover `pgdata`"),
        ("'pgdata:/elsewhere'", "'./a:/a'", "`data` backs up a volume that no service uses"),
        ("'data:/pg'", "'pgdata:/a'", "`project.data` does not cover `pgdata`"),
    ] {
        let planned = plan(&api, request(&stack(db, app))).await;
        let mut lines = planned["text"].as_array().unwrap().iter().filter_map(Value::as_str);
        let line = lines.find_map(|it| it.strip_prefix("! the backup schedule of ")).unwrap_or_default();
        assert!(
            line.starts_with(expected) && line.is_empty() == expected.is_empty(),
            "{db} {app}: {planned}"
        );
    }

    let renamed = stack("'pgdata:/pg'", "'./a:/a'");
    deploy_ok(&api, &renamed).await;
    let item = views_agree(&server, &operator, Rule::BackupOverdue, "shop/data", &["/volumes"]).await;
    assert_eq!(item["condition"]["next_step"], format!("muster backups schedule shop/pgdata '{LEAP_DAY}'"));
    assert_eq!(plan(&api, request(&renamed.replace("db:1", "db:2"))).await["destructive"], json!([]));
    schedule(&operator, "pgdata", json!({})).await;
    until_problems(
        &api,
        &["shop/data volume_unused", "shop/pgdata awaiting_backup", "shop/project.data awaiting_backup"],
    )
    .await;
    operator.call_ok("DELETE", "/backup-schedules?project=shop&volume=data", Value::Null).await;
    views_recover(&server, &operator, Rule::BackupOverdue, "shop/data", &["/volumes"]).await;
    server.stop().await;
}

fn shell(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]);
    command
}

/// Joins a host that runs dump commands on this machine, and like a released agent checks only their exit code.
async fn dumping_host(server: &TestServer, api: &Api<'_>) {
    let (machine, address) = (Machine::named("h1"), server.console);
    let token = api.join(&machine).await.host_token;
    let options = HelloOptions { features: vec![JOBS.to_owned()], ..HelloOptions::default() };
    let mut host = SimHost::connect(address, token.expose(), &machine, options).await;
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            let ToAgent::Job(job) = &frame.body else {
                host.handle(frame).await;
                continue;
            };
            let JobKind::Backup(backup) = &job.work else { continue };
            let output = match &backup.source {
                BackupLocation::Command { command, .. } => shell(command.expose()).output().unwrap(),
                _ => shell("echo files").output().unwrap(),
            };
            // A zstd frame with one raw block.
            let size = u8::try_from(output.stdout.len()).unwrap();
            let block = (u32::from(size) << 3 | 1).to_le_bytes();
            let stream = [&[0x28, 0xb5, 0x2f, 0xfd, 0x20, size], &block[..3], &output.stdout].concat();
            let (line, bearer) =
                (format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id), format!("Bearer {}", token.expose()));
            Connection::to(address)
                .await
                .request(&line, &[("authorization", &bearer), (LAST_HEADER, "true")], &stream)
                .await;
            let digest = Some(format!("sha256:{}", hex::encode(Sha256::digest(&stream))));
            let outcome = match output.status.code() {
                Some(0) => Outcome { digest, ..Outcome::default() },
                code => Outcome::failed(format!("exited with {code:?}")),
            };
            host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
        }
    });
    until_async("the host", async || api.host("h1").await.in_sync).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_pipeline_and_an_empty_dump_fail_and_a_live_copy_of_a_database_warns() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    dumping_host(&server, &api).await;
    deploy_ok(&api, DATABASE).await;
    let back_up = async |options: Value| {
        let request = json!({ "project": "shop", "volume": "data", "options": options });
        let path = format!(
            "/backups/{}",
            operator.call_ok("POST", "/backups", request).await["id"].as_str().unwrap()
        );
        operator.poll_until("the end of the backup", &path, |it| it["finished_at"].is_string()).await
    };
    let dump = |command: &str| json!({ "dump_command": command, "restore_command": "cat" });
    assert_eq!(schedule(&operator, "data", dump("echo rows")).await["warnings"], json!([]));
    for (command, cause) in
        [("(echo half; exit 3) | gzip", "exited with Some(3)"), ("gzip </dev/null", "the dump is empty")]
    {
        let backup = back_up(dump(command)).await;
        assert!(backup["state"] == "failed" && backup["error"].to_string().contains(cause), "{backup}");
    }
    until_problems(&api, &["shop/data backup_failed"]).await;
    assert_eq!(back_up(dump("echo rows | gzip")).await["state"], "succeeded");
    until_problems(&api, &[]).await;

    let live = json!({ "mode": "live" });
    for answer in [back_up(live.clone()).await, schedule(&operator, "data", live).await] {
        assert!(answer["warnings"].to_string().contains("db is a database"), "{answer}");
    }
    until_problems(&api, &["shop/data live_database"]).await;
    server.stop().await;
}

#[test]
fn a_failed_stage_fails_its_command_with_and_without_bash() {
    let (tools, input) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    symlink("/bin/cat", tools.path().join("cat")).unwrap();
    std::fs::write(&input, "input\n").unwrap();
    for path in [std::env::var_os("PATH").unwrap(), tools.path().into()] {
        let run = |command: &str| {
            let mut shell = shell(&dump::with_pipefail(command));
            let output = shell.env("PATH", &path).stdin(input.reopen().unwrap()).output().unwrap();
            (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
        };
        for (command, code, output) in [
            ("cat | cat", 0, "input\n"),
            ("echo 'a|b' \"it's $(echo \"c|\")\" \\| 2>&1 |\n cat;", 0, "a|b it's c| |\n"),
            ("A=1; cd / && echo $A $# | cat\necho é", 0, "1 0\né\n"),
            ("false || echo a", 0, "a\n"),
            ("false | cat || echo handled", 0, "handled\n"),
            ("exit 3 | cat", 3, ""),
            ("cd / && echo a | (cat; exit 4) | cat && echo b", 4, "a\n"),
            ("no-such-program | cat", 127, ""),
        ] {
            assert_eq!(run(command), (code, output.to_owned()), "{command} with {path:?}");
        }
        for compound in ["if true; then false | cat; fi", "(false | cat)", "a=`false | cat`"] {
            assert_ne!(run(compound).0, 0, "{compound} with {path:?}");
        }
    }
}

#[test]
fn nothing_is_an_empty_dump_in_any_compression() {
    // Each tool's output for no input, and for the input `a`.
    for (empty, filled) in [
        ("1f8b080000000000000303000000000000000000", "1f8b08000000000000034b040043beb7e801000000"),
        ("28b52ffd240001000099e9d851", "28b52ffd0458090000615b6e8ca9"),
        (
            "425a683917724538509000000000",
            "425a683931415926535919939b6b00000001002000200021184682ee48a70a120332736d60",
        ),
        (
            "fd377a585a000004e6d6b446000000001cdf44211fb6f37d010000000004595a",
            "fd377a585a000004e6d6b4460200210116000000742fe5a30100006100000000\
             052b652e7784023300011901a52c81cc1fb6f37d010000000004595a",
        ),
        ("04224d186440a700000000055dcc02", "04224d186440a701000080610000000056740d55"),
    ] {
        assert!(dump::is_empty(&hex::decode(empty).unwrap()), "{empty}");
        assert!(!dump::is_empty(&hex::decode(filled).unwrap()), "{filled}");
    }
    assert!(dump::is_empty(b"\n") && dump::is_empty(&[0; 10240]) && !dump::is_empty(b"a"));
}
