//! Per-item retry state: failure count, last error and next attempt time (R30, STATE-10). The backoff grows from one
//! second to one minute, with jitter so that items that failed together are not retried together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::Moment;

use crate::item::Item;

/// Delay after the first failure.
pub const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum retry delay.
pub const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// A container is stuck after this many failures to stop or remove it: every escalation step was tried (R30).
pub const STUCK_AFTER: u32 = 3;

/// A step failure and its retry classification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct StepError {
    /// Error message from the engine or kernel.
    pub text: String,
    pub kind: StepErrorKind,
}

/// How a failure affects retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepErrorKind {
    /// A transient failure.
    Retry,
    /// A permanent failure, such as a conflict with a foreign object or an invalid request. Still retried at the
    /// maximum delay, since an operator may fix the cause.
    Refused,
    /// The engine does not respond. This does not count against the item, and the host's state is unknown until it is
    /// listed again (R29).
    Unavailable,
}

/// Failure history of an item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempts {
    /// Consecutive failures.
    pub failures: u32,
    /// Earliest time of the next attempt.
    pub retry_at: Moment,
    /// The last error.
    pub error: String,
    /// Whether the last failure was permanent.
    pub refused: bool,
}

/// Failures and in-progress steps by item. The executor owns it; `plan` only reads it.
#[derive(Debug, Clone)]
pub struct RetryState {
    failed: BTreeMap<Item, Attempts>,
    busy: BTreeSet<Item>,
    random: fastrand::Rng,
}

impl RetryState {
    /// Creates an empty state. `seed` makes the jitter reproducible.
    pub fn new(seed: u64) -> Self {
        Self { failed: BTreeMap::new(), busy: BTreeSet::new(), random: fastrand::Rng::with_seed(seed) }
    }

    /// Marks a step as in progress, which keeps plans from scheduling the item until it ends.
    pub fn begin(&mut self, item: &Item) {
        self.busy.insert(item.clone());
    }

    /// Whether a step for this item is in progress.
    pub fn is_busy(&self, item: &Item) -> bool {
        self.busy.contains(item)
    }

    /// Records the outcome of a step.
    pub fn end(&mut self, now: Moment, item: &Item, outcome: Result<(), StepError>) {
        self.busy.remove(item);
        match outcome {
            Ok(()) => {
                self.failed.remove(item);
            }
            Err(error) if error.kind == StepErrorKind::Unavailable => {}
            Err(error) => self.record_failure(now, item, error),
        }
    }

    fn record_failure(&mut self, now: Moment, item: &Item, error: StepError) {
        let failures = self.failed.get(item).map_or(0, |previous| previous.failures).saturating_add(1);
        let refused = error.kind == StepErrorKind::Refused;
        let delay = if refused { MAX_BACKOFF } else { backoff_delay(failures) };
        // Jitter: 75% to 100% of the delay.
        let millis = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        let jittered = millis - self.random.u64(0..=millis / 4);
        let retry_at = now + Duration::from_millis(jittered);
        self.failed.insert(item.clone(), Attempts { failures, retry_at, error: error.text, refused });
    }

    /// Returns an item's failure history, or `None` if its last attempt succeeded or it has none.
    pub fn attempts(&self, item: &Item) -> Option<&Attempts> {
        self.failed.get(item)
    }

    /// Returns the number of consecutive failures.
    pub fn failures(&self, item: &Item) -> u32 {
        self.failed.get(item).map_or(0, |attempts| attempts.failures)
    }

    /// Whether every way to stop or remove the container has failed.
    pub fn is_stuck(&self, item: &Item) -> bool {
        self.failures(item) >= STUCK_AFTER
    }

    /// Clears all backoff, after a new desired state or on an operator's request.
    pub fn retry_now(&mut self) {
        for attempts in self.failed.values_mut() {
            attempts.retry_at = Moment::default();
        }
    }

    /// Retains only the failures of the items that match.
    pub fn retain(&mut self, mut keep: impl FnMut(&Item) -> bool) {
        self.failed.retain(|item, _| keep(item));
    }

    /// Returns the earliest pending retry time.
    pub fn next_retry(&self) -> Option<Moment> {
        let waiting = self.failed.iter().filter(|(item, _)| !self.is_busy(item));
        waiting.map(|(_, attempts)| attempts.retry_at).min()
    }
}

/// Returns the backoff delay without jitter.
fn backoff_delay(failures: u32) -> Duration {
    backoff::Exponential::new(INITIAL_BACKOFF, MAX_BACKOFF).delay(failures.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item() -> Item {
        Item::Image("nginx:1".to_owned())
    }

    fn failure(kind: StepErrorKind) -> Result<(), StepError> {
        Err(StepError { text: "no such thing".to_owned(), kind })
    }

    #[test]
    fn state_10_backoff_grows_to_a_minute_and_resets_on_success() {
        let mut retries = RetryState::new(7);
        let now = Moment(1_000_000);
        let mut delays = Vec::new();
        for _ in 0..9 {
            retries.end(now, &item(), failure(StepErrorKind::Retry));
            delays.push(retries.attempts(&item()).unwrap().retry_at - now);
        }
        for (count, delay) in delays.iter().enumerate() {
            let full = Duration::from_secs(60.min(1 << count));
            assert!(*delay <= full && *delay >= full * 3 / 4, "{count}: {delay:?} of {full:?}");
        }
        retries.end(now, &item(), Ok(()));
        assert_eq!(retries.attempts(&item()), None);
    }

    #[test]
    fn state_10_unavailable_engine_does_not_count_as_a_failure() {
        let mut retries = RetryState::new(7);
        retries.begin(&item());
        assert!(retries.is_busy(&item()));
        retries.end(Moment(5), &item(), failure(StepErrorKind::Unavailable));
        assert!(!retries.is_busy(&item()));
        assert_eq!(retries.failures(&item()), 0);
        assert_eq!(retries.next_retry(), None);
    }
}
