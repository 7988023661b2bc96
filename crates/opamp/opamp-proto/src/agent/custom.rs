//! Custom capabilities and messages. Messages are events, so they queue in order instead of replacing each other.

use std::collections::VecDeque;

use prost::Message;

use super::inbox::single_line;
use super::{Action, AgentSession, Event};
use crate::wire::{CustomCapabilities, CustomMessage};
use crate::{Moment, Part};

/// Largest custom message in either direction: 1 MiB of data, plus room for the capability and type.
const MAX_BYTES: usize = 1025 * 1024;

/// Why a custom message was not queued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CustomMessageError {
    /// The capability is not among the agent's own.
    #[error("the agent has not announced this custom capability")]
    NotAnnounced,
    /// The server has not announced the capability, or has not answered yet.
    #[error("the server has not announced this custom capability")]
    Unsupported,
    /// The message exceeds the size limit.
    #[error("the custom message exceeds 1 MiB")]
    TooLarge,
    /// Too many messages are waiting to be sent.
    #[error("the custom message queue is full; retry later")]
    QueueFull,
    /// The session has ended.
    #[error("the client has stopped")]
    Stopped,
}

#[derive(Debug, Default)]
pub(super) struct Custom {
    /// `None` until enabled.
    capacity: Option<usize>,
    server: Vec<String>,
    pub(super) queue: VecDeque<CustomMessage>,
}

impl AgentSession {
    /// Delivers incoming custom messages as actions, and queues up to `capacity` outgoing ones.
    pub fn enable_custom_messages(&mut self, capacity: usize) {
        self.custom.capacity = Some(capacity);
    }

    /// Queues a message for a capability that both sides have announced.
    pub fn send_custom_message(
        &mut self,
        now: Moment,
        message: CustomMessage,
    ) -> Result<(), CustomMessageError> {
        self.check_custom(&message)?;
        if self.stop_deadline.is_some() {
            return Err(CustomMessageError::Stopped);
        }
        if !self.custom.server.contains(&message.capability) {
            return Err(CustomMessageError::Unsupported);
        }
        if self.custom.queue.len() >= self.custom.capacity.unwrap_or(0) {
            return Err(CustomMessageError::QueueFull);
        }
        self.custom.queue.push_back(message);
        self.flush(now);
        Ok(())
    }

    fn check_custom(&self, message: &CustomMessage) -> Result<(), CustomMessageError> {
        let own = self.parts.current(Part::CustomCapabilities).cloned().unwrap_or_default();
        if !CustomCapabilities::decode(own).is_ok_and(|own| own.capabilities.contains(&message.capability)) {
            return Err(CustomMessageError::NotAnnounced);
        }
        if message.encoded_len() > MAX_BYTES { Err(CustomMessageError::TooLarge) } else { Ok(()) }
    }

    /// Messages wait for the server's first response, so that a failed attempt loses none.
    pub(super) fn custom_due(&self) -> bool {
        self.online && !self.custom.queue.is_empty()
    }

    pub(super) fn received_custom(
        &mut self,
        announced: Option<CustomCapabilities>,
        message: Option<CustomMessage>,
    ) {
        if self.custom.capacity.is_none() {
            return;
        }
        if let Some(CustomCapabilities { capabilities }) = announced
            && capabilities != self.custom.server
        {
            self.custom.queue.retain(|queued| capabilities.contains(&queued.capability));
            self.custom.server.clone_from(&capabilities);
            self.actions.push_back(Action::ServerCustomCapabilities(capabilities));
        }
        let Some(message) = message else { return };
        match self.check_custom(&message) {
            Ok(()) => self.actions.push_back(Action::CustomMessage(message)),
            Err(error) => {
                let reason = format!("custom message for {:?}: {error}", single_line(&message.capability));
                self.event(Event::Ignored { reason });
            }
        }
    }
}
