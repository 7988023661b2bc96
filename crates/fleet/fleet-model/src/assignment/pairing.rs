//! Ties the revisions of a configuration to the builds of a package. An agent's revision then follows from the build
//! that it is given, so a package's rollout and its rollback move both, and no order of events can part them.

use model::{AssignmentId, ConfigId, RevisionId};
use serde::{Deserialize, Serialize};

states! {
    /// What a supervisor says about a configuration with a build that it has not installed.
    pub enum BuildCheckState {
        Valid = "valid",
        Invalid = "invalid",
        /// The supervisor could not download, verify or unpack the build.
        NotInstallable = "not installable",
        Pending = "pending",
        /// No supervisor could be asked, or none answered.
        Unchecked = "unchecked",
    }
}

/// A version of a package, and the assignment that gives it to an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenBuild {
    pub assignment: AssignmentId,
    pub build: RevisionId,
}

/// The revision for one build, and for those that were uploaded after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    pub package: ConfigId,
    pub build: RevisionId,
    pub revision: RevisionId,
    /// The builds that agents had when the pair was made. No stage would test the revision on those agents.
    pub except: Vec<GivenBuild>,
}

impl Pair {
    pub fn covers(&self, given: GivenBuild) -> bool {
        given.build >= self.build && !self.except.contains(&given)
    }
}

/// What a configuration's assignment gives its agents in place of its settled revision. Stored as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pairing {
    /// The revision for the agents that no pair covers.
    pub base: RevisionId,
    /// Oldest first. The newest one that covers an agent's build wins.
    pub pairs: Vec<Pair>,
    /// The assignment's settled revision. The pairing ends when the assignment's own rollout settles another.
    pub settled: RevisionId,
}

impl Pairing {
    pub const fn new(settled: RevisionId) -> Self {
        Self { base: settled, pairs: Vec::new(), settled }
    }

    #[must_use]
    pub fn with(mut self, pair: Pair) -> Self {
        // An earlier attempt at the same upgrade stays only for the agents that the new pair leaves out.
        self.pairs.retain(|old| {
            let is_attempt = (old.package, old.build) == (pair.package, pair.build);
            !is_attempt || pair.except.iter().any(|given| old.covers(*given))
        });
        self.pairs.push(pair);
        self
    }

    pub fn revisions(&self) -> impl Iterator<Item = RevisionId> {
        self.pairs.iter().map(|pair| pair.revision).chain([self.base, self.settled])
    }

    pub fn has(&self, revision: RevisionId) -> bool {
        self.revisions().any(|own| own == revision)
    }

    pub fn follows(&self, package: ConfigId) -> bool {
        self.pairs.iter().any(|pair| pair.package == package)
    }

    /// The revision of the newest pair for which `applies` holds.
    pub fn revision_where(&self, applies: impl Fn(&Pair) -> bool) -> RevisionId {
        self.pairs.iter().rev().find(|pair| applies(pair)).map_or(self.base, |pair| pair.revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKAGE: ConfigId = ConfigId(9);

    fn given(assignment: i64, build: i64) -> GivenBuild {
        GivenBuild { assignment: AssignmentId(assignment), build: RevisionId(build) }
    }

    fn pair(build: i64, revision: i64, except: &[GivenBuild]) -> Pair {
        Pair {
            package: PACKAGE,
            build: RevisionId(build),
            revision: RevisionId(revision),
            except: except.to_vec(),
        }
    }

    fn revisions<const N: usize>(pairing: &Pairing, builds: [GivenBuild; N]) -> [i64; N] {
        builds.map(|build| pairing.revision_where(|pair| pair.covers(build)).0)
    }

    #[test]
    fn each_build_has_the_revision_of_its_upgrade() {
        let pairing = Pairing::new(RevisionId(1)).with(pair(20, 2, &[])).with(pair(40, 3, &[]));
        assert_eq!(revisions(&pairing, [10, 20, 30, 40, 50].map(|build| given(1, build))), [1, 2, 2, 3, 3]);
    }

    #[test]
    fn agents_that_had_their_build_keep_their_revision() {
        let second_ring =
            Pairing::new(RevisionId(1)).with(pair(20, 2, &[])).with(pair(20, 3, &[given(1, 20)]));
        assert_eq!(revisions(&second_ring, [given(1, 20), given(2, 20), given(2, 10)]), [2, 3, 1]);
        let downgrade = Pairing::new(RevisionId(1)).with(pair(10, 2, &[given(1, 20)]));
        assert_eq!(revisions(&downgrade, [given(1, 20), given(1, 10)]), [1, 2]);
    }

    #[test]
    fn another_attempt_replaces_the_failed_one() {
        let pairing = Pairing::new(RevisionId(1)).with(pair(20, 2, &[])).with(pair(20, 3, &[]));
        assert_eq!(pairing.pairs, [pair(20, 3, &[])]);
    }
}
