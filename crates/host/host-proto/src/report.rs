//! A host's reports on its replicas and on each item of a desired state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::desired::Section;
use crate::id::{ReleaseId, ReplicaId, ServiceId};

/// The observed state of one replica. Every container with Muster's labels has one, even if stopped (CONNECT-3).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReplicaReport {
    pub replica_id: ReplicaId,
    pub service_id: ServiceId,
    pub release_id: ReleaseId,
    /// The spec hash that the container was created from, which identifies what actually runs (R27).
    pub spec_hash: String,
    /// The engine's id; absent while there is no container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_id: Option<String>,
    pub state: ReplicaState,
    #[serde(default)]
    pub health: HealthState,
    /// Start time, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Whether an OOM kill caused its last exit.
    #[serde(default)]
    pub oom_killed: bool,
    /// When the kernel killed any of its processes for lack of memory: up to ten times, RFC 3339 in UTC, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub oom_kills: Vec<String>,
    /// Number of restarts by the engine.
    #[serde(default)]
    pub restarts: u64,
    /// Its address on its first network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<String>))]
    pub ip: Option<IpAddr>,
    /// Its other addresses, including those that it takes when it starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub other_ips: Vec<IpAddr>,
    /// The image that it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_digest: Option<String>,
    /// The last error message from the engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Up to ten trailing log lines, if it failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_log_lines: Vec<String>,
    /// Why it was not started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_reason: Option<String>,
    /// What its image reference resolved to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resolved_image: Option<ResolvedImage>,
    /// Engine names of its anonymous volumes, by mount point.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub anonymous_volumes: BTreeMap<String, String>,
    /// Paths of database files in the container's own layer, which is deleted with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub layer_databases: Vec<String>,
    /// Directories in that layer with files that look like uploads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub layer_uploads: Vec<String>,
    /// A problem that does not stop it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The results of its domain probes, while it is ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub probes: Vec<crate::probe::ProbeResult>,
    /// Its listening TCP sockets. Empty if it has none, or they are not known.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub listeners: BTreeSet<SocketAddr>,
}

/// Sorts the times of OOM kills, and keeps the latest ten.
pub fn latest_oom_kills(times: impl IntoIterator<Item = String>) -> Vec<String> {
    let times = BTreeSet::from_iter(times);
    let surplus = times.len().saturating_sub(10);
    times.into_iter().skip(surplus).collect()
}

/// The exact image behind a tag (R44).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ResolvedImage {
    /// The registry digest, or the image id of a local image.
    pub digest: String,
    /// Whether it is an image id, which other hosts cannot pull.
    #[serde(default)]
    pub local: bool,
    /// Those of [`VERSION_VARIABLES`] that the image itself sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<String, String>,
}

/// The variables in which database images state their server's version, build and data directory. Other variables may
/// hold secrets.
pub const VERSION_VARIABLES: [&str; 11] = [
    "PGDATA",
    "PG_MAJOR",
    "PG_VERSION",
    "DOCKER_PG_LLVM_DEPS",
    "MYSQL_VERSION",
    "MARIADB_VERSION",
    "MONGO_VERSION",
    "REDIS_VERSION",
    "VALKEY_VERSION",
    "BITNAMI_APP_NAME",
    "APP_VERSION",
];

impl ReplicaReport {
    /// Creates a minimal report, as for a replica without a container.
    pub fn new(ids: (ReplicaId, ServiceId, ReleaseId), spec_hash: &str, state: ReplicaState) -> Self {
        let (replica_id, service_id, release_id) = ids;
        Self {
            replica_id,
            service_id,
            release_id,
            spec_hash: spec_hash.to_owned(),
            container_id: None,
            state,
            health: HealthState::None,
            started_at: None,
            exit_code: None,
            oom_killed: false,
            oom_kills: Vec::new(),
            layer_databases: Vec::new(),
            layer_uploads: Vec::new(),
            restarts: 0,
            ip: None,
            other_ips: Vec::new(),
            image_digest: None,
            last_error: None,
            last_log_lines: Vec::new(),
            held_reason: None,
            resolved_image: None,
            anonymous_volumes: BTreeMap::new(),
            warning: None,
            probes: Vec::new(),
            listeners: BTreeSet::new(),
        }
    }
}

/// Lifecycle state of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// Its image is being pulled or its container created.
    Creating,
    /// Waiting; see `held_reason`.
    Held,
    /// Running, but not yet healthy.
    Starting,
    /// Running, and either healthy or without a health check.
    Running,
    /// Running with a failing health check.
    Unhealthy,
    /// In a restart loop.
    Restarting,
    Exited,
    /// It cannot be created, started or removed; see `last_error`.
    Failed,
    /// It cannot be stopped.
    Stuck,
    Removing,
    Removed,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

/// Health check status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    /// No health check.
    #[default]
    None,
    /// No result yet.
    Starting,
    Healthy,
    Unhealthy,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

/// Overall result of applying a state (STATE-2).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Fully applied.
    Applied,
    /// Some items failed or are waiting; the rest are applied (STATE-10).
    Partial,
    /// Nothing was applied because the engine does not respond.
    Failed,
    /// The host refused the state.
    Refused,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

/// Why a host refused all or part of a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RefusedReason {
    /// The generation is not higher than what was applied in this epoch (STATE-6).
    StaleGeneration,
    /// The state would remove more than it allows (R33). Additions were still applied.
    RefusedRemovals,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

/// The result for one item of a state. Only unsuccessful items are reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ItemResult {
    pub section: Section,
    /// Its identifier in the state.
    pub id: String,
    /// Display name, such as `network shop/back` or `port 8080/tcp`.
    pub name: String,
    pub state: ItemState,
    /// Error message from the engine or kernel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Number of attempts so far.
    #[serde(default)]
    pub attempts: u32,
    /// Delay until the next attempt, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_in_ms: Option<u64>,
}

/// Status of an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ItemState {
    Applied,
    /// Waits for another item, or for a fresh state.
    Held,
    /// Failed and will be retried.
    Failed,
    /// Will not be applied: it conflicts with a foreign object, or this version does not support it.
    Refused,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

impl ReplicaState {
    /// Whether the container has a process, or is about to have one again.
    pub const fn is_active(self) -> bool {
        matches!(
            self,
            Self::Starting
                | Self::Running
                | Self::Unhealthy
                | Self::Restarting
                | Self::Removing
                | Self::Stuck
        )
    }
}
