//! Estimates a replica's size in its host's desired state, which must fit in one message.

use host_proto::limits::MAX_MESSAGE;
use hosting_model::hosting::{Host, ProjectSnapshot, Release, Service};

use crate::desired::probe;

/// Maximum state size that a deployment may produce, in bytes. An eighth of a message is reserved for DNS names and
/// ports, for replicas being replaced, and for what hosts add later.
pub const MAX_STATE_BYTES: usize = MAX_MESSAGE - MAX_MESSAGE / 8;

/// Per-replica allowance for DNS names, ports and JSON syntax.
const OVERHEAD_BYTES: usize = 1024;

/// Estimates the size in bytes of one replica of a release in a host's desired state.
pub fn replica_bytes(project: &ProjectSnapshot, service: &Service, release: &Release, host: &Host) -> usize {
    serde_json::to_vec(&probe(project, service, release, host)).map_or(0, |text| text.len()) + OVERHEAD_BYTES
}
