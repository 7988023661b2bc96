//! Counts statements and rows, so that tests can measure the cost of an operation without a clock.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// What a store's calls have asked of the database.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Work {
    pub statements: u64,
    /// Rows that queries have returned.
    pub rows: u64,
}

thread_local! {
    /// The work of the call that runs on this thread.
    static CURRENT: Cell<Work> = const { Cell::new(Work { statements: 0, rows: 0 }) };
}

pub(super) fn count(statements: u64, rows: u64) {
    let before = CURRENT.get();
    CURRENT.set(Work { statements: before.statements + statements, rows: before.rows + rows });
}

/// The total of one store.
#[derive(Default)]
pub(crate) struct Meter {
    statements: AtomicU64,
    rows: AtomicU64,
}

impl Meter {
    pub(crate) fn measure<T>(&self, call: impl FnOnce() -> T) -> T {
        CURRENT.take();
        let result = call();
        let work = CURRENT.take();
        self.statements.fetch_add(work.statements, Relaxed);
        self.rows.fetch_add(work.rows, Relaxed);
        result
    }

    pub(crate) fn total(&self) -> Work {
        Work { statements: self.statements.load(Relaxed), rows: self.rows.load(Relaxed) }
    }
}
