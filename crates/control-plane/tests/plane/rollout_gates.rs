//! rollout_gates.
