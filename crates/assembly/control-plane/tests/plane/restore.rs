//! Collectors with a pre-existing configuration: rollbacks restore it, plans list the Collectors that would stop, and a
//! stopped Collector is not in sync.

use serde_json::{Value, json};
use testkit::{Operator, until_some};

use crate::fixture::{TestServer, config as effective, uid, wait_for_agent};
use crate::fleet::configs::{assign, config, revise};
use crate::fleet::offers::{Poller, until_state};
use crate::fleet::rollout_gates::{apply, poller, set_health};
use crate::fleet::{first_admin, operator as log_in};

const SUPERVISOR: &str = "extensions: {opamp: {server: {ws: {endpoint: 'ws://127.0.0.1:4711/v1/opamp'}}}}\n";
const PIPELINE: &str = "receivers: {otlp: {}}\nexporters: {debug: {}}\n\
                        service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}\n";

/// Starts an agent whose effective configuration is `body` and waits until that is stored. `hash` is the hash of a
/// configuration from another server.
async fn agent_running(server: &TestServer, number: u8, body: &str, hash: &'static str) -> Poller {
    let mut agent = poller(server, number, &[]).await;
    agent.state.effective_config = Some(effective("", body));
    agent.state.remote_config_status.as_mut().unwrap().last_remote_config_hash = hash.into();
    agent.poll().await;
    let is_stored = |agent: &fleet_api::agents::AgentDetail| {
        json!(agent.effective_config).to_string().contains("service:")
    };
    wait_for_agent(&server.admin().await, number, "its effective configuration", is_stored).await;
    agent
}

async fn until_config(operator: &Operator, number: u8, state: &str, reason: &str) {
    let predicate = |agent: &Value| {
        agent["config"]["state"] == state
            && agent["config"]["reason"].as_str().unwrap_or_default().contains(reason)
    };
    operator.poll_until(reason, &format!("/agents/{}", uid(number)), predicate).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_rollout_rolls_back_to_pre_existing_configurations() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (operator, password) =
        (first_admin(&server).await, server.first_start.admin_password.clone().unwrap());
    operator.call_ok("PUT", "/config-secrets/key", json!({ "content": "czNjcmV0LXZhbHVl" })).await;
    let mut agents = [
        agent_running(&server, 1, &format!("{SUPERVISOR}{PIPELINE}"), "").await,
        agent_running(&server, 2, &format!("{SUPERVISOR}{PIPELINE}x: s3cret-value\n"), "foreign").await,
        agent_running(&server, 3, &format!("{SUPERVISOR}{PIPELINE}x: '[REDACTED]'\n"), "foreign").await,
        agent_running(&server, 4, &format!("{SUPERVISOR}service: {{}}\n"), "").await,
    ];
    config(&operator, "poison: {}\n").await;
    assign(&operator, json!({ "strategy": { "on_failure": "rollback", "soak_seconds": 3600 } })).await;
    for agent in &mut agents {
        apply(agent).await;
    }
    set_health(&mut agents[0], false).await;
    until_state(&operator, "/assignments/1", "rolling back").await;
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    agents.iter_mut().for_each(|agent| agent.address = server.opamp);

    assert_eq!(apply(&mut agents[0]).await, "{}\n", "the empty map would stop it");
    until_config(&operator, 1, "unmanaged", "runs what it ran before").await;
    let body = String::from_utf8(apply(&mut agents[1]).await.to_vec()).unwrap();
    assert!(body.contains("s3cret-value") && body.contains("- otlp") && !body.contains("4711"), "{body}");
    assert_eq!(agents[2].poll().await.remote_config, None);
    until_config(&operator, 3, "unmanaged", "cannot be rebuilt").await;
    assert_eq!(apply(&mut agents[3]).await, "");
    until_config(&operator, 4, "unmanaged", "may be stopped").await;
    let stage = &until_state(&operator, "/assignments/1", "rolled back").await["stage"];
    assert_eq!(json!([stage["reverted"], stage["not_reverted"]]), json!([3, 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plans_name_the_collectors_that_stop_and_a_stopped_one_is_not_in_sync() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = poller(&server, 1, &[]).await;
    agent.state.effective_config = None;
    config(&operator, PIPELINE).await;
    assign(&operator, json!({})).await;
    apply(&mut agent).await;
    let clear = operator.call_ok("GET", "/assignments/1/clear-preview", Value::Null).await;
    assert_eq!(clear["stopped_collectors"]["items"][0]["host"], "host-1");
    revise(&operator, "# nothing\n").await;
    let stopped = async |revision: u32| {
        let request = json!({ "config": "web", "revision": revision, "selector": "", "assignment": "1" });
        operator.call_ok("POST", "/assignments/preview", request).await["impact"]["stopped_collectors"]["total"]
            .take()
    };
    until_some("the Collector in the preview", async || (stopped(2).await == 1).then_some(())).await;
    assert_eq!(stopped(1).await, 0);

    operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2 })).await;
    apply(&mut agent).await;
    agent.state.health.as_mut().unwrap().status = "no configuration".into();
    agent.poll().await;
    until_config(&operator, 1, "drifted", "it is stopped").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clearing_does_not_stop_a_collector_that_never_had_the_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut configured = poller(&server, 1, &[]).await;
    config(&operator, PIPELINE).await;
    assign(&operator, json!({})).await;
    apply(&mut configured).await;
    operator.call_ok("DELETE", "/assignments/1?clear=true", Value::Null).await;
    let mut newcomer = poller(&server, 2, &[]).await;
    until_config(&operator, 2, "unmanaged", "nothing from this rollout").await;
    assert_eq!(newcomer.poll().await.remote_config, None);
    assert_eq!(apply(&mut configured).await, "");
    operator.poll_until("its end", "/assignments", |all| all["total"] == 0).await;
}
