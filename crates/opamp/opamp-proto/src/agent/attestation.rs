//! The session's part of message attestation. Its driver checks each message, because that needs cryptography and the
//! time of day, and passes on [`super::Input::Attested`] or [`super::Input::AttestationFailed`].
//!
//! Specification: [Message Attestation](https://opentelemetry.io/docs/specs/opamp/#message-attestation).

use super::{AgentSession, Failure};
use crate::moment::Moment;
use crate::wire::AgentCapabilities as Bit;

impl AgentSession {
    /// Asks the server to sign its messages, and refuses [`super::Input::Received`] from then on. Call it before
    /// [`super::Input::Start`]. `needs_anchor` asks for the server's root; call it again without, once that is stored.
    pub fn require_attestation(&mut self, needs_anchor: bool) {
        let features = self.features.with(Bit::RequiresPayloadTrustVerification);
        self.set_features(match needs_anchor {
            true => features.with(Bit::AcceptsPayloadTrustAnchorTofu),
            false => features.without(Bit::AcceptsPayloadTrustAnchorTofu),
        });
    }

    /// Whether a message from the server would be processed. One that arrives while the connection closes is not.
    pub fn accepts_messages(&self) -> bool {
        self.link.accepts_messages()
    }

    pub(super) fn attestation_failed(&mut self, now: Moment, cause: &str) {
        if !self.link.accepts_messages() {
            return self.handle_disconnect_response(now);
        }
        self.abandon_exchange(now, &Failure::Protocol(format!("message attestation failed: {cause}")));
    }
}
