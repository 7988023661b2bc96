//! A limit on the bytes that all connections together may buffer while receiving and decoding. Messages up to
//! `UNMETERED_BYTES` are not counted: they are most of the traffic, and are bounded by the number of connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Bytes per message that do not count against the budget.
pub(crate) const UNMETERED_BYTES: usize = 64 * 1024;

/// The shared memory budget.
#[derive(Debug)]
pub(crate) struct Budget {
    remaining: AtomicUsize,
}

impl Budget {
    pub(crate) fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self { remaining: AtomicUsize::new(bytes) })
    }

    fn take(&self, bytes: usize) -> bool {
        self.remaining
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |remaining| remaining.checked_sub(bytes))
            .is_ok()
    }
}

/// One message's share of the budget, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Reservation {
    pub(crate) const fn empty(budget: Arc<Budget>) -> Self {
        Self { budget, bytes: 0 }
    }

    /// Grows the reservation to cover a message of `total` bytes. Returns `false` if the budget is exhausted.
    pub(crate) fn grow_to(&mut self, total: usize) -> bool {
        let metered = total.saturating_sub(UNMETERED_BYTES);
        if metered <= self.bytes {
            return true;
        }
        let taken = self.budget.take(metered - self.bytes);
        if taken {
            self.bytes = metered;
        }
        taken
    }

    /// Returns all reserved bytes to the budget.
    pub(crate) fn release(&mut self) {
        if self.bytes > 0 {
            self.budget.remaining.fetch_add(self.bytes, Ordering::Relaxed);
            self.bytes = 0;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}
