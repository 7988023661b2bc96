//! An installation on PostgreSQL as its operator meets it: first start, the key, the blob store, migration, backup,
//! restore and doctor.

use std::process::Output;

use serde_json::Value;
use testkit::raw::Connection;
use testkit::{Operator, Postgres};

use crate::process::{Place, Server, found, text};

const PORTS: [&str; 6] =
    ["--opamp-listen", "127.0.0.1:0", "--listen", "127.0.0.1:0", "--cluster-listen", "127.0.0.1:0"];
/// Tests trust local connections, so it is never checked. It must not appear in any output.
const PASSWORD: &str = "hunter2";
const CONTENT: &[u8] = b"the content of a package";

/// The URL of a new database.
fn database(postgres: &Postgres, name: &str) -> String {
    postgres.psql(&format!("CREATE DATABASE {name}"));
    let url = postgres.url().replace("muster@", &format!("muster:{PASSWORD}@"));
    format!("{}/{name}", url.rsplit_once('/').unwrap().0)
}

fn sql(url: &str, query: &str) -> String {
    testkit::postgres::psql(url, query)
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(place: &Place, line: &str) -> (Output, String) {
    let ports = if line.starts_with("server") { &PORTS[..] } else { &[] };
    let output = place.run(&[&words(line), ports].concat());
    let said = text(&output.stdout) + &text(&output.stderr);
    assert!(!said.contains(PASSWORD), "{said}");
    (output, said)
}

fn succeeds(place: &Place, line: &str) -> String {
    let (output, said) = run(place, line);
    assert!(output.status.success(), "{line}: {said}");
    text(&output.stdout)
}

fn fails(place: &Place, line: &str, reason: &str) {
    let (output, said) = run(place, line);
    assert!(
        matches!(output.status.code(), Some(1..=9)) && said.contains(reason),
        "{line}: {}: {said}",
        output.status
    );
}

fn start(place: &Place, flags: &str) -> Server {
    place.start(place.command(&[&["server", "--drain-timeout", "0"], &PORTS[..], &words(flags)].concat()))
}

fn stop(server: Server) {
    let (log, out) = server.stop();
    assert!(!log.contains(PASSWORD) && !out.contains(PASSWORD), "{log}{out}");
}

/// A stopped SQLite installation in `old` with one package, and its admin password.
fn sqlite_installation(place: &Place) -> String {
    let server = start(place, "--data-dir old --insecure-http");
    let password = server.ready.admin_password.clone().unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let login = serde_json::json!({ "username": "admin", "password": password, "want_token": true });
        let operator = Operator::log_in(server.console(), "admin", &password).await;
        let session = operator.done("POST", "/session", login).await;
        let bearer = format!("Bearer {}", session["token"].as_str().unwrap());
        let mut connection = Connection::to(server.console()).await;
        let response = connection
            .request("PUT /api/v1/packages/tool/versions/1", &[("authorization", &bearer)], CONTENT)
            .await;
        assert!(response.status < 300, "{}", response.text());
    });
    stop(server);
    password
}

/// Starts a server and checks that it is the installation of [`sqlite_installation`].
fn assert_serves(place: &Place, flags: &str, password: &str) {
    let server = start(place, &format!("--insecure-http --key-file old/master.key {flags}"));
    assert_eq!(server.ready.admin_password, None);
    if flags.contains("--database-url") {
        // The ready file precedes the takeover, and a request waits only 5 s for it.
        found(|| server.log(), || server.log().contains("this server is the leader").then_some(()));
    }
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let operator = Operator::log_in(server.console(), "admin", password).await;
        operator.when("the package", "/packages", |page| page.to_string().contains("\"tool\"")).await;
    });
    stop(server);
}

fn blobs(place: &Place, store: &str) -> Vec<Vec<u8>> {
    let files = std::fs::read_dir(place.path(store).join("blobs/sha256")).into_iter().flatten();
    files.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect()
}

#[test]
fn servers_that_start_together_share_one_ca_admin_and_token() {
    let (postgres, shared) = (Postgres::start(), Place::new());
    let url = database(&postgres, "muster");
    succeeds(&shared, "admin generate-key key");
    let (key, store) = (shared.path("key"), shared.path("blobs"));
    let flags = format!("--database-url {url} --key-file {} --blob-store {}", key.display(), store.display());
    let places = [(); 3].map(|()| Place::new());
    let servers = std::thread::scope(|scope| {
        places
            .each_ref()
            .map(|place| scope.spawn(|| start(place, &flags)))
            .map(|thread| thread.join().unwrap())
    });
    let first: Vec<_> = servers
        .iter()
        .map(|it| (it.ready.admin_password.is_some(), it.ready.enrolment_token.is_some()))
        .collect();
    assert_eq!(first.iter().filter(|it| **it != (false, false)).collect::<Vec<_>>(), [&(true, true)]);
    let counts = "SELECT (SELECT count(*) FROM account), (SELECT count(*) FROM credential)";
    assert_eq!(sql(&url, counts), "1|1");
    let ca = sql(&url, "SELECT value FROM setting WHERE name = 'ca_certificate'");
    for place in &places {
        assert_eq!(std::fs::read_to_string(place.path("muster-data/ca.pem")).unwrap().trim(), ca);
        assert!(
            !place.path("muster-data/muster.db").exists() && !place.path("muster-data/master.key").exists()
        );
    }
    let fingerprints = servers
        .each_ref()
        .map(|it| it.out().lines().find(|line| line.starts_with("CA  ")).unwrap().to_owned());
    assert!(fingerprints.iter().all(|it| *it == fingerprints[0]), "{fingerprints:?}");
    servers.into_iter().for_each(stop);
}

#[test]
fn a_server_with_the_wrong_key_or_blob_store_refuses_to_join() {
    let (postgres, place) = (Postgres::start(), Place::new());
    let url = database(&postgres, "muster");
    let second = format!("server --data-dir two --database-url {url}");
    fails(&place, &second, "muster admin generate-key");
    fails(&place, &format!("{second} --key-file key"), "the key file key does not exist");
    succeeds(&place, "admin generate-key key");
    succeeds(&place, "admin generate-key other");
    fails(&place, "admin generate-key key", "never overwritten");
    let first =
        start(&place, &format!("--data-dir one --database-url {url} --key-file key --blob-store store"));

    fails(&place, &format!("{second} --key-file other --blob-store store"), "encrypted with key");
    assert_eq!(sql(&url, "SELECT count(*) FROM server_start"), "1");
    fails(&place, &format!("{second} --key-file key"), "give every server the same shared directory");
    assert_eq!(sql(&url, "SELECT epoch FROM server_lease"), "1");
    let other = database(&postgres, "other");
    let foreign = format!("server --data-dir three --database-url {other} --key-file key --blob-store store");
    fails(&place, &foreign, "belongs to another installation");
    stop(first);
    fails(&place, "server --data-dir one", "is used with PostgreSQL");
}

#[test]
fn a_migration_copies_everything_and_guards_both_directions() {
    let (postgres, place) = (Postgres::start(), Place::new());
    let (url, password) = (database(&postgres, "muster"), sqlite_installation(&place));
    let migrate = format!("admin migrate-database --data-dir old --to {url} --blob-store store -o json");
    let server = format!("server --data-dir old --database-url {url} --key-file old/master.key");
    fails(&place, &server, "migrate-database");
    fails(&place, &format!("admin reset-login --database-url {url}"), "holds no Muster installation");
    let running = start(&place, "--data-dir old --insecure-http");
    fails(&place, &migrate, "stop it first");
    stop(running);

    let before = std::fs::read(place.path("old/muster.db")).unwrap();
    let report: Value = serde_json::from_str(&succeeds(&place, &migrate)).unwrap();
    assert_eq!(
        [&report["files"], &report["tables"]["account"], &report["tables"]["package_file"]],
        [1, 1, 1]
    );
    assert!(before == std::fs::read(place.path("old/muster.db")).unwrap(), "the source changed");
    assert_eq!([blobs(&place, "old"), blobs(&place, "store")], [[CONTENT], [CONTENT]]);
    fails(&place, &migrate, "empty");
    fails(&place, "server --data-dir old", "is used with PostgreSQL");
    fails(&place, "backup --data-dir old --to stale", "is used with PostgreSQL");
    fails(&place, &server.replace("--data-dir old", "--data-dir new"), "lacks 1 of the files");

    let flags = format!("--data-dir old --database-url {url} --blob-store store");
    assert_serves(&place, &flags, &password);
    let reset = succeeds(&place, &format!("admin reset-login --database-url {url}"));
    assert_serves(&place, &flags, reset.lines().find_map(|line| line.strip_prefix("password  ")).unwrap());

    std::fs::remove_file(place.path("old/uses-postgresql")).unwrap();
    assert_serves(&place, "--data-dir old", &password);
}

#[test]
fn a_backup_moves_between_both_databases_and_doctor_checks_it() {
    let (postgres, place) = (Postgres::start(), Place::new());
    let (url, password) = (database(&postgres, "muster"), sqlite_installation(&place));
    let shared = format!("--database-url {url} --blob-store store");
    succeeds(&place, "backup --data-dir old --to first");
    succeeds(&place, &format!("restore first --data-dir new {shared}"));
    assert!(!place.path("new/muster.db").exists() && blobs(&place, "new").is_empty());
    fails(&place, &format!("restore first --data-dir again {shared}"), "empty");
    assert!(!place.path("again").exists());
    assert_serves(&place, &format!("--data-dir new {shared}"), &password);

    let doctor =
        "doctor --data-dir new --key-file old/master.key --listen 127.0.0.1:0 --opamp-listen 127.0.0.1:0";
    let report = succeeds(&place, &format!("{doctor} {shared}"));
    for finding in
        ["ok        database: postgres", "ok        key file", "ok        blob store", "fsync is off"]
    {
        assert!(report.contains(finding), "{finding}: {report}");
    }
    fails(&place, &format!("{doctor} --database-url {url}"), "lacks 1 of 1 files");
    fails(&place, doctor, "is used with PostgreSQL");

    fails(&place, &format!("backup --data-dir new --database-url {url} --to second"), "--blob-store");
    succeeds(&place, &format!("backup {shared} --to second"));
    succeeds(&place, "restore second --data-dir back");
    assert_eq!(blobs(&place, "back"), [CONTENT]);
    assert_serves(&place, "--data-dir back", &password);

    sql(&url, "DELETE FROM migration WHERE version = (SELECT max(version) FROM migration)");
    fails(&place, &format!("backup {shared} --to third"), "has an older schema");

    postgres.stop();
    fails(&place, &format!("{doctor} {shared}"), "FAILED    database");
}

#[test]
fn a_failover_that_loses_a_revocation_is_reported_and_the_token_is_revoked_again() {
    let (postgres, place) = (Postgres::start(), Place::new());
    succeeds(&place, "admin generate-key key");
    let server = start(&place, &format!("--database-url {} --key-file key --insecure-http", postgres.url()));
    let until = |query: &str| found(|| server.log(), || (postgres.psql(query) == "t").then_some(()));
    let is_revoked = "SELECT bool_and(revoked_at IS NOT NULL) FROM credential WHERE id > 0";
    // As another server would revoke it.
    postgres.psql(
        "BEGIN; UPDATE credential SET revoked_at = 1 WHERE id > 0; INSERT INTO notice VALUES (100, 0, '?'); COMMIT",
    );
    let bearer = format!("Bearer {}", server.ready.enrolment_token.as_ref().unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let status = || {
        runtime.block_on(async {
            Connection::to(server.opamp()).await.post(&[("authorization", &bearer)], b"").await.status
        })
    };
    found(|| server.log(), || (status() == 401).then_some(()));

    postgres.psql("BEGIN; UPDATE credential SET revoked_at = NULL WHERE id > 0; DELETE FROM notice; COMMIT");
    until(is_revoked);
    until("SELECT count(*) > 0 FROM audit WHERE action = 'database.rewind'");
    assert_eq!(status(), 401);
    stop(server);
}

#[test]
fn old_audit_entries_are_deleted_only_with_a_retention_period() {
    let (postgres, place) = (Postgres::start(), Place::new());
    succeeds(&place, "admin generate-key key");
    let flags = format!("--database-url {} --key-file key", postgres.url());
    stop(start(&place, &flags));
    postgres.psql(
        "INSERT INTO audit (at, actor_kind, actor, address, action, object)
         SELECT (extract(epoch FROM now()) - days * 86400) * 1000, 'system', 'muster', '', action, 'aged'
         FROM generate_series(0, 4000) days, unnest(ARRAY['config.revise', 'user.create']) action",
    );
    let aged = || postgres.psql("SELECT count(*) FROM audit WHERE object = 'aged'");
    stop(start(&place, &flags));
    assert_eq!(aged(), "8002");
    let server = start(&place, &format!("{flags} --audit-retention 30d"));
    found(|| server.log(), || (aged() == "4031").then_some(()));
    stop(server);
}
