//! Admission control: bounds how many new sessions wait for the application, and admits none during a drain.
//! Only work that the server owes is counted, so peers that connect and stay silent cannot use up the limit.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use crate::traffic::Count;

/// Range of retry hints in milliseconds, wide enough to spread out a reconnect storm.
const RETRY_BUSY: (u32, u32) = (2_000, 12_000);
/// Range of retry hints during a drain, when another server can take the agent immediately.
const RETRY_DRAINING: (u32, u32) = (500, 3_000);

/// A server's admission control.
#[derive(Debug)]
pub struct Admission {
    limit: AtomicUsize,
    pending: AtomicUsize,
    draining: AtomicBool,
    shed: Count,
    random: fn(&mut [u8]) -> std::io::Result<()>,
}

/// One admission in progress.
pub(crate) struct Permit<'a>(&'a Admission);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.pending.fetch_sub(1, Relaxed);
    }
}

impl Admission {
    pub(crate) fn new(random: fn(&mut [u8]) -> std::io::Result<()>) -> Self {
        Self {
            limit: usize::MAX.into(),
            pending: 0.into(),
            draining: false.into(),
            shed: Count::default(),
            random,
        }
    }

    /// Limits how many first reports wait for [`crate::Handler::admit`] at once; there is no limit by default. At the
    /// limit, WebSocket upgrades and first reports get 503 or UNAVAILABLE with a random retry hint of 2 to 12 s.
    /// Agents that have a session are not affected.
    pub fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Relaxed);
    }

    /// How many first reports are being admitted.
    pub fn pending(&self) -> usize {
        self.pending.load(Relaxed)
    }

    /// Returns how many upgrades and first reports were rejected by the limit or a drain.
    pub fn shed(&self) -> u64 {
        self.shed.get()
    }

    /// Whether [`crate::Server::drain`] was called.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Relaxed)
    }

    pub(crate) fn start_draining(&self) {
        self.draining.store(true, Relaxed);
    }

    /// Starts an admission, or returns the retry delay.
    pub(crate) fn enter(&self) -> Result<Permit<'_>, Duration> {
        let others = self.pending.fetch_add(1, Relaxed);
        let permit = Permit(self);
        self.check_with(others).map(|()| permit)
    }

    /// Checks whether an admission could start. The error is the retry delay.
    pub(crate) fn check(&self) -> Result<(), Duration> {
        self.check_with(self.pending())
    }

    fn check_with(&self, pending: usize) -> Result<(), Duration> {
        let (min, max) = match self.is_draining() {
            true => RETRY_DRAINING,
            false if pending >= self.limit.load(Relaxed) => RETRY_BUSY,
            false => return Ok(()),
        };
        self.shed.add(1);
        let mut random = [0; 4];
        let jitter = (self.random)(&mut random).map_or(0, |()| u32::from_le_bytes(random)) % (max - min);
        Err(Duration::from_millis((min + jitter).into()))
    }
}
