//! Queue of agent reports that are not yet stored, with one merged write per agent. An agent that changes ten times in
//! a second is written once. The queue is bounded in bytes. A burst is flushed early, and if it outruns the store, further
//! messages wait unread. Only a store that fails or hangs lets the queue fill up, and agents are then told to retry later.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use fleet_store::AgentWrite;
use model::RunningTime;
use opamp_proto::Part;
use server_base::clock;
use tokio::sync::{Notify, watch};

use super::endpoint::LiveAgent;

/// Number of changed agents that triggers an early flush.
pub(crate) const FULL_BATCH: usize = 5_000;
/// Size of the queued writes that triggers an early flush.
const FULL_BATCH_BYTES: usize = 4 * 1024 * 1024;
/// Maximum size of the queued writes.
const MAX_BYTES: usize = 64 * 1024 * 1024;
/// Beyond this size, messages wait for the store. The rest is room for those that are already being handled.
const BACKPRESSURE_BYTES: usize = MAX_BYTES / 2;
const BACKPRESSURE_DELAY: Duration = Duration::from_millis(100);
/// Messages wait no longer for one flush, or their connections would time out.
const MAX_BACKPRESSURE: Duration = Duration::from_secs(10);

/// Agents with pending writes.
#[derive(Debug, Default)]
pub(crate) struct WriteQueue {
    changed: Mutex<Vec<Arc<LiveAgent>>>,
    bytes: AtomicUsize,
    failing: AtomicBool,
    /// When the oldest pending write was queued, in Unix milliseconds, or 0 if there is none.
    waiting_since: AtomicI64,
    full: Notify,
    /// Notified when the queue stops being empty.
    pub(super) first_write: Notify,
    /// Number of completed flushes.
    flushes: watch::Sender<u64>,
}

impl WriteQueue {
    /// Updates an agent's pending write, creating it with `create` if there is none.
    pub(crate) fn push(
        &self,
        agent: &Arc<LiveAgent>,
        create: impl FnOnce() -> AgentWrite,
        add: impl FnOnce(&mut AgentWrite),
    ) {
        let mut pending = agent.data().pending();
        let is_new = pending.is_none();
        let write = Arc::make_mut(pending.get_or_insert_with(|| Arc::new(create())));
        let before = if is_new { 0 } else { memory_size(write) };
        add(write);
        let after = memory_size(write);
        // Replacing a part with a shorter one reduces the total. The lock keeps a flush from releasing the bytes first.
        self.bytes.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        drop(pending);
        if is_new {
            let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
            changed.push(agent.clone());
            if changed.len() == 1 {
                self.first_write.notify_one();
                let _ = self.waiting_since.compare_exchange(
                    0,
                    clock::now().0,
                    Ordering::Relaxed,
                    Ordering::Relaxed,
                );
            }
            let is_full = changed.len() == FULL_BATCH;
            drop(changed);
            if is_full {
                self.full.notify_one();
            }
        }
        self.flush_if_large();
    }

    fn flush_if_large(&self) {
        if self.pending_bytes() >= FULL_BATCH_BYTES {
            self.full.notify_one();
        }
    }

    /// How long further messages should wait for the store to catch up. Every message asks, so `now` is called lazily.
    pub(crate) fn backpressure(&self, now: impl FnOnce() -> RunningTime) -> Option<Duration> {
        if self.pending_bytes() <= BACKPRESSURE_BYTES || self.is_failing() {
            return None;
        }
        (self.oldest_pending_age(now()) < MAX_BACKPRESSURE).then_some(BACKPRESSURE_DELAY)
    }

    /// Takes all pending writes.
    pub(crate) fn drain(&self) -> Vec<Arc<AgentWrite>> {
        let changed = std::mem::take(&mut *self.changed.lock().unwrap_or_else(PoisonError::into_inner));
        changed.iter().filter_map(|agent| agent.data().pending().take()).collect()
    }

    /// Marks all drained writes as stored. Only those queued since remain pending.
    pub(crate) fn mark_flushed(&self) {
        let changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        let since = if changed.is_empty() { 0 } else { clock::now().0 };
        self.waiting_since.store(since, Ordering::Relaxed);
        drop(changed);
        self.flushes.send_modify(|flushes| *flushes += 1);
    }

    /// Resolves once all currently pending writes are stored. Waits for two flushes, since one in progress may have
    /// started too early. Keeps waiting while the store is failing.
    pub(crate) async fn flush(&self) {
        let mut flushes = self.flushes.subscribe();
        let target = *flushes.borrow() + 2;
        while *flushes.borrow_and_update() < target {
            self.full.notify_one();
            if flushes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the age of the oldest pending write.
    pub(crate) fn oldest_pending_age(&self, now: RunningTime) -> Duration {
        match self.waiting_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => now.since(RunningTime(since)),
        }
    }

    /// Returns the size of the pending writes in bytes.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Releases the bytes of writes that were stored or discarded.
    pub(crate) fn release<'w>(&self, writes: impl Iterator<Item = &'w AgentWrite>) {
        let bytes: usize = writes.map(memory_size).sum();
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Adjusts the byte count after two writes were merged.
    pub(crate) fn record_merge(&self, before: &[AgentWrite], after: &AgentWrite) {
        let before: usize = before.iter().map(memory_size).sum();
        self.bytes.fetch_sub(before.saturating_sub(memory_size(after)), Ordering::Relaxed);
    }

    /// Resolves when a full batch is pending.
    pub(crate) async fn full(&self) {
        self.full.notified().await;
    }

    /// Whether the byte limit is exceeded.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > MAX_BYTES
    }

    /// Records whether the store is rejecting writes.
    pub(crate) fn set_failing(&self, failing: bool) {
        self.failing.store(failing, Ordering::Relaxed);
    }

    /// Whether the store is currently rejecting writes.
    pub(crate) fn is_failing(&self) -> bool {
        self.failing.load(Ordering::Relaxed)
    }
}

/// Returns a write's size in memory.
fn memory_size(write: &AgentWrite) -> usize {
    size_of::<AgentWrite>() + write.parts.iter().map(|(_, bytes)| bytes.len()).sum::<usize>()
}

/// Merges a later write of the same session into an earlier one.
pub(crate) fn merge(earlier: &mut AgentWrite, later: AgentWrite) {
    let AgentWrite { uid: _, epoch, last_seen, sequence_num, capabilities, session, mark, parts } = later;
    earlier.epoch = epoch;
    earlier.last_seen = RunningTime(earlier.last_seen.0.max(last_seen.0));
    if sequence_num != 0 || session.is_some() {
        earlier.sequence_num = sequence_num;
    }
    earlier.capabilities = capabilities.or(earlier.capabilities);
    if session.is_some() {
        earlier.session = session;
        earlier.mark = None;
    }
    earlier.mark = mark.or(earlier.mark);
    for part in Part::ALL {
        if let Some(bytes) = parts.get(part) {
            earlier.parts.set(part, Some(bytes.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use fleet_model::Transport;
    use fleet_store::{PresenceChange, SessionStart};
    use model::{ServerEpoch, SessionEpoch};
    use opamp_proto::{AgentCapabilities, InstanceUid};

    use super::*;

    fn write(last_seen: i64) -> AgentWrite {
        let uid = InstanceUid::try_from_slice(&[1; 16]).unwrap();
        let epoch = SessionEpoch { server: ServerEpoch(1), session: 1 };
        AgentWrite::new(uid, epoch, RunningTime(last_seen))
    }

    #[test]
    fn s2_merge_overwrites_only_the_fields_that_are_set() {
        let mut earlier = write(5);
        earlier.capabilities = Some(AgentCapabilities::from_bits(1));
        earlier.parts = earlier.parts.with(Part::Health, "old").with(Part::Description, "kept");
        let mut later = write(9);
        later.sequence_num = 7;
        later.parts = later.parts.with(Part::Health, "new");
        merge(&mut earlier, later);
        assert_eq!((earlier.last_seen, earlier.sequence_num), (RunningTime(9), 7));
        assert_eq!(earlier.capabilities, Some(AgentCapabilities::from_bits(1)));
        assert_eq!(earlier.parts.get(Part::Health).unwrap().as_ref(), b"new");
        assert_eq!(earlier.parts.get(Part::Description).unwrap().as_ref(), b"kept");
    }

    #[test]
    fn merge_keeps_a_disconnect_until_a_new_session_starts() {
        let mut ended = write(5);
        ended.mark = Some(PresenceChange::Disconnected(RunningTime(6)));
        merge(&mut ended, write(5));
        assert_eq!(ended.mark, Some(PresenceChange::Disconnected(RunningTime(6))));
        let mut reconnect = write(9);
        let start =
            SessionStart { transport: Transport::Http, peer_address: String::new(), since: RunningTime(9) };
        reconnect.session = Some(start.clone());
        merge(&mut ended, reconnect);
        assert_eq!((ended.mark, ended.session), (None, Some(start)));
    }

    #[test]
    fn large_writes_of_few_agents_are_flushed_at_once() {
        let queue = WriteQueue::default();
        let is_flushed = |bytes| {
            queue.bytes.store(bytes, Ordering::Relaxed);
            queue.flush_if_large();
            std::pin::pin!(queue.full()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        assert!(!is_flushed(10 * 50_000));
        assert!(is_flushed(100 * 50_000));
    }

    #[test]
    fn messages_wait_for_a_busy_store_but_not_for_one_that_fails_or_hangs() {
        let queue = WriteQueue::default();
        let start = RunningTime(1000);
        queue.waiting_since.store(start.0, Ordering::Relaxed);
        queue.bytes.store(BACKPRESSURE_BYTES, Ordering::Relaxed);
        assert_eq!(queue.backpressure(|| start), None);
        queue.bytes.store(BACKPRESSURE_BYTES + 1, Ordering::Relaxed);
        assert_eq!(queue.backpressure(|| start), Some(BACKPRESSURE_DELAY));
        assert!(!queue.is_over_limit());
        assert_eq!(queue.backpressure(|| start.after(MAX_BACKPRESSURE)), None);
        queue.set_failing(true);
        assert_eq!(queue.backpressure(|| start), None);
    }

    #[test]
    fn merging_writes_keeps_the_byte_count_balanced() {
        let queue = WriteQueue::default();
        let (mut first, mut second) = (write(1), write(2));
        first.parts = first.parts.with(Part::Health, vec![0; 100]);
        second.parts = second.parts.with(Part::Health, vec![0; 10]);
        queue.bytes.store(memory_size(&first) + memory_size(&second), Ordering::Relaxed);
        let before = [first.clone(), second.clone()];
        merge(&mut first, second);
        queue.record_merge(&before, &first);
        queue.release([first].iter());
        assert_eq!(queue.bytes.load(Ordering::Relaxed), 0);
    }
}
