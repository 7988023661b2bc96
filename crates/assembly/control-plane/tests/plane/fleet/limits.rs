//! Limits on the number of agents and on message size.

use opamp_proto::wire::Message;
use testkit::raw::Connection;

use crate::fixture::{TestServer, full_report, heartbeat, settings, simulate};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s37_beyond_the_cap_new_agents_are_unavailable_and_known_ones_are_served() {
    let dir = tempfile::tempdir().unwrap();
    let raw = control_plane::RawConfig { max_agents: 3, ..settings(dir.path()) };
    let server = TestServer::start_with(raw).await;
    let mut sockets = Vec::new();
    for number in 1..=3 {
        let mut socket = server.websocket().await;
        assert!(socket.round_trip(&full_report(number)).await.error_response.is_none());
        sockets.push(socket);
    }
    let mut fourth = server.websocket().await;
    let error = fourth.round_trip(&full_report(4)).await.error_response.expect("an error");
    assert_eq!(error.r#type, 2, "{error:?}");
    assert!(error.details.is_some(), "retry_info is missing");
    // Known agents are still served, and may reconnect.
    assert!(sockets[0].round_trip(&heartbeat(1, 1)).await.error_response.is_none());
    drop(sockets);
    let mut reconnected = server.websocket().await;
    assert!(reconnected.round_trip(&full_report(2)).await.error_response.is_none());
    assert_eq!(server.admin().await.agents(&Default::default()).await.unwrap().total, 3);
    server.stop().await;
}

#[tokio::test]
async fn s34_a_message_over_max_message_is_refused_with_413() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let raw = control_plane::RawConfig { max_message: "2KiB".to_owned(), ..settings(dir.path()) };
    let server = TestServer::start_with(raw).await;
    let mut message = full_report(1);
    message.health.as_mut().unwrap().status = "x".repeat(4096);
    let mut http = Connection::to(server.opamp).await;
    let response = http.post(&[("authorization", &server.bearer())], &message.encode_to_vec()).await;
    assert_eq!(response.status, 413);
    server.stop().await;
}
