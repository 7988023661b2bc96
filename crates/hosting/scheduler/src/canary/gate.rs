//! Compares two releases by their requests in the same period. A release is worse only if the Wilson score intervals of
//! the two rates are further apart than the service tolerates, so neither chance nor an outage of both rolls it back.

use host_proto::canary::{Comparison, Sample, bucket};
use hosting_model::service::canary::CanarySpec;

/// Threshold for a rollback: the interval width in standard deviations, and the minimum number of bad requests. Both
/// are high because the test is repeated every second.
const ROLLBACK_THRESHOLD: (f64, u64) = (3.0, 5);
/// Threshold for withholding a pass until there are more requests.
const SUSPECT_THRESHOLD: (f64, u64) = (1.0, 3);
/// A smaller rise in latency is ignored: a replica on another host can account for it.
const MIN_LATENCY_RISE_US: u64 = 50_000;
/// The share of requests that may exceed a limit on the 95th percentile.
const TAIL: f64 = 0.05;

/// The result of comparing a new release with the old one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// It is within the limits.
    Good,
    /// There are too few requests to tell.
    Inconclusive,
    /// It appears to exceed a limit, but chance could explain that.
    Suspect,
    /// It exceeds a limit.
    Worse(String),
}

/// Compares the releases. Errors count immediately; latency counts only after the soak, because a new replica starts
/// with cold caches.
pub fn compare(spec: &CanarySpec, Comparison { baseline, canary }: &Comparison, soaked: bool) -> Finding {
    let exceeds = |bad: &dyn Fn(&Sample) -> u64, tolerance: f64, (z, min_bad): (f64, u64)| {
        let bound = |sample: &Sample, z| wilson(bad(sample), sample.requests(), z);
        bad(canary) >= min_bad && bound(canary, -z) > bound(baseline, z) + tolerance
    };
    let baseline_p95 = baseline.p95_us();
    let limit = baseline_p95
        + (baseline_p95 * u64::from(spec.max_latency_increase) / 10_000).max(MIN_LATENCY_RISE_US);
    let fails = |level| exceeds(&|it| it.errors, f64::from(spec.max_error_increase) / 10_000.0, level);
    let is_slow = |level| exceeds(&|it| it.count_from(bucket(limit) + 1), TAIL, level);
    if fails(ROLLBACK_THRESHOLD) {
        let [new, old] = [canary, baseline].map(|it| format!("{} of {}", it.errors, it.requests()));
        Finding::Worse(format!("{new} requests failed, against {old} for the old release"))
    } else if soaked && is_slow(ROLLBACK_THRESHOLD) {
        let [new, old] = [canary, baseline].map(|it| it.p95_us().div_ceil(1000));
        Finding::Worse(format!("p95 latency is {new} ms, against {old} ms for the old release"))
    } else if fails(SUSPECT_THRESHOLD) || is_slow(SUSPECT_THRESHOLD) {
        Finding::Suspect
    } else if canary.requests().min(baseline.requests()) < spec.min_requests {
        Finding::Inconclusive
    } else {
        Finding::Good
    }
}

/// A bound of the Wilson score interval: the upper one for a positive `z`.
fn wilson(bad: u64, all: u64, z: f64) -> f64 {
    let (bad, all) = (bad.min(all) as f64, all as f64);
    let variance = bad * (all - bad) / all.max(1.0);
    (bad + z * z / 2.0 + z * (variance + z * z / 4.0).sqrt()) / (all + z * z)
}
