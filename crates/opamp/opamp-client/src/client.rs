//! The application's handle to the client. Its methods queue commands for the runner task.

use bytes::Bytes;
use opamp_proto::agent::{ConfigOutcome, Input, Status};
use opamp_proto::{AgentCapabilities, InstanceUid, wire};
use tokio::sync::{mpsc, oneshot, watch};

use crate::runner::Request;
use crate::{Builder, CustomMessageError};

/// A running client. Clones refer to the same agent. When the last one is dropped, the client disconnects from the
/// server and stops in the background.
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) commands: mpsc::UnboundedSender<Request>,
    pub(crate) uid: watch::Receiver<InstanceUid>,
    pub(crate) running: watch::Receiver<()>,
}

impl Client {
    /// Returns a builder for a client of the server at `url` (`ws`, `wss`, `http` or `https`).
    pub fn builder(url: impl Into<String>) -> Builder {
        Builder::new(url.into())
    }

    /// The agent's current `instance_uid`.
    pub fn instance_uid(&self) -> InstanceUid {
        *self.uid.borrow()
    }

    /// Sets the agent's description.
    pub fn set_description(&self, description: wire::AgentDescription) {
        self.set(Status::Description(description));
    }

    /// Sets the agent's health. Sent only with the capability ReportsHealth.
    pub fn set_health(&self, health: wire::ComponentHealth) {
        self.set(Status::Health(health));
    }

    /// Sets the effective configuration. Sent only with the capability ReportsEffectiveConfig.
    pub fn set_effective_config(&self, config: wire::AgentConfigMap) {
        self.set(Status::EffectiveConfig(config));
    }

    /// Sets any part of the agent's status. An unchanged value sends nothing.
    pub fn set(&self, status: Status) {
        self.command(Input::SetStatus(status));
    }

    /// Replaces the agent's capabilities.
    pub fn set_capabilities(&self, capabilities: AgentCapabilities) {
        self.command(Input::SetCapabilities(capabilities));
    }

    /// Reports that the [`crate::Event::RemoteConfig`] with this hash was applied.
    pub fn config_applied(&self, hash: Bytes) {
        self.command(Input::ConfigApplied { hash, outcome: ConfigOutcome::Applied });
    }

    /// Reports that the [`crate::Event::RemoteConfig`] with this hash failed. `error` is shown to the server's
    /// operator.
    pub fn config_failed(&self, hash: Bytes, error: impl Into<String>) {
        self.command(Input::ConfigApplied { hash, outcome: ConfigOutcome::Failed(error.into()) });
    }

    /// Forgets a configuration that has failed, so that the server offers it again. Call it when the cause may be gone.
    pub fn retry_config(&self) {
        self.command(Input::RetryConfig);
    }

    /// Lets the next offer of packages retry those that have failed, without the usual pause.
    pub fn retry_packages(&self) {
        let _ = self.commands.send(Request::RetryPackages);
    }

    /// Reports that the agent runs again after the [`crate::Notification::Restart`] with this ID.
    pub fn command_completed(&self, id: Bytes) {
        self.command(Input::CommandFinished { id, result: Ok(()) });
    }

    /// Reports that the [`crate::Notification::Restart`] with this ID failed. `error` is shown to the server's operator.
    pub fn command_failed(&self, id: Bytes, error: impl Into<String>) {
        self.command(Input::CommandFinished { id, result: Err(error.into()) });
    }

    /// Queues a custom message. Messages are sent in order; the protocol does not acknowledge them.
    pub async fn send_custom_message(&self, message: wire::CustomMessage) -> Result<(), CustomMessageError> {
        let (reply, queued) = oneshot::channel();
        let _ = self.commands.send(Request::Custom(message, reply));
        queued.await.unwrap_or(Err(CustomMessageError::Stopped))
    }

    /// Requests a new key and certificate now, unless a request or offer is in progress.
    /// Needs [`Builder::request_certificate`].
    pub fn renew_certificate(&self) {
        let _ = self.commands.send(Request::RenewCertificate);
    }

    /// Disconnects cleanly and reconnects immediately.
    pub fn reconnect(&self) {
        self.command(Input::Reconnect);
    }

    /// Sends `agent_disconnect`, closes the connection and waits for completion, for at most [`crate::Timing::stop`].
    /// Safe to call from anywhere, including event handlers, and more than once.
    pub async fn stop(&self) {
        self.command(Input::Stop);
        let mut running = self.running.clone();
        // `changed` fails once the runner drops the sender, which signals that it has stopped.
        while running.changed().await.is_ok() {}
    }

    fn command(&self, input: Input) {
        // Commands to a stopped client are discarded.
        let _ = self.commands.send(Request::Input(input));
    }
}
