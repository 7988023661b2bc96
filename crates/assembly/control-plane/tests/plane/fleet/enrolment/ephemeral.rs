//! Ephemeral agents: labels and expiry from their token, unknown health, forgetting them, and clearing an assignment
//! while they are disconnected.

use opamp_proto::wire::AgentCapabilities as Bit;
use serde_json::{Value, json};
use testkit::{Operator, until_some};

use crate::fixture::{TestServer, simulate, uid};
use crate::fleet::configs::{GOOD, assign, config};
use crate::fleet::first_admin;
use crate::fleet::offers::Poller;
use crate::fleet::rollout_gates::{apply, poller};

async fn disconnect(agent: &mut Poller) {
    agent.state.agent_disconnect = Some(Default::default());
    agent.poll().await;
}

async fn until_total(operator: &Operator, query: &str, total: u32) -> Value {
    operator.poll_until(query, &format!("/agents?{query}"), |page| page["total"] == total).await
}

#[tokio::test]
async fn a_token_labels_its_agents_before_their_first_offer_and_expires_only_them() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    for (field, value) in [("agent_labels", json!({ "a b": "c" })), ("agent_expiry_seconds", json!(0))] {
        let (status, problem) = operator.call("POST", "/tokens", json!({ "label": "x", field: value })).await;
        assert_eq!((status, &problem["field"]), (422, &json!(field)));
    }
    let new = json!({ "label": "pods", "agent_labels": { "region": "eu" }, "agent_expiry_seconds": 1 });
    let token = operator.call_ok("POST", "/tokens", new).await;
    // A rotated token inherits both settings.
    let path = format!("/tokens/{}/rotate", token["id"].as_str().unwrap());
    let token = operator.call_ok("POST", &path, Value::Null).await["token"].as_str().unwrap().to_owned();
    let listed = &operator.call_ok("GET", "/tokens", Value::Null).await["items"][0];
    assert_eq!(
        json!([listed["agent_labels"], listed["agent_expiry_seconds"]]),
        json!([{ "region": "eu" }, 1])
    );
    config(&operator, GOOD).await;
    assign(&operator, json!({ "selector": "region=eu" })).await;

    let mut machine = poller(&server, 1, &[]).await;
    let mut pods = [2, 3].map(|number| Poller::new(&server, number, "amd64", &[Bit::AcceptsRemoteConfig]));
    for pod in &mut pods {
        pod.token.clone_from(&token);
        assert!(pod.poll().await.remote_config.is_some());
    }
    until_total(&operator, "selector=region%3Deu", 2).await;
    operator.poll_until("the rollout", "/assignments/1", |one| one["state"] == "done").await;
    disconnect(&mut machine).await;
    disconnect(&mut pods[0]).await;
    let remaining = until_total(&operator, "", 2).await;
    let mut uids: Vec<_> =
        remaining["items"].as_array().unwrap().iter().map(|it| it["instance_uid"].clone()).collect();
    uids.sort_by_key(ToString::to_string);
    assert_eq!(uids, [1, 3].map(|number| json!(uid(number).to_string())));
}

#[tokio::test]
async fn a_disconnected_agent_has_unknown_health_and_is_forgotten_by_selector() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agents = Vec::new();
    for number in 1..=3 {
        agents.push(poller(&server, number, &[]).await);
    }
    let labelled = json!({ "agents": [uid(1).to_string(), uid(2).to_string()], "set": { "pool": "a" } });
    operator.call_ok("POST", "/labels", labelled).await;
    until_total(&operator, "health=healthy", 3).await;
    for agent in &mut agents[1..] {
        disconnect(agent).await;
    }
    let unknown = &until_total(&operator, "health=unknown", 2).await["items"][0];
    assert_eq!(json!([unknown["healthy"], unknown["health_status"]]), json!([null, null]));
    assert_eq!(until_total(&operator, "health=healthy", 1).await["items"][0]["healthy"], true);

    let forget = async |body: Value| operator.call_ok("POST", "/agents/forget", body).await;
    let recent = forget(json!({ "selector": "", "disconnected_seconds": 3600 })).await;
    assert_eq!(recent, json!({ "forgotten": [], "kept": 3 }));
    for (dry_run, total) in [(true, 3), (false, 2)] {
        let outcome = forget(json!({ "selector": "pool=a", "dry_run": dry_run })).await;
        assert_eq!(outcome, json!({ "forgotten": [uid(2).to_string()], "kept": 1 }));
        assert_eq!(operator.call_ok("GET", "/agents", Value::Null).await["total"], total);
    }
}

#[tokio::test]
async fn clearing_waits_for_a_disconnected_agent_until_it_is_forgotten() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, GOOD).await;
    let mut agent = poller(&server, 1, &[]).await;
    assign(&operator, json!({})).await;
    apply(&mut agent).await;
    until_total(&operator, "config_state=in%20sync", 1).await;
    disconnect(&mut agent).await;
    until_total(&operator, "state=disconnected", 1).await;
    operator.call_ok("DELETE", "/assignments/1?clear=true", Value::Null).await;
    assert_eq!(operator.call_ok("GET", "/assignments/1", Value::Null).await["state"], "clearing");
    operator.call_ok("POST", "/agents/forget", json!({ "agents": [uid(1).to_string()] })).await;
    until_some("the audit entry", async || {
        let audit = operator.call_ok("GET", "/audit", Value::Null).await;
        audit["items"].as_array().unwrap().iter().find(|it| it["action"] == "assignment.cleared").cloned()
    })
    .await;
}
