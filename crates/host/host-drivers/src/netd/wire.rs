//! Wire protocol between the agent and netd: length-limited JSON lines, one response per request. The two may run
//! different versions, so fields are only ever added.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::config::Config;
use super::item::ItemStatus;
use crate::dns::DnsCounters;
use crate::forward::PortCounters;

/// Maximum line length in bytes. Matches the maximum message size of the host agent protocol, which delivers the
/// configuration.
pub(super) const MAX_LINE: u64 = 16 * 1024 * 1024;

/// A request from the agent.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    /// Replaces the configuration.
    Set(Box<Config>),
    /// Queries netd's status.
    Status,
}

/// A response from netd.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Response {
    /// Status of each item after `set`.
    Results(Vec<ItemStatus>),
    Status(Box<Status>),
    /// The request was invalid.
    Error(String),
}

/// netd's status.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub version: String,
    pub pid: u32,
    /// Uptime in seconds.
    pub up_s: u64,
    /// Status of each gateway and port.
    pub items: Vec<ItemStatus>,
    /// Mesh health; absent from a netd that predates the mesh.
    pub mesh: Option<host_proto::mesh::MeshStatus>,
    /// DNS query and response counters.
    pub dns: DnsCounters,
    /// The replica addresses that have been in a DNS answer; absent from an older netd.
    pub resolved: Option<BTreeSet<IpAddr>>,
    /// Whether it serves stable addresses and listens on the configured DNS port. An older netd listens on port 53.
    pub service_addresses: bool,
    /// Whether its proxy enforces access rules.
    pub access_rules: bool,
    /// Whether its proxy holds requests during a planned gap.
    pub holds_requests: bool,
    /// Traffic counters by port name.
    pub ports: BTreeMap<String, PortCounters>,
    /// Backends and counters of the ingress proxy.
    pub ingress: ingress::Status,
}

/// Reads one message. Returns `None` at EOF.
pub(super) async fn read<T: DeserializeOwned>(
    reader: &mut (impl AsyncBufRead + Unpin),
) -> io::Result<Option<T>> {
    let mut line = Vec::new();
    reader.take(MAX_LINE + 1).read_until(b'\n', &mut line).await?;
    if line.is_empty() {
        return Ok(None);
    }
    if line.pop() != Some(b'\n') {
        let message = format!("a line is unterminated or exceeds {MAX_LINE} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    serde_json::from_slice(&line).map(Some).map_err(io::Error::from)
}

/// Writes one line.
pub(super) async fn write(
    writer: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    writer.write_all(&line).await
}
