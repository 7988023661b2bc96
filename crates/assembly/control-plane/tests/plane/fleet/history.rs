//! An agent's timeline and its recent messages, through the API.

use opamp_proto::wire::EffectiveConfig;
use serde_json::{Value, json};
use testkit::Operator;

use crate::fixture::{TestServer, config, full_report, heartbeat, simulate, uid, wait_for_agent};
use crate::fleet::{agent, first_admin};

const CONFIG_BODY: &str = "receivers: {otlp: {}}\n";

fn actions(timeline: &Value) -> Vec<&str> {
    timeline["items"].as_array().unwrap().iter().map(|item| item["action"].as_str().unwrap()).collect()
}

async fn create_assignment(operator: &Operator) -> String {
    let files = json!([{ "name": "a.yaml", "body": CONFIG_BODY }]);
    operator.call_ok("POST", "/configs", json!({ "name": "web", "files": files })).await;
    let body = json!({ "config": "web", "selector": "", "batch_percent": 100 });
    operator.call_ok("POST", "/assignments", body).await["id"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn timeline_names_actor_of_each_change() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agent = agent(&server, &server.token(), 1);
    let agent_uid = testkit::sim_agent::uid(1).to_string();
    let path = format!("/agents/{agent_uid}");
    operator.poll_until("the agent", &path, |response| response["state"] == "connected").await;
    let id = create_assignment(&operator).await;
    operator.poll_until("in sync", &path, |response| response["config"]["state"] == "in sync").await;
    let label = json!({ "agents": [agent_uid], "set": { "ring": "0" } });
    operator.call_ok("POST", "/labels", label).await;
    operator.call_ok("PUT", &format!("{path}/labels"), json!({ "labels": { "ring": "1" } })).await;
    let other = json!({ "agents": [uid(200).to_string()], "set": { "ring": "9" } });
    operator.call_ok("POST", "/labels", other).await;

    let timeline = operator.poll_until("a timeline", &format!("{path}/timeline"), |_| true).await;
    let found = actions(&timeline);
    assert_eq!(found.iter().filter(|action| **action == "label.change").count(), 2, "{timeline:#}");
    for action in ["agent.first-seen", "agent.enrolled", "agent.connected", "assignment.create"] {
        assert!(found.contains(&action), "{action} in {timeline:#}");
    }
    let items = timeline["items"].as_array().unwrap();
    let create = items.iter().find(|item| item["action"] == "assignment.create").unwrap();
    assert_eq!(create["object"], format!("assignment/{id}"));
    assert_eq!(create["actor"], json!({ "kind": "user", "name": "admin" }));
    let times: Vec<_> = items.iter().map(|item| item["at"].as_str().unwrap()).collect();
    assert!(times.is_sorted_by(|agent_uid, other| agent_uid >= other), "the newest first: {times:?}");
    server.stop().await;
}

/// A heartbeat with a changed effective configuration.
fn config_change_report(
    number: u8,
    sequence_num: u64,
    config: EffectiveConfig,
) -> opamp_proto::wire::AgentToServer {
    opamp_proto::wire::AgentToServer { effective_config: Some(config), ..heartbeat(number, sequence_num) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_captured_while_watched_and_secrets_are_masked() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let mut websocket = server.websocket().await;
    websocket.round_trip(&full_report(1)).await;
    wait_for_agent(&admin, 1, "the agent", |_| true).await;
    let agent_uid = uid(1).to_string();
    assert_eq!(admin.messages(&agent_uid).await.unwrap().items, vec![], "nobody looked before");

    let secret = config("", "exporters:\n  a:\n    password: open-sesame\n");
    websocket.round_trip(&config_change_report(1, 1, secret)).await;
    let response = admin.messages(&agent_uid).await.unwrap().items;
    let directions: Vec<_> = response.iter().map(|message| message.direction.as_str()).collect();
    assert_eq!(directions, ["to agent", "from agent"], "the newest first");
    let body = response[1].body.clone().unwrap();
    assert_eq!((&body["instance_uid"], &body["sequence_num"]), (&json!(agent_uid), &json!("1")));
    let file = body["effective_config"][""].as_str().unwrap();
    assert!(file.contains("password") && !file.contains("open-sesame"), "{file}");
    assert_eq!(response[0].body.as_ref().unwrap()["instance_uid"], json!(agent_uid));
    server.stop().await;
}

#[tokio::test]
async fn timeline_records_failure_and_recovery() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut websocket = server.websocket().await;
    websocket.round_trip(&full_report(1)).await;
    let path = format!("/agents/{}/timeline", uid(1));
    let changes = |timeline: &Value| -> Vec<Value> {
        let is_change =
            |item: &&Value| item["action"] == "agent.failed" || item["action"] == "agent.recovered";
        timeline["items"].as_array().unwrap().iter().filter(is_change).map(|it| it["text"].clone()).collect()
    };
    let errors = ["cannot reach postgres://app:hunter2@db", "", "queue is full"];
    for (count, error) in (1..).zip(errors) {
        let root = opamp_proto::wire::ComponentHealth { healthy: error.is_empty(), ..Default::default() };
        let mut health = opamp_proto::wire::ComponentHealth { last_error: error.into(), ..root.clone() };
        if count == 3 {
            health = opamp_proto::wire::ComponentHealth {
                component_health_map: [("exporter:otlp".into(), health)].into(),
                ..root
            };
        }
        let report = opamp_proto::wire::AgentToServer { health: Some(health), ..heartbeat(1, count) };
        websocket.round_trip(&report).await;
        operator.poll_until("the change", &path, |response| changes(response).len() as u64 == count).await;
    }
    let response = changes(&operator.call_ok("GET", &path, Value::Null).await);
    assert_eq!(response[..2], [json!("queue is full"), Value::Null]);
    assert!(response[2].as_str().is_some_and(|it| it.starts_with("cannot reach") && !it.contains("hunter2")));
    let output = operator.call("GET", &format!("/agents/{}/output", uid(1)), Value::Null).await;
    assert_eq!(output.0, 409, "an agent without our supervisor: {}", output.1);
    drop(websocket);
    let disconnected = operator
        .poll_until("the end", &format!("/agents/{}", uid(1)), |response| response["state"] == "disconnected")
        .await;
    assert_eq!(disconnected["sequence_num"], 3, "a disconnect keeps the last sequence number");
    server.stop().await;
}
