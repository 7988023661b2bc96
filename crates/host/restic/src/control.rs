//! Cancellation and progress of an operation that runs on other threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Control {
    is_cancelled: Arc<AtomicBool>,
    bytes: Arc<AtomicU64>,
}

impl Control {
    /// Makes the operation fail at its next read of a file or call of its storage.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    /// The bytes of file content that have been read or restored.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}
