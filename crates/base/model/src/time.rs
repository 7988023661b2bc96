//! The two kinds of time. [`RunningTime`] is running time, which every timer and record uses. [`WallTime`] is for cron,
//! certificates, credentials and what peers report. They cannot be compared; a [`Calendar`] converts between them.

mod calendar;

use std::time::Duration;

pub use calendar::{Calendar, Period};
use serde::{Deserialize, Serialize};

/// Running time. It starts at the Unix time of an installation's first start, never steps, and stands still while no
/// server runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct RunningTime(pub i64);

/// What a machine's clock shows, in milliseconds since 1970-01-01T00:00:00Z. It can step in both directions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct WallTime(pub i64);

impl WallTime {
    /// Converts from OpAMP's nanoseconds, where 0 means unknown (HEALTH-5).
    pub const fn from_wire_nanos(nanos: u64) -> Option<Self> {
        match nanos {
            0 => None,
            nanos => Some(Self((nanos / 1_000_000) as i64)),
        }
    }
}

macro_rules! arithmetic {
    ($time:ty) => {
        impl $time {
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

            /// Returns the time since `earlier`, or zero if that is later.
            pub fn since(self, earlier: Self) -> Duration {
                Duration::from_millis(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
            }
        }
    };
}

arithmetic!(RunningTime);
arithmetic!(WallTime);
