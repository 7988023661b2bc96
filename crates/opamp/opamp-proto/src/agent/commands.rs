//! Commands from the server: executes each ID once, and reports its progress.
//!
//! Specification: [Command Status Reporting](https://opentelemetry.io/docs/specs/opamp/#command-status-reporting).

use std::collections::VecDeque;

use bytes::Bytes;

use super::config::truncate_error;
use super::{Action, AgentSession, Event};
use crate::wire::{
    AgentCapabilities as Bit, CommandStatus, CommandStatuses as State, CommandType, ServerToAgentCommand,
};

/// How many commands are remembered.
const MAX_COMMANDS: usize = 16;
/// Largest `command_id`. A UUID takes 16 or 36 bytes.
const MAX_ID_BYTES: usize = 1024;
/// How many retransmissions of a command get a message of their own. A server may put one into every response.
const MAX_PROMPT_REPEATS: u8 = 3;

/// The latest commands, which survive a restart. Its protobuf encoding is stable.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct CommandLog {
    /// Their statuses, oldest first.
    #[prost(message, repeated, tag = "1")]
    pub statuses: Vec<CommandStatus>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Due,
    /// Goes with the next message, but causes none.
    Deferred,
    Sent,
    /// The server has spoken since it was sent.
    Confirmed,
}

#[derive(Debug)]
struct Entry {
    status: CommandStatus,
    delivery: Delivery,
    retransmissions: u8,
}

impl Entry {
    fn retransmitted(&mut self) {
        self.retransmissions = self.retransmissions.saturating_add(1);
        if self.retransmissions <= MAX_PROMPT_REPEATS {
            self.delivery = Delivery::Due;
        } else if self.delivery != Delivery::Due {
            self.delivery = Delivery::Deferred;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Commands(VecDeque<Entry>);

impl Commands {
    /// How many statuses wait. A message has room for one.
    pub(super) fn due(&self) -> usize {
        self.0.iter().filter(|entry| entry.delivery == Delivery::Due).count()
    }

    pub(super) fn take_due(&mut self) -> Option<&CommandStatus> {
        let entry =
            self.0.iter_mut().find(|entry| matches!(entry.delivery, Delivery::Due | Delivery::Deferred))?;
        entry.delivery = Delivery::Sent;
        Some(&entry.status)
    }

    pub(super) fn confirm(&mut self) {
        for entry in self.0.iter_mut().filter(|entry| entry.delivery == Delivery::Sent) {
            entry.delivery = Delivery::Confirmed;
        }
    }

    /// Sends again what the server may have lost.
    pub(super) fn repeat(&mut self) {
        for entry in self.0.iter_mut().filter(|entry| entry.delivery == Delivery::Sent) {
            entry.delivery = Delivery::Due;
        }
        // Without an ID, the server could take an old result for that of its next command.
        if let Some(latest) = self.0.back_mut().filter(|entry| !entry.status.command_id.is_empty()) {
            latest.delivery = Delivery::Due;
        }
    }
}

impl AgentSession {
    /// Sets ReportsCommandStatus, resuming from `log`. Restarts then arrive as [`Action::Restart`] instead of
    /// [`Event::RestartRequested`]. Call it before [`super::Input::Start`].
    pub fn enable_command_status(&mut self, log: CommandLog) {
        self.set_features(self.features.with(Bit::ReportsCommandStatus));
        for status in log.statuses {
            if status.status() == State::Executing {
                self.actions.push_back(Action::RestartResumed { id: status.command_id.clone() });
            }
            self.commands.0.push_back(Entry { status, delivery: Delivery::Confirmed, retransmissions: 0 });
        }
        self.commands.repeat();
    }

    /// Returns whether the agent supports the command. If so, the rest of the message is ignored.
    pub(super) fn handle_command(&mut self, command: &ServerToAgentCommand) -> bool {
        let is_restart = CommandType::try_from(command.r#type) == Ok(CommandType::Restart);
        let is_supported = is_restart && self.capabilities.value.has(Bit::AcceptsRestartCommand);
        if !is_supported {
            let reason = "a command came that the agent does not support".to_owned();
            self.event(Event::Ignored { reason });
        }
        if self.features.has(Bit::ReportsCommandStatus) {
            self.begin_command(command, is_supported);
        } else if is_supported {
            self.event(Event::RestartRequested);
        }
        is_supported
    }

    fn begin_command(&mut self, command: &ServerToAgentCommand, is_supported: bool) {
        let id = &command.command_id;
        if id.len() > MAX_ID_BYTES {
            let reason = format!("a command_id has {} bytes; the limit is {MAX_ID_BYTES}", id.len());
            return self.event(Event::Ignored { reason });
        }
        let state = if is_supported { State::Executing } else { State::Unsupported };
        let status = CommandStatus {
            command_id: id.clone(),
            r#type: command.r#type,
            status: state.into(),
            error_message: String::new(),
        };
        let entries = &mut self.commands.0;
        let original = entries.iter_mut().find(|entry| match id.is_empty() {
            // Without an ID it is a new command, but one that is not executed needs no entry of its own.
            true => !is_supported && entry.status == status,
            false => entry.status.command_id == *id,
        });
        if let Some(original) = original {
            return original.retransmitted();
        }
        if entries.len() >= MAX_COMMANDS {
            // An unfinished command still has a result to report.
            let finished = entries.iter().position(|entry| entry.status.status() != State::Executing);
            entries.remove(finished.unwrap_or(0));
        }
        entries.push_back(Entry { status, delivery: Delivery::Due, retransmissions: 0 });
        // Stored first, because the restart may end this process.
        self.persist_commands();
        if is_supported {
            self.actions.push_back(Action::Restart { id: id.clone() });
        }
    }

    pub(super) fn command_finished(&mut self, id: &Bytes, result: Result<(), String>) {
        let mut executing =
            self.commands.0.iter_mut().filter(|entry| entry.status.status() == State::Executing);
        let Some(entry) = executing.find(|entry| entry.status.command_id == *id) else { return };
        match result {
            Ok(()) => entry.status.set_status(State::Completed),
            Err(error) => {
                entry.status.set_status(State::Failed);
                entry.status.error_message = truncate_error(error);
            }
        }
        entry.delivery = Delivery::Due;
        self.persist_commands();
    }

    fn persist_commands(&mut self) {
        let statuses = self.commands.0.iter().map(|entry| entry.status.clone()).collect();
        self.actions.push_back(Action::PersistCommands(CommandLog { statuses }));
    }
}
