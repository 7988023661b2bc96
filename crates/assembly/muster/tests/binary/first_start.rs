//! Output that only the first start prints.

use crate::process::{Sandbox, exists, text};

#[test]
fn first_start_prints_credentials_once_with_agent_instructions() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&[]);
    let ready = server.ready.clone();
    let (password, token) = (ready.admin_password.unwrap(), ready.enrolment_token.unwrap());
    let ca_file = ready.ca_file.unwrap();
    assert!(ca_file.is_absolute() && exists(&ca_file));
    assert_eq!(ready.pid, server.child.id());
    assert!(ready.opamp.starts_with("https://127.0.0.1:") && ready.opamp.ends_with("/v1/opamp"));
    let (_, out) = server.stop();
    assert!(out.contains(&password) && out.contains(&format!("Authorization: Bearer {token}")), "{out}");
    assert!(
        out.contains(&format!("ca_file: {}", ca_file.display())) && out.contains("endpoint: wss://"),
        "{out}"
    );

    let server = sandbox.server(&[]);
    assert!(server.ready.admin_password.is_none() && server.ready.enrolment_token.is_none());
    let mut login = sandbox.command(&["login", &server.ready.console, "--password-stdin", "--fingerprint"]);
    let fingerprint = out.lines().find_map(|line| line.strip_prefix("CA        ")).unwrap();
    let file = sandbox.path("password");
    std::fs::write(&file, password).unwrap();
    let login = login.arg(fingerprint.split(' ').next().unwrap()).stdin(std::fs::File::open(file).unwrap());
    let output = login.output().unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    let (_, out) = server.stop();
    assert!(out.contains("console   https://127.0.0.1:") && !out.contains("mst_"), "{out}");
    let hint = "Nobody has logged in yet. If you lost the initial password, reset it:\n  muster admin \
         reset-login --data-dir data\n";
    assert!(out.contains(hint), "{out}");

    let (_, out) = sandbox.server(&[]).stop();
    assert!(out.contains("console   https://127.0.0.1:") && !out.contains("login"), "{out}");
}

#[test]
fn reset_login_prints_a_new_password_also_while_the_server_runs() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    let output = sandbox.run(&["admin", "reset-login", "--data-dir", "data"]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let out = text(&output.stdout);
    let password = out.lines().find_map(|line| line.strip_prefix("password  ")).unwrap();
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
