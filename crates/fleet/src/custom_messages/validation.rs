//! Asks one of our supervisors to validate a configuration, and waits for its response. Neither is logged, because
//! the request has its secrets filled in.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use model::remote_config::VALIDATE_CAPABILITY;
use opamp_proto::InstanceUid;
use opamp_proto::wire::{self, Message as _, RemoteConfigStatuses};
use server_base::{clock, lock};
use tokio::sync::oneshot;

use super::CustomMessages;
use crate::opamp::LiveAgent;

/// The requests that wait for a response, by agent and ID.
#[derive(Debug, Default)]
pub(super) struct Pending {
    last_id: u64,
    waiting: HashMap<(InstanceUid, Bytes), oneshot::Sender<Result<(), String>>>,
}

impl CustomMessages {
    /// The agent's verdict; `None` if the request cannot be sent or no response comes within `limit`.
    pub(crate) async fn validate(
        &self,
        agent: &LiveAgent,
        config: wire::AgentConfigMap,
        limit: Duration,
    ) -> Option<Result<(), String>> {
        let (sender, response) = oneshot::channel();
        let id = {
            let mut pending = lock(&self.validations);
            pending.waiting.retain(|_, sender| !sender.is_closed());
            // Derived from the clock, so that a late response to another server's request is not taken for this one's.
            pending.last_id = (pending.last_id + 1).max(clock::now().0.unsigned_abs() * 1000);
            let id = Bytes::copy_from_slice(&pending.last_id.to_be_bytes());
            pending.waiting.insert((agent.instance_uid(), id.clone()), sender);
            id
        };
        let data = wire::AgentRemoteConfig { config: Some(config), config_hash: id }.encode_to_vec().into();
        let request =
            wire::CustomMessage { capability: VALIDATE_CAPABILITY.into(), r#type: "request".into(), data };
        agent.send_custom_message(&request).ok()?;
        tokio::time::timeout(limit, response).await.ok()?.ok()
    }

    pub(super) fn validated(&self, agent: &LiveAgent, response: Bytes) {
        let Ok(response) = wire::RemoteConfigStatus::decode(response) else { return };
        let is_valid = response.status() == RemoteConfigStatuses::Applied;
        let key = (agent.instance_uid(), response.last_remote_config_hash);
        if let Some(sender) = lock(&self.validations).waiting.remove(&key) {
            let _ = sender.send(if is_valid { Ok(()) } else { Err(response.error_message) });
        }
    }
}
