//! /api/v1/session: log in, get the current user, log out.

pub mod sign_in;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Body of `POST /session`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// The user's name, such as `admin`.
    pub username: String,
    /// The plaintext password; used only for verification.
    pub password: String,
    /// Whether to return a bearer token (for the CLI).
    #[serde(default)]
    pub want_token: bool,
}

/// Response of `POST` and `GET /session`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Session {
    /// The logged-in user.
    pub user: User,
    /// The `x-csrf-token` value for cookie-authenticated writes.
    pub csrf: String,
    /// When the session expires, RFC 3339.
    pub expires_at: String,
    /// The bearer token; returned only by a login that requested it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A user who can log in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct User {
    /// Username.
    pub name: String,
    /// Role: `viewer`, `operator` or `admin`.
    #[schema(value_type = states::Role)]
    pub role: String,
}

/// Body of `POST /session/password`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordChange {
    /// The current password.
    pub current: String,
    /// The new password: at least 12 characters, at most 1,024 bytes.
    pub new: String,
}

/// One of a user's sessions, in a browser or in the CLI.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserSession {
    /// Identifies it for revocation.
    pub id: String,
    /// When the user signed in (RFC 3339).
    pub created_at: String,
    /// When it ends by itself (RFC 3339).
    pub expires_at: String,
    /// Whether this request was made with it.
    pub current: bool,
}

/// Response of `GET /users/{name}/sessions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserSessionList {
    /// The unexpired sessions, newest first.
    pub items: Vec<UserSession>,
}

impl std::fmt::Debug for PasswordChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PasswordChange").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("username", &self.username).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("user", &self.user)
            .field("expires_at", &self.expires_at)
            .finish_non_exhaustive()
    }
}
