//! Message attestation: which messages are signed, and which of them carry the certificate chain. It is decided for each
//! agent, since a gateway's connection carries both kinds. An agent that does not ask never touches the signer's lock.
//!
//! Specification: [Message Attestation](https://opentelemetry.io/docs/specs/opamp/#message-attestation).

use std::num::NonZeroU32;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use opamp_attestation::{Certificates, Signer};
use opamp_proto::wire::{self, AgentCapabilities as Bit, SignedServerToAgent};
use opamp_proto::{AgentCapabilities, ServerCapabilities};

/// What an agent's capabilities ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attestation {
    Off,
    Required,
    /// Required, by an agent that still needs the root.
    FirstUse,
}

impl Attestation {
    pub(crate) const fn of(capabilities: AgentCapabilities) -> Self {
        if !capabilities.has(Bit::RequiresPayloadTrustVerification) {
            Self::Off
        } else if capabilities.has(Bit::AcceptsPayloadTrustAnchorTofu) {
            Self::FirstUse
        } else {
            Self::Required
        }
    }
}

/// Identifies a chain, so that a session can remember which one its agent has.
pub(crate) type ChainNumber = NonZeroU32;

/// The server's current signer.
#[derive(Default)]
pub(crate) struct SignerSlot(RwLock<Option<(Arc<Signer>, ChainNumber)>>);

impl SignerSlot {
    pub(crate) fn set(&self, signer: Arc<Signer>) {
        let mut slot = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let number = match &*slot {
            Some((old, number)) if old.chain_pem() == signer.chain_pem() => *number,
            Some((_, number)) => number.checked_add(1).unwrap_or(ChainNumber::MIN),
            None => ChainNumber::MIN,
        };
        *slot = Some((signer, number));
    }

    pub(crate) fn get(&self) -> Option<(Arc<Signer>, ChainNumber)> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// How to sign for an agent; `None` if it does not ask, or if the server has no signer.
    pub(crate) fn signing(&self, attestation: Attestation) -> Option<Signing> {
        let certificates = match attestation {
            Attestation::Off => return None,
            Attestation::Required => Certificates::Chain,
            Attestation::FirstUse => Certificates::ChainAndAnchor,
        };
        let (signer, chain) = self.get()?;
        Some(Signing { signer, chain, certificates })
    }
}

/// Signs one message. It holds one signer, so that a rotation cannot separate a signature from its chain.
pub(crate) struct Signing {
    signer: Arc<Signer>,
    chain: ChainNumber,
    certificates: Certificates,
}

impl Signing {
    /// Records that the agent gets the chain with this message, and returns whether it had it already.
    pub(crate) fn mark_sent(&self, sent: &mut Option<ChainNumber>) -> bool {
        sent.replace(self.chain) == Some(self.chain) && self.certificates == Certificates::Chain
    }

    pub(crate) fn omit_chain(&mut self) {
        self.certificates = Certificates::None;
    }

    pub(crate) fn sign(&self, payload: Bytes) -> SignedServerToAgent {
        self.signer.sign(payload, self.certificates)
    }
}

/// The capabilities of a signed message. Unspecified ones stay so, because one bit would replace all the others.
pub(crate) const fn with_offer(capabilities: ServerCapabilities) -> ServerCapabilities {
    if capabilities.is_unspecified() {
        return capabilities;
    }
    capabilities.with(wire::ServerCapabilities::OffersPayloadTrustVerification)
}
