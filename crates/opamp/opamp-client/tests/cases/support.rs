//! Shared test helpers: a client with short timeouts, well-formed server responses, and event matchers.

use std::time::Duration;

use opamp_client::proto::wire::{self, AgentToServer, ComponentHealth, Message, ServerToAgent};
use opamp_client::{Builder, Client, Event, Events, Notification, Timing};
use testkit::{Peer, Request, with_deadline};

/// Short backoffs so that retries are fast, and long timeouts so that they never decide a test.
pub(crate) fn fast_timing() -> Timing {
    Timing {
        heartbeat: Duration::from_secs(3600),
        poll: Duration::from_secs(3600),
        connect: Duration::from_secs(20),
        answer: Duration::from_secs(20),
        backoff_first: Duration::from_millis(1),
        backoff_max: Duration::from_millis(20),
        throttle_min: Duration::from_millis(1),
        settled: Duration::from_millis(50),
        close: Duration::from_secs(5),
        stop: Duration::from_secs(10),
    }
}

pub(crate) fn builder(url: impl Into<String>) -> Builder {
    Client::builder(url)
        .service("com.example.test", "1")
        .health(health("starting"))
        .effective_config(wire::AgentConfigMap::default())
        .accept_remote_config()
        .timing(fast_timing())
}

pub(crate) fn health(status: &str) -> ComponentHealth {
    ComponentHealth { healthy: true, status: status.to_owned(), ..ComponentHealth::default() }
}

/// A plain acknowledgement of `message`.
pub(crate) fn ack_for(message: &AgentToServer) -> ServerToAgent {
    ServerToAgent { instance_uid: message.instance_uid.clone(), capabilities: 7, ..ServerToAgent::default() }
}

pub(crate) fn full_state_for(message: &AgentToServer) -> ServerToAgent {
    ServerToAgent { flags: wire::ServerToAgentFlags::ReportFullState as u64, ..ack_for(message) }
}

/// Whether the message contains every part that `builder` sets.
pub(crate) fn is_full(message: &AgentToServer) -> bool {
    message.agent_description.is_some() && message.health.is_some() && message.effective_config.is_some()
}

/// Receives the next WebSocket message and acknowledges it.
pub(crate) async fn acknowledge(peer: &mut Peer) -> AgentToServer {
    let message = peer.message().await;
    peer.push(&ack_for(&message)).await;
    message
}

/// Receives the next HTTP request and acknowledges it.
pub(crate) async fn acknowledge_request(peer: &mut Peer) -> Request {
    let request = peer.request().await;
    peer.respond_with_message(&ack_for(&request.message())).await;
    request
}

/// Waits for the first event that `pick` accepts, skipping others.
pub(crate) async fn event<T>(events: &mut Events, description: &str, pick: impl Fn(Event) -> Option<T>) -> T {
    let pick_event = |notification| match notification {
        Notification::Event(event) => pick(event),
        _ => None,
    };
    notification(events, description, pick_event).await
}

/// Like `event`, for any notification.
pub(crate) async fn notification<T>(
    events: &mut Events,
    description: &str,
    pick: impl Fn(Notification) -> Option<T>,
) -> T {
    with_deadline(description, async {
        while let Some(notification) = events.next_notification().await {
            if let Some(picked) = pick(notification) {
                return picked;
            }
        }
        panic!("the client ended without: {description}")
    })
    .await
}

pub(crate) async fn disconnected(events: &mut Events) -> (String, Option<Duration>) {
    let pick = |event| match event {
        Event::Disconnected { reason, retry_in } => Some((reason, retry_in)),
        _ => None,
    };
    event(events, "that the client is disconnected", pick).await
}

pub(crate) async fn connected(events: &mut Events) {
    event(events, "that the client is connected", |event| {
        matches!(event, Event::Connected { .. }).then_some(())
    })
    .await;
}

pub(crate) async fn refused(events: &mut Events) -> String {
    let pick = |event| match event {
        Event::MessageRefused { reason } => Some(reason),
        _ => None,
    };
    event(events, "that a message was refused", pick).await
}

pub(crate) fn encoded(message: &ServerToAgent) -> Vec<u8> {
    message.encode_to_vec()
}
