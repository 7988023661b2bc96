//! The operator's commands against a running server: output formats and exit codes.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;

use opamp_proto::wire::{AgentDescription, AgentToServer, AnyValue, KeyValue, any_value::Value};
use serde_json::Value as Json;
use testkit::raw::Connection;

use crate::process::{Sandbox, Server, text};

/// Runs a command that must succeed.
fn run_ok(sandbox: &Sandbox, args: &[&str]) -> String {
    let output = sandbox.run(args);
    assert!(output.status.success(), "{args:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// Runs a command that must fail with `code`, and returns its standard error.
fn run_err(sandbox: &Sandbox, args: &[&str], code: i32) -> String {
    let output = sandbox.run(args);
    let err = text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{args:?}: {err}");
    assert!(err.starts_with("muster: ") && err.lines().count() <= 2, "{args:?}: {err}");
    err
}

fn report(name: &str, number: u8) -> AgentToServer {
    let value = Some(AnyValue { value: Some(Value::StringValue(name.to_owned())) });
    AgentToServer {
        instance_uid: vec![number; 16].into(),
        capabilities: 1,
        agent_description: Some(AgentDescription {
            identifying_attributes: vec![KeyValue { key: "service.name".to_owned(), value }],
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Enrols an agent over HTTP.
fn enrol_agent(server: &Server, name: &str, number: u8) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let token = format!("Bearer {}", server.ready.enrolment_token.as_deref().unwrap());
    runtime.block_on(async {
        let mut connection = Connection::to(server.opamp()).await;
        let response = connection.exchange(&[("authorization", &token)], &report(name, number)).await;
        assert_eq!(response.status, 200);
    });
}

#[test]
fn agents_are_listed_and_shown_in_every_format() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.log_in(&server, &[]).status.success());
    enrol_agent(&server, "web", 1);
    enrol_agent(&server, "d\u{1b}[31mb", 2);
    let uid = "01010101-0101-0101-0101-010101010101";

    let table = run_ok(&sandbox, &["agents", "list"]);
    assert!(table.starts_with("NAME") && table.contains("web") && table.contains(uid), "{table}");
    assert!(!table.contains('\u{1b}'), "an agent drives the terminal: {table:?}");
    assert_eq!(run_ok(&sandbox, &["agents", "list", "-o", "name", "-l", "service.name=web"]).trim(), uid);
    let json: Json = serde_json::from_str(&run_ok(&sandbox, &["agents", "list", "-o", "json"])).unwrap();
    assert_eq!((&json["total"], &json["items"][1]["name"]), (&2.into(), &"web".into()));
    assert!(run_ok(&sandbox, &["agents", "list", "-o", "yaml", "-q", "web"]).contains("    name: \"web\"\n"));
    assert_eq!(run_ok(&sandbox, &["agents", "list", "--state", "disconnected"]).trim(), "No agents match.");
    assert!(run_ok(&sandbox, &["agents", "show", "0101"]).contains("service.name = web (string)"));
    let json: Json = serde_json::from_str(&run_ok(&sandbox, &["agents", "show", uid, "-o", "json"])).unwrap();
    assert_eq!(json["description"]["identifying"][0]["value"], "web");

    assert!(
        run_err(&sandbox, &["agents", "show", "03030303-0303-0303-0303-030303030303"], 3)
            .contains("there is no agent")
    );
    assert!(run_err(&sandbox, &["agents", "show", "77"], 3).contains("begins with"));
    assert!(run_err(&sandbox, &["agents", "list", "-l", "a in ("], 2).starts_with("muster: --selector: "));
    assert!(run_err(&sandbox, &["agents", "list", "--state", "asleep"], 2).starts_with("muster: --state: "));
    server.stop();
}

#[test]
fn a_watched_list_is_printed_again_when_an_agent_arrives() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.log_in(&server, &[]).status.success());
    let (pipe, out) = std::io::pipe().unwrap();
    let mut watcher = sandbox.command(&["agents", "list", "--watch"]).stdout(out).spawn().unwrap();
    let mut lines = BufReader::new(pipe).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("No agents match."));
    enrol_agent(&server, "late-comer", 1);
    // This process no longer holds the write end, so the read ends if the watcher exits.
    assert!(lines.any(|line| line.contains("late-comer")));
    watcher.kill().unwrap();
    watcher.wait().unwrap();
    server.stop();
}

#[test]
fn tokens_are_created_listed_and_revoked() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.log_in(&server, &[]).status.success());
    let token = run_ok(&sandbox, &["tokens", "create", "edge", "--expires", "1h", "-o", "name"]);
    assert!(token.starts_with("mst_"), "{token}");
    let json: Json = serde_json::from_str(&run_ok(&sandbox, &["tokens", "list", "-o", "json"])).unwrap();
    let id = json["items"][0]["id"].as_str().unwrap().to_owned();
    assert_eq!(json["items"][0]["label"], "edge");
    assert!(!json.to_string().contains("mst_"));
    assert!(run_err(&sandbox, &["tokens", "revoke", &id], 2).contains("Revoke token"));
    assert!(run_ok(&sandbox, &["tokens", "revoke", &id, "--yes"]).contains(" revoked."));
    assert!(run_ok(&sandbox, &["tokens", "list"]).contains("revoked"));
    assert!(run_err(&sandbox, &["tokens", "revoke", "999", "--yes"], 3).contains("token 999 not found"));
    assert!(
        run_err(&sandbox, &["tokens", "create", "x", "--expires", "soon"], 2)
            .starts_with("muster: --expires: ")
    );
    assert!(run_err(&sandbox, &["tokens", "create", " "], 2).contains("label"));
    server.stop();
}

#[test]
fn logins_are_stored_with_mode_0600_and_the_environment_takes_precedence() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(run_err(&sandbox, &["agents", "list"], 4).contains("not logged in to any server"));
    assert!(sandbox.log_in(&server, &[]).status.success());
    let file = sandbox.path(".config/muster/contexts.json");
    assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    let contexts: Json = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    let (_, context) = contexts["contexts"].as_object().unwrap().iter().next().unwrap();
    let token = context["token"].as_str().unwrap().to_owned();

    let other = Sandbox::new();
    let url = server.ready.console.as_str();
    let with_env = |token: &str| {
        let mut command = other.command(&["agents", "list"]);
        command.env("MUSTER_URL", url).env("MUSTER_TOKEN", token).output().unwrap()
    };
    assert!(with_env(&token).status.success());
    let refused = with_env("mss_wrong");
    assert_eq!(refused.status.code(), Some(4));
    assert!(text(&refused.stderr).contains("muster login"), "{}", text(&refused.stderr));

    let debug = sandbox.run(&["--debug", "agents", "list"]);
    let err = text(&debug.stderr);
    assert!(err.contains("> GET ") && err.contains("Bearer ***") && !err.contains(&token), "{err}");
    assert!(run_ok(&sandbox, &["logout"]).contains("Logged out"));
    assert_eq!(with_env(&token).status.code(), Some(4));
    server.stop();
}

#[test]
fn login_and_connection_errors_include_hints() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&[]);
    let unknown = sandbox.log_in(&server, &[]);
    let err = text(&unknown.stderr);
    assert_eq!(unknown.status.code(), Some(4), "{err}");
    let fingerprint = err.split("--fingerprint ").nth(1).expect("a fingerprint").trim().to_owned();
    assert!(server.out().contains(&fingerprint), "{err}");
    let good_login = sandbox.log_in(&server, &["--fingerprint", &fingerprint]);
    assert!(good_login.status.success(), "{}", text(&good_login.stderr));
    run_ok(&sandbox, &["agents", "list"]);
    let pinned_wrongly = sandbox.log_in(&server, &["--fingerprint", &"ab".repeat(32)]);
    assert_eq!(pinned_wrongly.status.code(), Some(4), "{}", text(&pinned_wrongly.stderr));

    let opamp = server.ready.opamp.trim_end_matches("/v1/opamp").to_owned();
    let fingerprint = fingerprint.as_str();
    let err = run_err(
        &sandbox,
        &["agents", "list", "--url", &opamp, "--fingerprint", fingerprint, "--token", "x"],
        1,
    );
    assert!(err.contains("port 5050"), "{err}");
    let unreachable =
        run_err(&sandbox, &["agents", "list", "--url", "http://127.0.0.1:9", "--token", "x"], 1);
    assert!(unreachable.contains("cannot reach"), "{unreachable}");
    server.stop();
}

#[test]
fn version_completion_and_help_need_no_server() {
    let sandbox = Sandbox::new();
    assert!(run_ok(&sandbox, &["version"]).starts_with("muster 0."));
    assert!(run_ok(&sandbox, &["completion", "bash"]).contains("MUSTER_COMPLETE"));
    assert!(run_ok(&sandbox, &["--help"]).contains("agents"));
    assert_eq!(sandbox.run(&["agents", "fly"]).status.code(), Some(2));
}

#[test]
fn login_reports_a_wrong_scheme_or_port_before_the_trust_prompt() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&[]);
    let plain = run_err(&sandbox, &["login", &format!("http://{}", server.console()), "--password-stdin"], 1);
    assert!(plain.contains("This port serves HTTPS: use https:// instead of http://"), "{plain}");
    let opamp = run_err(&sandbox, &["login", &format!("https://{}", server.opamp()), "--password-stdin"], 1);
    assert!(opamp.contains("not found; the OpAMP endpoint is /v1/opamp"), "{opamp}");
    assert!(opamp.contains("Use the console URL") && !opamp.contains("fingerprint"), "{opamp}");
    let both = run_err(&sandbox, &["login", &format!("http://{}", server.opamp()), "--password-stdin"], 1);
    assert!(both.contains("use https://"), "{both}");
    server.stop();

    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    let secure =
        run_err(&sandbox, &["login", &format!("https://{}", server.console()), "--password-stdin"], 1);
    assert!(secure.contains("use http://"), "{secure}");
    server.stop();
}
