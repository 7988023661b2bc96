//! The commands that get data in and out, with a simulated host that sends tar archives, as earlier releases do.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;

use host_proto::task::backup::{BACKUPS_PATH, BackupLocation, LAST_HEADER, LOADERS};
use host_proto::task::{JOBS, JobKind, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use opamp_proto::hash::sha256;
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine, SimHost};
use tokio::runtime::Runtime;

use crate::configs::{json, run, run_err, run_ok, write};
use crate::hosting::logged_in_server;
use crate::process::{Sandbox, Server, text};

const SHOP: &str = "
name: shop
services:
  db:
    image: 'postgres:17'
    environment: {POSTGRES_DB: shop}
    volumes: ['data:/var/lib/postgresql/data']
    x-muster: {backup: false}
  web: {image: 'web:1', volumes: ['uploads:/uploads'], x-muster: {backup: false}}
volumes: {data: {}, uploads: {}}
";
const DUMP: &str =
    "-- PostgreSQL database dump\nCREATE TABLE orders ();\n-- PostgreSQL database dump complete\n";

fn archive() -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (path, content) in
        [(".", None), ("2027", None), ("2027/a b.txt", Some("text")), ("logo", Some("png"))]
    {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(if content.is_some() {
            tar::EntryType::Regular
        } else {
            tar::EntryType::Directory
        });
        let content = content.unwrap_or_default();
        header.set_size(content.len() as u64);
        header.set_mode(0o640);
        header.set_uid(33);
        header.set_gid(33);
        header.set_mtime(1_700_000_000);
        builder.append_data(&mut header, path, content.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap()
}

async fn serve(mut host: SimHost, server: SocketAddr, bearer: String) {
    while let Ok(frame) = host.next().await {
        let ToAgent::Job(job) = &frame.body else {
            host.handle(frame).await;
            continue;
        };
        let mut outcome = Outcome::default();
        if let JobKind::Backup(backup) = &job.work {
            let content =
                if matches!(backup.source, BackupLocation::Volume(_)) { archive() } else { DUMP.into() };
            let stream = zstd::encode_all(&content[..], 1).unwrap();
            let line = format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id);
            let headers = [("authorization", bearer.as_str()), (LAST_HEADER, "true")];
            Connection::to(server).await.request(&line, &headers, &stream).await;
            outcome.digest = Some(format!("sha256:{}", hex::encode(sha256(&stream))));
        }
        host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
    }
}

fn deploy_shop(sandbox: &Sandbox) -> (Server, Runtime) {
    let server = logged_in_server(sandbox, &[]);
    let added = json(sandbox, &["hosts", "add", "--name", "h1"]);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let address = server.console();
    runtime.block_on(async {
        let machine = Machine::named("h1");
        let joined = machine.join(address, added["token"].as_str().unwrap()).await;
        let token = joined.unwrap_or_else(|response| panic!("{}", response.text())).host_token;
        let options =
            HelloOptions { features: [JOBS, LOADERS].map(str::to_owned).into(), ..HelloOptions::default() };
        let host = SimHost::connect(address, token.expose(), &machine, options).await;
        tokio::spawn(serve(host, address, format!("Bearer {}", token.expose())));
    });
    let is_ready = || (json(sandbox, &["hosts", "list"])["items"][0]["in_sync"] == true).then_some(());
    crate::process::wait_until_some(|| server.log(), is_ready);
    write(sandbox, "compose.yaml", SHOP);
    run_ok(sandbox, &["deploy", "--yes"]);
    (server, runtime)
}

#[test]
fn a_tar_backup_lists_and_gives_out_its_files() {
    let sandbox = &Sandbox::new();
    let (server, _runtime) = deploy_shop(sandbox);
    run_ok(sandbox, &["backups", "create", "shop/uploads"]);
    let all = run_ok(sandbox, &["backups", "files", "shop/web", "--recursive", "-o", "name"]);
    assert_eq!(all, "2027\n2027/a b.txt\nlogo\n");
    let table = run_ok(sandbox, &["backups", "files", "shop/uploads", "2027"]);
    assert!(table.contains("0640") && table.contains("33:33") && !table.contains("logo"), "{table}");

    let download = ["backups", "download", "shop/uploads", "2027/a b.txt"];
    run_ok(sandbox, &download);
    let saved = sandbox.path("a b.txt");
    assert_eq!(fs::read_to_string(&saved).unwrap(), "text");
    assert_eq!(saved.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(run_err(sandbox, &download, 1).contains("--force"));
    assert_eq!(run_ok(sandbox, &["backups", "download", "shop/uploads", "logo", "--to", "-"]), "png");
    run_ok(sandbox, &["backups", "download", "shop/uploads", "--to", "all.tar"]);
    assert_eq!(fs::read(sandbox.path("all.tar")).unwrap(), archive());
    run_err(sandbox, &["backups", "download", "shop/uploads", "missing"], 3);
    assert!(!sandbox.path("missing").exists());
    assert!(
        run_err(sandbox, &["backups", "restore-file", "shop/uploads", "logo", "--yes"], 1)
            .contains("too old")
    );

    run_ok(sandbox, &["backups", "create", "shop/data", "--mode", "stop"]);
    let refusal = run_err(sandbox, &["backups", "restore-file", "shop/data", "logo", "--yes"], 1);
    assert!(refusal.contains("holds the database of db"), "{refusal}");
    server.stop();
}

#[test]
fn a_dump_goes_out_and_comes_in_from_a_file_or_a_pipe() {
    let sandbox = &Sandbox::new();
    let (server, _runtime) = deploy_shop(sandbox);
    run_ok(sandbox, &["backups", "create", "shop/db", "--mode", "dump"]);
    assert!(run_err(sandbox, &["backups", "files", "shop/db"], 1).contains("is a dump"));
    run_ok(sandbox, &["backups", "download", "shop/db", "--to", "shop.sql"]);
    assert_eq!(fs::read_to_string(sandbox.path("shop.sql")).unwrap(), DUMP);

    assert!(run_err(sandbox, &["backups", "import", "shop", "shop.sql"], 2).contains("--yes"));
    write(sandbox, "half.sql", &DUMP[..60]);
    let refusal = run_err(sandbox, &["backups", "import", "shop", "half.sql", "--yes"], 1);
    assert!(refusal.contains("half.sql: the dump is cut off"), "{refusal}");
    let (code, plan, _) = run(sandbox, &["backups", "import", "shop", "shop.sql", "--dry-run"]);
    assert!(code == 0 && plan.contains("the dump is loaded as shop"), "{plan}");
    assert!(!run_ok(sandbox, &["volumes", "list"]).contains("replaced"));

    fs::write(sandbox.path("shop.sql.zst"), zstd::encode_all(DUMP.as_bytes(), 1).unwrap()).unwrap();
    let pipe = fs::File::open(sandbox.path("shop.sql.zst")).unwrap();
    let loaded = sandbox.command(&["backups", "import", "shop/db", "--yes"]).stdin(pipe).output().unwrap();
    assert!(loaded.status.success() && text(&loaded.stderr).contains("muster backups undo"), "{loaded:?}");
    assert!(run_ok(sandbox, &["volumes", "list"]).contains("replaced"));
    server.stop();
}

#[test]
fn a_project_is_tested_volume_by_volume() {
    let sandbox = &Sandbox::new();
    let (server, _runtime) = deploy_shop(sandbox);
    assert!(run_err(sandbox, &["backups", "test", "shop"], 3).contains("no backup to test"));
    assert!(run_err(sandbox, &["backups", "test", "shop", "--check", "true"], 2).contains("shop/VOLUME"));
    run_ok(sandbox, &["backups", "create", "shop"]);
    let tests = json(sandbox, &["backups", "test", "shop", "--no-wait"]);
    let volumes: Vec<_> = tests["items"].as_array().unwrap().iter().map(|test| &test["volume"]).collect();
    assert_eq!(volumes, ["uploads", "data"]);
    server.stop();
}
