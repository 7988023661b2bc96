//! Client methods for restarts, custom messages and validation on an agent.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::commands::{
    AgentRestart, CustomMessage, CustomMessageList, NewAgentRestart, NewCustomMessage, Validation,
    ValidationRequest,
};

impl Client {
    /// `POST /agents/validate-config`.
    pub async fn validate_config(&self, request: &ValidationRequest) -> Result<Validation, ClientError> {
        self.send(Method::POST, "/agents/validate-config", Some(request)).await
    }

    /// `POST /restarts`.
    pub async fn restart_agents(&self, new: &NewAgentRestart) -> Result<AgentRestart, ClientError> {
        self.send(Method::POST, "/restarts", Some(new)).await
    }

    /// `GET /restarts/{id}`.
    pub async fn agent_restart(&self, id: &str) -> Result<AgentRestart, ClientError> {
        self.get(&format!("/restarts/{}", percent_encode(id))).await
    }

    /// `POST /agents/{uid}/custom-messages`.
    pub async fn send_custom_message(
        &self,
        uid: &str,
        message: &NewCustomMessage,
    ) -> Result<CustomMessage, ClientError> {
        self.send(Method::POST, &format!("/agents/{}/custom-messages", percent_encode(uid)), Some(message))
            .await
    }

    /// `GET /agents/{uid}/custom-messages`: the messages after sequence number `after`.
    pub async fn custom_messages(&self, uid: &str, after: u64) -> Result<CustomMessageList, ClientError> {
        self.get(&format!("/agents/{}/custom-messages?after={after}", percent_encode(uid))).await
    }
}
