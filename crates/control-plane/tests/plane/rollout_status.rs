//! What a rollout reports is true: failures, their causes, unhealthy agents, totals and batch sizes.

use bytes::Bytes;
use opamp_proto::wire::RemoteConfigStatuses::{self, Applied, Failed};
use opamp_proto::wire::{AgentCapabilities as Bit, AgentToServer, RemoteConfigStatus};
use serde_json::{Value, json};
use testkit::Operator;
use testkit::raw::Connection;

use crate::configs::{GOOD, assign, config, fleet, revise};
use crate::fleet::{first, operator as log_in};
use crate::world::{World, bearer, full, uid};

const ASSIGNMENT: &str = "/assignments/1";

/// A full report of agent 1, which accepts remote configuration.
pub(crate) fn configurable(sequence_num: u64) -> AgentToServer {
    let bits = Bit::AcceptsRemoteConfig as u64 | Bit::ReportsRemoteConfig as u64;
    AgentToServer { sequence_num, capabilities: full(1).capabilities | bits, ..full(1) }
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
pub(crate) async fn offer(world: &World, operator: &Operator, batch_percent: u8) -> (Connection, Bytes) {
    let mut socket = world.websocket().await;
    socket.ask(&configurable(0)).await;
    config(operator, GOOD).await;
    assign(operator, json!({ "batch_percent": batch_percent })).await;
    let hash = socket.next().await.unwrap().message().remote_config.unwrap().config_hash;
    (socket, hash)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_rolls_itself_back_stays_failed_and_is_not_offered_again_until_a_retry() {
    for batch_percent in [10, 100] {
        let dir = tempfile::tempdir().unwrap();
        let world = World::start(dir.path()).await;
        let operator = first(&world).await;
        let (mut socket, hash) = offer(&world, &operator, batch_percent).await;
        let path = format!("/agents/{}", uid(1));
        let rolled_back = async |socket: &mut Connection, operator: &Operator, sequence_num| {
            assert_eq!(socket.ask(&status(sequence_num, b"old", Applied, "")).await.remote_config, None);
            let config = &operator.done("GET", &path, Value::Null).await["config"];
            assert_eq!((&config["state"], &config["reason"]), (&json!("failed"), &json!("port in use")));
            operator
                .when("the pause", ASSIGNMENT, |one| {
                    one["state"] == "paused" && one["progress"]["failed"] == 1
                })
                .await;
        };
        socket.ask(&status(1, &hash, Failed, "port in use")).await;
        rolled_back(&mut socket, &operator, 2).await;

        // A new session would be sent a pending offer at once.
        drop(socket);
        let (token, password) = (world.token(), world.first.admin_password.clone().unwrap());
        world.stop().await;
        let world = World::start(dir.path()).await;
        let operator = log_in(&world, &password).await;
        let mut socket = Connection::websocket(world.opamp, &[("authorization", &bearer(&token))]).await;
        rolled_back(&mut socket, &operator, 3).await;

        operator.done("POST", "/assignments/1/revision", json!({ "revision": 1 })).await;
        assert_eq!(socket.next().await.unwrap().message().remote_config.unwrap().config_hash, hash);
        socket.ask(&status(4, &hash, Applied, "")).await;
        operator
            .when("the end", ASSIGNMENT, |one| one["state"] == "done" && one["progress"]["applied"] == 1)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_error_keeps_its_head_and_tail_in_every_view() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let operator = first(&world).await;
    let (mut socket, hash) = offer(&world, &operator, 10).await;
    let error = format!("cannot start: {}port in use", "pg://u:ZZZZZZZZZZZZZZZZZZZZZZZZ@db ".repeat(120));
    socket.ask(&status(1, &hash, Failed, &error)).await;
    for (path, pointer) in [
        (ASSIGNMENT, "/pause/text"),
        ("/assignments/1/agents", "/items/0/error"),
        ("/agents", "/items/0/remote_config/error"),
    ] {
        let seen = operator.when(pointer, path, |it| it.pointer(pointer).is_some_and(Value::is_string)).await;
        let text = seen.pointer(pointer).unwrap().as_str().unwrap();
        assert!(text.starts_with("cannot start") && text.ends_with("port in use"), "{text}");
        assert!(text.len() < 1100 && !text.contains('Z'), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_that_turn_unhealthy_are_counted_and_pause_a_rollout_to_all_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let operator = first(&world).await;
    let _agents = fleet(&world, &operator, &world.token(), 5).await;
    config(&operator, "poison: {}\n").await;
    assign(&operator, json!({})).await;
    operator
        .when("five unhealthy", ASSIGNMENT, |one| {
            one["unhealthy"] == 5 && one["pause"]["kind"] == "health lost"
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_assignment_counts_its_agents_at_once_including_offline_ones() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let operator = first(&world).await;
    let mut agents = fleet(&world, &operator, &world.token(), 2).await;
    agents.pop();
    operator.when("one to leave", "/overview", |seen| seen["agents"]["connected"] == 1).await;
    config(&operator, GOOD).await;
    let new = json!({ "config": "web", "selector": "", "strategy": { "soak_seconds": 0 } });
    let made = operator.done("POST", "/assignments", new).await;
    let list = operator.when("the end", "/assignments", |all| all["items"][0]["state"] == "done").await;
    for progress in [&made["progress"], &list["items"][0]["progress"]] {
        assert_eq!(["matched", "eligible", "offline"].map(|key| progress[key].clone()), [2, 2, 1]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollout_reports_and_keeps_its_own_batch_size() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let operator = first(&world).await;
    let _agents = fleet(&world, &operator, &world.token(), 4).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    revise(&operator, "broken: {}\n").await;
    operator.done("POST", "/assignments/1/revision", json!({ "revision": 2, "batch_percent": 10 })).await;
    operator.when("the pause", ASSIGNMENT, |one| one["state"] == "paused").await;
    let changed = operator.done("PATCH", ASSIGNMENT, json!({ "priority": 1 })).await;
    assert_eq!((&changed["batch_percent"], &changed["rollout_batch_percent"]), (&json!(100), &json!(10)));
    operator.done("POST", "/assignments/1/resume", Value::Null).await;
    operator
        .when("one more batch", ASSIGNMENT, |one| {
            one["state"] == "paused" && one["progress"]["released"] == 2
        })
        .await;
}
