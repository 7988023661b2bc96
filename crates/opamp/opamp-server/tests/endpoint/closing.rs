//! Tests for closing connections from either side.

use std::sync::Arc;
use std::time::Duration;

use opamp_proto::server::{ConfigOffer, OfferState};
use opamp_proto::wire::{AgentConfigFile, AgentConfigMap};
use opamp_server::{CloseReason, Disconnect, Server, Settings};
use testkit::raw::Connection;
use testkit::until;
use tokio::net::TcpListener;

use crate::application::{Event, Fixture, RecordingHandler, full_report, heartbeat, uid};

#[tokio::test]
async fn s33_and_close_4_shutdown_closes_each_websocket_with_1001() {
    let fixture = Fixture::new().await;
    let mut first = Connection::websocket(fixture.address, &[]).await;
    let mut second = Connection::websocket(fixture.address, &[]).await;
    first.round_trip(&full_report(1, 0)).await;
    let server = fixture.server.clone();
    let closing = tokio::spawn(async move { server.close(Duration::from_secs(10)).await });
    for connection in [&mut first, &mut second] {
        let frame = connection.next().await.expect("a close frame");
        assert_eq!(frame.close_code(), Some(1001));
        connection.send(8, &frame.payload).await;
        assert_eq!(connection.next().await, None, "and then the end of the stream");
    }
    closing.await.expect("the server closed");
    assert_eq!(
        fixture.events().last(),
        Some(&Event::Disconnected(uid(1), Disconnect::Server(CloseReason::GoingAway)))
    );
}

#[tokio::test]
async fn s28_normal_close_is_acknowledged_and_is_not_an_error() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    connection.send(8, &1000u16.to_be_bytes()).await;
    assert_eq!(connection.next().await.and_then(|frame| frame.close_code()), Some(1000));
    fixture.wait_for_event(Event::Disconnected(uid(1), Disconnect::Closed)).await;
}

#[tokio::test]
async fn connection_reset_ends_the_session_immediately() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    // Zero linger makes the close a reset.
    connection.reset_on_drop();
    drop(connection);
    fixture.wait_for_event(Event::Disconnected(uid(1), Disconnect::Broken)).await;
    assert!(fixture.server.agents().is_empty());
}

#[tokio::test]
async fn s27_write_timeout_ends_the_connection() {
    let settings = Settings { write_timeout: Duration::from_millis(300), ..Settings::default() };
    let fixture = Fixture::with(settings).await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    let agent = fixture.server.agents().get(uid(1)).expect("a live agent");
    let body = "x".repeat(15 << 20);
    let file = opamp_proto::wire::AgentConfigFile { body: body.into(), ..Default::default() };
    let map = opamp_proto::wire::AgentConfigMap { config_map: [(String::new(), file)].into() };
    agent.offer_config(Some(opamp_proto::server::ConfigOffer::new(map)));
    fixture.wait_for_event(Event::Disconnected(uid(1), Disconnect::Broken)).await;
    drop(connection);
}

#[tokio::test]
async fn s26_port_can_be_reused_immediately() {
    let mut address = "127.0.0.1:0".parse::<std::net::SocketAddr>().unwrap();
    for round in 0..50 {
        let listener = TcpListener::bind(address).await.unwrap_or_else(|e| panic!("round {round}: {e}"));
        address = listener.local_addr().unwrap();
        let server = Server::new(RecordingHandler(Default::default()), Settings::default());
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let serving = server.clone();
        let task =
            tokio::spawn(async move { serving.serve(listener, None, async { drop(stopped.await) }).await });
        let mut connection = Connection::websocket(address, &[]).await;
        connection.round_trip(&full_report(1, 0)).await;
        stop.send(()).unwrap();
        task.await.unwrap().unwrap();
        let closing = tokio::spawn(async move { server.close(Duration::from_secs(10)).await });
        let frame = connection.next().await.expect("a close frame");
        connection.send(8, &frame.payload).await;
        closing.await.unwrap();
    }
}

#[tokio::test]
async fn revoke_2_the_application_can_close_an_agents_connection() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    fixture.server.agents().get(uid(1)).expect("live").close(CloseReason::Policy);
    assert_eq!(connection.next().await.and_then(|frame| frame.close_code()), Some(1008));
    until("the session to end", || fixture.server.agents().is_empty()).await;
}

#[tokio::test]
async fn the_application_ends_one_agents_session_and_leaves_its_connection_alone() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    for number in [1, 2, 3] {
        connection.round_trip(&full_report(number, 0)).await;
    }
    for number in [1, 3] {
        let agent = fixture.server.agents().get(uid(number)).expect("live");
        fixture.server.end(&agent, CloseReason::Policy);
        fixture.server.end(&agent, CloseReason::Policy);
        let ended = Event::Disconnected(uid(number), Disconnect::Server(CloseReason::Policy));
        assert_eq!(fixture.events().iter().filter(|heard| **heard == ended).count(), 1, "once");
        // An ended session gets no more offers.
        agent.offer_config(Some(offer()));
    }
    assert_eq!(connection.round_trip(&heartbeat(2, 1)).await.remote_config, None);
    assert_eq!(fixture.server.agents().len(), 1);
    let readmitted = connection.round_trip(&heartbeat(1, 1)).await;
    assert_eq!(
        (readmitted.instance_uid, readmitted.flags),
        (uid(1).to_bytes(), 1),
        "admitted again, and asked for everything"
    );
    assert_eq!(fixture.events().iter().filter(|heard| **heard == Event::Admitted(uid(1))).count(), 2);
    assert_eq!(fixture.server.agents().len(), 2);
}

#[tokio::test]
async fn the_application_ends_the_session_of_a_poller() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::to(fixture.address).await;
    connection.exchange(&[], &full_report(1, 0)).await;
    let agent = fixture.server.agents().get(uid(1)).expect("live");
    fixture.server.end(&agent, CloseReason::Policy);
    fixture.wait_for_event(Event::Disconnected(uid(1), Disconnect::Server(CloseReason::Policy))).await;
    assert!(fixture.server.agents().is_empty());
    connection.exchange(&[], &full_report(1, 1)).await;
    assert!(fixture.server.agents().get(uid(1)).is_some(), "it is let in again");
}

fn offer() -> Arc<ConfigOffer> {
    let file = AgentConfigFile { body: "a: 1".into(), ..Default::default() };
    ConfigOffer::new(AgentConfigMap { config_map: [(String::new(), file)].into() })
}

#[tokio::test]
async fn offer_count_survives_a_reconnect() {
    let fixture = Fixture::new().await;
    for times in 1..=3 {
        let mut connection = Connection::websocket(fixture.address, &[]).await;
        connection.round_trip(&full_report(1, 0)).await;
        let agent = fixture.server.agents().get(uid(1)).expect("live");
        agent.offer_config(Some(offer()));
        assert!(connection.next().await.expect("an offer").message().remote_config.is_some());
        let state = agent.read(|session| session.offered().expect("an offer").1);
        assert!(matches!(state, OfferState::Sent { times: sent, .. } if sent == times), "{times}: {state:?}");
        drop(connection);
        until("the session to end", || fixture.server.agents().is_empty()).await;
    }
}
