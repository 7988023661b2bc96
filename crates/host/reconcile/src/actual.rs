//! The observed state of a host. Anything that could not be observed is *unknown*, never *absent* (R29). `host-drivers`
//! produces it and `plan` consumes it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_proto::desired::HealthCheck;
use host_proto::id::{FileId, HostId, ReleaseId, ReplicaId, ServiceId, VolumeId};
use host_proto::inventory::{ForeignContainer, StorageMount};
use host_proto::message::UsedSubnet;
use host_proto::report::{HealthState, ResolvedImage};

/// An observed value, or the reason why it is unavailable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observed<T> {
    Known(T),
    /// Observation failed for this reason, so nothing can be inferred.
    Unknown(String),
}

impl<T> Observed<T> {
    /// Returns the value if it was observed.
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known(value) => Some(value),
            Self::Unknown(_) => None,
        }
    }
}

/// The observed state of a host. For unmanaged networks and volumes only the names are recorded, to detect name
/// conflicts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actual {
    /// Managed containers, including stopped ones.
    pub containers: Observed<Vec<Container>>,
    /// Foreign containers that mount something or belong to a Compose project. Known when `containers` is.
    pub foreign: Vec<ForeignContainer>,
    /// The foreign containers that this agent has started again after a failed adoption, by the engine's id.
    pub resumed: BTreeSet<String>,
    pub networks: Observed<EngineObjects>,
    /// CIDR blocks in use outside managed networks. Only reported, never acted on.
    pub used_subnets: Observed<Vec<UsedSubnet>>,
    pub volumes: Observed<EngineObjects>,
    /// The volumes of the desired state that have held data on this host, even if they no longer exist.
    pub written_volumes: BTreeSet<VolumeId>,
    /// The volumes of the desired state that carry the stamp of their data set.
    pub stamped_volumes: BTreeSet<VolumeId>,
    /// Required images that are present, by `images::pull_name`.
    pub images: BTreeSet<String>,
    /// Files in the agent's directories.
    pub files: Observed<BTreeMap<FileId, FileStatus>>,
    /// The last sync of each volume with uploads.
    pub synced: BTreeMap<VolumeId, crate::uploads::CompletedSync>,
    /// The running replicas that do not accept connections on one of their `ready_ports` yet.
    pub closed_ports: BTreeMap<ReplicaId, crate::ready_ports::ClosedPort>,
    /// What the running replicas listen on, and how they answer their domains.
    pub probed: BTreeMap<ReplicaId, crate::domain_probes::Findings>,
}

impl Actual {
    /// Returns a state in which everything is unknown for `reason`.
    pub fn unknown(reason: &str) -> Self {
        Self {
            containers: Observed::Unknown(reason.to_owned()),
            foreign: Vec::new(),
            resumed: BTreeSet::new(),
            networks: Observed::Unknown(reason.to_owned()),
            used_subnets: Observed::Unknown(reason.to_owned()),
            volumes: Observed::Unknown(reason.to_owned()),
            stamped_volumes: BTreeSet::new(),
            written_volumes: BTreeSet::new(),
            images: BTreeSet::new(),
            synced: BTreeMap::new(),
            closed_ports: BTreeMap::new(),
            probed: BTreeMap::new(),
            files: Observed::Unknown(reason.to_owned()),
        }
    }

    /// An empty host.
    pub fn empty() -> Self {
        Self {
            containers: Observed::Known(Vec::new()),
            foreign: Vec::new(),
            resumed: BTreeSet::new(),
            networks: Observed::Known(EngineObjects::default()),
            used_subnets: Observed::Known(Vec::new()),
            volumes: Observed::Known(EngineObjects::default()),
            stamped_volumes: BTreeSet::new(),
            written_volumes: BTreeSet::new(),
            images: BTreeSet::new(),
            synced: BTreeMap::new(),
            closed_ports: BTreeMap::new(),
            probed: BTreeMap::new(),
            files: Observed::Known(BTreeMap::new()),
        }
    }

    /// Merges the results of the agent's own `http` and `tcp` checks, which the engine does not know about.
    pub fn set_health(&mut self, health: &BTreeMap<ReplicaId, crate::probe::Checked>) {
        let Observed::Known(containers) = &mut self.containers else { return };
        for container in containers {
            let Some(checked) = health.get(&container.replica_id) else { continue };
            container.health = checked.state;
            if let (Some(status), Some(details)) = (checked.wrong_status, &mut container.details) {
                // Django answers an unknown Host with 400, and Rails with 403.
                let hint =
                    if matches!(status, 400 | 403) { "; it may need x-muster.health.http.host" } else { "" };
                details.error.get_or_insert_with(|| format!("health check: HTTP {status}{hint}"));
            }
        }
    }
}

/// The status of a managed file on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileStatus {
    /// Complete, with the desired mode and owner; or not listed in the state.
    UpToDate,
    /// Present, but differs from the desired state.
    Outdated,
}

/// The networks or volumes of an engine: managed ones by id, others by name only.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EngineObjects {
    /// Names of managed objects, by the id in their label.
    pub managed: BTreeMap<String, String>,
    /// Names of unmanaged objects.
    pub foreign: BTreeSet<String>,
    /// Foreign objects that a control plane created for another host identity, past or present, on this machine.
    pub other_hosts: Vec<OtherHostObject>,
}

/// An object that was created for another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherHostObject {
    /// The id in its label.
    pub id: String,
    /// Its name in the engine.
    pub name: String,
    /// The host that it was created for.
    pub host: HostId,
}

impl EngineObjects {
    /// Whether any object, managed or not, has this name.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.foreign.contains(name) || self.id_by_name(name).is_some()
    }

    /// Returns the id of the managed object with this name.
    pub(crate) fn id_by_name(&self, name: &str) -> Option<&str> {
        self.managed.iter().find(|(_, owned_name)| *owned_name == name).map(|(id, _)| id.as_str())
    }
}

/// A managed container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    /// Container id in the engine.
    pub id: String,
    /// Container name, without the leading slash.
    pub name: String,
    pub replica_id: ReplicaId,
    pub service_id: ServiceId,
    pub release_id: ReleaseId,
    /// Project name, from its label.
    pub project: String,
    /// Display name, such as `shop/web`.
    pub title: String,
    /// The spec hash that it was created from.
    pub spec_hash: String,
    pub state: ContainerState,
    pub health: HealthState,
    /// Last exit code, if the container list includes it.
    pub exit_code: Option<i64>,
    /// The image's id.
    pub image: String,
    /// Attached networks by name. The address is absent while it is not running.
    pub networks: BTreeMap<String, Option<Ipv4Addr>>,
    /// Names of the mounted volumes.
    pub volumes: BTreeSet<String>,
    /// Its volumes and bind mounts.
    pub mounts: Vec<StorageMount>,
    /// The managed files that it mounts.
    pub files: BTreeSet<FileId>,
    /// Absent until the container has been inspected.
    pub details: Option<Details>,
    /// Names of its anonymous volumes, by mount point.
    pub anonymous_volumes: BTreeMap<String, String>,
}

impl Container {
    /// Whether it has processes.
    pub const fn is_active(&self) -> bool {
        self.state.is_active()
    }

    /// Returns its health. An agent-run check without a result counts as `Starting`.
    pub fn effective_health(&self, check: &HealthCheck) -> HealthState {
        let probed_by_agent = matches!(check, HealthCheck::Http { .. } | HealthCheck::Tcp { .. });
        if probed_by_agent && self.health == HealthState::None { HealthState::Starting } else { self.health }
    }

    /// Whether it is running and either healthy or without a health check (readiness, R68).
    pub fn is_ready(&self, check: &HealthCheck) -> bool {
        self.state == ContainerState::Running
            && matches!(self.effective_health(check), HealthState::None | HealthState::Healthy)
    }
}

/// Container state as reported by the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ContainerState {
    /// Created but never started.
    Created,
    Running,
    /// Paused by a user; left unchanged.
    Paused,
    /// Exited, and being restarted by the engine.
    Restarting,
    Removing,
    Exited,
    /// The engine failed to remove it.
    Dead,
    /// An unrecognized state; left unchanged.
    Unknown,
}

impl ContainerState {
    /// Whether a container in this state has processes.
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Restarting | Self::Paused)
    }
}

/// Details from inspecting a container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Details {
    /// Last start time, RFC 3339.
    pub started_at: Option<String>,
    /// Last exit code.
    pub exit_code: Option<i64>,
    /// Whether it exited with 0 by itself. Not determined for a container that always restarts.
    pub completed: bool,
    /// Whether an OOM kill caused its last exit.
    pub oom_killed: bool,
    /// When the kernel killed any of its processes for lack of memory, RFC 3339.
    pub oom_kills: Vec<String>,
    /// The engine's error message.
    pub error: Option<String>,
    /// Number of restarts by the engine.
    pub restarts: u64,
    /// PID of the main process while it runs, used to read its metrics.
    pub pid: Option<u32>,
    /// Up to ten trailing log lines, if it failed.
    pub last_log_lines: Vec<String>,
    /// What its image reference resolved to.
    pub resolved_image: Option<ResolvedImage>,
    /// Paths of database files outside its volumes.
    pub layer_databases: Vec<String>,
    /// Directories with uploads outside its volumes.
    pub layer_uploads: Vec<String>,
    /// A warning from the engine at creation, such as a discarded limit.
    pub warning: Option<String>,
}
