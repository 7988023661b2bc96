//! The control plane's model of an agent: the summary shown in lists, and everything that it reported. The database row
//! is in `fleet-store`, and the JSON in `fleet-api`.

use bytes::Bytes;
use model::attribute::Attributes;
use model::credential::CredentialId;
use model::label::Labels;
use model::time::RunningTime;
use opamp_proto::{AgentCapabilities, InstanceUid, Part};

use crate::remote_config::RemoteConfigState;
use crate::state::{ConnectionState, Transport};

/// Values of well-known attributes (DESC-2, DESC-3). An empty string means not reported.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentFacts {
    /// `service.name`.
    pub name: String,
    /// `service.namespace`.
    pub namespace: String,
    /// `service.version`.
    pub version: String,
    /// `service.instance.id`.
    pub instance_id: String,
    /// `host.name`.
    pub host: String,
    /// `host.id`.
    pub host_id: String,
    /// `os.type`.
    pub os: String,
}

impl From<&Attributes> for AgentFacts {
    fn from(attributes: &Attributes) -> Self {
        let mut facts = Self::default();
        for attribute in attributes.iter() {
            let fact = match attribute.key.as_str() {
                "service.name" => &mut facts.name,
                "service.namespace" => &mut facts.namespace,
                "service.version" => &mut facts.version,
                "service.instance.id" => &mut facts.instance_id,
                "host.name" => &mut facts.host,
                "host.id" => &mut facts.host_id,
                "os.type" => &mut facts.os,
                _ => continue,
            };
            if fact.is_empty() {
                *fact = attribute.value.to_string();
            }
        }
        facts
    }
}

/// One row of an agent list.
#[derive(Debug, Clone, PartialEq)]
pub struct AgentSummary {
    pub uid: InstanceUid,
    /// Derived from its attributes.
    pub facts: AgentFacts,
    /// Derived from the owner's epoch and the marks in the row.
    pub state: ConnectionState,
    /// Its current or last transport.
    pub transport: Transport,
    /// Its current or last `address:port`, or empty if unknown.
    pub peer_address: String,
    /// Start of the session, or `None` if disconnected.
    pub connected_since: Option<RunningTime>,
    /// Time of its last message. For a connected agent this is the last stored write. Heartbeats are not stored, so
    /// only its server has the exact time.
    pub last_seen: RunningTime,
    /// When the session ended; `None` when it is connected.
    pub disconnected_at: Option<RunningTime>,
    /// `None` when it reported no health.
    pub healthy: Option<bool>,
    /// The status text of its health.
    pub health_status: String,
    /// `None` if it reported no remote configuration status.
    pub remote_config: Option<RemoteConfigState>,
    /// As reported, including unknown bits.
    pub capabilities: AgentCapabilities,
    /// The agent that replaced it.
    pub replaced_by: Option<InstanceUid>,
    /// The agent that it replaced.
    pub replaces: Option<InstanceUid>,
    /// Labels set by operators.
    pub labels: Labels,
}

/// Everything stored about an agent.
#[derive(Debug, Clone, PartialEq)]
pub struct AgentDetail {
    /// The fields shown in lists.
    pub summary: AgentSummary,
    /// The last sequence number (SEQ-1).
    pub sequence_num: u64,
    /// When its row was created.
    pub first_seen: RunningTime,
    /// When it was bound to its current credential.
    pub enrolled_at: RunningTime,
    /// The credential that it is bound to.
    pub credential: CredentialRef,
    /// What it reported, encoded.
    pub parts: AgentParts,
}

/// A reference to a credential, for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialRef {
    pub id: CredentialId,
    /// The label that the operator gave it.
    pub label: String,
}

/// The parts of AgentToServer that status compression can omit, encoded as received (COMP-3, INTEROP-4). A part is
/// `None` if the agent never sent it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentParts([Option<Bytes>; 8]);

impl AgentParts {
    pub fn get(&self, part: Part) -> Option<&Bytes> {
        self.0[part as usize].as_ref()
    }

    /// Sets or removes a part.
    pub fn set(&mut self, part: Part, bytes: Option<Bytes>) {
        self.0[part as usize] = bytes;
    }

    /// Returns the parts with `part` set.
    #[must_use]
    pub fn with(mut self, part: Part, bytes: impl Into<Bytes>) -> Self {
        self.set(part, Some(bytes.into()));
        self
    }

    /// Iterates over the parts that are present.
    pub fn iter(&self) -> impl Iterator<Item = (Part, &Bytes)> {
        Part::ALL.into_iter().filter_map(|part| self.get(part).map(|bytes| (part, bytes)))
    }

    /// Whether no part is present.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }
}
