//! A raw-socket client that writes HTTP requests and WebSocket frames byte by byte. It sends no automatic replies,
//! validates nothing, and waits at most `DEADLINE`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use opamp_proto::wire::{AgentToServer, Message, ServerToAgent};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::net::{self, Stream};
use crate::{DEADLINE, within};

/// An HTTP response as received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// Header values by lower-case name.
    pub headers: BTreeMap<String, String>,
    /// The body, not decoded.
    pub body: Vec<u8>,
}

impl Response {
    /// A header's value, or the empty string.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// Decodes the body as an OpAMP message.
    ///
    /// # Panics
    /// If it is not one.
    pub fn message(&self) -> ServerToAgent {
        ServerToAgent::decode(&self.body[..]).expect("a ServerToAgent")
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// A connection that speaks HTTP, or WebSocket after [`Connection::upgrade`].
pub struct Connection<S = Stream> {
    pub stream: S,
    /// The longest wait for more bytes.
    pub read_timeout: Duration,
    buffer: Vec<u8>,
}

/// A WebSocket frame as received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// 1 text, 2 binary, 8 close, 9 ping, 10 pong.
    pub opcode: u8,
    pub payload: Vec<u8>,
}

impl Frame {
    /// The code of a close frame.
    pub fn close_code(&self) -> Option<u16> {
        (self.opcode == 8 && self.payload.len() >= 2)
            .then(|| u16::from_be_bytes([self.payload[0], self.payload[1]]))
    }

    /// Decodes the OpAMP message in a binary frame.
    ///
    /// # Panics
    /// If the frame does not contain one.
    pub fn message(&self) -> ServerToAgent {
        assert_eq!(self.opcode, 2, "a binary frame: {self:?}");
        ServerToAgent::decode(opamp_proto::frame::data(&self.payload).expect("a header")).expect("a message")
    }
}

impl Connection {
    /// Opens a TCP connection.
    ///
    /// # Panics
    /// If connecting fails.
    pub async fn to(address: SocketAddr) -> Self {
        Self::over(net::connect(address).await.expect("connect"))
    }

    /// Makes dropping a TCP connection send a reset.
    pub fn reset_on_drop(&self) {
        if let Stream::Left(socket) = &self.stream {
            socket.set_zero_linger().expect("linger");
        }
    }

    /// Connects and upgrades at the default path, with additional headers.
    ///
    /// # Panics
    /// If the server does not upgrade.
    pub async fn websocket(address: SocketAddr, headers: &[(&str, &str)]) -> Self {
        let mut connection = Self::to(address).await;
        let response = connection.upgrade("/v1/opamp", headers).await;
        assert_eq!(response.status, 101, "{}", response.text());
        connection
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub const fn over(stream: S) -> Self {
        Self { stream, read_timeout: DEADLINE, buffer: Vec::new() }
    }

    /// Writes raw bytes.
    ///
    /// # Panics
    /// If the peer has disconnected.
    pub async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("write");
    }

    /// Sends a request and reads its response. The connection stays open.
    pub async fn request(&mut self, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
        let mut head = format!("{line} HTTP/1.1\r\nhost: test\r\n");
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        if !line.starts_with("GET") {
            head += &format!("content-length: {}\r\n", body.len());
        }
        self.write(&[head.as_bytes(), b"\r\n", body].concat()).await;
        self.response().await
    }

    /// POSTs to the default path, with `headers` in addition to Content-Type.
    pub async fn post(&mut self, headers: &[(&str, &str)], body: &[u8]) -> Response {
        let all = [&[("content-type", "application/x-protobuf")], headers].concat();
        self.request("POST /v1/opamp", &all, body).await
    }

    /// Sends an OpAMP message over plain HTTP.
    pub async fn exchange(&mut self, headers: &[(&str, &str)], message: &AgentToServer) -> Response {
        self.post(headers, &message.encode_to_vec()).await
    }

    /// Requests a WebSocket upgrade.
    pub async fn upgrade(&mut self, path: &str, headers: &[(&str, &str)]) -> Response {
        let all = [
            &[
                ("connection", "Upgrade"),
                ("upgrade", "websocket"),
                ("sec-websocket-version", "13"),
                ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
            ],
            headers,
        ]
        .concat();
        self.request(&format!("GET {path}"), &all, b"").await
    }

    /// Reads a response.
    ///
    /// # Panics
    /// If the peer closes first or the response is not HTTP.
    pub async fn response(&mut self) -> Response {
        let end = loop {
            if let Some(end) = self.buffer.windows(4).position(|window| window == b"\r\n\r\n") {
                break end + 4;
            }
            assert!(self.read_more().await, "the connection ended before a response: {:?}", self.buffer);
        };
        let head: Vec<u8> = self.buffer.drain(..end).collect();
        let head = String::from_utf8(head).expect("a head of text");
        let mut lines = head.trim_end().split("\r\n");
        let status = lines.next().and_then(|line| line.split(' ').nth(1)).and_then(|code| code.parse().ok());
        let headers: BTreeMap<_, _> = lines
            .filter_map(|line| line.split_once(':'))
            .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
            .collect();
        let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
        while self.buffer.len() < length {
            assert!(self.read_more().await, "the connection ended within a body");
        }
        Response { status: status.expect("a status"), headers, body: self.buffer.drain(..length).collect() }
    }

    /// Reads more bytes into the buffer. Returns `false` at the end of the stream.
    async fn read_more(&mut self) -> bool {
        let mut chunk = [0; 16 * 1024];
        let reading = within(self.read_timeout, "bytes from the server", self.stream.read(&mut chunk));
        let read = reading.await.unwrap_or(0);
        self.buffer.extend_from_slice(&chunk[..read]);
        read > 0
    }

    /// Writes a masked, unfragmented frame.
    pub async fn send(&mut self, opcode: u8, payload: &[u8]) {
        self.write(&frame(0x80 | opcode, payload)).await;
    }

    /// Writes a message.
    pub async fn send_message(&mut self, message: &AgentToServer) {
        self.send(2, &opamp_proto::frame::encode(message)).await;
    }

    /// Sends a message and reads the reply.
    pub async fn round_trip(&mut self, message: &AgentToServer) -> ServerToAgent {
        self.send_message(message).await;
        self.next().await.expect("an answer").message()
    }

    /// The next frame; `None` when the connection is closed or reset.
    pub async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some((frame, length)) = parse(&self.buffer) {
                self.buffer.drain(..length);
                return Some(frame);
            }
            if !self.read_more().await {
                return None;
            }
        }
    }

    /// Like `next`, but without a deadline.
    pub async fn wait(&mut self) -> Option<Frame> {
        loop {
            if let Some((frame, length)) = parse(&self.buffer) {
                self.buffer.drain(..length);
                return Some(frame);
            }
            let mut chunk = [0; 16 * 1024];
            match self.stream.read(&mut chunk).await {
                Ok(0) | Err(_) => return None,
                Ok(read) => self.buffer.extend_from_slice(&chunk[..read]),
            }
        }
    }

    /// Writes a masked frame and returns whether the write succeeded.
    pub async fn try_send(&mut self, opcode: u8, payload: &[u8]) -> bool {
        self.stream.write_all(&frame(0x80 | opcode, payload)).await.is_ok()
    }

    /// Requests a WebSocket upgrade and returns whether it succeeded.
    pub async fn try_upgrade(&mut self, path: &str, headers: &[(&str, &str)]) -> bool {
        let mut head = format!(
            "GET {path} HTTP/1.1\r\nhost: test\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\
             sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
        );
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        if self.stream.write_all(format!("{head}\r\n").as_bytes()).await.is_err() {
            return false;
        }
        loop {
            if let Some(end) = self.buffer.windows(4).position(|window| window == b"\r\n\r\n") {
                let head: Vec<u8> = self.buffer.drain(..end + 4).collect();
                return head.starts_with(b"HTTP/1.1 101");
            }
            let mut chunk = [0; 4096];
            match self.stream.read(&mut chunk).await {
                Ok(0) | Err(_) => return false,
                Ok(read) => self.buffer.extend_from_slice(&chunk[..read]),
            }
        }
    }

    /// Whether the peer sends nothing for `duration`. Used to assert that nothing is sent.
    pub async fn is_quiet_for(&mut self, duration: Duration) -> bool {
        if !self.buffer.is_empty() {
            return false;
        }
        let mut byte = [0];
        tokio::time::timeout(duration, self.stream.read(&mut byte)).await.is_err()
    }
}

/// A masked frame. The mask is zero, which is allowed and easy to read in a trace.
pub fn frame(first_byte: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = vec![first_byte];
    match payload.len() {
        short @ 0..126 => out.push(0x80 | short as u8),
        medium @ 126..=0xffff => {
            out.push(0x80 | 126);
            out.extend((medium as u16).to_be_bytes());
        }
        long => {
            out.push(0x80 | 127);
            out.extend((long as u64).to_be_bytes());
        }
    }
    out.extend([0; 4]);
    out.extend(payload);
    out
}

fn parse(bytes: &[u8]) -> Option<(Frame, usize)> {
    let (first, second) = (*bytes.first()?, *bytes.get(1)?);
    let (length, head) = match second & 0x7f {
        126 => (usize::from(u16::from_be_bytes(bytes.get(2..4)?.try_into().ok()?)), 4),
        127 => (usize::try_from(u64::from_be_bytes(bytes.get(2..10)?.try_into().ok()?)).ok()?, 10),
        short => (usize::from(short), 2),
    };
    let payload = bytes.get(head..head + length)?.to_vec();
    Some((Frame { opcode: first & 0x0f, payload }, head + length))
}
