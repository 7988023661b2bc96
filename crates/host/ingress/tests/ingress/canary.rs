//! Splitting requests between two releases.

use host_proto::canary::{Comparison, Split};
use host_proto::desired::{HttpRoute, Upstream};

use crate::support::{
    Fixture, accept, assert_contains, echo, http_domain, read_all, refusing_backend, route, scripted_backend,
    send,
};

async fn start(new: Upstream, percent: u8, sticky: bool) -> Fixture {
    let canary = Some(Split { id: "one".to_owned(), percent, sticky, upstreams: vec![new] });
    Fixture::start(vec![HttpRoute { canary, ..route(http_domain("a.test", ""), &[&echo("old")]) }]).await
}

fn counts(fixture: &Fixture) -> [(u64, u64); 2] {
    let Comparison { baseline, canary } = fixture.proxy.status().canaries.unwrap().pop_first().unwrap().1;
    [baseline, canary].map(|it| (it.requests(), it.errors))
}

/// Returns which of 100 clients get the new release.
async fn canary_clients(fixture: &Fixture) -> Vec<u8> {
    let mut clients = Vec::new();
    for client in 0..100 {
        let response = fixture.get("a.test", "/", &format!("X-Forwarded-For: 192.0.2.{client}\r\n")).await;
        assert_contains(&response, "200 OK");
        clients.extend(response.contains("<new ").then_some(client));
    }
    clients
}

#[tokio::test]
async fn the_new_release_gets_its_share_and_counters_last_for_one_stage() {
    let mut fixture = start(echo("new"), 20, false).await;
    let new = canary_clients(&fixture).await.len() as u64;
    assert!((19..=21).contains(&new), "{new}");
    fixture.reconfigure(|_| ()).await;
    assert_eq!(counts(&fixture), [(100 - new, 0), (new, 0)]);
    fixture.reconfigure(|it| it.ingress.routes[0].canary.as_mut().unwrap().id.push('2')).await;
    assert_eq!(counts(&fixture), [(0, 0); 2]);
}

#[tokio::test]
async fn a_sticky_client_keeps_its_release() {
    let mut fixture = start(echo("new"), 20, true).await;
    fixture.reconfigure(|it| it.ingress.trusted_proxies = vec!["127.0.0.0/8".to_owned()]).await;
    let first = canary_clients(&fixture).await;
    assert!((18..=22).contains(&first.len()), "{first:?}");
    assert_eq!(canary_clients(&fixture).await, first);
}

#[tokio::test]
async fn canary_refusing_connections_fails_the_gate_without_client_errors() {
    let (_port, dead) = refusing_backend();
    let fixture = start(dead, 50, false).await;
    assert!(canary_clients(&fixture).await.is_empty());
    let [(_, old_errors), (requests, errors)] = counts(&fixture);
    assert!(old_errors == 0 && errors == requests && requests >= 49, "{:?}", counts(&fixture));
}

#[tokio::test]
async fn only_a_5xx_status_is_an_error() {
    let (listener, upstream) = scripted_backend();
    let fixture = start(upstream, 100, false).await;
    for status in ["404", "500", "200"] {
        let client = fixture.open("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n").await;
        send(&mut accept(&listener).await, &format!("HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n"))
            .await;
        assert_contains(&read_all(client).await, status);
    }
    assert_eq!(counts(&fixture), [(0, 0), (3, 1)]);
}
