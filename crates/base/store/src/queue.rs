//! A queue with non-blocking producers and blocking consumer threads. It has no capacity limit: each caller awaits its
//! response before sending again.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub struct Queue<T> {
    state: Mutex<State<T>>,
    ready: Condvar,
}

struct State<T> {
    items: VecDeque<T>,
    closed: bool,
    /// Number of threads waiting for an item. Notifying with no waiter would still cost a system call.
    waiting: usize,
}

/// The result of a timed wait.
pub(crate) enum PopResult<T> {
    Item(T),
    TimedOut,
    Closed,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        Self {
            state: Mutex::new(State { items: VecDeque::new(), closed: false, waiting: 0 }),
            ready: Condvar::new(),
        }
    }

    /// Adds an item; dropped when the queue is closed.
    pub(crate) fn push(&self, item: T) {
        let mut state = self.lock();
        if !state.closed {
            state.items.push_back(item);
            if state.waiting > 0 {
                self.ready.notify_one();
            }
        }
    }

    /// Waits for an item; `None` when the queue is closed and empty.
    pub(crate) fn pop(&self) -> Option<T> {
        let mut state = self.lock();
        loop {
            if let Some(item) = state.items.pop_front() {
                return Some(item);
            }
            if state.closed {
                return None;
            }
            state.waiting += 1;
            state = self.ready.wait(state).unwrap_or_else(PoisonError::into_inner);
            state.waiting -= 1;
        }
    }

    /// Like `pop`, with a timeout.
    pub(crate) fn pop_timeout(&self, timeout: Duration) -> PopResult<T> {
        let mut state = self.lock();
        state.waiting += 1;
        let (mut state, _) = self
            .ready
            .wait_timeout_while(state, timeout, |state| state.items.is_empty() && !state.closed)
            .unwrap_or_else(PoisonError::into_inner);
        state.waiting -= 1;
        match state.items.pop_front() {
            Some(item) => PopResult::Item(item),
            None if state.closed => PopResult::Closed,
            None => PopResult::TimedOut,
        }
    }

    /// Returns an item without waiting.
    pub(crate) fn try_pop(&self) -> Option<T> {
        self.lock().items.pop_front()
    }

    /// Stops accepting items. Queued ones are still delivered.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.ready.notify_all();
    }

    /// Closes the queue and drops its items, so that their callers see that no response will come.
    pub(crate) fn abandon(&self) {
        let mut state = self.lock();
        state.closed = true;
        let items = std::mem::take(&mut state.items);
        drop(state);
        drop(items);
        self.ready.notify_all();
    }

    /// Ignores poisoning: every change is a single step, so a panic leaves the queue consistent.
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
