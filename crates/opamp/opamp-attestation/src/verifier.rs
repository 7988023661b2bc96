//! The agent's side: checks each message from the server. A refused message changes nothing, not even the pinned chain.
//!
//! Specification: [Failure Modes](https://opentelemetry.io/docs/specs/opamp/#failure-modes).

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use opamp_proto::InstanceUid;
use opamp_proto::envelope::Envelope;
use opamp_proto::wire::{Message, ServerToAgent, SignedServerToAgent, TrustChainResponse};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};

use crate::chain::{Chain, invalid};
use crate::{AttestationError, TrustAnchor, certificate};

/// The agent that receives a message.
#[derive(Debug, Clone, Copy)]
pub struct Recipient<'a> {
    /// Its current `instance_uid`.
    pub instance_uid: InstanceUid,
    /// The DNS name or IP address that it is connected to, without a port or brackets.
    pub host: &'a str,
    /// The time on its clock.
    pub now: SystemTime,
}

/// Checks the messages of one agent.
#[derive(Debug, Clone)]
pub struct Verifier {
    algorithms: WebPkiSupportedAlgorithms,
    anchor: Option<Arc<TrustAnchor>>,
    pinned: Option<Arc<Pinned>>,
    /// Where the last accepted message was addressed. After a rename, the server uses it until it hears the new one.
    last_uid: Option<InstanceUid>,
}

/// A validated chain, as the server sent it.
#[derive(Debug)]
struct Pinned {
    received: Bytes,
    chain: Chain,
    anchor: Arc<TrustAnchor>,
}

impl Verifier {
    /// Without an anchor, it trusts the root that comes with the first valid message. Store [`Self::anchor`] before you
    /// act on that message.
    pub fn new(anchor: Option<TrustAnchor>, provider: &CryptoProvider) -> Self {
        Self {
            algorithms: provider.signature_verification_algorithms,
            anchor: anchor.map(Arc::new),
            pinned: None,
            last_uid: None,
        }
    }

    /// The trust anchor. Once there is one, no message changes it.
    pub fn anchor(&self) -> Option<&TrustAnchor> {
        self.anchor.as_deref()
    }

    /// Forgets the chain. Call it for each new WebSocket.
    pub fn reset(&mut self) {
        self.pinned = None;
    }

    /// Returns the message, if it is a heartbeat response or validly signed for this agent. `data` has no WebSocket header.
    pub fn open(
        &mut self,
        data: &[u8],
        recipient: &Recipient<'_>,
    ) -> Result<ServerToAgent, AttestationError> {
        let envelope = match Envelope::decode(data).map_err(|_| AttestationError::Malformed)? {
            Envelope::Signed(envelope) => envelope,
            Envelope::Heartbeat(uid) => {
                self.last_uid = Some(self.check_uid(uid.as_bytes(), recipient)?);
                return Ok(ServerToAgent::acknowledge(uid));
            }
            Envelope::Unsigned => return Err(AttestationError::Unsigned),
        };
        let SignedServerToAgent { payload, signature, trust_chain_response } = envelope;
        let pinned = self.chain(trust_chain_response, recipient.now)?;
        pinned.chain.validity.check(recipient.now)?;
        // Checked each time, because a redirect or new settings can change the host between two HTTP requests.
        if !pinned.chain.covers(recipient.host) {
            let names = pinned.chain.names.iter().take(16).cloned().collect();
            return Err(AttestationError::WrongHost { host: recipient.host.to_owned(), names });
        }
        if signature.is_empty() {
            return Err(AttestationError::NoSignature);
        }
        pinned.chain.verify(&payload, &signature)?;
        let message = ServerToAgent::decode(payload).map_err(|_| AttestationError::Malformed)?;
        self.last_uid = Some(self.check_uid(&message.instance_uid, recipient)?);
        self.anchor = Some(pinned.anchor.clone());
        self.pinned = Some(pinned);
        Ok(message)
    }

    fn check_uid(&self, uid: &[u8], recipient: &Recipient<'_>) -> Result<InstanceUid, AttestationError> {
        match InstanceUid::try_from_slice(uid) {
            Ok(uid) if uid == recipient.instance_uid || Some(uid) == self.last_uid => Ok(uid),
            _ => Err(AttestationError::OtherAgent),
        }
    }

    /// The chain to check a message with: the pinned one, unless the message brings another.
    fn chain(
        &self,
        response: Option<TrustChainResponse>,
        now: SystemTime,
    ) -> Result<Arc<Pinned>, AttestationError> {
        let response = response.unwrap_or_default();
        if !response.error_message.is_empty() {
            return Err(AttestationError::Server(response.error_message.chars().take(300).collect()));
        }
        let received = response.certificate_chain;
        if let Some(pinned) = &self.pinned
            && (received.is_empty() || received == pinned.received)
        {
            return Ok(pinned.clone());
        }
        let certificates = certificate::from_pem(&received).map_err(invalid)?;
        let (leaf, issuers) = certificates.split_last().ok_or(AttestationError::NoChain)?;
        let anchor = match &self.anchor {
            Some(anchor) => anchor.clone(),
            None if response.tofu_trust_anchor.is_empty() => return Err(AttestationError::NoAnchor),
            None => Arc::new(TrustAnchor::from_pem(&response.tofu_trust_anchor)?),
        };
        let chain = Chain::validate(leaf, issuers, &anchor, self.algorithms, now)?;
        Ok(Arc::new(Pinned { received, chain, anchor }))
    }
}
