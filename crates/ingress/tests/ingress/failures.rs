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
    let (socket, dead) = refusing();
    let mut it = Fixture::start(vec![route(plain("a.test", ""), &[&dead, &echo("web")])]).await;
    has(&read_all(it.open(POST).await).await, r#"b"body""#);
    let listener = socket.listen(8).unwrap();
    for _ in 0..3 {
        has(&it.get("a.test", "/", "").await, "<web GET />");
    }
    it.change(|config| config.ingress.routes[0].upstreams.truncate(1)).await;
    let mut client = it.open(GET).await;
    send(&mut accept(&listener).await, OK).await;
    read_until(&mut client, "done").await;
}

#[tokio::test]
async fn only_safe_requests_are_replayed_after_they_were_sent() {
    for (request, status) in [(GET, "200"), (POST, "502"), ("POST / HTTP/1.1\r\nHost: a.test\r\n\r\n", "502")]
    {
        let (listener, crashing) = scripted();
        let it = Fixture::start(vec![route(plain("a.test", ""), &[&crashing, &echo("web")])]).await;
        let mut client = it.open(request).await;
        drop(accept(&listener).await);
        has(&read_until(&mut client, "\r\n").await, status);
    }
}

#[tokio::test]
async fn connections_are_reused_and_a_stale_one_is_replaced() {
    let (listener, upstream) = scripted();
    let it = Fixture::start(vec![route(plain("a.test", ""), &[&upstream])]).await;
    let mut client = it.open(GET).await;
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
    let (listener, old) = scripted();
    let mut it = Fixture::start(vec![route(plain("a.test", ""), &[&old])]).await;
    let mut client = it.open(GET).await;
    let mut backend = accept(&listener).await;
    it.change(|config| config.ingress.routes[0].upstreams = vec![echo("new")]).await;
    assert!(it.proxy.status().backends.contains(&old.replica_id));
    send(&mut backend, OK).await;
    read_until(&mut client, "done").await;
    until(|| !it.proxy.status().backends.contains(&old.replica_id)).await;
    send(&mut client, GET).await;
    read_until(&mut client, "<new GET />").await;
}

#[tokio::test]
async fn closing_lets_requests_finish() {
    let (listener, upstream) = scripted();
    let it = Fixture::start(vec![route(plain("a.test", ""), &[&upstream])]).await;
    let client = it.open(GET).await;
    let mut backend = accept(&listener).await;
    let closed = tokio::spawn(it.proxy.close(Duration::from_secs(60)).await);
    send(&mut backend, OK).await;
    has(&read_all(client).await, "done");
    closed.await.unwrap();
}

#[tokio::test]
async fn oversized_requests_are_rejected() {
    let it =
        Fixture::start(vec![route(Domain { max_body_bytes: 4, ..plain("a.test", "") }, &[&echo("web")])])
            .await;
    has(&read_all(it.open(POST).await).await, "200 OK");
    has(&it.get("a.test", "/", "Content-Length: 5\r\n").await, "HTTP/1.1 413");
    has(
        &it.get("a.test", "/", "Transfer-Encoding: chunked\r\n\r\n5\r\nabcde\r\n0\r\n").await,
        "HTTP/1.1 413",
    );
    has(&it.get("a.test", "/", &"A: b\r\n".repeat(101)).await, "HTTP/1.1 431");
    has(
        &read_all(it.open(&format!("GET / HTTP/1.1\r\nA: {}", "b".repeat(65_536))).await).await,
        "HTTP/1.1 431",
    );
}

#[tokio::test]
async fn silent_backends_and_clients_time_out() {
    let (_listener, silent) = scripted();
    let it =
        Fixture::start(vec![route(Domain { timeout_ms: 1_000, ..plain("a.test", "") }, &[&silent])]).await;
    has(&it.get("a.test", "/", "").await, "HTTP/1.1 504");
    has(&it.get("a.test", "/", "Content-Length: 5\r\n").await, "HTTP/1.1 408");
    let it =
        Fixture::with(Options { idle_timeout: Duration::from_millis(200), ..Options::default() }, Vec::new())
            .await;
    for partial in ["", "GET / HTTP/1.1\r\nHost: a"] {
        assert_eq!(read_all(it.open(partial).await).await, "");
    }
}
