//! Admission control in a reconnect storm, and the gradual drain.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use opamp_proto::wire::{ServerErrorResponseType as Kind, server_error_response::Details};
use testkit::raw::Connection;

use crate::application::{Fixture, full_report, heartbeat};

#[tokio::test]
async fn new_agents_over_the_limit_get_a_jittered_retry_hint_and_sessions_continue() {
    let fixture = Fixture::new().await;
    fixture.server.admission().set_limit(1);
    let mut established = Connection::websocket(fixture.address, &[]).await;
    established.round_trip(&full_report(1, 0)).await;
    let mut slow = Connection::websocket(fixture.address, &[]).await;
    let mut late = Connection::websocket(fixture.address, &[]).await;
    let stall = fixture.application.stall.lock().await;
    slow.send_message(&full_report(2, 0)).await;
    testkit::until("a pending admission", || fixture.server.admission().pending() == 1).await;

    let error = late.round_trip(&full_report(3, 0)).await.error_response.expect("an error");
    assert_eq!(error.r#type(), Kind::Unavailable);
    let Some(Details::RetryInfo(info)) = error.details else { panic!("no retry_info") };
    assert!((2_000_000_000..12_000_000_000).contains(&info.retry_after_nanoseconds), "{info:?}");
    let (mut plain, mut hints) = (Connection::to(fixture.address).await, BTreeSet::new());
    assert_eq!(plain.exchange(&[], &full_report(4, 0)).await.status, 503);
    for _ in 0..30 {
        let response = plain.upgrade("/v1/opamp", &[]).await;
        assert_eq!(response.status, 503);
        hints.insert(response.header("retry-after").parse::<u64>().unwrap());
    }
    assert!(hints.len() > 1 && hints.iter().all(|hint| (2..=12).contains(hint)), "{hints:?}");
    assert_eq!(established.round_trip(&heartbeat(1, 1)).await.error_response, None);
    assert_eq!(fixture.server.admission().shed(), 32);

    drop(stall);
    assert_eq!(slow.next().await.expect("an answer").message().error_response, None);
    assert_eq!(late.round_trip(&full_report(3, 0)).await.error_response, None);
    assert_eq!(fixture.server.admission().pending(), 0);
}

#[tokio::test]
async fn drain_spreads_closes_rejects_new_agents_and_keeps_serving_pollers() {
    const GAP: Duration = Duration::from_millis(200);
    let fixture = Fixture::new().await;
    let mut poller = Connection::to(fixture.address).await;
    assert_eq!(poller.exchange(&[], &full_report(9, 0)).await.status, 200);
    let mut closes = tokio::task::JoinSet::new();
    for number in 1..=4 {
        let mut connection = Connection::websocket(fixture.address, &[]).await;
        connection.round_trip(&full_report(number, 0)).await;
        closes.spawn(async move {
            assert_eq!(connection.next().await.expect("a close frame").close_code(), Some(1001));
            Instant::now()
        });
    }
    let start = Instant::now();
    fixture.server.drain(4 * GAP).await;
    let mut closes = closes.join_all().await;
    closes.sort();
    for (index, closed) in (0..).zip(closes) {
        assert!(closed - start + Duration::from_millis(1) >= index * GAP, "close {index} came early");
    }
    assert_eq!(poller.exchange(&[], &heartbeat(9, 1)).await.status, 200);
    assert_eq!(poller.exchange(&[], &full_report(8, 0)).await.status, 503);
    assert_eq!(poller.upgrade("/v1/opamp", &[]).await.status, 503);
}
