//! The framing of the published format, `{"t", "id", "ref", "d"}`, and the queues of one connection.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use host_proto::frame::{Body, Frame, describe};
use host_proto::limits::{MAX_MESSAGE, MAX_SHORT_TEXT_CHARS};
use host_proto::stream::{Mux, Side};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Result;
use crate::format::{Ack, Message, set};
use crate::streams::Streams;

/// The socket is not read while more messages than this wait for the peer.
const MAX_QUEUED: usize = 1024;
/// The numbers that keep their fractions. The format does not say which are integers, so the others are truncated.
const FRACTIONS: [&str; 5] = ["cpu", "cpuUsed", "cpuLimit", "load1", "p50Ms"];

/// The payload of a WebSocket frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Data {
    Text(String),
    Binary(Vec<u8>),
    /// A ping or a pong.
    Ping,
}

/// A text frame.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Envelope {
    #[serde(rename = "t")]
    pub(crate) kind: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) id: String,
    #[serde(default, rename = "ref", skip_serializing_if = "String::is_empty")]
    pub(crate) reference: String,
    #[serde(default, rename = "d")]
    data: serde_json::Map<String, Value>,
}

impl Envelope {
    fn decode(text: &str) -> Result<Self> {
        let text = Some(text).filter(|it| it.len() <= MAX_MESSAGE).ok_or("the message exceeds 16 MiB")?;
        let it: Self = parse(parse_json(text.as_bytes())?)?;
        let is_short = [&it.kind, &it.id, &it.reference].iter().all(|it| it.len() <= MAX_SHORT_TEXT_CHARS);
        if is_short { Ok(it) } else { Err(format!("t, id or ref exceeds {MAX_SHORT_TEXT_CHARS} bytes")) }
    }

    /// Takes the payload.
    pub(crate) fn read<T: DeserializeOwned>(&mut self) -> Result<T> {
        parse(std::mem::take(&mut self.data).into())
    }
}

/// An empty `id` or `reference` is left out.
pub(crate) fn encode<M: Message>(id: &str, reference: &str, message: &M) -> Data {
    let data = serde_json::to_value(message).and_then(serde_json::from_value).unwrap_or_default();
    let envelope = Envelope { kind: M::KIND.into(), id: id.into(), reference: reference.into(), data };
    Data::Text(serde_json::to_string(&envelope).unwrap_or_default())
}

/// Parses JSON without its nulls, which Go writes for empty lists and maps.
pub(crate) fn parse_json(bytes: &[u8]) -> Result<Value> {
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
    fn normalize(name: &str, value: &mut Value) {
        match value {
            Value::Object(map) => map.retain(|name, value| {
                normalize(name, value);
                !value.is_null()
            }),
            Value::Array(items) => items.iter_mut().for_each(|it| normalize(name, it)),
            _ if !value.is_f64() || FRACTIONS.contains(&name) => {}
            _ => *value = value.as_f64().map(|it| it as i64).into(),
        }
    }
    let mut value = serde_json::from_slice(bytes).map_err(|error| format!("invalid JSON: {error}"))?;
    normalize("", &mut value);
    Ok(value)
}

pub(crate) fn parse<T: DeserializeOwned>(value: Value) -> Result<T> {
    serde_path_to_error::deserialize(value).map_err(|error| describe(&error))
}

/// One end of a connection in the published format. After [`Edge::receive`] and [`Edge::send`], the caller passes on
/// what [`Channel::next_for_session`] and [`Channel::poll_transmit`] return. `now` is in Unix milliseconds.
pub trait Edge {
    /// The messages that the local session sends.
    type Local: Body;

    fn channel(&mut self) -> &mut Channel;

    /// Translates a message of the peer.
    fn handle(&mut self, message: &mut Envelope) -> Result;

    /// Reports why such a message was not accepted.
    fn refuse(&mut self, message: &Envelope, reason: String);

    /// Translates a message of the local session.
    fn translate(&mut self, frame: Frame<Self::Local>);

    /// Handles a frame from the peer.
    fn receive(&mut self, now: u64, data: &Data) {
        let (channel, mut message) = (self.channel(), Envelope::default());
        channel.round_trips += u64::from(!channel.answers.is_empty());
        channel.to_session.append(&mut channel.answers);
        channel.now = now;
        let handled = match data {
            Data::Text(text) => Envelope::decode(text).map(|it| message = it),
            Data::Binary(frame) => return channel.streams.receive(frame),
            Data::Ping => return,
        };
        let is_stream = handled.and_then(|()| channel.streams.handle(&mut message));
        if let Err(reason) = is_stream.and_then(|it| if it { Ok(()) } else { self.handle(&mut message) }) {
            self.refuse(&message, format!("{}: {reason}", set(&*message.kind).unwrap_or("message")));
        }
    }

    /// Handles a text frame from the local session.
    fn send(&mut self, now: u64, text: &str) {
        self.channel().now = now;
        Frame::decode(text).into_iter().for_each(|frame| self.translate(frame));
    }
}

/// The frames that wait for the peer and for the local session, and the streams.
#[derive(Debug)]
pub struct Channel {
    pub(crate) to_peer: VecDeque<Data>,
    to_session: VecDeque<String>,
    /// Answers that wait until the peer is heard, because the session takes each as a sign of life.
    answers: VecDeque<String>,
    /// Number of pings that the peer was heard after.
    pub(crate) round_trips: u64,
    /// The time of the frame that is being handled.
    pub(crate) now: u64,
    pub streams: Streams,
}

impl Channel {
    pub(crate) fn new(mux: Mux, side: Side) -> Self {
        let (to_peer, to_session, answers) = Default::default();
        Self { to_peer, to_session, answers, round_trips: 0, now: 0, streams: Streams::new(mux, side) }
    }

    /// The next text frame for the local session.
    pub fn next_for_session(&mut self) -> Option<String> {
        self.to_session.pop_front()
    }

    /// The next message for the peer, without the frames of streams.
    pub fn next_for_peer(&mut self) -> Option<Data> {
        self.to_peer.pop_front()
    }

    /// The next frame for the peer. Call it only when the socket can take one, which is what slows a stream's sender.
    pub fn poll_transmit(&mut self, cx: &mut Context<'_>) -> Poll<Data> {
        self.next_for_peer().map_or_else(|| self.streams.poll_transmit(cx), Poll::Ready)
    }

    /// Whether every message for the peer has been taken.
    pub fn is_flushed(&self) -> bool {
        self.to_peer.is_empty()
    }

    /// Whether the socket must not be read, because its streams or its answers have piled up.
    pub fn is_blocked(&self) -> bool {
        self.streams.is_blocked() || self.to_peer.len() > MAX_QUEUED
    }

    pub(crate) fn publish(&mut self, message: &impl Message) {
        self.reply("", message);
    }

    pub(crate) fn request(&mut self, id: &str, message: &impl Message) {
        self.to_peer.push_back(encode(id, "", message));
    }

    pub(crate) fn reply(&mut self, request: &str, message: &impl Message) {
        self.to_peer.push_back(encode("", request, message));
    }

    pub(crate) fn ack(&mut self, request: &str, result: Result) {
        self.reply(request, &Ack { ok: result.is_ok(), error: result.err().unwrap_or_default() });
    }

    pub(crate) fn deliver<M: Body>(&mut self, frame: &Frame<M>) {
        self.to_session.extend(frame.encode().ok());
    }

    pub(crate) fn notify<M: Body>(&mut self, body: M) {
        self.deliver(&Frame::notification(body));
    }

    /// Answers the session for the peer, once that has answered a WebSocket ping. A `ping` comes with one.
    pub(crate) fn answer<M: Body>(&mut self, body: M) {
        self.to_peer.extend((self.answers.is_empty() && body.kind() != "pong").then_some(Data::Ping));
        self.answers.extend(Frame::notification(body).encode().ok());
    }
}
