//! Builds the package offer for one agent, and tracks each package's reported status.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use fleet_model::Slot;
use fleet_model::assignment::slot::PACKAGE_PREFIX;
use fleet_model::assignment::{Desired, SlotContent};
use fleet_model::pair::Build;
use fleet_plan::catalogue::platform;
use model::{AssignmentId, Attributes, RevisionId};
use opamp_proto::AgentCapabilities;
use opamp_proto::server::PackagesOffer;
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message, PackageStatusEnum as Status};
use opamp_server::Transport;

use super::{AssignedSlot, Offers, Outcome, SharedOfferState};
use crate::configs::Plan;
use crate::configs::config_tracker::sanitize_text;
use crate::opamp::LiveAgent;

/// Maximum number of package statuses stored per agent.
const MAX_STATUSES: usize = 1024;
/// Longer than any package name or version that the server accepts.
const MAX_NAME_LEN: usize = 128;

type Hash = Option<[u8; 32]>;

/// An agent's platform and its last PackageStatuses.
#[derive(Debug, Default)]
pub(super) struct Statuses {
    platform: Box<str>,
    /// `None` before the first report of this session, or of the agent's present run.
    packages: Option<Box<[ReportedPackage]>>,
    /// Until that report, what it reported before. It may still have these packages, but they prove no progress.
    earlier: Box<[ReportedPackage]>,
    /// The error with which the agent rejected the whole current offer.
    offer_error: Option<Box<str>>,
    /// Whether it reports any offer, current or not.
    pub(super) has_offer: bool,
}

#[derive(Debug)]
struct ReportedPackage {
    name: Box<str>,
    version: Box<str>,
    installed: Hash,
    offered: Hash,
    status: Reported,
}

impl ReportedPackage {
    fn all(statuses: &wire::PackageStatuses, sanitize: &dyn Fn(&str) -> String) -> Box<[Self]> {
        let packages = statuses.packages.iter().take(MAX_STATUSES).map(|(name, package)| Self {
            name: name.chars().take(MAX_NAME_LEN).collect(),
            version: package.agent_has_version.chars().take(MAX_NAME_LEN).collect(),
            installed: package.agent_has_hash[..].try_into().ok(),
            offered: package.server_offered_hash[..].try_into().ok(),
            status: Reported::of(package, sanitize),
        });
        packages.collect()
    }
}

/// The status of one package.
#[derive(Debug)]
enum Reported {
    /// The installation status of `offered`.
    Installation(Outcome),
    Uninstalling,
    UninstallFailed(String),
    /// A value that this version does not know. It proves neither an installation nor a removal.
    Unknown(i32),
}

impl Reported {
    fn of(package: &wire::PackageStatus, sanitize: impl Fn(&str) -> String) -> Self {
        let Some(status) = package.known_status() else { return Self::Unknown(package.status) };
        Self::Installation(match (status, &package.download_details) {
            (Status::Uninstalling, _) => return Self::Uninstalling,
            (Status::UninstallFailed, _) => return Self::UninstallFailed(sanitize(&package.error_message)),
            (Status::Installed, _) if package.agent_has_hash.is_empty() => Outcome::Applied,
            (Status::Installed, _) => Outcome::Offered,
            (Status::InstallFailed, _) => Outcome::Failed(sanitize(&package.error_message)),
            (Status::Downloading, Some(details)) => {
                Outcome::Applying(format!("downloading, {:.0}%", details.download_percent.clamp(0.0, 100.0)))
            }
            (Status::InstallPending | Status::Installing | Status::Downloading, _) => {
                Outcome::Applying(String::new())
            }
        })
    }

    /// The progress of a package that the agent should have.
    fn installation(&self) -> Outcome {
        match self {
            Self::Installation(outcome) => outcome.clone(),
            // An earlier offer caused these. The agent reports them until it has handled the current one.
            Self::Uninstalling | Self::UninstallFailed(_) => Outcome::Offered,
            Self::Unknown(number) => Outcome::Applying(format!("unknown package status {number}")),
        }
    }

    /// The progress of a package that the agent should remove; `None` if it has not begun to.
    fn removal(&self) -> Option<Outcome> {
        match self {
            Self::Installation(_) => None,
            Self::Uninstalling => Some(Outcome::Applying("uninstalling".to_owned())),
            Self::UninstallFailed(error) if error.is_empty() => {
                Some(Outcome::Failed("uninstall failed".to_owned()))
            }
            Self::UninstallFailed(error) => Some(Outcome::Failed(format!("uninstall failed: {error}"))),
            Self::Unknown(_) => Some(self.installation()),
        }
    }

    const fn is_in_progress(&self) -> bool {
        matches!(self, Self::Installation(Outcome::Applying(_)) | Self::Uninstalling)
    }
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
        let sanitize = |text: &str| sanitize_text(&plan.secrets.scrubber.scrub_text(text));
        let is_first = self.packages.replace(ReportedPackage::all(&statuses, &sanitize)).is_none();
        self.earlier = Box::default();
        let (is_current, was_never_sent) = agent.read(|session| match session.offered_packages() {
            Some((offer, state)) => (
                *offer.hash() == statuses.server_provided_all_packages_hash,
                state == opamp_proto::server::OfferState::Settled { times: 0 },
            ),
            None => (false, true),
        });
        self.has_offer = !statuses.server_provided_all_packages_hash.is_empty()
            || self.iter().any(|it| it.offered.is_some());
        let refused = !statuses.error_message.is_empty();
        self.offer_error = (refused && is_current).then(|| sanitize(&statuses.error_message).into());
        // An agent that restarted during an installation has acknowledged the offer, but may no longer have it.
        if is_first
            && was_never_sent
            && (refused || self.iter().any(|package| package.status.is_in_progress()))
        {
            agent.retry_packages();
        }
    }

    /// Takes the statuses that an earlier session stored. Their errors are never shown.
    pub(super) fn recall(&mut self, encoded: &[u8]) {
        let statuses = wire::PackageStatuses::decode(encoded).unwrap_or_default();
        self.earlier = ReportedPackage::all(&statuses, &|_| String::new());
        self.has_offer = self.earlier.iter().any(|package| package.offered.is_some());
    }

    /// The agent has started again, and has not said which packages it has.
    pub(super) fn restarted(&mut self) {
        if let Some(packages) = self.packages.take() {
            self.earlier = packages;
        }
        self.offer_error = None;
    }

    fn iter(&self) -> impl Iterator<Item = &ReportedPackage> {
        self.packages.iter().flatten()
    }

    /// The packages that it reported last, in this session or before.
    fn last_known(&self) -> impl Iterator<Item = &ReportedPackage> {
        self.iter().chain(self.earlier.iter())
    }

    /// The installed packages that came from an offer, as entries that leave them unchanged. Agents compare the hash
    /// first, so a version that was deleted from the server needs no file.
    fn installed(&self, plan: &Plan, endpoint: &str) -> BTreeMap<String, wire::PackageAvailable> {
        let entry = |package: &ReportedPackage| {
            // Offering it again would undo its removal.
            if matches!(package.status, Reported::Uninstalling | Reported::UninstallFailed(_)) {
                return None;
            }
            let hash = package.installed?;
            let known = plan.catalogue.by_hash(&hash).map(|build| build.available(endpoint, false));
            let deleted = package.offered.map(|_| wire::PackageAvailable {
                version: package.version.to_string(),
                hash: hash.to_vec().into(),
                ..Default::default()
            });
            Some((package.name.to_string(), known.or(deleted)?))
        };
        self.last_known().filter_map(entry).collect()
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
            return self.removal(package_name(plan, id), capabilities);
        }
        let build = |revision: Option<RevisionId>| plan.catalogue.build(revision?, &self.platform);
        if build(goal).is_none() {
            return Outcome::Unsupported(sanitize_text(&format!("no build for {}", self.platform)).into());
        }
        let Some(hash) = build(desired.revision()).map(|build| Some(build.hash)) else {
            return Outcome::Unreleased;
        };
        if !capabilities.has(Bit::ReportsPackageStatuses) {
            return Outcome::Unreported;
        }
        // After a rollback, opamp-go keeps reporting the failure of the newer version beside the hash that it has.
        if let Some(package) = self.iter().find(|package| package.installed == hash) {
            return match (&package.status, &self.offer_error) {
                (Reported::Installation(_), _) => Outcome::Applied,
                (_, Some(error)) => Outcome::Failed(error.to_string()),
                (status, None) => status.installation(),
            };
        }
        match (self.iter().find(|package| package.offered == hash), &self.offer_error) {
            (Some(package), _) => package.status.installation(),
            (None, Some(error)) => Outcome::Failed(error.to_string()),
            (None, None) => Outcome::Offered,
        }
    }

    /// The state of a package that the agent should not have.
    fn removal(&self, name: Option<&str>, capabilities: AgentCapabilities) -> Outcome {
        // Its statuses may follow in a later message.
        if self.packages.is_none() && capabilities.has(Bit::ReportsPackageStatuses) {
            return Outcome::Offered;
        }
        let Some(package) = self.iter().find(|package| Some(&*package.name) == name) else {
            return Outcome::Applied;
        };
        if let Some(outcome) = package.status.removal() {
            return outcome;
        }
        match &self.offer_error {
            _ if package.installed.is_none() => Outcome::Applied,
            Some(error) => Outcome::Failed(error.to_string()),
            None => Outcome::Offered,
        }
    }

    /// The version of an assignment's package that the agent has installed.
    pub(super) fn installed_version(&self, agent: &LiveAgent, plan: &Plan, id: AssignmentId) -> SlotContent {
        let status = self.last_known().find(|package| Some(&*package.name) == package_name(plan, id));
        match status.filter(|package| package.installed.is_some() || !package.version.is_empty()) {
            Some(package) => {
                let build = package.installed.and_then(|hash| plan.catalogue.by_hash(&hash));
                build.map_or(SlotContent::Unknown, |build| SlotContent::Revision(build.row.revision))
            }
            // Without the package, Muster's supervisor runs the executable that it was installed with.
            None if agent.data().validates.load(Ordering::Relaxed) => SlotContent::Empty,
            // An agent need not report the executable that it was installed with.
            None if plan
                .assignment(id)
                .and_then(fleet_model::Assignment::goal)
                .and_then(|goal| plan.catalogue.build(goal, &self.platform))
                .is_some_and(|build| build.row.file.addon) =>
            {
                SlotContent::Empty
            }
            None => SlotContent::Unknown,
        }
    }

    /// Clears every failed installation, because the agent will try them all again.
    pub(super) fn clear_failures(&mut self) {
        for package in self.packages.iter_mut().flatten() {
            if matches!(package.status, Reported::Installation(Outcome::Failed(_))) {
                package.status = Reported::Installation(Outcome::Offered);
            }
        }
    }

    /// Clears a failure to install this version. Returns whether its installation or removal had failed.
    pub(super) fn clear_failure(&mut self, plan: &Plan, revision: RevisionId) -> bool {
        let Some(build) = plan.catalogue.build(revision, &self.platform) else { return false };
        let mut failed = self.offer_error.take().is_some();
        for package in self.packages.iter_mut().flatten() {
            if package.offered == Some(build.hash)
                && matches!(package.status, Reported::Installation(Outcome::Failed(_)))
            {
                package.status = Reported::Installation(Outcome::Offered);
                failed = true;
            }
            // This failure stands until the agent reports otherwise, since it may fail again with the same report.
            failed |= *package.name == *build.row.file.name
                && matches!(package.status, Reported::UninstallFailed(_));
        }
        failed
    }
}

/// Muster's supervisor runs one executable, so it gets only the top-level package of the newest assignment that has
/// reached it. Returns the assignments that give way, each with that package's name.
pub(super) fn replaced<'p>(
    agent: &LiveAgent,
    offers: &Offers,
    plan: &'p Plan,
) -> BTreeMap<AssignmentId, &'p str> {
    if !agent.data().is_supervised.load(Ordering::Relaxed) {
        return BTreeMap::new();
    }
    let executable = |revision: Option<RevisionId>| {
        let file = &plan.catalogue.build(revision?, &offers.packages.platform)?.row.file;
        (!file.addon).then_some(file.name.as_str())
    };
    let released = |assigned: &AssignedSlot| {
        let desired = plan.desired(assigned.slot, agent.instance_uid(), Some(assigned.winner));
        Some((assigned.winner, executable(desired.revision())?))
    };
    let slots = offers.slots.iter().filter(|assigned| matches!(assigned.slot, Slot::Package(_)));
    let Some((newest, name)) = slots.clone().filter_map(released).max() else { return BTreeMap::new() };
    let older =
        slots.filter_map(|assigned| plan.assignment(assigned.winner).filter(|other| other.id < newest));
    older.filter(|other| executable(other.goal()).is_some()).map(|other| (other.id, name)).collect()
}

/// The executable that Muster's supervisor gets from its offer, and the cause; `None` if it keeps what it has. `kept`
/// are the slots that offer nothing.
pub(super) fn executable(
    agent: &LiveAgent,
    offers: &Offers,
    plan: &Plan,
    kept: &[Slot],
) -> Option<(Build, Desired)> {
    if !agent.read(|session| session.capabilities().has(Bit::AcceptsPackages)) {
        return None;
    }
    let top_level = |revision: Option<RevisionId>| {
        let file = &plan.catalogue.build(revision?, &offers.packages.platform)?.row.file;
        (!file.addon).then_some(file)
    };
    let mut given = Vec::new();
    let mut removal = None;
    for assigned in &offers.slots {
        if !matches!(assigned.slot, Slot::Package(_)) || kept.contains(&assigned.slot) {
            continue;
        }
        let desired = plan.desired(assigned.slot, agent.instance_uid(), Some(assigned.winner));
        if let Some(file) = top_level(desired.revision()) {
            let build = Build::Package { name: file.name.clone(), version: file.version.clone() };
            given.push((assigned.winner, build, desired));
        } else if let Desired::Clear(id) = desired
            && let Some(file) = top_level(plan.assignment(id).and_then(fleet_model::Assignment::goal))
            && offers.packages.last_known().any(|had| *had.name == *file.name && had.installed.is_some())
        {
            removal = Some((Build::Local, desired));
        }
    }
    let newest = given.into_iter().max_by_key(|(assignment, ..)| *assignment);
    newest.map(|(_, build, desired)| (build, desired)).or(removal)
}

/// Gives the session the agent's set of packages.
pub(super) fn offer(agent: &LiveAgent, offers: &Offers, plan: &Plan, common: &SharedOfferState) {
    let offer = compose(agent, offers, plan, common.tls).map(PackagesOffer::new);
    if agent.read(|session| session.offered_packages().map(|(offer, _)| offer) != offer.as_ref()) {
        agent.offer_packages(offer.map(|offer| common.packages.intern(offer)));
    }
}

/// The packages to offer; `None` if no assignment has released or cleared anything.
fn compose(
    agent: &LiveAgent,
    offers: &Offers,
    plan: &Plan,
    tls: bool,
) -> Option<BTreeMap<String, wire::PackageAvailable>> {
    let mut slots =
        offers.slots.iter().filter(|assigned| matches!(assigned.slot, Slot::Package(_))).peekable();
    slots.peek()?;
    let endpoint = agent.principal().origin.endpoint(Transport::Http, tls);
    // Agents delete what an offer omits, so a package stays in it until an assignment replaces or clears it.
    let (mut packages, mut managed) = (offers.packages.installed(plan, &endpoint), false);
    for desired in slots.map(|assigned| assigned.slot_status.desired) {
        let build =
            desired.revision().and_then(|revision| plan.catalogue.build(revision, &offers.packages.platform));
        match (build, desired) {
            (Some(build), _) => {
                packages.insert(build.row.file.name.clone(), build.available(&endpoint, true))
            }
            (None, Desired::Clear(id)) => packages.remove(package_name(plan, id)?),
            (None, _) => continue,
        };
        managed = true;
    }
    for id in replaced(agent, offers, plan).into_keys() {
        packages.remove(package_name(plan, id)?);
    }
    managed.then_some(packages)
}

fn package_name(plan: &Plan, assignment: AssignmentId) -> Option<&str> {
    plan.revision(plan.assignment(assignment)?.goal()?)?.config.strip_prefix(PACKAGE_PREFIX)
}
