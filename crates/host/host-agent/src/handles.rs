//! Channels between the agent's tasks, and the snapshot that the reconcile task publishes.

use std::sync::Arc;

use host_proto::Frame;
use host_proto::desired::{DesiredState, SectionHashes};
use host_proto::message::{DockerFacts, Intervals, Ping, Pong, ToServer};
use host_proto::report::ReplicaReport;
use reconcile::{Actual, adoption};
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

/// A desired state received from the server, with its adoption context.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ReceivedState {
    /// The state as the server sent it.
    pub(crate) state: Arc<DesiredState>,
    /// If set, nothing is removed (R32).
    pub(crate) adopt: bool,
    /// During adoption, the part of an earlier epoch's state that this epoch has never listed.
    pub(crate) unclaimed: Option<Arc<DesiredState>>,
}

impl ReceivedState {
    /// Builds the successor of `before`. A new epoch means a different or restored server, so what ran before and is
    /// not listed keeps running during adoption. Removals within an epoch take effect normally.
    pub(crate) fn next(before: Option<&Self>, state: Arc<DesiredState>, adopt: bool) -> Self {
        let earlier = before.filter(|_| adopt).and_then(|before| match before.state.epoch == state.epoch {
            true => before.unclaimed.clone(),
            false => Some(before.merged()),
        });
        let unclaimed = earlier.and_then(|earlier| adoption::unclaimed(&earlier, &state)).map(Arc::new);
        Self { state, adopt, unclaimed }
    }

    /// Returns the state merged with everything unclaimed, for use before the first observation.
    pub(crate) fn merged(&self) -> Arc<DesiredState> {
        match &self.unclaimed {
            None => self.state.clone(),
            Some(unclaimed) => {
                Arc::new(adoption::with_unclaimed(&self.state, unclaimed, None, |_| false).state)
            }
        }
    }
}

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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn state(epoch: &str, generation: u64, replicas: &[u32]) -> Arc<DesiredState> {
        let mut state = DesiredState::empty(epoch, generation);
        let spec = |number: &u32| {
            serde_json::from_value(json!({
                "replica_id": format!("rep_{number}"), "service_id": format!("svc_{number}"), "release_id": "rel_1",
                "project": "shop", "service": "web", "number": 1, "name": format!("web-{number}"), "spec_hash": "h",
                "image": {"ref": "nginx:1"},
            }))
            .unwrap()
        };
        state.replicas = replicas.iter().map(spec).collect();
        Arc::new(state)
    }

    fn unclaimed_ids(received: &ReceivedState) -> Vec<String> {
        let unclaimed = received.unclaimed.iter().flat_map(|it| &it.replicas);
        unclaimed.map(|it| it.replica_id.to_string()).collect()
    }

    #[test]
    fn state_7_new_epoch_keeps_earlier_replicas_as_unclaimed() {
        let first = ReceivedState::next(None, state("a", 8, &[1, 2, 3]), false);
        assert_eq!(first.unclaimed, None);
        let adopted = ReceivedState::next(Some(&first), state("b", 1, &[1]), true);
        assert_eq!(unclaimed_ids(&adopted), ["rep_2", "rep_3"]);
        assert_eq!(adopted.merged().replicas.len(), 3);
        // Replicas that the new epoch lists and then removes are not unclaimed.
        let more = ReceivedState::next(Some(&adopted), state("b", 2, &[1, 2, 4]), true);
        let less = ReceivedState::next(Some(&more), state("b", 3, &[1]), true);
        assert_eq!(
            (unclaimed_ids(&more), unclaimed_ids(&less)),
            (vec!["rep_3".to_owned()], vec!["rep_3".to_owned()])
        );
        // After a second restore, everything that ran until then is unclaimed.
        let again = ReceivedState::next(Some(&more), state("c", 1, &[1]), true);
        assert_eq!(unclaimed_ids(&again), ["rep_2", "rep_4", "rep_3"]);
        assert_eq!(ReceivedState::next(Some(&again), state("c", 2, &[1]), false).unclaimed, None);
        // Enabling adoption within an epoch does not make removed replicas unclaimed.
        assert_eq!(ReceivedState::next(Some(&first), state("a", 9, &[1]), true).unclaimed, None);
        // No earlier state: an empty disk or a new host.
        assert_eq!(ReceivedState::next(None, state("b", 1, &[1]), true).unclaimed, None);
    }
}
