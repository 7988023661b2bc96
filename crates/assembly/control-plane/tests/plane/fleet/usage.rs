//! Usage through the server: reports, receipts, scopes and conditions. `fleet-model` tests the rules, and
//! interop/tests/test_usage.py real Collectors.

use std::time::Duration;

use fleet_model::remote_config::USAGE_CAPABILITY;
use model::alert::Rule;
use opamp_proto::wire;
use serde_json::{Value, json};
use testkit::{Operator, until_some};

use super::configs::{GOOD, assign, config, revise};
use super::offers::{Poller, set_revision, until_state};
use super::rollout_gates::{apply, poller};
use super::{first_admin, operator};
use crate::agreement::views_agree;
use crate::fixture::{PASSWORD, TestServer, attribute, simulate, uid};

const MINUTE_MS: u64 = 60_000;
const USAGE: &str = "/telemetry/usage";

pub(super) async fn supervised(server: &TestServer, operator: &Operator, number: u8, team: &str) -> Poller {
    let mut agent = poller(server, number, &[]).await;
    agent.state.custom_capabilities =
        Some(wire::CustomCapabilities { capabilities: vec![USAGE_CAPABILITY.to_owned()] });
    agent.state.agent_description.as_mut().unwrap().non_identifying_attributes.push(attribute("env", "prod"));
    agent.poll().await;
    operator
        .call_ok("PUT", &format!("/agents/{}/labels", uid(number)), json!({ "labels": { "team": team } }))
        .await;
    agent
}

fn count(name: &str, [debug, other]: [u64; 2], idle_minutes: u64) -> Value {
    let source = json!({ "signal": "logs", "kind": "service", "name": name });
    json!({ "source": source, "records": [0, debug, 0, 0, 0, other], "idle_ms": idle_minutes * MINUTE_MS })
}

/// A report of the minutes from `from` ago to `to` ago.
fn report(id: u64, (from, to): (u64, u64), counts: &[Value]) -> Value {
    json!({ "id": id, "length_ms": (from - to) * MINUTE_MS, "age_ms": to * MINUTE_MS, "counts": counts })
}

async fn send(agent: &mut Poller, body: impl ToString) {
    let (capability, data) = (USAGE_CAPABILITY.to_owned(), body.to_string().into());
    agent.state.custom_message = Some(wire::CustomMessage { capability, r#type: "report".to_owned(), data });
    agent.poll().await;
    agent.state.custom_message = None;
}

/// Sends a report, and waits until it is stored.
pub(super) async fn deliver(agent: &mut Poller, report: &Value) {
    send(agent, report).await;
    let ack = until_some("an acknowledgement", async || agent.poll().await.custom_message).await;
    assert_eq!(serde_json::from_slice::<Value>(&ack.data).unwrap()["id"], report["id"]);
}

async fn rows(operator: &Operator, query: &str) -> Value {
    let usage = operator.call_ok("GET", &format!("{USAGE}?{query}"), Value::Null).await;
    usage["rows"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| json!([row["name"], row["amount"]["records"]]))
        .collect()
}

#[tokio::test]
async fn reports_count_once_across_a_restart_and_teams_see_only_their_own() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (admin, password) = (first_admin(&server).await, server.first_start.admin_password.clone().unwrap());
    let (mut ants, mut bees) =
        (supervised(&server, &admin, 1, "ant").await, supervised(&server, &admin, 2, "bee").await);
    let first = report(7, (1, 0), &[count("cart", [10, 20], 0)]);
    deliver(&mut ants, &first).await;
    let too_large = report(8, (1, 0), &[count("cart", [u64::MAX, 1], 0)]).to_string();
    for malformed in ["", "{", "[]", r#"{"id": 8, "counts": 1}"#, &too_large] {
        send(&mut ants, malformed).await;
    }
    let name = "<b>=1+1\n\u{1b}[31m";
    deliver(&mut bees, &report(7, (1, 0), &[count("cart", [0, 5], 0), count(name, [0, 100], 0)])).await;

    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let admin = operator(&server, &password).await;
    ants.address = server.opamp;
    deliver(&mut ants, &first).await;
    deliver(&mut ants, &report(8, (1, 0), &[count("cart", [1, 0], 0)])).await;
    assert_eq!(rows(&admin, "").await, json!([["<b>=1+1  [31m", 100], ["cart", 36]]));
    assert_eq!(rows(&admin, "selector=team=ant,env=prod").await, json!([["cart", 31]]));
    assert_eq!(rows(&admin, "selector=env=staging").await, json!([]));
    assert_eq!(rows(&admin, "by=host").await, json!([["host-2", 105], ["host-1", 31]]));
    assert_eq!(rows(&admin, "by=severity&source=cart").await, json!([["other", 25], ["debug", 11]]));
    for invalid in [
        "selector=host.name=host-1",
        "by=pod",
        "by=host&source=cart",
        "limit=0",
        "since=9999-01-01T00:00:00Z",
    ] {
        assert_eq!(admin.call("GET", &format!("{USAGE}?{invalid}"), Value::Null).await.0, 400, "{invalid}");
    }

    let scope = json!({ "agents": ["team=ant"] });
    admin
        .call_ok(
            "POST",
            "/users",
            json!({ "name": "ann", "role": "viewer", "password": PASSWORD, "scope": scope }),
        )
        .await;
    let ann = Operator::log_in(server.console, "ann", PASSWORD).await;
    assert_eq!(rows(&ann, "").await, json!([["cart", 31]]));
    assert_eq!(rows(&ann, "by=host").await, json!([["host-1", 31]]));
    assert_eq!(rows(&ann, "selector=team=bee").await, json!([]));
}

#[tokio::test]
async fn a_silence_a_flood_and_a_dead_target_are_conditions_and_alerts() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    let mut agent = supervised(&server, &admin, 1, "ant").await;
    deliver(&mut agent, &report(1, (46, 6), &[count("billing", [0, 4000], 0), count("cart", [0, 4000], 0)]))
        .await;
    let mut incident = report(2, (6, 0), &[count("billing", [0, 0], 6), count("cart", [14_400, 600], 0)]);
    incident["targets_down"] = json!([{ "job": "node", "instance": "db-1:9100", "down_ms": 3 * MINUTE_MS }]);
    deliver(&mut agent, &incident).await;
    for (rule, subject, words) in [
        (Rule::SourceSilent, "logs of service billing", "has stopped sending log records"),
        (
            Rule::SourceFlooding,
            "logs of service cart",
            "25 times as many log records as before: 42 a second, 96% debug",
        ),
        (Rule::ScrapeTargetDown, "job node", "db-1:9100"),
    ] {
        let item = views_agree(&server, &admin, rule, &format!("{subject} on env=prod,team=ant"), &[]).await;
        assert!(item["condition"]["message"].as_str().unwrap().contains(words), "{item}");
    }
    let usage = admin.call_ok("GET", &format!("{USAGE}?limit=1"), Value::Null).await;
    assert_eq!([0, 1].map(|index| &usage["rows"][index]["change"]["kind"]), ["flood", "silent"]);

    let scope = json!({ "agents": ["team=bee"] });
    admin
        .call_ok(
            "POST",
            "/users",
            json!({ "name": "bob", "role": "viewer", "password": PASSWORD, "scope": scope }),
        )
        .await;
    let bob = Operator::log_in(server.console, "bob", PASSWORD).await;
    assert_eq!(bob.call_ok("GET", "/status", Value::Null).await["items"], json!([]));
}

#[tokio::test]
async fn a_finished_rollout_shows_what_it_saved() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    let (mut agent, mut ids) = (supervised(&server, &admin, 1, "ant").await, 1..);
    config(&admin, GOOD).await;
    let assignment = format!("/assignments/{}", assign(&admin, json!({})).await);
    apply(&mut agent).await;
    until_state(&admin, &assignment, "done").await;
    let mut run = async |agent: &mut Poller, debug| {
        for _ in 0..16 {
            tokio::time::sleep(Duration::from_secs(30)).await;
            let counts = [count("cart", [debug, 100], 0), count("billing", [0, 100], 0)];
            send(agent, json!({ "id": ids.next(), "length_ms": 30_000, "age_ms": 0, "counts": counts }))
                .await;
        }
    };
    run(&mut agent, 800).await;
    revise(&admin, "receivers: {otlp: {}}\nprocessors: {filter: {}}\n").await;
    set_revision(&admin, &assignment, 2).await;
    apply(&mut agent).await;
    let touched = json!({ "age_ms": 0, "sources": [count("cart", [0, 0], 0)["source"]] });
    send(&mut agent, json!({ "length_ms": 0, "age_ms": 0, "counts": [], "touched": touched })).await;
    run(&mut agent, 0).await;
    run(&mut agent, 0).await;
    let rollout = admin.call_ok("GET", &format!("{assignment}/usage"), Value::Null).await["rollout"].take();
    let savings = &rollout["savings"];
    assert_eq!((&rollout["title"], &savings["minutes"]), (&json!("web revision 2"), &json!(5)), "{rollout}");
    assert_eq!(savings["sources"].as_array().unwrap().len(), 1, "{rollout}");
    assert!(
        (savings["records_per_day"].as_f64().unwrap() / (1600.0 * 1440.0) - 1.0).abs() < 0.01,
        "{rollout}"
    );
    assert!((savings["share"].as_f64().unwrap() - 0.8).abs() < 0.01, "{rollout}");
    assert_eq!(admin.call_ok("GET", USAGE, Value::Null).await["rollouts"][1], rollout);
}
