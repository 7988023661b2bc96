//! The `backup`, `restore` and `doctor` commands: output and exit codes.

use serde_json::Value as Json;

use crate::process::{Sandbox, text};

#[test]
fn a_pre_upgrade_backup_replaces_the_database_in_place() {
    let sandbox = Sandbox::new();
    let first = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.run(&["backup", "--data-dir", "data", "--to", "b.tar.gz"]).status.success());
    assert!(
        sandbox
            .run(&["restore", "b.tar.gz", "--data-dir", "copy", "--key-file", "data/master.key"])
            .status
            .success()
    );
    let restore = |directory| sandbox.run(&["restore", "copy/muster.db", "--data-dir", directory]);
    assert!(!restore("data").status.success(), "the server runs");
    assert!(text(&restore("new").stderr).contains("pass its own directory"));
    first.kill();
    let restored = restore("data");
    assert!(text(&restored.stdout).contains("muster.db.replaced-"), "{restored:?}");
    let server = sandbox.server(&["--insecure-http"]);
    assert!(server.log().contains("data restored at"), "{}", server.log());
    server.stop();
}

#[test]
fn backup_of_a_running_server_restores_into_a_new_directory() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    let backup = sandbox.run(&["backup", "--data-dir", "data", "--to", "b.tar.gz"]);
    assert!(backup.status.success(), "{}", text(&backup.stderr));
    assert!(text(&backup.stdout).contains("is NOT included"), "{}", text(&backup.stdout));
    assert_eq!(sandbox.run(&["backup", "--data-dir", "data", "--to", "b.tar.gz"]).status.code(), Some(2));
    assert_eq!(sandbox.run(&["backup", "--data-dir", "nowhere", "--to", "c"]).status.code(), Some(3));
    assert_eq!(sandbox.run(&["restore", "b.tar.gz", "--data-dir", "data"]).status.code(), Some(2));
    assert_eq!(sandbox.run(&["restore", "nofile", "--data-dir", "other"]).status.code(), Some(3));
    server.stop();
    let restored =
        sandbox.run(&["restore", "b.tar.gz", "--data-dir", "new", "--key-file", "data/master.key"]);
    assert!(restored.status.success(), "{}", text(&restored.stderr));
    assert!(text(&restored.stdout).contains("muster approve history:server"));
    std::fs::rename(sandbox.path("data"), sandbox.path("lost")).unwrap();
    std::fs::rename(sandbox.path("new"), sandbox.path("data")).unwrap();
    let server = sandbox.server(&["--insecure-http", "--key-file", "lost/master.key"]);
    assert!(server.ready.admin_password.is_none());
    assert!(server.log().contains("data restored at"), "{}", server.log());
    server.stop();
}

#[test]
fn recover_needs_only_the_recovery_file_and_a_copy_of_the_servers_backups() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.log_in(&server, &[]).status.success());
    for (flag, is_listed) in [("--dismiss", false), ("--undismiss", true)] {
        let status = text(&sandbox.run(&["status", flag, "recovery-file"]).stdout);
        assert_eq!(status.contains("Nobody has saved"), is_listed, "{status}");
    }
    let saved = sandbox.run(&["backups", "recovery-file"]);
    assert!(saved.status.success() && text(&saved.stderr).contains("the server's disk"), "{saved:?}");
    std::fs::write(sandbox.path("recovery.txt"), saved.stdout).unwrap();
    server.stop();
    std::fs::rename(sandbox.path("data"), sandbox.path("lost")).unwrap();
    let recover =
        |args: &[&str]| sandbox.run(&[&["recover", "recovery.txt", "--data-dir", "data"], args].concat());
    assert_eq!(recover(&["--from", "nowhere"]).status.code(), Some(2));
    assert!(recover(&["--from", "lost", "--dry-run"]).status.success());
    std::fs::rename(sandbox.path("lost/server-backups"), sandbox.path("server-backups")).unwrap();
    let recovered = recover(&[]);
    assert!(recovered.status.success(), "{recovered:?}");
    let server = sandbox.server(&["--insecure-http"]);
    assert!(server.ready.admin_password.is_none() && server.log().contains("data restored at"));
    server.stop();
}

/// Runs `muster doctor` and returns its exit code and JSON report.
fn doctor(sandbox: &Sandbox, args: &[&str]) -> (Option<i32>, Json) {
    let output = sandbox.run(&[&["doctor", "-o", "json"][..], args].concat());
    let report: Json =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output.stderr)));
    (output.status.code(), report)
}

fn state<'a>(report: &'a Json, check: &str) -> &'a str {
    let checks = report["checks"].as_array().unwrap();
    let found = checks.iter().find(|one| one["check"] == check);
    found.unwrap_or_else(|| panic!("{check} is not in {report}"))["state"].as_str().unwrap()
}

const EPHEMERAL_PORTS: [&str; 4] = ["--listen", "127.0.0.1:0", "--opamp-listen", "127.0.0.1:0"];

#[test]
fn doctor_works_without_data_and_beside_a_running_server() {
    let sandbox = Sandbox::new();
    let (code, report) = doctor(&sandbox, &EPHEMERAL_PORTS);
    assert_eq!((code, &report["ok"]), (Some(0), &Json::Bool(true)), "{report}");
    assert_eq!((state(&report, "database"), state(&report, "server")), ("skipped", "skipped"));

    let server = sandbox.server(&["--insecure-http"]);
    let (opamp, url) = (server.opamp().to_string(), server.ready.console.clone());
    let console = url.replace("http://", "");
    let args = ["--data-dir", "data", "--listen", &console, "--opamp-listen", &opamp, "--url", &url];
    let (code, report) = doctor(&sandbox, &args);
    assert_eq!(code, Some(0), "{report}");
    for check in ["data directory", "database", "key file", "port of agents", "server", "clock"] {
        assert_eq!(state(&report, check), "ok", "{report}");
    }
    let listen_args = ["--listen", &console, "--opamp-listen", &opamp];
    let (code, report) = doctor(&sandbox, &listen_args);
    // Without the data directory, the doctor cannot tell whether the server holds the ports.
    assert_eq!((code, state(&report, "port of agents")), (Some(0), "warning"), "{report}");
    std::fs::create_dir(sandbox.path("other")).unwrap();
    let (code, report) = doctor(&sandbox, &[&["--data-dir", "other"][..], &listen_args[..]].concat());
    assert_eq!((code, state(&report, "port of agents")), (Some(1), "failed"), "{report}");
    server.stop();
    let (code, report) = doctor(&sandbox, &[&args[..2], &EPHEMERAL_PORTS[..], &args[6..]].concat());
    assert_eq!((code, state(&report, "server")), (Some(1), "failed"), "{report}");
    let table = sandbox.run(&[&["doctor", "--data-dir", "data"], &EPHEMERAL_PORTS[..]].concat());
    assert!(text(&table.stdout).contains("ok        database: "), "{}", text(&table.stdout));
}

#[test]
fn doctor_detects_broken_installations() {
    let sandbox = Sandbox::new();
    sandbox.server(&[]).stop();
    let data = [&["--data-dir", "data"][..], &EPHEMERAL_PORTS[..]].concat();
    std::fs::rename(sandbox.path("data/master.key"), sandbox.path("key")).unwrap();
    let (code, report) = doctor(&sandbox, &data);
    assert_eq!((code, state(&report, "key file")), (Some(1), "failed"), "{report}");
    assert_eq!(state(&report, "authority"), "ok");
    assert_eq!(doctor(&sandbox, &[&data[..], &["--key-file", "key"][..]].concat()).0, Some(0));
    let mut mode = std::fs::metadata(sandbox.path("data")).unwrap().permissions();
    std::os::unix::fs::PermissionsExt::set_mode(&mut mode, 0o755);
    std::fs::set_permissions(sandbox.path("data"), mode).unwrap();
    let (_, report) = doctor(&sandbox, &data);
    assert_eq!(state(&report, "data directory"), "warning", "{report}");
    for file in ["muster.db-wal", "muster.db-shm"] {
        let _ = std::fs::remove_file(sandbox.path("data").join(file));
    }
    std::fs::write(sandbox.path("data/muster.db"), "junk ".repeat(2000)).unwrap();
    let (code, report) = doctor(&sandbox, &data);
    assert_eq!((code, state(&report, "database")), (Some(1), "failed"), "{report}");
    let names = ["--tls-cert", "cert.pem", "--public-url", "https://muster.example.org"];
    let (certificate, _) = testkit::certificates::TestCa::new("test").issue_pem(&["localhost"]);
    std::fs::write(sandbox.path("cert.pem"), certificate).unwrap();
    let (_, report) = doctor(&sandbox, &[&EPHEMERAL_PORTS[..], &names[..]].concat());
    assert_eq!((state(&report, "certificate"), state(&report, "names")), ("ok", "failed"), "{report}");
}
