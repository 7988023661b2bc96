//! Computes a live agent's desired configuration, passes it to the session and tracks its progress. Runs on every
//! relevant report and on every plan change.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_config::{ConfigFiles, bridge};
use fleet_model::assignment::Desired;
use fleet_model::assignment::slot_status::SlotStatus;
use fleet_model::{AssignmentState, ConfigPlacement, ConfigState, Slot};
use fleet_plan::Plan;
use fleet_plan::stack::{Stack, Subject};
use model::{AssignmentId, Attributes};
use opamp_proto::Part;
use opamp_proto::server::OfferState;
use opamp_server::StatusReport;
use server_base::lock;

use super::{AgentUpdate, ConfigTracker, Configs, late_statuses};
use crate::opamp::LiveAgent;

/// What is known about the layers that an agent had.
#[derive(Clone, Copy)]
enum FormerLayers {
    Tracked,
    /// It may have had any layer.
    Unknown,
}

impl Configs {
    /// Handles an agent's status report.
    pub(crate) fn reported(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        late_statuses::note_report(agent, report);
        if let Some(health) = report.raw(Part::Health) {
            agent.data().set_health(health);
        }
        self.correct_outline(agent, report);
        let changed = report.changed();
        let mut needs_matching =
            report.is_first() || changed.contains(Part::Description) || report.capabilities_changed();
        if let Some(state) = agent.data().pair().as_deref_mut() {
            needs_matching |= changed.contains(Part::CustomCapabilities);
            if report.sequence_num() == 0 {
                state.restarted();
            }
        }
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
            self.offer_gate_metrics(agent);
        }
        self.send_pair(agent);
    }

    /// Re-evaluates all of an agent's offers after its approval or credential changed.
    pub(crate) fn reevaluate(&self, agent: &Arc<LiveAgent>) {
        self.decide(agent, None);
    }

    /// Matches an agent against the assignments of every slot.
    pub(super) fn decide(&self, agent: &Arc<LiveAgent>, report: Option<&StatusReport<'_>>) {
        self.decide_config(agent, report);
        self.request_metrics(agent);
        self.update_offers(agent, report, true);
        self.send_pair(agent);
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
        let mut tracker = slot.take().unwrap_or_else(|| Box::new(ConfigTracker::new()));
        if let Some(description) = description {
            tracker.set_description(description, !is_large);
        }
        let attributes = agent.read(|session| {
            if is_new {
                tracker.load_status(session, &plan.secrets.scrubber);
            }
            tracker.attributes(session)
        });
        if let Some(status) = report.and_then(|report| report.raw(Part::RemoteConfigStatus)) {
            tracker.set_status(status, &plan.secrets.scrubber);
        }
        tracker.bridge = bridge::is_bridge(&attributes).then(|| tracker.bridge.take().unwrap_or_default());
        let has_pods = tracker.bridge.is_some() || bridge::standalone::is_workload(&attributes);
        tracker.pods = has_pods.then(|| tracker.pods.take().unwrap_or_default());
        self.match_assignments(agent, &plan, &mut tracker, &attributes, report);
        self.offer(agent, &plan, &mut tracker, report);
        tracker.needs_drift_check |= report.is_some_and(|report| reports_config_after_offer(agent, report));
        tracker.needs_drift_check |= already_applied(agent, &mut tracker);
        self.update_placement(agent, &plan, &mut tracker);
        *slot = tracker.is_needed().then_some(tracker);
    }

    /// Chooses an agent's base and layers.
    fn match_assignments(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &mut ConfigTracker,
        attributes: &Attributes,
        report: Option<&StatusReport<'_>>,
    ) {
        let uid = agent.instance_uid();
        let is_approved = agent.data().is_approved();
        let winner = if is_approved { plan.winner(Slot::Config, uid, attributes) } else { None };
        let desired = if is_approved { plan.desired(Slot::Config, uid, winner) } else { Desired::Unmanaged };
        let desired = plan.paired(desired, (uid, attributes), accepts_packages(agent));
        let may_stack = plan.has_stacks() && is_approved && is_described(agent);
        let stack = if may_stack { self.stack_for(agent, plan, tracker, attributes, desired) } else { None };
        let hash = |stack: &Option<Box<Stack>>| Some(stack.as_ref()?.offer(plan, uid)?.hash().clone());
        // An agent whose attributes flap would otherwise cost a write and an offer with each report.
        let is_self_induced = report.is_some_and(|report| !report.is_first())
            && (desired != tracker.desired || hash(&stack) != hash(&tracker.stack));
        tracker.is_damped = is_self_induced && !self.may_change(uid);
        if tracker.is_damped {
            return;
        }
        tracker.winner = winner;
        set_desired(agent, tracker, desired);
        // Its stored layers may predate this connection.
        let has_description = report.is_some_and(|report| report.raw(Part::Description).is_some());
        let former = if has_description && tracker.stack.is_none() {
            FormerLayers::Unknown
        } else {
            FormerLayers::Tracked
        };
        self.set_stack(agent, plan, tracker, stack, former);
    }

    /// Recomputes the desired configuration of an agent controlled by this assignment, after its revisions changed but
    /// its matching did not.
    pub(super) fn refresh(&self, agent: &Arc<LiveAgent>, id: AssignmentId) {
        self.refresh_config(agent, id);
        self.offer_gate_metrics(agent);
        self.send_pair(agent);
    }

    /// The same for its packages and connection settings.
    pub(super) fn refresh_offers(&self, agent: &LiveAgent) {
        self.update_offers(agent, None, false);
        self.send_pair(agent);
    }

    fn offer_gate_metrics(&self, agent: &LiveAgent) {
        if self.request_metrics(agent) {
            self.update_offers(agent, None, false);
        }
    }

    fn refresh_config(&self, agent: &Arc<LiveAgent>, id: AssignmentId) {
        let mut slot = agent.data().config_tracker();
        let is_affected = |tracker: &&mut Box<ConfigTracker>| {
            tracker.winner == Some(id) || tracker.stack.as_ref().is_some_and(|stack| stack.has(id))
        };
        let Some(tracker) = slot.as_mut().filter(is_affected) else { return };
        let plan = self.plan();
        let desired = plan.desired(Slot::Config, agent.instance_uid(), tracker.winner);
        let is_current = |stack: &Stack| stack.is_current(&plan, agent.instance_uid(), id);
        // A retry changes nothing but the target of its pair.
        let may_retry = agent.data().pair().is_some();
        if desired == tracker.desired
            && !may_retry
            && tracker.stack.as_deref().map_or(!plan.has_stacks(), is_current)
            && !agent.data().keeps_config()
        {
            return;
        }
        set_desired(agent, tracker, desired);
        self.restack(agent, &plan, tracker);
        self.offer(agent, &plan, tracker, None);
        tracker.needs_drift_check |= already_applied(agent, tracker);
        self.update_placement(agent, &plan, tracker);
    }

    /// Recomputes an agent's layers and variables for its current base.
    fn restack(&self, agent: &LiveAgent, plan: &Plan, tracker: &mut ConfigTracker) {
        let stack = (plan.has_stacks() && is_described(agent)).then(|| {
            let attributes = agent.read(|session| tracker.attributes(session));
            self.stack_for(agent, plan, tracker, &attributes, tracker.desired)
        });
        self.set_stack(agent, plan, tracker, stack.flatten(), FormerLayers::Tracked);
    }

    /// Builds an agent's stack on the given base.
    fn stack_for(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &ConfigTracker,
        attributes: &Attributes,
        desired: Desired,
    ) -> Option<Box<Stack>> {
        let uid = agent.instance_uid();
        let applied_hash = tracker.reported_hash();
        let unanswered = tracker.unanswered.as_ref().filter(|(offer, _)| !tracker.has_answered(offer.hash()));
        let running =
            unanswered.map(|(_, outline)| outline.clone()).or_else(|| self.ledger.lock().outline(uid));
        let running = running.or_else(|| agent.data().is_idle().then(Arc::default));
        let accepts_packages = accepts_packages(agent);
        let subject = Subject { uid, attributes, applied_hash, running: running.as_ref(), accepts_packages };
        Stack::new(plan, subject, desired).map(Box::new)
    }

    /// Replaces an agent's stack and reports the layers that it lost.
    fn set_stack(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &mut ConfigTracker,
        mut stack: Option<Box<Stack>>,
        former: FormerLayers,
    ) {
        let is_unknown = matches!(former, FormerLayers::Unknown);
        let uid = agent.instance_uid();
        let healthy = agent.data().health();
        let previous_slots = tracker.stack.iter().flat_map(|old| old.layers()).map(|part| part.slot);
        let may_have_released = plan.in_progress().filter(|assignment| {
            let is_rolling_layer = assignment.slot.is_layer() && assignment.state == AssignmentState::Rolling;
            if !is_unknown || !is_rolling_layer {
                return false;
            }
            assignment.has_implicit_grants() || plan.grant(assignment.id, uid).is_some()
        });
        if plan.has_stacks() {
            let mut joined = lock(&self.joined_layers);
            if is_unknown || joined.contains_key(&uid) {
                joined.insert(uid, stack.iter().flat_map(|new| new.layers()).map(|part| part.slot).collect());
                self.wake.notify_one();
            }
        }
        for slot in previous_slots.chain(may_have_released.map(|assignment| assignment.slot)) {
            if stack.as_ref().is_none_or(|new| new.layers().iter().all(|part| part.slot != slot)) {
                self.record_update((uid, slot), AgentUpdate::of(&SlotStatus::UNMANAGED, healthy, false));
            }
        }
        if let Some(new) = &mut stack {
            new.inherit(tracker.stack.as_deref(), healthy != Some(false));
            let is_new = new.offer(plan, uid) != tracker.offer.as_ref();
            tracker.is_restacked |= is_new;
            tracker.drifted &= !is_new;
        }
        tracker.stack = stack;
    }

    /// Re-runs the guard on a withheld offer.
    pub(super) fn offer_again(&self, agent: &Arc<LiveAgent>) {
        if let Some(tracker) = agent.data().config_tracker().as_mut() {
            let plan = self.plan();
            self.offer(agent, &plan, tracker, None);
            self.update_placement(agent, &plan, tracker);
        }
        self.offer_gate_metrics(agent);
        self.send_pair(agent);
    }

    /// Handles a status report that does not change the desired configuration.
    fn handle_status(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        let mut slot = agent.data().config_tracker();
        let Some(tracker) = slot.as_mut() else { return };
        let plan = self.plan();
        let status = report.raw(Part::RemoteConfigStatus);
        if let Some(status) = status {
            tracker.set_status(status, &plan.secrets.scrubber);
        }
        tracker.is_idle = agent.data().is_idle();
        // Whether layers may be offered without a base depends on its current configuration.
        let lacks_base = tracker.stack.as_ref().is_some_and(|stack| stack.base().revision.is_none());
        if status.is_some() && lacks_base && !tracker.is_damped {
            self.restack(agent, &plan, tracker);
        }
        let follows_health = tracker.pods.is_some() || agent.data().deferral().is_some();
        if status.is_some() || follows_health || matches!(tracker.desired, Desired::Clear(_)) {
            self.offer(agent, &plan, tracker, Some(report));
        }
        tracker.needs_drift_check |= reports_config_after_offer(agent, report);
        tracker.needs_drift_check |= already_applied(agent, tracker);
        let placement = compute_placement(agent, &plan, tracker);
        // A rollout may be waiting for this agent even if its state is unchanged, because health counts too. A drift
        // check may also be pending.
        let is_awaited = tracker.desired.assignment().is_some() || tracker.needs_drift_check;
        if placement != tracker.placement || is_awaited {
            tracker.placement = placement;
            self.record_base_update(agent, tracker);
        }
        self.record_layer_updates(agent, &plan, tracker, true);
    }

    /// Recomputes the agent's placement and queues an update if needed.
    fn update_placement(&self, agent: &Arc<LiveAgent>, plan: &Plan, tracker: &mut ConfigTracker) {
        self.changes.mark(agent.instance_uid());
        let placement = compute_placement(agent, plan, tracker);
        if placement != tracker.placement || tracker.needs_drift_check {
            tracker.placement = placement;
            self.record_base_update(agent, tracker);
        }
        self.record_layer_updates(agent, plan, tracker, false);
    }

    /// Queues updates for layers whose state changed. A layer that is being rolled out gets one for every report.
    fn record_layer_updates(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &mut ConfigTracker,
        has_reported: bool,
    ) {
        // A new offer restarts the agent's response deadline in every rollout.
        let is_restacked = std::mem::take(&mut tracker.is_restacked);
        if tracker.stack.is_none() {
            return;
        }
        let layers = agent.read(|session| tracker.layers(plan, session, None));
        for (part, slot_status) in
            tracker.stack.iter_mut().flat_map(|stack| &mut stack.parts[1..]).zip(layers)
        {
            let slot_status = slot_status.kept_if(agent.data().keeps_config());
            let state = slot_status.placement.state;
            let current = (state, slot_status.apply_status);
            let before = part.last_reported.replace(current);
            let assignment = slot_status.desired.assignment().and_then(|id| plan.assignment(id));
            let is_watched =
                assignment.is_some_and(|assignment| assignment.state == AssignmentState::Rolling);
            let has_reason = matches!(state, ConfigState::Failed | ConfigState::NotConfigurable);
            let is_new_state = before.is_none_or(|(old_state, _)| old_state != state);
            let has_progressed = has_reported || is_restacked || before != Some(current);
            if is_new_state || has_reason || (is_watched && has_progressed) {
                let update = AgentUpdate::of(&slot_status, agent.data().health(), is_restacked);
                self.record_update((agent.instance_uid(), part.slot), update);
            }
        }
    }

    fn record_base_update(&self, agent: &LiveAgent, tracker: &ConfigTracker) {
        agent.data().is_unapplied.store(tracker.placement.is_unapplied(), Ordering::Relaxed);
        let update = AgentUpdate {
            placement: tracker.placement.clone(),
            apply_status: agent.read(|session| tracker.apply_status(session)),
            healthy: agent.data().health(),
            was_healthy: tracker.was_healthy,
            fault: None,
            progressed: tracker.is_restacked,
            needs_drift_check: tracker.needs_drift_check,
        };
        self.record_update((agent.instance_uid(), Slot::Config), update);
    }

    /// Looks up the offer for the desired configuration and passes it to the guard. Only the guard gives the session one.
    fn offer(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &mut ConfigTracker,
        report: Option<&StatusReport<'_>>,
    ) {
        let uid = agent.instance_uid();
        let offer = match &tracker.stack {
            Some(stack) => stack.offer(plan, uid).cloned(),
            None => plan.offer(uid, tracker.desired).cloned(),
        };
        tracker.offer = offer.clone();
        tracker.is_idle = agent.data().is_idle();
        let known = self.rejections.get(uid);
        let rejection =
            tracker.update_rejection(known.clone(), offer.as_ref().map(|offer| &offer.hash()[..]));
        let was_rejection_stored = rejection.is_some() && rejection == known;
        // Until a reconnected agent has described itself, its desired configuration is provisional.
        if rejection != known && is_described(agent) {
            self.rejections.set(uid, rejection);
        }
        let may_offer = self.may_offer_config(agent, plan, tracker);
        if may_offer {
            self.guard(agent, plan, tracker, report);
        } else if agent.read(|session| session.offered().is_some()) {
            agent.offer_config(None);
        }
        let hash = offer.as_ref().filter(|_| may_offer).map(|offer| &offer.hash()[..]);
        tracker.is_failure_doubted = self.note_config(agent, plan, tracker, hash, was_rejection_stored);
    }

    /// Returns the desired files if the agent reports them as applied and a drift check is pending. Pass the
    /// fingerprint to `finish_drift_check`.
    pub(crate) fn begin_drift_check(&self, agent: &Arc<LiveAgent>) -> Option<(u64, ConfigFiles)> {
        let mut slot = agent.data().config_tracker();
        let tracker = slot.as_mut()?;
        let claims_applied = matches!(tracker.placement.state, ConfigState::InSync | ConfigState::Drifted);
        if !tracker.needs_drift_check || !claims_applied {
            return None;
        }
        let fingerprint = tracker.fingerprint()?;
        tracker.needs_drift_check = false;
        let files = match tracker.stack.as_ref().and_then(|stack| stack.rendering()) {
            Some(rendering) => rendering.files(),
            None => self.plan().revision(tracker.desired.revision()?)?.files.clone(),
        };
        Some((fingerprint, files?))
    }

    /// Records the result of a drift check.
    pub(crate) fn finish_drift_check(&self, agent: &Arc<LiveAgent>, fingerprint: u64, drifted: bool) {
        let mut slot = agent.data().config_tracker();
        if let Some(tracker) = slot.as_mut().filter(|tracker| tracker.fingerprint() == Some(fingerprint)) {
            tracker.drifted = drifted;
            self.update_placement(agent, &self.plan(), tracker);
        }
    }
}

fn compute_placement(agent: &LiveAgent, plan: &Plan, tracker: &mut ConfigTracker) -> ConfigPlacement {
    let placement = agent.read(|session| tracker.compute_placement(plan, session));
    let status = SlotStatus { desired: tracker.desired, placement, apply_status: None, was_healthy: true };
    status.kept_if(agent.data().keeps_config()).placement
}

fn accepts_packages(agent: &LiveAgent) -> bool {
    agent.read(|session| session.capabilities().has(opamp_proto::wire::AgentCapabilities::AcceptsPackages))
}

fn is_described(agent: &LiveAgent) -> bool {
    agent.read(|session| session.part(Part::Description).is_some())
}

fn set_desired(agent: &LiveAgent, tracker: &mut ConfigTracker, desired: Desired) {
    if tracker.desired != desired {
        tracker.desired = desired;
        tracker.drifted = false;
        tracker.preapplied = None;
        tracker.was_healthy = agent.data().health() != Some(false);
    }
}

/// Whether the agent already had the desired configuration before it was offered. Its last effective configuration is
/// then current, however old. Returns `true` once per offer.
fn already_applied(agent: &LiveAgent, tracker: &mut ConfigTracker) -> bool {
    let was_never_sent = |state| matches!(state, OfferState::Settled { times: 0 });
    let is_preapplied = agent.read(|session| {
        session.part(Part::EffectiveConfig).is_some()
            && session.offered().is_some_and(|(_, state)| was_never_sent(state))
    });
    if !is_preapplied {
        return false;
    }
    let Some(fingerprint) = tracker.fingerprint() else { return false };
    tracker.preapplied.replace(fingerprint) != Some(fingerprint)
}

/// Whether a report carries an effective configuration from after the offer was sent. Earlier ones say nothing about
/// the offer.
fn reports_config_after_offer(agent: &LiveAgent, report: &StatusReport<'_>) -> bool {
    let was_sent = |state| matches!(state, OfferState::Sent { .. } | OfferState::Settled { .. });
    report.raw(Part::EffectiveConfig).is_some()
        && agent.read(|session| session.offered().is_some_and(|(_, state)| was_sent(state)))
}
