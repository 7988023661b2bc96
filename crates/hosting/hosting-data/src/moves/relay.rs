//! Relays a pass from the sending host to the receiving one, which use the requests of a backup and of a restore.
//! Nothing is written to the server's disk, so a pass does not survive a restart of the server.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use host_proto::id::HostId;
use host_proto::task::backup::{BACKUPS_PATH, LAST_HEADER, MAX_PART, OFFSET_HEADER};
use host_proto::task::sync::STREAM_PREFIX;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;
use server_base::lock;
use tokio::sync::watch;

use crate::Context;
use crate::volumes::transfer::{authenticate_host, offset};

/// How far the sender may be ahead of the receiver.
const WINDOW: u64 = 8 << 20;
/// How much is kept after it was sent, for a download that resumes. It covers the buffers of the sockets.
const REPLAY: u64 = 16 << 20;

/// The routes that host agents call for the passes of moves.
pub(crate) fn endpoint() -> Router<Context> {
    Router::new().route(&format!("{BACKUPS_PATH}/{STREAM_PREFIX}{{id}}"), get(send).patch(receive))
}

/// The passes that this process has started, by stream.
#[derive(Debug, Default)]
pub(super) struct Relays(Mutex<BTreeMap<String, Arc<Relay>>>);

impl Relays {
    pub(super) fn open(&self, stream: &str, from: HostId, to: HostId) {
        let buffer = watch::Sender::new(Buffer::default());
        lock(&self.0).insert(stream.to_owned(), Arc::new(Relay { from, to, buffer }));
    }

    pub(super) fn get(&self, stream: &str) -> Option<Arc<Relay>> {
        lock(&self.0).get(stream).cloned()
    }

    /// Closes the other streams, which ends their requests.
    pub(super) fn retain(&self, is_needed: impl Fn(&str) -> bool) {
        for (_, relay) in lock(&self.0).extract_if(.., |stream, _| !is_needed(stream)) {
            relay.buffer.send_modify(|buffer| buffer.is_closed = true);
        }
    }
}

#[derive(Debug)]
pub(super) struct Relay {
    from: HostId,
    to: HostId,
    buffer: watch::Sender<Buffer>,
}

#[derive(Debug, Default)]
struct Buffer {
    parts: VecDeque<Part>,
    received: u64,
    sent: u64,
    is_complete: bool,
    is_closed: bool,
}

#[derive(Debug)]
struct Part {
    start: u64,
    bytes: Bytes,
}

impl Part {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl Buffer {
    fn read(&mut self, offset: u64) -> io::Result<Option<Bytes>> {
        if self.is_complete && offset == self.received {
            return Ok(None);
        }
        if self.is_closed {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let Some(part) = self.parts.iter().find(|part| (part.start..part.end()).contains(&offset)) else {
            return Err(io::ErrorKind::ConnectionAborted.into());
        };
        let bytes = part.bytes.slice((offset - part.start) as usize..);
        self.sent = self.sent.max(part.end());
        while self.parts.front().is_some_and(|oldest| oldest.end() + REPLAY < self.sent) {
            self.parts.pop_front();
        }
        Ok(Some(bytes))
    }
}

impl Relay {
    pub(super) fn received(&self) -> u64 {
        self.buffer.borrow().received
    }

    /// Whether the sender has ended its stream.
    pub(super) fn is_complete(&self) -> bool {
        self.buffer.borrow().is_complete
    }

    /// Adds the new bytes of a part, once there is room. Returns `false` if that is impossible.
    async fn push(&self, offset: u64, part: Bytes, is_last: bool) -> bool {
        let has_room = |buffer: &Buffer| buffer.is_closed || buffer.received - buffer.sent < WINDOW;
        let _ = self.buffer.subscribe().wait_for(has_room).await.is_ok();
        self.buffer.send_if_modified(|buffer| {
            if buffer.is_closed {
                return false;
            }
            // A part may repeat bytes, but must not leave a gap.
            let Some(known) = buffer.received.checked_sub(offset) else { return false };
            let new = part.slice(usize::try_from(known).unwrap_or(usize::MAX).min(part.len())..);
            if !new.is_empty() {
                buffer.parts.push_back(Part { start: buffer.received, bytes: new.clone() });
                buffer.received += new.len() as u64;
            }
            buffer.is_complete |= is_last;
            true
        })
    }

    /// Waits for the bytes at an offset. Returns `None` at the end of the stream.
    async fn read(&self, offset: u64) -> io::Result<Option<Bytes>> {
        let is_decided = |buffer: &Buffer| buffer.is_closed || buffer.is_complete || buffer.received > offset;
        let _ = self.buffer.subscribe().wait_for(is_decided).await.is_ok();
        let mut found = Err(io::ErrorKind::ConnectionAborted.into());
        self.buffer.send_modify(|buffer| found = buffer.read(offset));
        found
    }
}

fn interrupted() -> ApiError {
    ApiError::conflict("the copy was interrupted")
}

async fn receive(
    State(context): State<Context>,
    PathParam(id): PathParam,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let host = authenticate_host(&context, &headers).await?;
    let offset = offset(&headers)?;
    let relay = context.moves.relays.get(&id).filter(|relay| relay.from == host).ok_or_else(interrupted)?;
    let part = axum::body::to_bytes(body, MAX_PART).await.map_err(|_| ApiError::too_large(MAX_PART))?;
    let mut stopping = context.stopping.clone();
    let is_added = tokio::select! {
        is_added = relay.push(offset, part, headers.contains_key(LAST_HEADER)) => is_added,
        () = server_base::tasks::stopped(&mut stopping) => false,
    };
    is_added.then_some(StatusCode::NO_CONTENT).ok_or_else(interrupted)
}

async fn send(
    State(context): State<Context>,
    PathParam(id): PathParam,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let host = authenticate_host(&context, &headers).await?;
    let start = offset(&headers)?;
    let relay = context.moves.relays.get(&id).filter(|relay| relay.to == host).ok_or_else(interrupted)?;
    let parts = stream::try_unfold((relay, start), |(relay, offset)| async move {
        let part = relay.read(offset).await?;
        let next = offset + part.as_ref().map_or(0, Bytes::len) as u64;
        io::Result::Ok(part.map(|part| (part, (relay, next))))
    });
    let mut stopping = context.stopping.clone();
    let body = parts.take_until(async move { server_base::tasks::stopped(&mut stopping).await });
    // nginx would otherwise hold back the end of a part.
    let headers = [("content-type", "application/octet-stream"), ("x-accel-buffering", "no")];
    Ok((headers, [(OFFSET_HEADER, start.to_string())], Body::from_stream(body)).into_response())
}
