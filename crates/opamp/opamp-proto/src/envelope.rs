//! Tells apart what an agent that requires message attestation can receive. `opamp-attestation` checks the signatures.
//!
//! Specification: [Heartbeat Response Exemption](https://opentelemetry.io/docs/specs/opamp/#heartbeat-response-exemption).

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};

use crate::uid::InstanceUid;
use crate::wire::{ServerToAgent, SignedServerToAgent};

/// A message from a server, before any signature is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Envelope {
    /// A SignedServerToAgent.
    Signed(SignedServerToAgent),
    /// A ServerToAgent with nothing but this `instance_uid`, which needs no signature.
    Heartbeat(InstanceUid),
    /// Any other ServerToAgent, including one whose only content is a field of a later version.
    Unsigned,
}

impl Envelope {
    /// Classifies a message without its WebSocket header.
    pub fn decode(data: &[u8]) -> Result<Self, DecodeError> {
        // The generated decoder drops unknown fields, so it cannot show that there are none.
        let mut has_content = false;
        let mut rest = data;
        while !rest.is_empty() {
            match decode_key(&mut rest)? {
                (14..=16, _) => return SignedServerToAgent::decode(data).map(Self::Signed),
                // An encoder may write the flags and the capabilities although they are zero.
                (6 | 7, WireType::Varint) => has_content |= decode_varint(&mut rest)? != 0,
                (number, wire_type) => {
                    has_content |= number != 1;
                    skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
                }
            }
        }
        if has_content {
            return Ok(Self::Unsigned);
        }
        let uid = InstanceUid::try_from_slice(&ServerToAgent::decode(data)?.instance_uid);
        Ok(uid.map_or(Self::Unsigned, Self::Heartbeat))
    }
}
