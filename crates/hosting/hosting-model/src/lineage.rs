//! The versions of a project's record, which tell a newer copy from a stale or a conflicting one without a clock.

use serde::{Deserialize, Serialize};

/// A copy that is further ahead than this counts as a conflict.
const MAX_VERSIONS: usize = 500;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// Random names, the oldest first.
    versions: Vec<String>,
    /// The newest version that a running server made. Later ones only name what a server found at its start, which after
    /// a restore is a moment of the lost history.
    last_change: Option<String>,
    /// Identifies the content of the newest version.
    pub digest: String,
}

impl Lineage {
    pub fn newest(&self) -> &str {
        self.versions.last().map_or("", String::as_str)
    }

    pub fn has(&self, version: &str) -> bool {
        self.versions.iter().any(|known| known == version)
    }

    pub fn add(&mut self, version: String, digest: String, is_found_at_start: bool) {
        if !is_found_at_start {
            self.last_change = Some(version.clone());
        }
        self.versions.push(version);
        self.versions.drain(..self.versions.len().saturating_sub(MAX_VERSIONS));
        self.digest = digest;
    }

    /// Whether `other` has every change that this has, and more.
    pub fn is_behind(&self, other: &Self) -> bool {
        !self.has(other.newest()) && self.last_change.as_ref().is_none_or(|change| other.has(change))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One version for each letter; capitals were found at a start.
    fn lineage(letters: &str) -> Lineage {
        let mut lineage = Lineage::default();
        letters.chars().for_each(|it| lineage.add(it.into(), String::new(), it.is_uppercase()));
        lineage
    }

    #[test]
    fn only_a_descendant_is_newer() {
        for (stored, kept, is_behind) in [
            ("", "a", true),
            ("a", "abc", true),
            ("aX", "abc", true),
            ("ab", "ab", false),
            ("ab", "a", false),
            ("aXY", "aX", false),
            ("ax", "abc", false),
        ] {
            assert_eq!(lineage(stored).is_behind(&lineage(kept)), is_behind, "{stored} {kept}");
        }
    }
}
