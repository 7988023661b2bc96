//! /api/v1/tokens: enrolment tokens. A token's text exists only in the answer that made it.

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
}

/// Response of `GET /tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenList {
    /// Every token, newest first.
    pub items: Vec<Token>,
}

/// Body of `POST /tokens`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// 1 to 100 characters.
    pub label: String,
    /// Seconds until it stops enrolling new agents. Omitted or `null`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_seconds: Option<u64>,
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
