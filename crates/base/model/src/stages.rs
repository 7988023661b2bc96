//! Settings that configuration rollouts and canary deployments share.

use std::time::Duration;

/// Maximum soak time.
pub const MAX_SOAK: Duration = Duration::from_secs(7 * 86_400);
/// Maximum number of stages.
pub const MAX_STAGES: usize = 20;

stored_states! {
    /// The stages that require operator approval to continue.
    #[derive(Default)]
    pub enum Approval {
        /// No stage.
        #[default]
        None = "none",
        /// The first stage.
        First = "first",
        /// Every stage except the last.
        Every = "every",
    }
}
