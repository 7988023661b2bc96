//! The results of restart commands. A command is completed once a process that was started for it has stayed healthy,
//! and has failed if that process goes down first. Commands that arrive before the start share it.

use bytes::Bytes;

use super::Driver;
use crate::machine::Slot;
use crate::uplink::Change;

const NOTHING_TO_RUN: &str = "the agent has no configuration, so nothing runs";

/// The IDs of the commands that have no result yet.
#[derive(Default)]
pub(super) struct Restarts {
    /// Their restart is queued or deferred.
    waiting: Vec<Bytes>,
    /// The current process was started for them.
    started: Vec<Bytes>,
}

impl Driver {
    pub(super) fn request_restart(&mut self, id: Bytes) {
        self.restarts.waiting.push(id);
        if !self.force_restart() {
            self.enqueue(Change::Restart);
        }
    }

    /// Takes over a command from the previous supervisor. This one's first start is its restart.
    pub(super) fn resume_restart(&mut self, id: Bytes) {
        if self.current.files.is_none() {
            return self.client.command_failed(id, NOTHING_TO_RUN);
        }
        self.restarts.started.push(id);
    }

    /// Attributes a start to the waiting commands, unless their restart is still to come: a crash or another change
    /// can start the agent meanwhile.
    pub(super) fn note_start(&mut self, slot: Slot) {
        if self.queue.iter().any(|job| matches!(job.change, Change::Restart)) {
            return;
        }
        let is_deferred = match &self.trial {
            Some(trial) => matches!(trial.job.change, Change::Restart) && slot == Slot::Current,
            None => self.drain.is_waiting(),
        };
        if !is_deferred {
            self.restarts.started.append(&mut self.restarts.waiting);
        }
    }

    pub(super) fn complete_restarts(&mut self) {
        if self.machine.is_running() {
            for id in self.restarts.started.drain(..) {
                self.client.command_completed(id);
            }
        }
    }

    pub(super) fn fail_restarts(&mut self, reason: &str) {
        for id in self.restarts.started.drain(..) {
            self.client.command_failed(id, reason);
        }
    }

    pub(super) fn fail_restarts_as_idle(&mut self) {
        self.note_start(Slot::Current);
        self.fail_restarts(NOTHING_TO_RUN);
    }
}
