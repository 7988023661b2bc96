//! Enrolment tokens. The server stores only a token's hash and authenticates by looking it up, so tokens are never
//! compared byte by byte.

use std::fmt;
use std::time::Duration;

use crate::hash::sha256;

use crate::label::Labels;
use crate::time::{RunningTime, WallTime};

/// Database ID of a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CredentialId(pub i64);

impl fmt::Display for CredentialId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// SHA-256 of an enrolment token or session cookie.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TokenHash(pub [u8; 32]);

impl TokenHash {
    /// Hashes a presented token.
    pub fn of(text: &str) -> Self {
        Self(sha256(text.as_bytes()))
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenHash({}…)", hex::encode(&self.0[..2]))
    }
}

/// The text of an enrolment token, shown once: `mst_` and 64 hexadecimal digits.
#[derive(Clone, PartialEq, Eq)]
pub struct EnrolmentToken(String);

impl EnrolmentToken {
    /// Token prefix, so that secret scanners can detect leaks.
    pub const PREFIX: &'static str = "mst_";

    /// Encodes 32 random bytes as a token.
    pub fn from_random(random: [u8; 32]) -> Self {
        let mut text = String::with_capacity(Self::PREFIX.len() + 64);
        text.push_str(Self::PREFIX);
        for byte in random {
            for digit in [byte >> 4, byte & 0xf] {
                text.push(char::from_digit(u32::from(digit), 16).unwrap_or('0'));
            }
        }
        Self(text)
    }

    /// The text, to be shown once.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the hash to store.
    pub fn hash(&self) -> TokenHash {
        TokenHash::of(&self.0)
    }
}

impl fmt::Debug for EnrolmentToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EnrolmentToken(mst_…)")
    }
}

/// A stored enrolment token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    pub id: CredentialId,
    pub label: String,
    pub created_at: RunningTime,
    /// When it stops enrolling new agents. Enrolled agents are unaffected.
    pub expires_at: Option<WallTime>,
    /// When it was revoked. A revoked token is rejected for all agents.
    pub revoked_at: Option<RunningTime>,
    /// Time of last use, to the minute.
    pub last_used_at: Option<RunningTime>,
    /// How many agents are bound to it.
    pub agents: u64,
    pub defaults: AgentDefaults,
}

/// Defaults for agents enrolled with a token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentDefaults {
    /// The labels that an agent starts with.
    pub labels: Labels,
    /// Retention of disconnected agents. `None` uses the server's setting.
    pub expiry: Option<Duration>,
}

/// Which agents a credential accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Validity {
    /// Accepts new and enrolled agents.
    Open,
    /// Expired: accepts only enrolled agents.
    KnownAgentsOnly,
    Revoked,
}

impl Credential {
    pub fn validity(&self, now: WallTime) -> Validity {
        validity(self.expires_at, self.revoked_at, now)
    }
}

/// Returns the validity at `now` of a credential with these timestamps.
pub fn validity(expires_at: Option<WallTime>, revoked_at: Option<RunningTime>, now: WallTime) -> Validity {
    if revoked_at.is_some() {
        Validity::Revoked
    } else if expires_at.is_some_and(|end| end <= now) {
        Validity::KnownAgentsOnly
    } else {
        Validity::Open
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_a_prefix_and_64_digits_and_its_debug_form_hides_it() {
        let token = EnrolmentToken::from_random([0xa7; 32]);
        assert_eq!(token.as_str(), format!("mst_{}", "a7".repeat(32)));
        assert_eq!(token.hash(), TokenHash::of(token.as_str()));
        assert_eq!(format!("{token:?}"), "EnrolmentToken(mst_…)");
        assert!(!format!("{:?}", token.hash()).contains(&format!("{:02x}", token.hash().0[3]).repeat(2)));
    }

    #[test]
    fn expired_credential_accepts_known_agents_and_revoked_one_none() {
        let (now, later) = (WallTime(1000), WallTime(1001));
        assert_eq!(validity(None, None, now), Validity::Open);
        assert_eq!(validity(Some(later), None, now), Validity::Open);
        assert_eq!(validity(Some(now), None, now), Validity::KnownAgentsOnly);
        assert_eq!(validity(Some(later), Some(RunningTime(0)), now), Validity::Revoked);
    }
}
