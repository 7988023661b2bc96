//! A volume's name in its project, with its role in a restore or a move. Stored records and plans spell the role as a
//! prefix, as in `restoring:data`.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Tells apart the volumes that share a name during a restore or a move.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VolumeRole {
    /// The volume that services mount.
    #[default]
    Live,
    /// It is being filled, and becomes live at the switch.
    Restoring,
    /// It was live, and keeps the earlier data.
    Replaced,
}

impl VolumeRole {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Live => "",
            Self::Restoring => "restoring:",
            Self::Replaced => "replaced:",
        }
    }
}

/// A volume's name and role. It is displayed, stored and sorted as its prefixed text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct VolumeName {
    pub role: VolumeRole,
    /// The name that mounts and backups refer to.
    pub base: String,
}

impl VolumeName {
    pub fn live(base: impl Into<String>) -> Self {
        Self { role: VolumeRole::Live, base: base.into() }
    }

    pub fn restoring(base: impl Into<String>) -> Self {
        Self { role: VolumeRole::Restoring, base: base.into() }
    }

    pub fn replaced(base: impl Into<String>) -> Self {
        Self { role: VolumeRole::Replaced, base: base.into() }
    }

    /// Reads the prefixed text of a stored record or a request.
    pub fn parse(text: &str) -> Self {
        for role in [VolumeRole::Restoring, VolumeRole::Replaced] {
            if let Some(base) = text.strip_prefix(role.prefix()) {
                return Self { role, base: base.to_owned() };
            }
        }
        Self::live(text)
    }

    #[must_use]
    pub fn with_role(&self, role: VolumeRole) -> Self {
        Self { role, base: self.base.clone() }
    }

    pub fn is_live(&self) -> bool {
        self.role == VolumeRole::Live
    }

    pub fn is_restoring(&self) -> bool {
        self.role == VolumeRole::Restoring
    }

    pub fn is_replaced(&self) -> bool {
        self.role == VolumeRole::Replaced
    }

    /// Whether this is the volume that a mount of `base` uses.
    pub fn is_live_named(&self, base: &str) -> bool {
        self.is_live() && self.base == base
    }

    /// The name by which services mount it. Only a live volume has one.
    pub fn as_live(&self) -> Option<&str> {
        self.is_live().then_some(self.base.as_str())
    }

    fn text_bytes(&self) -> impl Iterator<Item = u8> {
        self.role.prefix().bytes().chain(self.base.bytes())
    }
}

impl fmt::Display for VolumeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.role.prefix(), self.base)
    }
}

impl Ord for VolumeName {
    fn cmp(&self, other: &Self) -> Ordering {
        // The role keeps the order consistent with `Eq` for a base that looks prefixed.
        self.text_bytes().cmp(other.text_bytes()).then(self.role.cmp(&other.role))
    }
}

impl PartialOrd for VolumeName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for VolumeName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for VolumeName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::parse(&String::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::VolumeSpec;

    #[test]
    fn a_role_is_stored_as_the_prefix_that_releases_wrote() {
        for (text, name) in [
            ("data", VolumeName::live("data")),
            ("replaced-1:/cache", VolumeName::live("replaced-1:/cache")),
            ("restoring:./files", VolumeName::restoring("./files")),
            ("replaced:web-1:/cache", VolumeName::replaced("web-1:/cache")),
            ("replaced:restoring:data", VolumeName::replaced("restoring:data")),
        ] {
            let stored = format!(r#"{{"name":"{text}"}}"#);
            let spec: VolumeSpec = serde_json::from_str(&stored).unwrap();
            assert_eq!(spec.name, name);
            assert_eq!(serde_json::to_string(&spec).unwrap(), stored);
        }
    }

    #[test]
    fn names_sort_as_their_stored_text() {
        let mut texts = ["uploads", "restoring:a", "reports", "replaced:z", "replaced", "data"];
        let mut names = texts.map(VolumeName::parse);
        texts.sort_unstable();
        names.sort();
        assert_eq!(names.map(|name| name.to_string()), texts);
    }

    #[test]
    fn only_the_live_volume_is_mounted() {
        let names = [VolumeName::live("data"), VolumeName::restoring("data"), VolumeName::replaced("data")];
        assert_eq!(names.each_ref().map(|name| name.is_live_named("data")), [true, false, false]);
        assert_eq!(names.each_ref().map(VolumeName::as_live), [Some("data"), None, None]);
    }
}
