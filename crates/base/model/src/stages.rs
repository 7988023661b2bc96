//! Settings that configuration rollouts and canary deployments share.

use std::time::Duration;

/// The longest soak time.
pub const MAX_SOAK: Duration = Duration::from_secs(7 * 86_400);
/// Maximum number of stages.
pub const MAX_STAGES: usize = 20;

stored_states! {
    /// After which stages an operator must approve.
    #[derive(Default)]
    pub enum Approval {
        /// After none.
        #[default]
        None = "none",
        /// After the first.
        First = "first",
        /// After each but the last.
        Every = "every",
    }
}
