//! State that survives a server restart.

use testkit::raw::Connection;

use crate::fixture::{TestServer, full_report, heartbeat, simulate, wait_for_agent};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s9_agents_tokens_and_logins_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let (password, token) = (server.first_start.admin_password.clone().unwrap(), server.token());
    let mut socket = server.websocket().await;
    socket.round_trip(&full_report(1)).await;
    let before = wait_for_agent(&admin, 1, "the agent", |agent| agent.effective_config.is_some()).await;
    server.stop().await;

    let server = TestServer::start(dir.path()).await;
    assert!(server.first_start.admin_password.is_none() && server.first_start.enrolment_token.is_none());
    let admin = server.log_in(&password).await;
    let after = admin.agent(&before.summary.instance_uid).await.unwrap();
    assert_eq!(after.summary.state, "disconnected");
    assert_eq!(after.effective_config, before.effective_config);
    assert_eq!(after.description, before.description);
    assert_eq!(after.health, before.health);
    assert_eq!(after.first_seen, before.first_seen);
    let authorization = format!("Bearer {token}");
    let mut socket = Connection::websocket(server.opamp, &[("authorization", &authorization)]).await;
    // The new server has the stored agent but not its session, so it requests the full state once.
    let response = socket.round_trip(&heartbeat(1, 5)).await;
    assert_eq!(response.flags & 1, 1);
    let full_again = opamp_proto::wire::AgentToServer { sequence_num: 6, ..full_report(1) };
    assert_eq!(socket.round_trip(&full_again).await.flags & 1, 0);
    wait_for_agent(&admin, 1, "the agent again", |agent| agent.summary.state == "connected").await;
    server.stop().await;
}

#[tokio::test]
async fn s33_a_server_that_stops_closes_every_websocket_with_1001() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (mut first, mut second) = (server.websocket().await, server.websocket().await);
    first.round_trip(&full_report(1)).await;
    second.round_trip(&full_report(2)).await;
    let frames = async {
        let frame = first.next().await.unwrap();
        first.send(8, &1001_u16.to_be_bytes()).await;
        let other = second.next().await.unwrap();
        second.send(8, &1001_u16.to_be_bytes()).await;
        (frame.close_code(), other.close_code())
    };
    let ((), codes) = tokio::join!(server.stop(), frames);
    assert_eq!(codes, (Some(1001), Some(1001)));
}
