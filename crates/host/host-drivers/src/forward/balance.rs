//! Round-robin load balancing that temporarily ejects unreachable upstreams (R61).

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How long an unreachable upstream is ejected (R61).
const EJECTION_TIME: Duration = Duration::from_secs(10);

/// The upstreams of a route.
#[derive(Debug)]
pub(super) struct Pool {
    upstreams: Vec<SocketAddr>,
    next: usize,
    ejected: HashMap<SocketAddr, Instant>,
}

impl Pool {
    pub(super) fn new(upstreams: Vec<SocketAddr>) -> Self {
        Self { upstreams, next: 0, ejected: HashMap::new() }
    }

    /// Replaces the upstreams, keeping the ejection state of those that remain.
    pub(super) fn replace(&mut self, upstreams: Vec<SocketAddr>) {
        self.ejected.retain(|upstream, _| upstreams.contains(upstream));
        self.upstreams = upstreams;
    }

    /// Returns the upstreams to try, in round-robin order with ejected ones last. If all are ejected, trying is better
    /// than refusing.
    pub(super) fn order(&mut self, now: Instant) -> Vec<SocketAddr> {
        self.ejected.retain(|_, since| now.saturating_duration_since(*since) < EJECTION_TIME);
        let (ejected, mut order): (Vec<_>, Vec<_>) =
            self.upstreams.iter().copied().partition(|upstream| self.ejected.contains_key(upstream));
        if !order.is_empty() {
            let offset = self.next % order.len();
            order.rotate_left(offset);
        }
        self.next = self.next.wrapping_add(1);
        order.extend(ejected);
        order
    }

    /// Ejects an unreachable upstream.
    pub(super) fn record_failure(&mut self, upstream: SocketAddr, now: Instant) {
        if self.contains(upstream) {
            self.ejected.insert(upstream, now);
        }
    }

    /// Clears an upstream's ejection.
    pub(super) fn record_success(&mut self, upstream: SocketAddr) {
        self.ejected.remove(&upstream);
    }

    /// Whether the upstream is still in the pool.
    pub(super) fn contains(&self, upstream: SocketAddr) -> bool {
        self.upstreams.contains(&upstream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upstream(last: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, last], 80))
    }

    #[test]
    fn round_robin_puts_a_failed_upstream_last_for_ten_seconds() {
        let now = Instant::now();
        let mut pool = Pool::new(vec![upstream(1), upstream(2), upstream(3)]);
        assert_eq!(pool.order(now), [upstream(1), upstream(2), upstream(3)]);
        assert_eq!(pool.order(now), [upstream(2), upstream(3), upstream(1)]);
        pool.record_failure(upstream(2), now);
        let later = now + Duration::from_millis(9_999);
        for _ in 0..4 {
            assert_eq!(pool.order(later)[2], upstream(2));
        }
        let firsts: Vec<_> = (0..3).map(|_| pool.order(now + EJECTION_TIME)[0]).collect();
        assert!(firsts.contains(&upstream(2)));
    }

    #[test]
    fn when_all_failed_all_are_tried() {
        let now = Instant::now();
        let mut pool = Pool::new(vec![upstream(1), upstream(2)]);
        pool.record_failure(upstream(1), now);
        pool.record_failure(upstream(2), now);
        assert_eq!(pool.order(now).len(), 2);
        pool.record_success(upstream(2));
        assert_eq!(pool.order(now)[0], upstream(2));
        assert!(Pool::new(vec![]).order(now).is_empty());
    }

    #[test]
    fn replace_keeps_the_ejection_of_remaining_upstreams() {
        let now = Instant::now();
        let mut pool = Pool::new(vec![upstream(1), upstream(2)]);
        pool.record_failure(upstream(1), now);
        pool.replace(vec![upstream(1), upstream(3)]);
        assert_eq!(pool.order(now), [upstream(3), upstream(1)]);
        pool.record_failure(upstream(2), now);
        assert!(!pool.contains(upstream(2)) && pool.ejected.len() == 1);
    }
}
