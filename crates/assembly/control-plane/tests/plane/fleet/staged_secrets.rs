//! A secret's new value goes out in stages by default, and passes everywhere or nowhere.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use opamp_proto::wire::AgentCapabilities as Bit;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{Operator, SimAgent};

use super::automatic_rollback::{let_stages_pass, reached};
use super::config_secrets::BODY;
use super::configs::{assign, config, fleet, until_config_state};
use super::offers::{Poller, until_state};
use super::rollout_gates::{apply, set_health};
use crate::fixture::{TestServer, simulate};
use crate::fleet::{agent, first_admin};

struct Fixture {
    server: TestServer,
    _dir: TempDir,
    operator: Operator,
    agents: Vec<SimAgent>,
}

impl Fixture {
    /// Agents that run a configuration with the secret's first value, from one rollout for each selector.
    async fn start(agents: u32, selectors: &[&str]) -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let agents = fleet(&server, &operator, &server.token(), agents).await;
        let fixture = Self { server, _dir: dir, operator, agents };
        fixture.set("first").await;
        config(&fixture.operator, BODY).await;
        for selector in selectors {
            let id = assign(&fixture.operator, json!({ "selector": selector })).await;
            until_state(&fixture.operator, &format!("/assignments/{id}"), "done").await;
        }
        for number in 1..=fixture.agents.len() as u32 {
            until_config_state(&fixture.operator, number, "in sync").await;
        }
        fixture
    }

    /// Sets the secret without any option, and returns the paths of its rollouts.
    async fn set(&self, value: &str) -> Vec<String> {
        let body = json!({ "content": STANDARD.encode(value) });
        let secret = self.operator.call_ok("PUT", "/config-secrets/KEY", body).await;
        let ids = secret["rollouts"].as_array().into_iter().flatten();
        ids.map(|id| format!("/assignments/{}", id.as_str().unwrap())).collect()
    }

    async fn version(&self) -> Value {
        self.operator.call_ok("GET", "/config-secrets", Value::Null).await["items"][0]["version"].clone()
    }

    fn all_run(&self, value: &str) -> bool {
        self.agents.iter().all(|agent| agent.offers().last().unwrap().contains(value))
    }
}

#[tokio::test]
async fn a_typo_reaches_only_the_first_stage_also_with_an_outranked_rollout_or_right_after_a_rotation() {
    let fixture = Fixture::start(10, &["host.name", ""]).await;
    let rollouts = fixture.set("second").await;
    assert_eq!(fixture.set("second").await, rollouts, "the same value does not start again");
    let_stages_pass().await;
    assert!(fixture.all_run("second"));
    assert_eq!(fixture.version().await, 2);

    let rollouts = fixture.set("broken").await;
    assert_eq!(rollouts.len(), 2);
    for rollout in &rollouts {
        until_state(&fixture.operator, rollout, "rolled back").await;
    }
    let_stages_pass().await;
    assert_eq!(reached(&fixture.agents, "broken"), 1);
    assert!(fixture.all_run("second"));
    assert_eq!(fixture.version().await, 2);
}

#[tokio::test]
async fn a_value_that_fails_in_one_rollout_leaves_those_that_it_passed_and_a_retry_restarts_all() {
    let mut fixture = Fixture::start(1, &["host.name=host-1", "host.name=host-2"]).await;
    let mut late =
        Poller::new(&fixture.server, 2, "amd64", &[Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig]);
    late.state.remote_config_status = Some(Default::default());
    apply(&mut late).await;
    let rollouts = fixture.set("second").await;
    fixture.operator.call_ok("PATCH", &rollouts[0], json!({ "strategy": { "soak_seconds": 1 } })).await;
    assert_eq!(until_state(&fixture.operator, &rollouts[0], "done").await["settled_revision"], 1);
    apply(&mut late).await;
    set_health(&mut late, false).await;
    until_state(&fixture.operator, &rollouts[0], "rolled back").await;
    testkit::until("the first value", || fixture.all_run("first")).await;

    apply(&mut late).await;
    until_state(&fixture.operator, &rollouts[1], "rolled back").await;
    late.state.agent_disconnect = Some(Default::default());
    late.poll().await;
    fixture.agents.push(agent(&fixture.server, &fixture.server.token(), 2));
    until_config_state(&fixture.operator, 2, "in sync").await;
    fixture.operator.call_ok("POST", &format!("{}/retry", rollouts[1]), json!({})).await;
    let_stages_pass().await;
    assert!(fixture.all_run("second"));
    assert_eq!(fixture.version().await, 2);
}

#[tokio::test]
async fn one_rollout_tries_a_value_before_the_others_start() {
    let fixture = Fixture::start(3, &["host.name=host-1", "host.name=host-2", "host.name=host-3"]).await;
    fixture.set("second").await;
    let_stages_pass().await;
    assert!(fixture.all_run("second"));
    for rollout in &fixture.set("broken").await {
        until_state(&fixture.operator, rollout, "rolled back").await;
    }
    assert_eq!(reached(&fixture.agents, "broken"), 1);
}

#[tokio::test]
async fn removing_one_rollout_of_a_value_removes_all() {
    let fixture = Fixture::start(3, &["host.name", ""]).await;
    let rollouts = fixture.set("second").await;
    testkit::until("the first stage", || reached(&fixture.agents, "second") == 1).await;
    fixture.operator.call_ok("DELETE", &format!("{}?clear=true", rollouts[0]), Value::Null).await;
    let_stages_pass().await;
    assert_eq!(reached(&fixture.agents, "second"), 1);
    assert!(fixture.all_run("first"));
    assert_eq!(fixture.operator.call("GET", &rollouts[1], Value::Null).await.0, 404);
}

#[tokio::test]
async fn a_secret_that_no_agent_uses_is_set_at_once() {
    let fixture = Fixture::start(0, &[""]).await;
    assert!(fixture.set("second").await.is_empty());
    assert_eq!(fixture.version().await, 2);
}

#[tokio::test]
async fn agents_that_were_away_get_a_value_in_stages() {
    let mut fixture = Fixture::start(3, &[""]).await;
    fixture.agents.clear();
    fixture.operator.poll_until("the outage", "/overview", |body| body["agents"]["connected"] == 0).await;
    let rollouts = fixture.set("broken").await;
    until_state(&fixture.operator, &rollouts[0], "done").await;
    let_stages_pass().await;
    fixture.agents = fleet(&fixture.server, &fixture.operator, &fixture.server.token(), 3).await;
    until_state(&fixture.operator, &rollouts[0], "rolled back").await;
    assert_eq!(reached(&fixture.agents, "broken"), 1);
}
