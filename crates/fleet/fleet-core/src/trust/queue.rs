//! Queue of agents whose trust record must be rechecked, immediately or at a deadline.

use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;

use fleet_model::trust::Presented;
use model::RunningTime;
use opamp_proto::InstanceUid;
use server_base::lock;
use tokio::sync::Notify;

/// A validated CSR: its public key, and what its sender authenticated with.
pub(super) type Request = (Vec<u8>, Presented);

/// At most one entry per agent.
#[derive(Debug, Default)]
pub(super) struct Queue(Mutex<Entries>, Notify);

#[derive(Debug, Default)]
struct Entries {
    by_time: BTreeSet<(RunningTime, InstanceUid)>,
    by_agent: HashMap<InstanceUid, (RunningTime, Option<Request>)>,
}

impl Queue {
    /// Schedules an agent. The earlier time and the later CSR win.
    pub(super) fn push(&self, uid: InstanceUid, at: RunningTime, csr: Option<Request>) {
        let mut entries = lock(&self.0);
        let (scheduled_at, previous_csr) = entries.by_agent.remove(&uid).unwrap_or((at, None));
        entries.by_time.remove(&(scheduled_at, uid));
        entries.by_time.insert((at.min(scheduled_at), uid));
        entries.by_agent.insert(uid, (at.min(scheduled_at), csr.or(previous_csr)));
        self.1.notify_one();
    }

    /// Waits until it has an entry, which may not be due yet.
    pub(super) async fn filled(&self) {
        while lock(&self.0).by_time.is_empty() {
            self.1.notified().await;
        }
    }

    /// Takes an agent that is due.
    pub(super) fn pop(&self, now: RunningTime) -> Option<(InstanceUid, Option<Request>)> {
        let mut entries = lock(&self.0);
        entries.by_time.first().filter(|(at, _)| *at <= now)?;
        let (_, uid) = entries.by_time.pop_first()?;
        Some((uid, entries.by_agent.remove(&uid)?.1))
    }
}
