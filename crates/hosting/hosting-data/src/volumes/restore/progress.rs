//! How far the hosts have read the backups of each restore, and whether a target has stopped answering. It is kept in
//! memory: after a restart, the hosts' next requests fill it again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use hosting_api::volumes::RestoreProgress;
use model::RunningTime;
use server_base::blobs::s3::Chunks;
use server_base::{clock, lock};

use crate::volumes::records::{RestoreRecord, RestoreState, RestoreVolume};

/// Longer than the outage of a bucket that a transfer outlasts.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_mins(2);
/// A host repeats a read within this time, unless it does without it.
const RETRY_TIME: Duration = Duration::from_mins(1);
/// A shorter wait is a slow read.
const NOTABLE_STALL: Duration = Duration::from_secs(5);

/// The restores of one server process.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// Held while a restore's record is read, changed and written.
    pub(super) steps: tokio::sync::Mutex<()>,
    reads: Mutex<BTreeMap<String, Arc<Mutex<Reads>>>>,
}

#[derive(Debug, Default)]
struct Reads {
    /// By the ID under which a host fetches it.
    done: BTreeMap<String, u64>,
    pending: usize,
    /// Since when no read has succeeded. It outlasts a request that a host gives up and repeats.
    stalled_since: Option<RunningTime>,
    last_ended_at: RunningTime,
}

impl Reads {
    /// A host that has stopped asking is busy with what it has, as when a database builds its indexes.
    fn stall(&self, now: RunningTime) -> Option<RunningTime> {
        self.stalled_since.filter(|_| self.pending > 0 || now.since(self.last_ended_at) < RETRY_TIME)
    }
}

/// Measures the reads of one backup. Nobody looks at the default one.
#[derive(Debug, Clone, Default)]
pub(crate) struct Meter {
    reads: Arc<Mutex<Reads>>,
    backup: String,
}

struct PendingRead<'a>(&'a Mutex<Reads>);

impl<'a> PendingRead<'a> {
    fn begin(reads: &'a Mutex<Reads>) -> Self {
        let mut state = lock(reads);
        let now = clock::now();
        state.stalled_since = state.stall(now).or(Some(now));
        state.pending += 1;
        Self(reads)
    }

    fn succeed(self) {
        let mut state = lock(self.0);
        state.stalled_since = (state.pending > 1).then(clock::now);
    }
}

impl Drop for PendingRead<'_> {
    fn drop(&mut self) {
        let mut state = lock(self.0);
        state.pending -= 1;
        state.last_ended_at = clock::now();
    }
}

impl Meter {
    /// Notes that the host has this many bytes of the backup.
    pub(crate) fn reach(&self, bytes: u64) {
        let mut reads = lock(&self.reads);
        let done = reads.done.entry(self.backup.clone()).or_default();
        *done = bytes.max(*done);
    }

    /// Awaits a read from the backup's target.
    pub(crate) async fn wait<T, E>(&self, read: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let pending = PendingRead::begin(&self.reads);
        let value = read.await?;
        pending.succeed();
        Ok(value)
    }

    /// Measures a stream that begins at `offset` of the backup.
    pub(crate) fn watch(self, chunks: Chunks, offset: u64) -> Chunks {
        stream::try_unfold((self, chunks, offset), |(meter, mut chunks, offset)| async move {
            let Some(chunk) = meter.wait(chunks.try_next()).await? else { return std::io::Result::Ok(None) };
            let offset = offset.saturating_add(chunk.len() as u64);
            meter.reach(offset);
            Ok(Some((chunk, (meter, chunks, offset))))
        })
        .boxed()
    }
}

impl Restores {
    /// The meter for what a host fetches under the ID `backup`.
    pub(crate) fn meter(&self, restore: &RestoreRecord, backup: &str) -> Meter {
        let reads = lock(&self.reads).entry(restore.id.clone()).or_default().clone();
        Meter { reads, backup: backup.to_owned() }
    }

    /// Forgets a restore's reads, when its state changes.
    pub(super) fn reset(&self, restore: &str) {
        lock(&self.reads).remove(restore);
    }

    fn reads(&self, restore: &str) -> Arc<Mutex<Reads>> {
        lock(&self.reads).get(restore).cloned().unwrap_or_default()
    }

    /// For how long a restore's reads have got nothing.
    pub(super) fn stalled_for(&self, restore: &str) -> Duration {
        let reads = self.reads(restore);
        let since = lock(&reads).stall(clock::now());
        since.map_or(Duration::ZERO, |since| clock::now().since(since))
    }

    /// `None` unless the restore is reading backups.
    pub(crate) fn progress(&self, restore: &RestoreRecord) -> Option<RestoreProgress> {
        let is_read = |item: &&RestoreVolume| match restore.state {
            RestoreState::Copying => restore.undoes.is_none(),
            RestoreState::Loading => !restore.is_swapping && item.loads_in_service(),
            _ => false,
        };
        let items: Vec<_> = restore.items.iter().filter(is_read).collect();
        if items.is_empty() {
            return None;
        }
        let stalled_for = self.stalled_for(&restore.id);
        let reads = self.reads(&restore.id);
        let reads = lock(&reads);
        let done =
            |item: &&RestoreVolume| reads.done.get(item.source()).map_or(0, |done| item.bytes.min(*done));
        Some(RestoreProgress {
            done_bytes: items.iter().map(done).sum(),
            total_bytes: items.iter().map(|item| item.bytes).sum(),
            stalled_seconds: (stalled_for >= NOTABLE_STALL).then_some(stalled_for.as_secs()),
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::FutureExt;

    use super::*;

    fn meter() -> Meter {
        Meter { reads: Arc::default(), backup: "bak_1".to_owned() }
    }

    #[tokio::test]
    async fn a_resumed_download_is_not_counted_twice() {
        let meter = meter();
        for offset in [0, 3] {
            let chunks: Chunks = stream::iter([Ok(Bytes::from_static(b"12345"))]).boxed();
            assert_eq!(meter.clone().watch(chunks, offset).count().await, 1);
        }
        let reads = lock(&meter.reads);
        assert_eq!(reads.done["bak_1"], 8);
        assert_eq!(reads.stalled_since, None);
    }

    #[test]
    fn a_failed_read_that_the_host_does_not_repeat_is_no_stall() {
        let since = Some(RunningTime(0));
        let mut reads = Reads { stalled_since: since, ..Reads::default() };
        let later = RunningTime(0).after(STALL_TIMEOUT);
        assert_eq!(reads.stall(later), None);
        reads.pending = 1;
        assert_eq!(reads.stall(later), since);
    }

    #[tokio::test]
    async fn a_stall_lasts_through_abandoned_and_failed_reads_until_one_succeeds() {
        let meter = meter();
        assert!(meter.wait(std::future::pending::<Result<(), ()>>()).now_or_never().is_none());
        let since = lock(&meter.reads).stalled_since;
        assert!(since.is_some());
        assert!(meter.wait(std::future::ready(Err::<(), ()>(()))).await.is_err());
        assert_eq!(lock(&meter.reads).stalled_since, since);
        assert!(meter.wait(std::future::ready(Ok::<(), ()>(()))).await.is_ok());
        assert_eq!(lock(&meter.reads).stalled_since, None);
    }
}
