//! One client connection: TLS, HTTP/1.1 or HTTP/2, the idle timeout and graceful shutdown.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::access_log::AccessLog;
use super::client::Client;
use super::request;
use super::table::Table;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HEADER_BYTES: u32 = 64 * 1024;
const MAX_STREAMS: u32 = 250;
/// Idleness is sampled this often per timeout, which spares each request a timer.
const IDLE_SAMPLES: u32 = 5;

/// State shared by all connections.
pub(super) struct Server {
    pub(super) table: Arc<ArcSwap<Table>>,
    pub(super) tls: TlsAcceptor,
    pub(super) log: Arc<AccessLog>,
    pub(super) slots: Arc<Semaphore>,
    /// Limits the requests that wait in a [`super::gap::Gap`].
    pub(super) held: Semaphore,
    pub(super) idle_timeout: Duration,
    pub(super) stopping: watch::Sender<bool>,
}

pub(super) async fn serve(server: Arc<Server>, stream: std::net::TcpStream, client: Client) {
    let Ok(stream) = TcpStream::from_std(stream) else { return };
    if !client.tls {
        Box::pin(serve_http(&server, stream, client)).await;
    } else if let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, server.tls.accept(stream)).await {
        Box::pin(serve_http(&server, stream, client)).await;
    }
}

async fn serve_http(
    server: &Arc<Server>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    client: Client,
) {
    let client = Arc::new(client);
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().header_read_timeout(None).max_buf_size(MAX_HEADER_BYTES as usize).writev(false);
    builder.http2().max_header_list_size(MAX_HEADER_BYTES).max_concurrent_streams(MAX_STREAMS);
    let service = service_fn(|request| request::handle(server, &client, request));
    let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let mut stopping = server.stopping.subscribe();
    tokio::select! {
        biased;
        _ = &mut connection => return,
        () = idle(&client, server.idle_timeout) => {}
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        _ = connection => {}
        () = idle(&client, server.idle_timeout / IDLE_SAMPLES) => {}
    }
}

/// Returns when no request has been in flight for `limit`.
async fn idle(client: &Client, limit: Duration) {
    let mut idle_samples = 0;
    while idle_samples < IDLE_SAMPLES {
        let finished = client.finished.load(Relaxed);
        sleep(limit / IDLE_SAMPLES).await;
        idle_samples = if client.started.load(Relaxed) == finished { idle_samples + 1 } else { 0 };
    }
}
