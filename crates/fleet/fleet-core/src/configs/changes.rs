//! The agents that a rollout may now observe differently. The leader's gates and a follower's reply to the leader visit
//! only these. An ordinary heartbeat marks nothing.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use opamp_proto::InstanceUid;
use server_base::lock;
use tokio::time::Instant;

use super::Configs;

/// How long another thread may take from a change to its mark, before a debug build reports the mark as missing.
const MARK_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Changes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    marked: HashSet<InstanceUid>,
    expected: HashMap<InstanceUid, Instant>,
}

impl Changes {
    /// Call it after the change, or under the lock that an observer needs.
    pub(crate) fn mark(&self, uid: InstanceUid) {
        let mut state = lock(&self.0);
        state.marked.insert(uid);
        if cfg!(debug_assertions) {
            state.expected.remove(&uid);
        }
    }

    /// For the full scan of debug builds, when it finds a change that the marks did not show.
    pub(crate) fn expect_mark(&self, uid: InstanceUid) {
        let mut state = lock(&self.0);
        if !state.marked.contains(&uid) {
            state.expected.entry(uid).or_insert_with(Instant::now);
        }
    }
}

impl Configs {
    /// Takes the marks. `None` if this server has the other role, whose reader must not lose them.
    pub(crate) fn take_changes(&self, as_leader: bool) -> Option<HashSet<InstanceUid>> {
        let mut state = lock(&self.changes.0);
        let missed: Vec<_> = state.expected.extract_if(|_, at| at.elapsed() > MARK_DELAY).collect();
        debug_assert!(missed.is_empty(), "agents changed without a mark: {missed:?}");
        (self.is_leader.load(Ordering::Acquire) == as_leader).then(|| std::mem::take(&mut state.marked))
    }
}
