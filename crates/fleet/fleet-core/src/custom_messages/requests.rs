//! Requests to Muster's supervisors: validate a configuration, check a build, return the agent's recent output, or
//! capture or replay a sample. Neither requests nor responses are logged, because both can hold secrets.

use std::collections::HashMap;
use std::time::Duration;

use agent_config::build_check;
use agent_config::sampling::wire::{MAX_RESPONSE_BYTES, PART, split};
use bytes::Bytes;
use fleet_model::remote_config::{OUTPUT_CAPABILITY, VALIDATE_CAPABILITY};
use opamp_proto::InstanceUid;
use opamp_proto::server::SendError;
use opamp_proto::wire::{self, Message as _, RemoteConfigStatuses};
use server_base::{clock, lock};
use tokio::sync::oneshot;

use super::CustomMessages;
use crate::opamp::LiveAgent;

const ID_BYTES: usize = size_of::<u64>();

/// The requests that wait for a response, by agent and ID, with the parts of it that have arrived.
#[derive(Debug, Default)]
pub(super) struct Pending {
    last_id: u64,
    waiting: HashMap<(InstanceUid, Bytes), (oneshot::Sender<Bytes>, Vec<u8>)>,
}

fn single(capability: &str, data: Bytes) -> Vec<wire::CustomMessage> {
    vec![wire::CustomMessage { capability: capability.into(), r#type: "request".into(), data }]
}

impl CustomMessages {
    /// Sends a request that `messages` builds from a new ID. Returns `None` if no response arrives within `timeout`.
    async fn request(
        &self,
        agent: &LiveAgent,
        timeout: Duration,
        messages: impl FnOnce(Bytes) -> Vec<wire::CustomMessage>,
    ) -> Result<Option<Bytes>, SendError> {
        let (sender, response) = oneshot::channel();
        {
            let mut pending = lock(&self.requests);
            pending.waiting.retain(|_, (sender, _)| !sender.is_closed());
            // Derived from the clock, so that a late response to another server's request is not taken for this one's.
            pending.last_id = (pending.last_id + 1).max(clock::wall().0.unsigned_abs() * 1000);
            let id = Bytes::copy_from_slice(&pending.last_id.to_be_bytes());
            pending.waiting.insert((agent.instance_uid(), id.clone()), (sender, Vec::new()));
            // Under the lock, so that the parts of two requests do not mix.
            messages(id).iter().try_for_each(|message| agent.send_custom_message(message))?;
        }
        Ok(tokio::time::timeout(timeout, response).await.ok().and_then(Result::ok))
    }

    /// Returns the agent's validation result, or `None` if the request cannot be sent or no response arrives within
    /// `timeout`.
    pub(crate) async fn validate(
        &self,
        agent: &LiveAgent,
        config: wire::AgentConfigMap,
        timeout: Duration,
    ) -> Option<Result<(), String>> {
        let data =
            |id| wire::AgentRemoteConfig { config: Some(config), config_hash: id }.encode_to_vec().into();
        let response =
            self.request(agent, timeout, |id| single(VALIDATE_CAPABILITY, data(id))).await.ok()??;
        let response = wire::RemoteConfigStatus::decode(response).ok()?;
        let is_valid = response.status() == RemoteConfigStatuses::Applied;
        Some(if is_valid { Ok(()) } else { Err(response.error_message) })
    }

    /// Returns the agent's check of a build, or `None` if no response arrives within `timeout`.
    pub(crate) async fn check_build(
        &self,
        agent: &LiveAgent,
        request: &build_check::Request,
        timeout: Duration,
    ) -> Result<Option<build_check::Response>, SendError> {
        let body = request.encode_to_vec();
        let messages = |id: Bytes| single(build_check::CAPABILITY, [&id[..], &body[..]].concat().into());
        let response = self.request(agent, timeout, messages).await?;
        Ok(response.and_then(|data| build_check::Response::decode(data.get(ID_BYTES..)?).ok()))
    }

    /// Returns the agent's recent output, or `None` if no response arrives within `timeout`.
    pub async fn output(&self, agent: &LiveAgent, timeout: Duration) -> Result<Option<String>, SendError> {
        let response = self.request(agent, timeout, |id| single(OUTPUT_CAPABILITY, id)).await?;
        Ok(response.and_then(|data| Some(String::from_utf8_lossy(data.get(ID_BYTES..)?).into_owned())))
    }

    /// Sends an encoded request of the sample capability, and returns the encoded response.
    pub async fn sample(
        &self,
        agent: &LiveAgent,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Option<Bytes>, SendError> {
        let response = self.request(agent, timeout, |id| split(&id, body, "request")).await?;
        Ok(response.map(|data| data.slice(ID_BYTES..)))
    }

    pub(super) fn handle_response(&self, agent: &LiveAgent, response: wire::CustomMessage) {
        let data = response.data;
        let id = if response.capability == VALIDATE_CAPABILITY {
            wire::RemoteConfigStatus::decode(data.clone()).unwrap_or_default().last_remote_config_hash
        } else {
            data.slice(..ID_BYTES.min(data.len()))
        };
        let (mut pending, key) = (lock(&self.requests), (agent.instance_uid(), id));
        let Some((sender, mut all)) = pending.waiting.remove(&key) else { return };
        // Every part starts with the ID.
        all.extend(&data[if all.is_empty() { 0 } else { ID_BYTES }..]);
        if response.r#type != PART {
            let _ = sender.send(all.into());
        } else if all.len() <= MAX_RESPONSE_BYTES {
            pending.waiting.insert(key, (sender, all));
        }
    }
}
