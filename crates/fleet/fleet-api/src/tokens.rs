//! /api/v1/tokens: enrolment tokens. A token's secret is returned only when it is created.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An enrolment token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// Its id, shown in lists and used to revoke it.
    pub id: String,
    /// Label chosen by the operator.
    pub label: String,
    /// RFC 3339.
    pub created_at: String,
    /// When it stops enrolling new agents; enrolled agents are unaffected. `null`: never.
    #[schema(required)]
    pub expires_at: Option<String>,
    /// Revocation time; `null` if not revoked.
    #[schema(required)]
    pub revoked_at: Option<String>,
    /// The last time that an agent was enrolled with it.
    #[schema(required)]
    pub last_used_at: Option<String>,
    /// How many agents are bound to it.
    pub agents: u64,
    /// Labels that each agent gets when it enrols.
    #[serde(default)]
    pub agent_labels: BTreeMap<String, String>,
    /// Seconds after which a disconnected agent is forgotten. `null`: the server's `--agent-expiry`.
    #[serde(default)]
    pub agent_expiry_seconds: Option<u64>,
}

/// Response of `GET /tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenList {
    /// Every token, newest first.
    pub items: Vec<Token>,
}

/// Body of `POST /tokens`, including the settings that the token applies to its agents.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// 1 to 100 characters.
    pub label: String,
    /// Seconds until it stops enrolling new agents. Omitted or `null`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_seconds: Option<u64>,
    /// Labels that each agent gets when it enrols.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub agent_labels: BTreeMap<String, String>,
    /// Seconds after which a disconnected agent is forgotten. Omitted or `null`: the server's `--agent-expiry`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_expiry_seconds: Option<u64>,
}

/// Response of `POST /tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    /// The token's metadata.
    #[serde(flatten)]
    pub item: Token,
    /// The secret. It is not stored and cannot be shown again.
    pub token: String,
}

impl std::fmt::Debug for CreatedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedToken").field("item", &self.item).finish_non_exhaustive()
    }
}
