//! Rollouts to a thousand agents while the server is repeatedly killed: nothing is lost or repeated, and a bad revision
//! reaches only one batch.

use std::net::SocketAddr;

use serde_json::{Value, json};
use testkit::sim_agent::FAILURE;
use testkit::{Operator, SimAgent};

use crate::process::{Sandbox, Server};

const AGENTS: u32 = 1000;

/// A restartable server with its directory and initial password.
struct Fixture {
    sandbox: Sandbox,
    server: Option<Server>,
    password: String,
    addresses: [SocketAddr; 2],
}

impl Fixture {
    fn start() -> Self {
        let sandbox = Sandbox::new();
        let server = sandbox.quiet_server(&["127.0.0.1:0", "127.0.0.1:0"]);
        let addresses = [server.opamp(), server.console()];
        let password = server.ready.admin_password.clone().unwrap();
        Self { sandbox, server: Some(server), password, addresses }
    }

    async fn operator(&self) -> Operator {
        Operator::log_in(self.addresses[1], "admin", &self.password).await
    }

    /// Kills the server with SIGKILL and restarts it at the same addresses. Login sessions survive.
    fn kill_and_restart(&mut self) {
        self.server.take().unwrap().kill();
        let addresses = self.addresses.map(|address| address.to_string());
        self.server = Some(self.sandbox.quiet_server(&[&addresses[0], &addresses[1]]));
    }
}

fn files(body: &str) -> Value {
    json!([{ "name": "collector.yaml", "body": body }])
}

/// How often the agents were offered `body`: the maximum per agent, and the total.
fn offered(agents: &[SimAgent], body: &str) -> (usize, usize) {
    let counts: Vec<_> =
        agents.iter().map(|agent| agent.offers().iter().filter(|offer| *offer == body).count()).collect();
    (counts.iter().copied().max().unwrap_or(0), counts.iter().sum())
}

async fn wait_for_all_agents(operator: &Operator) {
    operator.poll_until("every agent", "/overview", |body| body["agents"]["connected"] == AGENTS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollout_over_a_thousand_agents_survives_kill_9_and_a_bad_one_stops_at_its_first_batch() {
    let mut fixture = Fixture::start();
    let operator = fixture.operator().await;
    let token = fixture.server.as_ref().unwrap().ready.enrolment_token.clone().unwrap();
    let agents: Vec<_> =
        (0..AGENTS).map(|number| SimAgent::start(fixture.addresses[0], &token, number, None)).collect();
    wait_for_all_agents(&operator).await;

    // A good revision in batches of 100, with the server killed midway.
    operator.call_ok("POST", "/configs", json!({ "name": "web", "files": files("good: 1\n") })).await;
    let new = json!({ "config": "web", "selector": "", "strategy": { "soak_seconds": 0 } });
    let created = operator.call_ok("POST", "/assignments", new).await;
    let path = format!("/assignments/{}", created["id"].as_str().unwrap());
    operator
        .poll_until("some batches", &path, |body| body["progress"]["released"].as_u64() >= Some(200))
        .await;
    fixture.kill_and_restart();
    operator.poll_until("the end", &path, |body| body["state"] == "done").await;
    wait_for_all_agents(&operator).await;
    operator.poll_until("all in sync", "/overview", |body| body["config"]["in_sync"] == AGENTS).await;
    assert_eq!(offered(&agents, "good: 1\n"), (1, 1000), "each agent was offered it once");

    // A bad revision reaches one batch, regardless of server restarts.
    operator.call_ok("POST", "/configs/web/revisions", json!({ "files": files("broken: 2\n") })).await;
    let request = json!({ "revision": 2, "strategy": { "on_failure": "pause" } });
    operator.call_ok("POST", &format!("{path}/revision"), request).await;
    let paused = operator.poll_until("the pause", &path, |body| body["state"] == "paused").await;
    assert_eq!((&paused["pause"]["kind"], &paused["pause"]["text"]), (&json!("failed"), &json!(FAILURE)));
    operator.poll_until("its figures", &path, |body| body["progress"]["failed"] == 100).await;
    fixture.kill_and_restart();
    wait_for_all_agents(&operator).await;
    let after_restart = operator.poll_until("its state", &path, |body| body["state"] == "paused").await;
    assert_eq!(after_restart["progress"]["released"], 100);
    assert_eq!(offered(&agents, "broken: 2\n"), (1, 100));

    // After a resume it releases one more batch and pauses again, even if the server is killed right then.
    operator.call_ok("POST", &format!("{path}/resume"), Value::Null).await;
    fixture.kill_and_restart();
    let is_paused_again = |body: &Value| body["state"] == "paused" && body["progress"]["failed"] == 200;
    operator.poll_until("the next pause", &path, is_paused_again).await;
    assert_eq!(offered(&agents, "broken: 2\n"), (1, 200));

    // An abort changes nothing, and a rollback affects only the agents that had the revision.
    operator.call_ok("POST", &format!("{path}/abort"), json!({ "reason": "enough" })).await;
    fixture.kill_and_restart();
    wait_for_all_agents(&operator).await;
    let aborted = operator.call_ok("GET", &path, Value::Null).await;
    assert_eq!((&aborted["state"], &aborted["progress"]["released"]), (&json!("aborted"), &json!(200)));
    operator
        .call_ok("POST", &format!("{path}/revision"), json!({ "revision": 1, "batch_percent": 100 }))
        .await;
    operator.poll_until("the repair", &path, |body| body["state"] == "done").await;
    operator.poll_until("all in sync", "/overview", |body| body["config"]["in_sync"] == AGENTS).await;
    assert_eq!(offered(&agents, "broken: 2\n"), (1, 200));
    assert_eq!(offered(&agents, "good: 1\n"), (2, 1200), "those that had the bad one, once more");

    // Automatic rollback, with the server killed as soon as it starts.
    operator.call_ok("POST", "/configs/web/revisions", json!({ "files": files("poison: 3\n") })).await;
    let request = json!({ "revision": 3, "strategy": { "soak_seconds": 60 } });
    operator.call_ok("POST", &format!("{path}/revision"), request).await;
    operator.poll_until("the rollback", &path, |body| body["state"] != "rolling").await;
    fixture.kill_and_restart();
    wait_for_all_agents(&operator).await;
    let end = operator.poll_until("its end", &path, |body| body["state"] == "rolled back").await;
    assert_eq!(end["stage"]["reverted"], 100);
    assert!(offered(&agents, "poison: 3\n").1 <= 100);
    assert!(agents.iter().all(|agent| agent.offers().last().unwrap() == "good: 1\n"));
}

mod full {
    use super::*;

    #[test]
    #[ignore = "runs in make test-full"]
    fn late_failure_among_a_thousand_agents_affects_only_the_first_stage_and_is_rolled_back() {
        let output =
            Sandbox::new().command(&["bench", "rollout", "--agents", "1000", "--json"]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap()["harmed"], 100);
    }
}
