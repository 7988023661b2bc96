//! The WebSocket transport: handshake, full-duplex frames and keep-alive pings. The only module that uses the WebSocket
//! library directly. Compression is not offered (Ambiguity 61).

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::Sink;
use http::header::{self, HeaderValue};
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use opamp_proto::agent::{Failure, Input};
use outbound::outbox::{self, Outbox};
use sha1::{Digest, Sha1};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use yawc::close::CloseCode;
use yawc::frame::OpCode;
use yawc::{Frame, Options, Role, WebSocket};

use crate::dial::Route;
use crate::http::{Connection, attempt_headers, hyper_error, redirect, status_failure, too_many_redirects};

/// A command from the runner.
#[derive(Debug)]
pub(crate) enum WsCommand {
    Send(Bytes),
    Close,
}

/// RFC 6455, section 1.3.
const ACCEPT_GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Read and write buffer size. Reports are a few kilobytes, heartbeats a few bytes.
const BUFFER_SIZE: usize = 1024;

/// Opens a connection and relays frames until it ends. Emits `Connected`, then `Sent` and `Received`, and returns the
/// failure that ended it.
pub(crate) async fn run(
    route: &Route,
    mut commands: mpsc::UnboundedReceiver<WsCommand>,
    inputs: &super::runner::InputSender,
) -> Failure {
    let mut pump = match open(route).await {
        Ok(pump) => pump,
        Err(failure) => return failure,
    };
    inputs.send(Input::Connected).await;
    loop {
        let deadline = pump.deadline();
        let step = tokio::select! {
            step = poll_fn(|cx| pump.poll(cx)) => step,
            command = commands.recv() => {
                match command {
                    Some(WsCommand::Send(payload)) => pump.outbox.push(Frame::binary(payload), true),
                    Some(WsCommand::Close) | None => pump.outbox.push(Frame::close(CloseCode::Normal, ""), false),
                }
                continue;
            }
            () = tokio::time::sleep_until(deadline) => match pump.on_idle() {
                Some(failure) => return failure,
                None => continue,
            },
        };
        match step {
            Step::Sent => inputs.send(Input::Sent).await,
            Step::Received(payload) => inputs.send(Input::Received(payload)).await,
            Step::Ended(failure) => return failure,
            Step::Violation(code, failure) => {
                pump.close_with_error(code, &failure).await;
                return failure;
            }
            Step::PeerClosed(failure) => {
                outbox::finish(&mut pump.socket).await;
                return failure;
            }
        }
    }
}

async fn open(route: &Route) -> Result<Pump, Failure> {
    let mut endpoint = route.endpoint.clone();
    for _ in 0..=route.max_redirects {
        let headers = attempt_headers(route, &endpoint).await?;
        let mut connection = Connection::open(route, &endpoint).await?;
        let key = new_key()?;
        let mut request = Request::builder().method(Method::GET).uri(endpoint.target());
        if let Some(all) = request.headers_mut() {
            all.extend(headers);
            all.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            all.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
            all.insert(header::SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
            all.insert(header::SEC_WEBSOCKET_KEY, key.clone());
        }
        let request = request
            .body(Full::new(Bytes::new()))
            .map_err(|error| Failure::Broken(format!("cannot build the handshake request: {error}")))?;
        let mut response = connection
            .send(request)
            .await
            .map_err(|error| Failure::Broken(hyper_error(&endpoint, &error)))?;
        if let Some(next) = redirect(&endpoint, &response)? {
            tracing::debug!(to = %next, "the server redirects");
            endpoint = next;
            continue;
        }
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(status_failure(&endpoint, response.status(), response.headers()));
        }
        if response.headers().get(header::SEC_WEBSOCKET_ACCEPT) != Some(&accept_key(&key)) {
            return Err(Failure::Protocol(format!("{endpoint} did not complete the WebSocket handshake")));
        }
        let driver = connection.release();
        let upgraded = hyper::upgrade::on(&mut response)
            .await
            .map_err(|error| Failure::Broken(hyper_error(&endpoint, &error)))?;
        return Pump::new(route, upgraded, driver);
    }
    Err(too_many_redirects(route))
}

fn new_key() -> Result<HeaderValue, Failure> {
    let mut nonce = [0u8; 16];
    getrandom::fill(&mut nonce)
        .map_err(|error| Failure::Broken(format!("cannot generate random bytes: {error}")))?;
    HeaderValue::from_str(&BASE64_STANDARD.encode(nonce)).map_err(|error| Failure::Broken(error.to_string()))
}

fn accept_key(key: &HeaderValue) -> HeaderValue {
    let digest = Sha1::new().chain_update(key.as_bytes()).chain_update(ACCEPT_GUID).finalize();
    HeaderValue::from_str(&BASE64_STANDARD.encode(digest)).unwrap_or(HeaderValue::from_static(""))
}

/// The result of polling the connection.
enum Step {
    Received(Bytes),
    Sent,
    /// The connection was lost.
    Ended(Failure),
    /// The peer violated the protocol; close with this code.
    Violation(CloseCode, Failure),
    /// The peer sent a Close frame.
    PeerClosed(Failure),
}

/// Drives both directions of one connection, so that writes and reads never block each other (`C30`).
struct Pump {
    socket: WebSocket<TokioIo<Upgraded>>,
    outbox: Outbox,
    keep_alive: Duration,
    last_received: Instant,
    pinged: bool,
    max_message: usize,
    driver: JoinHandle<()>,
}

impl Drop for Pump {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Pump {
    fn new(route: &Route, upgraded: Upgraded, driver: JoinHandle<()>) -> Result<Self, Failure> {
        // The library's limits are exclusive.
        let limit = route.max_message + 1;
        let options = Options::default()
            .without_compression()
            .with_limits(limit, limit)
            .with_read_buffer_capacity(BUFFER_SIZE)
            .with_write_buffer_capacity(BUFFER_SIZE);
        let socket = WebSocket::from_stream(TokioIo::new(upgraded), Role::Client, options)
            .map_err(|error| Failure::Broken(format!("cannot set up the WebSocket: {error}")))?;
        Ok(Self {
            socket,
            outbox: Outbox::default(),
            keep_alive: route.keep_alive,
            last_received: Instant::now(),
            pinged: false,
            max_message: route.max_message,
            driver,
        })
    }

    fn deadline(&self) -> Instant {
        self.last_received + if self.pinged { self.keep_alive * 2 } else { self.keep_alive }
    }

    /// Handles an idle timeout: sends a ping the first time, and fails the second time.
    fn on_idle(&mut self) -> Option<Failure> {
        if self.pinged {
            return Some(Failure::Broken(format!("the server was silent for {:?}", self.keep_alive * 2)));
        }
        self.pinged = true;
        self.outbox.push(Frame::ping(Bytes::new()), false);
        None
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Step> {
        match self.outbox.poll(&mut self.socket, cx) {
            Err(error) => return Poll::Ready(Step::Ended(broken(&error))),
            Ok(true) => return Poll::Ready(Step::Sent),
            Ok(false) => {}
        }
        loop {
            match self.socket.poll_next_frame(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Err(error)) => return Poll::Ready(self.read_error(&error)),
                Poll::Ready(Ok(frame)) => {
                    self.last_received = Instant::now();
                    self.pinged = false;
                    if let Some(step) = handle_frame(frame) {
                        return Poll::Ready(step);
                    }
                }
            }
        }
    }

    fn read_error(&self, error: &yawc::WebSocketError) -> Step {
        use yawc::WebSocketError as E;
        match error {
            E::FrameTooLarge => {
                let text = format!("the server sent a message of more than {} bytes", self.max_message);
                Step::Violation(CloseCode::Size, Failure::Protocol(text))
            }
            E::ConnectionClosed => Step::Ended(Failure::Broken("connection lost".to_owned())),
            E::IoError(_) => Step::Ended(broken(error)),
            _ => Step::Violation(
                CloseCode::Protocol,
                Failure::Protocol(format!("WebSocket protocol error from the server: {error}")),
            ),
        }
    }

    /// Sends our Close frame, unless the library has already queued one for an error that it detected itself.
    async fn close_with_error(&mut self, code: CloseCode, failure: &Failure) {
        let text = failure.to_string();
        if code == CloseCode::Unsupported {
            let _ = Pin::new(&mut self.socket).start_send(Frame::close(code, text));
        }
        outbox::flush_after_error(&mut self.socket).await;
    }
}

fn handle_frame(frame: Frame) -> Option<Step> {
    match frame.opcode() {
        OpCode::Binary => Some(Step::Received(frame.into_payload())),
        // Ambiguity 18, `C13`.
        OpCode::Text => {
            let failure = Failure::Protocol(
                "the server sent a text message; OpAMP requires binary messages".to_owned(),
            );
            Some(Step::Violation(CloseCode::Unsupported, failure))
        }
        OpCode::Close => {
            let code = frame.close_code().map(u16::from);
            let reason = frame.close_reason().ok().flatten().unwrap_or_default();
            let reason = reason.chars().filter(|c| !c.is_control()).take(120).collect();
            Some(Step::PeerClosed(Failure::Closed { code, reason }))
        }
        // The library answers pings. Any frame shows that the peer is alive.
        OpCode::Ping | OpCode::Pong | OpCode::Continuation => None,
    }
}

fn broken(error: &yawc::WebSocketError) -> Failure {
    Failure::Broken(format!("connection lost: {error}"))
}
