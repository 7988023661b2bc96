//! Admission control in a reconnect storm, and the gradual drain.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use opamp_proto::wire::{ServerErrorResponseType as Kind, server_error_response::Details};
use testkit::raw::Connection;

use crate::application::{World, bare, full};

#[tokio::test]
async fn at_the_limit_newcomers_get_a_jittered_retry_hint_and_sessions_go_on() {
    let world = World::new().await;
    world.server.admission().set_limit(1);
    let mut established = Connection::websocket(world.address, &[]).await;
    established.ask(&full(1, 0)).await;
    let mut slow = Connection::websocket(world.address, &[]).await;
    let mut late = Connection::websocket(world.address, &[]).await;
    let stall = world.application.stall.lock().await;
    slow.send_message(&full(2, 0)).await;
    testkit::until("a pending admission", || world.server.admission().pending() == 1).await;

    let error = late.ask(&full(3, 0)).await.error_response.expect("an error");
    assert_eq!(error.r#type(), Kind::Unavailable);
    let Some(Details::RetryInfo(info)) = error.details else { panic!("no retry_info") };
    assert!((2_000_000_000..12_000_000_000).contains(&info.retry_after_nanoseconds), "{info:?}");
    let (mut plain, mut hints) = (Connection::to(world.address).await, BTreeSet::new());
    assert_eq!(plain.exchange(&[], &full(4, 0)).await.status, 503);
    for _ in 0..30 {
        let response = plain.upgrade("/v1/opamp", &[]).await;
        assert_eq!(response.status, 503);
        hints.insert(response.header("retry-after").parse::<u64>().unwrap());
    }
    assert!(hints.len() > 1 && hints.iter().all(|hint| (2..=12).contains(hint)), "{hints:?}");
    assert_eq!(established.ask(&bare(1, 1)).await.error_response, None);
    assert_eq!(world.server.admission().shed(), 32);

    drop(stall);
    assert_eq!(slow.next().await.expect("an answer").message().error_response, None);
    assert_eq!(late.ask(&full(3, 0)).await.error_response, None);
    assert_eq!(world.server.admission().pending(), 0);
}

#[tokio::test]
async fn a_drain_spreads_closes_admits_nobody_and_keeps_serving_pollers() {
    const GAP: Duration = Duration::from_millis(200);
    let world = World::new().await;
    let mut poller = Connection::to(world.address).await;
    assert_eq!(poller.exchange(&[], &full(9, 0)).await.status, 200);
    let mut closes = tokio::task::JoinSet::new();
    for number in 1..=4 {
        let mut connection = Connection::websocket(world.address, &[]).await;
        connection.ask(&full(number, 0)).await;
        closes.spawn(async move {
            assert_eq!(connection.next().await.expect("a close frame").close_code(), Some(1001));
            Instant::now()
        });
    }
    let start = Instant::now();
    world.server.drain(4 * GAP).await;
    let mut closes = closes.join_all().await;
    closes.sort();
    for (index, closed) in (0..).zip(closes) {
        assert!(closed - start + Duration::from_millis(1) >= index * GAP, "close {index} came early");
    }
    assert_eq!(poller.exchange(&[], &bare(9, 1)).await.status, 200);
    assert_eq!(poller.exchange(&[], &full(8, 0)).await.status, 503);
    assert_eq!(poller.upgrade("/v1/opamp", &[]).await.status, 503);
}
