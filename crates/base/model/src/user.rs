//! Users and their sessions. Password hashes are computed by the control plane and opaque here.

use std::fmt;
use std::str::FromStr;

use crate::credential::TokenHash;
use crate::scope::Scope;
use crate::time::{RunningTime, WallTime};

/// Database ID of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct UserId(pub i64);

states! {
    /// The role of a user or API token. Each role includes the permissions of those before it.
    pub enum Role {
        /// Read-only access.
        Viewer = "viewer",
        /// Change what agents get: configurations, assignments, labels, views, enrolment tokens.
        Operator = "operator",
        /// Full access, including users, other users' API tokens and audit log export.
        Admin = "admin",
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Error from parsing a `Role`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid role {0:?}; use viewer, operator or admin")]
pub struct UnknownRole(pub String);

impl FromStr for Role {
    type Err = UnknownRole;

    fn from_str(text: &str) -> Result<Self, UnknownRole> {
        Self::ALL
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or_else(|| UnknownRole(text.chars().take(64).collect()))
    }
}

/// A user account.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub id: UserId,
    /// The name to sign in with.
    pub name: String,
    pub role: Role,
    /// Where the role applies; `None` means everywhere.
    pub scope: Option<Scope>,
    /// The password's hash in PHC form (argon2id).
    pub password_hash: String,
    pub created_at: RunningTime,
    /// When the user was disabled.
    pub disabled_at: Option<RunningTime>,
    /// Incremented on each change.
    pub version: u64,
}

impl User {
    /// Whether the user has a local password. Users from the identity provider have none.
    pub const fn is_local(&self) -> bool {
        !self.password_hash.is_empty()
    }
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("role", &self.role)
            .finish_non_exhaustive()
    }
}

/// A user's login session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// SHA-256 of the cookie or bearer token.
    pub hash: TokenHash,
    pub user: UserId,
    pub user_name: String,
    /// The user's current role.
    pub role: Role,
    /// Where the role applies; `None` means everywhere.
    pub scope: Option<Scope>,
    /// Whether the server requires a second factor that the user has yet to add.
    pub lacks_totp: bool,
    /// SHA-256 of the session's CSRF token.
    pub csrf_hash: TokenHash,
    pub created_at: RunningTime,
    pub expires_at: WallTime,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_ordered_and_round_trip() {
        assert!(Role::Viewer < Role::Operator && Role::Operator < Role::Admin);
        for role in Role::ALL {
            assert_eq!(role.as_str().parse(), Ok(role));
        }
        assert!("root".parse::<Role>().is_err());
    }
}
