//! Operator-set agent labels, which supplement the attributes that agents report. `PUT /agents/{uid}/labels` changes
//! one agent and `POST /labels` changes many. Selectors treat a label as an additional value of its key.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Body and response of `PUT /agents/{uid}/labels`: all labels of one agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Labels {
    /// At most 64. Keys: `[A-Za-z0-9][A-Za-z0-9._/-]{0,62}`; values: at most 63 bytes.
    pub labels: BTreeMap<String, String>,
}

/// Body of `POST /labels`: changes the labels of agents given by selector or by list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelChange {
    /// Agent selector; empty matches every agent. Conflicts with `agents`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Agents by instance_uid. Conflicts with `selector`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agents: Option<Vec<String>>,
    /// Labels to set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub set: BTreeMap<String, String>,
    /// Keys to remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// Response of `POST /labels`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LabelOutcome {
    /// Number of matching agents.
    pub matched: u64,
    /// Number of agents whose labels changed.
    pub changed: u64,
    /// Number of agents left unchanged because they would exceed 64 labels.
    #[serde(default)]
    #[schema(required)]
    pub full: u64,
    /// In the response to a change, the effects of its plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<crate::impact::PlannedEffect>,
}
