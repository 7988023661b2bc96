//! Per-client rate and concurrency limits, both with bounded memory.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Maximum number of tracked clients.
const MAX_CLIENTS: usize = 4096;

/// Limits queries per second for each client.
#[derive(Debug)]
pub(super) struct RateLimiter {
    per_second: u32,
    windows: HashMap<IpAddr, (Instant, u32)>,
}

impl RateLimiter {
    pub(super) fn new(per_second: u32) -> Self {
        Self { per_second, windows: HashMap::new() }
    }

    /// Counts a query and returns whether it is within the limit.
    pub(super) fn allows(&mut self, client: IpAddr, now: Instant) -> bool {
        if self.windows.len() >= MAX_CLIENTS && !self.windows.contains_key(&client) {
            self.windows.clear();
        }
        let (window_start, count) = self.windows.entry(client).or_insert((now, 0));
        if now.saturating_duration_since(*window_start) >= Duration::from_secs(1) {
            *window_start = now;
            *count = 0;
        }
        *count += 1;
        *count <= self.per_second
    }
}

/// Limits concurrent operations, per client and in total.
#[derive(Debug, Clone)]
pub(super) struct ConcurrencyLimiter {
    per_client: usize,
    total: usize,
    in_use: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// A slot that a client holds until it is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    client: IpAddr,
    in_use: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

impl ConcurrencyLimiter {
    pub(super) fn new(per_client: usize, total: usize) -> Self {
        Self { per_client, total, in_use: Arc::default() }
    }

    /// Acquires a permit if both limits allow it.
    pub(super) fn try_acquire(&self, client: IpAddr) -> Option<Permit> {
        let mut in_use = self.in_use.lock().unwrap_or_else(PoisonError::into_inner);
        let client_count = in_use.get(&client).copied().unwrap_or(0);
        if client_count >= self.per_client || in_use.values().sum::<usize>() >= self.total {
            return None;
        }
        in_use.insert(client, client_count + 1);
        drop(in_use);
        Some(Permit { client, in_use: Arc::clone(&self.in_use) })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut in_use = self.in_use.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = in_use.get_mut(&self.client) {
            *count -= 1;
            if *count == 0 {
                in_use.remove(&self.client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_cannot_starve_another() {
        let (noisy, quiet) = (IpAddr::from([10, 0, 0, 2]), IpAddr::from([10, 0, 0, 3]));
        let now = Instant::now();
        let mut rate = RateLimiter::new(2);
        assert_eq!([(); 3].map(|()| rate.allows(noisy, now)), [true, true, false]);
        assert!(rate.allows(quiet, now));
        assert!(rate.allows(noisy, now + Duration::from_secs(1)));

        let limiter = ConcurrencyLimiter::new(2, 3);
        let held: Vec<_> = (0..3).filter_map(|_| limiter.try_acquire(noisy)).collect();
        assert_eq!(held.len(), 2);
        let other = limiter.try_acquire(quiet);
        assert!(other.is_some() && limiter.try_acquire(quiet).is_none(), "three in all");
        drop(held);
        assert!(limiter.try_acquire(quiet).is_some());
    }

    #[test]
    fn client_table_is_bounded() {
        let mut rate = RateLimiter::new(1);
        let now = Instant::now();
        for n in 0..100_000_u32 {
            rate.allows(IpAddr::V4(n.into()), now);
        }
        assert!(rate.windows.len() <= MAX_CLIENTS);
    }
}
