//! Encodes outgoing messages for a channel's transport, and signs them for agents that ask. Every message leaves through
//! here.

use std::sync::Arc;

use bytes::Bytes;
use opamp_proto::server::Reply;
use opamp_proto::wire::{self, Message};
use opamp_proto::{AgentCapabilities, InstanceUid, RawAgentToServer, ServerCapabilities, frame};

use super::{Channel, acknowledge};
use crate::agent::Agent;
use crate::handler::{Direction, Handler};
use crate::signing::{Attestation, Signing, with_offer};

impl<H: Handler> Channel<H> {
    /// Notes whether the sender of the message that is being answered asks for signatures.
    pub(super) fn note_attestation(&mut self, message: &RawAgentToServer<'_>) {
        let capabilities = AgentCapabilities::from_bits(message.capabilities);
        self.attestation = (!capabilities.is_unspecified()).then_some(Attestation::of(capabilities));
    }

    /// Encodes a session's reply and notifies the application.
    pub(crate) fn encode_reply(
        &self,
        agent: &Arc<Agent<H>>,
        reply: Reply,
        attestation: Attestation,
    ) -> Bytes {
        if !reply.is_plain() {
            self.shared.handler.sent(agent, &reply);
        }
        match self.shared.signer.signing(attestation) {
            Some(signing) => self.encode_attested(agent, reply, signing),
            None => self.encode_unsigned(agent, &reply),
        }
    }

    fn encode_unsigned(&self, agent: &Arc<Agent<H>>, reply: &Reply) -> Bytes {
        let framed = self.outbox.is_some();
        let bytes = reply.encode(framed);
        let message = if framed { frame::data(&bytes).unwrap_or_default() } else { &bytes[..] };
        self.shared.handler.passed(agent, Direction::ToAgent, message);
        bytes
    }

    fn encode_attested(&self, agent: &Arc<Agent<H>>, mut reply: Reply, mut signing: Signing) -> Bytes {
        let has_chain = signing.mark_sent(&mut agent.lock().chain_sent);
        // A heartbeat response needs no signature, but it gets one to bring a new chain.
        if has_chain && reply.is_plain() && reply.answer == acknowledge(agent.instance_uid()) {
            return self.encode_unsigned(agent, &reply);
        }
        // Over HTTP and behind a gateway, an agent can reconnect and forget the chain unnoticed.
        if has_chain && self.outbox.is_some() && !self.is_gateway() {
            signing.omit_chain();
        }
        reply.answer.capabilities = with_offer(reply.answer.capabilities);
        let payload = reply.encode(false);
        self.shared.handler.passed(agent, Direction::ToAgent, &payload);
        self.frame(&signing.sign(payload))
    }

    /// Encodes an answer to the last message that no session has built: an error or a new instance_uid.
    pub(crate) fn encode(&self, mut message: wire::ServerToAgent) -> Bytes {
        let attestation = self.attestation.unwrap_or_else(|| self.known_attestation(&message.instance_uid));
        let Some(signing) = self.shared.signer.signing(attestation) else { return self.frame(&message) };
        message.capabilities = with_offer(ServerCapabilities::from_bits(message.capabilities)).bits();
        self.frame(&signing.sign(message.encode_to_vec().into()))
    }

    fn known_attestation(&self, uid: &[u8]) -> Attestation {
        let agent = InstanceUid::try_from_slice(uid).ok().and_then(|uid| self.find(uid));
        agent.map_or(Attestation::Off, |agent| agent.lock().attestation())
    }

    fn frame(&self, message: &impl Message) -> Bytes {
        match self.outbox {
            Some(_) => frame::encode(message),
            None => message.encode_to_vec().into(),
        }
    }
}
