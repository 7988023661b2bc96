//! A backend replica: per-worker connection pools, requests in flight and passive health checks.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use host_proto::desired::Upstream;
use host_proto::id::ReplicaId;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::body::RequestBody;
use crate::{BoxError, lock};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A backend whose kernel sends no ACK for this long is considered dead. A slow application still ACKs.
const DEAD_AFTER: Duration = Duration::from_secs(4);
const EJECT_MS: u64 = 10_000;
/// Maximum idle connections per worker and pool kind.
const MAX_IDLE: usize = 256;
/// Streams per HTTP/2 connection. Servers commonly allow 100, and further requests would queue behind long streams.
const MAX_STREAMS: usize = 100;

/// The pool that a request takes its connection from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PoolKind {
    /// HTTP/1.1 requests that can be sent again.
    Replayable,
    /// Other HTTP/1.1 requests.
    Once,
    /// HTTP/2.
    Multiplexed,
}

impl PoolKind {
    /// A request that cannot be replayed must not race with the application's keep-alive timeout.
    fn max_idle(self) -> Duration {
        Duration::from_secs(if self == Self::Once { 1 } else { 30 })
    }
}

pub(super) enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    /// The reference count is the number of streams, plus one for the pool.
    Http2(Arc<http2::SendRequest<RequestBody>>),
}

impl Sender {
    fn is_ready(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_ready(),
            Self::Http2(sender) => sender.is_ready() && Arc::strong_count(sender) <= MAX_STREAMS,
        }
    }

    fn is_closed(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_closed(),
            Self::Http2(sender) => sender.is_closed(),
        }
    }
}

/// Per-worker state, aligned to avoid false sharing.
#[derive(Default)]
#[repr(align(128))]
struct Shard {
    /// Idle connections with their expiry times, indexed by `PoolKind`.
    pools: Mutex<[Vec<(Sender, Instant)>; 3]>,
    in_flight: AtomicUsize,
}

pub(super) struct Backend {
    pub(super) replica: ReplicaId,
    pub(super) address: SocketAddr,
    shards: Vec<Shard>,
    created: Instant,
    /// Milliseconds after `created`; 0 while healthy.
    ejected_until: AtomicU64,
    retired: AtomicBool,
}

impl Backend {
    pub(super) fn new(upstream: &Upstream, workers: usize) -> Arc<Self> {
        Arc::new(Self {
            replica: upstream.replica_id.clone(),
            address: (upstream.ip, upstream.port).into(),
            shards: (0..workers).map(|_| Shard::default()).collect(),
            created: Instant::now(),
            ejected_until: 0.into(),
            retired: false.into(),
        })
    }

    /// Whether the backend should receive a request. When an ejection ends, a single request is admitted as a probe.
    pub(super) fn admits(&self) -> bool {
        let until = self.ejected_until.load(Relaxed);
        let probe = |now| {
            now >= until
                && self.ejected_until.compare_exchange(until, now + EJECT_MS, Relaxed, Relaxed).is_ok()
        };
        !self.retired.load(Relaxed) && (until == 0 || probe(self.age_ms()))
    }

    pub(super) fn eject(&self, error: &dyn std::fmt::Display) {
        if self.ejected_until.swap(self.age_ms() + EJECT_MS, Relaxed) == 0 {
            tracing::warn!(replica = %self.replica, "ingress ejects backend {}: {error}", self.address);
        }
        self.retain(|_| false);
    }

    /// Marks the backend as removed from the routing table and closes its idle connections.
    pub(super) fn retire(&self) {
        self.retired.store(true, Relaxed);
        self.retain(|_| false);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.shards.iter().any(|shard| shard.in_flight.load(Relaxed) > 0)
    }

    pub(super) fn prune(&self) {
        let now = Instant::now();
        self.retain(|(sender, expires)| now < *expires && !sender.is_closed());
    }

    fn retain(&self, keep: impl Fn(&(Sender, Instant)) -> bool) {
        for shard in &self.shards {
            lock(&shard.pools).iter_mut().for_each(|pool| pool.retain(&keep));
        }
    }

    fn age_ms(&self) -> u64 {
        u64::try_from(self.created.elapsed().as_millis()).unwrap_or(0)
    }

    /// Opens a connection, and ejects or readmits the backend by the result.
    async fn connect(&self, kind: PoolKind) -> Option<Sender> {
        let opened = tokio::time::timeout(CONNECT_TIMEOUT, open(self.address, kind)).await;
        let sender = opened
            .unwrap_or_else(|_| Err("connect timed out".into()))
            .inspect_err(|error| self.eject(error))
            .ok()?;
        self.ejected_until.store(0, Relaxed);
        Some(sender)
    }
}

async fn open(address: SocketAddr, kind: PoolKind) -> Result<Sender, BoxError> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    let keepalive = TcpKeepalive::new().with_interval(DEAD_AFTER / 4);
    if kind == PoolKind::Once {
        // TCP_USER_TIMEOUT would also end an upload that the application is slow to read.
        socket.set_tcp_keepalive(&keepalive.with_time(Duration::from_secs(15)))?;
    } else {
        socket.set_tcp_keepalive(&keepalive.with_time(DEAD_AFTER / 2))?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(DEAD_AFTER))?;
    }
    if kind == PoolKind::Multiplexed {
        let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        return Ok(Sender::Http2(Arc::new(sender)));
    }
    let (sender, connection) = http1::Builder::new().writev(false).handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(Sender::Http1(sender))
}

/// A request's use of a backend. Dropping it returns the connection to the pool.
pub(super) struct Lease {
    backend: Arc<Backend>,
    worker: usize,
    kind: PoolKind,
    pub(super) sender: Option<Sender>,
}

impl Lease {
    pub(super) fn new(backend: &Arc<Backend>, worker: usize, kind: PoolKind) -> Self {
        backend.shards[worker].in_flight.fetch_add(1, Relaxed);
        Self { backend: backend.clone(), worker, kind, sender: None }
    }

    /// Takes the most recently used ready connection. Returns whether there was one.
    pub(super) fn reuse(&mut self, now: Instant) -> bool {
        let mut pools = lock(&self.backend.shards[self.worker].pools);
        let pool = &mut pools[self.kind as usize];
        let Some(index) = pool.iter().rposition(|(sender, expires)| now < *expires && sender.is_ready())
        else {
            return false;
        };
        self.sender = Some(match &mut pool[index] {
            (Sender::Http2(shared), expires) => {
                *expires = now + self.kind.max_idle();
                Sender::Http2(shared.clone())
            }
            _ => pool.remove(index).0,
        });
        true
    }

    pub(super) async fn connect(&mut self) {
        self.sender = self.backend.connect(self.kind).await;
        if let Some(Sender::Http2(shared)) = &self.sender {
            self.release(Sender::Http2(shared.clone()));
        }
    }

    fn release(&self, sender: Sender) {
        let mut pools = lock(&self.backend.shards[self.worker].pools);
        let pool = &mut pools[self.kind as usize];
        if pool.len() < MAX_IDLE && !sender.is_closed() && !self.backend.retired.load(Relaxed) {
            pool.push((sender, Instant::now() + self.kind.max_idle()));
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // A connection with an unfinished exchange never becomes ready, so it is not reused.
        if let Some(sender @ Sender::Http1(_)) = self.sender.take() {
            self.release(sender);
        }
        self.backend.shards[self.worker].in_flight.fetch_sub(1, Relaxed);
    }
}
