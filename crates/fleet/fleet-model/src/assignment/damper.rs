//! Rate limit for changes to an agent's desired configuration that the agent itself causes. An agent whose attributes
//! flap matches one selector and then another, and without a limit each report would cost a write and an offer.
//! Operator changes are never delayed. Pure: the time is an argument.

use std::time::Duration;

use model::time::RunningTime;

/// Number of changes allowed in a burst.
pub const BURST: u32 = 5;
/// Interval after which one more change is allowed.
pub const REFILL_INTERVAL: Duration = Duration::from_secs(60);

/// The rate limiter for one agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Damper {
    /// When all changes so far will have expired. Each change adds `REFILL_INTERVAL`.
    expires_at: RunningTime,
}

impl Damper {
    /// Records a change. If it is not allowed yet, returns the earliest allowed time.
    pub fn change(&mut self, now: RunningTime) -> Result<(), RunningTime> {
        let not_before = self.not_before(now);
        if not_before > now {
            return Err(not_before);
        }
        self.expires_at = self.expires_at.max(now).after(REFILL_INTERVAL);
        Ok(())
    }

    /// Whether a change is allowed now.
    pub fn may_change(&self, now: RunningTime) -> bool {
        self.not_before(now) <= now
    }

    fn not_before(&self, now: RunningTime) -> RunningTime {
        self.expires_at.max(now).before(REFILL_INTERVAL * (BURST - 1))
    }

    /// Whether all changes have expired, so that the damper can be dropped.
    pub fn is_expired(&self, now: RunningTime) -> bool {
        self.expires_at <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_changes_go_through_and_then_one_a_minute() {
        let mut damper = Damper::default();
        let start = RunningTime(1_000_000);
        assert!(damper.is_expired(start));
        for _ in 0..BURST {
            assert_eq!(damper.change(start), Ok(()));
        }
        let minute = start.after(REFILL_INTERVAL);
        assert_eq!(damper.change(start), Err(minute));
        assert!(!damper.may_change(start) && damper.may_change(minute));
        assert_eq!(damper.change(minute.before(Duration::from_millis(1))), Err(minute));
        assert_eq!(damper.change(minute), Ok(()));
        assert_eq!(damper.change(minute), Err(minute.after(REFILL_INTERVAL)));
    }

    #[test]
    fn flapping_agent_changes_once_a_minute_and_expires_when_stable() {
        let (mut damper, mut changes) = (Damper::default(), 0);
        for second in 0..3600 {
            changes += u32::from(damper.change(RunningTime(second * 1000)).is_ok());
        }
        assert_eq!(changes, BURST + 59);
        assert!(!damper.is_expired(RunningTime(3_600_000)));
        assert!(damper.is_expired(RunningTime(3_600_000).after(REFILL_INTERVAL * BURST)));
        assert_eq!(damper.change(RunningTime(10_000_000)), Ok(()));
    }
}
