//! /api/v1/hosts and /api/v1/join-tokens: hosts and the tokens used to join them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// A host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Host {
    /// Permanent ID.
    pub id: String,
    /// Display name.
    pub name: String,
    /// `online`, `offline` or `joining` (never connected).
    #[schema(value_type = states::HostState)]
    pub state: String,
    /// When it entered this state, RFC 3339; `null` if it never connected.
    #[schema(required)]
    pub since: Option<String>,
    /// `normal`, `cordoned` (no new replicas), `draining` or `maintenance`.
    #[schema(value_type = states::HostMode)]
    pub mode: String,
    /// Whether removals are suspended after the server was restored from a backup. The host only creates and
    /// updates until an operator clears this.
    pub adopting: bool,
    /// Set by operators.
    pub labels: BTreeMap<String, String>,
    /// Host paths that containers may mount.
    pub allowed_paths: Vec<String>,
    /// Its address in the mesh.
    pub mesh_ip: String,
    /// Remote address of its connection.
    #[schema(required)]
    pub address: Option<String>,
    /// The agent's version.
    pub agent_version: String,
    /// What the host lacks because its agent speaks the published wire format; absent for other hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_features: Vec<String>,
    /// Operating system name and version.
    pub os: String,
    /// The kernel's release.
    pub kernel: String,
    /// CPU architecture, such as `x86_64`.
    pub arch: String,
    /// Number of CPUs.
    pub cpus: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Available memory in bytes.
    #[schema(required)]
    pub memory_available_bytes: Option<u64>,
    /// CPU utilization over the last interval, 0 to 1.
    #[schema(required)]
    pub cpu_used: Option<f64>,
    /// Size of the container engine's disk in bytes.
    pub disk_total_bytes: u64,
    /// Free space on that disk in bytes.
    pub disk_free_bytes: u64,
    /// Container engine version; `null` if the engine is not responding.
    #[schema(required)]
    pub engine: Option<String>,
    /// Desired number of replicas.
    pub replicas: u32,
    /// Number of replicas known to be ready; 0 while the host is offline or its engine is not responding.
    pub ready: u32,
    /// Generation of the last applied state.
    pub generation: u64,
    /// Whether it has applied the latest desired state.
    pub in_sync: bool,
    /// Current problems, one sentence each, most severe first.
    pub problems: Vec<String>,
    /// Whether it works, the worst first.
    #[serde(default)]
    pub conditions: Vec<api_base::status::Condition>,
    /// `/etc/machine-id`; matches the `host.id` of OpAMP agents on this host.
    pub machine_id: String,
    /// Clock skew in milliseconds; positive if the host is ahead.
    #[schema(required)]
    pub clock_skew_ms: Option<i64>,
    /// RFC 3339.
    pub joined_at: String,
    /// When it was last seen, RFC 3339.
    #[schema(required)]
    pub last_seen: Option<String>,
    /// Whether the caller may change or drain it. A scope may not while the host runs a project outside it.
    #[serde(default)]
    pub may_change: bool,
    /// Incremented on each operator change; the host's `ETag`.
    pub version: u64,
}

/// Response of `GET /hosts`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HostList {
    /// Every host, by name.
    pub items: Vec<Host>,
}

/// Body of `PATCH /hosts/{host}`. Omitted fields are unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeHost {
    /// New name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Replaces all labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<BTreeMap<String, String>>,
    /// `normal` or `cordoned`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<states::SettableHostMode>)]
    pub mode: Option<String>,
    /// Replaces all allowed paths.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allowed_paths: Option<Vec<String>>,
    /// `false` allows the host to remove whatever is not in its desired state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopting: Option<bool>,
}

/// A line of the host agent's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HostLogLine {
    /// RFC 3339.
    pub at: String,
    /// `error`, `warn`, `deploy`.
    #[schema(value_type = states::HostLogLevel)]
    pub level: String,
    /// `agent`, `docker`, `net`, `replica`.
    #[schema(value_type = states::HostLogSource)]
    pub source: String,
    /// The message.
    pub text: String,
}

/// Response of `GET /hosts/{host}/log`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HostLog {
    /// The last lines, oldest first.
    pub items: Vec<HostLogLine>,
}

/// A join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinToken {
    /// Token ID.
    pub id: String,
    /// `waiting`, `used`, `expired`, `revoked`.
    #[schema(value_type = states::JoinTokenState)]
    pub state: String,
    /// Name for the new host; if empty, its hostname.
    pub host_name: String,
    /// The host to replace.
    #[schema(required)]
    pub for_host: Option<String>,
    /// Who created it.
    pub created_by: String,
    /// RFC 3339.
    pub created_at: String,
    /// RFC 3339.
    pub expires_at: String,
    /// RFC 3339.
    #[schema(required)]
    pub used_at: Option<String>,
    /// The host that joined with it.
    #[schema(required)]
    pub used_by: Option<String>,
}

/// Response of `GET /join-tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenList {
    /// Newest first.
    pub items: Vec<JoinToken>,
}

/// Body of `POST /join-tokens`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJoinToken {
    /// Name for the new host. Default: its hostname.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_name: Option<String>,
    /// Lifetime in seconds. Default: one hour; maximum: one week.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_seconds: Option<u64>,
    /// The host that a rebuilt machine replaces. Its name and workloads are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_host: Option<String>,
    /// Whether the machine may bring the projects of a lost server. Requires the admin role.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub take_over: bool,
}

/// Response of `POST /join-tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedJoinToken {
    /// The token's metadata.
    #[serde(flatten)]
    pub item: JoinToken,
    /// The secret, shown only once.
    pub token: String,
    /// The join command to run on the machine, including the token.
    pub command: String,
}

impl std::fmt::Debug for CreatedJoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedJoinToken").field("item", &self.item).finish_non_exhaustive()
    }
}
