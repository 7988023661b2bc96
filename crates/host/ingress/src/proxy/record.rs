//! Accounting. A request's [`Record`] travels with the response body, and is counted and logged when it is dropped.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use host_proto::message::DomainTraffic;
use http::{Method, Request, Response, Uri};
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::access_log::Entry;
use super::backend::Lease;
use super::client::Client;
use super::failing_paths::FailingPaths;
use crate::BoxError;

/// Status logged when the client disconnects before the response, as in nginx.
const CLIENT_CLOSED: u16 = 499;

/// A route's counters, sharded by worker.
#[derive(Clone)]
pub(super) struct Counters(Vec<Arc<Shard>>);

#[derive(Default)]
#[repr(align(128))]
struct Shard {
    requests: AtomicU64,
    client_errors: AtomicU64,
    errors: AtomicU64,
    bytes_out: AtomicU64,
    duration_us: AtomicU64,
}

impl Counters {
    pub(super) fn new(workers: usize) -> Self {
        Self((0..workers).map(|_| Arc::default()).collect())
    }

    pub(super) fn total(&self) -> DomainTraffic {
        let sum =
            |field: fn(&Shard) -> &AtomicU64| self.0.iter().map(|shard| field(shard).load(Relaxed)).sum();
        DomainTraffic {
            requests: sum(|it| &it.requests),
            client_errors: sum(|it| &it.client_errors),
            errors: sum(|it| &it.errors),
            bytes_out: sum(|it| &it.bytes_out),
            duration_us: sum(|it| &it.duration_us),
        }
    }
}

pub(super) struct Record {
    pub(super) client: Arc<Client>,
    /// The client's address, also behind a trusted proxy.
    pub(super) origin: IpAddr,
    pub(super) started: Instant,
    /// When its wait in a gap ended, if it was held.
    pub(super) released: Option<Instant>,
    pub(super) log: Option<Box<Entry>>,
    pub(super) lease: Option<Lease>,
    counters: Option<Arc<Shard>>,
    /// Where its status is noted, with the method and the target that the client sent.
    watched: Option<Box<(Arc<FailingPaths>, Method, Uri)>>,
    status: u16,
    bytes: u64,
}

impl Record {
    pub(super) fn new(client: &Arc<Client>, origin: IpAddr, log: Option<Box<Entry>>) -> Self {
        client.started.fetch_add(1, Relaxed);
        Self {
            client: client.clone(),
            origin,
            started: Instant::now(),
            released: None,
            log,
            lease: None,
            counters: None,
            watched: None,
            status: CLIENT_CLOSED,
            bytes: 0,
        }
    }

    /// When its timeout begins. A wait in a gap is not the replica's time.
    pub(super) fn admitted(&self) -> Instant {
        self.released.unwrap_or(self.started)
    }

    pub(super) fn set_service(&mut self, service: &Arc<str>, counters: &Counters) {
        self.counters = counters.0.get(self.client.worker).cloned();
        if let Some(entry) = &mut self.log {
            entry.service = Some(service.clone());
        }
    }

    pub(super) fn watch_path(&mut self, paths: &Arc<FailingPaths>, request: &Request<Incoming>) {
        if paths.is_watching(self.started) {
            self.watched = Some(Box::new((paths.clone(), request.method().clone(), request.uri().clone())));
        }
    }

    pub(super) fn attach(
        mut self,
        response: Response<Either<Incoming, Full<Bytes>>>,
    ) -> Response<ResponseBody> {
        self.status = response.status().as_u16();
        // Without a lease, no replica was tried.
        if let Some(watched) = self.watched.take().filter(|_| self.lease.is_some()) {
            let (paths, method, uri) = *watched;
            paths.record(&method, uri.path(), response.status());
        }
        response.map(|source| ResponseBody { source, record: self })
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        self.client.finished.fetch_add(1, Relaxed);
        let duration_us = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(0);
        // Behind an unread body, a client's leaving shows only after the gap, where it would count against the new release.
        let left_in_gap = self.released.is_some() && self.status == CLIENT_CLOSED;
        if let Some(counters) = self.counters.as_ref().filter(|_| !left_in_gap) {
            counters.requests.fetch_add(1, Relaxed);
            counters.bytes_out.fetch_add(self.bytes, Relaxed);
            counters.duration_us.fetch_add(duration_us, Relaxed);
            if self.status >= 400 {
                let class = if self.status >= 500 { &counters.errors } else { &counters.client_errors };
                class.fetch_add(1, Relaxed);
            }
        }
        if let Some(entry) = &self.log {
            entry.write(self.client.worker, self.status, self.bytes, duration_us);
        }
    }
}

/// A response body from a backend or from the proxy itself.
pub(super) struct ResponseBody {
    source: Either<Incoming, Full<Bytes>>,
    record: Record,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.source).poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            self.record.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.source.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.source.size_hint()
    }
}
