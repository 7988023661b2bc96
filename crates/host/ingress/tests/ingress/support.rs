//! A proxy, backends and clients on loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host_proto::Secret;
use host_proto::desired::{Certificate, Domain, HttpRoute, Upstream};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use ingress::{Config, Options, Proxy};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Fixture {
    pub(crate) proxy: Proxy,
    pub(crate) config: Config,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
}

impl Fixture {
    pub(crate) async fn start(routes: Vec<HttpRoute>) -> Self {
        Self::with_options(Options::default(), routes).await
    }

    pub(crate) async fn with_options(options: Options, routes: Vec<HttpRoute>) -> Self {
        let mut config = Config::default();
        config.ingress.routes = routes;
        config.ingress.access_log = options.access_log.is_some();
        let mut proxy =
            Proxy::start(Options { listen_ip: Some(Ipv4Addr::LOCALHOST.into()), workers: 1, ..options })
                .unwrap();
        let [http, https] = proxy.apply(&config).await.map(Result::unwrap);
        Self { proxy, config, http, https }
    }

    pub(crate) async fn reconfigure(&mut self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config);
        assert_eq!(self.proxy.apply(&self.config).await.map(Result::unwrap), [self.http, self.https]);
    }

    /// Opens a connection and sends `text`.
    pub(crate) async fn open(&self, text: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.http).await.unwrap();
        send(&mut stream, text).await;
        stream
    }

    pub(crate) async fn get(&self, host: &str, path: &str, headers: &str) -> String {
        read_all(
            self.open(&format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n"))
                .await,
        )
        .await
    }
}

pub(crate) fn http_domain(name: &str, path: &str) -> Domain {
    Domain { name: name.to_owned(), path: path.to_owned(), https: false, ..Domain::default() }
}

pub(crate) fn https_domain(name: &str) -> Domain {
    Domain { https: true, ..http_domain(name, "") }
}

pub(crate) fn route(domain: Domain, upstreams: &[&Upstream]) -> HttpRoute {
    let upstreams = upstreams.iter().copied().cloned().collect();
    HttpRoute {
        domain,
        service_id: "svc_web".parse().unwrap(),
        service: "shop/web".to_owned(),
        upstreams,
        rules: Vec::new(),
        canary: None,
        hold: false,
    }
}

/// A reserved port that refuses connections.
pub(crate) fn refusing_backend() -> (TcpSocket, Upstream) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (
        socket,
        Upstream {
            replica_id: format!("rep_{}", address.port()).parse().unwrap(),
            ip: address.ip(),
            port: address.port(),
        },
    )
}

/// A backend whose responses the test writes itself.
pub(crate) fn scripted_backend() -> (TcpListener, Upstream) {
    let (socket, upstream) = refusing_backend();
    (socket.listen(128).unwrap(), upstream)
}

/// Accepts the next connection and reads its request head.
pub(crate) async fn accept(listener: &TcpListener) -> TcpStream {
    let (mut stream, _) = tokio::time::timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
    read_until(&mut stream, "\r\n\r\n").await;
    stream
}

/// A backend that answers with its name and the request, or on `/stream` with the request body as it arrives.
pub(crate) fn echo(name: &'static str) -> Upstream {
    let (listener, upstream) = scripted_backend();
    let handler = move |request: Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        if head.uri.path() == "/stream" {
            return hyper::Result::Ok(Response::new(Either::Left(body)));
        }
        let body = body.collect().await?.to_bytes();
        let text = format!("<{name} {} {}> {:?} {body:?}", head.method, head.uri, head.headers);
        Ok(Response::new(Either::Right(Full::<Bytes>::from(text))))
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
            tokio::spawn(
                builder
                    .serve_connection(TokioIo::new(stream), hyper::service::service_fn(handler))
                    .into_owned(),
            );
        }
    });
    upstream
}

pub(crate) async fn send(stream: &mut (impl AsyncWrite + Unpin), text: &str) {
    stream.write_all(text.as_bytes()).await.unwrap();
}

pub(crate) async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(tokio::time::timeout(TIMEOUT, stream.read_u8()).await.expect(&text).expect(&text).into());
    }
    text
}

/// Reads until the peer closes or resets the connection.
pub(crate) async fn read_all(mut stream: impl AsyncRead + Unpin) -> String {
    let mut bytes = Vec::new();
    let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut bytes)).await.unwrap();
    String::from_utf8(bytes).unwrap()
}

pub(crate) async fn wait_until(mut condition: impl FnMut() -> bool) {
    let started = std::time::Instant::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "timed out");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

pub(crate) fn self_signed(id: &str, name: &str) -> Certificate {
    let generated = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let key_pem = Secret::new(generated.signing_key.serialize_pem());
    Certificate {
        id: id.parse().unwrap(),
        names: vec![name.to_owned()],
        chain_pem: generated.cert.pem(),
        key_pem,
    }
}

pub(crate) async fn connect_tls(
    address: SocketAddr,
    name: &str,
    roots: &str,
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut config =
        rustls::ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(ingress::certificate::roots(roots).unwrap())
            .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let stream = TcpStream::connect(address).await?;
    TlsConnector::from(Arc::new(config)).connect(name.to_owned().try_into().unwrap(), stream).await
}
