//! What an agent with layers or variables is to run: its base, its layers in merge order, and the offer that they make.
//! The agent reports on the whole, and [`Stack`] turns that into a state for each part, so that a failure is charged to
//! the part that changed. Other agents have no stack.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_config::bridge;
use model::assignment::{By, Desired, Standing};
use model::{AssignmentId, AssignmentState, Attributes, ConfigState, Place, RevisionId, Slot};
use opamp_proto::InstanceUid;
use opamp_proto::server::ConfigOffer;

use super::Plan;
use super::compose::{Rendering, is_baseless};
use super::offers::Tracked;

const NO_BASE: &str = "it runs a configuration that no assignment provides, and a layer alone would replace it; \
                       assign a base configuration";

/// The facts about an agent that decide its stack.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) uid: InstanceUid,
    pub(super) attributes: &'a Attributes,
    /// The config hash that it reports.
    pub(super) held: &'a [u8],
}

/// The base or one layer.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) slot: Slot,
    pub(super) desired: Desired,
    /// What it adds to the offer.
    pub(super) revision: Option<RevisionId>,
    /// Why the agent cannot take its revision, or the one that is being rolled out.
    pub(super) refusal: Option<Box<str>>,
    /// What it added to the last offer that the agent applied; `None` if this session has seen none.
    applied: Option<Option<RevisionId>>,
    /// Whether a failure of the offer is charged to it.
    is_blamed: bool,
    was_healthy: bool,
    /// What the rollout task last heard of it.
    pub(super) told: Option<(ConfigState, Option<Standing>)>,
}

/// What the parts make together.
#[derive(Debug)]
pub(super) enum Outcome {
    /// They add no revision, so the base's assignment decides alone.
    Plain,
    /// The last layer of an agent without a base is taken back.
    Emptied(Arc<ConfigOffer>),
    Rendered(Arc<Rendering>, Arc<ConfigOffer>),
    /// The agent is offered nothing, for this reason.
    Withheld(String),
}

/// An agent's base and layers.
#[derive(Debug)]
pub(super) struct Stack {
    /// The base comes first.
    pub(super) parts: Vec<Part>,
    pub(super) outcome: Outcome,
}

impl Part {
    const fn new(slot: Slot, desired: Desired) -> Self {
        let (revision, refusal, applied, told) = (desired.revision(), None, None, None);
        Self { slot, desired, revision, refusal, applied, is_blamed: false, was_healthy: true, told }
    }

    /// The revision that a rollout is bringing, unless the agent has been given it.
    fn pending(&self, plan: &Plan) -> Option<RevisionId> {
        let one = plan.assignment(self.desired.assignment()?)?;
        let is_open = matches!(one.state, AssignmentState::Rolling | AssignmentState::Paused);
        one.target.filter(|target| is_open && self.desired.revision() != Some(*target))
    }

    fn is_applied(&self) -> bool {
        self.applied == Some(self.revision)
    }

    /// How likely it is the cause of a failure: it has changed, in a rollout that is not over, which has failed here.
    fn suspicion(&self, plan: &Plan, uid: InstanceUid) -> u8 {
        if self.is_applied() {
            return 0;
        }
        let Some(one) = self.desired.assignment().and_then(|id| plan.assignment(id)) else { return 1 };
        let grant = plan.grant(one.id, uid).filter(|grant| !grant.reverted);
        let is_open = one.target.is_some() && one.target == self.revision;
        let is_changing = is_open || one.state == AssignmentState::Clearing;
        let has_failed = grant.is_some_and(|grant| grant.failure.is_some());
        u8::from(self.revision.is_some() || self.applied.is_some())
            + u8::from(is_changing)
            + u8::from(has_failed)
    }
}

impl Stack {
    /// The stack of an approved agent whose base is `desired`; `None` if it has neither layers nor variables.
    pub(super) fn new(plan: &Plan, agent: Subject<'_>, desired: Desired) -> Option<Self> {
        let (layers, mut base) = (plan.layers(agent.uid, agent.attributes), Part::new(Slot::Config, desired));
        let needs_rendering = |id| plan.revision(id).is_some_and(|known| known.needs_rendering);
        if layers.is_empty() && !base.revision.into_iter().chain(base.pending(plan)).any(needs_rendering) {
            return None;
        }
        if let Desired::Waiting(id) = desired
            && !layers.is_empty()
        {
            // Until its turn comes, it runs the base of a weaker assignment.
            base.revision =
                plan.assignment(id).and_then(|one| plan.shadowed(one, agent.uid, agent.attributes));
        }
        let mut parts = Vec::with_capacity(1 + layers.len());
        parts.push(base);
        parts.extend(layers.into_iter().map(|(slot, desired)| Part::new(slot, desired)));
        let mut stack = Self { parts, outcome: Outcome::Plain };
        stack.resolve(plan, agent);
        Some(stack)
    }

    /// Whether a change of this assignment leaves its part as it is, as the end of a rollout does for released agents.
    pub(super) fn is_current(&self, plan: &Plan, uid: InstanceUid, id: AssignmentId) -> bool {
        self.parts.iter().any(|part| {
            part.desired.assignment() == Some(id)
                && part.desired == plan.desired(part.slot, uid, Some(id))
                && part.refusal.is_none()
                && part.pending(plan).is_none()
        })
    }

    /// A base that agents get as it is.
    pub(super) fn plain(desired: Desired) -> Self {
        Self { parts: vec![Part::new(Slot::Config, desired)], outcome: Outcome::Plain }
    }

    fn resolve(&mut self, plan: &Plan, agent: Subject<'_>) {
        let (is_bridge, facts) = (bridge::is_bridge(agent.attributes), (agent.uid, agent.attributes));
        let unsuitable = |id| plan.revision(id)?.contents.as_ref()?.refusal(is_bridge);
        for part in &mut self.parts {
            part.refusal = part.revision.and_then(unsuitable).map(Into::into);
            part.revision = part.revision.filter(|_| part.refusal.is_none());
        }
        // An offer to a Bridge leaves the resources alone that it does not name.
        if self.base().revision.is_none() && !is_bridge && !self.may_go_without_base(plan, agent) {
            for part in &mut self.parts[1..] {
                (part.revision, part.refusal) = (None, Some(NO_BASE.into()));
            }
        }
        for index in 0..self.parts.len() {
            let part = &self.parts[index];
            if let Some(id) = part.pending(plan).filter(|_| part.refusal.as_deref() != Some(NO_BASE)) {
                let refusal =
                    unsuitable(id).or_else(|| self.render(plan, facts, Some((part.slot, id))).err());
                self.parts[index].refusal = refusal.map(Into::into);
            }
        }
        self.outcome = match self.parts.iter().any(|part| part.revision.is_some()) {
            true => {
                self.render(plan, facts, None).map(Arc::new).map_or_else(Outcome::Withheld, |rendering| {
                    let offer = rendering.offer();
                    Outcome::Rendered(rendering, offer)
                })
            }
            false => self.emptied(plan).map_or(Outcome::Plain, Outcome::Emptied),
        };
    }

    /// Whether an offer of layers alone replaces nothing.
    fn may_go_without_base(&self, plan: &Plan, agent: Subject<'_>) -> bool {
        let is_blank = |hash: &[u8]| plan.is_empty_config(hash) || plan.local_only.hash() == hash;
        match self.base().desired {
            cleared @ Desired::Clear(_) => {
                plan.offer(agent.uid, cleared).is_some_and(|it| is_blank(it.hash()))
            }
            _ => agent.held.is_empty() || is_blank(agent.held) || is_baseless(agent.held),
        }
    }

    /// The offer that takes back the last layer. It lets a Collector run its local files.
    fn emptied(&self, plan: &Plan) -> Option<Arc<ConfigOffer>> {
        let cleared = self.cleared().filter(|part| part.slot.is_layer())?;
        let known = plan.revision(plan.assignment(cleared.desired.assignment()?)?.goal()?)?;
        let is_collector = known.contents.as_ref().is_some_and(|contents| contents.is_collector);
        Some(if is_collector { &plan.local_only } else { &plan.empty }.clone())
    }

    fn cleared(&self) -> Option<&Part> {
        self.parts.iter().find(|part| matches!(part.desired, Desired::Clear(_)) && part.refusal.is_none())
    }

    /// Renders the parts, one of them with another revision if `instead` is given.
    pub(super) fn render(
        &self,
        plan: &Plan,
        (uid, attributes): (InstanceUid, &Attributes),
        instead: Option<(Slot, RevisionId)>,
    ) -> Result<Rendering, String> {
        let revision = |(index, part): (usize, &Part)| {
            let revision = instead.filter(|(slot, _)| *slot == part.slot).map(|(_, id)| id).or(part.revision);
            (index == 0 || revision.is_some()).then_some(revision)
        };
        let composition =
            plan.compositions.get(plan, self.parts.iter().enumerate().filter_map(revision).collect())?;
        composition.render(&plan.secrets, plan.labels(uid), attributes)
    }

    pub(super) fn base(&self) -> &Part {
        &self.parts[0]
    }

    pub(super) fn layers(&self) -> &[Part] {
        &self.parts[1..]
    }

    pub(super) const fn rendering(&self) -> Option<&Arc<Rendering>> {
        if let Outcome::Rendered(rendering, _) = &self.outcome { Some(rendering) } else { None }
    }

    /// What the agent is to be offered.
    pub(super) fn offer<'a>(&'a self, plan: &'a Plan, uid: InstanceUid) -> Option<&'a Arc<ConfigOffer>> {
        match &self.outcome {
            Outcome::Plain => plan.offer(uid, self.base().desired),
            Outcome::Emptied(offer) | Outcome::Rendered(_, offer) => Some(offer),
            Outcome::Withheld(_) => None,
        }
    }

    /// Whether one of its parts is this assignment's.
    pub(super) fn has(&self, id: AssignmentId) -> bool {
        self.parts.iter().any(|part| part.desired.assignment() == Some(id))
    }

    /// The decision that stands for the whole offer: that of the part that changed, if one did.
    pub(super) fn lead(&self) -> Desired {
        let included = self.parts.iter().filter_map(|part| Some((part, part.revision?)));
        match included.max_by_key(|(part, _)| (part.is_blamed, !part.is_applied())) {
            Some((part, _)) if part.desired.revision().is_some() => part.desired,
            Some((_, shadowed)) => Desired::Revision(By::Override, shadowed),
            None if matches!(self.outcome, Outcome::Plain) => self.base().desired,
            None => self.cleared().unwrap_or(self.base()).desired,
        }
    }

    /// The resources that the offer deletes on a Bridge: those that it marks, and those that a part that is being
    /// cleared gave to this Bridge and no other part names.
    pub(super) fn deletions(&self, plan: &Plan) -> BTreeSet<String> {
        let is_clearing = |part: &&Part| {
            let one = part.desired.assignment().and_then(|id| plan.assignment(id));
            one.is_some_and(|one| one.state == AssignmentState::Clearing)
        };
        let had = |part: &Part| plan.revision(part.applied??)?.contents.as_ref();
        let cleared = self.parts.iter().filter(is_clearing).filter_map(had).flat_map(|had| &had.resources);
        let offered = self.rendering().map(|rendering| &rendering.composition.contents);
        let cleared = cleared.filter(|name| offered.is_none_or(|it| !it.resources.contains(*name)));
        cleared.chain(offered.into_iter().flat_map(|it| &it.deletions)).cloned().collect()
    }

    /// Takes over what the session has learnt about the same parts.
    pub(super) fn inherit(&mut self, old: Option<&Self>, is_healthy: bool) {
        for part in &mut self.parts {
            let known = old.and_then(|old| old.parts.iter().find(|one| one.slot == part.slot));
            let same = known.filter(|one| one.desired == part.desired);
            part.applied = known.and_then(|one| one.applied);
            part.was_healthy = same.map_or(is_healthy, |one| one.was_healthy);
            part.told = same.filter(|one| one.refusal == part.refusal).and_then(|one| one.told);
        }
    }

    /// Notes whether the agent has applied the offer, and which parts would be to blame if it failed.
    pub(super) fn observe(&mut self, plan: &Plan, uid: InstanceUid, is_applied: bool) {
        if is_applied {
            self.parts.iter_mut().for_each(|part| part.applied = Some(part.revision));
        }
        let most = self.parts.iter().map(|part| part.suspicion(plan, uid)).max();
        for part in &mut self.parts {
            part.is_blamed = Some(part.suspicion(plan, uid)) == most;
        }
    }

    /// The standing of a part, given that of the whole offer. Another part's failure leaves it undecided.
    pub(super) fn standing(part: &Part, whole: Option<Standing>) -> Option<Standing> {
        match (part.desired, whole) {
            (Desired::Unmanaged | Desired::Waiting(_), _) => None,
            (_, Some(Standing::Failed)) if !part.is_blamed => Some(Standing::Applying),
            // Nothing is offered, so no rollout waits for an answer.
            (_, None) => Some(Standing::Applied),
            _ => whole,
        }
    }

    /// The names of the layers that a failure is charged to; none if the base is among the suspects.
    pub(super) fn culprits(&self, plan: &Plan) -> Option<String> {
        let name = |part: &Part| {
            let goal = plan.assignment(part.desired.assignment()?)?.goal();
            Some(plan.revision(goal?)?.config.as_str())
        };
        let names: Vec<_> = self.layers().iter().filter(|part| part.is_blamed).filter_map(name).collect();
        (!self.base().is_blamed && !names.is_empty()).then(|| names.join(", "))
    }

    /// The state of a layer, given the state, the reason and the standing of the whole offer.
    pub(super) fn tracked(
        part: &Part,
        (state, reason): &(ConfigState, String),
        whole: Option<Standing>,
    ) -> Tracked {
        use ConfigState as S;
        let standing = Self::standing(part, whole);
        let is_done = standing == Some(Standing::Applied);
        let (state, reason) = match (&part.refusal, part.desired) {
            (Some(why), _) => (S::NotConfigurable, &**why),
            _ if *state == S::NotConfigurable => (*state, reason.as_str()),
            (_, Desired::Waiting(_)) => (S::Unmanaged, "not released to this agent"),
            (_, Desired::Clear(_)) if is_done => (S::Unmanaged, "the layer was taken back"),
            _ if is_done || standing == Some(Standing::Failed) => (*state, reason.as_str()),
            _ if part.is_applied() && part.revision.is_some() => (S::InSync, ""),
            _ if *state == S::Failed => (S::Offered, "another part of its configuration has failed"),
            _ => (*state, reason.as_str()),
        };
        let (assignment, revision) = (part.desired.assignment(), part.desired.revision());
        let place = Place { state, assignment, revision, reason: reason.to_owned() };
        Tracked { desired: part.desired, place, standing, was_healthy: part.was_healthy }
    }
}
