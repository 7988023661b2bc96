//! Safeguards against destructive actions, each for a failure seen in other systems: nothing is stopped or removed
//! without a fresh state (STATE-5, R28), nothing is removed under `adopt` (STATE-7), and never more than the state's
//! removal budget (R33). A state of a new epoch without a budget removes nothing, with or without `adopt` (R32).

use std::collections::BTreeSet;

use host_proto::DesiredState;
use host_proto::desired::Removals;
use host_proto::id::ReplicaId;

/// The destructive actions allowed in one reconcile pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedActions {
    /// Whether the state arrived on the current connection. False at boot, while disconnected, and until a new
    /// connection delivers its first state.
    pub fresh: bool,
    /// If set, nothing is removed.
    pub adopt: bool,
    /// Removal budget for objects that the state does not list.
    pub removals: Removals,
    /// Replicas in the state that the control plane does not list. They keep running, and listed replicas must not
    /// endanger them (see `adoption`).
    pub unclaimed: BTreeSet<ReplicaId>,
}

impl AllowedActions {
    /// Returns what `state` allows.
    pub const fn for_state(state: &DesiredState, fresh: bool) -> Self {
        Self { fresh, adopt: state.adopt, removals: state.removals, unclaimed: BTreeSet::new() }
    }
}

/// Removals that were not planned because they exceed the state's budget (R33).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RefusedRemovals {
    /// Number of refused container removals; 0 if within the budget.
    pub replicas: u32,
    /// Number of refused volume removals.
    pub volumes: u32,
    /// Number of refused network removals.
    pub networks: u32,
}

impl RefusedRemovals {
    /// Whether anything was refused.
    pub const fn any(&self) -> bool {
        self.replicas > 0 || self.volumes > 0 || self.networks > 0
    }
}
