//! Makes an agent thread handle a large, quiet fleet's messages in batches. Waking a thread and refilling its caches costs
//! several times as much as answering a heartbeat. A handshake takes several round trips, so it is not batched.

use std::cell::Cell;
use std::io;
use std::net::TcpListener;
use std::os::fd::AsRawFd;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use tokio::runtime::{Builder, Runtime};

use crate::lock;

/// With fewer connections, heartbeats rarely fall in the same period.
const MIN_CONNECTIONS: u64 = 2_000;
/// Maximum added latency per message.
const MAX_PERIOD: Duration = Duration::from_millis(20);
/// A thread that has run this long is already batching, so a pause would only lower its throughput.
const BUSY_THRESHOLD: Duration = Duration::from_millis(2);
/// How long after a new connection no thread pauses. A fixed time, so that a silent peer cannot end the batching.
const HANDSHAKE: Duration = Duration::from_millis(100);

thread_local! {
    static WOKEN: Cell<Instant> = Cell::new(Instant::now());
}

/// A single-threaded runtime that pauses before it waits for its sockets again. `counts` returns the number of open
/// connections, and of those accepted so far.
pub fn runtime(
    listener: &TcpListener,
    counts: impl Fn() -> (usize, u64) + Send + Sync + 'static,
) -> io::Result<Runtime> {
    let sleeper = Mutex::new(Sleeper::new(listener)?);
    Builder::new_current_thread()
        .enable_all()
        .on_thread_unpark(|| WOKEN.set(Instant::now()))
        .on_thread_park(move || {
            let ((connections, accepted), mut sleeper) = (counts(), lock(&sleeper));
            if let Some(period) = pause(connections as u64, WOKEN.get().elapsed())
                && !sleeper.expects_handshake(accepted, Instant::now())
            {
                sleeper.sleep(period);
            }
        })
        .build()
}

struct Sleeper {
    /// Watches only the listener, and does not keep it open.
    poll: Poll,
    events: Events,
    accepted: u64,
    awake_until: Instant,
}

impl Sleeper {
    fn new(listener: &TcpListener) -> io::Result<Self> {
        let poll = Poll::new()?;
        poll.registry().register(&mut SourceFd(&listener.as_raw_fd()), Token(0), Interest::READABLE)?;
        Ok(Self { poll, events: Events::with_capacity(1), accepted: 0, awake_until: Instant::now() })
    }

    fn expects_handshake(&mut self, accepted: u64, now: Instant) -> bool {
        if std::mem::replace(&mut self.accepted, accepted) != accepted {
            self.awake_until = now + HANDSHAKE;
        }
        now < self.awake_until
    }

    /// Returns early when a connection arrives. An error also only shortens the pause.
    fn sleep(&mut self, period: Duration) {
        let _ = self.poll.poll(&mut self.events, Some(period));
    }
}

fn pause(connections: u64, worked: Duration) -> Option<Duration> {
    (connections >= MIN_CONNECTIONS && worked < BUSY_THRESHOLD)
        .then(|| Duration::from_micros(2 * connections).min(MAX_PERIOD))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_only_for_large_idle_fleets_and_is_bounded() {
        let millis =
            |connections, worked| pause(connections, Duration::from_millis(worked)).map(|it| it.as_millis());
        assert_eq!([millis(1_999, 0), millis(15_000, 2)], [None; 2]);
        assert_eq!([millis(2_000, 0), millis(1_000_000, 1)], [Some(4), Some(20)]);
    }

    #[test]
    fn a_new_connection_ends_a_pause_and_prevents_the_next_ones() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sleeper = Sleeper::new(&listener).unwrap();
        let _peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        sleeper.sleep(Duration::from_secs(30));
        assert!(!sleeper.events.is_empty());
        let now = Instant::now();
        let turns = [(0, now), (1, now), (1, now + HANDSHAKE / 2), (1, now + HANDSHAKE)];
        assert_eq!(
            turns.map(|(accepted, at)| sleeper.expects_handshake(accepted, at)),
            [false, true, true, false]
        );
    }
}
