//! Counts the partial successes that a Collector leaves out of its log, which is the only place that shows them. By
//! default it logs the first ten of a message in ten seconds, and then every hundredth.

use std::time::Duration;

use model::WallTime;

const TICK: Duration = Duration::from_secs(10);
const INITIAL: u64 = 10;
const THEREAFTER: u64 = 100;
/// Lines reach the supervisor a little late, so a tick may seem shorter than it is.
const JITTER: Duration = Duration::from_millis(50);

/// Follows the sampler of a Collector's log.
#[derive(Debug, Default)]
pub(super) struct Sampler {
    /// The first line of this tick and the latest.
    first: WallTime,
    last: WallTime,
    /// The responses in this tick, logged or not.
    responses: u64,
}

impl Sampler {
    /// The number of responses that a line stands for: itself, and those left out before it.
    pub(super) fn weight(&mut self, now: WallTime) -> u64 {
        let elapsed = now.since(self.first);
        if self.responses > 0 && elapsed + JITTER < TICK {
            let weight = if self.responses < INITIAL { 1 } else { THEREAFTER };
            self.responses += weight;
            self.last = now;
            return weight;
        }
        let skipped = self.skipped(now);
        *self = Self { first: now, last: now, responses: 1 };
        1 + skipped
    }

    /// The responses since the last line, at the rate of the tick that has ended.
    fn skipped(&self, now: WallTime) -> u64 {
        if self.responses < INITIAL {
            return 0;
        }
        let gap = (self.last.since(self.first).as_secs_f64() / (self.responses - 1) as f64).max(0.001);
        // Unless the next tick's first line comes on time, nothing shows that the responses went on.
        if now.since(self.first).as_secs_f64() > (TICK + JITTER).as_secs_f64() + 3.0 * gap {
            return 0;
        }
        let responses = (now.since(self.last).as_secs_f64() / gap).round() as u64;
        responses.saturating_sub(1).min(THEREAFTER - 1)
    }
}
