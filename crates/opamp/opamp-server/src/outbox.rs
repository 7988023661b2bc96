//! Commands from the rest of the server to a connection: which agents have output, liveness probes and close requests.
//! It holds no messages, which are built when they are sent, so the queue never exceeds one entry per agent on the
//! connection.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::Waker;

use futures_util::task::AtomicWaker;
use opamp_proto::InstanceUid;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::agent::CloseReason;

/// Pending commands for a connection.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    /// The first agent with output, and nearly always the only one.
    first: Option<InstanceUid>,
    others: HashSet<InstanceUid>,
    pub(crate) probes: Vec<oneshot::Sender<()>>,
    pub(crate) close: Option<CloseReason>,
}

impl Commands {
    fn push(&mut self, uid: InstanceUid) {
        if *self.first.get_or_insert(uid) != uid {
            self.others.insert(uid);
        }
    }

    /// Takes the agent with output, if that is the only pending command.
    pub(crate) fn take_only_push(&mut self) -> Option<InstanceUid> {
        let is_only = self.others.is_empty() && self.probes.is_empty() && self.close.is_none();
        self.first.take_if(|_| is_only)
    }

    /// Takes all agents with output.
    pub(crate) fn take_pushes(&mut self) -> impl Iterator<Item = InstanceUid> + use<> {
        self.first.take().into_iter().chain(std::mem::take(&mut self.others))
    }
}

/// A connection's command queue.
#[derive(Debug)]
pub(crate) struct Outbox {
    runtime: Handle,
    has_commands: AtomicBool,
    is_gateway: AtomicBool,
    waker: AtomicWaker,
    commands: Mutex<Commands>,
}

impl Outbox {
    /// Creates the outbox of a connection whose task runs on the current runtime.
    pub(crate) fn new() -> Self {
        Self {
            runtime: Handle::current(),
            has_commands: AtomicBool::default(),
            is_gateway: AtomicBool::default(),
            waker: AtomicWaker::default(),
            commands: Mutex::default(),
        }
    }

    /// The runtime on which the connection's task runs.
    pub(crate) const fn runtime(&self) -> &Handle {
        &self.runtime
    }

    fn change(&self, change: impl FnOnce(&mut Commands)) {
        // The lock covers the wake-up. A connection that took the commands first would register its waker again, and
        // then lose it to this call without noticing.
        let mut commands = self.commands.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut commands);
        if !self.has_commands.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }

    /// Signals that an agent has output.
    pub(crate) fn push(&self, uid: InstanceUid) {
        self.change(|commands| commands.push(uid));
    }

    /// Resolves when the peer proves to be alive. Fails if the connection ends first.
    pub(crate) fn probe(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.change(|commands| commands.probes.push(sender));
        receiver
    }

    /// Asks the connection to close.
    pub(crate) fn close(&self, reason: CloseReason) {
        self.change(|commands| {
            commands.close.get_or_insert(reason);
        });
    }

    /// Asks the connection to close, if that affects only one agent.
    pub(crate) fn close_unless_gateway(&self, reason: CloseReason) {
        if !self.is_gateway() {
            self.close(reason);
        }
    }

    /// Whether more than one agent has used the connection, or its handshake announced that.
    pub(crate) fn is_gateway(&self) -> bool {
        self.is_gateway.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_gateway(&self) {
        self.is_gateway.store(true, Ordering::Relaxed);
    }

    /// Registers the waker to notify of new commands.
    pub(crate) fn register(&self, waker: &Waker) {
        self.waker.register(waker);
    }

    /// Takes the pending commands, if any.
    pub(crate) fn take(&self) -> Option<Commands> {
        // Every poll asks, and a load is cheaper than a swap.
        if !self.has_commands.load(Ordering::Acquire) || !self.has_commands.swap(false, Ordering::AcqRel) {
            return None;
        }
        Some(std::mem::take(&mut *self.commands.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}
