//! Secrets are never in the log, whatever the level.

use testkit::raw::Connection;

use crate::configs::{BASE_CONFIG, json, run, run_err, run_ok, start_with_demo_agent, write};
use crate::process::{Sandbox, text};

#[test]
fn no_token_and_no_password_is_ever_in_the_log() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http", "--debug"]);
    let password = server.ready.admin_password.clone().unwrap();
    let token = server.ready.enrolment_token.clone().unwrap();
    let file = sandbox.path("password");
    std::fs::write(&file, format!("\u{feff}{password}\r\n")).unwrap();
    for _ in 0..2 {
        let mut login = sandbox.command(&["login", &server.ready.console, "--password-stdin"]);
        assert!(login.stdin(std::fs::File::open(&file).unwrap()).output().unwrap().status.success());
        std::fs::write(sandbox.path("wrong"), "wr0ng-passw0rd").unwrap();
        let mut wrong = sandbox.command(&["login", &server.ready.console, "--password-stdin"]);
        let output = wrong.stdin(std::fs::File::open(sandbox.path("wrong")).unwrap()).output().unwrap();
        assert_eq!(output.status.code(), Some(4), "{}", text(&output.stderr));
    }
    let new_token = sandbox.run(&["tokens", "create", "edge", "-o", "name"]);
    let new_token = text(&new_token.stdout).trim().to_owned();
    let contexts = std::fs::read_to_string(sandbox.path(".config/muster/contexts.json")).unwrap();
    let session = contexts.split("mss_").nth(1).unwrap()[..64].to_owned();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for bearer in [&token, &new_token, &"mst_unknown-but-secret".to_owned()] {
            let mut connection = Connection::to(server.opamp()).await;
            connection.upgrade("/v1/opamp", &[("authorization", &format!("Bearer {bearer}"))]).await;
        }
    });
    let (log, _) = server.stop();
    assert!(log.contains("logged in"), "{log}");
    for secret in [password.as_str(), &token, &new_token, &session, "wr0ng-passw0rd", "unknown-but-secret"] {
        assert!(!log.contains(secret), "{secret} is in the log: {log}");
    }
}

#[test]
fn a_configuration_secret_is_managed_from_the_command_line_and_never_printed() {
    let sandbox = Sandbox::new();
    let (server, uid) = start_with_demo_agent(&sandbox);
    write(&sandbox, "otel.yaml", &BASE_CONFIG.replace("grpc: null", "grpc: {endpoint: '${secret:KEY}'}"));
    let apply = ["configs", "apply", "-f", "otel.yaml"];
    assert!(run(&sandbox, &apply).2.contains("muster configs secrets set KEY"));
    let set = ["configs", "secrets", "set", "KEY", "--from-file", "value"];
    for value in ["hunter2\n", "hunter2", "\u{feff}hunter2\r\n"] {
        write(&sandbox, "value", value);
        assert_eq!(
            json(&sandbox, &set)["version"],
            1,
            "a final newline or byte order mark is not part of the value"
        );
    }
    run_ok(&sandbox, &apply);
    run_ok(&sandbox, &["assignments", "create", "otel", "--all", "--soak=0s", "--yes", "--wait"]);
    for command in [&set[..], &["configs", "secrets", "list"], &["agents", "show", &uid], &["audit"]] {
        let (code, out, err) = run(&sandbox, &[command, &["--debug"]].concat());
        let all = out + &err + &server.log();
        assert!(code == 0 && !all.contains("hunter2") && !all.contains("aHVudGVyMg"), "{all}");
    }
    let rm = ["configs", "secrets", "rm", "KEY", "--yes"];
    assert!(run_err(&sandbox, &rm, 1).contains("is used by otel"));
    run_ok(&sandbox, &["assignments", "rm", "otel", "--yes"]);
    run_ok(&sandbox, &["configs", "rm", "otel", "--yes"]);
    run_ok(&sandbox, &rm);
    run_err(&sandbox, &rm, 3);
    server.stop();
}
