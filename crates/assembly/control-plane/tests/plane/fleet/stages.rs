//! A revision that no stage has proven reaches agents in stages, however they arrive.

use std::time::Duration;

use serde_json::{Value, json};
use testkit::{Operator, SimAgent, poll_until_some, within};

use super::configs::{GOOD, agent_path, assign, config, file, fleet, revise, until_config_state};
use super::offers::until_state;
use crate::fixture::{TestServer, settings, simulate};
use crate::fleet::{agent, first_admin, operator as log_in};

const ASSIGNMENT: &str = "/assignments/1";
const POISON: &str = "poison: {}\n";

/// The size of each stage that was released, oldest first.
pub(super) async fn stage_sizes(operator: &Operator) -> Vec<u64> {
    let audit = operator.call_ok("GET", "/audit?action=assignment.release", Value::Null).await;
    let entries = audit["items"].as_array().unwrap().iter().rev();
    entries.map(|entry| entry["after"]["released"].as_u64().unwrap()).collect()
}

fn harmed(agents: &[SimAgent]) -> usize {
    agents.iter().filter(|agent| agent.offers().iter().any(|offer| offer.contains("poison"))).count()
}

fn staged(selector: &str, strategy: Value) -> Value {
    json!({ "selector": selector, "batch_percent": 10, "strategy": strategy })
}

#[tokio::test]
async fn a_bad_layer_assigned_to_nobody_harms_one_of_ten_agents_that_get_its_label() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let agents = fleet(&server, &operator, &server.token(), 10).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    until_state(&operator, ASSIGNMENT, "done").await;
    operator.call_ok("POST", "/configs", json!({ "name": "shop", "files": file(POISON) })).await;
    let mut layer = staged("team=shop", json!({ "on_failure": "rollback" }));
    layer["config"] = "layer/shop".into();
    assign(&operator, layer).await;
    assert_eq!(until_state(&operator, "/assignments/2", "done").await["settled_revision"], Value::Null);

    operator.call_ok("POST", "/labels", json!({ "selector": "", "set": { "team": "shop" } })).await;
    until_state(&operator, "/assignments/2", "rolled back").await;
    assert_eq!(harmed(&agents), 1);
    assert!(agents.iter().all(|agent| agent.offers().last().unwrap() == GOOD));
}

#[tokio::test]
async fn no_way_of_arriving_skips_the_first_stage() {
    simulate();
    for way in ["enrolment", "selector", "priority", "unpin"] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let count = if way == "enrolment" { 0 } else { 5 };
        let mut agents = fleet(&server, &operator, &server.token(), count).await;
        config(&operator, GOOD).await;
        let pins: Vec<_> = (1..=5).filter(|_| way == "unpin").map(|it| agent_path(it) + "/config").collect();
        for pin in &pins {
            operator.call_ok("PUT", pin, json!({ "config": "web" })).await;
        }
        if way == "priority" {
            assign(&operator, json!({})).await;
        }
        revise(&operator, POISON).await;
        let selector = if way == "selector" { "host.name=none" } else { "" };
        let path = format!("/assignments/{}", assign(&operator, staged(selector, json!({}))).await);
        until_state(&operator, &path, "done").await;

        match way {
            "enrolment" => agents.extend((1..=5).map(|number| agent(&server, &server.token(), number))),
            "selector" => drop(operator.call_ok("PATCH", &path, json!({ "selector": "" })).await),
            "priority" => drop(operator.call_ok("PATCH", &path, json!({ "priority": 1 })).await),
            _ => {}
        }
        for pin in &pins {
            operator.call_ok("DELETE", pin, Value::Null).await;
        }
        until_state(&operator, &path, "paused").await;
        assert_eq!(harmed(&agents), 1, "{way}");
    }
}

#[tokio::test]
async fn a_lone_agent_proves_a_revision_and_later_ones_get_it_at_once() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, GOOD).await;
    assign(&operator, staged("", json!({ "soak_seconds": 2 }))).await;
    until_state(&operator, ASSIGNMENT, "done").await;
    let _first = agent(&server, &server.token(), 1);
    operator.poll_until("the proof", ASSIGNMENT, |one| one["settled_revision"] == 1).await;
    let _others: Vec<_> = (2..=6).map(|number| agent(&server, &server.token(), number)).collect();
    for number in 2..=6 {
        until_config_state(&operator, number, "in sync").await;
    }
    assert_eq!(stage_sizes(&operator).await, [1]);
}

#[tokio::test]
async fn a_majority_that_was_cut_off_before_the_rollout_gets_stages() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agents = fleet(&server, &operator, &server.token(), 4).await;
    agents.truncate(1);
    operator.poll_until("the outage", "/overview", |body| body["agents"]["connected"] == 1).await;
    config(&operator, GOOD).await;
    assign(&operator, staged("", json!({ "soak_seconds": 0 }))).await;
    assert_eq!(until_state(&operator, ASSIGNMENT, "done").await["settled_revision"], Value::Null);
    agents.extend((2..=4).map(|number| agent(&server, &server.token(), number)));
    operator.poll_until("the proof", ASSIGNMENT, |one| one["settled_revision"] == 1).await;
    assert_eq!(stage_sizes(&operator).await, [1; 4]);
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn agents_that_return_long_after_a_restart_get_the_remaining_stages() {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let (token, password) = (server.token(), server.first_start.admin_password.clone().unwrap());
        let operator = first_admin(&server).await;
        let agents = fleet(&server, &operator, &token, 10).await;
        config(&operator, GOOD).await;
        assign(&operator, staged("", json!({ "stages": [10, 50, 100], "soak_seconds": 4 }))).await;
        operator.poll_until("the soak", ASSIGNMENT, |one| one["stage"]["phase"] == "soaking").await;
        let first = (1..).zip(&agents).find(|(_, agent)| !agent.offers().is_empty()).unwrap().0;
        server.stop().await;
        drop(agents);

        let mut raw = settings(dir.path());
        raw.rollout_patience = "30s".into();
        let server = TestServer::start_with(raw).await;
        let _first = agent(&server, &token, first);
        let operator = log_in(&server, &password).await;
        let done = poll_until_some(async || {
            Some(operator.call_ok("GET", ASSIGNMENT, Value::Null).await)
                .filter(|one| one["state"] != "rolling")
        });
        let done = within(Duration::from_secs(120), "the end of the wait", done).await;
        assert_eq!(json!([done["state"], done["settled_revision"]]), json!(["done", null]));

        let _others: Vec<_> =
            (1..=10).filter(|it| *it != first).map(|it| agent(&server, &token, it)).collect();
        operator.poll_until("the proof", ASSIGNMENT, |one| one["settled_revision"] == 1).await;
        assert_eq!(stage_sizes(&operator).await, [1, 4, 5]);
    }
}
