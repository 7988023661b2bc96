//! /api/v1/api-tokens: tokens for API clients. The secret appears only in the response that creates it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::scopes::Scope;
use crate::states;

/// An API token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiToken {
    /// Token ID, shown in lists and used to revoke the token.
    pub id: String,
    /// Label chosen by its creator.
    pub label: String,
    /// `viewer`, `operator` or `admin`; capped at the owner's role.
    #[schema(value_type = states::Role)]
    pub role: String,
    /// Whether it works. A token is `suspended` while its owner is disabled or has no access.
    #[serde(default)]
    #[schema(required, value_type = states::ApiTokenState)]
    pub state: String,
    /// The owner.
    pub created_by: String,
    /// Creation time (RFC 3339).
    pub created_at: String,
    /// Expiry time; `null` if it never expires.
    #[schema(required)]
    pub expires_at: Option<String>,
    /// Revocation time; `null` if not revoked.
    #[schema(required)]
    pub revoked_at: Option<String>,
    /// When it was last used, to the minute.
    #[schema(required)]
    pub last_used_at: Option<String>,
    /// The token's scope; omitted if it has none. The owner's current scope also applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// Response of `GET /api-tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiTokenList {
    /// The caller's tokens, or all tokens for administrators; newest first.
    pub items: Vec<ApiToken>,
}

/// Body of `POST /api-tokens`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewApiToken {
    /// 1 to 100 characters.
    pub label: String,
    /// `viewer`, `operator` or `admin`; cannot exceed the caller's role.
    #[schema(value_type = states::Role)]
    pub role: String,
    /// Lifetime, such as `90s`, `15m`, `12h` or `90d`. Omitted or `null`: no expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<String>,
    /// Where the role applies; cannot exceed the caller's scope. Omitted: the caller's scope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// Response of `POST /api-tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedApiToken {
    /// The token's metadata.
    #[serde(flatten)]
    pub item: ApiToken,
    /// The secret. It is not stored and cannot be shown again.
    pub token: String,
}

impl std::fmt::Debug for CreatedApiToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedApiToken").field("item", &self.item).finish_non_exhaustive()
    }
}
