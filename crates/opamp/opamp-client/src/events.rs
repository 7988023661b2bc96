//! Events for the application. The queue is bounded and never blocks the session: a newer remote configuration replaces
//! a queued one, and otherwise the oldest event is dropped.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use opamp_proto::wire::{self, AgentConfigMap};
use opamp_proto::{InstanceUid, ServerCapabilities};
use tokio::sync::Notify;

/// Maximum number of queued events.
const MAX_QUEUED: usize = 256;

/// An event for the application.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// The server accepted a message for the first time, or again after a disconnect.
    Connected {
        /// The server's capabilities; unspecified if it sent none.
        server: ServerCapabilities,
    },
    /// The server cannot be reached.
    Disconnected {
        /// A human-readable reason. Never contains a secret.
        reason: String,
        /// When the next attempt is made; `None` after a stop.
        retry_in: Option<Duration>,
    },
    /// Apply this, then call [`crate::Client::config_applied`] or [`crate::Client::config_failed`].
    RemoteConfig(RemoteConfig),
    /// The server requested a full state report. The client sends it automatically.
    FullStateRequested,
    /// The server assigned a new `instance_uid`, which is already stored.
    InstanceUidChanged {
        /// The previous value.
        old: InstanceUid,
        /// The new value.
        new: InstanceUid,
    },
    /// The server asks the agent to restart. With [`crate::Builder::report_command_status`], [`Notification::Restart`]
    /// comes instead.
    RestartRequested,
    /// The server refused a message, which is not sent again.
    MessageRefused {
        /// The server's error message.
        reason: String,
    },
    /// A message or field from the server was ignored.
    Ignored {
        /// What was ignored and why.
        reason: String,
    },
    /// State could not be stored. The client continues without persisting it.
    StorageFailed {
        /// The storage error.
        reason: String,
    },
}

/// An [`Event`], or a notification from an optional feature.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Notification {
    /// An event of the connection, the identity or the remote configuration.
    Event(Event),
    /// An offer of connection settings ended as APPLIED or FAILED.
    ConnectionSettings(wire::ConnectionSettingsStatus),
    /// The server refused the CSR, or its certificate did not work. The client asks again within an hour.
    CertificateRefused {
        /// The cause.
        reason: String,
    },
    /// A package was installed and accepted.
    #[cfg(feature = "packages")]
    PackageInstalled(crate::Package),
    /// A package was deleted because it is no longer offered.
    #[cfg(feature = "packages")]
    PackageRemoved(crate::Package),
    /// An install or removal failed or was cancelled. The installed version is unchanged.
    PackageFailed {
        /// The package.
        name: String,
        /// The offered version; empty for a removal.
        version: String,
        /// The cause.
        reason: String,
    },
    /// The server's custom capabilities changed.
    ServerCustomCapabilities(Vec<String>),
    /// A custom message for one of the agent's capabilities.
    CustomMessage(wire::CustomMessage),
    /// Restart the agent, then call [`crate::Client::command_completed`] or [`crate::Client::command_failed`].
    Restart {
        /// Identifies the command when reporting its outcome.
        id: Bytes,
    },
    /// An earlier process began this restart. Report its outcome once the agent runs, without another restart.
    RestartResumed {
        /// Identifies the command when reporting its outcome.
        id: Bytes,
    },
    /// A message from the server was refused and had no effect. [`Event::Disconnected`] follows.
    #[cfg(feature = "attestation")]
    AttestationFailed(crate::attestation::AttestationError),
}

/// A remote configuration offered by the server.
#[derive(Debug, Clone, PartialEq)]
pub struct RemoteConfig {
    /// Identifies the configuration when reporting its outcome.
    pub hash: Bytes,
    /// The files by name.
    pub config: AgentConfigMap,
}

/// The events of one client, in the order in which they happened. Ends when the client has stopped.
#[derive(Debug)]
pub struct Events {
    queue: Arc<Queue>,
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    inner: Mutex<Inner>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    events: VecDeque<Notification>,
    ended: bool,
    abandoned: bool,
}

impl Events {
    pub(crate) fn new(queue: Arc<Queue>) -> Self {
        Self { queue }
    }

    /// The next notification; `None` after the client has stopped. Safe to cancel.
    pub async fn next_notification(&mut self) -> Option<Notification> {
        loop {
            let changed = self.queue.changed.notified();
            {
                let mut inner = self.queue.lock();
                if let Some(event) = inner.events.pop_front() {
                    return Some(event);
                }
                if inner.ended {
                    return None;
                }
            }
            changed.await;
        }
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        let mut inner = self.queue.lock();
        inner.abandoned = true;
        inner.events.clear();
    }
}

impl Queue {
    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn push(&self, event: Event) {
        self.notify(Notification::Event(event));
    }

    pub(crate) fn notify(&self, event: Notification) {
        let is_config = |it: &Notification| matches!(it, Notification::Event(Event::RemoteConfig(_)));
        let mut inner = self.lock();
        if inner.abandoned {
            return;
        }
        if is_config(&event) {
            inner.events.retain(|queued| !is_config(queued));
        }
        if inner.events.len() >= MAX_QUEUED {
            let oldest = inner.events.iter().position(|queued| !is_config(queued));
            if let Some(Notification::CustomMessage(_)) = inner.events.remove(oldest.unwrap_or(0)) {
                tracing::warn!(
                    "dropped a custom message because the application is not reading notifications"
                );
            }
        }
        inner.events.push_back(event);
        drop(inner);
        self.changed.notify_one();
    }

    pub(crate) fn end(&self) {
        self.lock().ended = true;
        self.changed.notify_one();
    }
}
