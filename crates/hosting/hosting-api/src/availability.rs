//! Failover, drain, placement and usage history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// The failover timers, and the hosts that they are running for.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct Failover {
    /// How long a host may be unresponsive before it is removed from routes and DNS.
    pub offline_after_seconds: u64,
    /// How long a host may be offline before its stateless replicas fail over.
    pub failover_after_seconds: u64,
    /// When the hold on rescheduling expires, RFC 3339. Set while so many hosts are unresponsive that failover is
    /// suspended.
    #[schema(required)]
    pub held_until: Option<String>,
    /// The unresponsive hosts.
    pub hosts: Vec<HostOutage>,
}

/// An unresponsive host.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct HostOutage {
    /// Its ID.
    pub id: String,
    /// Its name.
    pub name: String,
    /// `silent`, `held`, `offline` or `failed_over`.
    #[schema(value_type = states::OutageStage)]
    pub state: String,
    /// When its stateless replicas fail over, RFC 3339.
    #[schema(required)]
    pub failover_at: Option<String>,
}

/// Declares an offline host dead.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FenceRequest {
    /// Only move the replicas of this project.
    pub project: Option<String>,
    /// Also move services that have data, onto new, empty volumes.
    pub empty_volumes: bool,
}

/// Starts a dead host's services elsewhere, from their latest backups.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RecoverHost {
    /// Only recover this project.
    pub project: Option<String>,
    /// The host for the restored volumes. Default: the least loaded one that can run their services.
    pub to: Option<String>,
    /// Also start services that have data without a backup. Only that data starts empty.
    pub empty_volumes: bool,
}

/// What the recovery of a host has started.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct HostRecovery {
    /// One for each project with backups on the host.
    pub restores: Vec<crate::volumes::Restore>,
    /// A sentence for each service or project that stays on the host, with the reason.
    pub stranded: Vec<String>,
    /// Whether the host runs, so that it was not fenced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_running: bool,
}

/// Starts a drain.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DrainRequest {
    /// Also stop the replicas that are still on the host, dependents first.
    pub stop: bool,
}

/// The plan and progress of a host's drain.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct Drain {
    /// The host's name.
    pub host: String,
    /// `normal`, `cordoned`, `draining` or `maintenance`.
    #[schema(value_type = states::HostMode)]
    pub mode: String,
    /// Whether all replicas that must move or stop have done so.
    pub drained: bool,
    /// The replicas still on the host; those that cannot move come first.
    pub items: Vec<DrainItem>,
}

/// A replica on a host.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct DrainItem {
    /// Its project.
    pub project: String,
    /// Its service.
    pub service: String,
    /// Its number.
    pub number: u32,
    /// `move`, `restart` (it stops before it starts elsewhere) or `stay`.
    #[schema(value_type = states::DrainAction)]
    pub action: String,
    /// Why it stays or restarts, or what its move waits for.
    #[schema(required)]
    pub reason: Option<String>,
    /// Whether its container runs.
    pub running: bool,
    /// Whether it stays because of its data, and another host could take it with that data.
    #[serde(default)]
    #[schema(required)]
    pub movable: bool,
}

/// Explains the placement of a service's replicas.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct ServicePlacement {
    /// Its replicas.
    pub replicas: Vec<ReplicaPlacement>,
    /// Why a host cannot take another replica, by host name.
    pub refusals: BTreeMap<String, String>,
}

/// A replica's host and the reason for its placement.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct ReplicaPlacement {
    /// Its ID.
    pub id: String,
    /// Its number.
    pub number: u32,
    /// Its host's name.
    pub host: String,
    /// The placement rule that applies to it.
    pub reason: String,
    /// Why it does not fail over; absent if it does.
    #[schema(required)]
    pub pinned_by: Option<String>,
}

/// Resource usage over a range of time.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct Usage {
    /// The time between points.
    pub interval_seconds: u64,
    /// Oldest first.
    pub points: Vec<UsagePoint>,
    /// Deployments, restarts and OOM kills, oldest first.
    #[serde(default)]
    pub marks: Vec<UsageMark>,
}

/// A service's deployment, or its restarts or OOM kills within one interval.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct UsageMark {
    /// Unix time of the first event, in seconds.
    pub at: i64,
    /// `deployment`, `restart` or `oom_kill`.
    #[schema(value_type = states::UsageMarkKind)]
    pub kind: String,
    /// The number of events.
    pub count: u64,
    /// The project's name.
    pub project: String,
    /// The service's name.
    pub service: String,
    /// The deployment's ID.
    #[schema(required)]
    pub deployment: Option<String>,
}

/// Resource usage in the interval that begins at `at`: the peak of memory, and the mean of each rate.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct UsagePoint {
    /// Unix time in seconds.
    pub at: i64,
    /// CPU cores in use.
    pub cpu: f32,
    /// Memory in use.
    pub memory_bytes: u64,
    /// Ingress requests per second.
    pub requests: f32,
    /// Ingress responses with status 5xx per second.
    pub errors: f32,
}
