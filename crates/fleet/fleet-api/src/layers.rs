//! An agent's rendered configuration: its base, layers and variables.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::agents::ConfigFile;
use crate::states;

/// Response of `GET /agents/{uid}/config/rendered`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RenderedConfig {
    /// The hash that the agent reports for these files, hex; `null` if it is offered nothing.
    #[schema(required)]
    pub hash: Option<String>,
    /// The files as they are offered, with secrets as references or masked. A Bridge also gets its other resources.
    pub files: Vec<ConfigFile>,
    /// The base, then the layers in merge order. Later ones win.
    pub parts: Vec<RenderedPart>,
    /// The variables that the files use.
    pub variables: Vec<RenderedVariable>,
    /// The settings that one part overrides in another.
    pub conflicts: Vec<String>,
    /// Why a new configuration is withheld from the agent.
    #[schema(required)]
    pub withheld: Option<String>,
}

/// The base or one layer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RenderedPart {
    /// The configuration's name.
    pub config: String,
    /// The revision in `files`; `null` if it adds nothing at the moment.
    #[schema(required)]
    pub revision: Option<u32>,
    /// The assignment's id; `null` for a pinned revision.
    #[schema(required)]
    pub assignment: Option<String>,
    /// Whether it is a layer.
    pub layer: bool,
    /// What it contributes: components such as `receivers.otlp`, pipelines, variables and other files.
    pub provides: Vec<String>,
    /// Why the agent cannot take its revision, or the one that is being rolled out.
    #[schema(required)]
    pub reason: Option<String>,
}

/// One agent's value of a variable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RenderedVariable {
    /// The key in `${var:KEY}` or `${attr:KEY}`.
    pub key: String,
    /// The value, masked if it looks like a secret.
    pub value: String,
    /// `file`, `label`, `attribute` or `default`.
    #[schema(value_type = states::VariableSource)]
    pub source: String,
}
