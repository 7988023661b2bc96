//! Accuracy of rollout status: failures, their causes, unhealthy agents, totals and batch sizes.

use std::time::Duration;

use bytes::Bytes;
use opamp_proto::wire::RemoteConfigStatuses::{self, Applied, Failed};
use opamp_proto::wire::{AgentCapabilities as Bit, AgentToServer, RemoteConfigStatus};
use serde_json::{Value, json};
use testkit::Operator;
use testkit::raw::Connection;

use super::configs::{GOOD, assign, config, fleet, revise, until_config_state};
use super::rollout_gates::{apply, poller};
use crate::fixture::{TestServer, bearer, full_report, simulate, uid};
use crate::fleet::{first_admin, operator as log_in};

const ASSIGNMENT: &str = "/assignments/1";

/// A full report of agent 1, which accepts remote configuration.
pub(crate) fn configurable(sequence_num: u64) -> AgentToServer {
    let bits = Bit::AcceptsRemoteConfig as u64 | Bit::ReportsRemoteConfig as u64;
    AgentToServer { sequence_num, capabilities: full_report(1).capabilities | bits, ..full_report(1) }
}

fn status(sequence_num: u64, hash: &[u8], status: RemoteConfigStatuses, error: &str) -> AgentToServer {
    let status = RemoteConfigStatus {
        last_remote_config_hash: hash.to_vec().into(),
        status: status.into(),
        error_message: error.to_owned(),
    };
    AgentToServer { remote_config_status: Some(status), ..configurable(sequence_num) }
}

/// Connects agent 1 and rolls a configuration out to it; returns the connection and the offered hash.
pub(crate) async fn offer(
    server: &TestServer,
    operator: &Operator,
    batch_percent: u8,
) -> (Connection, Bytes) {
    let mut socket = server.websocket().await;
    socket.round_trip(&configurable(0)).await;
    config(operator, GOOD).await;
    assign(operator, json!({ "batch_percent": batch_percent })).await;
    let hash = socket.next().await.unwrap().message().remote_config.unwrap().config_hash;
    (socket, hash)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_rolls_itself_back_stays_failed_and_is_not_offered_again_until_a_retry() {
    for batch_percent in [10, 100] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let (mut socket, hash) = offer(&server, &operator, batch_percent).await;
        let path = format!("/agents/{}", uid(1));
        let rolled_back = async |socket: &mut Connection, operator: &Operator, sequence_num| {
            assert_eq!(
                socket.round_trip(&status(sequence_num, b"old", Applied, "")).await.remote_config,
                None
            );
            let config = &operator.call_ok("GET", &path, Value::Null).await["config"];
            assert_eq!((&config["state"], &config["reason"]), (&json!("failed"), &json!("port in use")));
            operator
                .poll_until("the pause", ASSIGNMENT, |one| {
                    one["state"] == "paused" && one["progress"]["failed"] == 1
                })
                .await;
        };
        socket.round_trip(&status(1, &hash, Failed, "port in use")).await;
        rolled_back(&mut socket, &operator, 2).await;

        // A new session would receive a pending offer immediately.
        drop(socket);
        let (token, password) = (server.token(), server.first_start.admin_password.clone().unwrap());
        server.stop().await;
        let server = TestServer::start(dir.path()).await;
        let operator = log_in(&server, &password).await;
        let mut socket = Connection::websocket(server.opamp, &[("authorization", &bearer(&token))]).await;
        rolled_back(&mut socket, &operator, 3).await;

        operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 1 })).await;
        assert_eq!(socket.next().await.unwrap().message().remote_config.unwrap().config_hash, hash);
        socket.round_trip(&status(4, &hash, Applied, "")).await;
        operator
            .poll_until("the end", ASSIGNMENT, |one| {
                one["state"] == "done" && one["progress"]["applied"] == 1
            })
            .await;
    }
}

#[tokio::test]
async fn a_long_error_keeps_its_head_and_tail_in_every_view() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let (mut socket, hash) = offer(&server, &operator, 10).await;
    let error = format!("cannot start: {}port in use", "pg://u:ZZZZZZZZZZZZZZZZZZZZZZZZ@db ".repeat(120));
    socket.round_trip(&status(1, &hash, Failed, &error)).await;
    for (path, pointer) in [
        (ASSIGNMENT, "/pause/text"),
        ("/assignments/1/agents", "/items/0/error"),
        ("/agents", "/items/0/remote_config/error"),
    ] {
        let body =
            operator.poll_until(pointer, path, |it| it.pointer(pointer).is_some_and(Value::is_string)).await;
        let text = body.pointer(pointer).unwrap().as_str().unwrap();
        assert!(text.starts_with("cannot start") && text.ends_with("port in use"), "{text}");
        assert!(text.len() < 1100 && !text.contains('Z'), "{text}");
    }
}

#[tokio::test]
async fn unhealthy_agents_are_counted_and_pause_a_single_batch_rollout() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 5).await;
    config(&operator, "poison: {}\n").await;
    assign(&operator, json!({})).await;
    operator
        .poll_until("five unhealthy", ASSIGNMENT, |one| {
            one["unhealthy"] == 5 && one["pause"]["kind"] == "health lost"
        })
        .await;
}

#[tokio::test]
async fn new_assignment_counts_its_agents_immediately_including_offline_ones() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agents = fleet(&server, &operator, &server.token(), 2).await;
    agents.pop();
    operator.poll_until("one to leave", "/overview", |body| body["agents"]["connected"] == 1).await;
    config(&operator, GOOD).await;
    let new = json!({ "config": "web", "selector": "", "strategy": { "soak_seconds": 0 } });
    let created = operator.call_ok("POST", "/assignments", new).await;
    let list = operator.poll_until("the end", "/assignments", |all| all["items"][0]["state"] == "done").await;
    for progress in [&created["progress"], &list["items"][0]["progress"]] {
        assert_eq!(["matched", "eligible", "offline"].map(|key| progress[key].clone()), [2, 2, 1]);
    }
}

#[tokio::test]
async fn a_rollout_reports_and_keeps_its_own_batch_size() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 4).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    revise(&operator, "broken: {}\n").await;
    operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2, "batch_percent": 10 })).await;
    operator.poll_until("the pause", ASSIGNMENT, |one| one["state"] == "paused").await;
    let changed = operator.call_ok("PATCH", ASSIGNMENT, json!({ "priority": 1 })).await;
    assert_eq!((&changed["batch_percent"], &changed["rollout_batch_percent"]), (&json!(100), &json!(10)));
    operator.call_ok("POST", "/assignments/1/resume", Value::Null).await;
    operator
        .poll_until("one more batch", ASSIGNMENT, |one| {
            one["state"] == "paused" && one["progress"]["released"] == 2
        })
        .await;
}

#[tokio::test]
async fn an_offline_agent_is_in_sync_only_while_its_revision_is_the_assigned_one() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agents = fleet(&server, &operator, &server.token(), 2).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({ "strategy": { "soak_seconds": 0 } })).await;
    operator.poll_until("the end", ASSIGNMENT, |one| one["state"] == "done").await;
    let until_in_sync = async |count: u64| {
        for (state, agents) in [("in%20sync", count), ("offered", 2 - count)] {
            let path = format!("/agents?config_state={state}");
            operator.poll_until("the stored states", &path, |page| page["total"] == agents).await;
        }
    };
    until_in_sync(2).await;
    agents.pop();
    operator.poll_until("one to leave", "/overview", |body| body["agents"]["connected"] == 1).await;
    revise(&operator, &format!("{GOOD}# again\n")).await;
    for (revision, in_sync, state) in [(2, 1, "offered"), (1, 2, "in sync")] {
        operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": revision })).await;
        operator.poll_until("the end", ASSIGNMENT, |one| one["state"] == "done").await;
        until_config_state(&operator, 2, state).await;
        until_in_sync(in_sync).await;
    }
}

#[tokio::test]
async fn a_retry_offers_again_what_an_agent_never_answered() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = poller(&server, 1, &[]).await;
    operator.poll_until("the agent", "/overview", |body| body["agents"]["connected"] == 1).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    let mut offers = 0;
    // The pause after the sixth offer ends 63 minutes after the first.
    for _ in 0..140 {
        offers += u32::from(agent.poll().await.remote_config.is_some());
        tokio::time::sleep(Duration::from_secs(30)).await;
    }
    assert_eq!((offers, agent.poll().await.remote_config), (6, None));
    operator.call_ok("POST", "/assignments/1/retry", json!({})).await;
    apply(&mut agent).await;
    operator.poll_until("the end", ASSIGNMENT, |one| one["state"] == "done").await;
}
