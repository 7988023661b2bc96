//! Requests during a planned gap.

use std::time::Duration;

use host_proto::desired::{AccessRules, Domain, ForwardAuth, HttpRoute};
use ingress::{Config, Options};
use tokio::net::TcpStream;

use crate::support::*;

const POST: &str = "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nContent-Length: 4\r\n\r\nbody";

fn in_gap(domain: Domain) -> HttpRoute {
    HttpRoute { hold: true, ..route(domain, &[]) }
}

/// A proxy that has room for two held requests, and the clients of those.
async fn holding_two(routes: Vec<HttpRoute>) -> (Fixture, Vec<TcpStream>) {
    let fixture = Fixture::with_options(Options { max_connections: 5, ..Options::default() }, routes).await;
    let mut clients = vec![fixture.open(POST).await, fixture.open(POST).await, fixture.open(POST).await];
    // The refusal of the third shows that the others wait.
    let answers = clients.iter().map(|client| Box::pin(async move { client.peek(&mut [0]).await }));
    let refused = futures_util::future::select_all(answers).await.1;
    assert_contains(&read_all(clients.remove(refused)).await, "too many requests wait");
    (fixture, clients)
}

async fn answers_after(routes: Vec<HttpRoute>, change: impl FnOnce(&mut Config)) -> Vec<String> {
    let (mut fixture, clients) = holding_two(routes).await;
    // Another state during the gap changes nothing.
    fixture.reconfigure(|_| {}).await;
    fixture.reconfigure(change).await;
    futures_util::future::join_all(clients.into_iter().map(read_all)).await
}

#[tokio::test]
async fn held_requests_reach_the_new_replica_with_their_bodies_and_count_as_its_answers() {
    let (mut fixture, clients) = holding_two(vec![in_gap(http_domain("a.test", ""))]).await;
    let served = route(http_domain("a.test", ""), &[&echo("new")]);
    fixture.reconfigure(|config| config.ingress.routes = vec![served]).await;
    for client in clients {
        let answer = read_all(client).await;
        assert_contains(&answer, "<new POST />");
        assert_contains(&answer, r#"b"body""#);
    }
    wait_until(|| fixture.proxy.status().traffic[0].requests == 3).await;
    let traffic = &fixture.proxy.status().traffic[0];
    assert_eq!((traffic.errors, traffic.client_errors), (1, 0));
}

#[tokio::test]
async fn a_held_post_is_not_sent_again_after_a_replica_got_it() {
    let (mut fixture, clients) = holding_two(vec![in_gap(http_domain("a.test", ""))]).await;
    let (listener, crashing) = scripted_backend();
    let served = route(http_domain("a.test", ""), &[&crashing]);
    fixture.reconfigure(|config| config.ingress.routes = vec![served]).await;
    for _ in &clients {
        drop(accept(&listener).await);
    }
    for client in clients {
        assert_contains(&read_all(client).await, "HTTP/1.1 502");
    }
}

#[tokio::test]
async fn a_gap_that_ends_without_a_replica_fails_its_requests() {
    let routes = vec![in_gap(http_domain("a.test", ""))];
    for answer in answers_after(routes, |config| config.ingress.routes[0].hold = false).await {
        assert_contains(&answer, "503 Service Unavailable: the service has no running replica");
    }
}

#[tokio::test]
async fn held_requests_get_the_access_rules_of_after_the_gap() {
    let rules = vec![AccessRules { allow: vec!["192.0.2.0/24".to_owned()], ..AccessRules::default() }];
    let closed = HttpRoute { rules, ..route(http_domain("a.test", ""), &[&echo("new")]) };
    let routes = vec![in_gap(http_domain("a.test", ""))];
    for answer in answers_after(routes, |config| config.ingress.routes = vec![closed]).await {
        assert_contains(&answer, "HTTP/1.1 403");
    }
}

#[tokio::test]
async fn requests_wait_for_their_forward_auth_service() {
    let auth =
        ForwardAuth { name: "auth.test".to_owned(), target: "/check".to_owned(), ..ForwardAuth::default() };
    let rules = vec![AccessRules { forward_auth: Some(auth), ..AccessRules::default() }];
    let app = HttpRoute { rules, ..route(http_domain("a.test", ""), &[&echo("app")]) };
    let served = route(http_domain("auth.test", ""), &[&echo("auth")]);
    let routes = vec![app, in_gap(http_domain("auth.test", ""))];
    for answer in answers_after(routes, |config| config.ingress.routes[1] = served).await {
        assert_contains(&answer, "<app POST />");
    }
}

#[tokio::test]
async fn a_request_waits_no_longer_than_its_domains_timeout() {
    let fixture = Fixture::start(vec![in_gap(Domain { timeout_ms: 50, ..http_domain("a.test", "") })]).await;
    assert_contains(&fixture.get("a.test", "/", "").await, "is being updated, and is not ready yet");
}

#[tokio::test]
async fn a_proxy_that_closes_answers_its_held_requests() {
    let (fixture, clients) = holding_two(vec![in_gap(http_domain("a.test", ""))]).await;
    let closed = tokio::spawn(fixture.proxy.close(Duration::from_secs(60)).await);
    for client in clients {
        assert_contains(&read_all(client).await, "HTTP/1.1 503");
    }
    closed.await.unwrap();
}
