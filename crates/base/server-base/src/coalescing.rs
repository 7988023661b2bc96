//! Makes an agent thread handle a large fleet's messages in batches. Waking a thread and refilling its caches costs
//! several times as much as answering a heartbeat. A handshake takes several round trips, so it is not batched.

use std::io;
use std::net::TcpListener;
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use tokio::runtime::{Builder, Runtime};

use crate::lock;

/// With fewer connections, a pause would be shorter than the millisecond that epoll can wait.
const MIN_CONNECTIONS: u64 = 500;
/// Maximum added latency per message.
const MAX_PERIOD: Duration = Duration::from_millis(20);
/// A thread that has run this long is already batching, so a pause would only lower its throughput.
const BUSY_THRESHOLD: Duration = Duration::from_millis(2);
/// The longest that a new connection prevents pauses, so that a silent peer cannot end the batching.
const HANDSHAKE: Duration = Duration::from_millis(100);

/// A server's counts, over all of its threads.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    /// Open connections.
    pub open: u64,
    /// Connections accepted so far.
    pub accepted: u64,
    /// Sessions started so far. Each is taken for the end of a handshake.
    pub admitted: u64,
}

/// A single-threaded runtime that pauses before it waits for its sockets again.
pub fn runtime(
    listener: &TcpListener,
    counts: impl Fn() -> Counts + Send + Sync + 'static,
) -> io::Result<Runtime> {
    let sleeper = Arc::new(Mutex::new(Sleeper::new(listener)?));
    let woken = sleeper.clone();
    Builder::new_current_thread()
        .enable_all()
        .on_thread_unpark(move || lock(&woken).woken_at = Instant::now())
        .on_thread_park(move || lock(&sleeper).before_wait(counts()))
        .build()
}

struct Sleeper {
    /// Watches only the listener, and does not keep it open.
    poll: Poll,
    events: Events,
    /// The start and end of the last wait for sockets.
    parked_at: Instant,
    woken_at: Instant,
    seen: Counts,
    handshakes: u64,
    awake_until: Instant,
}

impl Sleeper {
    fn new(listener: &TcpListener) -> io::Result<Self> {
        let (poll, now) = (Poll::new()?, Instant::now());
        poll.registry().register(&mut SourceFd(&listener.as_raw_fd()), Token(0), Interest::READABLE)?;
        Ok(Self {
            poll,
            events: Events::with_capacity(1),
            parked_at: now,
            woken_at: now,
            seen: Counts::default(),
            handshakes: 0,
            awake_until: now,
        })
    }

    fn before_wait(&mut self, counts: Counts) {
        let now = Instant::now();
        if !self.expects_handshake(counts, now)
            && let Some(period) = pause(counts.open, self.woken_at - self.parked_at, now - self.woken_at)
        {
            self.sleep(period);
        }
        self.parked_at = Instant::now();
    }

    fn expects_handshake(&mut self, counts: Counts, now: Instant) -> bool {
        let before = std::mem::replace(&mut self.seen, counts);
        let (started, ended) = (counts.accepted - before.accepted, counts.admitted - before.admitted);
        let earlier = if now < self.awake_until { self.handshakes } else { 0 };
        self.handshakes = (earlier + started).saturating_sub(ended);
        if started > 0 {
            self.awake_until = now + HANDSHAKE;
        }
        self.handshakes > 0
    }

    /// Returns early when a connection arrives. An error also only shortens the pause.
    fn sleep(&mut self, period: Duration) {
        let _ = self.poll.poll(&mut self.events, Some(period));
    }
}

/// The period is far shorter than a message from every connection takes to answer. After a longer wait than that, a
/// pause would probably collect nothing.
fn pause(connections: u64, waited: Duration, worked: Duration) -> Option<Duration> {
    let period = Duration::from_micros(2 * connections).min(MAX_PERIOD);
    (connections >= MIN_CONNECTIONS && waited < period && worked < BUSY_THRESHOLD).then_some(period)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[test]
    fn pauses_only_between_a_large_fleets_frequent_messages_and_is_bounded() {
        let after = |connections, waited, worked| pause(connections, MS(waited), MS(worked));
        assert_eq!([after(499, 0, 0), after(2_000, 4, 0), after(15_000, 0, 2)], [None; 3]);
        assert_eq!(
            [after(500, 0, 0), after(2_000, 3, 0), after(1_000_000, 0, 1)],
            [1, 4, 20].map(MS).map(Some)
        );
    }

    #[test]
    fn a_new_connection_ends_a_pause_and_prevents_the_next_ones() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sleeper = Sleeper::new(&listener).unwrap();
        let _peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        sleeper.sleep(Duration::from_secs(30));
        assert!(!sleeper.events.is_empty());
        let start = Instant::now();
        let mut expects = |millis, accepted, admitted| {
            sleeper.expects_handshake(Counts { open: 0, accepted, admitted }, start + MS(millis))
        };
        assert!(!expects(0, 0, 0));
        assert!(expects(0, 1, 0) && expects(99, 1, 0));
        assert!(!expects(100, 1, 0), "a silent peer is given up");
        assert!(expects(200, 3, 0) && expects(201, 3, 1));
        assert!(!expects(202, 3, 2), "both have joined");
        assert!(!expects(203, 3, 9), "a gateway's agents share one connection");
        assert!(expects(204, 4, 9));
    }
}
