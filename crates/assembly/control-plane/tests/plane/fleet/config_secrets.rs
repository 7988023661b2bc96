//! Secrets in configurations: a referenced value reaches agents and nobody else, and inline ones are masked.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use opamp_proto::wire::{AgentToServer, ComponentHealth, RemoteConfigStatus, RemoteConfigStatuses};
use serde_json::{Value, json};
use testkit::{Operator, SimAgent};

use super::configs::{GOOD, agent_path, assign, config, file, fleet, revise, until_config_state};
use super::rollout_status::{configurable, offer};
use crate::fixture::{self, TestServer, attribute, simulate, stored_text, uid};
use crate::fleet::{first_admin, operator as log_in};

/// No key here suggests a secret.
pub(super) const BODY: &str = "exporters:\n  otlp:\n    authority: ${secret:KEY}\n    endpoint: a:1\n";
/// A substring of every secret value.
const MARKER: &str = "Zq8Xw";

async fn set(operator: &Operator, value: &str) -> Value {
    operator
        .call_ok("PUT", "/config-secrets/KEY?at_once=true", json!({ "content": STANDARD.encode(value) }))
        .await
}

async fn assert_hidden(operator: &Operator, agent: &str) {
    let agent_paths = ["", "/timeline", "/messages"].map(|tail| format!("{agent}{tail}"));
    let shared = [
        "/agents",
        "/overview",
        "/audit",
        "/config-secrets",
        "/configs/web",
        "/configs/web/diff",
        "/configs/web/revisions",
        "/assignments",
        "/assignments/1/agents",
    ];
    for path in agent_paths.iter().map(String::as_str).chain(shared) {
        let response = operator.call_ok("GET", path, Value::Null).await.to_string();
        assert!(!response.contains(MARKER), "{path}: {response}");
    }
}

/// Makes agent 1 report a failure with `text` in every free-text field, and waits until it is stored.
async fn fail_with(server: &TestServer, operator: &Operator, text: &str) -> String {
    let path = format!("/agents/{}", uid(1));
    let (mut socket, hash) = offer(server, operator, 10).await;
    operator.call_ok("GET", &format!("{path}/messages"), Value::Null).await;
    let inner = ComponentHealth { status: text.into(), last_error: text.into(), ..Default::default() };
    let mut report = AgentToServer {
        health: Some(ComponentHealth {
            component_health_map: [("otlp".into(), inner.clone())].into(),
            ..inner
        }),
        remote_config_status: Some(RemoteConfigStatus {
            last_remote_config_hash: hash,
            status: RemoteConfigStatuses::Failed.into(),
            error_message: text.into(),
        }),
        effective_config: Some(fixture::config("", &format!("note: {text:?}"))),
        ..configurable(1)
    };
    report.agent_description.as_mut().unwrap().non_identifying_attributes.push(attribute("note", text));
    socket.round_trip(&report).await;
    operator.poll_until("the report", &path, |agent| agent["healthy"] == false).await;
    operator.poll_until("the pause", "/assignments/1", |one| one["state"] == "paused").await;
    path
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_reaches_agents_when_set_or_rotated_and_is_never_shown_or_stored_in_clear() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let agents = fleet(&server, &operator, &server.token(), 1).await;
    operator.call_ok("GET", &format!("{}/messages", agent_path(1)), Value::Null).await;
    set(&operator, "Zq8Xw: \"$1\"\n#").await;
    config(&operator, BODY).await;
    assign(&operator, json!({})).await;
    let before = operator.poll_until("its report", &agent_path(1), |agent| agent["drift"] == json!([])).await;
    assert_eq!(set(&operator, "Zq8Xw-2").await["used_by"], json!(["web"]));
    assert_eq!(set(&operator, "Zq8Xw-2").await["version"], 2, "the same value is not a new version");
    let hash = until_config_state(&operator, 1, "in sync").await["offered"]["hash"].clone();
    assert_ne!(hash, before["offered"]["hash"]);
    let offers = [r#""Zq8Xw: \"$$1\"\n#""#, r#""Zq8Xw-2""#].map(|value| BODY.replace("${secret:KEY}", value));
    assert_eq!(agents[0].offers(), offers);
    assert_hidden(&operator, &agent_path(1)).await;
    let import = json!({ "agent": before["instance_uid"], "name": "copy" });
    let copy = operator.call_ok("POST", "/configs/import", import).await.to_string();
    assert!(copy.contains("${secret:KEY}") && !copy.contains(MARKER), "{copy}");
    assert_eq!(operator.call_ok("GET", "/audit?object=config-secret", Value::Null).await["total"], 2);

    // After a restart the hash is the same, the old value is still recognised, and real drift is found beside it.
    drop(agents);
    let (token, password) = (server.token(), server.first_start.admin_password.clone().unwrap());
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    let (hash, effective) = (hex::decode(hash.as_str().unwrap()).unwrap(), offers[0].replace("a:1", "b:2"));
    let agent = SimAgent::start(server.opamp, &token, 1, Some((&hash, &effective)));
    assert_eq!(
        until_config_state(&operator, 1, "drifted").await["drift"][0]["path"],
        "exporters.otlp.endpoint"
    );
    assert!(agent.offers().is_empty());
    assert_hidden(&operator, &agent_path(1)).await;
    server.stop().await;
    assert!(!stored_text(dir.path()).contains(MARKER));
}

#[tokio::test]
async fn rotated_and_removed_values_are_hidden_in_errors_health_and_attributes() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    set(&operator, "Zq8Xw-1").await;
    set(&operator, "Zq8Xw-2").await;
    operator.call_ok("DELETE", "/config-secrets/KEY", Value::Null).await;
    let agent = fail_with(&server, &operator, "tried Zq8Xw-1 and Zq8Xw-2").await;
    assert_hidden(&operator, &agent).await;
}

#[tokio::test]
async fn inline_credentials_are_masked_in_text_from_agents_and_operators() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let text = "cannot reach postgres://u:Zq8Xw@db or u:Zq8Xw@tcp(db)/x";
    let agent = fail_with(&server, &operator, text).await;
    operator.call_ok("POST", "/assignments/1/abort", json!({ "reason": text })).await;
    operator.call_ok("PATCH", "/configs/web", json!({ "description": text })).await;
    let datadog =
        |key| format!("exporters: {{datadog: {{api: {{key: {key}}}}}}}\nservice: {{pipelines: {{}}}}");
    revise(&operator, &datadog(MARKER)).await;
    let revision = json!({ "files": file(&datadog("other")), "message": text });
    operator.call_ok("POST", "/configs/web/revisions", revision).await;
    assert_hidden(&operator, &agent).await;
}

#[tokio::test]
async fn a_secret_that_equals_ordinary_text_causes_no_drift() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 1).await;
    set(&operator, "otlp").await;
    config(&operator, BODY).await;
    assign(&operator, json!({})).await;
    operator.poll_until("no drift", &agent_path(1), |agent| agent["drift"] == json!([])).await;
}

#[tokio::test]
async fn a_missing_secret_is_refused_and_one_in_use_cannot_be_removed() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let assert_rejected = async |method: &str, path: &str, body: Value, expected: u16, detail: &str| {
        let (status, problem) = operator.call(method, path, body).await;
        assert!(status == expected && problem["detail"].as_str().unwrap().contains(detail), "{problem}");
    };
    let (missing, path) = ("collector.yaml:3:16: secret \"KEY\" not found", "/config-secrets/KEY");
    assert_rejected("POST", "/configs", json!({ "name": "web", "files": file(BODY) }), 422, missing).await;
    assert_rejected("PUT", path, json!({ "content": "/w==" }), 422, "UTF-8").await;
    assert_rejected("PUT", path, json!({ "content": "" }), 422, "blank").await;
    assert_rejected("PUT", "/config-secrets/a:b", json!({ "content": "YQ==" }), 400, "a secret name").await;
    set(&operator, MARKER).await;
    config(&operator, BODY).await;
    assert_rejected("DELETE", path, Value::Null, 409, "is used by web").await;
    assign(&operator, json!({})).await;
    revise(&operator, GOOD).await;
    assert_rejected("DELETE", path, Value::Null, 409, "is used by web").await;
    operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2 })).await;
    operator.call_ok("DELETE", path, Value::Null).await;
    assert_rejected("DELETE", path, Value::Null, 404, "not found").await;
    assert_rejected("POST", "/assignments/1/revision", json!({ "revision": 1 }), 409, missing).await;
    assert_rejected(
        "POST",
        "/assignments",
        json!({ "config": "web", "revision": 1, "selector": "" }),
        409,
        missing,
    )
    .await;
    assert_eq!(set(&operator, MARKER).await["version"], 2);
}

#[tokio::test]
async fn a_scoped_operator_stages_no_value_for_the_agents_of_others() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    set(&admin, "Zq8Xw-1").await;
    config(&admin, BODY).await;
    assign(&admin, json!({})).await;
    let password = "a password that is long enough";
    let scope = json!({ "agents": ["team=ant"], "configs": ["KEY*"] });
    let user = json!({ "name": "ant", "role": "operator", "password": password, "scope": scope });
    admin.call_ok("POST", "/users", user).await;
    let ant = Operator::log_in(server.console, "ant", password).await;
    let value = json!({ "content": STANDARD.encode("Zq8Xw-2") });
    let (status, refusal) = ant.call("PUT", "/config-secrets/KEY", value).await;
    assert!(status == 403 && refusal.to_string().contains("beyond your scope"), "{refusal}");
    assert_eq!(admin.call_ok("GET", "/assignments", Value::Null).await["total"], 1);
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_staged_value_reaches_one_stage_if_it_fails_and_becomes_the_secret_if_it_passes() {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let agents = fleet(&server, &operator, &server.token(), 3).await;
        set(&operator, "Zq8Xw-1").await;
        config(&operator, BODY).await;
        assign(&operator, json!({})).await;
        operator.poll_until("the first rollout", "/assignments/1", |one| one["state"] == "done").await;
        let stage = async |value: &str, state: &str| {
            let body = json!({ "content": STANDARD.encode(value) });
            let secret = operator.call_ok("POST", "/config-secrets/KEY/rollouts", body).await;
            let path = format!("/assignments/{}", secret["rollouts"][0].as_str().unwrap());
            tokio::time::sleep(Duration::from_mins(10)).await;
            operator.poll_until(state, &path, |one| one["state"] == state).await;
        };
        let all_run = |value: &str| agents.iter().all(|agent| agent.offers().last().unwrap().contains(value));

        stage("broken", "rolled back").await;
        let reached =
            agents.iter().filter(|agent| agent.offers().iter().any(|offer| offer.contains("broken")));
        assert_eq!(reached.count(), 1);
        assert_eq!(operator.call_ok("GET", "/config-secrets", Value::Null).await["items"][0]["version"], 1);

        stage("Zq8Xw-2", "done").await;
        assert!(all_run("Zq8Xw-2"));
        operator
            .poll_until("the new version", "/config-secrets", |list| list["items"][0]["version"] == 2)
            .await;
        assert_hidden(&operator, &agent_path(1)).await;
        tokio::time::sleep(Duration::from_hours(1)).await;
        operator.poll_until("the clean-up", "/configs", |list| list["total"] == 1).await;
        assert_eq!(operator.call_ok("GET", "/assignments", Value::Null).await["total"], 1);
        assert_eq!(
            operator.call_ok("GET", "/config-secrets", Value::Null).await["items"].as_array().unwrap().len(),
            1
        );
        assert!(all_run("Zq8Xw-2"));

        stage("Zq8Xw-3", "done").await;
        set(&operator, "Zq8Xw-4").await;
        testkit::until("a value that is set at once", || all_run("Zq8Xw-4")).await;
    }
}
