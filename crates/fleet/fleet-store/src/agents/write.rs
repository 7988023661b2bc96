//! Agent write requests from the control plane. `apply` executes them.

use bytes::Bytes;
use fleet_model::{AgentParts, Transport};
use model::{RunningTime, SessionEpoch};
use opamp_proto::{AgentCapabilities, InstanceUid, Part};

/// A change to one agent. `None` fields are left unchanged (S2).
#[derive(Debug, Clone, PartialEq)]
pub struct AgentWrite {
    pub uid: InstanceUid,
    /// The writing session. The write is dropped if a newer session owns the row.
    pub epoch: SessionEpoch,
    /// Time of the agent's last message. Only written together with other changes.
    pub last_seen: RunningTime,
    /// Its last sequence number. Only written together with other changes.
    pub sequence_num: u64,
    pub capabilities: Option<AgentCapabilities>,
    /// Set for a new session; clears the previous session's marks.
    pub session: Option<SessionStart>,
    /// A change of the session's state.
    pub mark: Option<PresenceChange>,
    /// The encoded parts that changed.
    pub parts: AgentParts,
}

/// Details of a new session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionStart {
    pub transport: Transport,
    /// `address:port`.
    pub peer_address: String,
    pub since: RunningTime,
}

/// A change of a session's connection state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PresenceChange {
    /// Overdue since this time.
    Silent(RunningTime),
    /// A silent agent sent a message.
    Resumed,
    /// The session ended at this time.
    Disconnected(RunningTime),
    /// The session ended gracefully at this time.
    Departed(RunningTime),
}

impl AgentWrite {
    /// Creates an empty write.
    pub fn new(uid: InstanceUid, epoch: SessionEpoch, last_seen: RunningTime) -> Self {
        Self {
            uid,
            epoch,
            last_seen,
            sequence_num: 0,
            capabilities: None,
            session: None,
            mark: None,
            parts: AgentParts::default(),
        }
    }

    /// Returns the remote configuration status, if that is the only change.
    pub(super) fn only_status(&self) -> Option<&Bytes> {
        let is_alone = self.capabilities.is_none() && self.session.is_none() && self.mark.is_none();
        let mut parts = self.parts.iter();
        match (is_alone, parts.next(), parts.next()) {
            (true, Some((Part::RemoteConfigStatus, bytes)), None) => Some(bytes),
            _ => None,
        }
    }

    /// Whether it changes nothing, as for a heartbeat. Such writes are skipped.
    pub fn is_empty(&self) -> bool {
        self.capabilities.is_none() && self.session.is_none() && self.mark.is_none() && self.parts.is_empty()
    }
}

/// The result of a batch of writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WriteReport {
    /// Rows that were written.
    pub written: usize,
    /// Writes that were skipped because they changed nothing.
    pub unchanged: usize,
    /// Writes from superseded sessions.
    pub stale: usize,
    /// The stale writes whose agent has a later session on another server.
    pub superseded: Vec<(InstanceUid, SessionEpoch)>,
    /// Sessions on other live servers that were still open when a write replaced them.
    pub moved: Vec<(InstanceUid, SessionEpoch)>,
    /// Agents without a row: never enrolled, or forgotten since. They must enrol again.
    pub unknown: Vec<InstanceUid>,
    /// Replacements that were detected.
    pub replaced: Vec<Replaced>,
}

/// A new agent and the old one that it replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replaced {
    pub old: InstanceUid,
    pub new: InstanceUid,
}
