//! Channels between the agent's tasks, and the snapshot that the reconcile task publishes.

use std::sync::Arc;

use host_proto::Frame;
use host_proto::desired::{DesiredState, SectionHashes};
use host_proto::message::{DockerFacts, Intervals, Ping, Pong, ToServer};
use host_proto::report::ReplicaReport;
use reconcile::{Actual, ReceivedState};
use tokio::sync::{mpsc, oneshot};

/// A command for the link task.
#[derive(Debug)]
pub(crate) enum ToLink {
    Send(Frame<ToServer>),
    Pong(Pong),
    /// The `hello` for the connection with this number is ready.
    Hello(u64, Box<host_proto::message::Hello>),
    Stop(String),
}

/// Sends messages to the server. They are dropped while disconnected.
#[derive(Debug, Clone)]
pub(crate) struct LinkHandle(pub(crate) mpsc::UnboundedSender<ToLink>);

impl LinkHandle {
    pub(crate) fn send(&self, body: ToServer) {
        self.respond(None, body);
    }

    pub(crate) fn respond(&self, request_id: Option<String>, body: ToServer) {
        self.send_command(ToLink::Send(Frame::response(request_id, body)));
    }

    /// The link outlives its senders; if it has exited, the agent is shutting down.
    pub(crate) fn send_command(&self, command: ToLink) {
        let _ = self.0.send(command);
    }
}

/// Completes, or is dropped, once a state is cached or caching has failed.
pub(crate) type CacheWriteDone = oneshot::Receiver<()>;

/// A command for the reconcile task.
#[derive(Debug)]
pub(crate) enum ToWorker {
    /// A fresh state (STATE-5), which is being written to the cache.
    Apply { received: ReceivedState, cache_write: CacheWriteDone },
    /// Connected, but no state has arrived yet. Includes the replicas that `hello` reported.
    Online(Intervals, Vec<ReplicaReport>),
    /// Disconnected.
    Offline,
    /// A ping to answer with the reconcile lag (R18).
    Ping(Ping),
}

/// The state that the reconcile task publishes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Snapshot {
    /// Whether the host has been observed at least once.
    pub(crate) observed: bool,
    /// All replicas; `None` while the engine does not respond (R29).
    pub(crate) replicas: Option<Vec<ReplicaReport>>,
    /// Whether steps are in progress, so a container missing from `replicas` may be being created.
    pub(crate) in_progress: bool,
    /// Hashes of the applied sections of the last state.
    pub(crate) sections: SectionHashes,
    /// Whether the desired state came from the cache.
    pub(crate) from_cache: bool,
    /// The effective desired state.
    pub(crate) desired: Option<Arc<DesiredState>>,
    /// The observed state, for metrics.
    pub(crate) actual: Option<Arc<Actual>>,
    pub(crate) docker: Option<DockerFacts>,
    /// Number of containers, including foreign ones.
    pub(crate) containers: u64,
    /// Reconciliations since the agent started.
    pub(crate) reconciles: u64,
    /// Reconciliations that changed something.
    pub(crate) reconciles_with_changes: u64,
    /// Duration of the last reconciliation.
    pub(crate) reconcile_last_us: u64,
}
