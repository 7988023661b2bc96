//! The final check before a session is given a configuration offer: an offer must not remove anything that an operator
//! did not ask to remove. If that is uncertain, the offer is withheld and the agent's state shows why.
//!
//! `effects` compares an offer with what a Collector runs, and `bridge` composes the offer to an OpAMP Bridge.

mod bridge;
mod effects;
mod pods;
mod withheld;

use std::sync::Arc;

pub(super) use bridge::{Attempt, Bridge};
use fleet_model::assignment::Desired;
use fleet_model::{Assignment, AssignmentState};
use opamp_proto::Part;
use opamp_proto::server::{ConfigOffer, ServerSession};
use opamp_proto::wire::AgentCapabilities as Bit;
use opamp_server::StatusReport;
pub(super) use pods::Pods;
pub(super) use withheld::Withheld;
use withheld::{Pending, Unsuitable};

use super::{ConfigTracker, Configs, Plan, late_statuses};
use crate::opamp::LiveAgent;

/// The offer to give the session, or the reason for withholding it.
type GuardResult = Result<Option<Arc<ConfigOffer>>, Withheld>;

impl Configs {
    /// Gives the session the permitted form of `tracker.offer`. Does not wake the connection if the offer is unchanged
    /// (S12).
    pub(super) fn guard(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &mut ConfigTracker,
        report: Option<&StatusReport<'_>>,
    ) {
        self.record_applied(agent, plan, tracker);
        let refusal = refusal(agent, plan, tracker);
        let may_offer = tracker.rolled_back.is_none() && refusal.is_none();
        let desired_offer = if may_offer { tracker.offer.clone() } else { None };
        if let Some(pods) = &mut tracker.pods {
            let is_sent =
                desired_offer.as_ref().is_some_and(|offer| agent.read(|session| was_sent(session, offer)));
            pods.observe(report, is_sent);
        }
        let mut withheld = refusal.map(Withheld::Unsuitable);
        let offer = match self.permitted_offer(agent, plan, tracker, desired_offer, report) {
            Ok(offer) => offer,
            Err(cause) => {
                withheld.get_or_insert(cause);
                None
            }
        };
        tracker.withheld = withheld.map(Box::new);
        tracker.was_offered |= offer.is_some();
        if agent.read(|session| session.offered().map(|(offered, _)| offered) == offer.as_ref()) {
            return;
        }
        if let Some(offer) = &offer
            && tracker.bridge.is_none()
            && tracker.offer.as_ref() == Some(offer)
        {
            tracker.unanswered =
                effects::offered_outline(plan, tracker).map(|outline| (offer.clone(), outline));
        }
        agent.offer_config(offer);
    }

    fn permitted_offer(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &mut ConfigTracker,
        desired_offer: Option<Arc<ConfigOffer>>,
        report: Option<&StatusReport<'_>>,
    ) -> GuardResult {
        if !agent.data().is_approved() {
            return Ok(None);
        }
        // It may be a Bridge, which deletes the resources that an offer omits.
        if agent.read(|session| session.part(Part::Description).is_none()) {
            let is_late = report.is_some_and(|report| !report.is_first());
            return Err(Withheld::Pending(if is_late {
                Pending::Undescribed
            } else {
                Pending::Reconnecting
            }));
        }
        let desired = tracker.effective_desired();
        if depends_on_status(plan, tracker) && late_statuses::may_follow(agent, Part::RemoteConfigStatus) {
            self.wait_for_state(agent);
            return Err(Withheld::Pending(Pending::AwaitingStatus));
        }
        if let Some(state) = &mut tracker.bridge {
            let intent = bridge::Intent { desired, stack: tracker.stack.as_deref(), offer: desired_offer };
            return self.guard_bridge(agent, plan, state, intent, report);
        }
        // This check updates the ledger, so it runs even if there is nothing to clear.
        let checked = match &desired_offer {
            Some(offer) => self.check_effects(agent, plan, tracker, offer),
            None => Ok(()),
        };
        if is_clearing(plan, desired) && !tracker.was_offered && runs_nothing_remote(agent) {
            return Err(Withheld::Unneeded);
        }
        checked?;
        let offer = desired_offer.or_else(|| {
            agent.read(|session| {
                plan.orphaned_baseline(session.uid(), session.config_hash().unwrap_or_default())
            })
        });
        match &mut tracker.pods {
            Some(pods) => pods.adapt_offer(agent, offer, report),
            None => Ok(offer),
        }
    }
}

/// Returns why the agent cannot accept its desired or upcoming revision.
fn refusal(agent: &LiveAgent, plan: &Plan, tracker: &ConfigTracker) -> Option<Unsuitable> {
    let revision = match tracker.effective_desired() {
        Desired::Waiting(id) => plan.assignment(id).and_then(Assignment::goal),
        other => other.revision(),
    };
    let known = plan.revision(revision?)?;
    let is_bridge = tracker.bridge.is_some();
    let (is_described, capabilities) =
        agent.read(|session| (session.part(Part::Description).is_some(), session.capabilities()));
    if is_bridge && !capabilities.has(Bit::ReportsEffectiveConfig) {
        return Some(Unsuitable::UnreportedResources);
    }
    let Some(contents) = &known.contents else { return is_bridge.then_some(Unsuitable::UnreadableFiles) };
    // Only its description tells whether it is a Bridge.
    if !is_described {
        return None;
    }
    contents.rejection_reason(is_bridge).map(Unsuitable::Contents)
}

/// Whether the agent has an offer, or its session was given it.
fn was_sent(session: &ServerSession, offer: &ConfigOffer) -> bool {
    session.config_hash() == Some(&offer.hash()[..])
        || session.offered().is_some_and(|(offered, _)| offered.hash() == offer.hash())
}

fn is_clearing(plan: &Plan, desired: Desired) -> bool {
    let assignment = desired.assignment().and_then(|id| plan.assignment(id));
    assignment.is_some_and(|assignment| assignment.state == AssignmentState::Clearing)
}

/// Whether an agent is known to have no remote configuration.
fn runs_nothing_remote(agent: &LiveAgent) -> bool {
    let reports_no_hash = agent.read(|session| {
        session.config_hash().unwrap_or_default().is_empty()
            && session.capabilities().has(Bit::ReportsRemoteConfig)
    });
    reports_no_hash && late_statuses::is_known(agent, Part::RemoteConfigStatus)
}

/// Whether the configuration that an agent reports decides what it is offered: only what it got is cleared, and layers
/// without a base must replace nothing.
fn depends_on_status(plan: &Plan, tracker: &ConfigTracker) -> bool {
    let lacks_base = tracker.stack.as_ref().is_some_and(|stack| stack.base().revision.is_none());
    tracker.offer.is_some() && (lacks_base || is_clearing(plan, tracker.effective_desired()))
}
