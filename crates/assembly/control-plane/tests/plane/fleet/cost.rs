//! The work for a join or a soak does not grow with the layers or the fleet, and what is skipped hides no failure.

use std::time::Duration;

use control_plane::RawConfig;
use serde_json::{Value, json};
use testkit::postgres::Postgres;
use testkit::raw::Connection;
use testkit::{Operator, until_some};
use tokio::time::sleep;

use super::configs::{GOOD, agent_path, assign, config, file, fleet};
use super::offers::{Poller, until_state};
use super::rollout_gates::{apply, poller};
use crate::fixture::{TestServer, attribute, settings, simulate, uid};
use crate::fleet::{first_admin, operator as log_in};

const ASSIGNMENT: &str = "/assignments/1";
const HEARTBEAT: Duration = Duration::from_secs(30);

async fn start(dir: &tempfile::TempDir) -> (TestServer, Operator) {
    let server = TestServer::start_with(RawConfig { public_metrics: true, ..settings(dir.path()) }).await;
    let operator = first_admin(&server).await;
    (server, operator)
}

/// How often the server's rollouts have looked at an agent.
async fn checks(server: &TestServer) -> u64 {
    let page = Connection::to(server.console).await.request("GET /metrics", &[], b"").await.text();
    let value = page.lines().find_map(|line| line.strip_prefix("muster_rollout_agent_checks_total "));
    value.unwrap().parse().unwrap()
}

/// Releases a revision to all agents in one stage that soaks for an hour.
async fn roll_out(operator: &Operator) {
    config(operator, GOOD).await;
    assign(operator, json!({ "strategy": { "soak_seconds": 3600 } })).await;
}

async fn until_soaking(operator: &Operator) {
    operator.poll_until("the soak", ASSIGNMENT, |one| one["stage"]["phase"] == "soaking").await;
}

async fn heartbeats(agents: &mut [Poller], rounds: u32) {
    for _ in 0..rounds {
        sleep(HEARTBEAT).await;
        for agent in &mut *agents {
            agent.poll().await;
        }
    }
}

#[tokio::test]
async fn a_quiet_soak_visits_no_agent_and_still_sees_a_restart_loop() {
    simulate();
    let mut rows = Vec::new();
    for count in [4, 40] {
        let dir = tempfile::tempdir().unwrap();
        let (server, operator) = start(&dir).await;
        let mut agents = Vec::new();
        for number in 1..=count {
            agents.push(poller(&server, number, &[]).await);
        }
        operator.poll_until("the agents", "/overview", |all| all["agents"]["connected"] == count).await;
        roll_out(&operator).await;
        for agent in &mut agents {
            apply(agent).await;
        }
        until_soaking(&operator).await;
        // The server first learns the agents' intervals.
        heartbeats(&mut agents, 3).await;
        let before = checks(&server).await;
        assert!(before >= count.into());
        let read = server.store.work().rows;
        heartbeats(&mut agents, 3).await;
        rows.push(server.store.work().rows - read);
        assert_eq!(checks(&server).await, before, "among {count} agents");

        agents[0].state.health.as_mut().unwrap().status = "still fine".to_owned();
        heartbeats(&mut agents, 2).await;
        assert_eq!(checks(&server).await, before + 1, "a harmless report among {count} agents");

        for started in 1..=4 {
            agents[0].state.health.as_mut().unwrap().start_time_unix_nano = started;
            heartbeats(&mut agents, 1).await;
        }
        assert_eq!(until_state(&operator, ASSIGNMENT, "paused").await["pause"]["kind"], "restart loop");
        server.stop().await;
    }
    // Reading the agents for each evaluation of the alert rules would add over 300.
    assert!(rows[1] < rows[0] + 100, "{rows:?}");
}

#[tokio::test]
async fn a_resting_rollout_stops_when_an_agent_stays_away() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, operator) = start(&dir).await;
    let mut agents = fleet(&server, &operator, &server.token(), 3).await;
    roll_out(&operator).await;
    until_soaking(&operator).await;
    sleep(HEARTBEAT).await;
    agents.pop();
    // Its grace period ends without any report.
    sleep(HEARTBEAT).await;
    assert_eq!(until_state(&operator, ASSIGNMENT, "paused").await["pause"]["kind"], "disconnected");
}

async fn cluster_member(dir: &tempfile::TempDir, name: &str, postgres: &Postgres) -> TestServer {
    let key = dir.path().join("key");
    if !key.exists() {
        control_plane::admin::generate_key(&key).unwrap();
    }
    TestServer::start_with(RawConfig {
        database_url: Some(postgres.url().into()),
        key_file: Some(key),
        blob_store: Some(dir.path().join("blobs").display().to_string()),
        cluster_listen: "127.0.0.1:0".to_owned(),
        drain_timeout: Some("0".to_owned()),
        public_metrics: true,
        ..settings(&dir.path().join(name))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn a_follower_reads_only_the_new_stage_and_reports_only_changes() {
    let (dir, postgres) = (tempfile::tempdir().unwrap(), Postgres::start());
    let leader = cluster_member(&dir, "leader", &postgres).await;
    let follower = cluster_member(&dir, "follower", &postgres).await;
    let operator = first_admin(&leader).await;
    let mut agents = fleet(&follower, &operator, &leader.token(), 4).await;
    config(&operator, GOOD).await;
    let strategy = json!({ "soak_seconds": 5, "later_soak_seconds": 3600 });
    assign(&operator, json!({ "batch_percent": 50, "strategy": strategy })).await;
    until_soaking(&operator).await;
    // A server that read these grants again would take the revision from their agents.
    postgres.psql("DELETE FROM assignment_grant WHERE batch = 1");
    let is_soaking = |one: &Value| one["stage"]["number"] == 2 && one["stage"]["phase"] == "soaking";
    operator.poll_until("the second stage", ASSIGNMENT, is_soaking).await;
    let local = log_in(&follower, leader.first_start.admin_password.as_ref().unwrap()).await;
    for number in 1..=4 {
        assert_eq!(local.call_ok("GET", &agent_path(number), Value::Null).await["config"]["revision"], 1);
    }

    // The leader asks twice a second.
    let is_quiet = async || {
        let before = checks(&follower).await;
        sleep(Duration::from_secs(2)).await;
        (checks(&follower).await == before).then_some(before)
    };
    assert!(until_some("replies that visit no agent", is_quiet).await > 0);
    let before = checks(&leader).await;
    agents.pop();
    until_some("the leader to look", async || (checks(&leader).await >= before + 4).then_some(())).await;
}

async fn add_layer(operator: &Operator, name: &str, selector: &str) {
    let files = file(&format!("receivers: {{{name}: }}\n"));
    operator.call_ok("POST", "/configs", json!({ "name": name, "files": files })).await;
    let id = assign(operator, json!({ "config": format!("layer/{name}"), "selector": selector })).await;
    until_state(operator, &format!("/assignments/{id}"), "done").await;
}

async fn until_layers(operator: &Operator, names: &[&str]) {
    let has_layers =
        |all: &Value| all["items"].as_array().unwrap().iter().map(|one| &one["config"]).eq(names);
    operator.poll_until("the layers", &format!("/agents/{}/assignments", uid(1)), has_layers).await;
}

#[tokio::test]
async fn an_agent_that_returns_with_other_attributes_loses_only_its_former_layers() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    return_with_other_attributes(TestServer::start(dir.path()).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn former_layers_are_also_deleted_on_postgres() {
    let (dir, postgres) = (tempfile::tempdir().unwrap(), Postgres::start());
    return_with_other_attributes(cluster_member(&dir, "only", &postgres).await).await;
}

async fn return_with_other_attributes(server: TestServer) {
    let operator = first_admin(&server).await;
    add_layer(&operator, "everywhere", "").await;
    add_layer(&operator, "shop", "team=shop").await;
    for (teams, layers) in [(&["shop"][..], &["everywhere", "shop"][..]), (&[], &["everywhere"])] {
        let mut agent = Poller::new(&server, 1, "amd64", &[]).state;
        let attributes = &mut agent.agent_description.as_mut().unwrap().non_identifying_attributes;
        attributes.extend(teams.iter().map(|team| attribute("team", team)));
        let mut socket = server.websocket().await;
        socket.round_trip(&agent).await;
        until_layers(&operator, layers).await;
        drop(socket);
        operator.poll_until("the disconnect", "/overview", |all| all["agents"]["connected"] == 0).await;
    }
}

/// The fewest statements of several runs, since periodic tasks add to some.
async fn fewest_statements(server: &TestServer, mut run: impl AsyncFnMut(u8)) -> u64 {
    let mut fewest = u64::MAX;
    for number in 1..=5 {
        let before = server.store.work().statements;
        run(number).await;
        fewest = fewest.min(server.store.work().statements - before);
    }
    fewest
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_join_and_a_new_layer_run_no_more_statements_among_ten_times_the_layers() {
        simulate();
        let mut costs = Vec::new();
        for layers in [5, 50] {
            let dir = tempfile::tempdir().unwrap();
            let (server, operator) = start(&dir).await;
            for number in 0..layers {
                add_layer(&operator, &format!("team{number}"), "team=other").await;
            }
            let mut sockets = Vec::new();
            let join = async |number| {
                let mut socket = server.websocket().await;
                socket.round_trip(&Poller::new(&server, number, "amd64", &[]).state).await;
                sockets.push(socket);
                // Its writes are behind.
                sleep(Duration::from_millis(1500)).await;
            };
            let join = fewest_statements(&server, join).await;
            let create = async |number| {
                let name = format!("new{number}");
                operator.call_ok("POST", "/configs", json!({ "name": name, "files": file(GOOD) })).await;
                assign(&operator, json!({ "config": format!("layer/{name}"), "selector": "team=other" }))
                    .await;
            };
            costs.push([join, fewest_statements(&server, create).await]);
            server.stop().await;
        }
        assert!((0..2).all(|index| costs[1][index] * 4 <= costs[0][index] * 5), "{costs:?}");
    }
}
