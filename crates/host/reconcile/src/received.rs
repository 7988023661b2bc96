//! A desired state from the server, with what an adopting host keeps from earlier ones.

use std::sync::Arc;

use crate::adoption;
use host_proto::DesiredState;

/// A desired state received from the server, with its adoption context.
#[derive(Debug, Clone, PartialEq)]
pub struct ReceivedState {
    /// The state as the server sent it.
    pub state: Arc<DesiredState>,
    /// If set, nothing is removed (R32).
    pub adopt: bool,
    /// During adoption, the part of an earlier epoch's state that this epoch has never listed.
    pub unclaimed: Option<Arc<DesiredState>>,
}

impl ReceivedState {
    /// Builds the successor of `before`. A new epoch means a different or restored server, so what ran before and is
    /// not listed keeps running during adoption. Removals within an epoch take effect normally.
    pub fn next(before: Option<&Self>, state: Arc<DesiredState>, adopt: bool) -> Self {
        let Some(before) = before.filter(|_| adopt) else { return Self { state, adopt, unclaimed: None } };
        let is_same_epoch = before.state.epoch == state.epoch;
        let earlier = if is_same_epoch { before.unclaimed.clone() } else { Some(before.merged()) };
        let unclaimed = earlier.and_then(|earlier| adoption::unclaimed(&earlier, &state)).map(Arc::new);
        Self { state, adopt, unclaimed }
    }

    /// Returns the state merged with everything unclaimed, for use before the first observation.
    pub fn merged(&self) -> Arc<DesiredState> {
        match &self.unclaimed {
            None => self.state.clone(),
            Some(unclaimed) => {
                Arc::new(adoption::with_unclaimed(&self.state, unclaimed, None, |_| false).state)
            }
        }
    }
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
