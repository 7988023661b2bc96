//! /api/v1/config-secrets: the secrets that configurations reference as `${secret:NAME}`. Responses never contain a
//! value.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Response of `GET /config-secrets`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigSecretList {
    /// The secrets, by name.
    pub items: Vec<ConfigSecret>,
}

/// Query of `PUT /config-secrets/{name}`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SetConfigSecret {
    /// Whether all agents get the value at once, without stages, gates or a rollback. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_once: Option<bool>,
}

/// A secret without its value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigSecret {
    /// The name in `${secret:NAME}`.
    pub name: String,
    /// Starts at 1 and increases whenever the value changes.
    pub version: u32,
    /// The configurations that reference it in their latest revision, or in an assigned or pinned one.
    pub used_by: Vec<String>,
    /// Who set this version.
    pub created_by: String,
    /// RFC 3339 timestamp.
    pub created_at: String,
    /// In the response to a change, the effects of its plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<crate::impact::PlannedEffect>,
    /// The IDs of the rollouts that stage its next value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rollouts: Vec<String>,
    /// What has become of the value that those rollouts stage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged: Option<StagedValue>,
}

/// The outcome of a secret's next value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StagedValue {
    /// The ID of the rollout that is furthest from passing.
    pub rollout: String,
    /// That rollout's state.
    #[schema(value_type = crate::states::AssignmentState)]
    pub state: String,
    /// Why it has stopped or was rolled back.
    #[schema(required)]
    pub reason: Option<String>,
    /// Whether the value has passed, and is the secret's own.
    pub is_adopted: bool,
}
