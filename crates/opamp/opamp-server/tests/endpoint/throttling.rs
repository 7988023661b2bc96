//! Tests for authentication and throttling responses, before and after the upgrade.

use std::time::Duration;

use opamp_proto::wire::{ServerErrorResponseType as Kind, server_error_response::Details};
use opamp_server::{Overload, Refusal, Rejection};
use testkit::raw::Connection;

use crate::application::{Fixture, full_report, heartbeat, uid};

#[tokio::test]
async fn auth_2_and_auth_3_a_bad_credential_is_401_before_the_upgrade() {
    let fixture = Fixture::new().await;
    fixture.configure(|overrides| overrides.refusal = Some(Refusal::Unauthorized("no such token".into())));
    let mut connection = Connection::to(fixture.address).await;
    let response = connection.upgrade("/v1/opamp", &[("authorization", "Bearer bad")]).await;
    assert_eq!((response.status, response.header("www-authenticate")), (401, "Bearer realm=\"OpAMP\""));
    assert_eq!(response.text(), "no such token\n");
    let response = connection.exchange(&[("authorization", "Bearer bad")], &full_report(1, 0)).await;
    assert_eq!(response.status, 401);
    assert_eq!(fixture.events(), []);
}

#[tokio::test]
async fn auth_3_a_bad_credential_is_refused_before_the_body_is_read() {
    let fixture = Fixture::new().await;
    fixture.configure(|overrides| overrides.refusal = Some(Refusal::Unauthorized("no".into())));
    let mut connection = Connection::to(fixture.address).await;
    let head = "POST /v1/opamp HTTP/1.1\r\nhost: t\r\ncontent-type: application/x-protobuf\r\n\
                content-length: 1000000\r\n\r\n";
    connection.write(head.as_bytes()).await;
    assert_eq!(connection.response().await.status, 401);
}

#[tokio::test]
async fn throttle_5_and_throttle_6_overloaded_server_sends_retry_after() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::to(fixture.address).await;
    fixture
        .configure(|overrides| overrides.refusal = Some(Refusal::Unavailable(Duration::from_millis(1500))));
    let response = connection.upgrade("/v1/opamp", &[]).await;
    assert_eq!((response.status, response.header("retry-after")), (503, "2"), "s21: rounded up");
    fixture.configure(|overrides| overrides.refusal = Some(Refusal::TooMany(Duration::ZERO)));
    let response = connection.exchange(&[], &full_report(1, 0)).await;
    assert_eq!((response.status, response.header("retry-after")), (429, "1"));
    fixture.configure(|overrides| {
        overrides.refusal = None;
        overrides.overload = Some(Overload { retry_after: Some(Duration::from_secs(7)) });
    });
    let response = connection.exchange(&[], &full_report(1, 0)).await;
    assert_eq!((response.status, response.header("retry-after")), (503, "7"));
}

#[tokio::test]
async fn throttle_1_and_throttle_3_websocket_overload_is_unavailable_with_retry_info() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    fixture.configure(|overrides| {
        overrides.overload = Some(Overload { retry_after: Some(Duration::from_secs(7)) })
    });
    let reply = connection.round_trip(&heartbeat(1, 1)).await;
    assert_eq!(reply.instance_uid, full_report(1, 0).instance_uid);
    let error = reply.error_response.expect("an error");
    assert_eq!(error.r#type(), Kind::Unavailable);
    let Some(Details::RetryInfo(info)) = error.details else { panic!("err_5: no retry_info") };
    assert_eq!(info.retry_after_nanoseconds, 7_000_000_000);
    fixture.configure(|overrides| overrides.overload = Some(Overload { retry_after: None }));
    assert_eq!(connection.round_trip(&heartbeat(1, 1)).await.error_response.expect("an error").details, None);
    fixture.configure(|overrides| overrides.overload = None);
    let reply = connection.round_trip(&heartbeat(1, 1)).await;
    assert_eq!((reply.error_response, reply.flags), (None, 0), "what was turned away did not count");
}

#[tokio::test]
async fn backpressure_delays_a_message_without_refusing_it() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    fixture.configure(|overrides| overrides.delays = 5);
    // The connection may already be reading the first message.
    for sequence_num in 1..=2 {
        let reply = connection.round_trip(&heartbeat(1, sequence_num)).await;
        assert_eq!((reply.error_response, reply.flags), (None, 0));
    }
    assert_eq!(fixture.application.overrides.lock().unwrap().delays, 0);
}

#[tokio::test]
async fn s7_and_s37_rejected_agent_gets_the_reason() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    fixture.configure(|overrides| {
        overrides.rejection = Some(Rejection::Unavailable(Overload { retry_after: None }))
    });
    assert_eq!(
        connection.round_trip(&full_report(1, 0)).await.error_response.expect("type 2").r#type(),
        Kind::Unavailable
    );
    fixture
        .configure(|overrides| overrides.rejection = Some(Rejection::BadRequest("a name is needed".into())));
    let error = connection.round_trip(&full_report(1, 0)).await.error_response.expect("type 1");
    assert_eq!((error.r#type(), &*error.error_message), (Kind::BadRequest, "a name is needed"));
    assert_eq!(fixture.events(), []);
    fixture.configure(|overrides| overrides.rejection = None);
    assert_eq!(connection.round_trip(&full_report(1, 0)).await.error_response, None);
    fixture.configure(|overrides| overrides.rejection = Some(Rejection::Unauthorized("not yours".into())));
    let mut other = Connection::websocket(fixture.address, &[]).await;
    other.send_message(&full_report(2, 0)).await;
    let frame = other.next().await.expect("a close frame");
    assert_eq!(frame.close_code(), Some(1008));
}

#[tokio::test]
async fn rejected_agent_does_not_affect_others_on_its_connection() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    for number in [1, 2] {
        assert_eq!(connection.round_trip(&full_report(number, 0)).await.error_response, None);
    }
    fixture.configure(|overrides| overrides.rejection = Some(Rejection::Unauthorized("not yours".into())));
    let refused = connection.round_trip(&full_report(3, 0)).await;
    let error = refused.error_response.expect("type 1");
    assert_eq!((error.r#type(), &*error.error_message), (Kind::BadRequest, "not yours"));
    assert_eq!(refused.instance_uid, uid(3).to_bytes());
    for number in [1, 2] {
        assert_eq!(connection.round_trip(&heartbeat(number, 1)).await.error_response, None);
    }
    assert_eq!(fixture.server.agents().len(), 2);
}
