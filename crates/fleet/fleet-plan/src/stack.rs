//! The desired configuration of an agent with layers or variables: its base, its layers in merge order, and the
//! resulting offer. The agent reports on the whole offer, and `Stack` derives a state for each part, so that a failure
//! is attributed to the part that changed. Other agents have no stack.

mod partial;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_config::bridge;
use agent_config::outline::Outline;
use fleet_model::assignment::slot_status::{Coupling, SlotStatus};
use fleet_model::assignment::{ApplyStatus, Desired, DesiredSource};
use fleet_model::{Assignment, AssignmentState, ConfigPlacement, ConfigState, Slot};
use fleet_model::{Reason, ReasonKind};
use model::{AssignmentId, Attributes, RevisionId};
use opamp_proto::InstanceUid;
use opamp_proto::server::ConfigOffer;

use super::Plan;
use super::compose::{Rendering, is_baseless};

const NO_BASE: &str = "it runs a configuration that no rollout provides, and a layer alone would replace it; \
                       assign a base configuration";
const AWAITED_BASE: &str = "the rollout of its base configuration has not reached it";

/// The agent properties that determine its stack.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    pub uid: InstanceUid,
    pub attributes: &'a Attributes,
    /// The config hash that it reports.
    pub applied_hash: &'a [u8],
    /// The outline of what it last applied, if that is known.
    pub running: Option<&'a Arc<Outline>>,
    pub accepts_packages: bool,
}

/// The base or one layer.
#[derive(Debug)]
pub struct Part {
    pub slot: Slot,
    pub desired: Desired,
    /// The revision that this part contributes to the offer.
    pub revision: Option<RevisionId>,
    /// Why the agent cannot accept its revision, or the one being rolled out.
    pub refusal: Option<Box<Reason>>,
    pub coupling: Coupling,
    /// The revision that it contributed to the last applied offer, or `None` if none was applied in this session.
    applied: Option<Option<RevisionId>>,
    /// Whether a failure of the offer is attributed to it.
    is_blamed: bool,
    was_healthy: bool,
    /// The state last reported to the rollout task.
    pub last_reported: Option<(ConfigState, Option<ApplyStatus>)>,
}

/// The result of combining the parts.
#[derive(Debug)]
pub enum Outcome {
    /// No part contributes a revision, so the base's assignment alone determines the offer.
    Plain,
    /// The last layer of an agent without a base is being removed.
    Emptied(Arc<ConfigOffer>),
    Rendered(Arc<Rendering>, Arc<ConfigOffer>),
    /// The agent is offered nothing, for this reason.
    Withheld(Reason),
}

/// An agent's base and layers.
#[derive(Debug)]
pub struct Stack {
    /// The base comes first.
    pub parts: Vec<Part>,
    pub outcome: Outcome,
    /// What the agent runs. If that is unknown, it may run any layer.
    running: Option<Arc<Outline>>,
    /// The slots whose next revision would let a withheld offer be sent.
    pub repairs: Vec<Slot>,
}

impl Part {
    const fn new(slot: Slot, desired: Desired) -> Self {
        let (revision, refusal, applied, last_reported) = (desired.revision(), None, None, None);
        let (coupling, is_blamed, was_healthy) = (Coupling::Free, false, true);
        Self { slot, desired, revision, refusal, coupling, applied, is_blamed, was_healthy, last_reported }
    }

    fn lacks_base(&self) -> bool {
        self.refusal.as_ref().is_some_and(|it| it.cause == ReasonKind::NoBase)
    }

    /// Returns the revision being rolled out, unless the agent already has it.
    fn pending(&self, plan: &Plan) -> Option<RevisionId> {
        let assignment = plan.assignment(self.desired.assignment()?)?;
        assignment.target.filter(|target| assignment.is_open() && self.desired.revision() != Some(*target))
    }

    /// Whether a stage of a rollout released its revision.
    fn is_staged(&self, plan: &Plan) -> bool {
        let assignment = self.desired.assignment().and_then(|id| plan.assignment(id));
        assignment.is_some_and(|it| {
            self.revision.is_some() && it.target == self.revision && it.settled != it.target
        })
    }

    /// Whether it may take along the target of `other`. Stages that had ended before that rollout began may not.
    fn may_carry(&self, plan: &Plan, uid: InstanceUid, other: &Assignment) -> bool {
        let own = self.desired.assignment().and_then(|id| plan.assignment(id).zip(plan.grant(id, uid)));
        self.is_staged(plan)
            && own.is_some_and(|(own, grant)| grant.batch == own.batches || grant.at >= other.rollout_started)
    }

    pub fn is_applied(&self) -> bool {
        self.applied == Some(self.revision)
    }

    /// Scores how likely this part caused a failure. One point each for having changed, being in an open rollout, and
    /// having already failed on this agent.
    fn blame_score(&self, plan: &Plan, uid: InstanceUid) -> u8 {
        if self.is_applied() {
            return 0;
        }
        let Some(assignment) = self.desired.assignment().and_then(|id| plan.assignment(id)) else { return 1 };
        let grant = plan.grant(assignment.id, uid).filter(|grant| !grant.reverted);
        let is_open = assignment.target.is_some() && assignment.target == self.revision;
        let is_changing = is_open || assignment.state == AssignmentState::Clearing;
        let has_failed = grant.is_some_and(|grant| grant.failure.is_some());
        u8::from(self.revision.is_some() || self.applied.is_some())
            + u8::from(is_changing)
            + u8::from(has_failed)
    }
}

/// The key of a composition: the base, even if there is none, and the layers that contribute.
fn key(revisions: &[Option<RevisionId>]) -> Vec<Option<RevisionId>> {
    let contributing = revisions.iter().enumerate().filter(|(index, id)| *index == 0 || id.is_some());
    contributing.map(|(_, id)| *id).collect()
}

/// Whether an agent that reports this hash runs no remote configuration.
fn is_blank(plan: &Plan, hash: &[u8]) -> bool {
    hash.is_empty() || plan.is_empty_config(hash) || plan.local_only.hash() == hash
}

impl Stack {
    /// The stack of an approved agent whose base is `desired`; `None` if it has neither layers nor variables.
    pub fn new(plan: &Plan, agent: Subject<'_>, desired: Desired) -> Option<Self> {
        let (layers, mut base) = (plan.layers(agent.uid, agent.attributes), Part::new(Slot::Config, desired));
        let needs_rendering = |id| plan.revision(id).is_some_and(|loaded| loaded.needs_rendering);
        if layers.is_empty() && !base.revision.into_iter().chain(base.pending(plan)).any(needs_rendering) {
            return None;
        }
        if let Desired::Waiting(id) = desired
            && !layers.is_empty()
        {
            // Until it is released, it runs the base of a lower-priority assignment.
            base.revision =
                plan.assignment(id).and_then(|one| plan.shadowed(one, agent.uid, agent.attributes));
        }
        let mut parts = Vec::with_capacity(1 + layers.len());
        parts.push(base);
        let paired = |desired| plan.paired(desired, (agent.uid, agent.attributes), agent.accepts_packages);
        parts.extend(layers.into_iter().map(|(slot, desired)| Part::new(slot, paired(desired))));
        let running =
            agent.running.cloned().or_else(|| is_blank(plan, agent.applied_hash).then(Arc::default));
        let mut stack = Self { parts, outcome: Outcome::Plain, running, repairs: Vec::new() };
        stack.resolve(plan, agent);
        Some(stack)
    }

    /// Whether a change to this assignment leaves its part unchanged, as the end of a rollout does for released agents.
    pub fn is_current(&self, plan: &Plan, uid: InstanceUid, id: AssignmentId) -> bool {
        self.parts.iter().any(|part| {
            part.desired.assignment() == Some(id)
                && part.desired == plan.desired(part.slot, uid, Some(id))
                && part.refusal.is_none()
                && part.pending(plan).is_none()
                && self.repairs.is_empty()
        })
    }

    /// Returns a stack with only a base that needs no rendering.
    pub fn plain(desired: Desired) -> Self {
        let parts = vec![Part::new(Slot::Config, desired)];
        Self { parts, outcome: Outcome::Plain, running: None, repairs: Vec::new() }
    }

    fn resolve(&mut self, plan: &Plan, agent: Subject<'_>) {
        let (is_bridge, facts) = (bridge::is_bridge(agent.attributes), (agent.uid, agent.attributes));
        let unsuitable = |id| plan.revision(id)?.contents.as_ref()?.rejection_reason(is_bridge);
        for part in &mut self.parts {
            part.refusal = part.revision.and_then(unsuitable).map(|it| Box::new(it.into()));
            part.revision = part.revision.filter(|_| part.refusal.is_none());
        }
        // An offer to a Bridge does not affect resources that it omits.
        if let Some(reason) = self.need_for_base(plan, agent).filter(|_| !is_bridge) {
            for part in &mut self.parts[1..] {
                part.revision = None;
                part.refusal = Some(Box::new(ReasonKind::NoBase.saying(reason)));
            }
        }
        for index in 0..self.parts.len() {
            let part = &self.parts[index];
            if let Some(id) = part.pending(plan).filter(|_| !part.lacks_base()) {
                let mut joint = self.parts.iter().zip(self.revisions(plan, facts, Some((part.slot, id))));
                let other = joint.find(|(it, revision)| it.slot != part.slot && it.revision != *revision);
                let coupling = other.and_then(|(it, _)| it.desired.assignment()).map(Coupling::Carries);
                let refusal = unsuitable(id)
                    .map(Reason::from)
                    .or_else(|| self.render(plan, facts, Some((part.slot, id))).err());
                self.parts[index].refusal = refusal.map(Into::into);
                self.parts[index].coupling = coupling.unwrap_or_default();
            }
        }
        let revisions = self.revisions(plan, facts, None);
        for (part, revision) in self.parts.iter_mut().zip(&revisions).filter(|(it, id)| it.revision != **id) {
            (part.revision, part.coupling) = (*revision, Coupling::Carried);
        }
        if revisions.iter().all(Option::is_none) {
            self.outcome = self.emptied(plan).map_or(Outcome::Plain, Outcome::Emptied);
            return;
        }
        self.outcome = match self.render_available(plan, facts, &revisions) {
            Ok((rendering, omitted)) => {
                for (index, reason) in omitted {
                    let part = &mut self.parts[index];
                    part.revision = None;
                    // A revision that is being rolled out may no longer need the value.
                    if part.pending(plan).is_none() {
                        part.refusal = Some(reason.into());
                    }
                }
                let rendering = Arc::new(rendering);
                Outcome::Rendered(rendering.clone(), rendering.offer())
            }
            Err(reason) => {
                self.repairs = self.find_repairs(plan, facts, &revisions);
                Outcome::Withheld(reason)
            }
        };
    }

    /// Why layers cannot be offered alone: they would replace an existing configuration, or start before their base.
    fn need_for_base(&self, plan: &Plan, agent: Subject<'_>) -> Option<&'static str> {
        let is_idle = self.running.as_ref().is_some_and(|it| it.is_empty());
        let replaces_nothing = match self.base().desired {
            _ if self.base().revision.is_some() => true,
            Desired::Waiting(_) if is_idle && self.base().pending(plan).is_some() => {
                return Some(AWAITED_BASE);
            }
            cleared @ Desired::Clear(_) => {
                plan.offer(agent.uid, cleared).is_some_and(|it| is_blank(plan, it.hash()))
            }
            _ => is_blank(plan, agent.applied_hash) || is_baseless(agent.applied_hash),
        };
        (!replaces_nothing).then_some(NO_BASE)
    }

    /// Returns the offer that removes the last layer. It lets a Collector run its local files.
    fn emptied(&self, plan: &Plan) -> Option<Arc<ConfigOffer>> {
        let cleared = self.cleared().filter(|part| part.slot.is_layer())?;
        let loaded = plan.revision(plan.assignment(cleared.desired.assignment()?)?.goal()?)?;
        let is_collector = loaded.contents.as_ref().is_some_and(|contents| contents.is_collector);
        Some(if is_collector { &plan.local_only } else { &plan.empty }.clone())
    }

    fn cleared(&self) -> Option<&Part> {
        self.parts.iter().find(|part| matches!(part.desired, Desired::Clear(_)) && part.refusal.is_none())
    }

    /// Renders the parts. `replacement` overrides the revision of one slot, which must not be left out.
    pub fn render(
        &self,
        plan: &Plan,
        (uid, attributes): (InstanceUid, &Attributes),
        replacement: Option<(Slot, RevisionId)>,
    ) -> Result<Rendering, Reason> {
        let revisions = self.revisions(plan, (uid, attributes), replacement);
        let (rendering, omitted) = self.render_available(plan, (uid, attributes), &revisions)?;
        let is_replaced = |index: usize| replacement.is_some_and(|(slot, _)| self.parts[index].slot == slot);
        omitted
            .into_iter()
            .find(|(index, _)| is_replaced(*index))
            .map_or(Ok(rendering), |(_, reason)| Err(reason))
    }

    /// The revision of each part. A stage takes along the revisions that other parts are rolling out if it does not fit
    /// their current ones, as when an exporter is renamed in a base and in a layer, or a layer brings a variable.
    fn revisions(
        &self,
        plan: &Plan,
        (uid, attributes): (InstanceUid, &Attributes),
        replacement: Option<(Slot, RevisionId)>,
    ) -> Vec<Option<RevisionId>> {
        let replaced = |part: &Part| replacement.filter(|(slot, _)| *slot == part.slot).map(|(_, id)| id);
        let current: Vec<_> = self.parts.iter().map(|part| replaced(part).or(part.revision)).collect();
        if replacement.is_none() && !self.parts.iter().any(|part| part.is_staged(plan)) {
            return current;
        }
        let upcoming = |part: &Part| {
            let other = plan.assignment(part.desired.assignment()?)?;
            let may_join = other.state != AssignmentState::Paused
                && (replacement.is_some() || self.parts.iter().any(|it| it.may_carry(plan, uid, other)));
            part.pending(plan).filter(|_| (part.refusal.is_none() || part.lacks_base()) && may_join)
        };
        let joint: Vec<_> = self
            .parts
            .iter()
            .map(|part| replaced(part).or_else(|| upcoming(part)).or(part.revision))
            .collect();
        let unresolved = |all: &[_]| {
            let composition = plan.compositions.get(plan, key(all)).ok()?;
            composition.render(&plan.secrets, plan.labels(uid), attributes).ok()?;
            Some(composition.outline.unresolved())
        };
        // A layer that the stage does not test may be left out instead.
        let is_tested = |part: &Part| replaced(part).is_some() || part.is_staged(plan);
        let alone = || {
            let (rendering, omitted) = self.render_available(plan, (uid, attributes), &current).ok()?;
            let is_whole = omitted.iter().all(|(index, _)| !is_tested(&self.parts[*index]));
            is_whole.then(|| rendering.composition.outline.unresolved())
        };
        let fits_better = joint != current
            && unresolved(&joint).is_some_and(|joint| alone().is_none_or(|current| joint < current));
        if fits_better { joint } else { current }
    }

    /// The outline of the offer to an agent that is not a Bridge.
    pub fn outline(&self, plan: &Plan) -> Option<Arc<Outline>> {
        match &self.outcome {
            Outcome::Plain => plan.plain_outline(self.base().desired),
            Outcome::Emptied(_) => Some(Arc::default()),
            Outcome::Rendered(rendering, _) => Some(rendering.outline()),
            Outcome::Withheld(_) => None,
        }
    }

    pub fn base(&self) -> &Part {
        &self.parts[0]
    }

    pub fn layers(&self) -> &[Part] {
        &self.parts[1..]
    }

    pub const fn rendering(&self) -> Option<&Arc<Rendering>> {
        if let Outcome::Rendered(rendering, _) = &self.outcome { Some(rendering) } else { None }
    }

    /// Returns the offer for the agent.
    pub fn offer<'a>(&'a self, plan: &'a Plan, uid: InstanceUid) -> Option<&'a Arc<ConfigOffer>> {
        match &self.outcome {
            Outcome::Plain => plan.offer(uid, self.base().desired),
            Outcome::Emptied(offer) | Outcome::Rendered(_, offer) => Some(offer),
            Outcome::Withheld(_) => None,
        }
    }

    /// Whether any part belongs to this assignment.
    pub fn has(&self, id: AssignmentId) -> bool {
        self.parts.iter().any(|part| part.desired.assignment() == Some(id))
    }

    /// Returns the decision that represents the whole offer: that of the changed part, if any.
    pub fn primary_desired(&self) -> Desired {
        let included = self.parts.iter().filter_map(|part| Some((part, part.revision?)));
        match included.max_by_key(|(part, _)| (part.is_blamed, !part.is_applied())) {
            Some((part, _)) if part.desired.revision().is_some() => part.desired,
            Some((_, shadowed)) => Desired::Revision(DesiredSource::Override, shadowed),
            None if matches!(self.outcome, Outcome::Plain) => self.base().desired,
            None => self.cleared().unwrap_or(self.base()).desired,
        }
    }

    /// Returns the resources that the offer deletes on a Bridge: those marked for deletion, and those from a part being
    /// cleared that no other part lists.
    pub fn deletions(&self, plan: &Plan) -> BTreeSet<String> {
        let is_clearing = |part: &&Part| {
            let assignment = part.desired.assignment().and_then(|id| plan.assignment(id));
            assignment.is_some_and(|assignment| assignment.state == AssignmentState::Clearing)
        };
        let applied_contents = |part: &Part| plan.revision(part.applied??)?.contents.as_ref();
        let cleared = self
            .parts
            .iter()
            .filter(is_clearing)
            .filter_map(applied_contents)
            .flat_map(|applied_contents| &applied_contents.resources);
        let offered = self.rendering().map(|rendering| &rendering.composition.contents);
        let cleared = cleared.filter(|name| offered.is_none_or(|it| !it.resources.contains(*name)));
        cleared.chain(offered.into_iter().flat_map(|it| &it.deletions)).cloned().collect()
    }

    /// Carries over per-part state from the previous stack.
    pub fn inherit(&mut self, old: Option<&Self>, is_healthy: bool) {
        for part in &mut self.parts {
            let previous = old.and_then(|old| old.parts.iter().find(|one| one.slot == part.slot));
            let same = previous.filter(|one| one.desired == part.desired);
            part.applied = previous.and_then(|one| one.applied);
            part.was_healthy = same.map_or(is_healthy, |one| one.was_healthy);
            part.last_reported =
                same.filter(|one| one.refusal == part.refusal).and_then(|one| one.last_reported);
        }
    }

    /// Records whether the agent has applied the offer, and which parts a failure would be attributed to.
    pub fn observe(&mut self, plan: &Plan, uid: InstanceUid, is_applied: bool) {
        if is_applied {
            self.parts.iter_mut().for_each(|part| part.applied = Some(part.revision));
        }
        let max_score = self.parts.iter().map(|part| part.blame_score(plan, uid)).max();
        for part in &mut self.parts {
            part.is_blamed = Some(part.blame_score(plan, uid)) == max_score;
        }
    }

    /// The apply status of a part, given that of the whole offer. Another part's failure leaves it undecided.
    pub fn apply_status(part: &Part, whole: Option<ApplyStatus>) -> Option<ApplyStatus> {
        match (part.desired, whole) {
            (Desired::Unmanaged | Desired::Waiting(_), _) => None,
            (_, Some(ApplyStatus::Failed)) if !part.is_blamed => Some(ApplyStatus::Applying),
            // Nothing is offered, so no rollout waits for a response.
            (_, None) => Some(ApplyStatus::Applied),
            _ => whole,
        }
    }

    /// Returns the names of the layers that a failure is attributed to, or `None` if the base is also blamed.
    pub fn blamed_layers(&self, plan: &Plan) -> Option<String> {
        let name = |part: &Part| {
            let goal = plan.assignment(part.desired.assignment()?)?.goal();
            Some(plan.revision(goal?)?.config.as_str())
        };
        let names: Vec<_> = self.layers().iter().filter(|part| part.is_blamed).filter_map(name).collect();
        (!self.base().is_blamed && !names.is_empty()).then(|| names.join(", "))
    }

    /// The state of a layer, given the state, the reason and the apply status of the whole offer.
    pub fn slot_status(
        part: &Part,
        (state, reason): &(ConfigState, Reason),
        whole: Option<ApplyStatus>,
    ) -> SlotStatus {
        use fleet_model::ConfigState as S;
        let apply_status = Self::apply_status(part, whole);
        let is_done = apply_status == Some(ApplyStatus::Applied);
        let (state, reason) = match (&part.refusal, part.desired) {
            (Some(cause), _) => (S::NotConfigurable, Reason::clone(cause)),
            _ if *state == S::NotConfigurable => (*state, reason.clone()),
            (_, Desired::Waiting(_)) => (S::Unmanaged, "not released to this agent".into()),
            (_, Desired::Revision(..)) if part.revision.is_none() => {
                (S::Unmanaged, "not released to this agent".into())
            }
            (_, Desired::Clear(_)) if is_done => (S::Unmanaged, "the layer was taken back".into()),
            _ if is_done || apply_status == Some(ApplyStatus::Failed) => (*state, reason.clone()),
            _ if part.is_applied() && part.revision.is_some() => (S::InSync, "".into()),
            _ if *state == S::Failed => (S::Offered, "another part of its configuration has failed".into()),
            _ => (*state, reason.clone()),
        };
        let (assignment, revision) = (part.desired.assignment(), part.desired.revision());
        let placement =
            ConfigPlacement { state, assignment, revision, reason: reason.text, cause: reason.cause };
        SlotStatus { desired: part.desired, placement, apply_status, was_healthy: part.was_healthy }
    }
}
