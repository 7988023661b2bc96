//! The streams of one connection, without I/O. The socket's task calls [`Mux::receive`], which never waits, and
//! [`Mux::poll_transmit`], which serves the streams round-robin. Each stream's own task holds a [`Stream`].

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use super::{Channel, MAX_DATA, MAX_STREAMS, Payload, Reset, ResetCode, WINDOW};

/// Consumed bytes are acknowledged in steps of this size.
const ACK_STEP: u64 = WINDOW / 4;
/// Received data is merged into chunks of up to this size, for fewer writes. Buffers on the data path keep to a few sizes
/// of at most 80 KiB: the allocator gives each larger size class megabytes of its own.
const MAX_CHUNK_BYTES: usize = 64 << 10;
/// Above this many queued chunks, the order between stdout and stderr is no longer preserved, to bound memory.
const MAX_CHUNKS: usize = 1024;
/// Maximum number of queued resizes and signals. The oldest is dropped.
const MAX_CONTROLS: usize = 16;

/// Which end of the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// Opens streams.
    Server,
    /// Accepts them.
    Agent,
}

/// The streams of one connection. Clones share them.
#[derive(Debug, Clone)]
pub struct Mux(Arc<Mutex<State>>);

/// One stream. Dropping it before its end resets it.
#[derive(Debug)]
pub struct Stream {
    id: u32,
    mux: Mux,
}

#[derive(Debug)]
struct State {
    side: Side,
    last_id: u32,
    closed: bool,
    streams: BTreeMap<u32, StreamState>,
    outbound: Outbound,
    /// How many bytes may still be in flight for streams that were dropped.
    late_data_budget: u64,
}

#[derive(Debug, Default)]
struct StreamState {
    sent: u64,
    acked: u64,
    received: u64,
    /// Bytes returned to the reader. They count as consumed on its next `recv`.
    delivered: u64,
    /// The last acknowledgement that was sent.
    granted: u64,
    inbound: VecDeque<Payload>,
    controls: VecDeque<Payload>,
    opened: bool,
    eof_sent: bool,
    eof_received: bool,
    exited: bool,
    reset: Option<Reset>,
    waker: Option<Waker>,
}

#[derive(Debug, Default)]
struct Outbound {
    /// Sent before any data.
    urgent: VecDeque<(u32, Payload)>,
    /// Per-stream queues, never empty. A queue outlives its `Stream`.
    queues: BTreeMap<u32, VecDeque<Payload>>,
    served_last: u32,
    waker: Option<Waker>,
}

impl Mux {
    /// A connection without streams.
    pub fn new(side: Side) -> Self {
        let (streams, outbound) = Default::default();
        Self(Arc::new(Mutex::new(State {
            side,
            last_id: 0,
            closed: false,
            streams,
            outbound,
            late_data_budget: 0,
        })))
    }

    /// Starts a stream on the server. The caller sends its ID to the host.
    ///
    /// # Errors
    /// If the connection has ended or has too many streams.
    pub fn open(&self) -> Result<Stream, Reset> {
        let mut state = self.lock();
        let id = state.last_id.saturating_add(1);
        state.insert(id).map(|()| Stream { id, mux: self.clone() })
    }

    /// Accepts a stream that the server requested. On failure, sends a reset to the server.
    pub fn accept(&self, id: u32) -> Option<Stream> {
        let mut state = self.lock();
        match state.insert(id) {
            Ok(()) => return Some(Stream { id, mux: self.clone() }),
            Err(reset) => state.outbound.push_urgent(id, Payload::Reset(reset)),
        }
        None
    }

    /// Handles a binary frame. Returns whether it was expected; other frames count against the peer's message rate.
    pub fn receive(&self, frame: &[u8]) -> bool {
        let decoded = Payload::decode(frame);
        let state = &mut *self.lock();
        let Some(id) = decoded.as_ref().map_or_else(|error| error.stream_id, |(id, _)| Some(*id)) else {
            return false;
        };
        let Some(entry) = state.streams.get_mut(&id).filter(|entry| entry.reset.is_none()) else {
            return state.receive_late(id, decoded.ok().map(|(_, payload)| payload));
        };
        let result = decoded.map_err(|_| "malformed frame").and_then(|(_, it)| entry.receive(state.side, it));
        wake(&mut entry.waker);
        if let Err(violation) = result {
            state.reset(id, Reset::new(ResetCode::Protocol, format!("stream protocol error: {violation}")));
        }
        result.is_ok()
    }

    /// The next frame to send.
    pub fn poll_transmit(&self, cx: &mut Context<'_>) -> Poll<Vec<u8>> {
        let mut state = self.lock();
        let Some((id, payload)) = state.outbound.pop() else {
            state.outbound.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        drop(state);
        Poll::Ready(payload.encode(id))
    }

    /// Closes the connection and resets every stream (REQ-13).
    pub fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        state.outbound = Outbound::default();
        for entry in state.streams.values_mut() {
            entry.reset.get_or_insert_with(disconnected);
            wake(&mut entry.waker);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The async methods may run concurrently, but only within one task.
impl Stream {
    pub const fn id(&self) -> u32 {
        self.id
    }

    /// Sends data, waiting for credit.
    ///
    /// # Errors
    /// If the stream was reset.
    pub async fn send(&self, channel: Channel, mut data: &[u8]) -> Result<(), Reset> {
        self.wait(|entry, outbound| {
            if let Some(reset) = &entry.reset {
                return Some(Err(reset.clone()));
            }
            let credit = usize::try_from(WINDOW - (entry.sent - entry.acked)).unwrap_or(0);
            let (sendable, rest) = data.split_at(data.len().min(credit));
            for chunk in sendable.chunks(MAX_DATA) {
                outbound.push(self.id, Payload::Data(channel, chunk.to_vec()));
            }
            entry.sent += sendable.len() as u64;
            data = rest;
            data.is_empty().then_some(Ok(()))
        })
        .await
    }

    /// Sends [`Payload::Opened`], `Eof`, `Exit`, `Resize` or `Signal`, which need no credit.
    pub fn notify(&self, payload: Payload) {
        let state = &mut *self.mux.lock();
        let Some(entry) = state.streams.get_mut(&self.id).filter(|entry| entry.reset.is_none()) else {
            return;
        };
        entry.eof_sent |= payload == Payload::Eof;
        entry.exited |= matches!(payload, Payload::Exit(_));
        state.outbound.push(self.id, payload);
    }

    /// Returns the next `Opened`, `Data`, `Eof` or `Exit`. Each call acknowledges the data returned earlier.
    ///
    /// # Errors
    /// If the stream was reset, once all earlier payloads are consumed.
    pub async fn recv(&self) -> Result<Payload, Reset> {
        self.wait(|entry, outbound| {
            if entry.delivered - entry.granted >= ACK_STEP && entry.reset.is_none() {
                entry.granted = entry.delivered;
                outbound.push_urgent(self.id, Payload::Ack(entry.granted));
            }
            let next = entry.inbound.pop_front();
            if let Some(Payload::Data(_, data)) = &next {
                entry.delivered += data.len() as u64;
            }
            next.map(Ok).or_else(|| entry.reset.clone().map(Err))
        })
        .await
    }

    /// The next [`Payload::Resize`] or `Signal`. These overtake data that has not been read.
    ///
    /// # Errors
    /// As soon as the stream is reset.
    pub async fn control(&self) -> Result<Payload, Reset> {
        self.wait(|entry, _| entry.reset.clone().map(Err).or_else(|| entry.controls.pop_front().map(Ok)))
            .await
    }

    /// Aborts the stream.
    pub fn reset(&self, reset: Reset) {
        self.mux.lock().reset(self.id, reset);
    }

    async fn wait<T>(&self, mut check: impl FnMut(&mut StreamState, &mut Outbound) -> Option<T>) -> T {
        poll_fn(|cx| {
            let state = &mut *self.mux.lock();
            // Only `drop` removes the entry.
            let entry = state.streams.entry(self.id).or_default();
            let result = check(entry, &mut state.outbound);
            if result.is_none() {
                entry.waker = Some(cx.waker().clone());
            }
            result.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut state = self.mux.lock();
        let ended = |entry: &StreamState| entry.exited || (entry.eof_sent && entry.eof_received);
        if !state.streams.get(&self.id).is_some_and(ended) {
            state.reset(self.id, Reset::new(ResetCode::Aborted, "connection reset by peer"));
        }
        state.streams.remove(&self.id);
        state.late_data_budget = (state.late_data_budget + WINDOW).min(WINDOW * MAX_STREAMS as u64);
    }
}

impl State {
    fn insert(&mut self, id: u32) -> Result<(), Reset> {
        if self.closed {
            return Err(disconnected());
        }
        if id <= self.last_id {
            return Err(Reset::new(ResetCode::Protocol, "the stream ID was used before"));
        }
        // The agent may still be closing streams that the server no longer counts.
        if self.streams.len() >= MAX_STREAMS * if self.side == Side::Agent { 2 } else { 1 } {
            let reason =
                format!("the host has {MAX_STREAMS} exec sessions and tunnel connections; close one");
            return Err(Reset::new(ResetCode::Busy, reason));
        }
        self.last_id = id;
        self.streams.insert(id, StreamState::default());
        Ok(())
    }

    fn reset(&mut self, id: u32, reset: Reset) {
        let Some(entry) = self.streams.get_mut(&id).filter(|entry| entry.reset.is_none()) else { return };
        entry.reset = Some(reset.clone());
        wake(&mut entry.waker);
        self.outbound.push(id, Payload::Reset(reset));
    }

    /// Handles a frame for a stream that has ended locally.
    fn receive_late(&mut self, id: u32, payload: Option<Payload>) -> bool {
        let size = match payload {
            Some(Payload::Data(_, data)) => data.len() as u64,
            // The first reset may have overtaken the request that opened the stream.
            Some(Payload::Opened) => {
                self.outbound.push_urgent(id, Payload::Reset(Reset::new(ResetCode::Aborted, "cancelled")));
                return false;
            }
            _ => MAX_DATA as u64,
        };
        self.late_data_budget.checked_sub(size).map(|left| self.late_data_budget = left).is_some()
    }
}

impl StreamState {
    fn receive(&mut self, side: Side, payload: Payload) -> Result<(), &'static str> {
        let from_server = side == Side::Agent;
        match &payload {
            Payload::Reset(reset) => {
                self.reset = Some(reset.clone());
                return Ok(());
            }
            Payload::Ack(count) if (self.acked + 1..=self.sent).contains(count) => {
                self.acked = *count;
                return Ok(());
            }
            Payload::Resize(_) | Payload::Signal(_) if from_server => {
                self.controls.drain(..self.controls.len().saturating_sub(MAX_CONTROLS - 1));
                self.controls.push_back(payload);
                return Ok(());
            }
            Payload::Opened if !from_server && !self.opened => self.opened = true,
            _ if !from_server && (!self.opened || self.exited) => return Err("the stream is not open"),
            Payload::Exit(_) if !from_server => self.exited = true,
            Payload::Eof if !self.eof_received => self.eof_received = true,
            Payload::Data(channel, data)
                if (*channel == Channel::In) == from_server && !self.eof_received =>
            {
                self.received += data.len() as u64;
                if self.received - self.granted > WINDOW {
                    return Err("the window was exceeded");
                }
            }
            _ => return Err("unexpected frame"),
        }
        append(&mut self.inbound, payload, MAX_CHUNK_BYTES);
        Ok(())
    }
}

impl Outbound {
    fn push(&mut self, id: u32, payload: Payload) {
        append(self.queues.entry(id).or_default(), payload, MAX_DATA);
        wake(&mut self.waker);
    }

    fn push_urgent(&mut self, id: u32, payload: Payload) {
        self.urgent.push_back((id, payload));
        wake(&mut self.waker);
    }

    fn pop(&mut self) -> Option<(u32, Payload)> {
        if let Some(urgent) = self.urgent.pop_front() {
            return Some(urgent);
        }
        let later = self.queues.range((Bound::Excluded(self.served_last), Bound::Unbounded));
        let id = *later.chain(&self.queues).next()?.0;
        let queue = self.queues.get_mut(&id)?;
        let payload = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&id);
        }
        self.served_last = id;
        Some((id, payload))
    }
}

/// Queues a payload. Data joins the last chunk of its channel if that stays within `limit` bytes.
fn append(queue: &mut VecDeque<Payload>, payload: Payload, limit: usize) {
    if let Payload::Data(channel, data) = &payload {
        let lookback = if queue.len() > MAX_CHUNKS { queue.len() } else { 1 };
        let last = queue.iter_mut().rev().take(lookback).find_map(|queued| match queued {
            Payload::Data(same, chunk) if same == channel => Some(chunk),
            _ => None,
        });
        if let Some(chunk) = last.filter(|chunk| chunk.len() + data.len() <= limit) {
            if chunk.len() + data.len() > MAX_DATA / 4 {
                chunk.reserve_exact(limit - chunk.len());
            }
            return chunk.extend_from_slice(data);
        }
    }
    queue.push_back(payload);
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

fn disconnected() -> Reset {
    Reset::new(ResetCode::Disconnected, "the host disconnected")
}
