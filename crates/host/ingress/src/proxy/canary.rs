//! Splits a route's requests between two releases, and counts the errors and latency of each.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use host_proto::canary::{Comparison, Split};

use crate::lock;

/// 2^64 divided by the golden ratio. Its multiples are evenly distributed and, unlike picking every nth request, cannot
/// align with periodic traffic.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// One stage of a canary release.
pub(super) struct Stage {
    percent: u64,
    sticky: bool,
    workers: Vec<Shard>,
}

#[derive(Default)]
#[repr(align(128))]
struct Shard {
    sequence: AtomicU64,
    counts: Mutex<Comparison>,
}

impl Stage {
    pub(super) fn new(split: &Split, workers: usize) -> Arc<Self> {
        let workers = (0..workers).map(|_| Shard::default()).collect();
        Arc::new(Self { percent: split.percent.into(), sticky: split.sticky, workers })
    }

    /// Chooses a request's release. A sticky client assigned to the canary stays there in later stages and on every
    /// host.
    pub(super) fn assign(&self, worker: usize, client: IpAddr) -> RequestSample<'_> {
        let shard = &self.workers[worker];
        let key = match client.to_canonical() {
            _ if !self.sticky => shard.sequence.fetch_add(1, Relaxed) + 1,
            IpAddr::V4(ip) => ip.to_bits().into(),
            // The lower half changes with privacy extensions.
            IpAddr::V6(ip) => u64::try_from(ip.to_bits() >> 64).unwrap_or(0),
        };
        let is_canary = key.wrapping_mul(GOLDEN_RATIO) / (u64::MAX / 100 + 1) < self.percent;
        RequestSample { shard, is_canary, failed: false, started: Instant::now() }
    }

    pub(super) fn total(&self) -> Comparison {
        let mut total = Comparison::default();
        self.workers.iter().for_each(|it| total.add(&lock(&it.counts)));
        total
    }
}

/// Tracks one request and records it on drop, so an abandoned request counts with the time its client waited.
pub(super) struct RequestSample<'a> {
    shard: &'a Shard,
    started: Instant,
    pub(super) is_canary: bool,
    pub(super) failed: bool,
}

impl Drop for RequestSample<'_> {
    fn drop(&mut self) {
        let duration_us = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        let Comparison { baseline, canary } = &mut *lock(&self.shard.counts);
        if self.is_canary { canary } else { baseline }.record(duration_us, self.failed);
    }
}
