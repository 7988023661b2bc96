//! Version and feature negotiation: the lower minor version and the features that both sides support.

use crate::message::ProtocolVersion;

/// Number of older minor versions that a server still supports.
pub const SUPPORTED_OLDER_MINORS: u16 = 2;

/// Returns the common version, or `None` if there is none. A newer agent falls back to the server's version, since
/// minor versions are additive.
pub fn negotiate(local: ProtocolVersion, peer: ProtocolVersion) -> Option<ProtocolVersion> {
    let oldest = local.minor.saturating_sub(SUPPORTED_OLDER_MINORS);
    let common = local.major == peer.major && peer.minor >= oldest;
    common.then(|| ProtocolVersion { major: local.major, minor: local.minor.min(peer.minor) })
}

/// Returns the features that both sides support, in the order of `local`.
pub fn common_features(local: &[String], peer: &[String]) -> Vec<String> {
    local.iter().filter(|feature| peer.contains(feature)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn version(major: u16, minor: u16) -> ProtocolVersion {
        ProtocolVersion { major, minor }
    }

    #[test]
    fn accepts_two_older_minors_and_downgrades_newer_ones() {
        let local = version(1, 5);
        assert_eq!(negotiate(local, version(1, 2)), None);
        assert_eq!(negotiate(local, version(1, 3)), Some(version(1, 3)));
        assert_eq!(negotiate(local, version(1, 5)), Some(local));
        assert_eq!(negotiate(local, version(1, 9)), Some(local));
        assert_eq!(negotiate(local, version(2, 5)), None);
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
