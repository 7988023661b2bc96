//! Enrolment tokens: admission, expiry and revocation.

mod ephemeral;

use std::time::Duration;

use fleet_api::tokens::NewToken;
use opamp_proto::wire::{AgentToServer, Message};
use testkit::raw::Connection;
use testkit::with_deadline;

use crate::fixture::{TestServer, bearer, full_report, heartbeat, wait_for_agent};

/// Posts one message with a token and returns the HTTP status.
async fn post(server: &TestServer, token: &str, message: &AgentToServer) -> u16 {
    let mut connection = Connection::to(server.opamp).await;
    connection.post(&[("authorization", &bearer(token))], &message.encode_to_vec()).await.status
}

fn new_token(label: &str) -> NewToken {
    NewToken { label: label.to_owned(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn auth_3_both_transports_reject_invalid_token() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let basic = "Basic YWdlbnQ6d3Jvbmc=".to_owned();
    for value in [None, Some(bearer("mst_wrong")), Some(basic), Some("Bearer".to_owned())] {
        let headers: Vec<(&str, &str)> =
            value.iter().map(|value| ("authorization", value.as_str())).collect();
        let mut connection = Connection::to(server.opamp).await;
        let response = connection.upgrade("/v1/opamp", &headers).await;
        assert_eq!(
            (response.status, response.header("www-authenticate").is_empty()),
            (401, false),
            "{value:?}"
        );
        let mut connection = Connection::to(server.opamp).await;
        assert_eq!(connection.post(&headers, &full_report(1).encode_to_vec()).await.status, 401, "{value:?}");
    }
    assert_eq!(server.admin().await.agents(&Default::default()).await.unwrap().total, 0);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn created_token_enrols_and_counts_agents() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let created = admin.create_token(&new_token("edge")).await.unwrap();
    assert!(created.token.starts_with("mst_") && created.item.label == "edge");
    assert_eq!(post(&server, &created.token, &full_report(1)).await, 200);
    let agent = wait_for_agent(&admin, 1, "the agent", |_| true).await;
    let credential = agent.credential.unwrap();
    assert_eq!((credential.id.as_str(), credential.label.as_str()), (created.item.id.as_str(), "edge"));
    let listed = admin.tokens().await.unwrap().items;
    let listed = listed.iter().find(|token| token.id == created.item.id).unwrap();
    assert_eq!(listed.agents, 1);
    assert!(listed.last_used_at.is_some());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_token_rejects_only_new_agents() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let new = NewToken { label: "short".to_owned(), expires_in_seconds: Some(5), ..Default::default() };
    let created = admin.create_token(&new).await.unwrap();
    assert_eq!(post(&server, &created.token, &full_report(1)).await, 200);
    // Expiry uses the server's clock, so keep enrolling new agents until one is rejected.
    let mut number = 10;
    with_deadline("the expiry", async {
        while post(&server, &created.token, &full_report(number)).await == 200 {
            number += 1;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    assert_eq!(post(&server, &created.token, &full_report(number)).await, 401);
    // The agent that it enrolled stays, also on a new connection and over the other transport.
    assert_eq!(post(&server, &created.token, &heartbeat(1, 1)).await, 200);
    let headers = [("authorization", bearer(&created.token))];
    let mut socket = Connection::websocket(server.opamp, &[(headers[0].0, &headers[0].1)]).await;
    assert!(socket.round_trip(&full_report(1)).await.error_response.is_none());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_instance_uid_is_bound_to_the_token_that_enrolled_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let (first, second) = (
        admin.create_token(&new_token("a")).await.unwrap(),
        admin.create_token(&new_token("b")).await.unwrap(),
    );
    assert_eq!(post(&server, &first.token, &full_report(1)).await, 200);
    assert_eq!(post(&server, &second.token, &full_report(1)).await, 401);
    let mut socket = Connection::websocket(server.opamp, &[("authorization", &bearer(&second.token))]).await;
    socket.send_message(&full_report(1)).await;
    socket.read_timeout = 2 * testkit::DEADLINE;
    assert_eq!(socket.next().await.unwrap().close_code(), Some(1008));
    let agent = wait_for_agent(&admin, 1, "the agent", |_| true).await;
    assert_eq!(agent.credential.unwrap().label, "a");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoke_2_revoke_3_revocation_ends_live_sessions_with_1008_and_later_ones_with_401() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let created = admin.create_token(&new_token("edge")).await.unwrap();
    let authorization = bearer(&created.token);
    let mut socket = Connection::websocket(server.opamp, &[("authorization", &authorization)]).await;
    socket.round_trip(&full_report(1)).await;
    assert_eq!(post(&server, &created.token, &full_report(2)).await, 200);
    // Connected, but has not sent a message yet.
    let mut idle = Connection::websocket(server.opamp, &[("authorization", &authorization)]).await;
    let mut bystander = server.websocket().await;
    bystander.round_trip(&full_report(3)).await;
    for number in [1, 2, 3] {
        wait_for_agent(&admin, number, "three agents", |agent| agent.summary.state == "connected").await;
    }

    admin.revoke_token(&created.item.id).await.unwrap();

    let close = with_deadline("the close frame", socket.next()).await.unwrap();
    assert_eq!(close.close_code(), Some(1008));
    idle.send_message(&full_report(4)).await;
    assert_eq!(idle.next().await.unwrap().close_code(), Some(1008));
    for number in [1, 2] {
        wait_for_agent(&admin, number, "the end of its session", |agent| {
            agent.summary.state == "disconnected"
        })
        .await;
        assert_eq!(post(&server, &created.token, &heartbeat(number, 1)).await, 401);
    }
    let mut again = Connection::to(server.opamp).await;
    assert_eq!(again.upgrade("/v1/opamp", &[("authorization", &authorization)]).await.status, 401);
    // Agents of other tokens are unaffected.
    assert!(bystander.round_trip(&heartbeat(3, 1)).await.error_response.is_none());
    let listed = admin.tokens().await.unwrap().items;
    assert!(listed.iter().any(|token| token.id == created.item.id && token.revoked_at.is_some()));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_with_revoked_token_reenrols_with_another() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let first = admin.create_token(&new_token("a")).await.unwrap();
    assert_eq!(post(&server, &first.token, &full_report(1)).await, 200);
    admin.revoke_token(&first.item.id).await.unwrap();
    let second = admin.create_token(&new_token("b")).await.unwrap();
    assert_eq!(post(&server, &second.token, &full_report(1)).await, 200);
    wait_for_agent(&admin, 1, "the new binding", |agent| {
        agent.credential.as_ref().is_some_and(|credential| credential.label == "b")
            && agent.summary.state == "connected"
    })
    .await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn auth_1_token_is_accepted_as_basic_auth_password() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let url = format!("http://{}/v1/opamp", server.opamp);
    let request = reqwest::Client::new().post(url).basic_auth("anyone", Some(server.token()));
    let request =
        request.header("content-type", "application/x-protobuf").body(full_report(1).encode_to_vec());
    assert_eq!(request.send().await.unwrap().status(), 200);
    server.stop().await;
}
