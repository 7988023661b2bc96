//! Version and feature negotiation: the lower minor version and the features that both sides support.

use crate::message::ProtocolVersion;

/// Number of older minor versions that a server still supports.
pub const SUPPORTED_OLDER_MINORS: u16 = 2;

/// Returns the common version, or `None` if there is none. A newer agent falls back to the server's version, since
/// minor versions are additive.
pub fn negotiate(own: ProtocolVersion, theirs: ProtocolVersion) -> Option<ProtocolVersion> {
    let oldest = own.minor.saturating_sub(SUPPORTED_OLDER_MINORS);
    let common = own.major == theirs.major && theirs.minor >= oldest;
    common.then(|| ProtocolVersion { major: own.major, minor: own.minor.min(theirs.minor) })
}

/// Returns the features that both sides support, in the order of `own`.
pub fn common_features(own: &[String], theirs: &[String]) -> Vec<String> {
    own.iter().filter(|feature| theirs.contains(feature)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn version(major: u16, minor: u16) -> ProtocolVersion {
        ProtocolVersion { major, minor }
    }

    #[test]
    fn accepts_two_older_minors_and_downgrades_newer_ones() {
        let own = version(1, 5);
        assert_eq!(negotiate(own, version(1, 2)), None);
        assert_eq!(negotiate(own, version(1, 3)), Some(version(1, 3)));
        assert_eq!(negotiate(own, version(1, 5)), Some(own));
        assert_eq!(negotiate(own, version(1, 9)), Some(own));
        assert_eq!(negotiate(own, version(2, 5)), None);
        assert_eq!(negotiate(version(1, 0), version(1, 0)), Some(version(1, 0)));
    }

    #[test]
    fn common_features_are_the_intersection() {
        let texts = |list: &[&str]| list.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(
            common_features(&texts(&["logs", "nft"]), &texts(&["nft", "tcp", "logs"])),
            ["logs", "nft"]
        );
    }
}
