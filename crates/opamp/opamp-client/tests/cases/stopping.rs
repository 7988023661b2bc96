//! Shutdown: graceful when the server cooperates, and bounded when it does not.

use std::time::{Duration, Instant};

use opamp_client::{Event, Notification, Timing};
use testkit::{FakeServer, opcode, with_deadline};

use crate::support::*;

#[tokio::test]
async fn close_1_close_2_close_3_the_last_message_is_agent_disconnect_and_the_close_frame_follows() {
    let server = FakeServer::plain().await;
    let (client, mut events) = builder(server.url("ws")).start().await.unwrap();
    let mut peer = server.accept().await;
    peer.upgrade().await;
    acknowledge(&mut peer).await;
    connected(&mut events).await;
    let stopped = tokio::spawn(async move { client.stop().await });
    assert!(peer.message().await.agent_disconnect.is_some());
    let close = peer.frame().await;
    assert_eq!((close.opcode, close.close_code()), (opcode::CLOSE, Some(1000)));
    peer.send_close(1000, "").await;
    with_deadline("the stop", stopped).await.unwrap();
    let last = events.next_notification().await;
    assert!(matches!(last, Some(Notification::Event(Event::Disconnected { retry_in: None, .. }))));
    assert_eq!(events.next_notification().await, None);
}

#[tokio::test]
async fn c4_stop_completes_without_a_close_reply() {
    let server = FakeServer::plain().await;
    let timing = Timing { close: Duration::from_millis(50), ..fast_timing() };
    let (client, mut events) = builder(server.url("ws")).timing(timing).start().await.unwrap();
    let mut peer = server.accept().await;
    peer.upgrade().await;
    acknowledge(&mut peer).await;
    connected(&mut events).await;
    let started = Instant::now();
    with_deadline("the stop", client.stop()).await;
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    // The client has fully stopped: it closed its side of the connection after its final messages.
    assert!(peer.message().await.agent_disconnect.is_some());
    assert_eq!(peer.frame().await.opcode, opcode::CLOSE);
    assert!(peer.wait_for_close().await);
}

#[tokio::test]
async fn c4_a_stop_can_be_called_while_an_event_is_handled_and_more_than_once() {
    let server = FakeServer::plain().await;
    let timing = Timing { close: Duration::from_millis(50), ..fast_timing() };
    let (client, mut events) = builder(server.url("ws")).timing(timing).start().await.unwrap();
    let mut peer = server.accept().await;
    peer.upgrade().await;
    acknowledge(&mut peer).await;
    let handled = with_deadline("the end of the events", async {
        let mut count = 0;
        while let Some(notification) = events.next_notification().await {
            if matches!(notification, Notification::Event(Event::Connected { .. })) {
                client.stop().await;
                client.stop().await;
            }
            count += 1;
        }
        count
    });
    assert_eq!(handled.await, 2);
}

#[tokio::test]
async fn c4_stop_does_not_wait_for_an_unreachable_server() {
    for scheme in ["ws", "http"] {
        let server = FakeServer::plain().await;
        let url = server.url(scheme);
        drop(server);
        let timing = Timing {
            backoff_first: Duration::from_secs(60),
            backoff_max: Duration::from_secs(60),
            ..fast_timing()
        };
        let (client, mut events) = builder(url).timing(timing).start().await.unwrap();
        disconnected(&mut events).await;
        with_deadline("the stop", client.stop()).await;
    }
}

#[tokio::test]
async fn close_6_over_http_the_last_request_is_agent_disconnect() {
    let server = FakeServer::plain().await;
    let (client, mut events) = builder(server.url("http")).start().await.unwrap();
    let mut peer = server.accept().await;
    acknowledge_request(&mut peer).await;
    connected(&mut events).await;
    let stopped = tokio::spawn(async move { client.stop().await });
    assert!(acknowledge_request(&mut peer).await.message().agent_disconnect.is_some());
    with_deadline("the stop", stopped).await.unwrap();
}

#[tokio::test]
async fn dropping_the_client_sends_agent_disconnect() {
    let server = FakeServer::plain().await;
    let (client, _events) = builder(server.url("ws")).start().await.unwrap();
    let mut peer = server.accept().await;
    peer.upgrade().await;
    acknowledge(&mut peer).await;
    drop(client);
    assert!(peer.message().await.agent_disconnect.is_some());
}

#[tokio::test]
async fn client_keeps_running_after_events_are_dropped() {
    let server = FakeServer::plain().await;
    let (client, events) = builder(server.url("ws")).start().await.unwrap();
    drop(events);
    let mut peer = server.accept().await;
    peer.upgrade().await;
    acknowledge(&mut peer).await;
    client.set_health(health("fine"));
    assert_eq!(peer.message().await.health.unwrap().status, "fine");
}
