//! Staged rollouts through the API: strategies, canaries, approvals, budgets, and rollback across server restarts.

use bytes::Bytes;
use opamp_proto::wire::RemoteConfigStatuses::Applied;
use opamp_proto::wire::{self, AgentCapabilities as Bit};
use serde_json::{Value, json};
use testkit::{Operator, until_some};

use super::configs::{GOOD, assign, config, file, fleet, revise};
use super::offers::{Poller, until_state};
use crate::fixture::{TestServer, settings, simulate};
use crate::fleet::{first_admin, operator as log_in};

const ASSIGNMENT: &str = "/assignments/1";
const POISON: &str = "poison: {}\n";
/// Longer than any test.
const SOAK: u64 = 3600;

async fn roll_out(operator: &Operator, revision: u32, percent: u32, strategy: Value) -> Value {
    let request = json!({ "revision": revision, "batch_percent": percent, "strategy": strategy });
    operator.call_ok("POST", "/assignments/1/revision", request).await
}

/// Returns a polling agent that accepts remote configuration.
pub(crate) async fn poller(server: &TestServer, number: u8, extra_bits: &[Bit]) -> Poller {
    let bits = [&[Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig], extra_bits].concat();
    let mut agent = Poller::new(server, number, "amd64", &bits);
    agent.state.remote_config_status = Some(Default::default());
    agent.poll().await;
    agent
}

/// Polls until a configuration is offered, applies it and returns its first file.
pub(crate) async fn apply(agent: &mut Poller) -> Bytes {
    let offer = until_some("an offer", async || agent.poll().await.remote_config).await;
    let (last_remote_config_hash, status) = (offer.config_hash, Applied.into());
    agent.state.remote_config_status =
        Some(wire::RemoteConfigStatus { last_remote_config_hash, status, ..Default::default() });
    agent.poll().await;
    offer.config.unwrap().config_map.into_values().next().map(|file| file.body).unwrap_or_default()
}

pub(crate) async fn set_health(agent: &mut Poller, healthy: bool) {
    agent.state.health.as_mut().unwrap().healthy = healthy;
    agent.poll().await;
}

async fn until_phase(operator: &Operator, stage: u32, phase: &str) -> Value {
    operator
        .poll_until(phase, ASSIGNMENT, |one| {
            one["stage"]["number"] == stage && one["stage"]["phase"] == phase
        })
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_soaks_by_default_and_a_late_failure_rolls_it_back_and_calls_the_webhook() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let receiver = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hook = json!({ "name": "ops", "url": format!("http://{}/", receiver.local_addr().unwrap()) });
    operator.call_ok("POST", "/webhooks", hook).await;
    let mut agent = poller(&server, 1, &[]).await;
    config(&operator, GOOD).await;
    let created = operator.call_ok("POST", "/assignments", json!({ "config": "web", "selector": "" })).await;
    let strategy = &created["rollout_strategy"];
    assert_eq!(
        json!([strategy["soak_seconds"], strategy["later_soak_seconds"], strategy["on_failure"]]),
        json!([60, 15, "rollback"])
    );
    apply(&mut agent).await;
    assert!(until_phase(&operator, 1, "soaking").await["stage"]["soak_ends_at"].is_string());
    set_health(&mut agent, false).await;
    assert_eq!(apply(&mut agent).await, "");
    assert_eq!(until_state(&operator, ASSIGNMENT, "rolled back").await["pause"]["kind"], "health lost");
    let sent = operator.call_ok("GET", "/webhooks/ops/deliveries", Value::Null).await.to_string();
    assert!(
        sent.contains("rollout.rolled_back")
            && sent.contains("Rollout of web revision 1 rolled back: health lost"),
        "{sent}"
    );
}

#[tokio::test]
async fn a_canary_and_growing_stages_wait_for_approvals() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let agents = fleet(&server, &operator, &server.token(), 10).await;
    config(&operator, GOOD).await;
    let mut strategy =
        json!({ "soak_seconds": 0, "stages": [40], "canary": "host.name=host-7", "approval": "every" });
    let request = json!({ "config": "web", "selector": "", "strategy": strategy });
    assert_eq!(operator.call_ok("POST", "/assignments/preview", request).await["stages"], json!([1, 3, 6]));

    strategy["canary"] = "host.name=typo".into();
    assign(&operator, json!({ "strategy": strategy })).await;
    assert_eq!(until_state(&operator, ASSIGNMENT, "paused").await["pause"]["kind"], "no canary");
    assert_eq!(operator.call("POST", "/assignments/1/approve", Value::Null).await.0, 409);
    operator.call_ok("PATCH", ASSIGNMENT, json!({ "strategy": { "canary": "host.name=host-7" } })).await;
    operator.call_ok("POST", "/assignments/1/resume", Value::Null).await;
    for (stage, updated) in [(1, 1), (2, 4)] {
        until_phase(&operator, stage, "awaiting approval").await;
        assert_eq!(agents.iter().filter(|agent| !agent.offers().is_empty()).count(), updated);
        assert_eq!(agents[6].offers(), [GOOD]);
        operator.call_ok("POST", "/assignments/1/approve", Value::Null).await;
    }
    let is_done =
        |timeline: &Value| timeline["points"].as_array().unwrap().last().unwrap()["state"] == "done";
    let timeline = operator.poll_until("the end", "/assignments/1/timeline", is_done).await;
    let last = timeline["points"].as_array().unwrap().last().unwrap();
    assert_eq!(json!([last["stage"], last["released"], last["healthy"]]), json!([3, 10, 10]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_returns_each_agent_to_its_own_revision_across_server_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (operator, password) =
        (first_admin(&server).await, server.first_start.admin_password.clone().unwrap());
    let mut agents = [poller(&server, 1, &[]).await, poller(&server, 2, &[]).await];
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    for agent in &mut agents {
        apply(agent).await;
    }
    // An aborted rollout leaves agent 1 on revision 2.
    revise(&operator, "second: {}\n").await;
    roll_out(&operator, 2, 50, json!({ "canary": "host.name=host-1", "soak_seconds": SOAK })).await;
    apply(&mut agents[0]).await;
    operator.call_ok("POST", "/assignments/1/abort", json!({})).await;
    revise(&operator, POISON).await;
    roll_out(&operator, 3, 100, json!({ "on_failure": "rollback", "soak_seconds": SOAK })).await;
    for agent in &mut agents {
        assert_eq!(apply(agent).await, POISON);
    }

    let restart = async |server: TestServer, agents: &mut [Poller]| {
        server.stop().await;
        let server = TestServer::start(dir.path()).await;
        agents.iter_mut().for_each(|agent| agent.address = server.opamp);
        let operator = log_in(&server, &password).await;
        (server, operator)
    };
    let (server, operator) = restart(server, &mut agents).await;
    set_health(&mut agents[1], false).await;
    until_state(&operator, ASSIGNMENT, "rolling back").await;
    let (_server, operator) = restart(server, &mut agents).await;
    assert_eq!(apply(&mut agents[0]).await, "second: {}\n");
    assert_eq!(apply(&mut agents[1]).await, GOOD);
    let end = until_state(&operator, ASSIGNMENT, "rolled back").await;
    assert_eq!(json!([end["pause"]["kind"], end["stage"]["reverted"]]), json!(["health lost", 2]));

    // The same revision can be tried again.
    set_health(&mut agents[1], true).await;
    roll_out(&operator, 3, 100, json!({ "soak_seconds": 0 })).await;
    for agent in &mut agents {
        assert_eq!(apply(agent).await, POISON);
    }
    until_state(&operator, ASSIGNMENT, "done").await;
}

#[tokio::test]
async fn first_rollout_rolls_agents_back_to_their_previous_configurations() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agents = Vec::new();
    for number in 1..=4 {
        agents.push(poller(&server, number, &[]).await);
    }
    // Agent 1 has another assignment, agent 2 had one, agent 3 never did, and agent 4 was configured by another server.
    for (number, name) in [(1, "weaker"), (2, "former")] {
        operator
            .call_ok("POST", "/configs", json!({ "name": name, "files": file(&format!("{name}: 1\n")) }))
            .await;
        assign(&operator, json!({ "config": name, "selector": format!("host.name=host-{number}") })).await;
        apply(&mut agents[number - 1]).await;
    }
    operator.call_ok("DELETE", "/assignments/2", Value::Null).await;
    agents[3].state.remote_config_status.as_mut().unwrap().last_remote_config_hash = "foreign".into();
    agents[3].poll().await;
    config(&operator, POISON).await;
    let strategy = json!({ "on_failure": "rollback", "soak_seconds": SOAK });
    let path =
        format!("/assignments/{}", assign(&operator, json!({ "priority": 1, "strategy": strategy })).await);
    for agent in &mut agents {
        assert_eq!(apply(agent).await, POISON);
    }
    set_health(&mut agents[0], false).await;
    for (agent, expected) in agents.iter_mut().zip(["weaker: 1\n", "former: 1\n", ""]) {
        assert_eq!(apply(agent).await, expected);
    }
    let stage = &until_state(&operator, &path, "rolled back").await["stage"];
    assert_eq!(json!([stage["reverted"], stage["not_reverted"]]), json!([3, 1]));
    assert_eq!(agents[3].poll().await.remote_config, None, "it is not stopped with an empty configuration");
    assert_eq!(operator.call("DELETE", "/configs/former", Value::Null).await.0, 409);

    // The lower-priority assignment applies to its agent again until the rolled-back one is retried.
    operator.call_ok("POST", "/configs/weaker/revisions", json!({ "files": file("weaker: 2\n") })).await;
    roll_out(&operator, 2, 100, json!({})).await;
    assert_eq!(apply(&mut agents[0]).await, "weaker: 2\n");
    let retry = json!({ "revision": 1, "strategy": { "canary": "host.name=host-3" } });
    operator.call_ok("POST", &format!("{path}/revision"), retry).await;
    assert_eq!(apply(&mut agents[2]).await, POISON);
    assert_eq!(agents[0].poll().await.remote_config, None);
}

#[tokio::test]
async fn rollback_skips_a_revision_that_failed_on_the_agent() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let agents = fleet(&server, &operator, &server.token(), 1).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    until_state(&operator, ASSIGNMENT, "done").await;
    for (revision, body, on_failure, state) in
        [(2, POISON, "pause", "paused"), (3, "broken: 1\n", "rollback", "rolled back")]
    {
        revise(&operator, body).await;
        roll_out(&operator, revision, 50, json!({ "on_failure": on_failure })).await;
        until_state(&operator, ASSIGNMENT, state).await;
    }
    assert_eq!(agents[0].offers(), [GOOD, POISON, "broken: 1\n", GOOD]);
}

#[tokio::test]
async fn restart_loops_and_disconnects_use_up_the_failure_budget() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let mut raw = settings(dir.path());
    raw.rollout_patience = "1s".into();
    let server = TestServer::start_with(raw).await;
    let operator = first_admin(&server).await;
    let mut looping = poller(&server, 9, &[]).await;
    let mut agents: Vec<_> =
        (1..=2).map(|number| crate::fleet::agent(&server, &server.token(), number)).collect();
    operator.poll_until("the agents", "/overview", |overview| overview["agents"]["connected"] == 3).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({ "strategy": { "soak_seconds": SOAK, "failure_budget": "1" } })).await;
    apply(&mut looping).await;
    until_phase(&operator, 1, "soaking").await;
    let assignment = until_some("a restart loop", async || {
        looping.state.health.as_mut().unwrap().start_time_unix_nano += 1;
        looping.poll().await;
        Some(operator.call_ok("GET", ASSIGNMENT, Value::Null).await)
            .filter(|one| one["stage"]["failures"] == 1)
    });
    assert_eq!(assignment.await["state"], "rolling");
    let audit = operator.call_ok("GET", "/audit?action=assignment.failure", Value::Null).await.to_string();
    assert!(audit.contains("restart loop"), "{audit}");
    agents.pop();
    let pause = &until_state(&operator, ASSIGNMENT, "paused").await["pause"];
    assert_eq!(pause["kind"], "disconnected");
    assert!(
        pause["text"]
            .as_str()
            .unwrap()
            .ends_with("2 of 3 released agents failed, with a failure budget of 1")
    );
    operator
        .call_ok("PATCH", ASSIGNMENT, json!({ "strategy": { "soak_seconds": 2, "failure_budget": "0" } }))
        .await;
    operator.call_ok("POST", "/assignments/1/resume", Value::Null).await;
    until_state(&operator, ASSIGNMENT, "done").await;
}

#[tokio::test]
async fn an_invalid_strategy_names_its_field_and_changes_nothing() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, GOOD).await;
    for (field, value) in [
        ("soak_seconds", json!(604_801)),
        ("later_soak_seconds", json!(u64::MAX)),
        ("stages", json!([10, 10])),
        ("stages", json!([0, 50])),
        ("stages", json!([266])),
        ("stages", json!(Vec::from_iter(1..=21))),
        ("canary", json!("a in (")),
        ("approval", json!("some")),
        ("failure_budget", json!("100%")),
        ("on_failure", json!("retry")),
    ] {
        let new = json!({ "config": "web", "selector": "", "strategy": { field: value } });
        let (status, problem) = operator.call("POST", "/assignments", new).await;
        assert!(
            status == 422 && problem.to_string().contains(&format!("strategy.{field}")),
            "{status} {problem}"
        );
    }
    assert_eq!(operator.call_ok("GET", "/assignments", Value::Null).await["total"], 0);
}

async fn disconnect_gracefully(agent: &mut Poller) {
    agent.state.health =
        Some(wire::ComponentHealth { last_error: "Supervisor is shutdown".into(), ..Default::default() });
    agent.poll().await;
    agent.state.agent_disconnect = Some(Default::default());
    agent.poll().await;
}

#[tokio::test]
async fn graceful_disconnect_is_not_a_failure_and_gate_coverage_outlasts_the_rollout() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let mut raw = settings(dir.path());
    raw.rollout_patience = "1s".into();
    let server = TestServer::start_with(raw).await;
    let operator = first_admin(&server).await;
    let mut agents =
        [poller(&server, 1, &[]).await, poller(&server, 2, &[]).await, poller(&server, 3, &[]).await];
    config(&operator, GOOD).await;
    assign(&operator, json!({ "strategy": { "soak_seconds": SOAK } })).await;
    for agent in &mut agents {
        apply(agent).await;
    }
    until_phase(&operator, 1, "soaking").await;
    disconnect_gracefully(&mut agents[0]).await;
    operator.call_ok("POST", "/assignments/1/pause", json!({})).await;
    disconnect_gracefully(&mut agents[1]).await;
    operator.call_ok("PATCH", ASSIGNMENT, json!({ "strategy": { "soak_seconds": 3 } })).await;
    operator.call_ok("POST", "/assignments/1/resume", Value::Null).await;
    let end = operator.poll_until("the end", ASSIGNMENT, |one| one["state"] != "rolling").await;
    let gates = &end["gates"];
    assert_eq!(json!([end["state"], gates["agents"], gates["telemetry"]]), json!(["done", 3, 0]), "{end}");
}

#[tokio::test]
async fn a_component_that_turns_unhealthy_under_a_healthy_root_stops_the_rollout() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = poller(&server, 1, &[]).await;
    let report = async |agent: &mut Poller, exports: bool| {
        let node = |healthy| wire::ComponentHealth { healthy, ..Default::default() };
        let parts = [("exporter:broken".into(), node(false)), ("exporter:otlp".into(), node(exports))];
        let pipeline = wire::ComponentHealth { component_health_map: parts.into(), ..node(true) };
        agent.state.health.as_mut().unwrap().component_health_map =
            [("pipeline:logs".into(), pipeline)].into();
        agent.poll().await;
    };
    report(&mut agent, true).await;
    config(&operator, GOOD).await;
    let plan =
        operator.call_ok("POST", "/assignments/preview", json!({ "config": "web", "selector": "" })).await;
    let gap =
        plan["gates"]["telemetry_gap"].as_str().filter(|gap| gap.contains("muster supervisor")).unwrap();
    assert_eq!(
        plan["gates"],
        json!({ "agents": 1, "health": 1, "components": 1, "telemetry": 0, "telemetry_gap": gap, "validation": 0 })
    );
    assign(&operator, json!({ "strategy": { "soak_seconds": SOAK } })).await;
    apply(&mut agent).await;
    operator.poll_until("the gate", ASSIGNMENT, |one| one["gates"]["components"] == 1).await;
    report(&mut agent, false).await;
    let pause = &until_state(&operator, ASSIGNMENT, "paused").await["pause"];
    let text = "its component pipeline:logs / exporter:otlp became unhealthy";
    assert_eq!([&pause["kind"], &pause["text"]], ["health lost", text]);
}

#[tokio::test]
async fn a_revision_that_a_supervisor_rejects_is_offered_to_nobody_until_an_operator_resumes() {
    simulate();
    use wire::Message as _;
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = poller(&server, 1, &[]).await;
    let check = json!({ "selector": "", "files": file(GOOD) });
    assert_eq!(operator.call("POST", "/agents/validate-config", check).await.0, 409);
    let capabilities = vec![fleet_model::remote_config::VALIDATE_CAPABILITY.to_owned()];
    agent.state.custom_capabilities = Some(wire::CustomCapabilities { capabilities });
    agent.poll().await;
    config(&operator, POISON).await;
    assign(&operator, json!({ "strategy": { "soak_seconds": SOAK } })).await;
    let request = until_some("a request", async || agent.poll().await.custom_message).await;
    let candidate = wire::AgentRemoteConfig::decode(request.data.clone()).unwrap();
    assert_eq!(candidate.config.unwrap().config_map.into_values().next().unwrap().body, POISON);
    let response = wire::RemoteConfigStatus {
        last_remote_config_hash: candidate.config_hash,
        status: wire::RemoteConfigStatuses::Failed.into(),
        error_message: "unknown key".into(),
    };
    agent.state.custom_message =
        Some(wire::CustomMessage { data: response.encode_to_vec().into(), ..request });
    agent.poll().await;
    let paused = until_state(&operator, ASSIGNMENT, "paused").await;
    assert!(
        paused["pause"]["text"].as_str().unwrap().ends_with("no agent was offered it: unknown key"),
        "{paused}"
    );
    assert_eq!(agent.poll().await.remote_config, None);
    operator.call_ok("POST", "/assignments/1/resume", Value::Null).await;
    assert_eq!(apply(&mut agent).await, POISON);
}

#[tokio::test]
async fn an_sdks_file_keeps_its_type_and_its_rollout_has_no_gates_for_collectors() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agent = poller(&server, 1, &[]).await;
    let typed = json!({ "name": "sdk.yaml", "content_type": "application/yaml", "body": "sampler: 1\n" });
    operator.call_ok("POST", "/configs", json!({ "name": "sdk", "files": [typed] })).await;
    let edited = json!({ "files": [{ "name": "sdk.yaml", "body": "sampler: 2\n" }] });
    let revision = operator.call_ok("POST", "/configs/sdk/revisions", edited).await;
    assert_eq!(revision["files"][0]["content_type"], "application/yaml");
    let plan =
        operator.call_ok("POST", "/assignments/preview", json!({ "config": "sdk", "selector": "" })).await;
    let gates = &plan["gates"];
    assert_eq!(gates["health"], 1);
    assert!(
        ["components", "telemetry", "telemetry_gap", "validation"].iter().all(|it| gates[it].is_null()),
        "{gates}"
    );
}
