//! /api/v1/overview: summary statistics for the server and its fleet.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::assignments::Assignment;

/// Response of `GET /overview`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Overview {
    /// The server's version.
    pub version: String,
    /// Seconds since the server started.
    pub uptime_seconds: u64,
    /// Agent counts by state.
    pub agents: AgentCounts,
    /// SHA-256 of the CA's public key (SPKI), hex; `null` without TLS or with a custom certificate.
    #[schema(required)]
    pub ca_fingerprint: Option<String>,
    /// The URL that agents connect to.
    pub opamp_endpoint: String,
    /// The URL of console and API.
    pub public_url: String,
    /// When the data was restored from a backup; `null` if never. Changes between the backup and the restore
    /// are unknown to the server.
    #[serde(default)]
    #[schema(required)]
    pub restored_at: Option<String>,
    /// Agent counts by configuration state.
    #[serde(default)]
    #[schema(required)]
    pub config: ConfigCounts,
    /// Assignments in progress: `rolling`, `paused` or `clearing`.
    #[serde(default)]
    #[schema(required)]
    pub rollouts: Vec<Assignment>,
    /// The most frequent versions, at most 20.
    #[serde(default)]
    #[schema(required)]
    pub versions: Vec<VersionCount>,
    /// The 10 most frequent errors of agents that failed in the last hour and are still failing. Reset when
    /// the server restarts.
    #[serde(default)]
    #[schema(required)]
    pub failures: Vec<Failure>,
    /// The agents whose conditions need attention.
    #[serde(default)]
    #[schema(required)]
    pub attention: Attention,
    /// Present and true if the server is `muster dev`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub development: bool,
}

/// The agents whose conditions need attention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attention {
    /// Number of agents with at least one such condition.
    pub agents: u64,
    /// The number for each condition, the worst first.
    pub conditions: Vec<ConditionCount>,
}

/// How many agents have one condition that needs attention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConditionCount {
    /// The condition's type, such as `Delivering`.
    #[serde(rename = "type")]
    pub condition_type: String,
    /// `critical` or `warning` if the condition is false, and otherwise `unknown`.
    #[schema(value_type = api_base::states::ObjectHealth)]
    pub health: String,
    /// Number of agents.
    pub agents: u64,
}

/// Agent counts by configuration state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigCounts {
    /// Agents running their assigned configuration.
    pub in_sync: u64,
    /// Agents that have not responded to the offer.
    pub offered: u64,
    /// Agents applying it.
    pub applying: u64,
    /// Agents that failed to apply it.
    pub failed: u64,
    /// Agents that reported it applied, but whose effective configuration differs.
    pub drifted: u64,
    /// Agents that do not accept remote configuration.
    pub not_configurable: u64,
    /// Agents with no assigned configuration.
    pub unmanaged: u64,
}

/// How many agents run a version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VersionCount {
    /// `service.name`; may be empty.
    pub name: String,
    /// `service.version`; may be empty.
    pub version: String,
    /// Number of agents.
    pub agents: u64,
}

/// A reason why configurations failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Failure {
    /// The reported error.
    pub error: String,
    /// Number of agents that reported it.
    pub agents: u64,
    /// The instance_uid of one of them.
    pub example: String,
}

/// Agent counts by state. `unhealthy` counts connected and silent agents that report being unhealthy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentCounts {
    /// Connected now.
    pub connected: u64,
    /// Presumed connected, but the heartbeat is overdue.
    pub silent: u64,
    /// Not connected.
    pub disconnected: u64,
    /// Connected or silent, and last reported unhealthy. The health of disconnected agents is unknown.
    pub unhealthy: u64,
    /// All known agents.
    pub total: u64,
}
