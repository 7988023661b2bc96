//! /api/v1/projects, /services, /deployments and related resources: the workloads that run on hosts.

pub mod apps;
pub mod canary;
mod deployments;
pub mod git;
pub mod image_updates;
pub mod kinds;
pub mod previews;
pub mod source;
pub mod telemetry;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::deployments::{
    Deploy, DeployedService, Deployment, DeploymentList, LinkedBackup, Plan, PlannedRisk, PlannedService,
    ProjectRollback, Rollback, Scale, TextFile,
};
use crate::states;

/// A project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Project {
    /// Project name.
    pub name: String,
    /// `production`, `staging`, `preview` or `copy`.
    #[serde(default)]
    #[schema(value_type = states::ProjectKind)]
    pub kind: String,
    /// The project that a staging or a preview belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub production: Option<String>,
    /// Set while it holds production's data without being production.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<kinds::ProjectLock>,
    /// Whether it is in the trash. It is listed until its hosts have removed its containers and set its volumes aside.
    #[serde(default)]
    pub in_trash: bool,
    /// Its services.
    pub services: Vec<Service>,
    /// The conditions of its services, the worst first. A type that is true for all of them is listed once.
    #[serde(default)]
    pub conditions: Vec<api_base::status::Condition>,
    /// The deployment in progress.
    #[schema(required)]
    pub deployment: Option<Deployment>,
    /// What it was deployed from, and where it differs. Lists leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<source::ProjectOrigin>,
    /// Volumes with the hosts that they are on.
    pub volumes: Vec<Volume>,
    /// The volumes and directories with data that the default backup cannot copy, and no other schedule covers. Lists leave it out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_backup: Vec<String>,
    /// RFC 3339.
    pub created_at: String,
}

/// Response of `GET /projects`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectList {
    /// Sorted by name.
    pub items: Vec<Project>,
}

/// A volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Volume {
    /// Its name in the project.
    pub name: String,
    /// The host that it is on.
    pub host: String,
    /// Whether a service uses it.
    pub used: bool,
}

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Service {
    /// Service ID.
    pub id: String,
    /// The project.
    pub project: String,
    /// Service name.
    pub name: String,
    /// `healthy`, `running` (no health check), `degraded` (some replicas are failing), `failed` (all are
    /// failing), `stranded` (no replica's host can report), `updating`, `completed` (exited with 0) or
    /// `stopped`.
    #[schema(value_type = states::ServiceState)]
    pub state: String,
    /// Whether it works, the worst first.
    #[serde(default)]
    pub conditions: Vec<api_base::status::Condition>,
    /// The image.
    pub image: String,
    /// The number of the release that it runs; `null`: none yet.
    #[schema(required)]
    pub release: Option<u32>,
    /// Desired number of replicas.
    pub wanted: u32,
    /// Replicas known to be ready. Excludes hosts that are offline or whose engine is not responding.
    pub ready: u32,
    /// What it is waiting for, if not all replicas are ready.
    #[schema(required)]
    pub waits_for: Option<String>,
    /// Published ports, such as `8080/tcp → 80`.
    pub ports: Vec<String>,
    /// Where other machines reach its published TCP ports, such as `203.0.113.7:8080`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// Volumes shared by its replicas; all replicas run on the volumes' host.
    pub volumes: Vec<String>,
    /// Its replicas.
    pub replicas: Vec<Replica>,
}

/// Response of `GET /services`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceList {
    /// Sorted by project and name.
    pub items: Vec<Service>,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Replica {
    /// Replica ID.
    pub id: String,
    /// Its container's name.
    pub name: String,
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// Its number within the service.
    pub number: u32,
    /// `starting`, `healthy`, `running` (no health check), `unhealthy`, `stopped`, `completed`, `failed`,
    /// `replaced` (by a copy on another host) or `stranded`. A replica is stranded if its host is offline, has not
    /// connected since the server started, or has no reachable engine; other fields keep their last known values.
    #[schema(value_type = states::ReplicaStatus)]
    pub state: String,
    /// Lifecycle phase: `preparing`, `starting`, `serving`, `draining` or `removing`.
    #[schema(value_type = states::ReplicaPhase)]
    pub phase: String,
    /// The host's name.
    pub host: String,
    /// Whether its host is connected; if not, other fields keep their last known values.
    pub host_online: bool,
    /// The number of its release.
    pub release: u32,
    /// Container ID.
    #[schema(required)]
    pub container: Option<String>,
    /// Its addresses within the project.
    pub addresses: Vec<String>,
    /// Number of restarts by the engine.
    pub restarts: u64,
    /// When it was started, RFC 3339.
    #[schema(required)]
    pub started_at: Option<String>,
    /// Exit code.
    #[schema(required)]
    pub exit_code: Option<i64>,
    /// Description of the current problem, if any.
    #[schema(required)]
    pub reason: Option<String>,
    /// The TCP sockets that it listens on, such as `0.0.0.0:3000`, if its host reports them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<String>,
    /// Its last log lines, if it failed.
    pub last_lines: Vec<String>,
}

/// A release of a service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Release {
    /// Release number.
    pub number: u32,
    /// The image.
    pub image: String,
    /// Whether this is the service's current release.
    pub current: bool,
    /// Whether it was ever deployed successfully with at least one replica.
    pub served: bool,
    /// Whether a rollback returns to it if it names no release.
    #[serde(default)]
    pub rollback_target: bool,
    /// How many replicas it has.
    pub replicas: u32,
    /// Who created it.
    pub author: String,
    /// Deployment message.
    pub message: String,
    /// RFC 3339.
    pub created_at: String,
    /// Human-readable changes from the previous release.
    pub changes: Vec<String>,
}

/// Response of `GET /services/{project}/{service}/releases`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseList {
    /// Newest first.
    pub items: Vec<Release>,
}

/// A secret of a project, without its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Secret {
    /// Secret name.
    pub name: String,
    /// Content version, starting at 1.
    pub version: u32,
    /// Length of the content in bytes.
    pub size_bytes: u64,
    /// Services that mount any version of it, or are being deployed with it.
    pub used_by: Vec<String>,
    /// Those of them that keep an earlier version until their next deployment.
    #[serde(default)]
    #[schema(required)]
    pub outdated_in: Vec<String>,
    /// Who set it.
    pub created_by: String,
    /// RFC 3339.
    pub created_at: String,
}

/// Response of `GET /projects/{project}/secrets`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretList {
    /// Sorted by name.
    pub items: Vec<Secret>,
}

/// A credential for a registry, without its password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Registry {
    /// Host and port as written in image references; `docker.io` for images without a registry.
    pub registry: String,
    /// Registry username.
    pub username: String,
    /// Who set it.
    pub created_by: String,
    /// RFC 3339.
    pub created_at: String,
}

/// Response of `GET /registries`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegistryList {
    /// Sorted by registry.
    pub items: Vec<Registry>,
}

/// Body of `PUT /registries`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRegistry {
    /// Host and port.
    pub registry: String,
    /// Registry username.
    pub username: String,
    /// The password or token.
    pub password: String,
}

impl std::fmt::Debug for SetRegistry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetRegistry").field("registry", &self.registry).finish_non_exhaustive()
    }
}

/// A replica's log line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// RFC 3339 with microseconds.
    pub at: String,
    /// The replica as `web-1`.
    pub replica: String,
    /// The host's name.
    pub host: String,
    /// `out` or `err`.
    #[schema(value_type = states::OutputStream)]
    pub stream: String,
    /// The text, with invalid UTF-8 replaced.
    pub text: String,
    /// The number of the last release that its container ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<u32>,
}

/// Response of `GET /services/{project}/{service}/logs`; with `follow`, one JSON object per line
/// (`application/x-ndjson`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Logs {
    /// In chronological order.
    pub items: Vec<LogLine>,
    /// Why lines are missing, or why there are none.
    pub missing: Vec<String>,
    /// Whether lines that may exist could not be read.
    #[serde(default)]
    pub incomplete: bool,
}

/// The last object of `GET /projects/{project}/logs`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogsEnd {
    /// Why lines are missing, or why there are none.
    pub missing: Vec<String>,
    /// Whether lines that may exist could not be read.
    pub incomplete: bool,
}
