//! /api/v1/users: user accounts. Requires the admin role.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::scopes::Scope;
use crate::states;

/// A user account.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Account {
    /// The name to sign in with.
    pub name: String,
    /// `viewer`, `operator` or `admin`.
    #[schema(value_type = states::Role)]
    pub role: String,
    /// Creation time (RFC 3339).
    pub created_at: String,
    /// Whether the account and its API tokens are disabled.
    pub disabled: bool,
    /// The generated password; returned only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// Returned with a generated password: a link at which the user chooses another one. It works for seven days, until
    /// the password changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invite_url: Option<String>,
    /// Where its role applies; omitted: everywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// Body of `POST /sign-in/invite`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AcceptInvite {
    /// The `user` of the invite link.
    pub username: String,
    /// The `invite` of the link.
    pub code: String,
    /// The new password, of at least 12 characters.
    pub password: String,
}

/// Response of `GET /users`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountList {
    /// All users, sorted by name.
    pub items: Vec<Account>,
}

/// Response of `GET /users/{name}/access`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedAccessList {
    /// Grouped by kind.
    pub items: Vec<CreatedAccess>,
}

/// An object that a user made or owns, and that keeps acting or grants access.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedAccess {
    /// `token` (an enrolment token), `host`, `user`, `alert-channel`, `approval-rule`, `backup-schedule`, `backup-target`,
    /// `registry`, `source`, `sso-group`, `sso-provider`, `webhook`, `silence`, `ci-rule`, `api-token` or `join-token`.
    pub kind: String,
    /// Its name or ID.
    pub name: String,
    /// A token's label, a silence's comment, or the role of a user or CI rule; otherwise empty.
    pub label: String,
}

/// Body of `POST /users`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAccount {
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

impl std::fmt::Debug for NewAccount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewAccount").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Body of `PATCH /users/{name}`. Omitted fields are unchanged.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountChange {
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

impl std::fmt::Debug for AccountChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccountChange").field("role", &self.role).finish_non_exhaustive()
    }
}

/// A new password for another user.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum NewPassword {
    /// `true` generates a password and returns it in the response.
    Make(bool),
    /// The password to set.
    Is(String),
}

impl std::fmt::Debug for Account {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Account").field("name", &self.name).field("role", &self.role).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for NewPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NewPassword(…)")
    }
}
