//! Restart commands (/api/v1/restarts) and custom messages (/api/v1/agents/{uid}/custom-messages).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// The largest payload of a custom message, in bytes.
pub const MAX_CUSTOM_DATA_BYTES: usize = 256 * 1024;

/// Body of `POST /restarts`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAgentRestart {
    /// Agents by instance_uid. Conflicts with `selector`.
    pub agents: Option<Vec<String>>,
    /// Agent selector; empty matches every agent. Conflicts with `agents`.
    pub selector: Option<String>,
    /// The share of the agents in each stage: 1 to 100. Default: 10 with `selector`, and 100 with `agents`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_percent: Option<u32>,
    /// Time allowed for a stage's agents to reconnect: 1 to 3600 seconds. Default: 120.
    pub timeout_seconds: Option<u64>,
    /// Restart even if that loses data queued for a failing exporter. Otherwise such a request fails with 409.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lose_queues: bool,
}

/// A restart of one or more agents.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentRestart {
    /// Restart ID.
    pub id: String,
    /// Whether every agent has an outcome.
    pub done: bool,
    /// The selected agents.
    pub agents: Vec<RestartedAgent>,
}

/// One agent of a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestartedAgent {
    /// The agent.
    pub instance_uid: String,
    /// `service.name`.
    #[schema(required)]
    pub name: Option<String>,
    /// `host.name`.
    #[schema(required)]
    pub host: Option<String>,
    /// `waiting` until its stage, and then `requested`. An agent that reports the result goes on to `executing`, and `restarted`, `failed` or
    /// `unsupported`. For other agents the server infers `restarted`, `reconnected` or `unhealthy`. Without either it is
    /// `timed out`. An agent that was not sent the command is `offline`, `unsupported`, `unapproved` or `skipped`.
    #[schema(value_type = states::RestartState)]
    pub state: String,
    /// Whether the agent reports the result of the command.
    #[serde(default)]
    pub reports_result: bool,
    /// The error that the agent reported, or what the state is inferred from.
    #[serde(default)]
    #[schema(required)]
    pub detail: Option<String>,
}

/// Body of `POST /agents/{uid}/custom-messages`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCustomMessage {
    /// A custom capability that the agent announced.
    pub capability: String,
    /// The message type, at most 256 bytes.
    #[serde(rename = "type")]
    pub kind: String,
    /// The payload, base64; at most 256 KiB decoded.
    #[serde(default)]
    pub content: String,
}

/// A custom message to or from an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CustomMessage {
    /// Increases with every message.
    pub sequence: u64,
    /// When it was queued or received, RFC 3339.
    pub at: String,
    /// `to_agent` or `from_agent`.
    #[schema(value_type = states::CustomMessageDirection)]
    pub direction: String,
    /// The custom capability.
    pub capability: String,
    /// The message type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The payload, base64. `null`: it was larger than 256 KiB and was not kept.
    #[schema(required)]
    pub content: Option<String>,
    /// The payload's size in bytes.
    pub size: u64,
}

/// Response of `GET /agents/{uid}/custom-messages`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CustomMessageList {
    /// Oldest first.
    pub items: Vec<CustomMessage>,
}

/// Body of `POST /agents/validate-config`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ValidationRequest {
    /// Selects the candidate agents, one of which validates; empty matches every agent.
    pub selector: String,
    /// A whole configuration, or a layer, which is merged with what the agent gets.
    pub files: Vec<crate::configs::NewFile>,
    /// The configuration that the files are a draft of. If the agent gets it as its base or a layer, they replace it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
}

/// Response of `POST /agents/validate-config`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Validation {
    /// The agent that validated.
    pub instance_uid: String,
    /// Its `host.name`.
    #[schema(required)]
    pub host: Option<String>,
    /// Whether it accepts the configuration.
    pub valid: bool,
    /// The validation error, with secrets masked.
    #[schema(required)]
    pub error: Option<String>,
}
