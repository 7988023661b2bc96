//! Handles messages from the server. Fields that the agent does not understand or has no capability for are ignored.

use std::time::Duration;

use prost::Message;

use super::link::ResponseOutcome;
use super::{AgentSession, Event, Transport};
use crate::capabilities::ServerCapabilities;
use crate::moment::Moment;
use crate::uid::InstanceUid;
use crate::wire::{
    AgentCapabilities as Bit, ServerErrorResponse, ServerErrorResponseType, ServerToAgent,
    ServerToAgentFlags, server_error_response,
};

impl AgentSession {
    /// Handles a payload from the server.
    pub(super) fn received(&mut self, now: Moment, payload: &[u8]) {
        if !self.link.accepts_messages() {
            return self.handle_disconnect_response(now);
        }
        if self.features.has(Bit::RequiresPayloadTrustVerification) {
            return self.attestation_failed(now, "the message was not verified");
        }
        match self.decode(payload) {
            // Ambiguity 16: a malformed frame does not invalidate the connection.
            Err(reason) => match self.transport {
                Transport::WebSocket => self.event(Event::Ignored { reason }),
                Transport::Http => self.failed(now, &super::Failure::Protocol(reason)),
            },
            Ok(message) if !self.is_for_us(&message) => {
                let reason = "a message was addressed to another instance_uid".to_owned();
                self.event(Event::Ignored { reason });
                // Over HTTP, this is the only response that the request will get.
                if self.transport == Transport::Http {
                    self.handle_response(now, &ResponseOutcome::Accepted);
                }
            }
            Ok(message) => self.handle_message(now, message),
        }
    }

    /// Handles a message whose signature and `instance_uid` the driver has checked.
    pub(super) fn attested(&mut self, now: Moment, message: ServerToAgent) {
        if !self.link.accepts_messages() {
            return self.handle_disconnect_response(now);
        }
        // A heartbeat response needs no signature, so it cannot show that the certificate names a new endpoint.
        let heartbeat =
            ServerToAgent { instance_uid: message.instance_uid.clone(), ..ServerToAgent::default() };
        if message == heartbeat && self.connection.is_trying_another_endpoint() {
            return self.handle_response(now, &ResponseOutcome::Inconclusive);
        }
        self.handle_message(now, message);
    }

    fn decode(&self, payload: &[u8]) -> Result<ServerToAgent, String> {
        let data = match self.transport {
            Transport::WebSocket => crate::frame::data(payload).map_err(|error| error.to_string())?,
            Transport::Http => payload,
        };
        ServerToAgent::decode(data)
            .map_err(|error| single_line(&format!("ServerToAgent is malformed: {error}")))
    }

    /// An empty value counts as ours, because this is the only agent on the connection.
    fn is_for_us(&self, message: &ServerToAgent) -> bool {
        let uid = message.instance_uid.as_ref();
        let previous = self.identity.previous.as_ref();
        uid.is_empty()
            || uid == self.identity.uid.as_bytes()
            || previous.is_some_and(|old| uid == old.as_bytes())
    }

    fn handle_message(&mut self, now: Moment, message: ServerToAgent) {
        if message.capabilities != 0 {
            self.server = ServerCapabilities::from_bits(message.capabilities);
        }
        let outcome = match &message.error_response {
            Some(error) => self.handle_error_response(error),
            None => ResponseOutcome::Accepted,
        };
        self.handle_response(now, &outcome);
        // ERR-1: other fields of an error response are ignored.
        if outcome != ResponseOutcome::Accepted {
            return;
        }
        let is_command = message.command.as_ref().is_some_and(|command| self.handle_command(command));
        if !is_command {
            self.handle_offers(message);
        }
    }

    fn handle_error_response(&mut self, error: &ServerErrorResponse) -> ResponseOutcome {
        let text = single_line(&error.error_message);
        let kind =
            ServerErrorResponseType::try_from(error.r#type).unwrap_or(ServerErrorResponseType::Unknown);
        if kind != ServerErrorResponseType::Unavailable {
            let reason = match kind {
                ServerErrorResponseType::BadRequest => format!("bad request: {text}"),
                _ => format!("unknown error: {text}"),
            };
            if kind == ServerErrorResponseType::BadRequest {
                self.csr_refused(&text);
            }
            self.event(Event::MessageRefused { reason: reason.clone() });
            return ResponseOutcome::Refused(reason);
        }
        let retry_after = match &error.details {
            Some(server_error_response::Details::RetryInfo(info)) if info.retry_after_nanoseconds > 0 => {
                Some(Duration::from_nanos(info.retry_after_nanoseconds))
            }
            _ => None,
        };
        ResponseOutcome::Unavailable { retry_after, text }
    }

    fn handle_offers(&mut self, message: ServerToAgent) {
        if let Some(identification) = &message.agent_identification {
            self.handle_new_instance_uid(&identification.new_instance_uid);
        }
        if message.flags & ServerToAgentFlags::ReportFullState as u64 != 0 {
            self.resend.full = true;
            self.connection.csr_sent = false;
            self.commands.repeat();
            self.event(Event::FullStateRequested);
        }
        if message.flags & ServerToAgentFlags::ReportAvailableComponents as u64 != 0 {
            self.resend.components = true;
        }
        if let Some(offer) = message.connection_settings {
            self.handle_settings_offer(offer);
        }
        if let Some(offer) = message.packages_available {
            self.offered_packages(offer);
        }
        self.received_custom(message.custom_capabilities, message.custom_message);
        if let Some(offer) = message.remote_config {
            self.handle_config_offer(offer);
        }
    }

    /// The new value is persisted before use, so that a crash cannot restore the old one.
    fn handle_new_instance_uid(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        match InstanceUid::try_from_slice(bytes) {
            Err(error) => self.event(Event::Ignored { reason: format!("new_instance_uid: {error}") }),
            Ok(new) => {
                self.identity.request = false;
                let old = std::mem::replace(&mut self.identity.uid, new);
                // Persist even if the server only confirmed the temporary value.
                self.persist();
                if old != new {
                    self.identity.previous = Some(old);
                    // CSR-22: a pending request names the old instance_uid.
                    self.cancel_csr();
                    self.event(Event::InstanceUidChanged { old, new });
                }
            }
        }
    }
}

/// Truncates text from the peer to a single line that is safe to log.
pub(super) fn single_line(text: &str) -> String {
    let mut line: String = text.chars().take(300).map(|c| if c.is_control() { ' ' } else { c }).collect();
    line.truncate(line.trim_end().len());
    line
}
