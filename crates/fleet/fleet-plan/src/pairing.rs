//! Resolves [pairings](fleet_model::assignment::pairing): the revision that goes with the build that an agent is given.

use fleet_model::assignment::pairing::{GivenBuild, Pair, Pairing};
use fleet_model::assignment::{Desired, DesiredSource};
use fleet_model::{Assignment, AssignmentState, Slot};
use model::{AssignmentId, Attributes, ConfigId, RevisionId};
use opamp_proto::InstanceUid;

use super::Plan;
use super::catalogue::{Build, platform};

impl Plan {
    pub fn has_pairings(&self) -> bool {
        self.assignments().iter().any(|assignment| assignment.active_pairing().is_some())
    }

    /// The pairings in which a slot's builds decide, each with its assignment.
    pub fn followers(&self, slot: Slot) -> impl Iterator<Item = (&Assignment, &Pairing)> {
        self.assignments().iter().filter_map(move |assignment| {
            let Slot::Package(package) = slot else { return None };
            let pairing = assignment.active_pairing()?;
            pairing.follows(package).then_some((assignment, pairing))
        })
    }

    /// Whether a change in a slot can change configurations.
    pub fn shapes_configs(&self, slot: Slot) -> bool {
        slot.is_config() || self.followers(slot).next().is_some()
    }

    /// Whether a package's unfinished rollout, or its rollback, also moves the agents of a configuration.
    pub fn moves_together(&self, config: AssignmentId, package: AssignmentId) -> bool {
        let Some(package) = self.assignment(package) else { return false };
        let Slot::Package(resource) = package.slot else { return false };
        let is_moving = package.is_in_progress() || package.target.is_some();
        let pairing = self.assignment(config).and_then(Assignment::active_pairing);
        is_moving && pairing.is_some_and(|pairing| pairing.follows(resource))
    }

    /// An agent's desired configuration or layer, with the revision that goes with its build.
    pub fn paired(
        &self,
        desired: Desired,
        (uid, attributes): (InstanceUid, &Attributes),
        accepts_packages: bool,
    ) -> Desired {
        let Desired::Revision(source @ DesiredSource::Assignment(id), revision) = desired else {
            return desired;
        };
        let pairing = self.assignment(id).and_then(Assignment::active_pairing);
        let Some(pairing) = pairing.filter(|pairing| pairing.has(revision)) else { return desired };
        // The configuration's own rollout has released it to this agent.
        if revision != pairing.settled && self.grant(id, uid).is_some_and(|grant| grant.is_for(revision)) {
            return desired;
        }
        if !self.knows_builds(pairing) {
            return Desired::Revision(source, pairing.settled);
        }
        let is_covered = |pair: &Pair| {
            let given = self.given_build(pair.package, uid, attributes);
            accepts_packages && given.is_some_and(|given| pair.covers(given))
        };
        Desired::Revision(source, pairing.revision_where(is_covered))
    }

    /// Agents keep their build when its last rollout is deleted, and nothing then tells which they have.
    fn knows_builds(&self, pairing: &Pairing) -> bool {
        pairing.pairs.iter().any(|pair| self.offer_slots().contains(&Slot::Package(pair.package)))
    }

    /// The version of a package that an agent is given, if that has a file for its platform.
    fn given_build(
        &self,
        package: ConfigId,
        uid: InstanceUid,
        attributes: &Attributes,
    ) -> Option<GivenBuild> {
        let slot = Slot::Package(package);
        let rivals = self.candidates(uid, attributes).filter(|one| one.slot == slot);
        let matching = rivals.filter(|one| self.matches(&one.selector, uid, attributes));
        // Until a rollout reaches it, it keeps the build of the next one.
        let desired = matching
            .map(|one| self.desired(slot, uid, Some(one.id)))
            .find(|desired| !matches!(desired, Desired::Waiting(_)))?;
        let given = GivenBuild { assignment: desired.assignment()?, build: desired.revision()? };
        self.build_for(given.build, attributes).map(|_| given)
    }

    /// A version's file for an agent's platform.
    pub fn build_for(&self, version: RevisionId, attributes: &Attributes) -> Option<&Build> {
        let [os, arch] = ["os.type", "host.arch"].map(|key| attributes.text(key).unwrap_or_default());
        self.catalogue.build(version, &platform(&os, &arch))
    }

    /// The revision that a paired assignment should show as settled: the one for the newest build that has settled.
    pub fn revision_to_settle(&self, pairing: &Pairing) -> RevisionId {
        if !self.knows_builds(pairing) {
            return pairing.settled;
        }
        pairing.revision_where(|pair| {
            let mut rollouts = self.assignments().iter().filter(|one| {
                one.slot == Slot::Package(pair.package) && one.state != AssignmentState::Clearing
            });
            rollouts.any(|one| {
                one.settled.is_some_and(|build| pair.covers(GivenBuild { assignment: one.id, build }))
            })
        })
    }

    /// The pair that makes a rollout of `build` carry `revision`. `rollout` is `None` if it is yet to be created.
    pub fn new_pair(
        &self,
        (package, rollout): (ConfigId, Option<AssignmentId>),
        build: RevisionId,
        revision: RevisionId,
    ) -> Pair {
        let mut except = Vec::new();
        for one in self.assignments().iter().filter(|one| one.slot == Slot::Package(package)) {
            let granted = self.grants(one.id).filter_map(|(_, grant)| grant.content().revision());
            for held in one.settled.into_iter().chain(granted) {
                let given = GivenBuild { assignment: one.id, build: held };
                // The agents that an earlier attempt has released are part of this rollout.
                let is_own = Some(one.id) == rollout && held == build;
                if held >= build && !is_own && !except.contains(&given) {
                    except.push(given);
                }
            }
        }
        Pair { package, build, revision, except }
    }

    /// The revisions that the automatic rollback of a package has taken from an agent, each with that rollout.
    pub fn reverted_pairs(&self, uid: InstanceUid) -> Vec<(&Assignment, RevisionId)> {
        let mut found = Vec::new();
        for package in self.assignments().iter().filter(|one| matches!(one.slot, Slot::Package(_))) {
            let Some(grant) = self.grant(package.id, uid).filter(|grant| grant.reverted) else { continue };
            let pairs = self.followers(package.slot).flat_map(|(_, pairing)| &pairing.pairs);
            found.extend(
                pairs.filter(|pair| pair.build == grant.revision).map(|pair| (package, pair.revision)),
            );
        }
        found
    }
}
