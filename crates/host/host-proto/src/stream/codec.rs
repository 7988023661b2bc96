//! The binary frame `[kind: u8][stream id: u32][payload]`. Integers are big-endian.

use super::{HEADER_LEN, MAX_DATA, TerminalSize};
use crate::limits::MAX_TEXT_CHARS;

/// Where data comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Channel {
    /// From the client: standard input or tunnel data.
    In,
    /// From the replica: standard output, terminal output or tunnel data.
    Out,
    /// Standard error. It shares the window of [`Self::Out`].
    Err,
}

/// The content of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// Kinds 1 to 3: at least one byte.
    Data(Channel, Vec<u8>),
    /// Kind 4: the sender has no more data.
    Eof,
    /// Kind 5: the total number of bytes that the receiver has consumed.
    Ack(u64),
    /// Kind 6, to the host.
    Resize(TerminalSize),
    /// Kind 7, to the host: a signal's name without `SIG`.
    Signal(String),
    /// Kind 8, to the server: the exit code. It ends the stream.
    Exit(i32),
    /// Kind 9: aborts the stream.
    Reset(Reset),
    /// Kind 10, to the server: the process runs, or the port accepted the connection.
    Opened,
}

/// Why a stream was aborted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Reset {
    pub code: ResetCode,
    /// The cause, in one line.
    pub reason: String,
}

/// The category of a `Reset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResetCode {
    /// The client or the TCP peer aborted. Unknown codes are read as this.
    Aborted = 1,
    /// The peer broke the protocol.
    Protocol = 2,
    /// The connection between host and server ended.
    Disconnected = 4,
    /// The host does not permit it.
    Forbidden = 5,
    /// The process or connection could not be started.
    Failed = 6,
    /// The connection has reached `MAX_STREAMS`.
    Busy = 7,
}

impl Reset {
    /// Creates a reset. The reason is truncated to one printable line that fits in a frame.
    pub fn new(code: ResetCode, reason: impl Into<String>) -> Self {
        let mut reason = reason.into();
        crate::trim::sanitize_line(&mut reason, MAX_TEXT_CHARS);
        Self { code, reason }
    }
}

/// A frame that cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed stream frame")]
pub struct MalformedFrame {
    /// Its stream, unless the header is incomplete.
    pub stream_id: Option<u32>,
}

impl Payload {
    /// The frame that carries this on a stream.
    pub fn encode(&self, stream_id: u32) -> Vec<u8> {
        let frame = |kind: u8, a: &[u8], b: &[u8]| [&[kind][..], &stream_id.to_be_bytes(), a, b].concat();
        match self {
            Self::Data(Channel::In, data) => frame(1, data, &[]),
            Self::Data(Channel::Out, data) => frame(2, data, &[]),
            Self::Data(Channel::Err, data) => frame(3, data, &[]),
            Self::Eof => frame(4, &[], &[]),
            Self::Ack(consumed) => frame(5, &consumed.to_be_bytes(), &[]),
            Self::Resize(size) => frame(6, &size.cols.to_be_bytes(), &size.rows.to_be_bytes()),
            Self::Signal(name) => frame(7, name.as_bytes(), &[]),
            Self::Exit(code) => frame(8, &code.to_be_bytes(), &[]),
            Self::Reset(reset) => frame(9, &(reset.code as u16).to_be_bytes(), reset.reason.as_bytes()),
            Self::Opened => frame(10, &[], &[]),
        }
    }

    /// Decodes a frame into its stream id and payload.
    ///
    /// # Errors
    /// If the kind is unknown or the payload is invalid for it.
    pub fn decode(frame: &[u8]) -> Result<(u32, Self), MalformedFrame> {
        let (&[kind, a, b, c, d], body) =
            frame.split_first_chunk::<HEADER_LEN>().ok_or(MalformedFrame { stream_id: None })?;
        let id = u32::from_be_bytes([a, b, c, d]);
        let payload = Self::decode_body(kind, body).ok_or(MalformedFrame { stream_id: Some(id) })?;
        Ok((id, payload))
    }

    fn decode_body(kind: u8, body: &[u8]) -> Option<Self> {
        Some(match (kind, body) {
            _ if body.len() > MAX_DATA => return None,
            (1, [_, ..]) => Self::Data(Channel::In, body.to_vec()),
            (2, [_, ..]) => Self::Data(Channel::Out, body.to_vec()),
            (3, [_, ..]) => Self::Data(Channel::Err, body.to_vec()),
            (4, []) => Self::Eof,
            (5, _) => Self::Ack(u64::from_be_bytes(body.try_into().ok()?)),
            (6, &[a, b, c, d]) => Self::Resize(TerminalSize {
                cols: u16::from_be_bytes([a, b]),
                rows: u16::from_be_bytes([c, d]),
            }),
            (7, _) if body.len() <= 16 => Self::Signal(std::str::from_utf8(body).ok()?.to_owned()),
            (8, _) => Self::Exit(i32::from_be_bytes(body.try_into().ok()?)),
            (9, [a, b, reason @ ..]) => {
                use ResetCode::{Aborted, Busy, Disconnected, Failed, Forbidden, Protocol};
                let known = [Protocol, Disconnected, Forbidden, Failed, Busy];
                let code = known.into_iter().find(|it| *it as u16 == u16::from_be_bytes([*a, *b]));
                Self::Reset(Reset::new(code.unwrap_or(Aborted), String::from_utf8_lossy(reason)))
            }
            (10, []) => Self::Opened,
            _ => return None,
        })
    }
}
