//! A host that runs containers for a lost server hands them over to a new one. It joins with [`PreviousHost`], and then
//! sends a [`Handover`] with its new token. Only then does it change its identity, so a refusal changes nothing.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::DesiredState;
use crate::id::HostId;
use crate::records::KeptRecord;

/// Path of the endpoint (POST), which takes a host token.
pub const PATH: &str = "/api/agent/v1/handover";
/// Maximum size of a [`Handover`] in bytes.
pub const MAX_BYTES: usize = 128 << 20;
/// How much of a server backup is sent. Its index comes first.
pub const BACKUP_HEAD_BYTES: u64 = 2 << 20;

/// What a machine was to its previous server. Its containers, networks and volumes have that ID in a label.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PreviousHost {
    pub host_id: HostId,
    #[cfg_attr(test, schema(value_type = String))]
    pub mesh_ip: Ipv4Addr,
    /// The epoch of its last state, if it has left its server. That server admits it as a new host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_epoch: Option<String>,
}

/// All that a host has from its previous server. It can read only the state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Handover {
    /// The last state that it applied.
    pub state: DesiredState,
    pub records: Vec<KeptRecord>,
    /// The start of the latest backup of each installation, in base64.
    pub backup_heads: Vec<String>,
}

/// Response to a [`Handover`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HandoverReport {
    /// The hosts that must be handed over too, before the server sends any of them a state.
    pub awaited: Vec<String>,
    pub projects: Vec<ProjectReport>,
    /// What no host had, and belongs to no single project.
    pub lost: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectReport {
    pub name: String,
    pub outcome: ProjectOutcome,
    /// What it lacks, or why it is unmanaged.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProjectOutcome {
    /// Its record has opened, and agrees with what runs.
    Recorded,
    /// Its services are derived from the hosts' states.
    Rebuilt,
    /// Its containers keep running, and their hosts stay held.
    #[serde(other)]
    Unmanaged,
}
