//! Agent state that persists across restarts: its identity and the status of the last remote configuration. The driver
//! chooses how to store it.

use bytes::Bytes;

use crate::uid::InstanceUid;
use crate::wire::RemoteConfigStatuses;

/// The state to persist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Saved {
    /// The agent's identity.
    pub instance_uid: InstanceUid,
    /// The last remote configuration received, if any.
    pub remote_config: Option<SavedConfig>,
}

/// The status of the last remote configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedConfig {
    /// The server's `config_hash`.
    pub hash: Bytes,
    /// Applying, applied or failed.
    pub status: RemoteConfigStatuses,
    /// The error message if it failed; otherwise empty.
    pub error: String,
    /// Number of times the agent exited while applying it.
    pub interruptions: u32,
}
