//! Token-bucket rate limits for host activity that costs the server. The caller decides what an empty bucket means:
//! pause reading, drop lines or reject.

use std::time::Duration;

use crate::limits::{
    BYTES_PER_MESSAGE, CONNECT_BURST, CONNECTS_PER_SECOND, HOST_LOG_BURST, HOST_LOG_PER_SECOND,
    MESSAGE_BURST, MESSAGES_PER_SECOND,
};
use crate::moment::Moment;

/// A token bucket.
#[derive(Debug, Clone)]
pub struct HostRateLimiter {
    per_second: i64,
    burst: i64,
    /// In thousandths of a token, so that each millisecond adds an integer. Negative if overdrawn.
    level: i64,
    refilled_at: Moment,
}

impl HostRateLimiter {
    /// Limits the messages of one connection.
    pub fn for_messages(now: Moment) -> Self {
        Self::new(now, MESSAGES_PER_SECOND, MESSAGE_BURST)
    }

    /// Limits host agent log lines.
    pub fn for_host_log(now: Moment) -> Self {
        Self::new(now, HOST_LOG_PER_SECOND, HOST_LOG_BURST)
    }

    /// Limits a host's connections.
    pub fn for_connects(now: Moment) -> Self {
        Self::new(now, CONNECTS_PER_SECOND, CONNECT_BURST)
    }

    fn new(now: Moment, per_second: u32, burst: u32) -> Self {
        let (per_second, burst) = (i64::from(per_second), i64::from(burst) * 1000);
        Self { per_second, burst, level: burst, refilled_at: now }
    }

    /// Returns the token cost of a message of this size.
    pub fn cost(bytes: usize) -> u32 {
        u32::try_from(bytes / BYTES_PER_MESSAGE).unwrap_or(u32::MAX).saturating_add(1)
    }

    /// Refills the bucket and returns the number of available tokens.
    pub fn available(&mut self, now: Moment) -> u32 {
        let elapsed_ms = i64::try_from(now.since(self.refilled_at).as_millis()).unwrap_or(i64::MAX);
        self.level = self.level.saturating_add(elapsed_ms.saturating_mul(self.per_second)).min(self.burst);
        self.refilled_at = self.refilled_at.max(now);
        u32::try_from(self.level / 1000).unwrap_or(0)
    }

    /// Takes `count` tokens, overdrawing if necessary.
    pub fn take(&mut self, now: Moment, count: u32) {
        self.available(now);
        self.level = self.level.saturating_sub(i64::from(count) * 1000);
    }

    /// Returns `count` tokens to the bucket.
    pub fn refund(&mut self, count: u32) {
        self.level = self.level.saturating_add(i64::from(count) * 1000).min(self.burst);
    }

    /// Returns when the next token is available.
    pub fn ready_at(&self) -> Moment {
        let missing = u64::try_from(1000 - self.level).unwrap_or(0);
        self.refilled_at
            + Duration::from_millis(missing.div_ceil(u64::try_from(self.per_second).unwrap_or(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{IDLE_TIMEOUT, MAX_MESSAGE};

    #[test]
    fn allows_a_burst_then_the_sustained_rate() {
        let mut limiter = HostRateLimiter::for_messages(Moment(5));
        assert_eq!((limiter.available(Moment(5)), limiter.ready_at()), (MESSAGE_BURST, Moment(5)));
        limiter.take(Moment(5), MESSAGE_BURST);
        assert_eq!((limiter.available(Moment(5)), limiter.ready_at()), (0, Moment(55)));
        assert_eq!(limiter.available(Moment(54)), 0);
        assert_eq!(limiter.available(Moment(55)), 1);
        assert_eq!(limiter.available(Moment(1055)), MESSAGES_PER_SECOND + 1);
        assert_eq!(limiter.available(Moment(u64::MAX)), MESSAGE_BURST);
    }

    #[test]
    fn overdraft_delays_until_refunded() {
        let mut limiter = HostRateLimiter::for_messages(Moment(0));
        limiter.take(Moment(0), MESSAGE_BURST + MESSAGES_PER_SECOND);
        assert_eq!(limiter.ready_at(), Moment(1050));
        limiter.refund(MESSAGES_PER_SECOND);
        assert_eq!(limiter.ready_at(), Moment(50));
        limiter.refund(u32::MAX);
        assert_eq!(limiter.available(Moment(0)), MESSAGE_BURST);
    }

    #[test]
    fn largest_message_throttles_for_less_than_the_idle_timeout() {
        let mut limiter = HostRateLimiter::for_messages(Moment(0));
        limiter.take(Moment(0), MESSAGE_BURST);
        limiter.take(Moment(0), HostRateLimiter::cost(MAX_MESSAGE));
        assert!(limiter.ready_at().since(Moment(0)) < IDLE_TIMEOUT / 2);
    }
}
