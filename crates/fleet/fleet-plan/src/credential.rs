//! The credential in an offer of connection settings.

use opamp_proto::wire::TlsCertificate;

/// A credential to merge into one agent's OpAMP connection settings. It overrides the assigned settings.
#[derive(Clone, Default, PartialEq)]
pub struct OfferedCredential {
    pub certificate: Option<TlsCertificate>,
    /// The value of the Authorization header; by default the one that the agent presented.
    pub authorization: Option<String>,
    /// The endpoint if none is assigned; empty for the one that the agent uses.
    pub endpoint: String,
    /// Whether the agent has yet to use it. Only a pending credential causes an offer.
    pub pending: bool,
}

impl std::fmt::Debug for OfferedCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OfferedCredential").field("pending", &self.pending).finish_non_exhaustive()
    }
}
