//! /api/v1/cluster: the servers that share the database.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// The live servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// `sqlite` or `postgresql`.
    #[schema(value_type = states::Database)]
    pub database: String,
    /// Oldest first.
    pub servers: Vec<ClusterServer>,
}

/// One run of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterServer {
    /// Sequence number of this run, unique in the cluster.
    pub epoch: u64,
    /// Address for other servers to connect to; empty during startup and on SQLite.
    pub address: String,
    /// Whether it runs rollouts, deployments and timers.
    pub leader: bool,
    /// When it started (RFC 3339).
    pub started_at: String,
    /// How many agents have a session on it; null if the leader cannot reach it.
    #[schema(required)]
    pub connected_agents: Option<u64>,
}
