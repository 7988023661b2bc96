//! Makes an agent thread handle a large, quiet fleet's messages in batches. Waking a thread and refilling its caches costs
//! several times as much as answering a heartbeat.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Runtime};

/// With fewer connections, heartbeats rarely fall in the same period.
const MIN_CONNECTIONS: u64 = 2_000;
/// Maximum added latency per message.
const MAX_PERIOD: Duration = Duration::from_millis(20);
/// A thread that has run this long is already batching, so a pause would only lower its throughput.
const BUSY_THRESHOLD: Duration = Duration::from_millis(2);

thread_local! {
    static WOKEN: Cell<Instant> = Cell::new(Instant::now());
}

/// A single-threaded runtime that pauses before it waits for its sockets again.
pub(super) fn runtime(connections: impl Fn() -> usize + Send + Sync + 'static) -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .on_thread_unpark(|| WOKEN.set(Instant::now()))
        .on_thread_park(move || {
            pause(connections() as u64, WOKEN.get().elapsed()).into_iter().for_each(std::thread::sleep)
        })
        .build()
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
}
