//! Messages about the connection itself.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::desired::SectionHashes;
use crate::id::SessionId;
use crate::report::ReplicaReport;
use crate::secret::Secret;

/// A protocol version. Each major version has its own URL; minor versions are additive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ProtocolVersion {
    /// Must match on both sides.
    pub major: u16,
    /// The lower of the two sides' values applies.
    pub minor: u16,
}

impl ProtocolVersion {
    /// The version that this crate implements.
    pub const CURRENT: Self = Self { major: 1, minor: 0 };
}

/// The first message of a host (CONNECT-3), at most five seconds after the upgrade.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Hello {
    pub protocol: ProtocolVersion,
    /// Supported features, such as `deflate`, `logs`, `nft` and `netd`.
    #[serde(default)]
    pub features: Vec<String>,
    pub agent: AgentBuild,
    pub identity: Identity,
    /// The host's wall clock, RFC 3339. Used only to measure clock skew (R9).
    pub time_at: String,
    pub facts: Facts,
    /// Epoch of the last applied state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<String>,
    /// Last applied generation; 0 if none.
    #[serde(default)]
    pub generation: u64,
    /// Hashes of the applied sections.
    #[serde(default)]
    #[cfg_attr(test, schema(value_type = std::collections::BTreeMap<String, String>))]
    pub section_hashes: SectionHashes,
    /// Whether the host is running from its cached state.
    #[serde(default)]
    pub from_cache: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache_age_ms: Option<u64>,
    /// Every container with Muster's labels, including stopped ones.
    #[serde(default)]
    pub replicas: Vec<ReplicaReport>,
    /// Whether `replicas` is reliable. False while the engine does not respond (R29).
    #[serde(default = "default_true")]
    pub replicas_known: bool,
    /// Unmanaged resources on the host, which are never modified.
    #[serde(default)]
    pub foreign: Foreign,
}

fn default_true() -> bool {
    true
}

/// Build information of the agent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct AgentBuild {
    pub version: String,
    /// Target architecture: `x86_64`, `aarch64`.
    pub arch: String,
    /// Target operating system: `linux`.
    pub os: String,
    /// Process start time, RFC 3339.
    pub started_at: String,
}

/// The identity of a machine (R11, R12).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Identity {
    /// `/etc/machine-id`.
    pub machine_id: String,
    /// Generated at the first join.
    pub instance_id: String,
    /// The kernel's boot id, which changes at each boot.
    pub boot_id: String,
    /// WireGuard key in base64.
    pub wg_public_key: String,
    /// The secret from the last `hello_ack`; absent on the first connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_secret_prev: Option<Secret>,
}

/// Facts about a machine, used for display and placement.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Facts {
    pub hostname: String,
    /// Kernel release.
    pub kernel: String,
    /// CPU architecture: `x86_64`, `aarch64`.
    pub arch: String,
    /// OS name and version, such as `Debian GNU/Linux 12 (bookworm)`.
    pub os_release: String,
    pub cpu_count: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// File systems that Muster uses.
    pub disk: Vec<Disk>,
    /// Absent while the engine does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker: Option<DockerFacts>,
    /// WireGuard support.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wg: Option<WireGuardFacts>,
    /// Publicly routable addresses.
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub public_ips: Vec<IpAddr>,
    /// Other addresses.
    #[cfg_attr(test, schema(value_type = Vec<String>))]
    pub private_ips: Vec<IpAddr>,
    /// Virtualization type, such as `none`, `kvm` or `lxc`.
    pub virtualization: String,
    /// Whether the agent can be an ingress host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ingress: bool,
    /// Whether the agent honours a replica's `wait_for_server`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wait_for_server: bool,
    /// Whether the agent honours a replica's `telemetry` and the ingress's `exports`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub telemetry: bool,
    /// Whether the agent speaks the published wire format, which has fewer features.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub published_format: bool,
}

/// A file system.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Disk {
    /// Mount point.
    pub mount: String,
    pub total_bytes: u64,
    /// Bytes available to the agent.
    pub free_bytes: u64,
    /// File system type.
    pub fs: String,
}

/// The container engine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct DockerFacts {
    pub version: String,
    /// Oldest supported API version.
    pub api_min: String,
    /// Newest supported API version.
    pub api_max: String,
    /// Negotiated API version.
    pub api: String,
    pub storage_driver: String,
    /// `iptables` or `nftables`.
    pub firewall_backend: String,
    /// `1` or `2`.
    pub cgroup_version: String,
    /// Whether containers keep running when the engine stops.
    pub live_restore: bool,
    /// The engine's data directory.
    pub root_dir: String,
    /// Where containerd keeps the images; absent unless the engine uses the containerd image store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub containerd_root: Option<String>,
    /// Whether the host permits host access. Absent from agents that support neither it nor engine overrides,
    /// mount options and uploads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_access: Option<bool>,
}

impl DockerFacts {
    /// The directory that holds images and the build cache.
    pub fn image_dir(&self) -> &str {
        self.containerd_root.as_deref().unwrap_or(&self.root_dir)
    }
}

/// A host's WireGuard support.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct WireGuardFacts {
    /// `kernel`, `userspace` or `none`.
    pub mode: String,
    /// The largest tunnel MTU that the host's interfaces carry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
}

/// A summary of the unmanaged resources on a host: counts, ports and CIDR blocks. They are never modified.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Foreign {
    /// Containers without our labels.
    pub containers: u32,
    /// Networks without our labels.
    pub networks: u32,
    /// Ports with a listener.
    pub ports: Vec<u16>,
    /// CIDR blocks in use outside Muster's networks, truncated to the protocol limit. Older agents omit them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blocks: Vec<UsedSubnet>,
}

/// A CIDR block that an unmanaged resource on a host uses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct UsedSubnet {
    /// The kind of resource that uses it.
    pub by: SubnetUser,
    pub block: String,
    /// The name of the network or interface.
    #[serde(default)]
    pub name: String,
}

/// The kind of resource that uses a CIDR block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SubnetUser {
    /// An engine network. The engine rejects overlapping networks.
    Network,
    /// An address of an interface.
    Interface,
    /// A route.
    Route,
    /// A value from a newer version.
    #[serde(other)]
    Unknown,
}

/// Response to `hello` (CONNECT-4).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct HelloAck {
    /// Correlates the logs of both sides.
    pub session_id: SessionId,
    /// Must be persisted before anything is applied, and presented in the next `hello` (R12).
    pub session_secret: Secret,
    /// The negotiated version.
    pub protocol: ProtocolVersion,
    /// Features that both sides support.
    #[serde(default)]
    pub features: Vec<String>,
    /// The server's clock, RFC 3339 (R9).
    pub time_at: String,
    #[serde(default)]
    pub intervals: Intervals,
    #[serde(default)]
    pub limits: Limits,
    /// Spread of the reconnects after a restart, in milliseconds (R17).
    #[serde(default)]
    pub reconnect_spread_ms: u64,
    /// A message for the host's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
}

/// Protocol intervals, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Intervals {
    /// Ping interval of both sides (CONNECT-5).
    pub ping_ms: u64,
    /// Idle timeout (CONNECT-5).
    pub dead_ms: u64,
    /// Interval between `metrics` messages (REQ-8).
    pub metrics_ms: u64,
    /// Interval between periodic reconciliations (STATE-9).
    pub reconcile_ms: u64,
    /// Minimum interval between `replica_status` messages.
    pub status_ms: u64,
}

impl Default for Intervals {
    fn default() -> Self {
        Self { ping_ms: 20_000, dead_ms: 60_000, metrics_ms: 30_000, reconcile_ms: 30_000, status_ms: 1_000 }
    }
}

/// Limits announced by the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Limits {
    /// Maximum message size (REQ-11).
    pub max_message_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { max_message_bytes: 16 * 1024 * 1024 }
    }
}

/// Application-level ping. Unlike a WebSocket ping, it is answered by the reconcile task (R18).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Ping {
    pub seq: u64,
    /// The sender's clock in microseconds, from an arbitrary origin.
    pub t_us: u64,
}

/// Response to `ping`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Pong {
    /// Echoed from the ping.
    pub seq: u64,
    /// Echoed from the ping.
    pub t_us: u64,
    /// Delay of the last reconciliation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reconcile_lag_ms: Option<u64>,
}

/// Announces a graceful disconnect.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Goodbye {
    /// Human-readable reason.
    pub reason: String,
    /// Delay before reconnecting (R17).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reconnect_after_ms: Option<u64>,
}

/// A new host token (TOKEN-1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TokenRotate {
    pub host_token: Secret,
    /// How long the old token stays valid after the response (TOKEN-2).
    pub grace_ms: u64,
}

/// Whether the new token is on disk (TOKEN-3).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TokenRotated {
    pub ok: bool,
    /// Set if `ok` is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
