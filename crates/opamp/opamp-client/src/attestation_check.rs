//! Checks each message from the server before the session sees it, and keeps the trust anchor of trust on first use.
//!
//! Specification: [Trust On First Use](https://opentelemetry.io/docs/specs/opamp/#trust-on-first-use-tofu).

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use opamp_attestation::{AttestationError, Recipient, TrustAnchor, Verifier};
use opamp_proto::agent::{AgentSession, Transport};
use opamp_proto::frame;
use opamp_proto::wire::ServerToAgent;

use crate::Endpoint;
use crate::storage::{Storage, with_storage};

/// Where the trust anchor comes from.
pub(crate) enum AnchorSource {
    Configured(TrustAnchor),
    FirstUse,
}

pub(crate) struct AttestationCheck {
    verifier: Verifier,
    storage: Arc<Mutex<dyn Storage>>,
}

impl AttestationCheck {
    pub(crate) async fn start(
        source: AnchorSource,
        session: &mut AgentSession,
        storage: Arc<Mutex<dyn Storage>>,
    ) -> Result<Self, String> {
        let provider = outbound::trust::provider().map_err(|error| error.to_string())?;
        let anchor = match source {
            AnchorSource::Configured(anchor) => Some(anchor),
            AnchorSource::FirstUse => load_anchor(&storage).await?,
        };
        session.require_attestation(anchor.is_none());
        Ok(Self { verifier: Verifier::new(anchor, &provider), storage })
    }

    /// Forgets the server's chain, for a new connection.
    pub(crate) fn reset(&mut self) {
        self.verifier.reset();
    }

    /// Returns the message in a payload that came from `endpoint`.
    pub(crate) async fn open(
        &mut self,
        session: &mut AgentSession,
        endpoint: &Endpoint,
        payload: &[u8],
    ) -> Result<ServerToAgent, AttestationError> {
        let data = match endpoint.transport() {
            Transport::WebSocket => frame::data(payload).map_err(|_| AttestationError::Malformed)?,
            Transport::Http => payload,
        };
        let recipient =
            Recipient { instance_uid: session.instance_uid(), host: endpoint.host(), now: SystemTime::now() };
        // A copy, so that an anchor that cannot be stored is not trusted either.
        let mut verifier = self.verifier.clone();
        let message = verifier.open(data, &recipient)?;
        if let (None, Some(anchor)) = (self.verifier.anchor(), verifier.anchor()) {
            let pem = anchor.pem().to_owned();
            with_storage(&self.storage, move |storage| storage.save_trust_anchor(pem.as_bytes()))
                .await
                .map_err(AttestationError::AnchorNotStored)?;
            tracing::info!(%endpoint, "stored the server's trust anchor on first use");
            session.require_attestation(false);
        }
        self.verifier = verifier;
        Ok(message)
    }
}

/// A damaged anchor is an error, because starting without one would trust whoever answers next.
async fn load_anchor(storage: &Arc<Mutex<dyn Storage>>) -> Result<Option<TrustAnchor>, String> {
    let Some(pem) = with_storage(storage, |storage| storage.load_trust_anchor()).await? else {
        return Ok(None);
    };
    match TrustAnchor::from_pem(&pem) {
        Ok(anchor) => Ok(Some(anchor)),
        Err(error) => {
            Err(format!("{error}; restore the stored trust anchor, or delete it to trust the server anew"))
        }
    }
}
