//! The host protocol from end to end, without root or Docker: the real agent against the built server and its CLI.

use host_agent::{JoinOptions, Options};
use host_proto::Secret;
use host_proto::join::TrustAnchor;

use crate::configs::{json, run_ok};
use crate::process::{Sandbox, text, wait_until_some};

#[test]
fn a_host_agent_joins_over_tls_caches_its_desired_state_and_learns_of_its_removal() {
    let sandbox = Sandbox::new();
    let server = sandbox.server(&[]);
    let ca_file = server.ready.ca_file.as_ref().unwrap();
    let refusal = text(&sandbox.log_in(&server, &[]).stderr);
    let (_, fingerprint) = refusal.split_once("--fingerprint ").unwrap();
    let login = sandbox.log_in(&server, &["--fingerprint", fingerprint.trim()]);
    assert!(login.status.success(), "{}", text(&login.stderr));

    std::fs::write(sandbox.path("machine-id"), "machine-1\n").unwrap();
    // No engine and no firewall, so the agent changes nothing on this machine.
    let options = Options {
        identity: sandbox.path("agent.json"),
        data_dir: sandbox.path("agent"),
        run_dir: sandbox.path("run"),
        docker: sandbox.path("no-engine.sock"),
        machine_id: sandbox.path("machine-id"),
        nft: vec!["/bin/true".to_owned()],
        ..Options::default()
    };
    let join = JoinOptions {
        agent: options.clone(),
        server: server.ready.console.clone(),
        token: Secret::new(json(&sandbox, &["hosts", "add", "one"])["token"].as_str().unwrap()),
        trust: vec![TrustAnchor::Ca { pem: std::fs::read_to_string(ca_file).unwrap() }],
        name: None,
        format: None,
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(host_agent::join(&join)).unwrap();
    runtime.spawn(host_agent::run(options.clone(), std::future::pending()));

    let host = || json(&sandbox, &["hosts", "show", "one"]);
    wait_until_some(|| host().to_string(), || (host()["state"] == "online").then_some(()));
    wait_until_some(|| server.log(), || options.cache().exists().then_some(()));

    let scoped = json(&sandbox, &["api-tokens", "create", "team", "--host-selector", "*"]);
    let mut show = sandbox.command(&["hosts", "show", "one"]);
    let shown = show.env("MUSTER_TOKEN", scoped["token"].as_str().unwrap()).output().unwrap();
    assert!(text(&shown.stdout).contains("online"), "a scoped user sees it: {}", text(&shown.stderr));

    run_ok(&sandbox, &["hosts", "rm", "one", "--yes"]);
    let status = || host_agent::status(&options).unwrap().running;
    wait_until_some(|| format!("{:?}", status()), || status().filter(|status| status.removed));
}
