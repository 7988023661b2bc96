//! The listener for the console and API: TLS, HTTP/1.1 and HTTP/2, timeouts and graceful shutdown.

use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::ConnectInfo;
use axum::http::{HeaderMap, header};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use opamp_server::{Seldom, proxy_protocol};
use rustls::ServerConfig;
use server_base::error_chain;
use server_base::http::client_address::{PeerAddress, TrustedProxies};
use server_base::tasks::stopped;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt;

/// Timeout for the handshake and for the headers of the first request.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// Idle timeout. Longer than any response takes to produce or download, and than a load balancer's idle timeout, so
/// that it does not reuse a connection just as we close it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum total header size, in bytes. Large enough for a package signature in the query string.
const MAX_HEADER_BYTES: u32 = 80 << 10;
/// Maximum number of open connections. These are users and scripts, not agents.
const MAX_CONNECTIONS: usize = 2048;
/// How long open requests may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before accepting again after running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The first byte of a TLS connection: a handshake record (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;

/// Serves until `shutdown` is true, then drains open requests.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    proxies: TrustedProxies,
    router: Router,
    mut shutdown: watch::Receiver<bool>,
) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let fd_warning = Seldom::new();
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { break };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stopped(&mut shutdown) => break,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                if matches!(error.raw_os_error(), Some(23 | 24)) {
                    if let Some(times) = fd_warning.count() {
                        tracing::warn!(
                            error = %error_chain(&error),
                            times,
                            "out of file descriptors for console connections ({times} times since last \
                             logged); raise the open file limit (ulimit -n)"
                        );
                    }
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
                continue;
            }
        };
        let is_proxy = proxies.trusts(peer.ip());
        let connection =
            accept_connection(stream, peer, is_proxy, tls.clone(), router.clone(), shutdown.clone());
        tokio::spawn(async move {
            connection.await;
            drop(permit);
        });
    }
    let all = u32::try_from(MAX_CONNECTIONS).unwrap_or(u32::MAX);
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, permits.acquire_many(all)).await;
}

/// Serves one connection that needs no TLS.
pub(crate) async fn serve_stream<I>(io: I, peer: SocketAddr, router: Router, shutdown: watch::Receiver<bool>)
where
    I: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin + 'static,
{
    connection(
        io,
        peer,
        router,
        Arc::new(ConnectionActivity::new(HANDSHAKE_TIMEOUT, IDLE_TIMEOUT)),
        shutdown,
    )
    .await;
}

async fn accept_connection(
    mut stream: TcpStream,
    mut peer: SocketAddr,
    is_proxy: bool,
    tls: Option<Arc<ServerConfig>>,
    router: Router,
    shutdown: watch::Receiver<bool>,
) {
    let _ = stream.set_nodelay(true);
    if is_proxy {
        let Ok(Ok(client)) =
            tokio::time::timeout(HANDSHAKE_TIMEOUT, proxy_protocol::read_header(&mut stream)).await
        else {
            return tracing::debug!(%peer, "cannot read the PROXY protocol header");
        };
        peer = client.unwrap_or(peer);
    }
    let activity = || Arc::new(ConnectionActivity::new(HANDSHAKE_TIMEOUT, IDLE_TIMEOUT));
    match tls {
        None => serve_stream(stream, peer, router, shutdown).await,
        Some(config) => {
            let Some(stream) = expect_tls(stream).await else { return };
            match tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(config).accept(stream)).await {
                Ok(Ok(stream)) => connection(stream, peer, router, activity(), shutdown).await,
                _ => tracing::debug!(%peer, "the TLS handshake failed"),
            }
        }
    }
}

/// Responds with 400 to plain HTTP on the TLS port, which is usually a mistyped `http://`.
async fn expect_tls(mut stream: TcpStream) -> Option<TcpStream> {
    let mut first = [0];
    let peeked = tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await;
    if !matches!(peeked, Ok(Ok(1))) || first[0] == TLS_HANDSHAKE {
        return matches!(peeked, Ok(Ok(1))).then_some(stream);
    }
    let body = "This port serves HTTPS: use https:// instead of http://\n";
    let length = body.len();
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {length}\r\n\
         connection: close\r\n\r\n{body}"
    );
    // Read the request first: closing a socket with unread data resets it and discards the response.
    let mut sink = [0; 4096];
    let _ = tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.read(&mut sink)).await;
    let _ = stream.write_all(response.as_bytes()).await;
    let _ = stream.shutdown().await;
    None
}

async fn connection<I>(
    io: I,
    peer: SocketAddr,
    router: Router,
    activity: Arc<ConnectionActivity>,
    mut shutdown: watch::Receiver<bool>,
) where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let request_activity = activity.clone();
    let service = router
        .map_request(move |mut request: hyper::Request<hyper::body::Incoming>| {
            request_activity.touch();
            request.extensions_mut().insert(ConnectInfo(PeerAddress(peer)));
            if !matches!(request.method().as_str(), "PUT" | "PATCH" | "POST") {
                return request.map(Body::new);
            }
            // An upload that makes progress is not idle, however long it takes.
            let activity = request_activity.clone();
            let touch = move |frame| {
                activity.touch();
                frame
            };
            request.map(|body| Body::new(http_body_util::BodyExt::map_frame(body, touch)))
        })
        .map_response({
            let activity = activity.clone();
            move |response: axum::response::Response| {
                activity.touch();
                match is_stream(response.headers()) {
                    true => response.map(|body| Body::new(StreamingBody::new(body, activity.clone()))),
                    false => response,
                }
            }
        });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    // This timeout also runs between requests.
    builder.http1().timer(TokioTimer::new()).header_read_timeout(activity.idle_timeout);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(100)
        .max_header_list_size(MAX_HEADER_BYTES)
        .keep_alive_interval(Duration::from_secs(40))
        .keep_alive_timeout(HANDSHAKE_TIMEOUT);
    let connection =
        builder.serve_connection_with_upgrades(TokioIo::new(io), TowerToHyperService::new(service));
    let mut connection = pin!(connection);
    tokio::select! {
        // An error here means that the peer disconnected or did not speak HTTP; there is nothing to do.
        _ = connection.as_mut() => return,
        () = stopped(&mut shutdown) => {}
        () = activity.timed_out() => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = tokio::time::timeout(HANDSHAKE_TIMEOUT, connection).await;
}

fn is_stream(headers: &HeaderMap) -> bool {
    const KINDS: [&[u8]; 3] = [b"text/event-stream", b"application/x-ndjson", b"application/octet-stream"];
    let kind = headers.get(header::CONTENT_TYPE).map(axum::http::HeaderValue::as_bytes);
    kind.is_some_and(|kind| KINDS.iter().any(|it| kind.starts_with(it)))
}

/// Tracks a connection's activity for the idle timeout.
struct ConnectionActivity {
    opened: Instant,
    /// Time of the last activity, in milliseconds since `opened`; 0 before the first request.
    last_activity: AtomicU64,
    streams: AtomicUsize,
    first_request_timeout: Duration,
    idle_timeout: Duration,
}

impl ConnectionActivity {
    fn new(first_request_timeout: Duration, idle: Duration) -> Self {
        let (last_activity, streams) = (AtomicU64::new(0), AtomicUsize::new(0));
        Self { opened: Instant::now(), last_activity, streams, first_request_timeout, idle_timeout: idle }
    }

    /// Records activity: a request, a response or the end of a stream.
    fn touch(&self) {
        let now = u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last_activity.store(now.max(1), Ordering::Relaxed);
    }

    /// Resolves when the connection has been idle for too long.
    async fn timed_out(&self) {
        loop {
            let until = match self.last_activity.load(Ordering::Relaxed) {
                0 => self.opened + self.first_request_timeout,
                last_activity => self.opened + Duration::from_millis(last_activity) + self.idle_timeout,
            };
            if self.streams.load(Ordering::Relaxed) > 0 {
                tokio::time::sleep(self.idle_timeout).await;
            } else if until > Instant::now() {
                tokio::time::sleep_until(until).await;
            } else {
                return;
            }
        }
    }
}

/// A streaming response body, which keeps its connection from timing out.
struct StreamingBody {
    body: Body,
    activity: Arc<ConnectionActivity>,
}

impl StreamingBody {
    fn new(body: Body, activity: Arc<ConnectionActivity>) -> Self {
        activity.streams.fetch_add(1, Ordering::Relaxed);
        Self { body, activity }
    }
}

impl Drop for StreamingBody {
    fn drop(&mut self) {
        self.activity.touch();
        self.activity.streams.fetch_sub(1, Ordering::Relaxed);
    }
}

impl HttpBody for StreamingBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<hyper::body::Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(50);
    const LONG: Duration = Duration::from_millis(200);

    #[tokio::test]
    async fn unused_connection_times_out_sooner_than_used_one() {
        let activity = ConnectionActivity::new(SHORT, LONG);
        activity.timed_out().await;
        assert!((SHORT..LONG).contains(&activity.opened.elapsed()));
        activity.touch();
        activity.timed_out().await;
        assert!(activity.opened.elapsed() >= SHORT + LONG);
    }

    #[tokio::test]
    async fn idle_connection_outlives_load_balancer_timeout() {
        let ((mut client, server), (_stop, shutdown)) = (tokio::io::duplex(4096), watch::channel(false));
        let activity = Arc::new(ConnectionActivity::new(SHORT, IDLE_TIMEOUT));
        assert!(activity.idle_timeout > Duration::from_secs(90));
        activity.touch();
        tokio::spawn(connection(server, ([127, 0, 0, 1], 1).into(), Router::new(), activity, shutdown));
        for _ in 0..2 {
            client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
            let mut response = [0; 4096];
            assert!(client.read(&mut response).await.unwrap() > 0 && response.starts_with(b"HTTP/1.1 404"));
            tokio::time::sleep(LONG).await;
        }
    }

    #[tokio::test]
    async fn event_stream_keeps_connection_open() {
        let activity = Arc::new(ConnectionActivity::new(SHORT, LONG));
        let stream = StreamingBody::new(Body::empty(), activity.clone());
        assert!(tokio::time::timeout(3 * LONG, activity.timed_out()).await.is_err());
        drop(stream);
        activity.timed_out().await;
    }
}
