//! Available components: requests the full list when an agent reports an unknown hash, and caches it by that hash.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use fleet_store::Store;
use opamp_proto::server::Kept;
use opamp_proto::{Part, wire};
use opamp_server::StatusReport;
use server_base::{error_chain, lock};
use store::StoreError;

use crate::opamp::LiveAgent;

const MAX_HASH_BYTES: usize = 128;
const MAX_CACHED_BYTES: usize = 1024 * 1024;
const RETRY_SECONDS: [u64; 3] = [3, 60, 300];

/// Set of component hashes cached in the store. Clones share the set.
#[derive(Debug, Clone)]
pub(crate) struct Components {
    store: Store,
    cached: Arc<Mutex<HashSet<Vec<u8>>>>,
}

impl Components {
    pub(crate) async fn load(store: Store) -> Result<Self, StoreError> {
        let cached = store.component_hashes().await?.into_iter().collect();
        Ok(Self { store, cached: Arc::new(Mutex::new(cached)) })
    }

    /// Handles a report. Only approved agents fill the cache, because other agents' previews rely on it.
    pub(crate) fn reported(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        let part = Part::AvailableComponents;
        let Some(raw) = report.raw(part).filter(|_| report.changed().contains(part)) else { return };
        let Some(wire::AvailableComponents { components, hash }) = report.part(part) else { return };
        if lock(&self.cached).contains(&hash[..]) {
            return;
        }
        if components.is_empty() {
            // Fails only for an agent without the capability, which must not be asked.
            if agent.request_components().is_ok() && report.is_first() {
                tokio::spawn(repeat_request(Arc::downgrade(agent), Kept::of(raw, false)));
            }
        } else if agent.data().is_approved()
            && (1..=MAX_HASH_BYTES).contains(&hash.len())
            && raw.len() <= MAX_CACHED_BYTES
            && lock(&self.cached).insert(hash.to_vec())
        {
            tokio::spawn(self.clone().save(hash.to_vec(), raw.to_vec()));
        }
    }

    async fn save(self, hash: Vec<u8>, content: Vec<u8>) {
        let missing = self.store.cache_components(hash.clone(), content).await.unwrap_or_else(|error| {
            tracing::warn!(error = %error_chain(&error), "cannot cache available components");
            vec![hash]
        });
        lock(&self.cached).retain(|hash| !missing.contains(hash));
    }
}

/// Repeats the request while `unanswered` is the agent's last report, since a polling agent can lose the response that
/// carried it.
async fn repeat_request(agent: Weak<LiveAgent>, unanswered: Kept) {
    for seconds in RETRY_SECONDS {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        let Some(agent) = agent.upgrade() else { return };
        let answered = agent.read(|session| session.part(Part::AvailableComponents) != Some(&unanswered));
        if answered || agent.request_components().is_err() {
            return;
        }
    }
}
