//! Canary releases: the share of a route's requests that a new release gets, and the metrics that ingress hosts collect
//! for both releases.

use serde::{Deserialize, Serialize};

use crate::desired::Upstream;

/// The number of latency buckets. The last one starts at 33 s.
pub const BUCKETS: usize = 32;

/// The new release's part of a route. A host that does not support this field sends every request to the old release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Split {
    /// Identifies the stage. Routes with the same ID share their counters.
    pub id: String,
    /// The share of requests, or of client addresses if `sticky`.
    pub percent: u8,
    /// Whether a client address always gets the same release.
    pub sticky: bool,
    /// The new release's backends.
    pub upstreams: Vec<Upstream>,
}

/// The requests of one stage.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Comparison {
    /// Requests to the old release.
    pub baseline: Sample,
    /// Requests to the new release.
    pub canary: Sample,
}

/// The requests for one release.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Sample {
    /// Requests that got a 5xx status, or no response from the first replica that was tried.
    pub errors: u64,
    /// Histogram of all requests by the `bucket` of their time to response headers.
    pub latency: [u64; BUCKETS],
}

/// The upper bound of a bucket in microseconds: 1, 1.5, 2, 3, 4, 6 ms and so on.
pub const fn bound_us(bucket: usize) -> u64 {
    (if bucket.is_multiple_of(2) { 1000 } else { 1500 }) << (bucket / 2)
}

/// The bucket of a duration in microseconds.
pub fn bucket(duration_us: u64) -> usize {
    (0..BUCKETS).find(|it| duration_us <= bound_us(*it)).unwrap_or(BUCKETS - 1)
}

impl Comparison {
    /// Adds another worker's or host's requests.
    pub fn add(&mut self, other: &Self) {
        for (own, other) in [(&mut self.baseline, &other.baseline), (&mut self.canary, &other.canary)] {
            own.errors = own.errors.saturating_add(other.errors);
            own.latency
                .iter_mut()
                .zip(other.latency)
                .for_each(|(own, other)| *own = own.saturating_add(other));
        }
    }
}

impl Sample {
    /// Counts one request.
    pub fn record(&mut self, duration_us: u64, failed: bool) {
        self.errors += u64::from(failed);
        self.latency[bucket(duration_us)] += 1;
    }

    /// The number of requests.
    pub fn requests(&self) -> u64 {
        self.count_from(0)
    }

    /// The number of requests in this bucket and the slower ones.
    pub fn count_from(&self, bucket: usize) -> u64 {
        self.latency.iter().skip(bucket).fold(0, |sum, it| sum.saturating_add(*it))
    }

    /// The upper bound of the bucket with the 95th percentile.
    pub fn p95_us(&self) -> u64 {
        let tail = self.requests() / 20;
        bound_us((0..BUCKETS).find(|it| self.count_from(it + 1) <= tail).unwrap_or(0))
    }
}
