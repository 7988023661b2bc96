//! The patterns that limit a scope's domains.

use serde::{Deserialize, Serialize};

use super::InvalidScope;

/// A DNS name, or `*.` and a name for all the names below it, at any depth.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DomainPattern(String);

impl DomainPattern {
    /// Whether a name matches. If `name` is another pattern, whether every name that it matches also matches this one.
    pub fn matches(&self, name: &str) -> bool {
        self.0.strip_prefix('*').map_or(self.0 == name, |suffix| name.ends_with(suffix))
    }

    /// The text, with its `*`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn intersect(&self, other: &Self) -> Option<Self> {
        if self.matches(&other.0) {
            Some(other.clone())
        } else {
            other.matches(&self.0).then(|| self.clone())
        }
    }
}

impl TryFrom<String> for DomainPattern {
    type Error = InvalidScope;

    fn try_from(text: String) -> Result<Self, InvalidScope> {
        let pattern = crate::text::ascii_domain(text.strip_suffix('.').unwrap_or(&text)).to_ascii_lowercase();
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        if pattern.len() <= 253 && pattern.strip_prefix("*.").unwrap_or(&pattern).split('.').all(is_label) {
            return Ok(Self(pattern));
        }
        Err(InvalidScope::Domain(text.chars().take(64).collect()))
    }
}

impl From<DomainPattern> for String {
    fn from(pattern: DomainPattern) -> Self {
        pattern.0
    }
}
