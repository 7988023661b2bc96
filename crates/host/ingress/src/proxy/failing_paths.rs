//! Finds the path of a domain that new replicas fail every time, so that a verdict can name it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http::{Method, StatusCode};

use crate::lock;

/// How long requests are looked at after the replicas have changed. It outlasts the watch of a deployment.
const PERIOD: Duration = Duration::from_mins(15);
/// Clients choose the paths, so their number and length are limited.
const MAX_PATHS: usize = 64;
const MAX_SEGMENTS: usize = 5;
const MAX_SEGMENT_BYTES: usize = 24;
const MAX_METHOD_BYTES: usize = 10;
/// Fewer failures in a row may be chance.
const MIN_FAILURES: u64 = 5;

/// The paths that have had a 5xx status from one set of replicas.
pub(super) struct FailingPaths {
    until: Instant,
    /// Spares the requests of a healthy domain the lock.
    has_failures: AtomicBool,
    paths: Mutex<BTreeMap<String, Tally>>,
}

#[derive(Default)]
struct Tally {
    failures: u64,
    /// Whether a request has succeeded since the first failure.
    has_succeeded: bool,
}

impl FailingPaths {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { until: Instant::now() + PERIOD, has_failures: false.into(), paths: Mutex::default() })
    }

    pub(super) fn is_watching(&self, now: Instant) -> bool {
        now < self.until
    }

    pub(super) fn record(&self, method: &Method, path: &str, status: StatusCode) {
        if status.is_server_error() {
            return self.record_failure(pattern(method, path));
        }
        // A 4xx status, as for a visitor who is not signed in, does not show that the page works.
        if !status.is_client_error()
            && self.has_failures.load(Relaxed)
            && let Some(tally) = lock(&self.paths).get_mut(&pattern(method, path))
        {
            tally.has_succeeded = true;
        }
    }

    fn record_failure(&self, pattern: String) {
        self.has_failures.store(true, Relaxed);
        let mut paths = lock(&self.paths);
        if paths.len() >= MAX_PATHS && !paths.contains_key(&pattern) {
            let rarest = paths.iter().min_by_key(|(_, tally)| tally.failures).map(|(path, _)| path.clone());
            paths.remove(&rarest.unwrap_or_default());
        }
        paths.entry(pattern).or_default().failures += 1;
    }

    /// Of the paths that fail every time, the one that has failed most often.
    pub(super) fn worst(&self) -> Option<String> {
        if !self.is_watching(Instant::now()) {
            return None;
        }
        let paths = lock(&self.paths);
        let broken = paths.iter().filter(|(_, tally)| !tally.has_succeeded && tally.failures >= MIN_FAILURES);
        broken.max_by_key(|(_, tally)| tally.failures).map(|(path, _)| path.clone())
    }
}

/// Replaces IDs and tokens with `*`. Requests for one page then count together, and a verdict quotes no secret.
fn pattern(method: &Method, path: &str) -> String {
    let method = method.as_str();
    let is_plain = method.len() <= MAX_METHOD_BYTES && method.bytes().all(|byte| byte.is_ascii_uppercase());
    let mut pattern = format!("{} ", if is_plain { method } else { "*" });
    let mut segments = path.split('/').skip(1);
    for segment in segments.by_ref().take(MAX_SEGMENTS) {
        pattern.push('/');
        pattern.push_str(if is_word(segment) { segment } else { "*" });
    }
    if segments.next().is_some() {
        pattern.push_str("/*");
    }
    pattern
}

/// Whether a segment is a name such as `checkout`, `index.php` or `v2`.
fn is_word(segment: &str) -> bool {
    let name = segment.strip_suffix(|last: char| last.is_ascii_digit()).unwrap_or(segment);
    if name.is_empty() {
        return segment.is_empty();
    }
    // Random tokens mix the cases far more than names do.
    let capitals = name.bytes().filter(u8::is_ascii_uppercase).count();
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-_.".contains(&byte));
    is_plain && capitals <= 2 && name.len() <= MAX_SEGMENT_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_has_no_id_token_or_markup() {
        for (path, expected) in [
            ("/", "GET /"),
            ("/api/v2/checkout/", "GET /api/v2/checkout/"),
            ("/orders/7/items/1234", "GET /orders/*/items/*"),
            ("/reset/9f8a7c6e", "GET /reset/*"),
            ("/invite/xKqTzBwLmP", "GET /invite/*"),
            ("/@admin/[a](b)", "GET /*/*"),
            ("/a/b/c/d/e/f/g", "GET /a/b/c/d/e/*"),
        ] {
            assert_eq!(pattern(&Method::GET, path), expected);
        }
    }

    #[test]
    fn only_a_path_that_never_succeeds_is_named() {
        let paths = FailingPaths::new();
        for round in 1..=MIN_FAILURES {
            assert_eq!(paths.worst(), None);
            paths.record(&Method::POST, &format!("/checkout/{round}"), StatusCode::INTERNAL_SERVER_ERROR);
            paths.record(&Method::POST, "/checkout/1", StatusCode::FORBIDDEN);
            paths.record(&Method::GET, "/checkout/1", StatusCode::OK);
            for status in [StatusCode::BAD_GATEWAY, StatusCode::BAD_GATEWAY, StatusCode::OK] {
                paths.record(&Method::GET, "/flaky", status);
            }
        }
        assert_eq!(paths.worst().as_deref(), Some("POST /checkout/*"));
    }

    #[test]
    fn a_scan_of_many_paths_displaces_no_frequent_one() {
        let paths = FailingPaths::new();
        let fail = |path: &str| paths.record(&Method::GET, path, StatusCode::INTERNAL_SERVER_ERROR);
        (0..MIN_FAILURES).for_each(|_| fail("/checkout"));
        for first in 'a'..='z' {
            ('a'..='z').for_each(|second| fail(&format!("/{first}{second}")));
        }
        assert_eq!(lock(&paths.paths).len(), MAX_PATHS);
        assert_eq!(paths.worst().as_deref(), Some("GET /checkout"));
    }
}
