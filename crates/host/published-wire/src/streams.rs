//! Exec sessions and tunnels. The published format has no credit, so the edge acknowledges local data as the socket
//! takes it, and keeps the peer's data until the local stream has room. Beyond a limit, the socket is not read.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, ready};

use host_proto::stream::{
    Channel, MAX_DATA, MAX_STREAMS, Mux, Payload, Reset, ResetCode, Side, TerminalSize, WINDOW,
};

use crate::Result;
use crate::channel::{Data, Envelope, encode};
use crate::format::{ExecClose, ExecExit, ExecResize, TcpClose, set};

/// Bytes that may wait for room, for all streams of a connection.
const MAX_BACKLOG: u64 = 8 << 20;
/// What a waiting payload costs besides its data.
const OVERHEAD: u64 = 64;
/// How long a stream may block the socket without moving.
const STALL_MS: u64 = 5000;
/// The exit code of a command that could not be started, as in a shell.
const CANNOT_EXECUTE: i32 = 126;
const CLOSED: &str = "the other end closed the stream";

/// The first byte of a binary frame.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Exec = 1,
    Tcp = 2,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Stream {
    kind: Kind,
    /// Its ID in the published format, and that of the request that opened it.
    id: u64,
    request: String,
    is_open: bool,
    backlog: VecDeque<Payload>,
    /// Bytes of the peer that have arrived, that the local stream was given, and that it has consumed.
    received: u64,
    delivered: u64,
    consumed: u64,
    /// Since when it blocks the socket without moving.
    stalled_since: Option<u64>,
    /// Local bytes that were passed to the peer.
    forwarded: u64,
    peer_ended: bool,
    local_ended: bool,
    /// Whether the peer has forgotten it.
    is_closed: bool,
}

/// The streams of one connection, by their local IDs.
#[derive(Debug)]
pub struct Streams {
    mux: Mux,
    is_server: bool,
    all: BTreeMap<u32, Stream>,
    last_id: u32,
    to_peer: VecDeque<Data>,
}

fn size(payload: &Payload) -> u64 {
    if let Payload::Data(_, data) = payload { data.len() as u64 } else { 0 }
}

impl Stream {
    fn frame(&self, data: &[u8]) -> Data {
        Data::Binary([&[self.kind as u8][..], &self.id.to_be_bytes(), data].concat())
    }

    fn exit(&self, code: i32) -> Data {
        encode("", &self.request, &ExecExit { stream_id: self.id, code })
    }

    /// The frames that end it. An agent has no message for a failed exec, so it prints the reason.
    fn close(&self, is_server: bool, error: &str) -> Vec<Data> {
        let (stream_id, error) = (self.id, error.to_owned());
        match self.kind {
            _ if self.is_closed => Vec::new(),
            Kind::Tcp => vec![encode("", &self.request, &TcpClose { stream_id, error })],
            Kind::Exec if is_server => vec![encode("", "", &ExecClose { stream_id, error })],
            Kind::Exec => vec![self.frame(format!("{error}\r\n").as_bytes()), self.exit(CANNOT_EXECUTE)],
        }
    }
}

impl Streams {
    pub(crate) fn new(mux: Mux, side: Side) -> Self {
        let (all, to_peer) = Default::default();
        Self { mux, is_server: side == Side::Server, all, last_id: 0, to_peer }
    }

    /// Starts a stream on the server. The format does not confirm it, so it counts as open.
    pub(crate) fn open(&mut self, id: u32, kind: Kind) {
        self.all.insert(id, Stream { kind, id: id.into(), is_open: true, ..Stream::default() });
        self.mux.receive(&Payload::Opened.encode(id));
    }

    /// Starts a stream on the agent, and returns its local ID.
    pub(crate) fn accept(&mut self, kind: Kind, id: u64, request: &str) -> Result<u32> {
        if self.all.len() >= MAX_STREAMS || self.all.values().any(|it| (it.id, it.kind) == (id, kind)) {
            return Err(format!("streamId is in use, or {MAX_STREAMS} streams are open"));
        }
        self.last_id = self.last_id.saturating_add(1);
        self.all.insert(self.last_id, Stream { kind, id, request: request.to_owned(), ..Stream::default() });
        Ok(self.last_id)
    }

    /// Ends a stream at both ends.
    pub(crate) fn fail(&mut self, local: u32, reason: &str) {
        self.mux.receive(&Payload::Reset(Reset::new(ResetCode::Failed, reason)).encode(local));
        self.to_peer.extend(self.all.remove(&local).iter().flat_map(|it| it.close(self.is_server, reason)));
    }

    pub(crate) fn is_blocked(&self) -> bool {
        let waiting = |it: &Stream| it.received - it.delivered + it.backlog.len() as u64 * OVERHEAD;
        self.all.values().map(waiting).sum::<u64>() > MAX_BACKLOG
    }

    /// Gives up the streams that block the socket without moving, so that the connection outlives them. Call it
    /// regularly while the socket is not read.
    pub fn reset_stalled(&mut self, now: u64) {
        let (is_blocked, mut stalled) = (self.is_blocked(), Vec::new());
        for (local, it) in self.all.iter_mut().filter(|(_, it)| is_blocked && !it.backlog.is_empty()) {
            stalled.extend((now >= *it.stalled_since.get_or_insert(now) + STALL_MS).then_some(*local));
        }
        let reason = "its reader is too slow, and the published wire format cannot pause a stream";
        stalled.into_iter().for_each(|local| self.fail(local, reason));
    }

    /// Handles a binary frame from the peer.
    pub(crate) fn receive(&mut self, frame: &[u8]) {
        let Some(([kind @ (1 | 2), id @ ..], data)) = frame.split_first_chunk::<9>() else { return };
        let kind = if *kind == Kind::Tcp as u8 { Kind::Tcp } else { Kind::Exec };
        let channel = if self.is_server { Channel::Out } else { Channel::In };
        let chunks = data.chunks(MAX_DATA).map(|chunk| Payload::Data(channel, chunk.to_vec()));
        // An exec session's output ends with its exit code.
        let ends = data.is_empty() && (kind == Kind::Tcp || !self.is_server);
        self.enqueue(kind, u64::from_be_bytes(*id), chunks.chain(ends.then_some(Payload::Eof)), false);
    }

    /// Handles a message of the peer if it is about an open stream, and returns whether it is.
    pub(crate) fn handle(&mut self, message: &mut Envelope) -> Result<bool> {
        match message.kind.as_str() {
            "exec_close" => self.close(Kind::Exec, message.read()?),
            "tcp_close" => self.close(Kind::Tcp, message.read()?),
            "exec_exit" if self.is_server => {
                let ExecExit { stream_id, code } = message.read()?;
                self.enqueue(Kind::Exec, stream_id, [Payload::Exit(code)], true);
            }
            "exec_resize" if !self.is_server => {
                let ExecResize { stream_id, cols, rows } = message.read()?;
                self.enqueue(Kind::Exec, stream_id, [Payload::Resize(TerminalSize { cols, rows })], false);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Handles the peer's end of a stream. What it sent before is still delivered.
    pub(crate) fn close(&mut self, kind: Kind, TcpClose { stream_id, error }: TcpClose) {
        let is_clean = kind == Kind::Tcp && error.is_empty();
        let code = if error.is_empty() { ResetCode::Aborted } else { ResetCode::Failed };
        let reset = Payload::Reset(Reset::new(code, set(&*error).unwrap_or(CLOSED)));
        // A server's client may still be reading, whereas an agent must release its socket.
        let payloads = [is_clean.then_some(Payload::Eof), (!is_clean || !self.is_server).then_some(reset)];
        self.enqueue(kind, stream_id, payloads.into_iter().flatten(), true);
    }

    fn enqueue(&mut self, kind: Kind, id: u64, payloads: impl IntoIterator<Item = Payload>, closes: bool) {
        let is_meant = |it: &Stream| (it.kind, it.id, it.is_closed) == (kind, id, false);
        let Some((&local, stream)) = self.all.iter_mut().find(|(_, it)| is_meant(it)) else { return };
        stream.is_closed = closes;
        for payload in payloads {
            if !(stream.peer_ended && matches!(payload, Payload::Data(..) | Payload::Eof)) {
                stream.peer_ended |= payload == Payload::Eof;
                stream.received += size(&payload);
                stream.backlog.push_back(payload);
            }
        }
        self.deliver(local);
    }

    /// Gives the local stream what fits into its window, and forgets a stream that has ended.
    fn deliver(&mut self, local: u32) {
        let Some(it) = self.all.get_mut(&local).filter(|it| it.is_open) else { return };
        while let Some(next) =
            it.backlog.pop_front_if(|next| it.delivered + size(next) <= it.consumed + WINDOW)
        {
            (it.delivered, it.stalled_since) = (it.delivered + size(&next), None);
            self.mux.receive(&next.encode(local));
        }
        if it.backlog.is_empty()
            && (it.is_closed || (it.kind == Kind::Tcp && it.peer_ended && it.local_ended))
        {
            self.to_peer.extend(it.close(true, "").into_iter().filter(|_| self.is_server));
            self.all.remove(&local);
        }
    }

    pub(crate) fn poll_transmit(&mut self, cx: &mut Context<'_>) -> Poll<Data> {
        loop {
            if let Some(data) = self.to_peer.pop_front() {
                return Poll::Ready(data);
            }
            if let Ok((local, payload)) = Payload::decode(&ready!(self.mux.poll_transmit(cx))) {
                self.forward(local, payload);
                self.deliver(local);
            }
        }
    }

    fn forward(&mut self, local: u32, payload: Payload) {
        let stream = self.all.get_mut(&local);
        let sent = match (payload, stream) {
            (Payload::Data(..), None) => return self.fail(local, CLOSED),
            (_, None) => return,
            (Payload::Reset(reset), _) => return self.fail(local, &reset.reason),
            (Payload::Signal(name), _) => return self.fail(local, &format!("it was closed for SIG{name}")),
            (Payload::Opened, Some(it)) => return it.is_open = true,
            (Payload::Ack(consumed), Some(it)) => return it.consumed = consumed,
            (Payload::Data(_, data), Some(it)) => {
                it.forwarded += data.len() as u64;
                self.mux.receive(&Payload::Ack(it.forwarded).encode(local));
                (!it.is_closed).then(|| it.frame(&data))
            }
            (Payload::Eof, Some(it)) => {
                it.local_ended = true;
                (!it.is_closed && (it.kind == Kind::Tcp || self.is_server)).then(|| it.frame(&[]))
            }
            (Payload::Resize(TerminalSize { cols, rows }), Some(it)) => {
                Some(encode("", "", &ExecResize { stream_id: it.id, cols, rows }))
            }
            (Payload::Exit(code), _) => self.all.remove(&local).map(|it| it.exit(code)),
        };
        self.to_peer.extend(sent);
    }
}
