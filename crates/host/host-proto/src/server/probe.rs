//! Checks that an apparently connected host is alive (R14): a frame must arrive within five seconds of a ping.

use std::time::Duration;

use crate::moment::Moment;

/// Probe timeout (R14).
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Probe {
    until: Option<Moment>,
}

impl Probe {
    pub(super) fn start(&mut self, now: Moment) {
        self.until.get_or_insert(now + PROBE_TIMEOUT);
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.until
    }

    /// Ends the probe. Returns whether one was pending.
    pub(super) fn finish(&mut self) -> bool {
        self.until.take().is_some()
    }

    /// Returns `true` once if the probe timed out.
    pub(super) fn poll_expired(&mut self, now: Moment) -> bool {
        let expired = self.until.is_some_and(|until| now >= until);
        if expired {
            self.until = None;
        }
        expired
    }
}
