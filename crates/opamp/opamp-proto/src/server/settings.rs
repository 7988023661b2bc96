//! Session settings: the agent's transport, and settings shared by all sessions of a server.

use std::time::Duration;

use crate::capabilities::ServerCapabilities;
use crate::wire;

/// How the agent is connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Transport {
    /// A message can be pushed at any time.
    WebSocket,
    /// A message waits for the next request.
    Http,
}

/// Settings shared by all sessions of a server.
#[derive(Debug, Clone)]
pub struct SessionSettings {
    /// The server's capabilities. AcceptsStatus is always added, and bits that this version does not define are never
    /// sent. OffersPayloadTrustVerification is left to the code that signs.
    pub capabilities: ServerCapabilities,
    /// Retry interval for an unanswered ReportFullState request on a WebSocket.
    pub full_state_pause: Duration,
}

impl Default for SessionSettings {
    fn default() -> Self {
        use wire::ServerCapabilities as Bit;
        Self {
            capabilities: [Bit::AcceptsStatus, Bit::OffersRemoteConfig, Bit::AcceptsEffectiveConfig]
                .into_iter()
                .collect(),
            full_state_pause: Duration::from_secs(30),
        }
    }
}

impl SessionSettings {
    /// The capabilities as sent: the defined bits, plus AcceptsStatus.
    pub fn announced(&self) -> ServerCapabilities {
        let known = self.capabilities.bits() & !self.capabilities.unknown_bits();
        ServerCapabilities::from_bits(known)
            .with(wire::ServerCapabilities::AcceptsStatus)
            .without(wire::ServerCapabilities::OffersPayloadTrustVerification)
    }
}
