//! Operating a PostgreSQL installation: first start, the key, the blob store, migration, backup, restore and doctor.

use std::process::Output;

use serde_json::Value;
use testkit::raw::Connection;
use testkit::{Operator, Postgres};

use crate::process::{Sandbox, Server, text, wait_until_some};

const PORTS: [&str; 6] =
    ["--opamp-listen", "127.0.0.1:0", "--listen", "127.0.0.1:0", "--cluster-listen", "127.0.0.1:0"];
/// Never verified, because the test database trusts local connections. It must not appear in any output.
const PASSWORD: &str = "hunter2";
const CONTENT: &[u8] = b"the content of a package";

/// Creates a database and returns its URL.
fn create_database(postgres: &Postgres, name: &str) -> String {
    postgres.psql(&format!("CREATE DATABASE {name}"));
    let url = postgres.url().replace("muster@", &format!("muster:{PASSWORD}@"));
    format!("{}/{name}", url.rsplit_once('/').unwrap().0)
}

fn sql(url: &str, query: &str) -> String {
    testkit::postgres::psql(url, query)
}

fn split_args(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(sandbox: &Sandbox, line: &str) -> (Output, String) {
    let ports = if line.starts_with("server") { &PORTS[..] } else { &[] };
    let output = sandbox.run(&[&split_args(line), ports].concat());
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert!(!printed.contains(PASSWORD), "{printed}");
    (output, printed)
}

fn succeeds(sandbox: &Sandbox, line: &str) -> String {
    let (output, printed) = run(sandbox, line);
    assert!(output.status.success(), "{line}: {printed}");
    text(&output.stdout)
}

fn fails(sandbox: &Sandbox, line: &str, reason: &str) {
    let (output, printed) = run(sandbox, line);
    assert!(
        matches!(output.status.code(), Some(1..=9)) && printed.contains(reason),
        "{line}: {}: {printed}",
        output.status
    );
}

fn start(sandbox: &Sandbox, flags: &str) -> Server {
    sandbox.start(
        sandbox.command(&[&["server", "--drain-timeout", "0"], &PORTS[..], &split_args(flags)].concat()),
    )
}

fn stop(server: Server) {
    let (log, out) = server.stop();
    assert!(!log.contains(PASSWORD) && !out.contains(PASSWORD), "{log}{out}");
}

/// Creates a stopped SQLite installation with one package in the directory `old`. Returns its admin password.
fn sqlite_installation(sandbox: &Sandbox) -> String {
    let server = start(sandbox, "--data-dir old --insecure-http");
    let password = server.ready.admin_password.clone().unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let login = serde_json::json!({ "username": "admin", "password": password, "want_token": true });
        let operator = Operator::log_in(server.console(), "admin", &password).await;
        let session = operator.call_ok("POST", "/session", login).await;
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
fn assert_serves(sandbox: &Sandbox, flags: &str, password: &str) {
    let server = start(sandbox, &format!("--insecure-http --key-file old/master.key {flags}"));
    assert_eq!(server.ready.admin_password, None);
    if flags.contains("--database-url") {
        // The ready file is written before this server becomes the leader, and a request waits only 5 s for a leader.
        wait_until_some(|| server.log(), || server.log().contains("this server is the leader").then_some(()));
    }
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let operator = Operator::log_in(server.console(), "admin", password).await;
        operator.poll_until("the package", "/packages", |page| page.to_string().contains("\"tool\"")).await;
    });
    stop(server);
}

fn blobs(sandbox: &Sandbox, store: &str) -> Vec<Vec<u8>> {
    let files = std::fs::read_dir(sandbox.path(store).join("blobs/sha256")).into_iter().flatten();
    files.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn servers_that_start_together_share_one_ca_admin_and_token() {
    let (postgres, shared) = (Postgres::start(), Sandbox::new());
    let url = create_database(&postgres, "muster");
    succeeds(&shared, "admin generate-key key");
    let (key, store) = (shared.path("key"), shared.path("blobs"));
    let flags = format!("--database-url {url} --key-file {} --blob-store {}", key.display(), store.display());
    let sandboxes = [(); 3].map(|()| Sandbox::new());
    let servers = std::thread::scope(|scope| {
        sandboxes
            .each_ref()
            .map(|sandbox| scope.spawn(|| start(sandbox, &flags)))
            .map(|thread| thread.join().unwrap())
    });
    let has_credentials: Vec<_> = servers
        .iter()
        .map(|it| (it.ready.admin_password.is_some(), it.ready.enrolment_token.is_some()))
        .collect();
    assert_eq!(
        has_credentials.iter().filter(|it| **it != (false, false)).collect::<Vec<_>>(),
        [&(true, true)]
    );
    let counts = "SELECT (SELECT count(*) FROM account), (SELECT count(*) FROM credential)";
    assert_eq!(sql(&url, counts), "1|1");
    let ca = sql(&url, "SELECT value FROM setting WHERE name = 'ca_certificate'");
    for sandbox in &sandboxes {
        assert_eq!(std::fs::read_to_string(sandbox.path("muster-data/ca.pem")).unwrap().trim(), ca);
        assert!(
            !sandbox.path("muster-data/muster.db").exists()
                && !sandbox.path("muster-data/master.key").exists()
        );
    }
    let fingerprints = servers
        .each_ref()
        .map(|it| it.out().lines().find(|line| line.starts_with("CA  ")).unwrap().to_owned());
    assert!(fingerprints.iter().all(|it| *it == fingerprints[0]), "{fingerprints:?}");
    servers.into_iter().for_each(stop);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_server_with_the_wrong_key_or_blob_store_refuses_to_join() {
    let (postgres, sandbox) = (Postgres::start(), Sandbox::new());
    let url = create_database(&postgres, "muster");
    let second = format!("server --data-dir two --database-url {url}");
    fails(&sandbox, &second, "muster admin generate-key");
    fails(&sandbox, &format!("{second} --key-file key"), "the key file key does not exist");
    succeeds(&sandbox, "admin generate-key key");
    succeeds(&sandbox, "admin generate-key other");
    fails(&sandbox, "admin generate-key key", "never overwritten");
    let first =
        start(&sandbox, &format!("--data-dir one --database-url {url} --key-file key --blob-store store"));

    fails(&sandbox, &format!("{second} --key-file other --blob-store store"), "encrypted with key");
    assert_eq!(sql(&url, "SELECT count(*) FROM server_start"), "1");
    fails(&sandbox, &format!("{second} --key-file key"), "give every server the same shared directory");
    assert_eq!(sql(&url, "SELECT epoch FROM server_lease"), "1");
    let other = create_database(&postgres, "other");
    let foreign = format!("server --data-dir three --database-url {other} --key-file key --blob-store store");
    fails(&sandbox, &foreign, "belongs to another installation");
    stop(first);
    fails(&sandbox, "server --data-dir one", "is used with PostgreSQL");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_migration_copies_everything_and_guards_both_directions() {
    let (postgres, sandbox) = (Postgres::start(), Sandbox::new());
    let (url, password) = (create_database(&postgres, "muster"), sqlite_installation(&sandbox));
    let migrate = format!("admin migrate-database --data-dir old --to {url} --blob-store store -o json");
    let server = format!("server --data-dir old --database-url {url} --key-file old/master.key");
    fails(&sandbox, &server, "migrate-database");
    fails(&sandbox, &format!("admin reset-login --database-url {url}"), "holds no Muster installation");
    let running = start(&sandbox, "--data-dir old --insecure-http");
    fails(&sandbox, &migrate, "stop it first");
    stop(running);

    let before = std::fs::read(sandbox.path("old/muster.db")).unwrap();
    let report: Value = serde_json::from_str(&succeeds(&sandbox, &migrate)).unwrap();
    assert_eq!(
        [&report["files"], &report["tables"]["account"], &report["tables"]["package_file"]],
        [1, 1, 1]
    );
    assert!(before == std::fs::read(sandbox.path("old/muster.db")).unwrap(), "the source changed");
    assert_eq!([blobs(&sandbox, "old"), blobs(&sandbox, "store")], [[CONTENT], [CONTENT]]);
    fails(&sandbox, &migrate, "empty");
    fails(&sandbox, "server --data-dir old", "is used with PostgreSQL");
    fails(&sandbox, "backup --data-dir old --to stale", "is used with PostgreSQL");
    fails(&sandbox, &server.replace("--data-dir old", "--data-dir new"), "lacks 1 of the files");

    let flags = format!("--data-dir old --database-url {url} --blob-store store");
    assert_serves(&sandbox, &flags, &password);
    let reset = succeeds(&sandbox, &format!("admin reset-login --database-url {url}"));
    assert_serves(&sandbox, &flags, reset.lines().find_map(|line| line.strip_prefix("password  ")).unwrap());

    std::fs::remove_file(sandbox.path("old/uses-postgresql")).unwrap();
    assert_serves(&sandbox, "--data-dir old", &password);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_backup_moves_between_both_databases_and_doctor_checks_it() {
    let (postgres, sandbox) = (Postgres::start(), Sandbox::new());
    let (url, password) = (create_database(&postgres, "muster"), sqlite_installation(&sandbox));
    let shared = format!("--database-url {url} --blob-store store");
    succeeds(&sandbox, "backup --data-dir old --to first");
    let key = "--key-file old/master.key";
    succeeds(&sandbox, &format!("restore first --data-dir new {shared} {key}"));
    assert!(!sandbox.path("new/muster.db").exists() && blobs(&sandbox, "new").is_empty());
    fails(&sandbox, &format!("restore first --data-dir again {shared} {key}"), "empty");
    assert!(!sandbox.path("again").exists());
    assert_serves(&sandbox, &format!("--data-dir new {shared}"), &password);
    assert!(sql(&url, "SELECT value FROM setting WHERE name = 'history_loss'").contains("restored"));

    let doctor =
        "doctor --data-dir new --key-file old/master.key --listen 127.0.0.1:0 --opamp-listen 127.0.0.1:0";
    let report = succeeds(&sandbox, &format!("{doctor} {shared}"));
    for finding in
        ["ok        database: postgres", "ok        key file", "ok        blob store", "fsync is off"]
    {
        assert!(report.contains(finding), "{finding}: {report}");
    }
    fails(&sandbox, &format!("{doctor} --database-url {url}"), "lacks 1 of 1 files");
    fails(&sandbox, doctor, "is used with PostgreSQL");

    fails(&sandbox, &format!("backup --data-dir new --database-url {url} --to second {key}"), "--blob-store");
    fails(&sandbox, &format!("backup {shared} --to second"), "--key-file");
    succeeds(&sandbox, &format!("backup {shared} --to second {key}"));
    succeeds(&sandbox, &format!("restore second --data-dir back {key}"));
    assert_eq!(blobs(&sandbox, "back"), [CONTENT]);
    assert_serves(&sandbox, "--data-dir back", &password);

    sql(&url, "DELETE FROM migration WHERE version = (SELECT max(version) FROM migration)");
    fails(&sandbox, &format!("backup {shared} --to third"), "has an older schema");

    postgres.stop();
    fails(&sandbox, &format!("{doctor} {shared}"), "FAILED    database");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_failover_that_loses_a_revocation_is_reported_and_the_token_is_revoked_again() {
    let (postgres, sandbox) = (Postgres::start(), Sandbox::new());
    succeeds(&sandbox, "admin generate-key key");
    let server =
        start(&sandbox, &format!("--database-url {} --key-file key --insecure-http", postgres.url()));
    let until =
        |query: &str| wait_until_some(|| server.log(), || (postgres.psql(query) == "t").then_some(()));
    let is_revoked = "SELECT bool_and(revoked_at IS NOT NULL) FROM credential WHERE id > 0";
    let token = format!("{}2", server.ready.enrolment_token.as_ref().unwrap());
    let bearer = format!("Bearer {token}");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let status = || {
        runtime.block_on(async {
            Connection::to(server.opamp()).await.post(&[("authorization", &bearer)], b"").await.status
        })
    };
    // Add the token and revoke it the way another server would. A reload can show one change before its notice is
    // read, but not both.
    postgres.psql(&format!(
        "BEGIN; INSERT INTO credential (label, sha256, created_at) VALUES ('second', sha256('{token}'), 1);
         INSERT INTO notice VALUES (99, 0, '?'); COMMIT"
    ));
    wait_until_some(|| server.log(), || (status() != 401).then_some(()));
    postgres.psql(
        "BEGIN; UPDATE credential SET revoked_at = 1 WHERE id > 0; INSERT INTO notice VALUES (100, 0, '?'); COMMIT",
    );
    wait_until_some(|| server.log(), || (status() == 401).then_some(()));

    postgres.psql("BEGIN; UPDATE credential SET revoked_at = NULL WHERE id > 0; DELETE FROM notice; COMMIT");
    until(is_revoked);
    until("SELECT count(*) > 0 FROM audit WHERE action = 'database.rewind'");
    assert_eq!(status(), 401);
    stop(server);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_failover_to_a_replica_that_lagged_restarts_every_server_and_opens_a_hold() {
    let (postgres, sandbox, other) = (Postgres::start(), Sandbox::new(), Sandbox::new());
    let url = create_database(&postgres, "muster");
    succeeds(&sandbox, "admin generate-key key");
    let (key, store) = (sandbox.path("key"), sandbox.path("store"));
    let flags = format!(
        "--database-url {url} --key-file {} --blob-store {} --insecure-http",
        key.display(),
        store.display()
    );
    let servers = [start(&sandbox, &flags), start(&other, &flags)];
    let logs = || servers[0].log() + &servers[1].log();
    let until = |line: &str, expected: &str| {
        wait_until_some(logs, || text(&run(&sandbox, line).0.stdout).contains(expected).then_some(()));
    };
    let while_disconnected = |statements: &str| {
        postgres.psql(&format!(
            "ALTER DATABASE muster ALLOW_CONNECTIONS false;
             SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'muster';
             {statements}; ALTER DATABASE muster ALLOW_CONNECTIONS true"
        ));
    };
    assert!(sandbox.log_in(&servers[0], &[]).status.success());
    let agent = "01900000-0000-7000-8000-000000000001";
    let row = format!("decode('{}', 'hex'), 'approved', 'token', 1, 0", agent.replace('-', ""));
    sql(&url, &format!("INSERT INTO agent_trust (uid, approval, origin, since, serial) VALUES ({row})"));
    while_disconnected("CREATE DATABASE replica TEMPLATE muster");
    until("holds", "Nothing is held.");
    let token = sql(&url, "SELECT id FROM credential WHERE id > 0");
    succeeds(&sandbox, &format!("tokens revoke {token} --yes"));
    succeeds(&sandbox, &format!("certificates revoke {agent} --yes"));

    while_disconnected("DROP DATABASE muster WITH (FORCE); ALTER DATABASE replica RENAME TO muster");
    let rejoined = "SELECT count(*) FROM server_lease WHERE epoch > 1000 AND address <> ''";
    wait_until_some(logs, || (sql(&url, rejoined) == "2").then_some(()));
    until("holds show history:server", "as after a failover");
    assert_eq!(sql(&url, "SELECT count(*) FROM audit WHERE action = 'database.rewind'"), "1");
    assert_eq!(sql(&url, "SELECT count(*) FROM credential WHERE id > 0 AND revoked_at IS NULL"), "0");
    assert_eq!(sql(&url, "SELECT approval FROM agent_trust"), "revoked");
    fails(&sandbox, "holds discard history:server --yes", "cannot be rejected");
    fails(&sandbox, "holds release history:server", "--yes");
    succeeds(&sandbox, "holds release history:server --dry-run");
    succeeds(&sandbox, "holds release history:server --yes");
    until("holds", "Nothing is held.");
    servers.into_iter().for_each(stop);

    postgres.psql("DROP DATABASE muster WITH (FORCE); CREATE DATABASE muster");
    fails(&sandbox, &format!("server {flags}"), "muster restore");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_evicted_server_refuses_connections_until_it_reaches_the_database() {
    let (postgres, sandbox) = (Postgres::start(), Sandbox::new());
    let url = create_database(&postgres, "muster");
    succeeds(&sandbox, "admin generate-key key");
    let server = start(&sandbox, &format!("--database-url {url} --key-file key --insecure-http"));
    let until_listening = |expected: bool| {
        let is_listening = || std::net::TcpStream::connect(server.opamp()).is_ok();
        wait_until_some(|| server.log(), || (is_listening() == expected).then_some(()));
    };
    let session = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    // This session evicts the server once no new one can be opened.
    let evict = "DO $$ BEGIN WHILE (SELECT datallowconn FROM pg_database WHERE datname = 'muster')
                 LOOP PERFORM pg_sleep(0.1); END LOOP; DELETE FROM server_lease; END $$";
    std::thread::scope(|scope| {
        scope.spawn(|| sql(&url, evict));
        wait_until_some(|| server.log(), || (postgres.psql(session) == "1").then_some(()));
        postgres.psql("ALTER DATABASE muster ALLOW_CONNECTIONS false");
    });
    until_listening(false);
    postgres.psql("ALTER DATABASE muster ALLOW_CONNECTIONS true");
    until_listening(true);
    wait_until_some(|| server.log(), || sandbox.log_in(&server, &[]).status.success().then_some(()));
    stop(server);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn old_audit_entries_are_deleted_only_with_a_retention_period() {
    let (postgres, sandbox) = (Postgres::start(), Sandbox::new());
    succeeds(&sandbox, "admin generate-key key");
    let flags = format!("--database-url {} --key-file key", postgres.url());
    stop(start(&sandbox, &flags));
    postgres.psql(
        "INSERT INTO audit (at, actor_kind, actor, address, action, object)
         SELECT (extract(epoch FROM now()) - days * 86400) * 1000, 'system', 'muster', '', action, 'aged'
         FROM generate_series(0, 4000) days, unnest(ARRAY['config.revise', 'user.create']) action",
    );
    let aged = || postgres.psql("SELECT count(*) FROM audit WHERE object = 'aged'");
    stop(start(&sandbox, &flags));
    assert_eq!(aged(), "8002");
    let server = start(&sandbox, &format!("{flags} --audit-retention 30d"));
    wait_until_some(|| server.log(), || (aged() == "4031").then_some(()));
    stop(server);
}
