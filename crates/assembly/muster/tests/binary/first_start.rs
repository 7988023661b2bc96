//! The credentials of the first start.

use std::os::unix::fs::PermissionsExt;

use crate::process::{Sandbox, exists, text};

#[test]
fn first_start_keeps_its_credentials_out_of_the_log_and_in_a_private_file_until_they_are_used() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&[]);
    let ready = server.ready.clone();
    let (password, token) = (ready.admin_password.unwrap(), ready.enrolment_token.unwrap());
    let ca_file = ready.ca_file.unwrap();
    assert!(ca_file.is_absolute() && exists(&ca_file));
    assert_eq!(ready.pid, server.child.id());
    assert!(ready.opamp.starts_with("https://127.0.0.1:") && ready.opamp.ends_with("/v1/opamp"));
    let (log, banner) = server.stop();
    for secret in [&password, &token] {
        assert!(!log.contains(secret) && !banner.contains(secret), "{log}{banner}");
    }
    let first_login = sandbox.path("data/first-login");
    assert_eq!(first_login.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let out = text(&sandbox.run(&["admin", "first-login", "--data-dir", "data"]).stdout);
    assert!(out.contains(&password) && out.contains(&format!("Authorization: Bearer {token}")), "{out}");
    assert!(
        out.contains(&format!("ca_file: {}", ca_file.display())) && out.contains("endpoint: wss://"),
        "{out}"
    );

    let server = sandbox.server(&[]);
    assert!(server.ready.admin_password.is_none() && server.ready.enrolment_token.is_none());
    let mut login = sandbox.command(&["login", &server.ready.console, "--password-stdin", "--fingerprint"]);
    let fingerprint = banner.lines().find_map(|line| line.strip_prefix("CA        ")).unwrap();
    let file = sandbox.path("password");
    std::fs::write(&file, password).unwrap();
    let login = login.arg(fingerprint.split(' ').next().unwrap()).stdin(std::fs::File::open(file).unwrap());
    let output = login.output().unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    let (_, out) = server.stop();
    assert!(out.contains("console   https://127.0.0.1:") && !out.contains("mst_"), "{out}");
    let hint = "  muster admin first-login --data-dir data\n";
    assert!(out.contains(hint) && banner.contains(hint), "{out}{banner}");

    let (_, out) = sandbox.server(&[]).stop();
    assert!(out.contains("console   https://127.0.0.1:") && !out.contains("login"), "{out}");
    assert!(!exists(&first_login));
}

#[test]
fn reset_login_prints_a_new_password_also_while_the_server_runs() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    let output = sandbox.run(&["admin", "reset-login", "--data-dir", "data"]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let out = text(&output.stdout);
    let password = out.lines().find_map(|line| line.strip_prefix("password  ")).unwrap();
    assert!(!exists(&sandbox.path("data/first-login")));
    assert_ne!(Some(password), server.ready.admin_password.as_deref());
    let mut login = sandbox.command(&["login", &server.ready.console, "--password-stdin"]);
    let file = sandbox.path("password");
    std::fs::write(&file, password).unwrap();
    let output = login.stdin(std::fs::File::open(file).unwrap()).output().unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    let nowhere = sandbox.run(&["admin", "reset-login", "--data-dir", "nowhere"]);
    assert_eq!(nowhere.status.code(), Some(1));
    assert!(text(&nowhere.stderr).contains("--data-dir: no database at nowhere/muster.db"));
    server.stop();
}
