//! The parts of an AgentToServer that are events rather than state: custom messages, command statuses and connection
//! settings requests.

use std::sync::Arc;

use opamp_proto::RawAgentToServer;
use opamp_proto::server::Received;
use opamp_proto::wire::{self, Message};

use crate::agent::Agent;
use crate::handler::Handler;

/// The decoded events of one message.
pub(crate) struct Requests {
    custom: Option<wire::CustomMessage>,
    command: Option<wire::CommandStatus>,
    settings: Option<wire::OpAmpConnectionSettingsRequest>,
}

impl Requests {
    /// Decodes them before the session changes, so that a malformed one changes nothing. `None` if there are none.
    pub(crate) fn decode(message: &RawAgentToServer<'_>) -> Result<Option<Box<Self>>, String> {
        let custom = message.custom_message.as_deref().map(wire::CustomMessage::decode).transpose();
        let custom = custom.map_err(|error| format!("custom_message is malformed: {error}"))?;
        let command = message.command_status.as_deref().map(wire::CommandStatus::decode).transpose();
        let command = command.map_err(|error| format!("command_status is malformed: {error}"))?;
        let request =
            message.connection_settings_request.as_deref().map(wire::ConnectionSettingsRequest::decode);
        let request = request
            .transpose()
            .map_err(|error| format!("connection_settings_request is malformed: {error}"))?;
        // A request without `opamp` is empty (CONN-27).
        let settings = request.and_then(|request| request.opamp);
        let has_any = custom.is_some() || command.is_some() || settings.is_some();
        Ok(has_any.then(|| Box::new(Self { custom, command, settings })))
    }

    /// Passes them to the application. An error is the text of a BAD_REQUEST.
    pub(crate) fn dispatch<H: Handler>(
        self,
        handler: &H,
        agent: &Arc<Agent<H>>,
        received: Received,
    ) -> Result<(), String> {
        if received.interleaved {
            return Ok(());
        }
        if let Some(message) = self.custom.filter(|_| !received.repeated) {
            handler.custom_message(agent, message);
        }
        if let Some(status) = self.command {
            handler.command_status(agent, status);
        }
        let request = self.settings.filter(|_| !received.disconnected);
        request.map_or(Ok(()), |request| handler.connection_settings_requested(agent, request))
    }
}
