//! Reconnect backoff (CONNECT-6, R16). The ceiling doubles from 1 s to 30 s, and each delay is random between 1 s and
//! the ceiling, so that a fleet that lost its server does not reconnect in lockstep.

use std::time::Duration;

use crate::limits::{BACKOFF_MAX, BACKOFF_MIN};

#[derive(Debug)]
pub(super) struct Backoff {
    failures: u32,
    rng: fastrand::Rng,
}

impl Backoff {
    pub(super) fn new(seed: u64) -> Self {
        Self { failures: 0, rng: fastrand::Rng::with_seed(seed) }
    }

    /// The delay after another failure.
    pub(super) fn next(&mut self) -> Duration {
        let ceiling = self.ceiling();
        self.between(BACKOFF_MIN, ceiling)
    }

    /// The delay after a refusal that names no retry time. Drawn from the upper half of the range, so that a refusing
    /// server is retried less often than an unreachable one.
    pub(super) fn next_refused(&mut self) -> Duration {
        let ceiling = self.ceiling();
        self.between((ceiling / 2).max(BACKOFF_MIN), ceiling)
    }

    /// `delay` plus up to 20% jitter.
    pub(super) fn with_jitter(&mut self, delay: Duration) -> Duration {
        self.between(delay, delay + delay / 5)
    }

    /// A random duration up to `spread`.
    pub(super) fn random_up_to(&mut self, spread: Duration) -> Duration {
        self.between(Duration::ZERO, spread)
    }

    /// Resets the backoff after a stable connection.
    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }

    fn ceiling(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        backoff::Exponential::new(BACKOFF_MIN, BACKOFF_MAX).delay(self.failures)
    }

    fn between(&mut self, shortest: Duration, longest: Duration) -> Duration {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(self.rng.u64(millis(shortest)..=millis(longest)))
    }
}
