//! The set of packages that one agent is offered, and what its statuses say about each.

use std::collections::BTreeMap;

use model::assignment::Desired;
use model::{Attributes, RevisionId, Slot};
use opamp_proto::AgentCapabilities;
use opamp_proto::server::PackagesOffer;
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message, PackageStatusEnum as Status};
use opamp_server::Transport;

use super::{Common, Offers, Outcome};
use crate::configs::Plan;
use crate::configs::catalogue::{Build, platform};
use crate::configs::placed::fit_for_people;
use crate::opamp::LiveAgent;

/// The most package statuses that are kept per agent.
const MAX_STATUSES: usize = 1024;

type Hash = Option<[u8; 32]>;

/// An agent's platform and its last PackageStatuses.
#[derive(Debug, Default)]
pub(super) struct Statuses {
    platform: Box<str>,
    /// `None` before the first report of this session.
    packages: Option<Box<[Reported]>>,
    /// The error with which it refused the current offer as a whole.
    refusal: Option<Box<str>>,
}

#[derive(Debug)]
struct Reported {
    has: Hash,
    offered: Hash,
    /// What became of `offered`.
    outcome: Outcome,
}

impl Statuses {
    pub(super) fn set_platform(&mut self, attributes: &Attributes) {
        let [os, arch] = ["os.type", "host.arch"].map(|key| {
            attributes.text(key).filter(|text| text.len() <= 32).unwrap_or_else(|| "unknown".into())
        });
        self.platform = platform(&os, &arch).into();
    }

    pub(super) fn update(&mut self, encoded: &[u8], agent: &LiveAgent, plan: &Plan) {
        let statuses = wire::PackageStatuses::decode(encoded).unwrap_or_default();
        let clean = |text: &str| fit_for_people(&plan.secrets.scrubber.text(text));
        let packages = statuses.packages.values().take(MAX_STATUSES).map(|package| Reported {
            has: package.agent_has_hash[..].try_into().ok(),
            offered: package.server_offered_hash[..].try_into().ok(),
            outcome: match (package.status(), &package.download_details) {
                (Status::Installed, _) if package.agent_has_hash.is_empty() => Outcome::Applied,
                (Status::Installed, _) => Outcome::Offered,
                (Status::InstallFailed, _) => Outcome::Failed(clean(&package.error_message)),
                (Status::Downloading, Some(details)) => Outcome::Applying(format!(
                    "downloading, {:.0}%",
                    details.download_percent.clamp(0.0, 100.0)
                )),
                _ => Outcome::Applying(String::new()),
            },
        });
        let is_first = self.packages.replace(packages.collect()).is_none();
        let (is_current, is_unasked) = agent.read(|session| match session.offered_packages() {
            Some((offer, state)) => (
                *offer.hash() == statuses.server_provided_all_packages_hash,
                state == opamp_proto::server::OfferState::Settled { times: 0 },
            ),
            None => (false, true),
        });
        let refused = !statuses.error_message.is_empty();
        self.refusal = (refused && is_current).then(|| clean(&statuses.error_message).into());
        // An agent that restarted during an installation has acknowledged the offer, but may no longer have it.
        if is_first
            && is_unasked
            && (refused || self.iter().any(|one| matches!(one.outcome, Outcome::Applying(_))))
        {
            agent.retry_packages();
        }
    }

    fn iter(&self) -> impl Iterator<Item = &Reported> {
        self.packages.iter().flatten()
    }

    /// The installed packages that came from this server.
    fn installed<'p>(&self, plan: &'p Plan) -> impl Iterator<Item = &'p Build> {
        self.iter().filter_map(|one| plan.catalogue.by_hash(&one.has?))
    }

    /// The state of one package. `goal` is the version that its assignment rolls out.
    pub(super) fn outcome(
        &self,
        plan: &Plan,
        desired: Desired,
        goal: Option<RevisionId>,
        capabilities: AgentCapabilities,
    ) -> Outcome {
        if let Desired::Clear(id) = desired {
            let package = plan.assignment(id).map(|one| one.config);
            let remains = self.installed(plan).any(|build| Some(build.row.package) == package);
            return if remains { Outcome::Offered } else { Outcome::Applied };
        }
        let build = |revision: Option<RevisionId>| plan.catalogue.build(revision?, &self.platform);
        if build(goal).is_none() {
            return Outcome::Incapable(fit_for_people(&format!("no build for {}", self.platform)));
        }
        let Some(hash) = build(desired.revision()).map(|build| Some(build.hash)) else {
            return Outcome::Unreleased;
        };
        if !capabilities.has(Bit::ReportsPackageStatuses) {
            return Outcome::Unreported;
        }
        // After a rollback, opamp-go keeps reporting the failure of the newer version beside the hash that it has.
        if self.iter().any(|one| one.has == hash) {
            return Outcome::Applied;
        }
        match (self.iter().find(|one| one.offered == hash), &self.refusal) {
            (Some(one), _) => one.outcome.clone(),
            (None, Some(error)) => Outcome::Failed(error.to_string()),
            (None, None) => Outcome::Offered,
        }
    }

    /// Forgets a failure to install this version; whether there was one.
    pub(super) fn forget_failure(&mut self, plan: &Plan, revision: RevisionId) -> bool {
        let Some(build) = plan.catalogue.build(revision, &self.platform) else { return false };
        let mut failed = self.refusal.take().is_some();
        for one in self.packages.iter_mut().flatten() {
            if one.offered == Some(build.hash) && matches!(one.outcome, Outcome::Failed(_)) {
                (one.outcome, failed) = (Outcome::Offered, true);
            }
        }
        failed
    }
}

/// Gives the session the agent's set of packages.
pub(super) fn offer(agent: &LiveAgent, offers: &Offers, plan: &Plan, common: &Common) {
    let endpoint = || agent.principal().origin.endpoint(Transport::Http, common.tls);
    let offer = builds(offers, plan).map(|builds| {
        let entry = |(build, assigned): (&Build, bool)| {
            (build.row.file.name.clone(), build.available(&endpoint(), assigned))
        };
        PackagesOffer::new(builds.into_values().map(entry).collect())
    });
    if agent.read(|session| session.offered_packages().map(|(offer, _)| offer) != offer.as_ref()) {
        agent.offer_packages(offer.map(|offer| common.packages.intern(offer)));
    }
}

/// The builds to offer, and whether each is assigned; `None` if no assignment has released or cleared anything.
fn builds<'p>(offers: &Offers, plan: &'p Plan) -> Option<BTreeMap<Slot, (&'p Build, bool)>> {
    // Agents delete what an offer omits, so a package stays in it until an assignment replaces or clears it.
    let installed = offers.packages.installed(plan);
    let mut builds: BTreeMap<_, _> =
        installed.map(|build| (Slot::Package(build.row.package), (build, false))).collect();
    let mut managed = false;
    for one in offers.slots.iter().filter(|one| matches!(one.slot, Slot::Package(_))) {
        let desired = one.tracked.desired;
        match desired
            .revision()
            .and_then(|revision| plan.catalogue.build(revision, &offers.packages.platform))
        {
            Some(build) => builds.insert(one.slot, (build, true)),
            None if matches!(desired, Desired::Clear(_)) => builds.remove(&one.slot),
            None => continue,
        };
        managed = true;
    }
    managed.then_some(builds)
}
