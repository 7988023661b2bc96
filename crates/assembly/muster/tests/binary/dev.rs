//! `muster dev`: live demo agents and a logged-in CLI from one command.

use serde_json::Value as Json;

use crate::configs::{BASE_CONFIG, json, run_err, run_ok, write};
use crate::process::{Sandbox, Server, wait_until_some};

fn start(sandbox: &Sandbox) -> Server {
    sandbox.start(sandbox.command(&[
        "dev",
        "--no-demo-fleet",
        "--opamp-listen",
        "127.0.0.1:0",
        "--listen",
        "127.0.0.1:0",
    ]))
}

/// Waits for the demo agent to connect and returns it as the CLI lists it.
fn demo_agent(sandbox: &Sandbox) -> Json {
    let list = || sandbox.run(&["agents", "list", "-o", "json", "--state", "connected"]);
    let diagnostics = || format!("{:?}", list());
    wait_until_some(diagnostics, || {
        let page: Json = serde_json::from_slice(&list().stdout).ok()?;
        Some(page["items"][0].clone()).filter(|agent| agent["healthy"] == true)
    })
}

#[test]
fn dev_shows_a_live_agent_and_the_command_line_is_logged_in() {
    let sandbox = Sandbox::new();
    let server = start(&sandbox);
    let agent = demo_agent(&sandbox);
    assert_eq!((&agent["name"], &agent["transport"]), (&"demo-agent".into(), &"websocket".into()));
    let uid = agent["instance_uid"].as_str().unwrap().to_owned();
    let shown = sandbox.run(&["agents", "show", "demo-agent", "-o", "json"]);
    let shown: Json = serde_json::from_slice(&shown.stdout).unwrap();
    assert_eq!(shown["instance_uid"], uid.as_str(), "the only one of that name");
    assert_eq!(shown["health"]["components"].as_object().unwrap().len(), 3);
    let file = &shown["effective_config"]["files"][0];
    assert!(
        file["redacted"] == true && !file["body"].as_str().unwrap().contains("not-a-real-token"),
        "{file}"
    );
    let password = server.ready.admin_password.clone().unwrap();
    let (_, out) = server.stop();
    assert!(out.contains(&password) && out.contains("muster agents list"), "{out}");
    assert!(out.contains("host      none: disabled by --no-demo-host"), "{out}");

    let server = start(&sandbox);
    let again = demo_agent(&sandbox);
    assert_eq!(again["instance_uid"], uid.as_str(), "the demo agent kept its identity");
    let (_, out) = server.stop();
    assert!(
        out.contains("admin reset-login --data-dir ./var/dev resets") && !out.contains(&password),
        "{out}"
    );
}

#[test]
fn dev_falls_back_to_another_port_and_reports_it() {
    let sandbox = Sandbox::new();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let args = ["dev", "--no-demo-agent", "--opamp-listen", "127.0.0.1:0", "--listen", &address.to_string()];
    let server = sandbox.start(sandbox.command(&args));
    assert_ne!(server.ready.console, format!("http://{address}"));
    let (_, out) = server.stop();
    assert!(out.contains(&format!("--listen: port {} is in use", address.port())), "{out}");
}

#[test]
fn demo_agent_reapplies_its_configuration_after_a_restart() {
    let sandbox = Sandbox::new();
    let server = start(&sandbox);
    demo_agent(&sandbox);
    write(&sandbox, "otel.yaml", BASE_CONFIG);
    run_ok(&sandbox, &["configs", "apply", "-f", "otel.yaml"]);
    let create =
        ["assignments", "create", "otel", "-l", "service.name=demo-agent", "--soak=0s", "--yes", "--wait"];
    assert_eq!(json(&sandbox, &create)["progress"]["applied"], 1);
    server.stop();

    let server = start(&sandbox);
    let uid = demo_agent(&sandbox)["instance_uid"].as_str().unwrap().to_owned();
    let shown = || json(&sandbox, &["agents", "show", &uid]);
    let diagnostics = || shown().to_string();
    let agent = wait_until_some(diagnostics, || {
        let agent = shown();
        let files = agent["effective_config"]["files"].to_string();
        (files.contains("debug") && agent["config"]["state"] == "in sync").then_some(agent)
    });
    assert_eq!(agent["drift"].as_array().map_or(0, Vec::len), 0, "{agent}");
    server.stop();
}

/// Starts `muster dev` with more flags, and waits for its last line.
fn start_with(sandbox: &Sandbox, flags: &[&str]) -> Server {
    let args = [&["dev", "--opamp-listen", "127.0.0.1:0", "--listen", "127.0.0.1:0"], flags].concat();
    let mut command = sandbox.command(&args);
    // Keeps an installed Collector out of the test.
    command.env("PATH", "");
    let server = sandbox.start(command);
    wait_until_some(|| server.log(), || server.out().contains("Ctrl-C stops").then_some(()));
    server
}

#[test]
fn demo_fleet_survives_a_restart_and_no_demo_is_empty() {
    let sandbox = Sandbox::new();
    let in_sync = || {
        let list = || json(&sandbox, &["agents", "list", "-l", "label:demo=simulated"]);
        wait_until_some(
            || list().to_string(),
            || {
                let agents = list()["items"].as_array()?.clone();
                let is_ready = |it: &Json| it["state"] == "connected" && it["config"]["state"] == "in sync";
                (agents.len() >= 36 && agents.iter().all(is_ready)).then_some(agents.len())
            },
        )
    };
    let server = start_with(&sandbox, &[]);
    assert_eq!(in_sync(), 36);
    let (_, out) = server.stop();
    assert!(out.contains("36 simulated Collectors") && out.contains("collector none: no otelcol"), "{out}");

    let server = start_with(&sandbox, &["--no-demo"]);
    for noun in ["agents", "configs", "assignments"] {
        assert_eq!(json(&sandbox, &[noun, "list"])["total"], 0, "{noun}");
    }
    assert!(run_err(&sandbox, &["dev", "bad-rollout"], 1).contains("no demo fleet"));
    server.stop();

    let server = start_with(&sandbox, &[]);
    assert_eq!(in_sync(), 36, "the agents kept their identities");
    assert_eq!(json(&sandbox, &["assignments", "list"])["total"], 1);
    server.stop();
}

#[test]
fn real_server_and_its_data_get_no_demo() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&["--insecure-http"]);
    assert!(sandbox.log_in(&server, &[]).status.success());
    let error = run_err(&sandbox, &["dev", "bad-rollout", "--url", &server.ready.console], 1);
    assert!(error.contains("is not a demo server"), "{error}");
    server.stop();

    let (_, out) = start_with(&sandbox, &["--data-dir", "data"]).stop();
    assert!(!out.contains("simulated") && !out.contains("/login#"), "{out}");
}
