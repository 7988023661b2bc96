//! Outgoing communication with the other servers of a cluster. Changes are broadcast as notices through the database's
//! outbox. Queries about live sessions are direct calls. `crate::cluster` is the receiving side. On SQLite there are no
//! peers, so all of this is a no-op.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fleet_model::Slot;
use fleet_store::Store;
use model::AssignmentId;
use opamp_proto::InstanceUid;
use opamp_proto::uid::InvalidUid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use server_base::cluster::{Cluster, PeerError};
use server_base::lock;
use store::StoreError;
use tokio::sync::Notify;

/// The internal routes.
pub mod route {
    pub(crate) const BACKLOGS: &str = "/backlogs";
    pub(crate) const CATCH_UP: &str = "/catch-up";
    pub(crate) const CHECK_BUILD: &str = "/check-build";
    pub const COUNT: &str = "/count";
    pub(crate) const COVERAGE: &str = "/coverage";
    pub(crate) const FLUSH: &str = "/flush";
    pub(crate) const METRICS: &str = "/metrics";
    pub(crate) const POLL: &str = "/poll";
    pub(crate) const PREPARE: &str = "/prepare";
    pub(crate) const RESTART: &str = "/restart";
    pub(crate) const RESTARTABLE: &str = "/restartable";
    pub(crate) const RETRY: &str = "/retry";
    pub(crate) const SESSIONS: &str = "/sessions";
    pub(crate) const SYNC: &str = "/sync";
    pub(crate) const THROUGHPUT: &str = "/throughput";
    pub(crate) const USAGE: &str = "/usage";
    pub(crate) const USAGE_STORED: &str = "/usage-stored";
    pub(crate) const VALIDATE: &str = "/validate";
}

/// Timeout for a peer call. A peer may first have to apply a new plan to all its agents.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a call whose failure only delays an effect or omits a detail.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// An instance_uid in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Uid(pub(crate) InstanceUid);

impl TryFrom<String> for Uid {
    type Error = InvalidUid;

    fn try_from(text: String) -> Result<Self, InvalidUid> {
        text.parse().map(Self)
    }
}

impl From<Uid> for String {
    fn from(uid: Uid) -> Self {
        uid.0.to_string()
    }
}

pub(crate) fn wrap(uids: impl IntoIterator<Item = InstanceUid>) -> Vec<Uid> {
    uids.into_iter().map(Uid).collect()
}

/// A rejected offer: its assignment, hash in hex, and error.
pub(crate) type Rejected = (Option<AssignmentId>, String, String);

/// A committed change that invalidates what other servers hold in memory.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Notice {
    /// Assignments, grants, overrides, labels, secrets or packages changed.
    Plan,
    /// A rollout that goes on has reached this version. Only the grants of its last stage and of failed agents changed.
    Stage(AssignmentId, u64),
    /// These agents got labels from their enrolment token.
    Labels(Vec<Uid>),
    /// These agents' failures were cleared.
    Retry(Slot, Vec<Uid>),
    Rejections(Vec<(Uid, Option<Rejected>)>),
    /// The outlines of these agents, or any confirmations, changed.
    Ledger(Vec<Uid>),
    /// An enrolment token was created or revoked.
    Tokens,
    /// The trust policy or the client CAs changed.
    TrustSettings,
    /// The signing keys or their names changed.
    Attestation,
    /// An operator's trust decision. Each agent is paired with whether its CSR was rejected.
    Decision {
        agents: Vec<(Uid, bool)>,
        revokes: bool,
    },
    /// An agent with its own credential was assigned another instance_uid.
    Renamed(Uid, Uid),
    /// Agents have connected to another server, each with the server epoch and session that they left.
    Moved(Vec<(Uid, u64, u64)>),
    /// A write may have been committed without its notice.
    Unknown,
}

#[derive(Debug)]
pub struct Peers {
    pub cluster: Arc<Cluster>,
    store: Store,
    queue: Mutex<Vec<Notice>>,
    queued: Notify,
    published: AtomicU64,
    /// Keeps notices in order.
    flushing: tokio::sync::Mutex<()>,
    /// Requests a reload of this server's caches, after a write whose outcome is unknown.
    pub(crate) reload_requested: Notify,
}

impl Peers {
    pub(crate) fn new(cluster: Arc<Cluster>, store: Store) -> Self {
        let (queued, reload_requested) = (Notify::new(), Notify::new());
        Self {
            cluster,
            store,
            queue: Mutex::default(),
            queued,
            published: AtomicU64::new(0),
            flushing: tokio::sync::Mutex::default(),
            reload_requested,
        }
    }

    /// Queues a notice. Call it after the commit.
    pub fn publish(&self, notice: Notice) {
        if self.cluster.is_shared() {
            let mut queue = lock(&self.queue);
            if queue.last() != Some(&notice) {
                queue.push(notice);
            }
            self.published.fetch_add(1, Ordering::Relaxed);
            self.queued.notify_one();
        }
    }

    pub(crate) fn published(&self) -> u64 {
        self.published.load(Ordering::Relaxed)
    }

    /// Stores the queued notices in one transaction. After an error they are queued again.
    pub(crate) async fn flush(self: &Arc<Self>) -> Result<(), StoreError> {
        let this = self.clone();
        // Spawned, so that a cancelled caller loses no notice.
        let flush = tokio::spawn(async move {
            let _flushing = this.flushing.lock().await;
            let notices = std::mem::take(&mut *lock(&this.queue));
            if notices.is_empty() {
                return Ok(());
            }
            let payloads = notices.iter().filter_map(|notice| serde_json::to_string(notice).ok()).collect();
            this.store.publish(payloads).await.inspect_err(|_| drop(lock(&this.queue).splice(..0, notices)))
        });
        flush.await.unwrap_or(Err(StoreError::Closed))
    }

    /// Stores notices as they are queued.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            self.queued.notified().await;
            while self.flush().await.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Waits until every reachable server has applied the notices so far.
    pub async fn wait_for_catch_up(self: &Arc<Self>) {
        if !self.cluster.peers().is_empty() && self.flush().await.is_ok() {
            self.call_reachable::<()>(route::CATCH_UP, &()).await;
        }
    }

    /// Calls every peer and returns the responses of those that are reachable.
    pub(crate) async fn call_reachable<R: DeserializeOwned>(
        &self,
        path: &str,
        argument: &(impl Serialize + Sync),
    ) -> Vec<R> {
        let responses = self.cluster.call_all(path, argument, SHORT_TIMEOUT).await.into_iter();
        responses
            .filter_map(|(_, response)| {
                response.inspect_err(|error| tracing::debug!(%error, path, "a peer did not answer")).ok()
            })
            .collect()
    }

    /// Calls every peer, and fails if any does not respond.
    pub(crate) async fn call_all<R: DeserializeOwned>(
        &self,
        path: &str,
        argument: &(impl Serialize + Sync),
    ) -> Result<Vec<R>, PeerError> {
        self.cluster
            .call_all(path, argument, TIMEOUT)
            .await
            .into_iter()
            .map(|(_, response)| response)
            .collect()
    }
}
