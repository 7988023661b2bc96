//! A model host's connections to the server: its WebSocket, and the transfers of backups.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use host_proto::Secret;
use host_proto::agent::{Failure, Input, Output};
use host_proto::join::CONNECT_PATH;
use host_proto::task::backup::{BACKUPS_PATH, LAST_HEADER};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::engine::Rows;
use testkit::net::{self, Stream};
use testkit::opcode;
use testkit::raw::Connection;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const UPGRADE_HEADERS: &str = "connection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
    sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-protocol: hostagent.v1\r\n";

pub(super) struct Link {
    server: SocketAddr,
    /// Rows are encoded relative to this.
    origin: Instant,
    connection: Option<Connection>,
    /// Frames that wait for the end of a partition, as TCP would retransmit them.
    unsent: VecDeque<(u8, Vec<u8>)>,
    /// Connections whose end the server has not learned of.
    abandoned: Vec<Connection>,
}

impl Link {
    pub(super) fn new(server: SocketAddr, origin: Instant) -> Self {
        Self { server, origin, connection: None, unsent: VecDeque::new(), abandoned: Vec::new() }
    }

    pub(super) fn abort(&mut self) {
        self.abandoned.extend(self.connection.take());
        self.unsent.clear();
    }

    /// Carries out one of the session's outputs, and returns the answer.
    pub(super) async fn perform(
        &mut self,
        output: Output,
        token: &Secret,
        is_cut_off: bool,
    ) -> Option<Input> {
        match output {
            Output::Connect(_) if !is_cut_off => return Some(self.connect(token).await),
            Output::Send(text) => {
                self.unsent.push_back((opcode::TEXT, text.into_bytes()));
                return Some(Input::Sent);
            }
            Output::Ping => self.unsent.push_back((opcode::PING, Vec::new())),
            Output::Close { reason, .. } => {
                self.flush(is_cut_off).await;
                self.abort();
                return Some(Input::Failed(Failure::Broken(reason)));
            }
            _ => self.abort(),
        }
        None
    }

    pub(super) async fn flush(&mut self, is_cut_off: bool) {
        if is_cut_off {
            return;
        }
        self.abandoned.clear();
        while let Some(((opcode, payload), connection)) =
            self.unsent.pop_front().zip(self.connection.as_mut())
        {
            connection.try_send(opcode, &payload).await;
        }
    }

    /// Waits for a frame. It is cancel safe.
    pub(super) async fn receive(&mut self) -> Input {
        let Some(connection) = &mut self.connection else { return std::future::pending().await };
        let failure = match connection.wait().await {
            Some(frame) if frame.opcode == opcode::TEXT => {
                return Input::Text(String::from_utf8(frame.payload).unwrap());
            }
            Some(frame) if frame.opcode != opcode::CLOSE => {
                self.unsent.extend((frame.opcode == opcode::PING).then_some((opcode::PONG, frame.payload)));
                return Input::Activity;
            }
            Some(frame) => {
                let reason = String::from_utf8_lossy(frame.payload.get(2..).unwrap_or_default()).into_owned();
                Failure::Closed { code: frame.close_code(), reason }
            }
            None => Failure::Broken("connection reset".to_owned()),
        };
        self.abort();
        Input::Failed(failure)
    }

    async fn connect(&mut self, token: &Secret) -> Input {
        match self.request(&format!("GET {CONNECT_PATH} HTTP/1.1\r\n{UPGRADE_HEADERS}"), token, &[]).await {
            Some((101, stream)) => {
                self.connection = Some(Connection::over(stream));
                Input::Connected
            }
            Some((code, _)) => Input::Failed(Failure::Status {
                code,
                retry_after: None,
                is_duplicate_host: false,
                text: String::new(),
            }),
            None => Input::Failed(Failure::Broken("connection refused".to_owned())),
        }
    }

    /// Returns the status, and the stream at the body. Unlike `raw`, it tolerates a server that goes away.
    async fn request(&self, head: &str, token: &Secret, body: &[u8]) -> Option<(u16, Stream)> {
        let exchange = async {
            let mut stream = net::connect(self.server).await.ok()?;
            let (token, length) = (token.expose(), body.len());
            let head = format!(
                "{head}host: test\r\nauthorization: Bearer {token}\r\ncontent-length: {length}\r\n\r\n"
            );
            stream.write_all(&[head.as_bytes(), body].concat()).await.ok()?;
            let mut response = String::new();
            while !response.ends_with("\r\n\r\n") {
                response.push(char::from(stream.read_u8().await.ok()?));
            }
            Some((response.split(' ').nth(1)?.parse().ok()?, stream))
        };
        tokio::time::timeout(REQUEST_TIMEOUT, exchange).await.ok()?
    }

    pub(super) fn send_binary(&mut self, frame: Vec<u8>) {
        self.unsent.push_back((opcode::BINARY, frame));
    }

    pub(super) fn rows_to_json(&self, rows: &Rows) -> Vec<u8> {
        let rows: Vec<_> = rows.iter().map(|(host, at)| (host, *at - self.origin)).collect();
        serde_json::to_vec(&rows).unwrap()
    }

    /// Returns the rows as a zstd stream, and its digest.
    pub(super) fn encode(&self, rows: &Rows) -> (Vec<u8>, String) {
        let stream = zstd::bulk::compress(&self.rows_to_json(rows), 1).unwrap();
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &stream);
        (stream, format!("sha256:{}", hex::encode(digest)))
    }

    /// Sends a backup or a pass of a move, and returns its digest.
    pub(super) async fn upload(&self, id: &str, rows: &Rows, token: &Secret) -> Option<String> {
        let (stream, digest) = self.encode(rows);
        let head = format!("PATCH {BACKUPS_PATH}/{id} HTTP/1.1\r\n{LAST_HEADER}: true\r\n");
        (self.request(&head, token, &stream).await?.0 < 300).then_some(digest)
    }

    /// Fetches a backup, or a log, whose last line counts.
    pub(super) async fn download(&self, id: &str, token: &Secret) -> Option<Rows> {
        // HTTP/1.0, so that the body is not chunked.
        let response = self.request(&format!("GET {BACKUPS_PATH}/{id} HTTP/1.0\r\n"), token, &[]).await;
        let (mut stream, mut body) = (response.filter(|it| it.0 == 200)?.1, Vec::new());
        stream.read_to_end(&mut body).await.ok()?;
        let content = zstd::decode_all(&body[..]).ok()?;
        let rows: Vec<(String, Duration)> =
            serde_json::from_slice(content.rsplit(|it| *it == b'\n').next()?).ok()?;
        Some(rows.into_iter().map(|(host, age)| (host, self.origin + age)).collect())
    }
}
