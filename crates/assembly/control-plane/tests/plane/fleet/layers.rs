//! Layers and variables: what each agent receives, and which rollout a failure is attributed to.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use testkit::sim_agent::uid;
use testkit::{Operator, SimAgent};

use super::configs::{agent_path, assign, file, fleet, until_config_state};
use crate::fixture::{TestServer, simulate};
use crate::fleet::{first_admin, operator as log_in};

const BASE: &str = "exporters: {otlp: {endpoint: a}}\n";

async fn start(dir: &tempfile::TempDir, agents: u32) -> (TestServer, Operator, Vec<SimAgent>) {
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let agents = fleet(&server, &operator, &server.token(), agents).await;
    (server, operator, agents)
}

/// Creates a configuration with these revisions.
async fn save(operator: &Operator, name: &str, bodies: &[&str]) {
    operator.call_ok("POST", "/configs", json!({ "name": name, "files": file(bodies[0]) })).await;
    for body in &bodies[1..] {
        operator.call_ok("POST", &format!("/configs/{name}/revisions"), json!({ "files": file(body) })).await;
    }
}

/// Assigns revision 1 to all agents in one batch, waits until it is done and returns the assignment's path.
async fn deliver(operator: &Operator, config: &str) -> String {
    let path = format!("/assignments/{}", assign(operator, json!({ "config": config, "revision": 1 })).await);
    until_state(operator, &path, "done").await;
    path
}

async fn until_state(operator: &Operator, path: &str, state: &str) -> Value {
    operator.poll_until(state, path, |one| one["state"] == state).await
}

async fn roll_out(operator: &Operator, path: &str, revision: u32, percent: u32, strategy: Value) {
    let request = json!({ "revision": revision, "batch_percent": percent, "strategy": strategy });
    operator.call_ok("POST", &format!("{path}/revision"), request).await;
}

async fn label(operator: &Operator, number: u32, labels: Value) {
    operator.call_ok("PUT", &format!("{}/labels", agent_path(number)), json!({ "labels": labels })).await;
}

async fn secret(operator: &Operator, name: &str, value: &str) {
    operator
        .call_ok(
            "PUT",
            &format!("/config-secrets/{name}?at_once=true"),
            json!({ "content": STANDARD.encode(value) }),
        )
        .await;
}

async fn rendered(operator: &Operator, number: u32) -> Value {
    operator.call_ok("GET", &format!("{}/config/rendered", agent_path(number)), Value::Null).await
}

/// Waits until the last offer to an agent satisfies `condition`, and the agent is in sync.
async fn until_running(
    operator: &Operator,
    agents: &[SimAgent],
    number: u32,
    condition: impl Fn(&str) -> bool,
) -> Value {
    let last = || agents[number as usize - 1].offers().pop().unwrap_or_default();
    operator
        .poll_until("the offer", &agent_path(number), |one| {
            condition(&last()) && one["config"]["state"] == "in sync"
        })
        .await
}

#[tokio::test]
async fn layers_merge_by_priority_and_the_preview_shows_their_conflicts() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, agents) = start(&dir, 2).await;
    save(&operator, "base", &[BASE]).await;
    save(&operator, "shop", &["receivers: {shop: }\nexporters: {otlp: {endpoint: shop}}\n"]).await;
    save(&operator, "audit", &["exporters: {otlp: {endpoint: audit}}\n"]).await;
    deliver(&operator, "base").await;
    let shop = deliver(&operator, "layer/shop").await;
    let request = json!({ "config": "layer/audit", "selector": "host.name=host-1", "priority": 1 });
    let preview = operator.call_ok("POST", "/assignments/preview", request.clone()).await;
    let conflict = json!([{ "id": "audit/shop/exporters.otlp.endpoint", "detail": "exporters.otlp.endpoint: audit overrides shop", "agents": 1 }]);
    assert_eq!((&preview["impact"]["conflicts"], &preview["gets"]), (&conflict, &json!(1)));
    assign(&operator, request).await;
    let merged = "exporters:\n  otlp:\n    endpoint: audit\nreceivers:\n  shop: null\n";
    let agent = until_running(&operator, &agents, 1, |body| body == merged).await;
    let rendering = rendered(&operator, 1).await;
    assert_eq!(
        (&rendering["files"], &rendering["hash"]),
        (&agent["offered"]["files"], &agent["offered"]["hash"])
    );
    assert_eq!(rendering["files"][0]["body"], merged);
    let names: Vec<_> = rendering["parts"].as_array().unwrap().iter().map(|part| &part["config"]).collect();
    assert_eq!(names, ["base", "shop", "audit"]);
    assert_eq!(rendering["parts"][1]["provides"], json!(["receivers.shop", "exporters.otlp"]));
    let one = operator.poll_until("the counts", &shop, |one| one["progress"]["applied"] == 2).await;
    assert_eq!((&one["layer"], &one["config"]), (&json!(true), &json!("shop")));

    assert_eq!(operator.call("DELETE", &shop, Value::Null).await.0, 409, "agents could not keep it");
    operator.call_ok("DELETE", &format!("{shop}?clear=true"), Value::Null).await;
    until_running(&operator, &agents, 2, |body| body == BASE).await;
    operator.poll_until("its removal", "/assignments", |all| all["total"] == 2).await;
    operator.call_ok("PUT", &format!("{}/config", agent_path(1)), json!({ "config": "base" })).await;
    until_running(&operator, &agents, 1, |body| body == BASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn labels_select_secrets_and_an_agent_without_a_value_keeps_what_it_has() {
    let dir = tempfile::tempdir().unwrap();
    let (server, operator, agents) = start(&dir, 3).await;
    // The agents report service.name, which must not count as a variable.
    let body = "exporters:\n  otlp:\n    a: ${secret:key-${var:service.name}}\n    b: ${attr:host.name}\n    \
                c: ${var:tier:-low}\n";
    save(&operator, "web", &[BASE, body]).await;
    for name in ["eu", "us", "agent-3"] {
        secret(&operator, &format!("key-{name}"), &format!("Zq8Xw-{name}")).await;
    }
    label(&operator, 1, json!({ "service.name": "eu" })).await;
    label(&operator, 2, json!({ "service.name": "us", "tier": "a: b" })).await;
    let path = deliver(&operator, "web").await;
    let request = json!({ "config": "web", "selector": "", "assignment": "1" });
    let preview = operator.call_ok("POST", "/assignments/preview", request).await;
    assert_eq!((&preview["gets"], &preview["incapable"]), (&json!(2), &json!(1)));
    assert_eq!(preview["impact"]["withheld"]["items"][0]["instance_uid"], uid(3).to_string());
    roll_out(&operator, &path, 2, 34, json!({})).await;
    until_state(&operator, &path, "done").await;
    let rendered_body =
        |key, host, tier| format!("exporters:\n  otlp:\n    a: {key:?}\n    b: {host:?}\n    c: {tier:?}\n");
    until_running(&operator, &agents, 2, |body| body == rendered_body("Zq8Xw-us", "host-2", "a: b")).await;
    let missing_variable = until_config_state(&operator, 3, "not configurable").await;
    assert!(
        missing_variable["config"]["reason"].as_str().unwrap().contains("variable service.name"),
        "{missing_variable}"
    );
    assert_eq!(agents[2].offers(), [BASE]);
    assert_eq!(operator.call("DELETE", "/config-secrets/key-us", Value::Null).await.0, 409);

    secret(&operator, "key-eu", "Zq8Xw-new").await;
    until_running(&operator, &agents, 1, |body| body == rendered_body("Zq8Xw-new", "host-1", "low")).await;
    assert_eq!(agents[1].offers().len(), 2, "another region's secret is no change");
    let rendering = rendered(&operator, 1).await;
    assert_eq!(rendering["files"][0]["body"], rendered_body("${secret:key-eu}", "host-1", "low"));
    assert_eq!(rendering["variables"][1], json!({ "key": "service.name", "value": "eu", "source": "label" }));
    label(&operator, 3, json!({ "service.name": "us" })).await;
    until_running(&operator, &agents, 3, |body| body == rendered_body("Zq8Xw-us", "host-3", "low")).await;

    // After a restart the hash is the same, and drift is judged against the agent's own values.
    let (token, password) = (server.token(), server.first_start.admin_password.clone().unwrap());
    drop(agents);
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    let hash = hex::decode(rendering["hash"].as_str().unwrap()).unwrap();
    let agent =
        SimAgent::start(server.opamp, &token, 1, Some((&hash, &rendered_body("Zq8Xw-new", "host-2", "low"))));
    let drifted = until_config_state(&operator, 1, "drifted").await;
    assert_eq!((&drifted["drift"][0]["path"], agent.offers().len()), (&json!("exporters.otlp.b"), 0));
    assert!(!drifted.to_string().contains("Zq8Xw"), "{drifted}");
}

#[tokio::test]
async fn a_failure_stops_only_the_layer_that_changed() {
    simulate();
    for (bad, kind) in [("broken", "failed"), ("poison", "health lost")] {
        let dir = tempfile::tempdir().unwrap();
        let (_server, operator, agents) = start(&dir, 2).await;
        save(&operator, "base", &[BASE, "exporters: {otlp: {endpoint: next}}\n"]).await;
        save(&operator, "shop", &[&format!("receivers: {{{bad}: }}\n")]).await;
        let base = deliver(&operator, "base").await;
        // The base's rollout stays open, and watches the agent that it has released.
        roll_out(&operator, &base, 2, 50, json!({ "approval": "first", "on_failure": "rollback" })).await;
        operator
            .poll_until("its first stage", &base, |one| one["stage"]["phase"] == "awaiting approval")
            .await;
        let strategy = json!({ "on_failure": "rollback", "soak_seconds": 0 });
        let id = assign(&operator, json!({ "config": "layer/shop", "strategy": strategy })).await;
        let layer = until_state(&operator, &format!("/assignments/{id}"), "rolled back").await;
        assert_eq!(layer["pause"]["kind"], kind);
        operator.call_ok("POST", &format!("{base}/approve"), Value::Null).await;
        assert_eq!(until_state(&operator, &base, "done").await["settled_revision"], 2);
        for number in [1, 2] {
            until_running(&operator, &agents, number, |body| body.contains("next") && !body.contains(bad))
                .await;
        }
    }
}

#[tokio::test]
async fn a_rollout_waits_for_agents_that_another_layer_is_testing() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, agents) = start(&dir, 1).await;
    save(&operator, "base", &[BASE]).await;
    for name in ["shop", "audit"] {
        save(&operator, name, &[&format!("receivers: {{{name}: }}\n")]).await;
    }
    deliver(&operator, "base").await;
    let staged =
        |name, soak| json!({ "config": name, "batch_percent": 50, "strategy": { "soak_seconds": soak } });
    assign(&operator, staged("layer/shop", 3600)).await;
    operator.poll_until("the soak", "/assignments/2", |one| one["stage"]["phase"] == "soaking").await;
    assign(&operator, staged("layer/audit", 0)).await;
    // A rollout that matches no agent finishes in the same pass in which the other could have released its agent.
    assign(&operator, json!({ "config": "base", "selector": "nobody" })).await;
    until_state(&operator, "/assignments/4", "done").await;
    assert_eq!(operator.call_ok("GET", "/assignments/3", Value::Null).await["stage"]["number"], 0);
    operator.call_ok("PATCH", "/assignments/2", json!({ "strategy": { "soak_seconds": 0 } })).await;
    until_state(&operator, "/assignments/3", "done").await;
    until_running(&operator, &agents, 1, |body| body.contains("shop") && body.contains("audit")).await;
}

#[tokio::test]
async fn a_layer_alone_never_replaces_a_configuration_that_an_agent_runs() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, operator, agents) = start(&dir, 1).await;
    let foreign = SimAgent::start(server.opamp, &server.token(), 2, Some((b"other", BASE)));
    operator.poll_until("both agents", "/overview", |overview| overview["agents"]["connected"] == 2).await;
    save(&operator, "shop", &["receivers: {a: }\n", "receivers: {b: }\n"]).await;
    let path = deliver(&operator, "layer/shop").await;
    roll_out(&operator, &path, 2, 50, json!({})).await;
    until_running(&operator, &agents, 1, |body| body == "receivers: {b: }\n").await;
    let needs_base =
        |page: &Value| page["items"][0]["error"].as_str().is_some_and(|it| it.contains("assign a base"));
    operator.poll_until("the reason", &format!("{path}/agents?state=not_configurable"), needs_base).await;
    operator.call_ok("DELETE", &format!("{path}?clear=true"), Value::Null).await;
    operator.poll_until("its removal", "/assignments", |all| all["total"] == 0).await;
    assert_eq!((agents[0].offers().pop().unwrap().as_str(), foreign.offers().len()), ("{}\n", 0));
}

#[tokio::test]
async fn a_new_variable_and_a_new_secret_roll_out_in_stages_and_roll_back() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, agents) = start(&dir, 4).await;
    for (name, value) in [("KEY", "Zq8Xw-old"), ("KEY-2", "Zq8Xw-poison"), ("KEY-3", "Zq8Xw-new")] {
        secret(&operator, name, value).await;
    }
    save(&operator, "base", &["exporters:\n  otlp:\n    a: ${secret:KEY}\n    b: ${var:region:-eu}\n"]).await;
    deliver(&operator, "base").await;
    let values = |key: &str| json!([{ "name": "muster-variables.yaml", "body": format!("variables: {{region: us}}\nsecrets: {{KEY: {key}}}") }]);
    let (status, _) =
        operator.call("POST", "/configs", json!({ "name": "values", "files": values("NONE") })).await;
    assert_eq!(status, 422);
    operator.call_ok("POST", "/configs", json!({ "name": "values", "files": values("KEY-2") })).await;
    let strategy = json!({ "on_failure": "rollback", "soak_seconds": 0 });
    assign(&operator, json!({ "config": "layer/values", "batch_percent": 25, "strategy": strategy })).await;
    until_state(&operator, "/assignments/2", "rolled back").await;
    let mut offers: Vec<_> = agents.iter().map(|agent| agent.offers().len()).collect();
    offers.sort_unstable();
    assert_eq!(offers, [1, 1, 1, 3], "one agent tried it and returned");
    operator.call_ok("POST", "/configs/values/revisions", json!({ "files": values("KEY-3") })).await;
    roll_out(&operator, "/assignments/2", 2, 50, json!({})).await;
    for number in 1..=4 {
        until_running(&operator, &agents, number, |body| {
            body.contains("Zq8Xw-new") && body.contains("\"us\"")
        })
        .await;
    }
}

#[tokio::test]
async fn a_layer_whose_removal_waits_for_a_disconnected_agent_can_be_rolled_out_anew() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut agents) = start(&dir, 2).await;
    save(&operator, "base", &[BASE]).await;
    save(&operator, "shop", &["receivers: {shop: }\n"]).await;
    deliver(&operator, "base").await;
    let shop = deliver(&operator, "layer/shop").await;
    drop(agents.pop());
    operator.poll_until("its absence", &agent_path(2), |one| one["state"] != "connected").await;

    operator.call_ok("DELETE", &format!("{shop}?clear=true"), Value::Null).await;
    until_running(&operator, &agents, 1, |body| body == BASE).await;
    let counts =
        |one: &Value| ["applied", "waiting", "applying", "offline"].map(|it| one["progress"][it].clone());
    operator.poll_until("the counts", &shop, |one| counts(one) == [1, 0, 0, 1]).await;

    assign(&operator, json!({ "config": "layer/shop", "revision": 1 })).await;
    until_running(&operator, &agents, 1, |body| body.contains("shop")).await;
}
