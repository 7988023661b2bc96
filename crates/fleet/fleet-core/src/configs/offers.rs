//! Package and connection settings offers for one live agent: the winning assignment of each slot, the session's offers
//! and the agent's progress. `decide` does the same for the configuration, and the rollout task sees both as `SlotStatus`.

mod connection;
mod kept;
mod packages;

use std::sync::Arc;
use std::time::Duration;

use agent_config::interner::OfferInterner;
use fleet_model::assignment::slot_status::{Outcome, SlotStatus};
use fleet_model::assignment::{ApplyStatus, Desired, SlotContent};
use fleet_model::{ConfigState, Slot};
use fleet_plan::OfferedCredential;
use model::{AssignmentId, RevisionId};
use opamp_proto::Part;
use opamp_proto::server::{ConnectionOffer, OfferState, PackagesOffer};
use opamp_proto::wire::AgentCapabilities as Bit;
use opamp_server::StatusReport;
use store::StoreError;

use super::gate_metrics::MetricsRequest;
use super::{AgentUpdate, ConfigTracker, Configs, Plan, pair};
use crate::opamp::LiveAgent;

/// The attributes that selectors see. The agent's tracker must not be locked.
pub(crate) fn attributes(agent: &LiveAgent) -> model::Attributes {
    let tracker = agent.data().config_tracker();
    agent.read(|session| tracker.as_deref().unwrap_or(&ConfigTracker::new()).attributes(session))
}

/// Offer state of an agent that has such an assignment, a credential or a metrics request, or that reported a status.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    slots: Vec<AssignedSlot>,
    /// Whether the assignments have been matched in this session.
    matched: bool,
    settings: connection::Status,
    packages: packages::Statuses,
    pub(crate) credential: Option<Arc<OfferedCredential>>,
    /// What came with its last new configuration in this session.
    pub(super) metrics_request: Option<MetricsRequest>,
}

/// A slot that an assignment has won.
#[derive(Debug)]
struct AssignedSlot {
    slot: Slot,
    winner: AssignmentId,
    slot_status: SlotStatus,
}

/// State shared by the offers to all agents.
#[derive(Debug, Default)]
pub(super) struct SharedOfferState {
    /// Whether the server's public address uses TLS.
    tls: bool,
    server_ca: Option<String>,
    connections: OfferInterner<ConnectionOffer>,
    packages: OfferInterner<PackagesOffer>,
}

impl SharedOfferState {
    pub(super) fn new(tls: bool, server_ca: Option<String>) -> Self {
        Self { tls, server_ca, ..Self::default() }
    }
}

impl Offers {
    /// Finds the winning assignment of each slot. Returns the slots whose stored state may be stale.
    fn rematch(&mut self, agent: &LiveAgent, plan: &Plan) -> Vec<Slot> {
        let attributes = attributes(agent);
        self.packages.set_platform(&attributes);
        let (mut before, mut lost) = (std::mem::take(&mut self.slots), Vec::new());
        for &slot in plan.offer_slots() {
            let known = before
                .iter()
                .position(|assigned| assigned.slot == slot)
                .map(|at| before.swap_remove(at).slot_status);
            match plan.winner(slot, agent.instance_uid(), &attributes).filter(|_| agent.data().is_approved())
            {
                Some(winner) => self.slots.push(AssignedSlot {
                    slot,
                    winner,
                    slot_status: known.unwrap_or(SlotStatus::UNMANAGED),
                }),
                None if known.is_some() || !self.matched => lost.push(slot),
                None => {}
            }
        }
        self.slots.shrink_to_fit();
        self.matched = true;
        lost
    }
}

impl Configs {
    /// Loads the packages of a known agent whose first message does not list them, so that no offer omits one however
    /// late it does. Call it before that message is handled.
    pub(crate) async fn recall_packages(&self, agent: &LiveAgent) -> Result<(), StoreError> {
        let is_unreported = agent.read(|session| {
            session.capabilities().has(Bit::ReportsPackageStatuses)
                && session.part(Part::PackageStatuses).is_none()
        });
        if is_unreported && let Some(stored) = self.store.package_statuses(agent.instance_uid()).await? {
            agent.data().offers().get_or_insert_default().packages.recall(&stored);
        }
        Ok(())
    }

    /// Applies a report's statuses and updates the agent's offers. Set `rematch` if selectors may match differently.
    /// The plan is read under the agent's lock, so an older plan never overwrites a newer one.
    pub(super) fn update_offers(&self, agent: &LiveAgent, report: Option<&StatusReport<'_>>, rematch: bool) {
        let changed = |part| report.filter(|report| report.changed().contains(part))?.raw(part);
        let (settings, packages) = (changed(Part::ConnectionSettingsStatus), changed(Part::PackageStatuses));
        let mut guard = agent.data().offers();
        let is_idle = guard.is_none() && settings.is_none() && packages.is_none();
        if is_idle && !(rematch && self.plan().has_offers()) {
            return;
        }
        let (offers, plan) = (&mut **guard.get_or_insert_default(), self.plan());
        self.changes.mark(agent.instance_uid());
        if let Some(status) = settings {
            offers.settings = connection::Status::decode(status, &plan);
        }
        if report.is_some_and(|report| report.is_presumed(Part::PackageStatuses)) {
            offers.packages.restarted();
        } else if let Some(statuses) = packages {
            offers.packages.update(statuses, agent, &plan);
        }
        // Without its attributes an agent would be offered a set that lacks most of its packages.
        if agent.read(|session| session.part(Part::Description).is_none()) {
            return;
        }
        if rematch || !offers.matched {
            for slot in offers.rematch(agent, &plan) {
                self.notify(agent, slot, &SlotStatus::UNMANAGED, false);
            }
        }
        let kept = self.kept_offers(agent, &plan, offers);
        let replaced = packages::replaced(agent, offers, &plan);
        if agent.data().pair().is_some() {
            self.note_build(
                agent,
                &plan,
                packages::executable(agent, offers, &plan, &kept.slots),
                !kept.packages,
            );
        }
        for AssignedSlot { slot, winner, slot_status } in &mut offers.slots {
            let before = slot_status.clone();
            slot_status.desired = plan.desired(*slot, agent.instance_uid(), Some(*winner));
            if slot_status.desired != before.desired {
                slot_status.was_healthy = agent.data().health() != Some(false);
            }
            let statuses = (&offers.settings, &offers.packages);
            slot_status.record(match replaced.get(winner) {
                Some(name) => Outcome::Unsupported(format!("its executable is from package {name}").into()),
                None => match outcome(agent, &plan, statuses, *slot, slot_status.desired) {
                    Outcome::Failed(_)
                        if matches!(*slot, Slot::Package(_)) && pair::doubts_package_failure(agent) =>
                    {
                        Outcome::Offered
                    }
                    outcome => outcome,
                },
            });
            if let (Slot::Package(_), Some(ApplyStatus::Applying)) = (*slot, slot_status.apply_status)
                && let Some(reason) = agent.data().deferral().or_else(|| pair::hold_of_build(agent))
            {
                slot_status.apply_status = Some(ApplyStatus::Held);
                slot_status.placement.reason = reason.into();
            }
            if kept.slots.contains(slot) {
                *slot_status = slot_status.clone().kept_if(true);
            }
            if *slot_status != before || changed(Part::Health).is_some() {
                self.notify(agent, *slot, slot_status, slot_status.placement != before.placement);
            }
        }
        connection::offer(agent, (offers, &kept), &plan, &self.offers);
        if !kept.packages {
            packages::offer(agent, offers, &plan, &self.offers);
        }
    }

    fn notify(&self, agent: &LiveAgent, slot: Slot, slot_status: &SlotStatus, placement_changed: bool) {
        let progressed = placement_changed && slot_status.apply_status == Some(ApplyStatus::Applying);
        self.record_update(
            (agent.instance_uid(), slot),
            AgentUpdate::of(slot_status, agent.data().health(), progressed),
        );
    }

    /// The URL below which an agent downloads packages.
    pub(crate) fn download_endpoint(&self, agent: &LiveAgent) -> String {
        agent.principal().origin.endpoint(opamp_server::Transport::Http, self.offers.tls)
    }

    /// The heartbeat interval that the agent was assigned and has applied. Zero switches heartbeats off.
    pub(crate) fn heartbeat_interval(&self, agent: &LiveAgent) -> Option<Duration> {
        let slot_status = self
            .slot_status(agent, Slot::Opamp)
            .filter(|slot_status| slot_status.placement.state == ConfigState::InSync)?;
        let seconds = self.plan().profile(slot_status.desired)?.heartbeat_seconds();
        let reports = agent.read(|session| session.capabilities().has(Bit::ReportsHeartbeat));
        reports.then(|| Duration::from_secs(seconds))
    }

    /// An agent's state in a slot; `None` if no assignment or override concerns it.
    pub(crate) fn slot_status(&self, agent: &LiveAgent, slot: Slot) -> Option<SlotStatus> {
        if !slot.is_config() {
            let offers = agent.data().offers();
            return offers
                .as_ref()?
                .slots
                .iter()
                .find(|assigned| assigned.slot == slot)
                .map(|assigned| assigned.slot_status.clone());
        }
        let guard = agent.data().config_tracker();
        let tracker = guard.as_ref()?;
        if slot.is_layer() {
            let plan = self.plan();
            let layer = agent.read(|session| tracker.layers(&plan, session, Some(slot))).pop()?;
            return Some(layer.kept_if(agent.data().keeps_config()));
        }
        let apply_status = agent.read(|session| tracker.apply_status(session));
        let base = SlotStatus {
            desired: tracker.desired,
            placement: tracker.placement.clone(),
            apply_status,
            was_healthy: tracker.was_healthy,
        };
        Some(base.kept_if(agent.data().keeps_config()))
    }
}

/// An agent's progress in one slot, from its reported statuses.
fn outcome(
    agent: &LiveAgent,
    plan: &Plan,
    (settings, packages): (&connection::Status, &packages::Statuses),
    slot: Slot,
    desired: Desired,
) -> Outcome {
    let capabilities = agent.read(|session| session.capabilities());
    let goal = desired.assignment().and_then(|id| plan.assignment(id)?.goal());
    let profile = goal.and_then(|goal| plan.revision(goal)?.profile());
    match slot {
        slot if !slot.accepted_by(capabilities) => Outcome::Unsupported(slot.unsupported()),
        Slot::Opamp if profile.is_some_and(|profile| connection::lacks_endpoint(agent, profile)) => {
            Outcome::Unsupported(connection::NEEDS_ENDPOINT.to_owned().into())
        }
        Slot::Package(_) => packages.outcome(plan, desired, goal, capabilities),
        slot => settings.outcome(plan, slot, (desired, goal), capabilities),
    }
}

/// If the agent failed to install this version for this assignment, clears the failure and resends the offer.
pub(crate) fn retry_package(agent: &LiveAgent, plan: &Plan, id: AssignmentId, revision: RevisionId) -> bool {
    let mut guard = agent.data().offers();
    let offers = guard.as_mut().filter(|offers| offers.slots.iter().any(|assigned| assigned.winner == id));
    let failed = offers.is_some_and(|offers| offers.packages.clear_failure(plan, revision));
    if failed {
        agent.retry_packages();
    }
    failed
}

/// If the session has given up the offer that carries this assignment, starts its attempts again.
pub(crate) fn retry_unanswered(agent: &LiveAgent, id: AssignmentId) -> bool {
    if agent.read(|session| matches!(session.offered(), Some((_, OfferState::GivenUp)))) {
        let sources = agent.data().config_tracker().as_ref().map(|tracker| tracker.sources());
        if sources.unwrap_or_default().into_iter().any(|desired| desired.assignment() == Some(id)) {
            pair::resend_config(agent);
            return true;
        }
    }
    let guard = agent.data().offers();
    let Some(assigned) = guard.iter().flat_map(|offers| &offers.slots).find(|it| it.winner == id) else {
        return false;
    };
    if matches!(assigned.slot, Slot::Package(_)) {
        let is_given_up =
            agent.read(|session| matches!(session.offered_packages(), Some((_, OfferState::GivenUp))));
        if is_given_up {
            agent.retry_packages();
        }
        return is_given_up;
    }
    let given_up = agent.read(|session| {
        let (offer, state) = session.offered_connection_settings()?;
        matches!(state, OfferState::GivenUp).then(|| offer.clone())
    });
    let Some(offer) = given_up else { return false };
    agent.offer_connection_settings(None);
    agent.offer_connection_settings(Some(offer));
    true
}

/// Whether a supervisor runs another executable than the one that it should.
pub(crate) fn lacks_its_build(agent: &LiveAgent) -> bool {
    let Some(id) = pair::build_assignment(agent) else { return false };
    let offers = agent.data().offers();
    let mut slots = offers.iter().flat_map(|offers| &offers.slots);
    slots.any(|assigned| {
        assigned.winner == id && assigned.slot_status.apply_status != Some(ApplyStatus::Applied)
    })
}

/// Offers the packages again to an agent that has asked for them, and clears their failures.
pub(super) fn resend_packages(agent: &LiveAgent) {
    if let Some(offers) = agent.data().offers().as_deref_mut() {
        offers.packages.clear_failures();
        agent.retry_packages();
    }
}

/// The version of an assignment's package that the agent has installed.
pub(crate) fn installed_package(agent: &LiveAgent, plan: &Plan, id: AssignmentId) -> SlotContent {
    let offers = agent.data().offers();
    offers.as_ref().map_or(SlotContent::Unknown, |offers| offers.packages.installed_version(agent, plan, id))
}
