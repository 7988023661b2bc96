//! The session clock: milliseconds since the server was created.

use std::time::SystemTime;

use opamp_proto::Moment;
use tokio::time::{Duration, Instant};

/// A server's common time origin.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    origin: Instant,
    wall: SystemTime,
}

impl Clock {
    pub(crate) fn start(wall: SystemTime) -> Self {
        Self { origin: Instant::now(), wall }
    }

    pub(crate) fn now(&self) -> Moment {
        Moment(u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    pub(crate) fn instant(&self, moment: Moment) -> Instant {
        self.origin + Duration::from_millis(moment.0)
    }

    /// Converts a moment to wall-clock time.
    pub(crate) fn wall(&self, moment: Moment) -> SystemTime {
        self.wall + Duration::from_millis(moment.0)
    }
}
