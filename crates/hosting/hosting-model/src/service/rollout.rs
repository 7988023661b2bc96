//! Scale, placement, dependencies and update strategy of a service.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The replica count of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Scale {
    /// A fixed count, up to `MAX_REPLICAS`.
    Replicas {
        /// May be 0.
        count: u32,
    },
    /// At most one replica at any time, even during an update or while its host is unresponsive.
    Singleton,
    /// One on every host that the placement matches.
    Global,
}

impl Scale {
    /// How many replicas; per host for a global service.
    pub const fn count(self) -> u32 {
        match self {
            Self::Replicas { count } => count,
            Self::Singleton | Self::Global => 1,
        }
    }
}

/// Constraints on the hosts that a service runs on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Placement {
    /// Only on the host of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Only on hosts that match this selector, in `Selector::parse` syntax.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Only on hosts that have one of these label sets: the deployer's scope. Empty means unrestricted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scope: Vec<model::scope::LabelSet>,
    /// How replicas are spread. `None` prefers hosts that already run the project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<Spread>,
    /// Free resources required on a host.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub reserve: Reservation,
    /// After a failover the replacement stays, even if the original returns healthy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_replacement: bool,
    /// Its replicas may start beside any other container that writes to the same volumes and host paths.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share_volumes: bool,
    /// Its names resolve to the replicas' own addresses instead of stable ones (`endpoint_mode: dnsrr`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub direct_addresses: bool,
}

/// The dimension across which replicas are spread evenly, capacity permitting. Serialized as in Compose files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Spread {
    Hosts,
    /// Across the values of this host label.
    Label(String),
}

impl From<String> for Spread {
    fn from(text: String) -> Self {
        if text == HOSTS { Self::Hosts } else { Self::Label(text) }
    }
}

impl From<Spread> for String {
    fn from(spread: Spread) -> Self {
        spread.to_string()
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hosts => f.write_str(HOSTS),
            Self::Label(key) => f.write_str(key),
        }
    }
}

/// The Compose value for `Spread::Hosts`, which shadows a label of that name.
const HOSTS: &str = "host";

/// Resources reserved per replica. `None` reserves nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Reservation {
    /// CPU in millicores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_millis: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

/// The most replicas that are replaced at once unless the file says otherwise.
const MAX_DEFAULT_BATCH: u32 = 10;

/// Rolling update settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub order: Order,
    /// See [`Self::batch`]. 0 means all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parallelism: Option<u32>,
    /// Timeout for a new replica to become ready. `None` allows five minutes, and what its health check needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    /// Whether it replaces replicas that kept running. Exiting with 0 at startup is then a failure, not completion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_running: bool,
    /// How long a new replica must stay up before the deployment goes on. `None` applies a default to updates without
    /// a health check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitor_ms: Option<u64>,
    /// Whether a release that fails stays in place, once it has replaced a replica.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_failed: bool,
    /// Whether its data is backed up before a migration or a new image. `None` backs up a recognised database or a
    /// scheduled volume, and requires only the latter's backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<bool>,
    /// Whether a database changes its major version by dump and reload. `None` does so where it cannot in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reload: Option<bool>,
}

impl Update {
    /// The default settings with this order.
    pub const fn new(order: Order) -> Self {
        Self {
            order,
            parallelism: None,
            deadline_ms: None,
            replaces_running: false,
            monitor_ms: None,
            keeps_failed: false,
            backup: None,
            reload: None,
        }
    }

    /// How many of `count` replicas may start beside their predecessors at once, after the first new one serves.
    pub fn batch(self, count: u32) -> u32 {
        let batch = match self.parallelism {
            _ if self.order == Order::StopFirst => 1,
            Some(0) => count,
            Some(batch) => batch,
            None => MAX_DEFAULT_BATCH,
        };
        batch.min(count.saturating_sub(1)).max(1)
    }
}

/// Update order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// The new replica starts; when it is ready, the old one stops.
    StartFirst,
    /// The old replica stops, then the new one starts.
    StopFirst,
}

impl Order {
    /// Returns the name used in files and the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::StartFirst => "start_first",
            Self::StopFirst => "stop_first",
        }
    }
}

/// A service that must start first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// Its name in the project.
    pub service: String,
    pub condition: Condition,
}

/// The state that a dependency must reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, PartialOrd, Ord)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// Its replicas run.
    Started,
    /// Its replicas are healthy.
    Healthy,
    /// Its replicas have exited with 0.
    Completed,
}
