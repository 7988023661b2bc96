//! A host's WebSocket. This is the only module in the crate that uses the WebSocket codec directly.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Request, Response, header};
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use host_proto::join::SUBPROTOCOL;
use host_proto::limits::{COMPRESSION_THRESHOLD, MAX_MESSAGE};
use host_proto::message::CloseCode;
use host_proto::stream::{Mux, Side};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use published_wire::server::{ServerEdge, Settings};
use published_wire::{Data, Edge as _};
use server_base::clock;
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep};
use yawc::frame::{Frame, OpCode};
use yawc::{DeflatePool, Options, Role, WebSocket, WebSocketError};

/// Read and write buffer of an idle connection, in bytes.
const IDLE_BUFFER_BYTES: usize = 4096;
/// Number of idle compressors shared by all connections.
const COMPRESSORS: usize = 8;
/// A message that exceeds the limit by less than this is read completely, so that its sender gets an error message
/// (REQ-11). For a larger one, the codec stops reading and sends only a close frame.
const OVERSIZE_MARGIN: usize = 1024 * 1024;
/// Timeout for sending a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the peer to answer a close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of stream frames per write, which bounds the delay of a control message.
const STREAM_BATCH_SIZE: usize = 4;
/// How often a socket that its streams keep from being read is checked for one that has stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum length of the reason in a close frame, in bytes.
const MAX_CLOSE_REASON: usize = 123;

pub(crate) struct Socket {
    ws: WebSocket<TokioIo<Upgraded>>,
    pub(super) probes: Vec<oneshot::Sender<bool>>,
    pub(super) streams: Mux,
    /// When a stream frame was last reported to the session as activity.
    activity_reported_at: Instant,
    /// Translates for a host of the published wire format.
    pub(super) edge: Option<Box<ServerEdge>>,
    stall_check: Option<Pin<Box<Sleep>>>,
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.streams.close();
    }
}

/// The result of reading from the socket.
pub(crate) enum SocketEvent {
    Text(String),
    /// A ping, a pong or a stream frame.
    Other,
    /// The connection is closed.
    Closed,
}

/// The peer disconnected or stopped reading.
pub(super) struct SendFailed;

fn options() -> Options {
    static POOL: std::sync::OnceLock<DeflatePool> = std::sync::OnceLock::new();
    let pool = POOL.get_or_init(|| DeflatePool::new(COMPRESSORS)).clone();
    // The preset replaces the whole block, so it comes first. The codec's limits are exclusive.
    Options::default()
        .with_balanced_compression()
        .with_compression_threshold(COMPRESSION_THRESHOLD)
        .with_deflate_pool(pool)
        .with_server_max_window_bits(15)
        .with_client_max_window_bits(15)
        .server_no_context_takeover()
        .client_no_context_takeover()
        .with_limits(MAX_MESSAGE + OVERSIZE_MARGIN, MAX_MESSAGE + OVERSIZE_MARGIN)
        .with_read_buffer_capacity(IDLE_BUFFER_BYTES)
        .with_write_buffer_capacity(IDLE_BUFFER_BYTES)
}

/// A WebSocket upgrade that completes after the response is sent.
pub(crate) struct PendingUpgrade {
    extensions: Option<String>,
    upgrade: OnUpgrade,
}

/// Validates an upgrade request and builds the response. Returns `None` if it is not a WebSocket upgrade.
pub(crate) fn accept(request: &mut Request<Body>) -> Option<(Response<Body>, PendingUpgrade)> {
    // The codec would consume the request's `OnUpgrade`, so it gets only a copy of the headers.
    let mut headers = Request::new(());
    *headers.headers_mut() = request.headers().clone();
    let offered = request.headers().get(header::SEC_WEBSOCKET_PROTOCOL).cloned();
    let (response, _) = WebSocket::upgrade_with_options(&mut headers, options()).ok()?;
    let upgrade = request.extensions_mut().remove::<OnUpgrade>()?;
    let (mut head, _) = response.into_parts();
    let extensions = head.headers.get(header::SEC_WEBSOCKET_EXTENSIONS);
    let extensions = extensions.and_then(|value| value.to_str().ok()).map(str::to_owned);
    let supports_protocol = offered.is_some_and(|value| {
        value.to_str().is_ok_and(|text| text.split(',').any(|it| it.trim() == SUBPROTOCOL))
    });
    if supports_protocol {
        head.headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(SUBPROTOCOL));
    }
    Some((Response::from_parts(head, Body::empty()), PendingUpgrade { extensions, upgrade }))
}

impl PendingUpgrade {
    /// Completes the upgrade and returns the socket, which speaks the published wire format if it has settings for it.
    pub(crate) async fn open(self, published: Option<Settings>) -> Option<Socket> {
        let stream = TokioIo::new(self.upgrade.await.ok()?);
        let extensions = self.extensions.as_deref();
        let ws = WebSocket::from_stream_with_extensions(stream, Role::Server, extensions, options()).ok()?;
        let streams = Mux::new(Side::Server);
        Some(Socket {
            ws,
            probes: Vec::new(),
            edge: published.map(|it| Box::new(ServerEdge::new(it, streams.clone()))),
            streams,
            activity_reported_at: Instant::now(),
            stall_check: None,
        })
    }
}

impl Socket {
    /// Receives the next event.
    pub(super) async fn next(&mut self) -> SocketEvent {
        match poll_fn(|cx| self.poll_frame(cx)).await {
            Ok(frame) => match frame.opcode() {
                OpCode::Text => match std::str::from_utf8(frame.payload()) {
                    Ok(text) => SocketEvent::Text(text.to_owned()),
                    Err(_) => SocketEvent::Closed,
                },
                OpCode::Close => SocketEvent::Closed,
                OpCode::Binary | OpCode::Ping | OpCode::Pong | OpCode::Continuation => SocketEvent::Other,
            },
            Err(WebSocketError::ConnectionClosed | WebSocketError::IoError(_)) => SocketEvent::Closed,
            Err(error) => {
                tracing::debug!(%error, "host WebSocket closed");
                Box::pin(self.linger()).await;
                SocketEvent::Closed
            }
        }
    }

    /// Forwards stream frames in both directions, and returns the next frame for the session.
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Frame, WebSocketError>> {
        self.transmit(cx)?;
        loop {
            if let Some(text) = self.edge.as_mut().and_then(|it| it.channel().next_for_session()) {
                return Poll::Ready(Ok(Frame::text(text)));
            }
            ready!(self.poll_unblocked(cx));
            let frame = ready!(self.ws.poll_next_frame(cx))?;
            let is_binary = frame.opcode() == OpCode::Binary;
            let (frame, is_stream_frame) = match &mut self.edge {
                None => {
                    let is_expected = is_binary && self.streams.receive(frame.payload());
                    (frame, is_expected)
                }
                Some(edge) => translate(edge, frame),
            };
            if !is_stream_frame || self.activity_reported_at.elapsed() >= Duration::from_secs(1) {
                self.activity_reported_at = Instant::now();
                return Poll::Ready(Ok(frame));
            }
            if self.edge.is_some() {
                // A frame can end a stream, which the peer is told.
                self.transmit(cx)?;
            }
        }
    }

    fn transmit(&mut self, cx: &mut Context<'_>) -> Result<(), WebSocketError> {
        if self.ws.poll_flush_unpin(cx)?.is_ready() {
            for count in 0..STREAM_BATCH_SIZE {
                let next = match &mut self.edge {
                    Some(edge) => edge.channel().poll_transmit(cx).map(to_frame),
                    None => self.streams.poll_transmit(cx).map(Frame::binary),
                };
                let Poll::Ready(frame) = next else { break };
                self.ws.start_send_unpin(frame)?;
                if count == STREAM_BATCH_SIZE - 1 {
                    cx.waker().wake_by_ref();
                }
            }
            let _ = self.ws.poll_flush_unpin(cx)?;
        }
        Ok(())
    }

    /// The published wire format has no credit, so a host that sends too much is slowed by not reading its socket.
    fn poll_unblocked(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(channel) = self.edge.as_mut().map(|it| it.channel()).filter(|it| it.is_blocked()) {
            let check =
                self.stall_check.get_or_insert_with(|| Box::pin(tokio::time::sleep(STALL_CHECK_INTERVAL)));
            ready!(check.as_mut().poll(cx));
            self.stall_check = None;
            channel.streams.reset_stalled(now());
            cx.waker().wake_by_ref();
        }
        Poll::Ready(())
    }

    /// Lets the codec flush its queued close frame, which names the protocol error.
    async fn linger(&mut self) {
        let shutdown = async {
            let _ = self.ws.next_frame().await;
            let _ = self.ws.close().await;
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, shutdown).await;
    }

    pub(super) async fn send(&mut self, text: String) -> Result<(), SendFailed> {
        let Some(edge) = &mut self.edge else { return self.send_frame(Frame::text(text)).await };
        edge.send(now(), &text);
        while let Some(data) = self.edge.as_mut().and_then(|it| it.channel().next_for_peer()) {
            self.send_frame(to_frame(data)).await?;
        }
        Ok(())
    }

    pub(super) async fn ping(&mut self) -> Result<(), SendFailed> {
        self.send_frame(Frame::ping(Bytes::new())).await
    }

    async fn send_frame(&mut self, frame: Frame) -> Result<(), SendFailed> {
        let sent: Result<Result<(), WebSocketError>, _> =
            tokio::time::timeout(SEND_TIMEOUT, self.ws.send(frame)).await;
        sent.map_err(|_| SendFailed)?.map_err(|_| SendFailed)
    }

    /// Sends a close frame and briefly waits for the peer's reply.
    pub(crate) async fn close(&mut self, code: CloseCode, reason: &str) {
        let (code, reason) = self.edge.as_ref().map_or((code, reason), |it| it.close(code));
        let reason = reason.get(..reason.floor_char_boundary(MAX_CLOSE_REASON)).unwrap_or_default();
        let frame = Frame::close(yawc::close::CloseCode::from(code.number()), reason);
        if self.send_frame(frame).await.is_err() {
            return;
        }
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, async { while self.ws.next().await.is_some() {} }).await;
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.ws.close()).await;
    }
}

fn now() -> u64 {
    hosting_core::services::allocate::unsigned_millis(clock::now())
}

fn to_frame(data: Data) -> Frame {
    match data {
        Data::Text(text) => Frame::text(text),
        Data::Binary(bytes) => Frame::binary(bytes),
        Data::Ping => Frame::ping(Bytes::new()),
    }
}

/// Passes a host's frame to the edge. Returns what the session sees of it, and whether it is a stream frame.
fn translate(edge: &mut ServerEdge, frame: Frame) -> (Frame, bool) {
    let data = match (frame.opcode(), std::str::from_utf8(frame.payload())) {
        (OpCode::Text, Ok(text)) => Data::Text(text.to_owned()),
        (OpCode::Binary, _) => Data::Binary(frame.payload().to_vec()),
        (OpCode::Ping | OpCode::Pong, _) => Data::Ping,
        _ => return (frame, false),
    };
    edge.receive(now(), &data);
    match edge.channel().next_for_session() {
        Some(text) => (Frame::text(text), false),
        None => (Frame::ping(Bytes::new()), matches!(data, Data::Binary(_))),
    }
}
