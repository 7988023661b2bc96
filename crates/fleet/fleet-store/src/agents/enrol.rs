//! Enrolment binds an `instance_uid` to the credential that it presented and creates the agent's row.

use model::{CredentialId, RunningTime};

use super::write::AgentWrite;

/// An agent that presents a credential.
#[derive(Debug, Clone, PartialEq)]
pub struct Enrolment {
    pub credential: CredentialId,
    pub now: RunningTime,
    /// Its first state, written in the same transaction as the new row. Ignored for a known agent.
    pub first: AgentWrite,
}

/// The result of an enrolment. Only `Enrolled` and `Rebound` change the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnrolOutcome {
    /// A new agent: its row was created with its first state and bound to the credential. Durable.
    Enrolled,
    /// A known agent whose credential was revoked, rebound to this one. Durable; its state is not written.
    Rebound {
        /// The credential that was revoked.
        from: CredentialId,
    },
    /// A known agent that is already bound to this credential. Its state is not written.
    Known,
    /// A known agent that is bound to another valid credential. It must be refused.
    BoundToOther {
        /// The credential that it is bound to.
        credential: CredentialId,
    },
    /// The credential has expired and the agent is new, or bound to another one. It must be refused.
    Expired,
    /// The credential was revoked. The agent must be refused.
    Revoked,
    /// There is no such credential.
    NoCredential,
}

impl EnrolOutcome {
    /// Whether the agent is admitted.
    pub const fn is_admitted(self) -> bool {
        matches!(self, Self::Enrolled | Self::Rebound { .. } | Self::Known)
    }
}
