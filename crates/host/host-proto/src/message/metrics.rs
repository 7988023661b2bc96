//! Host and replica metrics (REQ-8). Counters are cumulative, so a lost message loses no data (R87).

use serde::{Deserialize, Serialize};

use super::session::DockerFacts;
use crate::id::ReplicaId;

/// One metrics sample of a host.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Metrics {
    /// Sequence number, from 1 since the agent started.
    pub seq: u64,
    /// Sample time, RFC 3339.
    pub at: String,
    pub host: HostMetrics,
    /// Mesh health; absent from agents without a mesh.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mesh: Option<crate::mesh::MeshStatus>,
    pub engine: EngineMetrics,
    /// The agent process and its children.
    pub agent: AgentMetrics,
    /// Running replicas.
    pub replicas: Vec<ReplicaMetrics>,
    /// Requests that the ingress proxy handled, by service.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ingress: Vec<super::ServiceTraffic>,
    /// TCP ports on which processes other than netd listen, in ascending order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub foreign_ports: Vec<u16>,
    /// Number of earlier `metrics` messages that were dropped (R24).
    pub dropped_before: u64,
}

/// System-wide metrics.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct HostMetrics {
    /// Busy CPU time since boot across all CPUs, in microseconds.
    pub cpu_busy_us: u64,
    /// Total CPU time since boot, in microseconds.
    pub cpu_total_us: u64,
    /// One-minute load average.
    pub load1: f64,
    pub mem_total_bytes: u64,
    pub mem_available_bytes: u64,
    pub swap_used_bytes: u64,
    pub disk: Vec<DiskMetrics>,
    /// Network interfaces, excluding Muster's.
    pub net: Vec<NetMetrics>,
}

/// File system usage.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct DiskMetrics {
    /// Mount point.
    pub mount: String,
    pub total_bytes: u64,
    /// Bytes available to the agent.
    pub free_bytes: u64,
    pub inodes_total: u64,
    pub inodes_free: u64,
}

/// Network interface counters.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct NetMetrics {
    pub iface: String,
    pub rx_bytes: u64,
    pub tx_bytes: u64,
    /// Dropped incoming packets.
    pub rx_drops: u64,
}

/// Container engine metrics.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct EngineMetrics {
    /// Number of containers, including foreign ones.
    pub containers: u64,
    /// Whether the engine responds.
    pub up: bool,
    /// Absent while the engine does not respond. The engine can start, stop or be replaced while a host is connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub facts: Option<DockerFacts>,
}

/// Metrics of the agent process.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct AgentMetrics {
    /// Resident memory in bytes.
    pub rss_bytes: u64,
    /// CPU time in microseconds, including exited children.
    pub cpu_us: u64,
    /// Reconciliations since the agent started.
    pub reconciles: u64,
    /// Reconciliations that changed something.
    pub reconciles_with_changes: u64,
    /// Duration of the last reconciliation, in microseconds.
    pub reconcile_last_us: u64,
    /// Connections since the agent started.
    pub connects: u64,
}

/// Metrics of a running replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReplicaMetrics {
    pub replica_id: ReplicaId,
    /// CPU time in microseconds.
    #[serde(default)]
    pub cpu_us: u64,
    /// Memory usage in bytes, excluding reclaimable memory.
    #[serde(default)]
    pub mem_bytes: u64,
    /// Memory limit; 0 if none.
    #[serde(default)]
    pub mem_limit_bytes: u64,
    #[serde(default)]
    pub rx_bytes: u64,
    #[serde(default)]
    pub tx_bytes: u64,
    /// Processes and threads.
    #[serde(default)]
    pub pids: u64,
}
