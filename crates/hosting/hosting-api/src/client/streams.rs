//! The client's end of an exec session or tunnel connection. See [`crate::streams`].

use std::time::Duration;

use api_base::ClientError;
use api_base::client::{percent_encode, unreachable};
use api_base::problem::Problem;
use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use reqwest::{Method, StatusCode, Upgraded};
use yawc::frame::OpCode;
use yawc::{Frame, Options, Role, WebSocket};

use super::Client;
use crate::streams::{MAX_MESSAGE, STDERR, StreamEvent, StreamRequest};

/// Idle timeout after which the connection is considered lost. The server sends a keep-alive every few seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// RFC 6455 asks for a nonce so that caches cannot replay a handshake; responses to this route are never cached.
const WEBSOCKET_KEY: &str = "bXVzdGVyLXN0cmVhbS12MQ==";

/// An open stream.
pub struct OpenStream {
    /// The replica, such as `web-1`.
    pub replica: String,
    /// Its host's name.
    pub host: String,
    /// Sends input.
    pub input: StreamInput,
    /// Receives output.
    pub output: StreamOutput,
}

/// The sending half of a stream. `StreamOutput::next` reports the cause of a failed send.
pub struct StreamInput(SplitSink<WebSocket<Upgraded>, Frame>);

/// The receiving half of a stream.
pub struct StreamOutput {
    frames: SplitStream<WebSocket<Upgraded>>,
    url: String,
}

/// An item received from a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Received {
    /// Standard output, terminal output or tunnel data.
    Stdout(Bytes),
    /// Standard error.
    Stderr(Bytes),
    /// An event other than an error.
    Event(StreamEvent),
}

impl Client {
    /// `GET /services/{project}/{service}/stream`, with `exec` or `tcp` as the request.
    pub async fn open_stream(
        &self,
        project: &str,
        service: &str,
        request: &StreamRequest,
    ) -> Result<OpenStream, ClientError> {
        let path = format!("/services/{}/{}/stream", percent_encode(project), percent_encode(service));
        let handshake = || {
            self.request(Method::GET, &path)
                .header("connection", "upgrade")
                .header("upgrade", "websocket")
                .header("sec-websocket-version", "13")
                .header("sec-websocket-key", WEBSOCKET_KEY)
                .timeout(IDLE_TIMEOUT)
        };
        let response = handshake().send().await.map_err(|error| unreachable(&self.base, &error))?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            self.execute(&path, handshake()).await?;
            return Err(self.unexpected(&path, "the WebSocket upgrade was not accepted".to_owned()));
        }
        let io = response.upgrade().await.map_err(|error| unreachable(&self.base, &error))?;
        let options = Options::default()
            .without_compression()
            .with_limits(MAX_MESSAGE + 1, MAX_MESSAGE + 1)
            .with_read_buffer_capacity(256 << 10)
            .with_write_buffer_capacity(256 << 10);
        let socket = WebSocket::from_stream(io, Role::Client, options);
        let (sink, frames) = socket.map_err(|error| unreachable(&self.base, &error))?.split();
        let (mut input, mut output) = (StreamInput(sink), StreamOutput { frames, url: self.base.clone() });
        input.request(request).await;
        match output.next().await? {
            Received::Event(StreamEvent::Opened { replica, host }) => {
                Ok(OpenStream { replica, host, input, output })
            }
            _ => Err(self.unexpected(&path, "the stream did not start with `opened`".to_owned())),
        }
    }
}

impl StreamInput {
    /// Sends at most `MAX_MESSAGE` bytes of input. Returns whether the send succeeded.
    pub async fn data(&mut self, data: Bytes) -> bool {
        self.0.send(Frame::binary(data)).await.is_ok()
    }

    /// Sends a text message. Returns whether the send succeeded.
    pub async fn request(&mut self, request: &StreamRequest) -> bool {
        self.0.send(Frame::text(serde_json::to_string(request).unwrap_or_default())).await.is_ok()
    }
}

impl StreamOutput {
    /// Returns the next output or event. An `error` event from the server and a lost connection are errors.
    pub async fn next(&mut self) -> Result<Received, ClientError> {
        loop {
            let frame = tokio::time::timeout(IDLE_TIMEOUT, self.frames.next()).await.ok().flatten();
            let Some(frame) = frame.filter(|frame| frame.opcode() != OpCode::Close) else {
                let reason = "the connection was lost".to_owned();
                return Err(ClientError::Unreachable { url: self.url.clone(), reason });
            };
            let payload = frame.payload();
            match (frame.opcode(), payload.first()) {
                (OpCode::Binary, Some(&STDERR)) => return Ok(Received::Stderr(payload.slice(1..))),
                (OpCode::Binary, Some(_)) => return Ok(Received::Stdout(payload.slice(1..))),
                (OpCode::Text, _) => match serde_json::from_slice(payload) {
                    Ok(StreamEvent::Error { status, message }) => return Err(problem(status, message)),
                    Ok(event) => return Ok(Received::Event(event)),
                    // Ignore unknown events from newer servers.
                    Err(_) => {}
                },
                _ => {}
            }
        }
    }
}

fn problem(status: u16, detail: String) -> ClientError {
    let (kind, title) = ("urn:muster:problem:stream".to_owned(), "Stream failed".to_owned());
    ClientError::Problem(Box::new(Problem { kind, title, status, detail, field: None, problems: Vec::new() }))
}
