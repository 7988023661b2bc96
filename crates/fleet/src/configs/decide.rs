//! One live agent: what it is to run, told to its session, and how far it is. Called with each report that matters,
//! and whenever operators want something else.

use std::sync::Arc;

use agent_config::{ConfigFiles, bridge};
use model::assignment::Desired;
use model::{AssignmentId, AssignmentState, ConfigState, Slot};
use opamp_proto::Part;
use opamp_proto::server::OfferState;
use opamp_server::StatusReport;

use super::offers::Tracked;
use super::placed::Placed;
use super::plan::Plan;
use super::stack::Stack;
use super::{Configs, News};
use crate::opamp::LiveAgent;

impl Configs {
    /// An agent reported something.
    pub(crate) fn reported(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        if let Some(health) = report.raw(Part::Health) {
            agent.data().set_health(health);
        }
        let changed = report.changed();
        let decides =
            report.is_first() || changed.contains(Part::Description) || report.capabilities_changed();
        let matters = [Part::RemoteConfigStatus, Part::Health, Part::EffectiveConfig];
        if decides {
            return self.decide(agent, Some(report));
        }
        let statuses = [Part::ConnectionSettingsStatus, Part::PackageStatuses, Part::Health];
        if statuses.into_iter().any(|part| changed.contains(part)) {
            self.update_offers(agent, Some(report), false);
        }
        if matters.into_iter().any(|part| changed.contains(part)) {
            self.hear(agent, report);
        }
    }

    /// Decides all of an agent's offers again, after its approval or credential changed.
    pub(crate) fn reconsider(&self, agent: &Arc<LiveAgent>) {
        self.decide(agent, None);
    }

    /// Matches an agent against the assignments of every slot.
    pub(super) fn decide(&self, agent: &Arc<LiveAgent>, report: Option<&StatusReport<'_>>) {
        self.decide_config(agent, report);
        self.update_offers(agent, report, true);
    }

    /// Decides what an agent is to run. The plan is read while the agent is held: whoever comes later knows at least
    /// as much, so an older plan never has the last word.
    fn decide_config(&self, agent: &Arc<LiveAgent>, report: Option<&StatusReport<'_>>) {
        let mut slot = agent.data().placed();
        let plan = self.plan();
        let description = report.and_then(|report| report.raw(Part::Description));
        let is_long = description.is_some_and(|bytes| bytes.len() > opamp_proto::server::WHOLE_UP_TO);
        if slot.is_none() && plan.is_empty() && !is_long {
            return;
        }
        let is_new = slot.is_none();
        let mut placed = slot.take().unwrap_or_else(|| Box::new(Placed::new()));
        if let Some(description) = description {
            placed.describe(description, !is_long);
        }
        let attributes = agent.read(|session| {
            if is_new {
                placed.recall(session, &plan.secrets.scrubber);
            }
            placed.attributes(session)
        });
        if let Some(status) = report.and_then(|report| report.raw(Part::RemoteConfigStatus)) {
            placed.say(status, &plan.secrets.scrubber);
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
        let by_itself = report.is_some_and(|report| !report.is_first())
            && (desired != placed.desired || hash(&stack) != hash(&placed.stack));
        placed.is_damped = by_itself && !self.may_change(agent.instance_uid());
        if !placed.is_damped {
            placed.winner = winner;
            set_desired(agent, &mut placed, desired);
            // What is stored of its layers may be from before it connected.
            let is_unknown = description.is_some() && placed.stack.is_none();
            self.set_stack(agent, &plan, &mut placed, stack, is_unknown);
        }
        self.offer(agent, &plan, &mut placed, report);
        placed.reports_anew |= report.is_some_and(|report| runs_offer(agent, report));
        placed.reports_anew |= ran_it_before(agent, &mut placed);
        self.settle(agent, &plan, &mut placed);
        *slot = placed.is_needed().then_some(placed);
    }

    /// Decides anew what an agent is to run about which this assignment decides: its revisions are others now, and
    /// whom it matches is the same.
    pub(super) fn refresh(&self, agent: &Arc<LiveAgent>, id: AssignmentId) {
        let mut slot = agent.data().placed();
        let is_its = |placed: &&mut Box<Placed>| {
            placed.winner == Some(id) || placed.stack.as_ref().is_some_and(|stack| stack.has(id))
        };
        let Some(placed) = slot.as_mut().filter(is_its) else { return };
        let plan = self.plan();
        let desired = plan.desired(Slot::Config, agent.instance_uid(), placed.winner);
        let is_current = |stack: &Stack| stack.is_current(&plan, agent.instance_uid(), id);
        if desired == placed.desired && placed.stack.as_deref().map_or(!plan.has_stacks(), is_current) {
            return;
        }
        set_desired(agent, placed, desired);
        self.restack(agent, &plan, placed);
        self.offer(agent, &plan, placed, None);
        placed.reports_anew |= ran_it_before(agent, placed);
        self.settle(agent, &plan, placed);
    }

    /// Works out an agent's layers and variables again, for the base that it has.
    fn restack(&self, agent: &LiveAgent, plan: &Plan, placed: &mut Placed) {
        let stack = (plan.has_stacks() && is_described(agent)).then(|| {
            let attributes = agent.read(|session| placed.attributes(session));
            placed.stack_for(plan, (agent.instance_uid(), &attributes), placed.desired)
        });
        self.set_stack(agent, plan, placed, stack.flatten(), false);
    }

    /// Replaces an agent's stack, and reports the layers that it has lost: if `is_unknown`, all that it lacks.
    fn set_stack(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        placed: &mut Placed,
        mut stack: Option<Box<Stack>>,
        is_unknown: bool,
    ) {
        let (uid, healthy) = (agent.instance_uid(), agent.data().health());
        let had = placed.stack.iter().flat_map(|old| old.layers()).map(|part| part.slot);
        let any = if is_unknown && plan.has_stacks() { plan.assignments() } else { &[] };
        for slot in had.chain(any.iter().map(|one| one.slot).filter(|slot| slot.is_layer())) {
            if stack.as_ref().is_none_or(|new| new.layers().iter().all(|part| part.slot != slot)) {
                self.note((uid, slot), News::of(&Tracked::UNMANAGED, healthy, false));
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

    /// Asks the guard again about an offer that it held back.
    pub(super) fn offer_again(&self, agent: &Arc<LiveAgent>) {
        if let Some(placed) = agent.data().placed().as_mut() {
            let plan = self.plan();
            self.offer(agent, &plan, placed, None);
            self.settle(agent, &plan, placed);
        }
    }

    /// An agent said how it fares; what it is to run stays as it is.
    fn hear(&self, agent: &Arc<LiveAgent>, report: &StatusReport<'_>) {
        let mut slot = agent.data().placed();
        let Some(placed) = slot.as_mut() else { return };
        let plan = self.plan();
        let status = report.raw(Part::RemoteConfigStatus);
        status.iter().for_each(|status| placed.say(status, &plan.secrets.scrubber));
        placed.is_idle = agent.data().is_idle();
        // Whether layers may go without a base depends on what it holds.
        let lacks_base = placed.stack.as_ref().is_some_and(|stack| stack.base().revision.is_none());
        if status.is_some() && lacks_base && !placed.is_damped {
            self.restack(agent, &plan, placed);
        }
        if status.is_some() || placed.pods.is_some() || matches!(placed.desired, Desired::Clear(_)) {
            self.offer(agent, &plan, placed, Some(report));
        }
        placed.reports_anew |= runs_offer(agent, report);
        placed.reports_anew |= ran_it_before(agent, placed);
        let place = agent.read(|session| placed.judge(&plan, session));
        // A rollout may wait for it, even if its state is the same: health counts too. And it may be to be compared.
        let is_awaited = placed.desired.assignment().is_some() || placed.reports_anew;
        if place != placed.place || is_awaited {
            placed.place = place;
            self.tell(agent, placed);
        }
        self.tell_layers(agent, &plan, placed, true);
    }

    /// Notes how far the agent is, and whether that is news.
    fn settle(&self, agent: &Arc<LiveAgent>, plan: &Plan, placed: &mut Placed) {
        let place = agent.read(|session| placed.judge(plan, session));
        if place != placed.place || placed.reports_anew {
            placed.place = place;
            self.tell(agent, placed);
        }
        self.tell_layers(agent, plan, placed, false);
    }

    /// Reports the layers whose state has changed. One that is being rolled out hears of every report.
    fn tell_layers(&self, agent: &LiveAgent, plan: &Plan, placed: &mut Placed, has_reported: bool) {
        // Another offer gives the agent its time to answer again, in every rollout.
        let is_restacked = std::mem::take(&mut placed.is_restacked);
        if placed.stack.is_none() {
            return;
        }
        let layers = agent.read(|session| placed.layers(plan, session, None));
        for (part, tracked) in placed.stack.iter_mut().flat_map(|stack| &mut stack.parts[1..]).zip(layers) {
            let now = (tracked.place.state, tracked.standing);
            let before = part.told.replace(now);
            let assignment = tracked.desired.assignment().and_then(|id| plan.assignment(id));
            let is_watched = assignment.is_some_and(|one| one.state == AssignmentState::Rolling);
            let has_reason = matches!(now.0, ConfigState::Failed | ConfigState::NotConfigurable);
            if before.is_none_or(|(state, _)| state != now.0)
                || has_reason
                || (is_watched && (has_reported || is_restacked || before != Some(now)))
            {
                let news = News::of(&tracked, agent.data().health(), is_restacked);
                self.note((agent.instance_uid(), part.slot), news);
            }
        }
    }

    fn tell(&self, agent: &LiveAgent, placed: &Placed) {
        let news = News {
            place: placed.place.clone(),
            standing: agent.read(|session| placed.standing(session)),
            healthy: agent.data().health(),
            was_healthy: placed.was_healthy,
            fault: None,
            progressed: placed.is_restacked,
            reports_anew: placed.reports_anew,
        };
        self.note((agent.instance_uid(), Slot::Config), news);
    }

    /// Finds the offer for what the agent is to run, and hands it to the guard, which alone tells the session.
    fn offer(&self, agent: &LiveAgent, plan: &Plan, placed: &mut Placed, report: Option<&StatusReport<'_>>) {
        let uid = agent.instance_uid();
        let offer = match &placed.stack {
            Some(stack) => stack.offer(plan, uid).cloned(),
            None => plan.offer(uid, placed.desired).cloned(),
        };
        (placed.offer, placed.is_idle) = (offer.clone(), agent.data().is_idle());
        let known = self.rejections.get(uid);
        let rejection = placed.update_rejection(known.clone(), offer.as_ref().map(|offer| &offer.hash()[..]));
        // Until a reconnected agent has described itself, what it is to run is provisional.
        if rejection != known && is_described(agent) {
            self.rejections.set(uid, rejection);
        }
        self.guard(agent, plan, placed, report);
    }

    /// What an agent is to run, if it says that it does and its effective configuration was not compared with that yet.
    /// The number is for [`Self::compared`].
    pub(super) fn to_compare(&self, agent: &Arc<LiveAgent>) -> Option<(u64, ConfigFiles)> {
        let mut slot = agent.data().placed();
        let placed = slot.as_mut()?;
        let says_so = matches!(placed.place.state, ConfigState::InSync | ConfigState::Drifted);
        let fingerprint = placed.fingerprint().filter(|_| placed.reports_anew && says_so)?;
        placed.reports_anew = false;
        let files = match placed.stack.as_ref().and_then(|stack| stack.rendering()) {
            Some(rendering) => rendering.files(),
            None => self.plan().revision(placed.desired.revision()?)?.files.clone(),
        };
        Some((fingerprint, files?))
    }

    /// The effective configuration was compared.
    pub(super) fn compared(&self, agent: &Arc<LiveAgent>, fingerprint: u64, drifted: bool) {
        let mut slot = agent.data().placed();
        if let Some(placed) = slot.as_mut().filter(|placed| placed.fingerprint() == Some(fingerprint)) {
            placed.drifted = drifted;
            self.settle(agent, &self.plan(), placed);
        }
    }
}

fn is_described(agent: &LiveAgent) -> bool {
    agent.read(|session| session.part(Part::Description).is_some())
}

fn set_desired(agent: &LiveAgent, placed: &mut Placed, desired: Desired) {
    if placed.desired != desired {
        placed.desired = desired;
        (placed.drifted, placed.held_before) = (false, None);
        placed.was_healthy = agent.data().health() != Some(false);
    }
}

/// Whether an agent turned out to hold what it is to run before it was told: then what it reported last is what it runs,
/// whenever it reported that. True once for each offer.
fn ran_it_before(agent: &LiveAgent, placed: &mut Placed) -> bool {
    let is_unasked = |state| matches!(state, OfferState::Settled { times: 0 });
    let held = agent.read(|session| {
        session.part(Part::EffectiveConfig).is_some()
            && session.offered().is_some_and(|(_, state)| is_unasked(state))
    });
    let held = placed.fingerprint().filter(|_| held);
    held.is_some() && std::mem::replace(&mut placed.held_before, held) != held
}

/// Whether a report has the effective configuration of an agent that was told what to run: what it ran before says
/// nothing about that.
fn runs_offer(agent: &LiveAgent, report: &StatusReport<'_>) -> bool {
    use OfferState as O;
    let was_told = |state| matches!(state, O::Sent { .. } | O::Settled { .. });
    report.raw(Part::EffectiveConfig).is_some()
        && agent.read(|session| session.offered().is_some_and(|(_, state)| was_told(state)))
}
