//! Configuration delivery from the API to agents over OpAMP.

use opamp_proto::wire::{AgentCapabilities as Bit, AgentToServer, RemoteConfigStatus, RemoteConfigStatuses};
use serde_json::{Value, json};
use testkit::sim_agent::{FAILURE, uid};
use testkit::{Operator, SimAgent};

use crate::fixture::{TestServer, full_report, simulate};
use crate::fleet::{agent, first_admin, operator as log_in};

pub(crate) const GOOD: &str = "receivers: {otlp: {}}\n";

pub(crate) fn file(body: &str) -> Value {
    json!([{ "name": "collector.yaml", "body": body }])
}

pub(crate) async fn config(operator: &Operator, body: &str) {
    operator.call_ok("POST", "/configs", json!({ "name": "web", "files": file(body) })).await;
}

pub(crate) async fn revise(operator: &Operator, body: &str) {
    operator
        .call_ok("POST", "/configs/web/revisions", json!({ "files": file(body), "message": "more" }))
        .await;
}

/// Assigns the latest revision to all agents in one batch. Later batched rollouts do not soak either.
/// Unless told otherwise it pauses on a failure, which settles a single batch at once and leaves failed agents to inspect.
pub(crate) async fn assign(operator: &Operator, overrides: Value) -> String {
    let mut body =
        json!({ "config": "web", "selector": "", "batch_percent": 100, "strategy": { "soak_seconds": 0 } });
    for (key, value) in overrides.as_object().unwrap() {
        body[key] = value.clone();
    }
    body["strategy"].as_object_mut().unwrap().entry("on_failure").or_insert("pause".into());
    operator.call_ok("POST", "/assignments", body).await["id"].as_str().unwrap().to_owned()
}

/// Starts `count` agents and waits until they are connected.
pub(crate) async fn fleet(
    server: &TestServer,
    operator: &Operator,
    token: &str,
    count: u32,
) -> Vec<SimAgent> {
    let agents = (1..=count).map(|number| agent(server, token, number)).collect();
    operator.poll_until("the agents", "/overview", |response| response["agents"]["connected"] == count).await;
    agents
}

pub(crate) fn agent_path(number: u32) -> String {
    format!("/agents/{}", uid(number))
}

pub(crate) async fn until_config_state(operator: &Operator, number: u32, state: &str) -> Value {
    operator.poll_until(state, &agent_path(number), |agent| agent["config"]["state"] == state).await
}

#[tokio::test]
async fn s3_assigned_config_reaches_connected_agent_and_status_is_shown() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let [one] = &fleet(&server, &operator, &server.token(), 1).await[..] else { panic!("one agent") };
    config(&operator, GOOD).await;
    let id = assign(&operator, json!({})).await;
    let response = until_config_state(&operator, 1, "in sync").await;
    assert_eq!(response["config"]["config"], "web");
    assert_eq!((&response["config"]["revision"], &response["config"]["assignment"]), (&json!(1), &json!(id)));
    assert_eq!(response["offered"]["files"][0]["body"], GOOD);
    assert_eq!(one.offers(), [GOOD]);
    let done =
        operator.poll_until("the end", &format!("/assignments/{id}"), |one| one["state"] == "done").await;
    let audit = operator.call_ok("GET", "/audit?object=assignment", Value::Null).await;
    let actions: Vec<_> = audit["items"].as_array().unwrap().iter().map(|one| &one["action"]).collect();
    assert_eq!(actions, ["assignment.done", "assignment.create"]);
    assert_eq!((&done["settled_revision"], &done["progress"]["applied"]), (&json!(1), &json!(1)));
    let overview = operator.call_ok("GET", "/overview", Value::Null).await;
    assert_eq!(overview["config"]["in_sync"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s9_assignment_survives_restart_and_is_not_reoffered() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (token, password) = (server.token(), server.first_start.admin_password.clone().unwrap());
    let operator = first_admin(&server).await;
    let before = fleet(&server, &operator, &token, 1).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    let response = until_config_state(&operator, 1, "in sync").await;
    let hash = hex::decode(response["offered"]["hash"].as_str().unwrap()).unwrap();
    drop(before);
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    let up_to_date = SimAgent::start(server.opamp, &token, 1, Some((&hash, GOOD)));
    let fresh = agent(&server, &token, 2);
    until_config_state(&operator, 2, "in sync").await;
    until_config_state(&operator, 1, "in sync").await;
    assert_eq!((up_to_date.offers(), fresh.offers()), (vec![], vec![GOOD.to_owned()]));
}

#[tokio::test]
async fn a_bad_revision_touches_only_the_first_batch_and_an_older_one_repairs_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let agents = fleet(&server, &operator, &server.token(), 10).await;
    config(&operator, GOOD).await;
    let id = assign(&operator, json!({})).await;
    let path = format!("/assignments/{id}");
    operator.poll_until("the good one", &path, |one| one["state"] == "done").await;
    revise(&operator, "broken: {}\n").await;
    let (status, _) = operator
        .call("POST", &format!("{path}/revision"), json!({ "revision": 2, "batch_percent": 20 }))
        .await;
    assert_eq!(status, 200);
    let paused = operator.poll_until("the pause", &path, |one| one["state"] == "paused").await;
    assert_eq!(paused["pause"]["kind"], "failed");
    assert_eq!(paused["pause"]["text"], FAILURE);
    let uid = paused["pause"]["agent"].as_str().unwrap();
    let agent = operator.call_ok("GET", &format!("/agents/{uid}"), Value::Null).await;
    assert_eq!((&paused["pause"]["agent_name"], &paused["pause"]["host"]), (&agent["name"], &agent["host"]));
    assert!(agent["name"].is_string() && agent["host"].is_string(), "{agent}");
    let paused = operator.poll_until("figures", &path, |one| one["progress"]["failed"] == 2).await;
    assert_eq!((&paused["progress"]["released"], &paused["progress"]["waiting"]), (&json!(2), &json!(8)));
    let count_with_two_offers =
        |agents: &[SimAgent]| agents.iter().filter(|agent| agent.offers().len() == 2).count();
    assert_eq!(count_with_two_offers(&agents), 2);
    // An offered configuration is not necessarily running, so the preview shows each agent's state.
    let request = json!({ "config": "web", "selector": "", "revision": 1 });
    let preview = operator.call_ok("POST", "/assignments/preview", request).await;
    let failed = preview["agents"].as_array().unwrap().iter().filter(|one| one["state"] == "failed");
    assert_eq!(failed.count(), 2, "{preview}");

    // After a resume, it releases one more batch and pauses again.
    operator.call_ok("POST", &format!("{path}/resume"), json!(null)).await;
    operator.poll_until("the next pause", &path, |one| one["state"] == "paused").await;
    assert_eq!(count_with_two_offers(&agents), 4);
    let failures = operator.call_ok("GET", &format!("{path}/agents?state=failed"), Value::Null).await;
    assert_eq!(failures["total"], 4);
    assert_eq!(failures["items"][0]["error"], FAILURE);

    // A rollback offers the old revision only to agents that received the bad one.
    operator
        .call_ok("POST", &format!("{path}/revision"), json!({ "revision": 1, "batch_percent": 100 }))
        .await;
    let done = operator.poll_until("the repair", &path, |one| one["state"] == "done").await;
    assert_eq!(done["settled_revision"], 1);
    let repaired = agents.iter().filter(|agent| agent.offers().len() == 3).count();
    assert_eq!((count_with_two_offers(&agents), repaired), (0, 4));
    operator.poll_until("all in sync", "/overview", |response| response["config"]["in_sync"] == 10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollout_pauses_on_lost_health_and_abort_freezes_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (token, password) = (server.token(), server.first_start.admin_password.clone().unwrap());
    let operator = first_admin(&server).await;
    let mut agents = fleet(&server, &operator, &token, 5).await;
    config(&operator, "poison: {}\n").await;
    let id = assign(&operator, json!({ "batch_percent": 20 })).await;
    let path = format!("/assignments/{id}");
    let paused = operator.poll_until("the pause", &path, |one| one["state"] == "paused").await;
    assert_eq!(paused["pause"]["kind"], "health lost");
    operator.call_ok("POST", &format!("{path}/abort"), json!({ "reason": "it makes them ill" })).await;
    let (status, problem) = operator.call("POST", &format!("{path}/resume"), Value::Null).await;
    assert_eq!((status, &problem["detail"]), (409, &json!("only a paused rollout can be resumed")));
    // No other agent gets it, even after a restart.
    agents.clear();
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    for number in 1..=6 {
        agents.push(agent(&server, &token, number));
    }
    operator
        .poll_until("all of them", "/overview", |response| {
            response["config"]["in_sync"] == 1 && response["agents"]["connected"] == 6
        })
        .await;
    let offered: usize = agents.iter().map(|agent| agent.offers().len()).sum();
    assert_eq!(offered, 1, "the one that had it and came back without it");
}

#[tokio::test]
async fn offers_follow_selector_and_end_with_assignment() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let [one] = &fleet(&server, &operator, &server.token(), 1).await[..] else { panic!("one agent") };
    config(&operator, GOOD).await;
    let id = assign(&operator, json!({ "selector": "host.name=host-1" })).await;
    until_config_state(&operator, 1, "in sync").await;
    let elsewhere = assign(&operator, json!({ "selector": "host.name=elsewhere", "priority": 9 })).await;
    until_config_state(&operator, 1, "in sync").await;
    operator.call_ok("DELETE", &format!("/assignments/{id}"), Value::Null).await;
    until_config_state(&operator, 1, "unmanaged").await;
    assert_eq!(one.offers(), [GOOD], "it runs on with what it has");
    operator
        .call_ok("PATCH", &format!("/assignments/{elsewhere}"), json!({ "selector": "host.name=host-1" }))
        .await;
    until_config_state(&operator, 1, "in sync").await;
    assert_eq!(one.offers().len(), 1, "it has that one already");
}

#[tokio::test]
async fn cleared_assignment_withdraws_config_and_is_deleted() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let [one] = &fleet(&server, &operator, &server.token(), 1).await[..] else { panic!("one agent") };
    config(&operator, GOOD).await;
    let id = assign(&operator, json!({})).await;
    operator.poll_until("the rollout", &format!("/assignments/{id}"), |one| one["state"] == "done").await;
    let (status, _) = operator.call("DELETE", &format!("/assignments/{id}?clear=true"), Value::Null).await;
    assert_eq!(status, 202);
    operator.poll_until("its end", "/assignments", |all| all["total"] == 0).await;
    assert_eq!(one.offers(), [GOOD, ""]);
    until_config_state(&operator, 1, "unmanaged").await;
    assert_eq!(operator.call("DELETE", "/configs/web", Value::Null).await.0, 204);
}

#[tokio::test]
async fn s30_agent_without_remote_config_gets_no_offer_and_preview_reports_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut socket = server.websocket().await;
    socket.round_trip(&full_report(1)).await;
    config(&operator, GOOD).await;
    let request = json!({ "config": "web", "selector": "" });
    let preview = operator.call_ok("POST", "/assignments/preview", request).await;
    assert_eq!(
        (&preview["matched"], &preview["incapable"], &preview["gets"]),
        (&json!(1), &json!(1), &json!(0))
    );
    assert_eq!(preview["agents"][0]["reason"], "the agent does not accept remote configuration");
    assign(&operator, json!({})).await;
    let response = {
        let path = format!("/agents/{}", crate::fixture::uid(1));
        operator.poll_until("its state", &path, |agent| agent["config"]["state"] == "not configurable").await
    };
    assert_eq!(response["config"]["reason"], "the agent does not accept remote configuration");
    assert!(socket.is_quiet_for(std::time::Duration::from_millis(300)).await);
    let listed = operator.call_ok("GET", "/agents?config_state=not%20configurable", Value::Null).await;
    assert_eq!(listed["total"], 1);
}

#[tokio::test]
async fn pinned_agent_keeps_revision_until_unpinned() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let [one] = &fleet(&server, &operator, &server.token(), 1).await[..] else { panic!("one agent") };
    config(&operator, GOOD).await;
    revise(&operator, "receivers: {}\n").await;
    assign(&operator, json!({})).await;
    until_config_state(&operator, 1, "in sync").await;
    let path = format!("{}/config", agent_path(1));
    operator.call_ok("PUT", &path, json!({ "config": "web", "revision": 1 })).await;
    let pinned =
        operator.poll_until("the pin", &agent_path(1), |response| response["config"]["revision"] == 1).await;
    assert_eq!(pinned["config"]["override"], true);
    operator
        .poll_until("its word", &agent_path(1), |response| response["config"]["state"] == "in sync")
        .await;
    assert_eq!(operator.call("DELETE", "/configs/web", Value::Null).await.0, 409);
    operator.call_ok("DELETE", &path, Value::Null).await;
    operator
        .poll_until("the assignment", &agent_path(1), |response| {
            response["config"]["revision"] == 2 && response["config"]["state"] == "in sync"
        })
        .await;
    assert_eq!(one.offers(), ["receivers: {}\n", GOOD, "receivers: {}\n"]);
    assert_eq!(operator.call("DELETE", &path, Value::Null).await.0, 404);
}

#[tokio::test]
async fn differing_effective_config_is_drift() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, "exporters: {otlp: {endpoint: \"a:1\"}}\n").await;
    let id = assign(&operator, json!({})).await;
    operator
        .poll_until("nobody to wait for", &format!("/assignments/{id}"), |one| one["state"] == "done")
        .await;
    let mut socket = server.websocket().await;
    let bits = Bit::AcceptsRemoteConfig as u64 | Bit::ReportsRemoteConfig as u64;
    let report = AgentToServer { capabilities: full_report(1).capabilities | bits, ..full_report(1) };
    let hash = socket.round_trip(&report).await.remote_config.unwrap().config_hash;
    let report_with = |sequence_num, effective: &str| AgentToServer {
        instance_uid: report.instance_uid.clone(),
        capabilities: report.capabilities,
        sequence_num,
        effective_config: Some(crate::fixture::config("", effective)),
        remote_config_status: Some(RemoteConfigStatus {
            last_remote_config_hash: hash.clone(),
            status: RemoteConfigStatuses::Applied.into(),
            ..RemoteConfigStatus::default()
        }),
        ..AgentToServer::default()
    };
    let path = format!("/agents/{}", crate::fixture::uid(1));
    socket.round_trip(&report_with(1, "exporters: {otlp: {endpoint: \"a:1\"}}\nextensions: {}\n")).await;
    // Keys that the agent adds are not drift.
    let is_in_sync = |agent: &Value| agent["config"]["state"] == "in sync" && agent["drift"] == json!([]);
    operator.poll_until("its word", &path, is_in_sync).await;
    socket.round_trip(&report_with(2, "exporters: {otlp: {endpoint: \"b:2\"}}\n")).await;
    let drifted = |agent: &Value| agent["config"]["state"] == "drifted";
    let response = operator.poll_until("the drift", &path, drifted).await;
    let expected = json!([{ "path": "exporters.otlp.endpoint", "offered": "a:1", "effective": "b:2" }]);
    assert_eq!(response["drift"], expected);
    operator.poll_until("its figure", "/overview", |response| response["config"]["drifted"] == 1).await;
    socket.round_trip(&report_with(3, "exporters: {otlp: {endpoint: \"a:1\"}}\n")).await;
    operator.poll_until("the repair", &path, |agent| agent["config"]["state"] == "in sync").await;
}

#[tokio::test]
async fn s10_failing_config_does_not_block_another_and_deleted_one_is_withdrawn() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let agents = fleet(&server, &operator, &server.token(), 2).await;
    operator.call_ok("POST", "/configs", json!({ "name": "bad", "files": file("broken: 1\n") })).await;
    config(&operator, GOOD).await;
    let bad = json!({ "config": "bad", "selector": "host.name=host-1" });
    operator.call_ok("POST", "/assignments", bad).await;
    until_config_state(&operator, 1, "failed").await;
    let id = assign(&operator, json!({ "selector": "host.name=host-2" })).await;
    until_config_state(&operator, 2, "in sync").await;
    operator.call_ok("DELETE", &format!("/assignments/{id}"), Value::Null).await;
    until_config_state(&operator, 2, "unmanaged").await;
    assert_eq!(agents[1].offers(), [GOOD]);
    // An agent that connects later gets no offer.
    drop(agents);
    operator.poll_until("its end", &agent_path(2), |agent| agent["state"] == "disconnected").await;
    let later = agent(&server, &server.token(), 2);
    operator.poll_until("its return", &agent_path(2), |agent| agent["state"] == "connected").await;
    until_config_state(&operator, 2, "unmanaged").await;
    assert_eq!(later.offers(), Vec::<String>::new());
}

#[tokio::test]
async fn s11_agent_with_changed_attributes_is_offered_matching_config() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    for name in ["prod", "dev"] {
        let files = file(&format!("{name}: 1\n"));
        operator.call_ok("POST", "/configs", json!({ "name": name, "files": files })).await;
        let new = json!({ "config": name, "selector": format!("env={name}"), "batch_percent": 100, "strategy": { "on_failure": "pause" } });
        let created = operator.call_ok("POST", "/assignments", new).await;
        let path = format!("/assignments/{}", created["id"].as_str().unwrap());
        operator.poll_until("nobody to wait for", &path, |one| one["state"] == "done").await;
    }
    let bits = Bit::AcceptsRemoteConfig as u64 | Bit::ReportsRemoteConfig as u64;
    let in_env = |sequence_num, env: &str| {
        let mut report = AgentToServer { sequence_num, ..full_report(1) };
        report.capabilities |= bits;
        let description = report.agent_description.as_mut().unwrap();
        description.non_identifying_attributes.push(crate::fixture::attribute("env", env));
        report
    };
    let body = |message: opamp_proto::wire::ServerToAgent| {
        let files = message.remote_config.unwrap().config.unwrap().config_map;
        String::from_utf8(files["collector.yaml"].body.to_vec()).unwrap()
    };
    let mut socket = server.websocket().await;
    assert_eq!(body(socket.round_trip(&in_env(0, "prod")).await), "prod: 1\n");
    drop(socket);
    let mut socket = server.websocket().await;
    assert_eq!(body(socket.round_trip(&in_env(0, "dev")).await), "dev: 1\n");
    // The same applies within one connection.
    assert_eq!(body(socket.round_trip(&in_env(1, "prod")).await), "prod: 1\n");
}

#[tokio::test]
async fn failure_pauses_rollout_after_disconnect_and_error_is_sanitized() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let bits = Bit::AcceptsRemoteConfig as u64 | Bit::ReportsRemoteConfig as u64;
    let report = AgentToServer { capabilities: full_report(1).capabilities | bits, ..full_report(1) };
    let mut socket = server.websocket().await;
    socket.round_trip(&report).await;
    operator.poll_until("the agent", "/overview", |response| response["agents"]["connected"] == 1).await;
    config(&operator, GOOD).await;
    let new = json!({ "config": "web", "selector": "", "strategy": { "on_failure": "pause" } });
    let created = operator.call_ok("POST", "/assignments", new).await;
    let hash = socket.next().await.unwrap().message().remote_config.unwrap().config_hash;
    let failed = RemoteConfigStatus {
        last_remote_config_hash: hash,
        status: RemoteConfigStatuses::Failed.into(),
        error_message: "no\nsuch\u{202e} thing\npassword: hunter2\n".to_owned(),
    };
    let last = AgentToServer {
        instance_uid: report.instance_uid.clone(),
        capabilities: report.capabilities,
        sequence_num: 1,
        remote_config_status: Some(failed),
        ..AgentToServer::default()
    };
    socket.round_trip(&last).await;
    drop(socket);
    let path = format!("/assignments/{}", created["id"].as_str().unwrap());
    let paused = operator.poll_until("the pause", &path, |one| one["state"] == "paused").await;
    assert_eq!(paused["pause"]["kind"], "failed");
    let text = paused["pause"]["text"].as_str().unwrap();
    assert!(text.starts_with("no such  thing password:") && !text.contains("hunter2"), "{text}");
    let path = format!("/agents/{}", crate::fixture::uid(1));
    operator.poll_until("its state", &path, |agent| agent["config"]["state"] == "failed").await;
}
