//! /api/v1/agents/{uid}/timeline and /messages: an agent's event history and its recent OpAMP messages.

use api_base::audit::AuditActor;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::states;

/// Response of `GET /agents/{uid}/timeline`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Timeline {
    /// Newest first. Changes by users and API clients come from the audit log; of the agent's own events,
    /// the latest of each kind is kept, and the last 50 changes of health.
    pub items: Vec<TimelineItem>,
}

/// An event in an agent's timeline, with its cause.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TimelineItem {
    /// RFC 3339 timestamp.
    pub at: String,
    /// What happened: an action of the audit log such as `agent.pin` or `assignment.set-revision`, or
    /// `agent.first-seen`, `agent.enrolled`, `agent.connected`, `agent.disconnected`, `agent.health`,
    /// `agent.failed` (it became unhealthy), `agent.recovered`, `agent.released`.
    pub action: String,
    /// What was changed: `agent/…`, `assignment/7`.
    pub object: String,
    /// The actor; `null` for events caused by the agent or a rollout.
    #[schema(required)]
    pub actor: Option<AuditActor>,
    /// Human-readable details, if any.
    #[schema(required)]
    pub text: Option<String>,
    /// Relevant values before the change, as in the audit log.
    #[schema(required)]
    pub before: Option<Value>,
    /// Relevant values after the change.
    #[schema(required)]
    pub after: Option<Value>,
}

/// Response of `GET /agents/{uid}/output`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentOutput {
    /// The last lines of standard output and standard error, oldest first, with secrets masked.
    pub text: String,
}

/// Response of `GET /agents/{uid}/messages`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Messages {
    /// When message capture ends, RFC 3339. Each request starts or extends it.
    pub kept_until: String,
    /// Up to 20 messages, newest first.
    pub items: Vec<AgentMessage>,
}

/// A message between an agent and the server, decoded.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentMessage {
    /// When it was sent or received, RFC 3339.
    pub at: String,
    /// `from agent` or `to agent`.
    #[schema(value_type = states::MessageDirection)]
    pub direction: String,
    /// Its length in bytes, without framing and before compression.
    pub size: u64,
    /// The fields, named as in the specification. Secrets in configurations are masked; connection settings
    /// and custom messages show only their presence. `null` if too large to store.
    #[schema(required)]
    pub body: Option<Value>,
}
