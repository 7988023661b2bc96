//! Secrets are never in the log, whatever the level.

use testkit::raw::Connection;

use crate::configs::{FIRST, bad, good, json, run, with_agent, write};
use crate::process::{Place, text};

#[test]
fn no_token_and_no_password_is_ever_in_the_log() {
    let place = Place::new();
    let server = place.server(&["--insecure-http", "--debug"]);
    let password = server.ready.admin_password.clone().unwrap();
    let token = server.ready.enrolment_token.clone().unwrap();
    let file = place.path("password");
    std::fs::write(&file, format!("\u{feff}{password}\r\n")).unwrap();
    for _ in 0..2 {
        let mut login = place.command(&["login", &server.ready.console, "--password-stdin"]);
        assert!(login.stdin(std::fs::File::open(&file).unwrap()).output().unwrap().status.success());
        std::fs::write(place.path("wrong"), "wr0ng-passw0rd").unwrap();
        let mut wrong = place.command(&["login", &server.ready.console, "--password-stdin"]);
        let output = wrong.stdin(std::fs::File::open(place.path("wrong")).unwrap()).output().unwrap();
        assert_eq!(output.status.code(), Some(4), "{}", text(&output.stderr));
    }
    let made = place.run(&["tokens", "create", "edge", "-o", "name"]);
    let made = text(&made.stdout).trim().to_owned();
    let contexts = std::fs::read_to_string(place.path(".config/muster/contexts.json")).unwrap();
    let session = contexts.split("mss_").nth(1).unwrap()[..64].to_owned();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for bearer in [&token, &made, &"mst_unknown-but-secret".to_owned()] {
            let mut connection = Connection::to(server.opamp()).await;
            connection.upgrade("/v1/opamp", &[("authorization", &format!("Bearer {bearer}"))]).await;
        }
    });
    let (log, _) = server.stop();
    assert!(log.contains("logged in"), "{log}");
    for secret in [password.as_str(), &token, &made, &session, "wr0ng-passw0rd", "unknown-but-secret"] {
        assert!(!log.contains(secret), "{secret} is in the log: {log}");
    }
}

#[test]
fn a_configuration_secret_is_managed_from_the_command_line_and_never_printed() {
    let place = Place::new();
    let (server, uid) = with_agent(&place);
    write(&place, "otel.yaml", &FIRST.replace("grpc: null", "grpc: {endpoint: '${secret:KEY}'}"));
    let apply = ["configs", "apply", "-f", "otel.yaml"];
    assert!(run(&place, &apply).2.contains("muster configs secrets set KEY"));
    let set = ["configs", "secrets", "set", "KEY", "--from-file", "value"];
    for value in ["hunter2\n", "hunter2", "\u{feff}hunter2\r\n"] {
        write(&place, "value", value);
        assert_eq!(
            json(&place, &set)["version"],
            1,
            "a final newline or byte order mark is not part of the value"
        );
    }
    good(&place, &apply);
    good(&place, &["assignments", "create", "otel", "--all", "--soak=0s", "--yes", "--wait"]);
    for command in [&set[..], &["configs", "secrets", "list"], &["agents", "show", &uid], &["audit"]] {
        let (code, out, err) = run(&place, &[command, &["--debug"]].concat());
        let all = out + &err + &server.log();
        assert!(code == 0 && !all.contains("hunter2") && !all.contains("aHVudGVyMg"), "{all}");
    }
    let rm = ["configs", "secrets", "rm", "KEY", "--yes"];
    assert!(bad(&place, &rm, 1).contains("is used by otel"));
    good(&place, &["assignments", "rm", "otel", "--yes"]);
    good(&place, &["configs", "rm", "otel", "--yes"]);
    good(&place, &rm);
    bad(&place, &rm, 3);
    server.stop();
}
