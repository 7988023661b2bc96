//! Relays data between a client's WebSocket and a host's stream. The client side uses TCP backpressure and the host
//! side uses credit-based flow control. Each direction reads only after its last write completes, so a slow reader
//! stalls only its own source.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Sink, SinkExt, StreamExt};
use host_proto::stream::{Channel, Payload, Stream};
use hosting_api::streams::{STDERR, STDOUT, StreamEvent, StreamRequest};
use model::Role;
use server_base::auth::Access;
use server_base::clock;
use server_base::tasks::stopped;
use tokio::time::timeout;
use yawc::close::CloseCode;
use yawc::frame::OpCode;
use yawc::{Frame, HttpWebSocket};

use super::open::{StreamClient, StreamFailure, size};

/// Size of the WebSocket's read and write buffers. Fits one output chunk or two CLI messages.
pub(super) const BUFFER_BYTES: usize = 80 << 10;
/// Maximum size of a text message, which is largest for a command with its environment.
const MAX_TEXT_BYTES: usize = 128 << 10;
/// Timeout for the client to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Keep-alive interval for idle streams. It stops proxies from closing them and detects disconnected clients.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Interval between access checks, in addition to a check whenever anyone's access is reduced.
const ACCESS_CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// How long a client may take to read the end of its output.
const LINGER: Duration = Duration::from_secs(300);

pub(super) async fn serve(client: &StreamClient, socket: HttpWebSocket) {
    let (mut sink, mut frames) = socket.split();
    let mut stopping = client.context.stopping.clone();
    let result = tokio::select! {
        result = relay(client, &mut sink, &mut frames) => result,
        () = revoked(client) => Err(StreamFailure(403, "your access was revoked or has expired".to_owned())),
        () = stopped(&mut stopping) => Err(StreamFailure(503, "the server is shutting down".to_owned())),
    };
    let close = async {
        if let Err(StreamFailure(status, message)) = result {
            let _ = send(&mut sink, &StreamEvent::Error { status, message }).await;
        }
        let _ = sink.send(Frame::close(CloseCode::Normal, "")).await;
    };
    // Closing a socket with unread input resets it, and the client would lose the end of its output.
    let drain = async { while frames.next().await.is_some_and(|frame| frame.opcode() != OpCode::Close) {} };
    let _ = timeout(LINGER, async { tokio::join!(close, drain) }).await;
}

async fn relay(
    client: &StreamClient,
    sink: &mut (impl Sink<Frame> + Unpin),
    frames: &mut (impl futures_util::Stream<Item = Frame> + Unpin),
) -> Result<(), StreamFailure> {
    let mut messages =
        frames.filter(|frame| std::future::ready(!matches!(frame.opcode(), OpCode::Ping | OpCode::Pong)));
    let first = timeout(REQUEST_TIMEOUT, messages.next()).await.ok().flatten();
    let request = parse(&first.ok_or_else(|| StreamFailure(408, "no request within 10 s".to_owned()))?)?;
    let (opened, stream) = client.open(&request).await?;
    send(sink, &opened).await?;
    let Some(stream) = stream else { return Ok(()) };
    // A tunnel ends once both directions have sent EOF; an exec session ends with its exit code.
    let half_closed = AtomicBool::new(false);
    let is_tunnel = matches!(request, StreamRequest::Tcp(_));
    let on_eof = || is_tunnel && half_closed.swap(true, Ordering::Relaxed);
    tokio::select! {
        result = download(&stream, sink, on_eof) => result,
        result = upload(&stream, &mut messages, on_eof) => result,
    }
}

async fn download(
    stream: &Stream,
    sink: &mut (impl Sink<Frame> + Unpin),
    on_eof: impl Fn() -> bool,
) -> Result<(), StreamFailure> {
    loop {
        // Not a ping: a client that is blocked on its input could not answer it.
        let Ok(payload) = timeout(KEEP_ALIVE, stream.recv()).await else {
            send_frame(sink, Frame::pong(Bytes::new())).await?;
            continue;
        };
        match payload? {
            Payload::Data(channel, data) => {
                let kind = if channel == Channel::Err { STDERR } else { STDOUT };
                send_frame(sink, Frame::binary([&[kind][..], &data].concat())).await?;
            }
            Payload::Exit(code) => return send(sink, &StreamEvent::Exit { code }).await,
            _ => {
                send(sink, &StreamEvent::Eof).await?;
                if on_eof() {
                    return Ok(());
                }
            }
        }
    }
}

async fn upload(
    stream: &Stream,
    messages: &mut (impl futures_util::Stream<Item = Frame> + Unpin),
    on_eof: impl Fn() -> bool,
) -> Result<(), StreamFailure> {
    let mut open = true;
    while let Some(frame) = messages.next().await.filter(|frame| frame.opcode() != OpCode::Close) {
        if frame.opcode() == OpCode::Binary && open {
            // `download` reports a reset, after the output that came before it.
            let _ = stream.send(Channel::In, frame.payload()).await;
            continue;
        }
        match parse(&frame)? {
            StreamRequest::Eof if open => {
                open = false;
                stream.notify(Payload::Eof);
                if on_eof() {
                    break;
                }
            }
            StreamRequest::Resize(new) => stream.notify(Payload::Resize(size(new))),
            StreamRequest::Signal { name }
                if ["INT", "TERM", "HUP", "QUIT", "KILL"].contains(&name.as_str()) =>
            {
                stream.notify(Payload::Signal(name));
            }
            _ => return Err(StreamFailure(400, "unexpected message".to_owned())),
        }
    }
    Ok(())
}

fn parse(frame: &Frame) -> Result<StreamRequest, StreamFailure> {
    if frame.opcode() != OpCode::Text {
        return Err(StreamFailure(400, "input before `opened` or after `eof`".to_owned()));
    }
    if frame.payload().len() > MAX_TEXT_BYTES {
        return Err(StreamFailure(413, format!("the request is larger than {} KiB", MAX_TEXT_BYTES >> 10)));
    }
    serde_json::from_slice(frame.payload())
        .map_err(|error| StreamFailure(400, format!("invalid message: {error}")))
}

async fn send(sink: &mut (impl Sink<Frame> + Unpin), event: &StreamEvent) -> Result<(), StreamFailure> {
    send_frame(sink, Frame::text(serde_json::to_string(event).unwrap_or_default())).await
}

async fn send_frame(sink: &mut (impl Sink<Frame> + Unpin), frame: Frame) -> Result<(), StreamFailure> {
    sink.send(frame).await.map_err(|_| StreamFailure(400, "the client is gone".to_owned()))
}

/// Waits until the caller loses the operator role or its scope changes.
async fn revoked(client: &StreamClient) {
    let mut access_reduced = client.context.access_changed.subscribe();
    loop {
        match Access::authenticate(&client.context.store, client.caller.presented(), clock::now()).await {
            Ok(Some(access)) if access.scope() != client.caller.scope() => return,
            Ok(Some(Access::Session(session))) if session.role >= Role::Operator => {}
            Ok(Some(Access::ApiToken(access))) if access.role >= Role::Operator => {}
            // A database error does not revoke access.
            Err(_) => {}
            Ok(_) => return,
        }
        let _ = timeout(ACCESS_CHECK_INTERVAL, access_reduced.changed()).await;
    }
}
