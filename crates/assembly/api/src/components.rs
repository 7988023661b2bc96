//! The component check in the preview of an assignment.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::assignments::{Preview, RolloutStrategy};

/// Response of `POST /assignments/preview`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CheckedPreview {
    /// The agents that would receive the revision.
    #[serde(flatten)]
    pub preview: Preview,
    /// The agents that lack components to run it.
    #[serde(default)]
    #[schema(required)]
    pub missing_components: MissingComponents,
    /// The number of agents in each stage.
    #[serde(default)]
    #[schema(required)]
    pub stages: Vec<u64>,
    /// The strategy that the rollout would have, with every field.
    #[serde(default)]
    #[schema(required)]
    pub strategy: RolloutStrategy,
}

/// Agents whose build lacks a component that a Collector configuration declares.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingComponents {
    /// Number of affected agents.
    pub total: u64,
    /// How many agents do not report their components and were not checked.
    pub unchecked: u64,
    /// The first agents, up to the preview's limit.
    pub agents: Vec<AgentMissingComponents>,
}

/// The components that one agent lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentMissingComponents {
    /// The agent.
    pub instance_uid: String,
    /// `service.name`.
    #[schema(required)]
    pub name: Option<String>,
    /// `host.name`.
    #[schema(required)]
    pub host: Option<String>,
    /// Such as `receivers/kafka`.
    pub components: Vec<String>,
}
