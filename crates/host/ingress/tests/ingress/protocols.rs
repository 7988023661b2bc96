//! HTTP/2, gRPC framing, upgrades and streaming.

use std::convert::Infallible;

use bytes::Bytes;
use host_proto::desired::Domain;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http2::handshake;
use hyper_util::rt::{TokioExecutor, TokioIo};

use crate::support::*;

#[tokio::test]
async fn http2_clients_reach_http1_backends() {
    let mut fixture = Fixture::start(vec![route(https_domain("a.test"), &[&echo("web")])]).await;
    fixture.reconfigure(|config| config.certificates.push(self_signed("crt_1", "a.test"))).await;
    let stream =
        connect_tls(fixture.https, "a.test", &fixture.config.certificates[0].chain_pem).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    let (mut sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let request = Request::post("https://a.test/x").header("cookie", "a=1").header("cookie", "b=2");
    let response = sender.send_request(request.body(Full::<Bytes>::from("payload")).unwrap()).await.unwrap();
    let received = response.collect().await.unwrap().to_bytes();
    for part in ["<web POST /x>", r#""host": "a.test""#, "a=1; b=2", r#"proto": "https""#, "payload"] {
        assert_contains(str::from_utf8(&received).unwrap(), part);
    }
    let head = Request::head("https://unknown.test/").body(Full::default()).unwrap();
    let response = sender.send_request(head).await.unwrap();
    assert_eq!(response.status(), 404);
    assert!(response.collect().await.unwrap().to_bytes().is_empty());
}

#[tokio::test]
async fn h2c_backends_stream_both_ways_with_trailers() {
    let fixture =
        Fixture::start(vec![route(Domain { h2c: true, ..http_domain("a.test", "") }, &[&echo("rpc")])]).await;
    assert_contains(&fixture.get("a.test", "/", "TE: trailers\r\n").await, r#""te": "trailers""#);
    let (mut sender, connection) =
        handshake(TokioExecutor::new(), TokioIo::new(fixture.open("").await)).await.unwrap();
    tokio::spawn(connection);
    let (frames, mut queue) = tokio::sync::mpsc::unbounded_channel::<Result<Frame<Bytes>, Infallible>>();
    let body = StreamBody::new(futures_util::stream::poll_fn(move |cx| queue.poll_recv(cx)));
    let mut response =
        sender.send_request(Request::post("http://a.test/stream").body(body).unwrap()).await.unwrap();
    for message in ["one", "two"] {
        frames.send(Ok(Frame::data(message.into()))).unwrap();
        assert_eq!(response.frame().await.unwrap().unwrap().into_data().unwrap(), message);
    }
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), "0".parse().unwrap())]);
    frames.send(Ok(Frame::trailers(trailers.clone()))).unwrap();
    assert_eq!(response.collect().await.unwrap().trailers(), Some(&trailers));
}

#[tokio::test]
async fn http1_bodies_stream_both_ways() {
    let fixture = Fixture::start(vec![route(http_domain("a.test", ""), &[&echo("web")])]).await;
    let mut client =
        fixture.open("POST /stream HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n").await;
    for chunk in ["3\r\none\r\n", "3\r\ntwo\r\n", "0\r\n\r\n"] {
        send(&mut client, chunk).await;
        read_until(&mut client, chunk).await;
    }
}

#[tokio::test]
async fn a_request_with_two_framings_is_forwarded_with_one() {
    let fixture = Fixture::start(vec![route(http_domain("a.test", ""), &[&echo("web")])]).await;
    let received = fixture
        .get("a.test", "/", "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n")
        .await;
    assert!(received.ends_with(r#"b"abc""#) && !received.contains(r#""content-length""#), "{received}");
}

#[tokio::test]
async fn websockets_are_tunnelled_and_outlive_their_route() {
    let (listener, upstream) = scripted_backend();
    let mut fixture = Fixture::start(vec![route(http_domain("a.test", ""), &[&upstream])]).await;
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let mut client = fixture.open(&format!("GET / HTTP/1.1\r\nHost: a.test\r\n{upgrade}")).await;
    let mut backend = accept(&listener).await;
    send(&mut backend, &format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}hello")).await;
    assert_contains(&read_until(&mut client, "hello").await, "upgrade: websocket");
    fixture
        .reconfigure(|config| config.ingress.routes = vec![route(http_domain("a.test", ""), &[&echo("web")])])
        .await;
    send(&mut client, "bye").await;
    drop(client);
    assert_eq!(read_all(backend).await, "bye");
    assert!(
        !fixture.get("a.test", "/", "Connection: close, upgrade\r\nUpgrade: h2c\r\n").await.contains("h2c")
    );
}
