//! The jobs that copy volumes to another host, in passes. The first pass sends everything and each later one the changed
//! blocks. The server relays the stream from the sending job to the receiving one, and compares their digests.

use serde::{Deserialize, Serialize};

/// The feature of an agent that runs these jobs and answers `volume_check`.
pub const FEATURE: &str = "volume_sync";
/// A pass is sent and fetched like a backup whose ID is this prefix followed by [`SyncPass::stream_id`].
pub const STREAM_PREFIX: &str = "sync/";

/// One side of a pass. The result's digest covers the volumes as this host has read them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SyncPass {
    /// The same for all passes of one copy.
    pub copy_id: String,
    /// Counts from 1. A pass fails unless the same run of the agent completed the previous one.
    pub number: u32,
    pub stream_id: String,
    /// The names in this host's engine, in the same order on both hosts.
    pub volumes: Vec<String>,
    /// The unit in which files are compared.
    pub block_bytes: u32,
    /// Set for the last pass: how long the sender waits until nothing can write to the volumes, even after a reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_timeout_ms: Option<u64>,
}
