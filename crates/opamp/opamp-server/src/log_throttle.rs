//! Log throttling: an event that can occur a thousand times a second is logged once a minute, with its count.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Minimum interval between log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A log throttle that counts the occurrences since the last log line.
#[derive(Debug, Default)]
pub struct Seldom(Mutex<(u64, Option<Instant>)>);

impl Seldom {
    /// Creates a throttle with no occurrences.
    pub const fn new() -> Self {
        Self(Mutex::new((0, None)))
    }

    /// Records an occurrence. If a log line is due, returns the count since the last one, including this occurrence.
    pub fn count(&self) -> Option<u64> {
        self.count_at(Instant::now())
    }

    fn count_at(&self, now: Instant) -> Option<u64> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.0 += 1;
        if state.1.is_some_and(|logged_at| now.saturating_duration_since(logged_at) < LOG_INTERVAL) {
            return None;
        }
        state.1 = Some(now);
        Some(std::mem::take(&mut state.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_events_are_logged_once_a_minute_with_their_count() {
        let (throttle, start) = (Seldom::new(), Instant::now());
        let at = |milliseconds| throttle.count_at(start + Duration::from_millis(milliseconds));
        assert_eq!(at(0), Some(1));
        for step in 1..600 {
            assert_eq!(at(step * 100), None);
        }
        assert_eq!(at(60_000), Some(600));
        assert_eq!(at(60_100), None);
    }
}
