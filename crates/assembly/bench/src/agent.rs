//! A simulated agent on one connection: a minimal WebSocket (RFC 6455) or HTTP/1.1 keep-alive client for load
//! generation. For a reusable client, see `opamp-client`.

use std::io::Read;

use anyhow::{Context, bail, ensure};

use super::message::{Kind, MessageEncoder, MessageTemplate, Profile};
use super::stream::{ReadBuffer, Stream};
use super::target::Target;
use crate::response::{self, ResponseError};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    WebSocket,
    /// `gzip`: the agent accepts compressed responses.
    Http {
        gzip: bool,
    },
}

/// A connected agent.
#[derive(Debug)]
pub(super) struct Agent {
    stream: Stream,
    inbox: ReadBuffer,
    encoder: MessageEncoder,
    transport: Transport,
}

/// Maximum response size expected from a server under test.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

impl Agent {
    /// Connects as a new agent, including the upgrade for WebSocket.
    pub(super) async fn connect(
        target: &Target,
        transport: Transport,
        random: &mut fastrand::Rng,
    ) -> anyhow::Result<Self> {
        let stream = target.connect().await?;
        let encoder = MessageEncoder::new(random).with_attestation(target.attestation);
        let mut agent = Self { stream, inbox: ReadBuffer::default(), encoder, transport };
        if transport == Transport::WebSocket {
            agent.upgrade(target).await?;
        }
        Ok(agent)
    }

    /// Sends the initial full report and waits for the response.
    pub(super) async fn report(&mut self, target: &Target) -> anyhow::Result<()> {
        let message = self.encoder.report();
        self.exchange(target, &message).await
    }

    /// Connects over WebSocket as an existing agent, and reports in full.
    pub(super) async fn reconnect(target: &Target, encoder: &mut MessageEncoder) -> anyhow::Result<Self> {
        let (stream, transport) = (target.connect().await?, Transport::WebSocket);
        let mut agent = Self { stream, inbox: ReadBuffer::default(), encoder: encoder.clone(), transport };
        agent.upgrade(target).await?;
        let message = encoder.report();
        agent.encoder = encoder.clone();
        agent.exchange(target, &message).await?;
        Ok(agent)
    }

    /// Drops the connection and keeps the identity.
    pub(super) fn into_encoder(self) -> MessageEncoder {
        self.encoder
    }

    /// Enrols another agent over this HTTP connection, and disconnects it.
    pub(super) async fn enrol_and_disconnect(
        &mut self,
        target: &Target,
        profile: Profile,
        random: &mut fastrand::Rng,
    ) -> anyhow::Result<()> {
        self.encoder = MessageEncoder::new(random).with_attestation(target.attestation);
        for message in self.encoder.report_and_disconnect(profile) {
            self.exchange(target, &message).await?;
        }
        Ok(())
    }

    /// Sends what `encode` makes, and waits for the response.
    pub(super) async fn request(
        &mut self,
        target: &Target,
        encode: impl FnOnce(&mut MessageEncoder) -> Vec<u8> + Send,
    ) -> anyhow::Result<()> {
        let message = encode(&mut self.encoder);
        self.exchange(target, &message).await
    }

    async fn exchange(&mut self, target: &Target, message: &[u8]) -> anyhow::Result<()> {
        let mut bytes = head(self.transport, target, message.len());
        bytes.extend_from_slice(message);
        self.stream.send(&bytes).await?;
        self.read_response().await
    }

    /// A pre-encoded message of this agent, for `Agent::send_and_wait`.
    pub(super) fn template(&self, target: &Target, kind: Kind) -> MessageTemplate {
        self.encoder.template(kind, &|length| head(self.transport, target, length))
    }

    /// Sends the next message and waits for the response.
    pub(super) async fn send_and_wait(&mut self, template: &mut MessageTemplate) -> anyhow::Result<()> {
        self.stream.send(self.encoder.next(template)).await?;
        self.read_response().await
    }

    /// Sends the next message without waiting for the response.
    pub(super) async fn post(&mut self, template: &mut MessageTemplate) -> anyhow::Result<()> {
        Ok(self.stream.send(self.encoder.next(template)).await?)
    }

    /// Idles, answering pings. Fails if the server closes the connection or sends an unsolicited message. Cancel safe.
    pub(super) async fn idle(&mut self) -> anyhow::Error {
        loop {
            if let Err(error) = self.inbox.fill(&mut self.stream).await {
                return error.into();
            }
            match self.frame().await {
                Ok(None) => {}
                Ok(Some(_)) => return anyhow::anyhow!("the server sent an unsolicited message"),
                Err(error) => return error,
            }
        }
    }

    /// Waits for the server's next message. If it offers a configuration, reports that as applied and returns `true`.
    pub(super) async fn apply_next_offer(&mut self, target: &Target) -> anyhow::Result<bool> {
        let Some(hash) = self.offer().await? else { return Ok(false) };
        self.applied(target, &hash, None).await.map(|()| true)
    }

    /// Waits for the server's next message and returns the hash of the offered configuration, if any.
    pub(super) async fn offer(&mut self) -> anyhow::Result<Option<Vec<u8>>> {
        let payload = loop {
            if let Some(payload) = self.frame().await? {
                break payload;
            }
            self.inbox.fill(&mut self.stream).await?;
        };
        let message = match &self.inbox.unread()[payload.clone()] {
            [0, message @ ..] => message,
            _ => return Err(ResponseError::Malformed.into()),
        };
        let message = self.check(message)?;
        let hash = response::offered_hash(message)?.map(<[u8]>::to_vec);
        self.inbox.consume(payload.end);
        Ok(hash)
    }

    /// Reports a configuration as applied, and optionally its health.
    pub(super) async fn applied(
        &mut self,
        target: &Target,
        hash: &[u8],
        healthy: Option<bool>,
    ) -> anyhow::Result<()> {
        self.send(target, |encoder| encoder.applied(hash, healthy)).await
    }

    /// Sends a message without waiting for the response.
    pub(super) async fn send(
        &mut self,
        target: &Target,
        message: impl FnOnce(&mut MessageEncoder) -> Vec<u8>,
    ) -> anyhow::Result<()> {
        let message = message(&mut self.encoder);
        let mut bytes = head(self.transport, target, message.len());
        bytes.extend_from_slice(&message);
        self.stream.send(&bytes).await?;
        Ok(())
    }

    /// Makes the agent accept remote configuration.
    pub(super) fn configurable(self) -> Self {
        Self { encoder: self.encoder.configurable(), ..self }
    }

    /// Closes gracefully. Over WebSocket, sends a close frame and waits for the server to disconnect.
    pub(super) async fn close(mut self) -> anyhow::Result<()> {
        if self.transport == Transport::WebSocket {
            self.stream.send(&[0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe8]).await?;
            while self.inbox.fill(&mut self.stream).await.is_ok() {
                self.inbox.consume(self.inbox.unread().len());
            }
        }
        Ok(())
    }

    async fn upgrade(&mut self, target: &Target) -> anyhow::Result<()> {
        let request = format!(
            "GET {} HTTP/1.1\r\n{}Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
            target.path, target.headers
        );
        self.stream.send(request.as_bytes()).await?;
        let response = self.header().await?;
        ensure!(
            response.starts_with("HTTP/1.1 101 "),
            "the server refused the upgrade: {}",
            first_line(&response)
        );
        // The accept value for the key above, from RFC 6455 section 1.3.
        ensure!(
            response.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="),
            "the server answered the upgrade with a wrong key"
        );
        Ok(())
    }

    /// Validates a response, and returns it without any envelope.
    fn check<'a>(&self, response: &'a [u8]) -> Result<&'a [u8], ResponseError> {
        let message = if self.encoder.attestation { response::signed_payload(response)? } else { response };
        response::check(message, &self.encoder.uid)?;
        Ok(message)
    }

    async fn read_response(&mut self) -> anyhow::Result<()> {
        match self.transport {
            Transport::WebSocket => loop {
                if let Some(payload) = self.frame().await? {
                    let checked = match &self.inbox.unread()[payload.clone()] {
                        [0, message @ ..] => self.check(message).map(drop),
                        _ => Err(ResponseError::Malformed),
                    };
                    self.inbox.consume(payload.end);
                    return Ok(checked?);
                }
                self.inbox.fill(&mut self.stream).await?;
            },
            Transport::Http { .. } => self.read_http_response().await,
        }
    }

    /// The range of the next data frame's payload in the unread bytes; `None` if the frame is incomplete.
    async fn frame(&mut self) -> anyhow::Result<Option<std::ops::Range<usize>>> {
        loop {
            let unread = self.inbox.unread();
            let [first, second, ..] = *unread else { return Ok(None) };
            ensure!(second & 0x80 == 0, "the server sent a masked frame");
            let (length, start) = match (second, unread) {
                (126, [_, _, a, b, ..]) => (usize::from(u16::from_be_bytes([*a, *b])), 4),
                (126, _) => return Ok(None),
                (127, _) => bail!("the response exceeds 64 KiB"),
                (short, _) => (usize::from(short), 2),
            };
            let Some(payload) = unread.get(start..start + length) else { return Ok(None) };
            match first {
                0x82 => return Ok(Some(start..start + length)),
                0x89 => {
                    let mut pong = vec![0x8a, 0x80 | second, 0, 0, 0, 0];
                    pong.extend_from_slice(payload);
                    self.inbox.consume(start + length);
                    self.stream.send(&pong).await?;
                }
                0x8a => self.inbox.consume(start + length),
                0x88 => bail!("the server closed the connection: {}", close_reason(payload)),
                other => bail!("the server sent a frame of an unexpected kind: {other:#04x}"),
            }
        }
    }

    /// Reads up to the empty line that ends an HTTP header.
    async fn header(&mut self) -> anyhow::Result<String> {
        loop {
            let unread = self.inbox.unread();
            if let Some(end) = unread.windows(4).position(|window| window == b"\r\n\r\n") {
                let text = String::from_utf8_lossy(&unread[..end]).into_owned();
                self.inbox.consume(end + 4);
                return Ok(text);
            }
            ensure!(unread.len() < MAX_RESPONSE_BYTES, "unterminated response header");
            self.inbox.fill(&mut self.stream).await?;
        }
    }

    async fn read_http_response(&mut self) -> anyhow::Result<()> {
        let header = self.header().await?;
        let status: u16 = header.get(9..12).and_then(|text| text.parse().ok()).context("no HTTP status")?;
        let value = |wanted: &str| {
            header.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                name.eq_ignore_ascii_case(wanted).then(|| value.trim())
            })
        };
        let length: usize = value("content-length").context("the response has no Content-Length")?.parse()?;
        ensure!(length <= MAX_RESPONSE_BYTES, "the server sent a response of {length} bytes");
        let is_gzip = value("content-encoding") == Some("gzip");
        while self.inbox.unread().len() < length {
            self.inbox.fill(&mut self.stream).await?;
        }
        let body = &self.inbox.unread()[..length];
        let checked = match (status, is_gzip) {
            (200, false) => self.check(body).map(drop),
            (200, true) => {
                let mut plain = Vec::new();
                flate2::read::GzDecoder::new(body).take(MAX_RESPONSE_BYTES as u64).read_to_end(&mut plain)?;
                self.check(&plain).map(drop)
            }
            (other, _) => Err(ResponseError::Status(other)),
        };
        self.inbox.consume(length);
        Ok(checked?)
    }
}

/// The prefix for a message of `length` bytes: a WebSocket frame header with a zero mask plus OpAMP's one-byte header,
/// or an HTTP request header.
fn head(transport: Transport, target: &Target, length: usize) -> Vec<u8> {
    match transport {
        Transport::WebSocket => {
            let payload = length + 1;
            let mut head = vec![0x82];
            if payload < 126 {
                head.push(0x80 | payload as u8);
            } else {
                head.push(0x80 | 126);
                head.extend_from_slice(&(payload as u16).to_be_bytes());
            }
            head.extend_from_slice(&[0; 5]);
            head
        }
        Transport::Http { gzip } => format!(
            "POST {} HTTP/1.1\r\n{}Content-Type: application/x-protobuf\r\n{}Content-Length: {length}\r\n\r\n",
            target.path,
            target.headers,
            if gzip { "Accept-Encoding: gzip\r\n" } else { "" },
        )
        .into_bytes(),
    }
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}

fn close_reason(payload: &[u8]) -> String {
    match payload {
        [a, b, reason @ ..] => {
            format!("{} {}", u16::from_be_bytes([*a, *b]), String::from_utf8_lossy(reason))
        }
        _ => "no reason given".into(),
    }
}
