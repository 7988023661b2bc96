//! Exec sessions and TCP tunnels (REQ-4). The server opens a stream with a JSON message; everything else travels in
//! binary frames ([`Payload`]), which a [`Mux`] on each side multiplexes with a credit window per stream.

mod codec;
mod mux;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use codec::{Channel, MalformedFrame, Payload, Reset, ResetCode};
pub use mux::{Mux, Side, Stream};

use crate::id::ReplicaId;
use crate::secret::Secret;

/// The feature that a host announces if it serves streams.
pub const FEATURE: &str = "streams";
/// Maximum unacknowledged bytes per stream and direction.
pub const WINDOW: u64 = 1 << 20;
/// Maximum payload bytes per frame.
pub const MAX_DATA: usize = 16 << 10;
/// Frame header size in bytes.
pub const HEADER_LEN: usize = 5;
/// Maximum number of streams per connection.
pub const MAX_STREAMS: usize = 64;

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TerminalSize {
    pub cols: u16,
    pub rows: u16,
}

/// Runs a command in a replica. The response is [`Payload::Opened`] or [`Payload::Reset`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ExecOpen {
    /// Higher than every earlier one on this connection.
    pub stream_id: u32,
    pub replica_id: ReplicaId,
    /// The program and its arguments; a shell if empty.
    pub command: Vec<String>,
    /// Allocates a terminal of this size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tty: Option<TerminalSize>,
    /// Additional environment variables.
    #[serde(default)]
    pub env: BTreeMap<String, Secret>,
    /// Overrides the container's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Overrides the container's working directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workdir: Option<String>,
}

/// Connects to a port of a replica. The response is [`Payload::Opened`] or [`Payload::Reset`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TcpOpen {
    /// Higher than every earlier one on this connection.
    pub stream_id: u32,
    pub replica_id: ReplicaId,
    /// The port in the container.
    pub port: u16,
}
