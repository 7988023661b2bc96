//! Sockets and TLS: accepts connections and serves HTTP/1.1 on each until it ends or becomes a WebSocket.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use http_body_util::{BodyExt, Either};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::agent::Peer;
use crate::handler::Handler;
use crate::server::Shared;
use crate::service::OpampService;
use crate::tls::TlsStream;

/// Provides the TLS configuration for each handshake, so that a renewed certificate takes effect immediately.
pub type TlsSource = Arc<dyn Fn() -> Arc<rustls::ServerConfig> + Send + Sync>;

/// Retry delay when the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts connections until the listener fails.
pub(crate) async fn accept_all<H: Handler>(
    shared: Arc<Shared<H>>,
    listener: TcpListener,
    tls: Option<TlsSource>,
) -> io::Result<()> {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                shared.traffic.accepted().add(1);
                tokio::spawn(handle_connection(shared.clone(), stream, address, tls.clone()));
            }
            Err(error) if is_transient(&error) => {}
            Err(error) if matches!(error.raw_os_error(), Some(23 | 24)) => {
                if let Some(times) = shared.descriptor_warning.count() {
                    tracing::warn!(
                        %error,
                        times,
                        "out of file descriptors for new connections ({times} times since last logged); \
                         raise the open file limit (ulimit -n), or connect fewer agents"
                    );
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Whether the error affects only one pending connection.
fn is_transient(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted)
}

async fn handle_connection<H: Handler>(
    shared: Arc<Shared<H>>,
    mut stream: TcpStream,
    mut address: SocketAddr,
    tls: Option<TlsSource>,
) {
    let _ = stream.set_nodelay(true);
    if shared.is_proxy.get().is_some_and(|is_proxy| is_proxy(address.ip())) {
        let header = Box::pin(crate::proxy_protocol::read_header(&mut stream));
        let Ok(Ok(client)) = tokio::time::timeout(shared.settings.first_request, header).await else {
            return tracing::debug!(peer = %address, "cannot read the PROXY protocol header");
        };
        address = client.unwrap_or(address);
    }
    let Some(tls) = tls else {
        let peer = Peer { address: Some(address), certificate: None };
        return serve_connection(shared, stream, Arc::new(peer)).await;
    };
    let handshake = Box::pin(TlsStream::accept(stream, tls(), &shared.handshakes));
    match tokio::time::timeout(shared.settings.first_request, handshake).await {
        Ok(Ok(stream)) => {
            let certificate = stream.peer_certificate().map(Arc::from);
            let peer = Peer { address: Some(address), certificate };
            serve_connection(shared, stream, Arc::new(peer)).await;
        }
        _ => tracing::debug!(peer = %address, "the TLS handshake failed"),
    }
}

/// Resolves when the server closes.
async fn closed(closing: &mut watch::Receiver<bool>) {
    let _ = closing.wait_for(|closing| *closing).await;
}

/// Serves HTTP/1.1 on a stream. Returns when the connection ends or is upgraded to a WebSocket, which continues in its
/// own task.
pub(crate) async fn serve_connection<H, I>(shared: Arc<Shared<H>>, io: I, peer: Arc<Peer>)
where
    H: Handler,
    I: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let clock = shared.clock;
    let last_used = Arc::new(AtomicU64::new(0));
    let service = OpampService::with_path_check(shared.clone());
    let activity = last_used.clone();
    let handler = service_fn(move |request: hyper::Request<Incoming>| {
        activity.store(clock.now().0.max(1), Ordering::Relaxed);
        let Some(fallback) = service.fallback(request.uri().path()) else {
            let response = service.clone().handle(request, peer.clone());
            return response.map(|response| Ok::<_, Infallible>(response.map(Either::Left))).left_future();
        };
        // A download that makes progress is not idle, however long it takes.
        let activity = activity.clone();
        let touch = move |frame| {
            activity.store(clock.now().0.max(1), Ordering::Relaxed);
            frame
        };
        let (mut head, _) = request.into_parts();
        head.extensions.insert(peer.clone());
        let response = (fallback.respond)(head);
        response
            .map(|response| Ok(response.map(|body| Either::Right(body.map_frame(touch).boxed_unsync()))))
            .right_future()
    });
    let connection = http1::Builder::new()
        .max_buf_size(64 * 1024)
        .serve_connection(TokioIo::new(io), handler)
        .with_upgrades();
    let mut connection = pin!(connection);
    let mut closing = shared.closing();
    let mut idle = pin!(tokio::time::sleep(shared.settings.first_request));
    loop {
        tokio::select! {
            // An error here means that the peer disconnected or did not speak HTTP, so it is ignored.
            _ = connection.as_mut() => return,
            () = closed(&mut closing) => {
                connection.as_mut().graceful_shutdown();
                let _ = tokio::time::timeout(shared.settings.write_timeout, connection).await;
                return;
            }
            () = idle.as_mut() => match last_used.load(Ordering::Relaxed) {
                0 => return,
                last => {
                    let until = clock.instant(opamp_proto::Moment(last)) + shared.settings.keep_alive;
                    if until <= tokio::time::Instant::now() {
                        connection.as_mut().graceful_shutdown();
                        let _ = tokio::time::timeout(shared.settings.write_timeout, connection).await;
                        return;
                    }
                    idle.as_mut().reset(until);
                }
            },
        }
    }
}
