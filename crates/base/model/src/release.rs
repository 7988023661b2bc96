//! The rule for version skew: a program works with peers of its own release and of the release before it. A release is
//! a major and a minor number, so the rule moves with the workspace's version.

use crate::version::Version;

/// The version of this build.
pub const CURRENT: &str = env!("CARGO_PKG_VERSION");

/// The header in which a server states its version.
pub const HEADER: &str = "muster-version";

/// Whether a peer is older than the previous release. Text that is no version proves nothing.
pub fn is_outdated(peer: &str) -> bool {
    is_outdated_for(CURRENT, peer)
}

/// Whether a peer is older than this build.
pub fn is_older(peer: &str) -> bool {
    precedes(peer, CURRENT)
}

fn is_outdated_for(own: &str, peer: &str) -> bool {
    previous_release(own).is_some_and(|oldest| precedes(peer, &oldest))
}

/// A new major version breaks compatibility, so it has no previous release but itself.
fn previous_release(version: &str) -> Option<String> {
    let mut numbers = version.split('.');
    let major = numbers.next()?;
    let minor: u64 = numbers.next()?.parse().ok()?;
    Some(format!("{major}.{}", minor.saturating_sub(1)))
}

fn precedes(first: &str, second: &str) -> bool {
    let versions = Version::parse(first).zip(Version::parse(second));
    versions.is_some_and(|(first, second)| first.sort_key() < second.sort_key())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_release_supports_the_one_before_it() {
        for (own, outdated, supported) in [
            ("0.3.0", "0.1.0 0.1.9 0.2.0-pre", "0.2.0 0.2.7 0.3.0 0.4.0"),
            ("0.4.2", "0.2.0 0.2.7", "0.3.0 0.4.0"),
            ("0.11.0-rc.1", "0.9.3", "0.10.0 0.11.0-rc.1"),
            ("1.1.0", "0.11.0", "1.0.0 2.0.0"),
            ("2.0.0", "1.9.0", "2.0.0"),
        ] {
            for peer in outdated.split(' ') {
                assert!(is_outdated_for(own, peer), "{own} and {peer}");
            }
            for peer in supported.split(' ') {
                assert!(!is_outdated_for(own, peer), "{own} and {peer}");
            }
        }
    }

    #[test]
    fn neither_this_build_nor_an_unknown_one_is_old() {
        for peer in [CURRENT, "", "nightly"] {
            assert!(!is_older(peer) && !is_outdated(peer), "{peer}");
        }
        assert!(is_older("0.2.0"));
    }
}
