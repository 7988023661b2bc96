//! Retries, passive health, limits, timeouts and draining.

use std::time::Duration;

use host_proto::desired::Domain;
use ingress::Options;

use crate::support::*;

const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
const POST: &str = "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nContent-Length: 4\r\n\r\nbody";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone";

#[tokio::test]
async fn a_refusing_backend_is_skipped_and_ejected_until_it_is_the_last() {
    let (socket, dead) = refusing_backend();
    let mut fixture = Fixture::start(vec![route(http_domain("a.test", ""), &[&dead, &echo("web")])]).await;
    assert_contains(&read_all(fixture.open(POST).await).await, r#"b"body""#);
    let listener = socket.listen(8).unwrap();
    for _ in 0..3 {
        assert_contains(&fixture.get("a.test", "/", "").await, "<web GET />");
    }
    fixture.reconfigure(|config| config.ingress.routes[0].upstreams.truncate(1)).await;
    let mut client = fixture.open(GET).await;
    send(&mut accept(&listener).await, OK).await;
    read_until(&mut client, "done").await;
}

#[tokio::test]
async fn only_safe_requests_are_replayed_after_they_were_sent() {
    for (request, status) in [(GET, "200"), (POST, "502"), ("POST / HTTP/1.1\r\nHost: a.test\r\n\r\n", "502")]
    {
        let (listener, crashing) = scripted_backend();
        let fixture =
            Fixture::start(vec![route(http_domain("a.test", ""), &[&crashing, &echo("web")])]).await;
        let mut client = fixture.open(request).await;
        drop(accept(&listener).await);
        assert_contains(&read_until(&mut client, "\r\n").await, status);
    }
}

#[tokio::test]
async fn connections_are_reused_and_a_stale_one_is_replaced() {
    let (listener, upstream) = scripted_backend();
    let fixture = Fixture::start(vec![route(http_domain("a.test", ""), &[&upstream])]).await;
    let mut client = fixture.open(GET).await;
    let mut backend = accept(&listener).await;
    send(&mut backend, OK).await;
    read_until(&mut client, "done").await;
    send(&mut client, GET).await;
    read_until(&mut backend, "\r\n\r\n").await;
    drop(backend);
    send(&mut accept(&listener).await, OK).await;
    read_until(&mut client, "done").await;
}

#[tokio::test]
async fn a_removed_backend_is_reported_until_its_requests_finish() {
    let (listener, old) = scripted_backend();
    let mut fixture = Fixture::start(vec![route(http_domain("a.test", ""), &[&old])]).await;
    let mut client = fixture.open(GET).await;
    let mut backend = accept(&listener).await;
    fixture.reconfigure(|config| config.ingress.routes[0].upstreams = vec![echo("new")]).await;
    assert!(fixture.proxy.status().backends.contains(&old.replica_id));
    send(&mut backend, OK).await;
    read_until(&mut client, "done").await;
    wait_until(|| !fixture.proxy.status().backends.contains(&old.replica_id)).await;
    send(&mut client, GET).await;
    read_until(&mut client, "<new GET />").await;
}

#[tokio::test]
async fn closing_lets_requests_finish() {
    let (listener, upstream) = scripted_backend();
    let fixture = Fixture::start(vec![route(http_domain("a.test", ""), &[&upstream])]).await;
    let client = fixture.open(GET).await;
    let mut backend = accept(&listener).await;
    let closed = tokio::spawn(fixture.proxy.close(Duration::from_secs(60)).await);
    send(&mut backend, OK).await;
    assert_contains(&read_all(client).await, "done");
    closed.await.unwrap();
}

#[tokio::test]
async fn oversized_requests_are_rejected() {
    let fixture = Fixture::start(vec![route(
        Domain { max_body_bytes: 4, ..http_domain("a.test", "") },
        &[&echo("web")],
    )])
    .await;
    assert_contains(&read_all(fixture.open(POST).await).await, "200 OK");
    assert_contains(&fixture.get("a.test", "/", "Content-Length: 5\r\n").await, "HTTP/1.1 413");
    assert_contains(
        &fixture.get("a.test", "/", "Transfer-Encoding: chunked\r\n\r\n5\r\nabcde\r\n0\r\n").await,
        "HTTP/1.1 413",
    );
    assert_contains(&fixture.get("a.test", "/", &"A: b\r\n".repeat(101)).await, "HTTP/1.1 431");
    assert_contains(
        &read_all(fixture.open(&format!("GET / HTTP/1.1\r\nA: {}", "b".repeat(65_536))).await).await,
        "HTTP/1.1 431",
    );
}

#[tokio::test]
async fn silent_backends_and_clients_time_out() {
    let (_listener, silent) = scripted_backend();
    let fixture =
        Fixture::start(vec![route(Domain { timeout_ms: 1_000, ..http_domain("a.test", "") }, &[&silent])])
            .await;
    assert_contains(&fixture.get("a.test", "/", "").await, "HTTP/1.1 504");
    assert_contains(&fixture.get("a.test", "/", "Content-Length: 5\r\n").await, "HTTP/1.1 408");
    let fixture = Fixture::with_options(
        Options { idle_timeout: Duration::from_millis(200), ..Options::default() },
        Vec::new(),
    )
    .await;
    for partial in ["", "GET / HTTP/1.1\r\nHost: a"] {
        assert_eq!(read_all(fixture.open(partial).await).await, "");
    }
}

#[tokio::test]
async fn a_path_that_fails_every_time_is_reported_until_its_replicas_change() {
    let (_socket, dead) = refusing_backend();
    let domain = Domain { strip_path: true, ..http_domain("a.test", "/shop") };
    let mut fixture = Fixture::start(vec![route(domain, &[&dead])]).await;
    for order in 1..=5 {
        let path = format!("/shop/checkout/{order}?token=secret");
        assert_contains(&fixture.get("a.test", &path, "").await, "HTTP/1.1 502");
    }
    fixture.reconfigure(|_| {}).await;
    assert_eq!(fixture.proxy.status().traffic[0].failing_paths["a.test/shop"], "GET /shop/checkout/*");
    fixture.reconfigure(|config| config.ingress.routes[0].upstreams = vec![echo("new")]).await;
    assert!(fixture.proxy.status().traffic[0].failing_paths.is_empty());
}
