//! Relays data between two TCP connections. A half-close (FIN) is forwarded while the other direction stays open. An
//! idle session holds no buffer.

use std::cell::RefCell;
use std::io;
use std::net::Shutdown;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// Maximum bytes per read.
const CHUNK_SIZE: usize = 64 * 1024;
/// Idle timeout of an open session. Databases keep connections for hours, and keepalive detects dead peers much sooner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Idle timeout of a half-closed session.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(600);

thread_local! {
    /// Shared by all sessions of a thread; never held across an await.
    pub(super) static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; CHUNK_SIZE]);
}

/// Byte counters and last activity of a session.
pub(super) struct SessionStats<'a> {
    started: Instant,
    last_ms: AtomicU64,
    /// Number of directions that have reached EOF.
    ended: AtomicU64,
    bytes_in: &'a AtomicU64,
    bytes_out: &'a AtomicU64,
}

enum Step {
    Copied(usize),
    /// The destination would block: the bytes written, and the rest of the chunk.
    Full(usize, Vec<u8>),
    WouldBlock,
    Eof,
}

impl<'a> SessionStats<'a> {
    pub(super) fn new(bytes_in: &'a AtomicU64, bytes_out: &'a AtomicU64) -> Self {
        let (last_ms, ended) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { started: Instant::now(), last_ms, ended, bytes_in, bytes_out }
    }

    fn record(&self, counter: &AtomicU64, bytes: usize) {
        counter.fetch_add(bytes as u64, Ordering::Relaxed);
        let elapsed = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last_ms.store(elapsed, Ordering::Relaxed);
    }

    /// Waits until the session has been idle for too long.
    async fn idle_timeout(&self) {
        loop {
            let limit =
                if self.ended.load(Ordering::Relaxed) > 0 { HALF_CLOSED_TIMEOUT } else { IDLE_TIMEOUT };
            let due = self.started + Duration::from_millis(self.last_ms.load(Ordering::Relaxed)) + limit;
            if due <= Instant::now() {
                return;
            }
            // Recheck within the shorter timeout, because one side may half-close meanwhile.
            tokio::time::sleep_until(due.min(Instant::now() + HALF_CLOSED_TIMEOUT)).await;
        }
    }
}

/// Sets `TCP_NODELAY`, and a keepalive that detects a dead peer within two minutes.
pub(super) fn configure_socket(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs(60))
        .with_interval(Duration::from_secs(15))
        .with_retries(4);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Makes the connection send a reset when dropped, so that the peer does not mistake truncated data for complete.
pub(super) fn reset(stream: &TcpStream) {
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}

/// Relays until both sides have reached EOF.
///
/// # Errors
/// If either side fails or the session times out. The caller should then reset both.
pub(super) async fn copy_bidirectional(
    client: &TcpStream,
    upstream: &TcpStream,
    stats: &SessionStats<'_>,
) -> io::Result<()> {
    let both = async {
        tokio::try_join!(
            copy_one_way(client, upstream, stats, stats.bytes_in),
            copy_one_way(upstream, client, stats, stats.bytes_out)
        )
    };
    tokio::select! {
        ended = both => ended.map(|_| ()),
        () = stats.idle_timeout() => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn copy_one_way(
    source: &TcpStream,
    destination: &TcpStream,
    stats: &SessionStats<'_>,
    counter: &AtomicU64,
) -> io::Result<()> {
    loop {
        source.readable().await?;
        match step(source, destination)? {
            Step::WouldBlock => {}
            Step::Copied(bytes) => stats.record(counter, bytes),
            Step::Full(bytes, rest) => {
                stats.record(counter, bytes);
                write_all(destination, &rest).await?;
                stats.record(counter, rest.len());
            }
            Step::Eof => {
                stats.ended.fetch_add(1, Ordering::Relaxed);
                return SockRef::from(destination).shutdown(Shutdown::Write);
            }
        }
        // Yield, so that a fast pair of peers does not starve other tasks.
        tokio::task::coop::consume_budget().await;
    }
}

fn step(source: &TcpStream, destination: &TcpStream) -> io::Result<Step> {
    BUFFER.with_borrow_mut(|buffer| {
        let length = match source.try_read(buffer) {
            Ok(0) => return Ok(Step::Eof),
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(Step::WouldBlock),
            Err(error) => return Err(error),
        };
        let written = match destination.try_write(&buffer[..length]) {
            Ok(written) => written,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error),
        };
        if written == length {
            return Ok(Step::Copied(length));
        }
        Ok(Step::Full(written, buffer[written..length].to_vec()))
    })
}

async fn write_all(destination: &TcpStream, mut rest: &[u8]) -> io::Result<()> {
    while !rest.is_empty() {
        destination.writable().await?;
        match destination.try_write(rest) {
            Ok(written) => rest = &rest[written..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
