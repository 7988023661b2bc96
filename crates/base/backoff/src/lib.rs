//! The exponential backoff of every retry loop. Callers add their own jitter, because the protocols prescribe different kinds.

#![warn(missing_docs)]

use std::time::Duration;

/// A delay that doubles with each retry, up to a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Exponential {
    first: Duration,
    max: Duration,
}

impl Exponential {
    /// Delays from `first` up to `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// Delays from `first` up to `max` seconds.
    pub const fn seconds(first: u64, max: u64) -> Self {
        Self::new(Duration::from_secs(first), Duration::from_secs(max))
    }

    /// The delay before retry number `retry`, counted from 0.
    pub fn delay(self, retry: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retry)).min(self.max)
    }

    /// The delays before the first `retries` retries.
    pub fn delays(self, retries: u32) -> impl Iterator<Item = Duration> {
        (0..retries).map(move |retry| self.delay(retry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit() {
        let delays: Vec<_> = Exponential::seconds(3, 30).delays(6).map(|delay| delay.as_secs()).collect();
        assert_eq!(delays, [3, 6, 12, 24, 30, 30]);
    }

    #[test]
    fn large_retry_counts_do_not_overflow() {
        for retry in [31, 32, 64, u32::MAX] {
            assert_eq!(Exponential::seconds(1, 30).delay(retry), Duration::from_secs(30));
            assert_eq!(Exponential::new(Duration::MAX, Duration::MAX).delay(retry), Duration::MAX);
        }
    }
}
