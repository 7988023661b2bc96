//! The supervisor's own custom capabilities: validation and recent output on request, and the relay of the Collector's metrics.

use std::sync::Arc;

use bytes::Bytes;
use fleet_model::remote_config::{METRICS_CAPABILITY, OUTPUT_CAPABILITY, VALIDATE_CAPABILITY};
use opamp_client::Client;
use opamp_proto::wire::{self, Message as _, RemoteConfigStatuses};
use tokio::sync::mpsc;

use super::Driver;
use super::launcher::Launcher;
use crate::plan::{Desired, LaunchPlan};

/// Maximum number of queued validation requests.
const MAX_QUEUED: usize = 8;

/// Validates one candidate at a time, independently of trials and of the running agent.
pub(super) fn validator(launcher: Arc<Launcher>, client: Client) -> mpsc::Sender<Desired> {
    let (sender, mut requests) = mpsc::channel::<Desired>(MAX_QUEUED);
    tokio::spawn(async move {
        while let Some(desired) = requests.recv().await {
            let hash = desired.remote.as_ref().map(|remote| remote.config_hash.clone()).unwrap_or_default();
            let result = match LaunchPlan::render(&launcher.settings, desired, launcher.port()) {
                Ok(plan) => launcher.validate_in("check", &plan).await,
                Err(reason) => Err(reason),
            };
            // The files may hold secrets of a revision that never runs here.
            let _ = std::fs::remove_dir_all(launcher.storage.directory.join("check"));
            let status =
                if result.is_ok() { RemoteConfigStatuses::Applied } else { RemoteConfigStatuses::Failed };
            let response = wire::RemoteConfigStatus {
                last_remote_config_hash: hash,
                status: status.into(),
                error_message: result.err().unwrap_or_default(),
            };
            send(&client, VALIDATE_CAPABILITY, "response", response.encode_to_vec().into()).await;
        }
    });
    sender
}

pub(super) async fn send(client: &Client, capability: &str, kind: &str, data: Bytes) {
    let message = wire::CustomMessage { capability: capability.to_owned(), r#type: kind.to_owned(), data };
    if let Err(error) = client.send_custom_message(message).await {
        tracing::debug!(%error, capability, "dropped a custom message");
    }
}

impl Driver {
    pub(super) fn request_validation(&self, request: Bytes) {
        let Ok(remote) = wire::AgentRemoteConfig::decode(request) else { return };
        let mut desired =
            Desired { remote: Some(remote), fallback: false, tap: None, ..self.current.desired.clone() };
        desired.reread(&self.launcher.settings.mode);
        if self.validator.try_send(desired).is_err() {
            tracing::warn!("dropped a validation request: {MAX_QUEUED} are waiting");
        }
    }

    pub(super) fn send_output(&self, request: &[u8]) {
        if self.launcher.settings.reports_output() {
            let (client, data) =
                (self.client.clone(), [request, self.launcher.recent.text().as_bytes()].concat());
            tokio::spawn(async move { send(&client, OUTPUT_CAPABILITY, "response", data.into()).await });
        }
    }

    /// Exports are not queued during an outage, because the server would treat them as recent.
    pub(super) async fn relay_metrics(&self, export: Bytes) {
        if self.is_connected {
            send(&self.client, METRICS_CAPABILITY, "otlp", export).await;
        }
    }
}
