//! Scopes, and the user and API token types that include one.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api_tokens::ApiToken;
use crate::states;
use crate::users::{Account, NewPassword};

/// The part of the installation to which a role applies. Each list is a union; an empty one allows nothing of its kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Scope {
    /// Project names, or prefixes such as `shop-*`.
    pub projects: Vec<String>,
    /// Host labels, such as `team=shop,env=prod`, or `*` for all hosts.
    pub hosts: Vec<String>,
    /// Agent labels, in the same form. Attributes that agents report do not count.
    pub agents: Vec<String>,
    /// Configuration names, or prefixes such as `shop-*`.
    pub configs: Vec<String>,
}

impl std::fmt::Display for Scope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { projects, hosts, agents, configs } = self;
        let lists = [("projects", projects), ("hosts", hosts), ("agents", agents), ("configs", configs)];
        let parts = lists.iter().filter(|(_, list)| !list.is_empty());
        let parts: Vec<_> = parts.map(|(kind, list)| format!("{kind} {}", list.join(" "))).collect();
        if parts.is_empty() { f.write_str("nothing") } else { f.write_str(&parts.join("; ")) }
    }
}

/// Response of `GET /session/scope`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SessionScope {
    /// Where the caller's role applies; `null`: everywhere.
    #[schema(required)]
    pub scope: Option<Scope>,
}

/// A user account with its scope.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ScopedAccount {
    /// The account.
    #[serde(flatten)]
    pub account: Account,
    /// Where its role applies; omitted: everywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

impl From<Account> for ScopedAccount {
    fn from(account: Account) -> Self {
        Self { account, scope: None }
    }
}

/// Response of `GET /users`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = AccountList)]
pub struct ScopedAccountList {
    /// Every user by name.
    pub items: Vec<ScopedAccount>,
}

/// Body of `POST /users`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewAccount)]
#[non_exhaustive]
pub struct NewScopedAccount {
    /// `[a-z0-9][a-z0-9._@-]{0,62}`.
    pub name: String,
    /// `viewer`, `operator` or `admin`.
    #[schema(value_type = states::Role)]
    pub role: String,
    /// At least 12 characters; generated if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// Where the role applies; omitted: everywhere. An administrator cannot have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// Body of `PATCH /users/{name}`. Omitted fields are unchanged.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AccountChange)]
#[non_exhaustive]
pub struct ScopedAccountChange {
    /// `viewer`, `operator` or `admin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<states::Role>)]
    pub role: Option<String>,
    /// Whether the account is disabled. Disabling it revokes its sessions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled: Option<bool>,
    /// A new password; revokes the user's sessions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<NewPassword>,
    /// Replaces the whole scope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// `true` removes the scope, so that the role applies everywhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unscoped: bool,
}

/// An API token with its scope.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ScopedApiToken {
    /// The token's metadata.
    #[serde(flatten)]
    pub item: ApiToken,
    /// Its own scope; omitted: none. The owner's current scope limits it as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

impl From<ApiToken> for ScopedApiToken {
    fn from(item: ApiToken) -> Self {
        Self { item, scope: None }
    }
}

/// Response of `GET /api-tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ApiTokenList)]
pub struct ScopedApiTokenList {
    /// The caller's tokens, or all tokens for administrators; newest first.
    pub items: Vec<ScopedApiToken>,
}

/// Body of `POST /api-tokens`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewApiToken)]
#[non_exhaustive]
pub struct NewScopedApiToken {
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
#[schema(as = CreatedApiToken)]
pub struct CreatedScopedApiToken {
    /// The token's metadata.
    #[serde(flatten)]
    pub item: ScopedApiToken,
    /// The secret. It is not stored and cannot be shown again.
    pub token: String,
}

impl std::fmt::Debug for NewScopedAccount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewScopedAccount").field("name", &self.name).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for ScopedAccountChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScopedAccountChange").field("role", &self.role).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for CreatedScopedApiToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedScopedApiToken").field("item", &self.item).finish_non_exhaustive()
    }
}
