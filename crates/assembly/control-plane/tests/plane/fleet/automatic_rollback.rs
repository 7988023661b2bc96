//! With default settings, a failed rollout goes back by itself, and no edit brings its revision back.

use std::time::Duration;

use serde_json::{Value, json};
use testkit::{Operator, SimAgent};

use super::configs::{GOOD, config, fleet, revise};
use super::offers::until_state;
use crate::fixture::{TestServer, simulate};
use crate::fleet::first_admin;

const ASSIGNMENT: &str = "/assignments/1";
const POISON: &str = "poison: {}\n";

/// Long enough for ten stages with default timers.
pub(super) async fn let_stages_pass() {
    tokio::time::sleep(Duration::from_mins(5)).await;
}

/// How many agents were ever offered a configuration with this text.
pub(super) fn reached(agents: &[SimAgent], text: &str) -> usize {
    agents.iter().filter(|agent| agent.offers().iter().any(|offer| offer.contains(text))).count()
}

async fn create(operator: &Operator, selector: &str, batch_percent: Option<u32>) {
    let new = json!({ "config": "web", "selector": selector, "batch_percent": batch_percent });
    operator.call_ok("POST", "/assignments", new).await;
}

#[tokio::test]
async fn a_failed_revision_is_rolled_back_whatever_the_batch_size_and_no_edit_offers_it_again() {
    simulate();
    for (batch_percent, harmed) in [(None, 1), (Some(100), 3)] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let agents = fleet(&server, &operator, &server.token(), 3).await;
        config(&operator, GOOD).await;
        create(&operator, "", batch_percent).await;
        let_stages_pass().await;
        until_state(&operator, ASSIGNMENT, "done").await;
        revise(&operator, POISON).await;
        let request = json!({ "config": "web", "selector": "", "assignment": "1" });
        let plan = operator.call_ok("POST", "/assignments/preview", request).await;
        assert_eq!(plan["strategy"]["on_failure"], "rollback");
        operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2 })).await;
        until_state(&operator, ASSIGNMENT, "rolled back").await;

        operator.call_ok("POST", "/labels", json!({ "selector": "", "set": { "team": "shop" } })).await;
        operator.call_ok("PATCH", ASSIGNMENT, json!({ "selector": "team=shop", "priority": 5 })).await;
        let_stages_pass().await;
        assert_eq!(reached(&agents, POISON), harmed);
        assert!(agents.iter().all(|agent| agent.offers().last().unwrap() == GOOD));
        server.stop().await;
    }
}

#[tokio::test]
async fn a_failed_first_revision_is_taken_back_and_an_outranked_rollout_does_not_pass_it_on() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, POISON).await;
    create(&operator, "host.name", None).await;
    create(&operator, "", None).await;
    create(&operator, "host.name=elsewhere", None).await;
    let agents = fleet(&server, &operator, &server.token(), 3).await;
    until_state(&operator, ASSIGNMENT, "rolled back").await;
    assert_eq!(until_state(&operator, "/assignments/2", "rolled back").await["stage"]["number"], 0);
    let_stages_pass().await;
    assert_eq!(reached(&agents, POISON), 1);
    assert!(agents.iter().all(|agent| agent.offers().last().is_none_or(|offer| offer != POISON)));
    assert_eq!(operator.call_ok("GET", "/assignments/3", Value::Null).await["state"], "done");

    revise(&operator, GOOD).await;
    operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2 })).await;
    let_stages_pass().await;
    assert_eq!(until_state(&operator, ASSIGNMENT, "done").await["progress"]["applied"], 3);
}
