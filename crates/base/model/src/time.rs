//! Wall-clock timestamps, as stored and displayed. The protocol uses the monotonic `opamp_proto::Moment` instead.

use std::time::Duration;

/// Milliseconds since 1970-01-01T00:00:00Z; negative before.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, serde::Serialize, serde::Deserialize,
)]
pub struct UnixMillis(pub i64);

impl UnixMillis {
    /// Converts from OpAMP's nanoseconds, where 0 means unknown (HEALTH-5).
    pub const fn from_wire_nanos(nanos: u64) -> Option<Self> {
        match nanos {
            0 => None,
            nanos => Some(Self((nanos / 1_000_000) as i64)),
        }
    }

    /// Adds `duration`, saturating.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)))
    }

    /// Subtracts `duration`, saturating.
    #[must_use]
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)))
    }

    /// The latest time that a correct clock can have recorded by now, allowing for skew between servers. Anything
    /// later comes from a clock that was ahead, and nothing should wait for it.
    #[must_use]
    pub fn horizon(self) -> Self {
        self.after(Duration::from_mins(10))
    }

    /// Whether a deadline that was set at most `max_wait` ahead has passed, or was set by a clock that was ahead.
    pub fn is_due(self, now: Self, max_wait: Duration) -> bool {
        self <= now || self > now.horizon().after(max_wait)
    }

    /// Returns the time since `earlier`, or zero if that is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }
}
