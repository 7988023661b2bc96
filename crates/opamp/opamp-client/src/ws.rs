//! The WebSocket transport: handshake, full-duplex frames and keep-alive pings. The only module that uses the WebSocket
//! library directly. Compression is not offered.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use http::header::{self, HeaderValue};
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use opamp_proto::agent::{Failure, Input};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_websockets::proto::ProtocolError;
use tokio_websockets::{ClientBuilder, CloseCode, Error, Limits, Message, WebSocketStream};

use crate::dial::Route;
use crate::endpoint::Endpoint;
use crate::http::{Connection, attempt_headers, hyper_error, redirect, status_failure, too_many_redirects};

/// A command from the runner.
#[derive(Debug)]
pub(crate) enum WsCommand {
    Send(Bytes),
    Close,
}

/// RFC 6455, section 1.3.
const ACCEPT_GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Timeout for writing the final frames of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens a connection and relays frames until it ends. Emits `Connected`, then `Sent` and `Received`, and returns the
/// failure that ended it.
pub(crate) async fn run(
    route: &Route,
    mut commands: mpsc::UnboundedReceiver<WsCommand>,
    inputs: &super::runner::InputSender,
) -> Failure {
    let (mut pump, endpoint) = match open(route).await {
        Ok(opened) => opened,
        Err(failure) => return failure,
    };
    inputs.send(Input::Connected).await;
    loop {
        let deadline = pump.deadline();
        let step = tokio::select! {
            step = poll_fn(|cx| pump.poll(cx)) => step,
            command = commands.recv() => {
                match command {
                    Some(WsCommand::Send(payload)) => pump.queue.push_back(Message::binary(payload)),
                    Some(WsCommand::Close) | None => pump.queue.push_back(Message::close(Some(CloseCode::NORMAL_CLOSURE), "")),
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
            Step::Received(payload) => inputs.received(endpoint.clone(), payload).await,
            Step::Ended(failure) => return failure,
            Step::Closing(code, failure) => {
                pump.close(code).await;
                return failure;
            }
        }
    }
}

/// Also returns the endpoint that answered, after any redirects.
async fn open(route: &Route) -> Result<(Pump, Endpoint), Failure> {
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
        return Ok((Pump::new(route, upgraded, driver), endpoint));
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
    let digest = sha1_smol::Sha1::from([key.as_bytes(), ACCEPT_GUID].concat()).digest().bytes();
    HeaderValue::from_str(&BASE64_STANDARD.encode(digest)).unwrap_or(HeaderValue::from_static(""))
}

/// The result of polling the connection.
enum Step {
    Received(Bytes),
    Sent,
    /// The connection was lost.
    Ended(Failure),
    /// The peer sent a Close frame or violated the protocol. Our Close frame gets this code.
    Closing(CloseCode, Failure),
}

/// Drives both directions of one connection, so that writes and reads never block each other.
struct Pump {
    socket: WebSocketStream<TokioIo<Upgraded>>,
    queue: VecDeque<Message>,
    /// Whether the message that is being written is a report, for which the session waits.
    writing_report: bool,
    keep_alive: Duration,
    last_received: Instant,
    pinged: bool,
    driver: JoinHandle<()>,
}

impl Drop for Pump {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Pump {
    fn new(route: &Route, upgraded: Upgraded, driver: JoinHandle<()>) -> Self {
        let limits = Limits::default().max_payload_len(Some(route.max_message));
        Self {
            socket: ClientBuilder::new().limits(limits).take_over(TokioIo::new(upgraded)),
            queue: VecDeque::new(),
            writing_report: false,
            keep_alive: route.keep_alive,
            last_received: Instant::now(),
            pinged: false,
            driver,
        }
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
        self.queue.push_back(Message::ping(Bytes::new()));
        None
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Step> {
        match self.poll_report_sent(cx) {
            Poll::Ready(Ok(())) => return Poll::Ready(Step::Sent),
            Poll::Ready(Err(error)) => return Poll::Ready(on_error(&error)),
            Poll::Pending => {}
        }
        loop {
            let message = match ready!(self.socket.poll_next_unpin(cx)) {
                Some(Ok(message)) => message,
                Some(Err(error)) => return Poll::Ready(on_error(&error)),
                None => return Poll::Ready(Step::Ended(Failure::Broken("connection lost".to_owned()))),
            };
            self.last_received = Instant::now();
            self.pinged = false;
            if let Some(step) = on_message(message) {
                return Poll::Ready(step);
            }
        }
    }

    /// Writes the queue, and is ready once for each report. `run` polls again after it has queued a message.
    fn poll_report_sent(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        loop {
            ready!(self.socket.poll_flush_unpin(cx))?;
            if std::mem::take(&mut self.writing_report) {
                return Poll::Ready(Ok(()));
            }
            let Some(message) = self.queue.pop_front() else { return Poll::Pending };
            self.writing_report = message.is_binary();
            self.socket.start_send_unpin(message)?;
        }
    }

    async fn close(&mut self, code: CloseCode) {
        let frame = Message::close(Some(code), "");
        let finish = async {
            if code == CloseCode::UNSUPPORTED_DATA && !self.writing_report {
                // The library would answer text that is not UTF-8 with another code, so this bypasses its queue.
                let _ = ClientBuilder::new().take_over(self.socket.get_mut()).send(frame).await;
            } else {
                // This fails if the library has queued a Close frame itself.
                let _ = self.socket.start_send_unpin(frame);
                let _ = self.socket.flush().await;
            }
            let _ = self.socket.get_mut().shutdown().await;
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, finish).await;
    }
}

fn on_message(message: Message) -> Option<Step> {
    if message.is_binary() {
        return Some(Step::Received(message.into_payload().into()));
    }
    if message.is_text() {
        return Some(refuse_text());
    }
    // The library answers pings, and a pong only shows that the peer is alive.
    let (code, reason) = message.as_close()?;
    let code = (code != CloseCode::NO_STATUS_RECEIVED).then(|| code.into());
    let reason = reason.chars().filter(|c| !c.is_control()).take(120).collect();
    Some(Step::Closing(CloseCode::NORMAL_CLOSURE, Failure::Closed { code, reason }))
}

fn refuse_text() -> Step {
    let text = "the server sent a text message; OpAMP requires binary messages".to_owned();
    Step::Closing(CloseCode::UNSUPPORTED_DATA, Failure::Protocol(text))
}

fn on_error(error: &Error) -> Step {
    match error {
        Error::PayloadTooLong { max_len, .. } => {
            let text = format!("the server sent a message of more than {max_len} bytes");
            Step::Closing(CloseCode::MESSAGE_TOO_BIG, Failure::Protocol(text))
        }
        Error::Protocol(ProtocolError::InvalidUtf8) => refuse_text(),
        Error::Protocol(error) => {
            let text = format!("WebSocket protocol error from the server: {error}");
            Step::Closing(CloseCode::PROTOCOL_ERROR, Failure::Protocol(text))
        }
        _ => Step::Ended(Failure::Broken(format!("connection lost: {error}"))),
    }
}
