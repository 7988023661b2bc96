//! API tokens. Each belongs to the user who created it, or on whose behalf it was created, and never has more
//! permissions than that user.

use std::fmt;

use crate::credential::TokenHash;
use crate::scope::Scope;
use crate::states::ApiTokenState;
use crate::time::{RunningTime, WallTime};
use crate::user::Role;

/// The database ID of an API token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ApiTokenId(pub i64);

impl fmt::Display for ApiTokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The text of an API token, shown once: `muster_api_` and 64 hexadecimal digits.
#[derive(Clone, PartialEq, Eq)]
pub struct ApiTokenText(String);

impl ApiTokenText {
    /// The prefix of every token, which identifies it without a database lookup and lets secret scanners find it.
    pub const PREFIX: &'static str = "muster_api_";

    /// Creates a token from 32 random bytes.
    pub fn from_random(random: [u8; 32]) -> Self {
        Self(Self::PREFIX.to_owned() + &hex::encode(random))
    }

    /// The text, to be shown once.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the hash that is stored in place of the token.
    pub fn hash(&self) -> TokenHash {
        TokenHash::of(&self.0)
    }
}

impl fmt::Debug for ApiTokenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ApiTokenText(muster_api_…)")
    }
}

/// A stored API token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiToken {
    pub id: ApiTokenId,
    /// The label that its creator gave it.
    pub label: String,
    /// The role that it grants.
    pub role: Role,
    /// Restricts it to this scope. With `None`, it applies wherever its owner's role does.
    pub scope: Option<Scope>,
    pub owner: String,
    /// When it was created.
    pub created_at: RunningTime,
    /// When it expires.
    pub expires_at: Option<WallTime>,
    /// When it was revoked.
    pub revoked_at: Option<RunningTime>,
    /// When it was last used, to the minute.
    pub last_used_at: Option<RunningTime>,
}

impl ApiToken {
    /// Whether it works, and if not, why.
    pub fn state(&self, owner_has_access: bool, now: WallTime) -> ApiTokenState {
        if self.revoked_at.is_some() {
            return ApiTokenState::Revoked;
        }
        if self.expires_at.is_some_and(|expiry| expiry <= now) {
            return ApiTokenState::Expired;
        }
        if owner_has_access { ApiTokenState::Valid } else { ApiTokenState::Suspended }
    }

    /// Returns its name in the audit log. Includes the ID, since labels need not be unique.
    pub fn name(&self) -> String {
        format!("{}#{}", self.label, self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_a_prefix_and_64_digits_and_its_debug_form_hides_it() {
        let token = ApiTokenText::from_random([0x0b; 32]);
        assert_eq!(token.as_str(), format!("muster_api_{}", "0b".repeat(32)));
        assert_eq!(token.hash(), TokenHash::of(token.as_str()));
        assert_eq!(format!("{token:?}"), "ApiTokenText(muster_api_…)");
    }
}
