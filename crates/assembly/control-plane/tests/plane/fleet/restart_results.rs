//! Restarts of agents that report the result.

use bytes::Bytes;
use opamp_proto::wire::{self, AgentCapabilities as Bit, CommandStatuses as Status};
use serde_json::{Value, json};
use testkit::{Operator, until_some};

use super::first_admin;
use super::offers::Poller;
use crate::fixture::{TestServer, simulate};

const REPORTING: [Bit; 2] = [Bit::AcceptsRestartCommand, Bit::ReportsCommandStatus];

/// Restarts all agents at once, and returns the restart's path.
async fn restart(operator: &Operator, timeout_seconds: u64) -> String {
    let new = json!({ "selector": "", "batch_percent": 100, "timeout_seconds": timeout_seconds });
    format!("/restarts/{}", operator.call_ok("POST", "/restarts", new).await["id"].as_str().unwrap())
}

async fn command_id(agent: &mut Poller) -> Bytes {
    until_some("the command", async || agent.poll().await.command).await.command_id
}

async fn report(agent: &mut Poller, id: &Bytes, status: i32, error: &str) {
    let status = wire::CommandStatus {
        command_id: id.clone(),
        status,
        error_message: error.to_owned(),
        ..Default::default()
    };
    agent.state.command_status = Some(status);
    agent.poll().await;
    agent.state.command_status = None;
}

async fn until_states(operator: &Operator, path: &str, expected: &[&str]) -> Value {
    let states = |restart: &Value| {
        Vec::from_iter(restart["agents"].as_array().unwrap().iter().map(|agent| agent["state"].clone()))
    };
    operator.poll_until(&format!("{expected:?}"), path, |restart| states(restart) == expected).await
}

#[tokio::test]
async fn restart_has_a_unique_id_and_shows_the_reported_result_across_a_reconnect() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let password = server.first_start.admin_password.clone().unwrap();
    let operator = first_admin(&server).await;
    let mut agents = [1, 2, 3].map(|number| Poller::new(&server, number, "amd64", &REPORTING));
    for agent in &mut agents {
        agent.poll().await;
    }
    let path = restart(&operator, 3600).await;
    let mut ids = Vec::new();
    for agent in &mut agents {
        let id = command_id(agent).await;
        assert!(id.len() == 16 && !ids.contains(&id));
        report(agent, &id, Status::Executing.into(), "").await;
        ids.push(id);
    }
    assert_eq!(until_states(&operator, &path, &["executing"; 3]).await["done"], false);

    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = super::operator(&server, &password).await;
    agents.iter_mut().for_each(|agent| agent.address = server.opamp);
    report(&mut agents[0], &ids[0], Status::Completed.into(), "").await;
    report(&mut agents[1], &ids[1], Status::Failed.into(), "no\0space").await;
    // A result is final.
    report(&mut agents[1], &ids[1], Status::Completed.into(), "").await;
    report(&mut agents[2], &ids[2], Status::Unsupported.into(), "").await;
    let shown = until_states(&operator, &path, &["restarted", "failed", "unsupported"]).await;
    assert_eq!(shown["done"], true);
    assert_eq!(shown["agents"][1]["detail"], "no space");
    assert_eq!(shown["agents"][0]["reports_result"], true);

    restart(&operator, 3600).await;
    assert!(!ids.contains(&command_id(&mut agents[0]).await));
    server.stop().await;
}

#[tokio::test]
async fn lost_command_is_never_sent_again_and_its_timeout_says_so() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = Poller::new(&server, 1, "amd64", &REPORTING);
    agent.poll().await;
    let path = restart(&operator, 2).await;
    command_id(&mut agent).await;
    // The server cannot tell an agent that lost the response from one that restarted and forgot the ID.
    agent.state.sequence_num = 0;
    for _ in 0..2 {
        assert_eq!(agent.poll().await.command, None);
    }
    let shown = until_states(&operator, &path, &["timed out"]).await;
    assert!(shown["agents"][0]["detail"].as_str().unwrap().contains("is not sent again"));
    assert_eq!(agent.poll().await.command, None);
    server.stop().await;
}

#[tokio::test]
async fn only_a_known_status_for_the_right_id_is_a_success_and_a_late_one_replaces_the_timeout() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = Poller::new(&server, 1, "amd64", &REPORTING);
    let mut silent = Poller::new(&server, 2, "amd64", &[Bit::AcceptsRestartCommand]);
    agent.poll().await;
    silent.poll().await;
    let path = restart(&operator, 2).await;
    let id = command_id(&mut agent).await;
    assert!(command_id(&mut silent).await.is_empty());
    agent.state.health.as_mut().unwrap().start_time_unix_nano = 7;
    report(&mut agent, &id, 99, "").await;
    report(&mut agent, &Bytes::from_static(&[1; 16]), Status::Completed.into(), "").await;
    report(&mut agent, &Bytes::new(), Status::Completed.into(), "").await;
    let shown = until_states(&operator, &path, &["timed out"; 2]).await;
    assert_eq!(shown["agents"][1]["reports_result"], false);
    assert!(shown["agents"][1]["detail"].as_str().unwrap().contains("reports no result"));

    report(&mut agent, &id, Status::Completed.into(), "").await;
    until_states(&operator, &path, &["restarted", "timed out"]).await;
    server.stop().await;
}

#[tokio::test]
async fn selector_restarts_in_stages_across_a_server_restart_and_stops_at_a_failure() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let password = server.first_start.admin_password.clone().unwrap();
    let operator = first_admin(&server).await;
    let mut agents = [1, 2, 3].map(|number| Poller::new(&server, number, "amd64", &REPORTING));
    for agent in &mut agents {
        agent.poll().await;
    }
    let new = json!({ "selector": "", "timeout_seconds": 3600 });
    let begun = operator.call_ok("POST", "/restarts", new).await;
    let path = format!("/restarts/{}", begun["id"].as_str().unwrap());
    let states = |restart: &Value| {
        let agents = restart["agents"].as_array().unwrap().iter();
        let mut states = Vec::from_iter(agents.map(|agent| agent["state"].as_str().unwrap().to_owned()));
        states.sort();
        states
    };
    assert_eq!(states(&begun), ["requested", "waiting", "waiting"]);
    let (first, id) = next_command(&mut agents).await;

    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = super::operator(&server, &password).await;
    agents.iter_mut().for_each(|agent| agent.address = server.opamp);
    report(&mut agents[first], &id, Status::Completed.into(), "").await;
    let (second, id) = next_command(&mut agents).await;
    assert_ne!(first, second);
    report(&mut agents[second], &id, Status::Failed.into(), "no space").await;
    let ended = operator.poll_until("the end", &path, |restart| restart["done"] == true).await;
    assert_eq!(states(&ended), ["failed", "restarted", "skipped"]);
    for agent in &mut agents {
        assert_eq!(agent.poll().await.command, None);
    }
    server.stop().await;
}

/// The index of the next agent that gets a command, and the command's ID.
async fn next_command(agents: &mut [Poller]) -> (usize, Bytes) {
    until_some("a command", async || {
        for (index, agent) in agents.iter_mut().enumerate() {
            if let Some(command) = agent.poll().await.command {
                return Some((index, command.command_id));
            }
        }
        None
    })
    .await
}
