//! Desired configuration of agents whose attributes flap, and drift detection for configurations that were not offered
//! in this session.

use opamp_proto::wire::{
    AgentCapabilities as Bit, AgentToServer, RemoteConfigStatus, RemoteConfigStatuses, ServerToAgent,
};
use serde_json::{Value, json};
use testkit::Operator;

use crate::fixture::{TestServer, attribute, config, full_report, simulate, uid};
use crate::fleet::first_admin;

const OFFERED: &str = "exporters: {otlp: {endpoint: \"a:1\"}}\n";
const MANUALLY_EDITED: &str = "exporters: {otlp: {endpoint: \"b:2\"}}\n";

/// Settles a configuration for a selector before any agent matches it.
async fn assign(operator: &Operator, name: &str, selector: &str, body: &str) {
    let files = json!([{ "name": "collector.yaml", "body": body }]);
    operator.call_ok("POST", "/configs", json!({ "name": name, "files": files })).await;
    let new = json!({ "config": name, "selector": selector, "batch_percent": 100, "strategy": { "on_failure": "pause" } });
    let created = operator.call_ok("POST", "/assignments", new).await;
    let path = format!("/assignments/{}", created["id"].as_str().unwrap());
    operator.poll_until("nobody to wait for", &path, |one| one["state"] == "done").await;
}

fn configurable(sequence_num: u64) -> AgentToServer {
    let bits = Bit::AcceptsRemoteConfig as u64 | Bit::ReportsRemoteConfig as u64;
    let report = full_report(1);
    AgentToServer { sequence_num, capabilities: report.capabilities | bits, ..report }
}

fn applied_status(hash: &[u8]) -> Option<RemoteConfigStatus> {
    let (status, last_remote_config_hash) = (RemoteConfigStatuses::Applied.into(), hash.to_vec().into());
    Some(RemoteConfigStatus { last_remote_config_hash, status, ..RemoteConfigStatus::default() })
}

fn agent_path() -> String {
    format!("/agents/{}", uid(1))
}

#[tokio::test]
async fn offers_to_an_agent_with_a_flapping_description_are_throttled() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    assign(&operator, "prod", "env=prod", "prod: 1\n").await;
    assign(&operator, "dev", "env=dev", "dev: 1\n").await;
    let in_env = |sequence_num, env: &str| {
        let mut report = configurable(sequence_num);
        let description = report.agent_description.as_mut().unwrap();
        description.non_identifying_attributes.push(attribute("env", env));
        report
    };
    let mut socket = server.websocket().await;
    let mut offers = 0;
    for number in 0..40 {
        let env = ["prod", "dev", "none"][number as usize % 3];
        let reply: ServerToAgent = socket.round_trip(&in_env(number, env)).await;
        offers += usize::from(reply.remote_config.is_some());
    }
    assert!((2..=6).contains(&offers), "{offers} offers for forty flips");
    let is_throttled =
        |agent: &Value| agent["config"]["reason"].as_str().is_some_and(|reason| reason.contains("too often"));
    operator.poll_until("the reason", &agent_path(), is_throttled).await;
    // Operator actions are not throttled.
    let pin = json!({ "config": "dev", "revision": 1 });
    operator.call_ok("PUT", &format!("{}/config", agent_path()), pin).await;
    operator.poll_until("the pin", &agent_path(), |agent| agent["config"]["config"] == "dev").await;
}

#[tokio::test]
async fn drift_is_detected_when_the_agent_already_had_the_assigned_configuration() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    assign(&operator, "web", "", OFFERED).await;
    let mut socket = server.websocket().await;
    let hash = socket.round_trip(&configurable(0)).await.remote_config.unwrap().config_hash;
    drop(socket);
    operator.poll_until("its leave", &agent_path(), |agent| agent["state"] == "disconnected").await;

    // The file was edited manually while the agent was offline. It reports its effective configuration before its
    // remote configuration status.
    let mut socket = server.websocket().await;
    let report = configurable(0);
    socket
        .round_trip(&AgentToServer { effective_config: Some(config("", MANUALLY_EDITED)), ..report.clone() })
        .await;
    let status_report = AgentToServer {
        instance_uid: report.instance_uid.clone(),
        capabilities: report.capabilities,
        sequence_num: 1,
        remote_config_status: applied_status(&hash),
        ..AgentToServer::default()
    };
    socket.round_trip(&status_report).await;
    let body =
        operator.poll_until("the drift", &agent_path(), |agent| agent["config"]["state"] == "drifted").await;
    let expected = json!([{ "path": "exporters.otlp.endpoint", "offered": "a:1", "effective": "b:2" }]);
    assert_eq!(body["drift"], expected);
}

#[tokio::test]
async fn drift_is_detected_after_a_late_assignment_and_after_a_server_restart() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (token, password) = (server.token(), server.first_start.admin_password.clone().unwrap());
    let operator = first_admin(&server).await;
    let files = json!([{ "name": "collector.yaml", "body": OFFERED }]);
    let created = operator.call_ok("POST", "/configs", json!({ "name": "web", "files": files })).await;
    let hash = hex::decode(created["hash"].as_str().unwrap()).unwrap();
    let drifted_report = AgentToServer {
        effective_config: Some(config("", MANUALLY_EDITED)),
        remote_config_status: applied_status(&hash),
        ..configurable(0)
    };
    let mut socket = server.websocket().await;
    socket.round_trip(&drifted_report).await;
    operator.poll_until("the agent", &agent_path(), |agent| agent["state"] == "connected").await;
    let new = json!({ "config": "web", "selector": "", "batch_percent": 100 });
    operator.call_ok("POST", "/assignments", new).await;
    operator.poll_until("the drift", &agent_path(), |agent| agent["config"]["state"] == "drifted").await;
    drop(socket);
    server.stop().await;

    let server = TestServer::start(dir.path()).await;
    let operator = crate::fleet::operator(&server, &password).await;
    let bearer = crate::fixture::bearer(&token);
    let headers = [("authorization", bearer.as_str())];
    let mut socket = testkit::raw::Connection::websocket(server.opamp, &headers).await;
    let repaired = AgentToServer { effective_config: Some(config("", OFFERED)), ..drifted_report.clone() };
    socket.round_trip(&repaired).await;
    operator.poll_until("the repair", &agent_path(), |agent| agent["config"]["state"] == "in sync").await;
    socket.round_trip(&AgentToServer { sequence_num: 1, ..drifted_report }).await;
    operator.poll_until("the drift", &agent_path(), |agent| agent["config"]["state"] == "drifted").await;
}

#[tokio::test]
async fn lists_report_outranked_agents_and_recent_failures() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let token = server.token();
    let agents: Vec<_> = (1..=4).map(|number| crate::fleet::agent(&server, &token, number)).collect();
    operator.poll_until("the agents", "/overview", |body| body["agents"]["connected"] == 4).await;
    let files = |body: &str| json!([{ "name": "collector.yaml", "body": body }]);
    for (name, body) in [("web", OFFERED), ("bad", "broken: 1\n")] {
        operator.call_ok("POST", "/configs", json!({ "name": name, "files": files(body) })).await;
    }
    let assign = async |config: &str, selector: &str, priority: i32| {
        let new = json!({ "config": config, "selector": selector, "priority": priority, "batch_percent": 100, "strategy": { "on_failure": "pause" } });
        operator.call_ok("POST", "/assignments", new).await["id"].as_str().unwrap().to_owned()
    };
    let catch_all = assign("web", "", 0).await;
    let bad = assign("bad", "host.name in (host-1,host-2,host-3)", 5).await;
    let negated = assign("web", "host.name!=host-4", 1).await;
    let pin = json!({ "config": "web", "revision": 1 });
    operator.call_ok("PUT", &format!("/agents/{}/config", testkit::sim_agent::uid(3)), pin).await;
    operator.poll_until("the failures", "/overview", |body| body["config"]["failed"] == 2).await;

    // Agents 1 and 2 belong to the highest-priority assignment, 3 is pinned and counts for none, and 4 matches only the
    // catch-all.
    let listed = operator.call_ok("GET", "/assignments", Value::Null).await;
    let outranked = |id: &str| {
        let found = listed["items"].as_array().unwrap().iter().find(|one| one["id"] == id);
        found.unwrap()["progress"]["outranked"].clone()
    };
    assert_eq!((outranked(&bad), outranked(&negated), outranked(&catch_all)), (json!(0), json!(2), json!(2)));
    for id in [&bad, &negated, &catch_all] {
        let one = operator.call_ok("GET", &format!("/assignments/{id}"), Value::Null).await;
        assert_eq!(one["progress"]["outranked"], outranked(id), "the list and the assignment itself agree");
    }
    let failures =
        operator.poll_until("their cause", "/overview", |body| body["failures"][0]["agents"] == 2).await;
    assert_eq!(failures["failures"][0]["error"], testkit::sim_agent::FAILURE);
    assert_eq!(failures["failures"].as_array().unwrap().len(), 1);

    // Failures from before a restart are not recent, but the agents still count as failed.
    let password = server.first_start.admin_password.clone().unwrap();
    drop(agents);
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = crate::fleet::operator(&server, &password).await;
    let body = operator.call_ok("GET", "/overview", Value::Null).await;
    assert_eq!((&body["config"]["failed"], &body["failures"]), (&json!(2), &json!([])));

    let keys = operator.call_ok("GET", "/agents/attribute-keys?prefix=SERVICE.", Value::Null).await;
    assert_eq!(keys["items"], json!(["service.instance.id", "service.name"]));
    let keys = operator.call_ok("GET", "/agents/attribute-keys?limit=1", Value::Null).await;
    assert_eq!(keys["items"], json!(["host.name"]));
    assert_eq!(operator.call("GET", "/agents/attribute-keys?limit=0", Value::Null).await.0, 400);
    let none = operator.call_ok("GET", "/agents/attribute-keys?prefix=%25", Value::Null).await;
    assert_eq!(none["items"], json!([]), "a percent sign is a percent sign");
}
