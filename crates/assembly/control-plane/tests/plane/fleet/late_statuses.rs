//! Agents that send a status later than the rest of their state.

use std::path::Path;
use std::time::Duration;

use opamp_proto::wire::{AgentToServer, PackageStatusEnum, PackagesAvailable};
use serde_json::{Value, json};
use testkit::{Operator, until_some};

use super::configs::{self, config};
use super::offers::{Poller, assign, until_state};
use super::packages::{CAPABILITIES, PackageFixture, report};
use super::rollout_gates::{apply, poller};
use super::{first_admin, operator as log_in};
use crate::fixture::{TestServer, is_on_postgres, simulate};

/// Restarts the server, so that the agent has no session.
async fn restart(server: TestServer, dir: &Path, agent: &mut Poller) -> (TestServer, Operator) {
    let password = server.first_start.admin_password.clone().unwrap();
    server.stop().await;
    let server = TestServer::start(dir).await;
    agent.address = server.opamp;
    let operator = log_in(&server, &password).await;
    (server, operator)
}

/// Begins a session with a heartbeat, which makes the server ask for the full state.
async fn resume(agent: &mut Poller) {
    let state = agent.state.clone();
    agent.state = AgentToServer {
        instance_uid: state.instance_uid.clone(),
        sequence_num: state.sequence_num,
        capabilities: state.capabilities,
        ..Default::default()
    };
    assert_eq!(agent.poll().await.flags, 1);
    agent.state = AgentToServer { sequence_num: agent.state.sequence_num, ..state };
}

async fn next_offer(agent: &mut Poller) -> PackagesAvailable {
    until_some("a package offer", async || agent.poll().await.packages_available).await
}

fn names(offer: &PackagesAvailable) -> Vec<&str> {
    offer.packages.keys().map(String::as_str).collect()
}

#[tokio::test]
async fn a_supervisor_whose_changes_look_like_its_full_state_is_asked_for_its_capabilities() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let mut agent = poller(&server, 1, &[]).await;
    let capabilities = vec![fleet_model::remote_config::VALIDATE_CAPABILITY.to_owned()];
    let announced = Some(opamp_proto::wire::CustomCapabilities { capabilities });
    agent.state.custom_capabilities = announced.clone();
    agent.poll().await;
    let (server, _operator) = restart(server, dir.path(), &mut agent).await;
    agent.state.custom_capabilities = None;
    assert_eq!(agent.poll().await.flags, 1);
    agent.state.custom_capabilities = announced.clone();
    assert_eq!(agent.poll().await.custom_capabilities, announced);
    server.stop().await;
}

/// An agent with the package `a`, which no rollout manages any more. The package `b` is uploaded.
async fn agent_with_package(server: &PackageFixture) -> Poller {
    for name in ["a", "b"] {
        assert_eq!(server.upload(name, "1?type=addon", name.as_bytes()).await, 200);
    }
    let mut agent = Poller::new(&server.test_server, 1, "amd64", &CAPABILITIES);
    agent.poll().await;
    let assignment = assign(&server.operator, "package/a", 1, 100).await;
    let offer = next_offer(&mut agent).await;
    report(&mut agent, &offer, PackageStatusEnum::Installed).await;
    until_state(&server.operator, &assignment, "done").await;
    server.operator.call_ok("DELETE", &assignment, Value::Null).await;
    agent
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn package_offer_waits_for_statuses_that_follow_the_full_state() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let installed = agent_with_package(&server).await.state.package_statuses;
    assign(&server.operator, "package/b", 1, 100).await;
    // The server has never seen this agent, so only its report can say what it has.
    let mut agent = Poller::new(&server.test_server, 2, "amd64", &CAPABILITIES);
    resume(&mut agent).await;
    for _ in 0..2 {
        assert_eq!(agent.poll().await.packages_available, None);
    }
    agent.state.package_statuses = installed;
    assert_eq!(names(&next_offer(&mut agent).await), ["a", "b"]);
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offer_keeps_the_packages_that_an_agent_reported_before_its_first_message() {
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    let mut agent = agent_with_package(&server).await;
    let (server, operator) = restart(server.test_server, dir.path(), &mut agent).await;
    agent.state.package_statuses = None;
    agent.poll().await;
    assign(&operator, "package/b", 1, 100).await;
    let offer = next_offer(&mut agent).await;
    assert_eq!(names(&offer), ["a", "b"]);
    report(&mut agent, &offer, PackageStatusEnum::Installed).await;

    // The agent restarts within its session.
    agent.state.sequence_num = 0;
    agent.state.package_statuses = None;
    assert_eq!(names(&next_offer(&mut agent).await), ["a", "b"]);
    server.stop().await;
}

#[tokio::test]
async fn agent_that_never_sends_an_empty_status_gets_its_packages_after_the_wait() {
    // PostgreSQL runs on the real clock.
    if is_on_postgres() {
        return;
    }
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = PackageFixture::start(dir.path()).await;
    assert_eq!(server.upload("b", "1", b"b").await, 200);
    assign(&server.operator, "package/b", 1, 100).await;
    let mut agent = Poller::new(&server.test_server, 1, "amd64", &CAPABILITIES);
    resume(&mut agent).await;
    assert_eq!(agent.poll().await.packages_available, None);
    tokio::time::sleep(Duration::from_secs(45)).await;
    assert_eq!(names(&next_offer(&mut agent).await), ["b"]);
    server.test_server.stop().await;
}

#[tokio::test]
async fn clearing_waits_for_a_configuration_status_that_follows_the_full_state() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = poller(&server, 1, &[]).await;
    config(&operator, "first: {}\n").await;
    let assignment = format!("/assignments/{}", configs::assign(&operator, json!({})).await);
    apply(&mut agent).await;
    until_state(&operator, &assignment, "done").await;
    let (server, operator) = restart(server, dir.path(), &mut agent).await;
    let status = agent.state.remote_config_status.take();
    resume(&mut agent).await;
    agent.poll().await;
    operator.call_ok("DELETE", &format!("{assignment}?clear=true"), Value::Null).await;
    let path = format!("/agents/{}", crate::fixture::uid(1));
    let waits =
        |agent: &Value| agent["config"]["reason"].as_str().is_some_and(|it| it.contains("to report which"));
    operator.poll_until("the wait", &path, waits).await;
    assert_eq!(agent.poll().await.remote_config, None);

    agent.state.remote_config_status = status;
    until_some("the clearing offer", async || agent.poll().await.remote_config).await;
    server.stop().await;
}
