//! The final check before a session is given a configuration offer: an offer must not remove anything that an operator
//! did not ask to remove. If that is uncertain, the offer is withheld and the agent's state shows why.
//!
//! `effects` compares an offer with what a Collector runs. An offer to an OpAMP Bridge is composed from the effective configuration in the current report, never from the
//! stored one, which may be stale and has no secrets. So each offer starts with a request for the Bridge's full state.
//! The offer keeps the revision's hash, so changes to other resources do not trigger a new offer.

mod effects;
mod pods;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_config::bridge::{self, Change, Files};
use bytes::Bytes;
use fleet_model::assignment::{Desired, DesiredSource};
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::stack::Stack;
use model::RunningTime;
use opamp_proto::Part;
use opamp_proto::server::{ConfigOffer, ServerSession};
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message as _};
use opamp_server::StatusReport;
pub(super) use pods::Pods;

use super::config_tracker::sanitize_text;
use super::{ConfigTracker, Configs, Plan};
use crate::opamp::LiveAgent;

const AWAITING_REPORT: &str = "waiting for the Bridge to report its current resources";
const SAVING: &str = "saving the Bridge's resources for a rollback";

/// Why an agent is not offered its desired configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Withheld {
    /// The agent cannot accept it.
    Unsuitable(String),
    /// An offer is not safe yet.
    Pending(String),
    /// It has effects that nobody confirmed.
    Held(String),
    /// The agent has nothing from this assignment to clear.
    Unneeded,
}

/// A revision's hash and the start of its rollout.
pub(super) type Attempt = (Bytes, RunningTime);

/// Guard state for a connected Bridge.
#[derive(Debug, Default)]
pub(super) struct Bridge {
    /// The resources in its latest health report.
    listed: BTreeSet<String>,
    /// Whether a request for its effective configuration is outstanding.
    is_config_requested: bool,
    /// The hash of the last offer, and the resources that offers create and no report has shown yet.
    creating: (Bytes, Files),
    /// The offer whose baseline is stored.
    pub(super) saved: Option<Attempt>,
}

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
        let desired_offer =
            tracker.offer.clone().filter(|_| tracker.rolled_back.is_none() && refusal.is_none());
        if let Some(pods) = &mut tracker.pods {
            let is_sent = |offer: &Arc<ConfigOffer>| {
                agent.read(|session| {
                    session.config_hash() == Some(&offer.hash()[..])
                        || session.offered().is_some_and(|(offered, _)| offered.hash() == offer.hash())
                })
            };
            pods.observe(report, desired_offer.as_ref().is_some_and(is_sent));
        }
        let verdict = if !agent.data().is_approved() {
            Ok(None)
        } else if agent.read(|session| session.part(Part::Description).is_none()) {
            // It may be a Bridge. A reconnecting agent describes itself in its next message.
            let is_late = report.is_some_and(|report| !report.is_first());
            Err(Withheld::Pending(if is_late { "the agent has not described itself" } else { "" }.to_owned()))
        } else if let (desired, Some(bridge)) = (tracker.effective_desired(), &mut tracker.bridge) {
            self.guard_bridge(agent, plan, bridge, (desired, tracker.stack.as_deref(), desired_offer), report)
        } else {
            let checked =
                desired_offer.as_ref().map_or(Ok(()), |it| self.check_effects(agent, plan, tracker, it));
            let permitted = guard_other_agent(agent, plan, tracker, desired_offer);
            permitted.and_then(|offer| checked.map(|()| offer)).and_then(|offer| match &mut tracker.pods {
                Some(pods) => pods.adapt_offer(agent, offer, report),
                None => Ok(offer),
            })
        };
        tracker.withheld = refusal.map(Withheld::Unsuitable).or_else(|| verdict.clone().err()).map(Box::new);
        let offer = verdict.ok().flatten();
        tracker.was_offered |= offer.is_some();
        if agent.read(|session| session.offered().map(|(offered, _)| offered) != offer.as_ref()) {
            if let Some(offer) =
                offer.clone().filter(|it| tracker.bridge.is_none() && tracker.offer.as_ref() == Some(it))
            {
                tracker.unanswered = effects::offered_outline(plan, tracker).map(|outline| (offer, outline));
            }
            agent.offer_config(offer);
        }
    }

    fn guard_bridge(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        bridge: &mut Bridge,
        (desired, stack, desired_offer): (Desired, Option<&Stack>, Option<Arc<ConfigOffer>>),
        report: Option<&StatusReport<'_>>,
    ) -> GuardResult {
        let (reported, resources_changed) = bridge.observe(report);
        let (applied_hash, offered) = agent.read(|session| {
            (
                session.config_hash().unwrap_or_default().to_vec(),
                session.offered().map(|(offered, _)| offered.clone()),
            )
        });
        if bridge.creating.0 == applied_hash {
            bridge.creating.1.clear();
        }
        let restored = plan.baselines.resources(agent.instance_uid(), &applied_hash);
        // A rollback restores resources even if the assignment that decides next has nothing to offer.
        let (desired, desired_offer) = match desired_offer {
            Some(desired_offer) => (desired, desired_offer),
            None if restored.is_some() => (Desired::Unmanaged, plan.empty.clone()),
            None => return Ok(None),
        };
        let (hash, offered) =
            (desired_offer.hash(), offered.filter(|offered| offered.hash() == desired_offer.hash()));
        if *hash == applied_hash {
            // The session does not send an offer that the agent already has.
            return Ok(offered.or(Some(desired_offer)));
        }
        let is_rollback = restored.is_some();
        let mut change = requested_change(
            agent,
            plan,
            (desired, &desired_offer),
            &applied_hash,
            restored.unwrap_or_default(),
        );
        if let Some(stack) = stack {
            change.delete = stack.deletions(plan);
        }
        if change == Change::default() && desired.revision().is_none() {
            return Err(Withheld::Unneeded);
        }
        let Some(reported) = reported else {
            let is_status = report.is_some_and(|report| report.changed().contains(Part::RemoteConfigStatus));
            if offered.is_some() && !resources_changed && !is_status {
                return Ok(offered);
            }
            if !std::mem::replace(&mut bridge.is_config_requested, true) {
                agent.request_effective_config();
            }
            return Err(Withheld::Pending(AWAITING_REPORT.to_owned()));
        };
        let mut config_map = change
            .offer(&reported, &bridge.listed)
            .map_err(|reason| Withheld::Pending(sanitize_text(&reason)))?;
        if let Desired::Revision(DesiredSource::Assignment(id), revision) = desired
            && let Some(attempt) =
                plan.assignment(id).map(|assignment| (hash.clone(), assignment.rollout_started))
            && !is_rollback
            && bridge.saved.as_ref() != Some(&attempt)
        {
            self.save_resources(agent.instance_uid(), (id, revision), attempt, change.replaced(&reported));
            return Err(Withheld::Pending(SAVING.to_owned()));
        }
        // The report may predate an earlier offer, and this one would then delete what that one creates.
        let mut creating = std::mem::take(&mut bridge.creating.1);
        creating.extend(change.set);
        creating.retain(|name, _| !reported.contains_key(name) && !change.delete.contains(name));
        config_map.extend(creating.clone());
        bridge.creating = (hash.clone(), creating);
        Ok(Some(ConfigOffer::with_hash(wire::AgentConfigMap { config_map }, hash.clone())))
    }
}

impl Bridge {
    /// Processes a report. Returns its effective configuration and whether the resource list in its health changed.
    fn observe(&mut self, report: Option<&StatusReport<'_>>) -> (Option<Files>, bool) {
        let Some(report) = report else { return (None, false) };
        let listed =
            report.part(Part::Health).map(bridge::listed_resources).filter(|listed| *listed != self.listed);
        let resources_changed = listed.map(|listed| self.listed = listed).is_some();
        let effective = report.part::<wire::EffectiveConfig>(Part::EffectiveConfig);
        // A full state without it means that the Bridge cannot list its resources: ask again after a heartbeat.
        self.is_config_requested &= effective.is_none() && report.raw(Part::Description).is_some();
        (effective.map(|effective| effective.config_map.unwrap_or_default().config_map), resources_changed)
    }
}

/// Returns why the agent cannot accept its desired or upcoming revision.
fn refusal(agent: &LiveAgent, plan: &Plan, tracker: &ConfigTracker) -> Option<String> {
    let revision = match tracker.effective_desired() {
        Desired::Waiting(id) => plan.assignment(id).and_then(Assignment::goal),
        other => other.revision(),
    };
    let (known, is_bridge) = (plan.revision(revision?)?, tracker.bridge.is_some());
    let (is_described, capabilities) =
        agent.read(|session| (session.part(Part::Description).is_some(), session.capabilities()));
    if is_bridge && !capabilities.has(Bit::ReportsEffectiveConfig) {
        let reason = "the Bridge does not report its resources, so an offer could delete them; enable its \
                   ReportsEffectiveConfig capability";
        return Some(reason.to_owned());
    }
    match &known.contents {
        Some(contents) => contents.rejection_reason(is_bridge).filter(|_| is_described),
        None => is_bridge.then(|| "the revision's files cannot be read".to_owned()),
    }
}

fn is_clearing(plan: &Plan, desired: Desired) -> bool {
    let assignment = desired.assignment().and_then(|id| plan.assignment(id));
    assignment.is_some_and(|assignment| assignment.state == AssignmentState::Clearing)
}

/// Whether an agent is known to have no remote configuration.
fn runs_nothing_remote(session: &ServerSession) -> bool {
    session.config_hash().unwrap_or_default().is_empty()
        && session.is_complete()
        && session.capabilities().has(Bit::ReportsRemoteConfig)
}

fn guard_other_agent(
    agent: &LiveAgent,
    plan: &Plan,
    tracker: &ConfigTracker,
    desired_offer: Option<Arc<ConfigOffer>>,
) -> GuardResult {
    agent.read(|session| {
        let applied_hash = session.config_hash().unwrap_or_default();
        if runs_nothing_remote(session)
            && !tracker.was_offered
            && is_clearing(plan, tracker.effective_desired())
        {
            return Err(Withheld::Unneeded);
        }
        Ok(desired_offer.or_else(|| plan.orphaned_baseline(session.uid(), applied_hash)))
    })
}

/// Returns the change that operators requested on a Bridge. `applied_hash` is the hash that it reports, and `set` is
/// what a rollback restores.
fn requested_change(
    agent: &LiveAgent,
    plan: &Plan,
    (desired, desired_offer): (Desired, &ConfigOffer),
    applied_hash: &[u8],
    mut set: Files,
) -> Change {
    let contents = |id| plan.revision(id)?.contents.as_ref();
    let delete = match desired {
        Desired::Revision(_, id) => {
            let offer = wire::AgentRemoteConfig::decode(desired_offer.encode()).unwrap_or_default();
            set.extend(offer.config.unwrap_or_default().config_map);
            contents(id).map(|contents| contents.deletions.clone())
        }
        // Delete only what this Bridge received from the assignment. A Bridge that connects later was not part of any
        // preview.
        Desired::Clear(id) if is_clearing(plan, desired) => plan
            .delivered_revisions(id, agent.instance_uid())
            .find(|id| plan.has_hash(*id, applied_hash))
            .and_then(contents)
            .map(|contents| contents.resources.clone()),
        _ => None,
    };
    Change { set, delete: delete.unwrap_or_default() }
}
