//! /api/v1/host-upgrades: replacing the agent binary on hosts, in waves.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// An agent binary that was uploaded with `PUT /agent-binaries/{sha256}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AgentBinary {
    /// The architecture, such as `x86_64` or `aarch64`.
    pub arch: String,
    /// SHA-256 of the file, in lowercase hexadecimal.
    pub sha256: String,
    /// The content of its `.minisig` file.
    pub signature: String,
}

/// Body of `POST /host-upgrades`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct NewHostUpgrade {
    /// One binary per architecture.
    pub binaries: Vec<AgentBinary>,
    /// Host names or IDs, in the order to upgrade them. Default: all hosts, by name.
    pub hosts: Vec<String>,
    /// Maximum number of hosts per wave. Default: 50.
    pub batch_size: Option<u32>,
    /// Time allowed for a new agent to connect before its host rolls back, 10 to 3600 seconds. Default: 120.
    pub timeout_seconds: Option<u32>,
    /// Returns the plan and changes nothing. The binaries need not be uploaded.
    pub dry_run: bool,
}

/// An upgrade of several hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct HostUpgrade {
    /// Upgrade ID; 0 in a dry run.
    pub id: u64,
    /// `running`, `done`, `failed` or `cancelled`.
    #[schema(value_type = states::UpgradeState)]
    pub state: String,
    /// The binaries.
    pub binaries: Vec<AgentBinary>,
    /// Its hosts, in order.
    pub hosts: Vec<UpgradedHost>,
    /// Who started it.
    pub created_by: String,
    /// When it started (RFC 3339).
    pub created_at: String,
    /// When it ended (RFC 3339).
    #[schema(required)]
    pub finished_at: Option<String>,
}

/// One host in an upgrade.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UpgradedHost {
    /// The host's ID.
    pub id: String,
    /// The host's name.
    pub name: String,
    /// `pending`, `downloading`, `restarting`, `upgraded`, `unchanged`, `skipped`, `failed` or `rolled_back`.
    #[schema(value_type = states::HostUpgradeState)]
    pub state: String,
    /// Its wave, from 1, once it has started.
    #[schema(required)]
    pub wave: Option<u32>,
    /// The agent's version when the upgrade started.
    pub from_version: String,
    /// The version of the new binary, once the host has verified it.
    #[schema(required)]
    pub to_version: Option<String>,
    /// Why it was skipped, failed or rolled back.
    #[schema(required)]
    pub reason: Option<String>,
}

/// A list of upgrades.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct HostUpgradeList {
    /// The last 20, newest first.
    pub items: Vec<HostUpgrade>,
}
