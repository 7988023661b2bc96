//! Computes a live agent's desired configuration, passes it to the session and tracks its progress. Runs on every
//! relevant report and on every plan change.

use std::sync::Arc;

use agent_config::{ConfigFiles, bridge};
use fleet_model::assignment::Desired;
use fleet_model::{AssignmentState, ConfigState, Slot};
use model::AssignmentId;
use opamp_proto::Part;
use opamp_proto::server::OfferState;
use opamp_server::StatusReport;

use super::{AgentUpdate, ConfigTracker, Configs};
use crate::opamp::LiveAgent;
use crate::plan::Plan;
use crate::plan::stack::Stack;
use crate::plan::tracked::Tracked;

impl Configs {
    /// Handles an agent's status report.
    pub(crate) fn reported(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        if let Some(health) = report.raw(Part::Health) {
            agent.data().set_health(health);
        }
        let changed = report.changed();
        let needs_matching =
            report.is_first() || changed.contains(Part::Description) || report.capabilities_changed();
        let relevant = [Part::RemoteConfigStatus, Part::Health, Part::EffectiveConfig];
        if needs_matching {
            return self.decide(agent, Some(report));
        }
        let statuses = [Part::ConnectionSettingsStatus, Part::PackageStatuses, Part::Health];
        if statuses.into_iter().any(|part| changed.contains(part)) {
            self.update_offers(agent, Some(report), false);
        }
        if relevant.into_iter().any(|part| changed.contains(part)) {
            self.handle_status(agent, report);
        }
    }

    /// Re-evaluates all of an agent's offers after its approval or credential changed.
    pub(crate) fn reevaluate(&self, agent: &Arc<LiveAgent>) {
        self.decide(agent, None);
    }

    /// Matches an agent against the assignments of every slot.
    pub(super) fn decide(&self, agent: &Arc<LiveAgent>, report: Option<&StatusReport<'_>>) {
        self.decide_config(agent, report);
        self.update_offers(agent, report, true);
    }

    /// Computes an agent's desired configuration. The plan is read under the agent's lock, so a later call always sees
    /// an equal or newer plan and a stale plan never wins.
    fn decide_config(&self, agent: &Arc<LiveAgent>, report: Option<&StatusReport<'_>>) {
        let mut slot = agent.data().config_tracker();
        let plan = self.plan();
        let description = report.and_then(|report| report.raw(Part::Description));
        let is_large = description.is_some_and(|bytes| bytes.len() > opamp_proto::server::WHOLE_UP_TO);
        if slot.is_none() && plan.is_empty() && !is_large {
            return;
        }
        let is_new = slot.is_none();
        let mut placed = slot.take().unwrap_or_else(|| Box::new(ConfigTracker::new()));
        if let Some(description) = description {
            placed.set_description(description, !is_large);
        }
        let attributes = agent.read(|session| {
            if is_new {
                placed.load_status(session, &plan.secrets.scrubber);
            }
            placed.attributes(session)
        });
        if let Some(status) = report.and_then(|report| report.raw(Part::RemoteConfigStatus)) {
            placed.set_status(status, &plan.secrets.scrubber);
        }
        placed.bridge = bridge::is_bridge(&attributes).then(|| placed.bridge.take().unwrap_or_default());
        let has_pods = placed.bridge.is_some() || bridge::standalone::is_workload(&attributes);
        placed.pods = has_pods.then(|| placed.pods.take().unwrap_or_default());
        let (uid, approved) = (agent.instance_uid(), agent.data().is_approved());
        let winner = plan.winner(Slot::Config, uid, &attributes).filter(|_| approved);
        let desired = if approved { plan.desired(Slot::Config, uid, winner) } else { Desired::Unmanaged };
        let may_stack = plan.has_stacks() && approved && is_described(agent);
        let stack = may_stack.then(|| placed.stack_for(&plan, (uid, &attributes), desired)).flatten();
        let hash = |stack: &Option<Box<Stack>>| Some(stack.as_ref()?.offer(&plan, uid)?.hash().clone());
        let is_self_induced = report.is_some_and(|report| !report.is_first())
            && (desired != placed.desired || hash(&stack) != hash(&placed.stack));
        placed.is_damped = is_self_induced && !self.may_change(agent.instance_uid());
        if !placed.is_damped {
            placed.winner = winner;
            set_desired(agent, &mut placed, desired);
            // Its stored layers may predate this connection.
            let is_unknown = description.is_some() && placed.stack.is_none();
            self.set_stack(agent, &plan, &mut placed, stack, is_unknown);
        }
        self.offer(agent, &plan, &mut placed, report);
        placed.needs_drift_check |= report.is_some_and(|report| runs_offer(agent, report));
        placed.needs_drift_check |= already_applied(agent, &mut placed);
        self.update_place(agent, &plan, &mut placed);
        *slot = placed.is_needed().then_some(placed);
    }

    /// Recomputes the desired configuration of an agent controlled by this assignment, after its revisions changed but
    /// its matching did not.
    pub(super) fn refresh(&self, agent: &Arc<LiveAgent>, id: AssignmentId) {
        let mut slot = agent.data().config_tracker();
        let is_affected = |placed: &&mut Box<ConfigTracker>| {
            placed.winner == Some(id) || placed.stack.as_ref().is_some_and(|stack| stack.has(id))
        };
        let Some(placed) = slot.as_mut().filter(is_affected) else { return };
        let plan = self.plan();
        let desired = plan.desired(Slot::Config, agent.instance_uid(), placed.winner);
        let is_current = |stack: &Stack| stack.is_current(&plan, agent.instance_uid(), id);
        if desired == placed.desired && placed.stack.as_deref().map_or(!plan.has_stacks(), is_current) {
            return;
        }
        set_desired(agent, placed, desired);
        self.restack(agent, &plan, placed);
        self.offer(agent, &plan, placed, None);
        placed.needs_drift_check |= already_applied(agent, placed);
        self.update_place(agent, &plan, placed);
    }

    /// Recomputes an agent's layers and variables for its current base.
    fn restack(&self, agent: &LiveAgent, plan: &Plan, placed: &mut ConfigTracker) {
        let stack = (plan.has_stacks() && is_described(agent)).then(|| {
            let attributes = agent.read(|session| placed.attributes(session));
            placed.stack_for(plan, (agent.instance_uid(), &attributes), placed.desired)
        });
        self.set_stack(agent, plan, placed, stack.flatten(), false);
    }

    /// Replaces an agent's stack and reports the layers that it lost. With `is_unknown`, reports every layer that it
    /// lacks.
    fn set_stack(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        placed: &mut ConfigTracker,
        mut stack: Option<Box<Stack>>,
        is_unknown: bool,
    ) {
        let (uid, healthy) = (agent.instance_uid(), agent.data().health());
        let had = placed.stack.iter().flat_map(|old| old.layers()).map(|part| part.slot);
        let any = if is_unknown && plan.has_stacks() { plan.assignments() } else { &[] };
        for slot in had.chain(any.iter().map(|one| one.slot).filter(|slot| slot.is_layer())) {
            if stack.as_ref().is_none_or(|new| new.layers().iter().all(|part| part.slot != slot)) {
                self.record_update((uid, slot), AgentUpdate::of(&Tracked::UNMANAGED, healthy, false));
            }
        }
        if let Some(new) = &mut stack {
            new.inherit(placed.stack.as_deref(), healthy != Some(false));
            let is_new = new.offer(plan, uid) != placed.offer.as_ref();
            placed.is_restacked |= is_new;
            placed.drifted &= !is_new;
        }
        placed.stack = stack;
    }

    /// Re-runs the guard on a withheld offer.
    pub(super) fn offer_again(&self, agent: &Arc<LiveAgent>) {
        if let Some(placed) = agent.data().config_tracker().as_mut() {
            let plan = self.plan();
            self.offer(agent, &plan, placed, None);
            self.update_place(agent, &plan, placed);
        }
    }

    /// Handles a status report that does not change the desired configuration.
    fn handle_status(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        let mut slot = agent.data().config_tracker();
        let Some(placed) = slot.as_mut() else { return };
        let plan = self.plan();
        let status = report.raw(Part::RemoteConfigStatus);
        status.iter().for_each(|status| placed.set_status(status, &plan.secrets.scrubber));
        placed.is_idle = agent.data().is_idle();
        // Whether layers may be offered without a base depends on its current configuration.
        let lacks_base = placed.stack.as_ref().is_some_and(|stack| stack.base().revision.is_none());
        if status.is_some() && lacks_base && !placed.is_damped {
            self.restack(agent, &plan, placed);
        }
        if status.is_some() || placed.pods.is_some() || matches!(placed.desired, Desired::Clear(_)) {
            self.offer(agent, &plan, placed, Some(report));
        }
        placed.needs_drift_check |= runs_offer(agent, report);
        placed.needs_drift_check |= already_applied(agent, placed);
        let place = agent.read(|session| placed.compute_place(&plan, session));
        // A rollout may be waiting for this agent even if its state is unchanged, because health counts too. A drift
        // check may also be pending.
        let is_awaited = placed.desired.assignment().is_some() || placed.needs_drift_check;
        if place != placed.place || is_awaited {
            placed.place = place;
            self.record_base_update(agent, placed);
        }
        self.record_layer_updates(agent, &plan, placed, true);
    }

    /// Recomputes the agent's placement and queues an update if needed.
    fn update_place(&self, agent: &Arc<LiveAgent>, plan: &Plan, placed: &mut ConfigTracker) {
        let place = agent.read(|session| placed.compute_place(plan, session));
        if place != placed.place || placed.needs_drift_check {
            placed.place = place;
            self.record_base_update(agent, placed);
        }
        self.record_layer_updates(agent, plan, placed, false);
    }

    /// Queues updates for layers whose state changed. A layer that is being rolled out gets one for every report.
    fn record_layer_updates(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        placed: &mut ConfigTracker,
        has_reported: bool,
    ) {
        // A new offer restarts the agent's response deadline in every rollout.
        let is_restacked = std::mem::take(&mut placed.is_restacked);
        if placed.stack.is_none() {
            return;
        }
        let layers = agent.read(|session| placed.layers(plan, session, None));
        for (part, tracked) in placed.stack.iter_mut().flat_map(|stack| &mut stack.parts[1..]).zip(layers) {
            let now = (tracked.place.state, tracked.standing);
            let before = part.last_reported.replace(now);
            let assignment = tracked.desired.assignment().and_then(|id| plan.assignment(id));
            let is_watched = assignment.is_some_and(|one| one.state == AssignmentState::Rolling);
            let has_reason = matches!(now.0, ConfigState::Failed | ConfigState::NotConfigurable);
            if before.is_none_or(|(state, _)| state != now.0)
                || has_reason
                || (is_watched && (has_reported || is_restacked || before != Some(now)))
            {
                let update = AgentUpdate::of(&tracked, agent.data().health(), is_restacked);
                self.record_update((agent.instance_uid(), part.slot), update);
            }
        }
    }

    fn record_base_update(&self, agent: &LiveAgent, placed: &ConfigTracker) {
        let update = AgentUpdate {
            place: placed.place.clone(),
            standing: agent.read(|session| placed.apply_status(session)),
            healthy: agent.data().health(),
            was_healthy: placed.was_healthy,
            fault: None,
            progressed: placed.is_restacked,
            reports_anew: placed.needs_drift_check,
        };
        self.record_update((agent.instance_uid(), Slot::Config), update);
    }

    /// Looks up the offer for the desired configuration and passes it to the guard. Only the guard updates the session.
    fn offer(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        placed: &mut ConfigTracker,
        report: Option<&StatusReport<'_>>,
    ) {
        let uid = agent.instance_uid();
        let offer = match &placed.stack {
            Some(stack) => stack.offer(plan, uid).cloned(),
            None => plan.offer(uid, placed.desired).cloned(),
        };
        placed.offer = offer.clone();
        placed.is_idle = agent.data().is_idle();
        let known = self.rejections.get(uid);
        let rejection = placed.update_rejection(known.clone(), offer.as_ref().map(|offer| &offer.hash()[..]));
        // Until a reconnected agent has described itself, its desired configuration is provisional.
        if rejection != known && is_described(agent) {
            self.rejections.set(uid, rejection);
        }
        self.guard(agent, plan, placed, report);
    }

    /// Returns the desired files if the agent reports them as applied and a drift check is pending. Pass the
    /// fingerprint to `finish_drift_check`.
    pub(crate) fn begin_drift_check(&self, agent: &Arc<LiveAgent>) -> Option<(u64, ConfigFiles)> {
        let mut slot = agent.data().config_tracker();
        let placed = slot.as_mut()?;
        let claims_applied = matches!(placed.place.state, ConfigState::InSync | ConfigState::Drifted);
        let fingerprint = placed.fingerprint().filter(|_| placed.needs_drift_check && claims_applied)?;
        placed.needs_drift_check = false;
        let files = match placed.stack.as_ref().and_then(|stack| stack.rendering()) {
            Some(rendering) => rendering.files(),
            None => self.plan().revision(placed.desired.revision()?)?.files.clone(),
        };
        Some((fingerprint, files?))
    }

    /// Records the result of a drift check.
    pub(crate) fn finish_drift_check(&self, agent: &Arc<LiveAgent>, fingerprint: u64, drifted: bool) {
        let mut slot = agent.data().config_tracker();
        if let Some(placed) = slot.as_mut().filter(|placed| placed.fingerprint() == Some(fingerprint)) {
            placed.drifted = drifted;
            self.update_place(agent, &self.plan(), placed);
        }
    }
}

fn is_described(agent: &LiveAgent) -> bool {
    agent.read(|session| session.part(Part::Description).is_some())
}

fn set_desired(agent: &LiveAgent, placed: &mut ConfigTracker, desired: Desired) {
    if placed.desired != desired {
        placed.desired = desired;
        placed.drifted = false;
        placed.preapplied = None;
        placed.was_healthy = agent.data().health() != Some(false);
    }
}

/// Whether the agent already had the desired configuration before it was offered. Its last effective configuration is
/// then current, however old. Returns `true` once per offer.
fn already_applied(agent: &LiveAgent, placed: &mut ConfigTracker) -> bool {
    let was_never_sent = |state| matches!(state, OfferState::Settled { times: 0 });
    let held = agent.read(|session| {
        session.part(Part::EffectiveConfig).is_some()
            && session.offered().is_some_and(|(_, state)| was_never_sent(state))
    });
    let held = placed.fingerprint().filter(|_| held);
    held.is_some() && std::mem::replace(&mut placed.preapplied, held) != held
}

/// Whether a report carries an effective configuration from after the offer was sent. Earlier ones say nothing about
/// the offer.
fn runs_offer(agent: &LiveAgent, report: &StatusReport<'_>) -> bool {
    use opamp_proto::server::OfferState as O;
    let was_sent = |state| matches!(state, O::Sent { .. } | O::Settled { .. });
    report.raw(Part::EffectiveConfig).is_some()
        && agent.read(|session| session.offered().is_some_and(|(_, state)| was_sent(state)))
}
