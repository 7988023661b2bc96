//! A complete ServerToAgent: an [`Answer`] plus connection settings, packages, a command or a custom message.

use bytes::{Bytes, BytesMut};

use super::answer::{Answer, field, number};
use crate::wire::{CommandType, Message, ServerToAgentCommand, ServerToAgentFlags as Flag};

/// What a session sends. Sub-messages are encoded.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reply {
    /// Identity, capabilities and remote configuration.
    pub answer: Answer,
    /// A ConnectionSettingsOffers.
    pub connection_settings: Option<Bytes>,
    /// A PackagesAvailable.
    pub packages: Option<Bytes>,
    /// Sets the ReportAvailableComponents flag.
    pub report_components: bool,
    /// The restart command. Only the instance_uid and capabilities are sent with it.
    pub restart: bool,
    /// The `command_id` of the restart command; empty if it has none.
    pub command_id: Bytes,
    /// A ServerErrorResponse. Only the instance_uid is sent with it.
    pub error: Option<Bytes>,
    /// A CustomCapabilities.
    pub custom_capabilities: Option<Bytes>,
    /// A CustomMessage.
    pub custom_message: Option<Bytes>,
}

impl std::fmt::Debug for Reply {
    /// Omits the sub-messages, which hold credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reply").field("uid", &self.answer.uid).finish_non_exhaustive()
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        Self {
            answer,
            connection_settings: None,
            packages: None,
            report_components: false,
            restart: false,
            command_id: Bytes::new(),
            error: None,
            custom_capabilities: None,
            custom_message: None,
        }
    }
}

impl Reply {
    /// The encoded ServerToAgent, after the WebSocket message header if `framed`.
    pub fn encode(&self, framed: bool) -> Bytes {
        let encoded = self.answer.encode(framed);
        if self.is_plain() {
            return encoded;
        }
        let mut out = BytesMut::from(encoded);
        for (tag, bytes) in self.fields() {
            field(tag, bytes, &mut out);
        }
        if self.restart {
            let kind = CommandType::Restart;
            let command = ServerToAgentCommand { r#type: kind.into(), command_id: self.command_id.clone() };
            field(9, &command.encode_to_vec(), &mut out);
        }
        if self.report_components {
            // The last occurrence of a scalar field wins.
            let full_state = if self.answer.full_state { Flag::ReportFullState as u64 } else { 0 };
            number(6, full_state | Flag::ReportAvailableComponents as u64, &mut out);
        }
        out.freeze()
    }

    /// Whether it holds nothing beyond its [`Answer`].
    pub fn is_plain(&self) -> bool {
        !self.report_components && !self.restart && self.fields().next().is_none()
    }

    fn fields(&self) -> impl Iterator<Item = (u32, &[u8])> {
        let fields = [
            (2, self.error.as_deref()),
            (4, self.connection_settings.as_deref()),
            (5, self.packages.as_deref()),
            (10, self.custom_capabilities.as_deref()),
            (11, self.custom_message.as_deref()),
        ];
        fields.into_iter().filter_map(|(tag, bytes)| Some((tag, bytes?)))
    }
}
