//! The state machine of one rollout.

use std::collections::HashMap;
use std::time::Duration;

use opamp_proto::InstanceUid;

use super::released::{Gates, Incarnation, Released};
use super::{ANSWER_WITHIN, Coverage, Fault, FaultKind, Phase, Status, Step};
use crate::assignment::delivery::{Others, Sample, Update, Verdict};
use crate::assignment::standing::Standing;
use crate::assignment::strategy::{DEFAULT_SOAK, Record};
use crate::assignment::{ApprovalState, Assignment, Grant, Slot, Strategy};
use crate::time::UnixMillis;

/// Fewer goodbyes than this say nothing about a revision.
const EXODUS: u64 = 3;

/// A rollout that is under way.
#[derive(Debug, Clone, Default)]
pub struct Rollout {
    batch_size: u64,
    /// How long agents that left are waited for; `None`: without end, where the whole batch did.
    absence: Option<Duration>,
    strategy: Strategy,
    /// The soak times of the first stage and of later ones.
    soaks: (Duration, Duration),
    /// The last stage that was released.
    stage: u32,
    approval: ApprovalState,
    /// Whether a stage has taken every candidate.
    drained: bool,
    record: Record,
    /// How long the revision may hold data back on purpose.
    hold: Duration,
    /// How many agents that were not released have said goodbye.
    others_departed: u64,
    pub(super) released: HashMap<InstanceUid, Released>,
}

impl Rollout {
    /// A rollout in batches of this size, without soak, that has released nobody. `absence` is how long agents that
    /// left before they answered are waited for; `None`: a batch of which nobody else is left is waited for without end.
    pub fn new(batch_size: u64, absence: Option<Duration>) -> Self {
        Self { batch_size: batch_size.max(1), absence, ..Self::default() }
    }

    /// Takes over the assignment's strategy and stage, which can change at any time.
    pub fn configure(&mut self, assignment: &Assignment) {
        self.strategy.clone_from(&assignment.rollout_strategy);
        if assignment.slot == Slot::Telemetry {
            // Such a rollout may move the metrics elsewhere.
            self.strategy.telemetry_gate = Some(false);
        }
        self.soaks = self.strategy.soaks(assignment.rollout_percent);
        (self.batch_size, self.stage) = (assignment.batch_size, assignment.batches);
        self.approval = assignment.approval;
        self.record = Record::of(assignment).unwrap_or_default();
    }

    /// Tells the telemetry gate how long the revision may hold data back on purpose.
    pub const fn set_hold(&mut self, hold: Duration) {
        self.hold = hold;
    }

    /// How many agents that were not released have said goodbye since the start: the fleet's usual churn.
    pub const fn set_others_departed(&mut self, count: u64) {
        self.others_departed = count;
    }

    /// Whether a released agent that is not connected said goodbye.
    pub fn set_departed(&mut self, uid: InstanceUid, departed: bool) {
        if let Some(released) = self.released.get_mut(&uid) {
            released.departed = departed;
        }
    }

    /// The set of a connected agent's unhealthy components; `None` if it reports no components.
    pub fn check_components(&mut self, uid: InstanceUid, unhealthy: Option<u64>, now: UnixMillis) {
        let soaks = self.gates().soaks;
        let Some(one) = self.released.get_mut(&uid).filter(|one| one.failure.is_none()) else { return };
        let new = unhealthy.unwrap_or(0) & !one.baseline.map_or(0, |baseline| baseline.unhealthy);
        let counts = soaks && one.was_healthy && one.standing == Standing::Applied;
        one.has_components = unhealthy.is_some() && counts;
        one.degraded_since = one.degraded_since.or(Some(now)).filter(|_| counts && new != 0);
    }

    fn departed(&self) -> u64 {
        self.released.values().filter(|one| one.departed).count() as u64
    }

    /// The number of agents that stages are sized for: as at the first stage, unless the fleet has grown by half.
    pub fn fleet(&self, candidates: u64) -> u64 {
        let live = self.released.len() as u64 - self.departed() + candidates;
        if live * 2 <= self.record.fleet * 3 { self.record.fleet } else { live }
    }

    pub(super) fn gates(&self) -> Gates {
        Gates {
            soaks: self.stage > 0 && !self.soaks.0.max(self.soaks.1).is_zero(),
            telemetry: self.strategy.telemetry_gate != Some(false),
            is_patient: self.absence.is_none(),
        }
    }

    /// An agent was released, now or before a restart. It is heard of later.
    pub fn release(&mut self, uid: InstanceUid, grant: &Grant) {
        self.released.insert(uid, Released::new(grant, self.absence.unwrap_or(ANSWER_WITHIN)));
    }

    /// The last stage took every candidate.
    pub const fn drain(&mut self) {
        self.drained = true;
    }

    /// How a released agent fares. About others there is nothing to know.
    pub fn hear(&mut self, uid: InstanceUid, standing: Standing, healthy: Option<bool>) {
        if let Some(released) = self.released.get_mut(&uid) {
            (released.standing, released.healthy) = (standing, healthy);
        }
    }

    /// Whether an agent's standing is only assumed, because it reports no status.
    pub fn assume(&mut self, uid: InstanceUid, assumed: bool) {
        if let Some(released) = self.released.get_mut(&uid) {
            released.assumed = assumed;
        }
    }

    /// Whether a released agent is there, and the gap that it keeps between its messages, if it polls. An agent that
    /// comes back has all its time again; one that polls seldom has three of its gaps.
    pub fn look(&mut self, uid: InstanceUid, is_there: bool, gap: Option<Duration>, now: UnixMillis) {
        let Some(released) = self.released.get_mut(&uid) else { return };
        released.seen |= is_there;
        match (is_there, released.gone) {
            (true, Some(_)) => (released.since, released.gone) = (now, None),
            (false, None) => released.gone = Some(now),
            _ => {}
        }
        if let Some(gap) = gap {
            released.patience = ANSWER_WITHIN.max(gap * 3);
            released.absence = self.absence.unwrap_or(ANSWER_WITHIN).max(gap * 3);
        }
    }

    /// Which run of a connected agent this is.
    pub fn observe(&mut self, uid: InstanceUid, incarnation: Incarnation, now: UnixMillis) {
        if let Some(released) = self.released.get_mut(&uid) {
            released.observe(incarnation, self.soaks.0, now);
        }
    }

    /// Whether the telemetry gate applies to an agent.
    pub fn is_measured(&self, uid: InstanceUid) -> bool {
        self.released.get(&uid).is_some_and(|one| one.is_measured(self.gates()))
    }

    /// A connected agent's samples, oldest first; `None` if it is no longer asked to send its metrics.
    pub fn measure(
        &mut self,
        uid: InstanceUid,
        samples: Option<&[Sample]>,
        others: &Others,
        now: UnixMillis,
    ) {
        let confirm = self.soaks.0.max(self.soaks.1).min(DEFAULT_SOAK);
        let Some(one) = self.released.get_mut(&uid).filter(|one| one.failure.is_none()) else { return };
        let (Some(baseline), Some(applied)) = (one.baseline, one.applied_at) else { return };
        let (applied, hold) = (applied.max(one.since), self.hold);
        let doubted =
            if one.verdict == Verdict::Pending { one.doubted_since.unwrap_or(applied) } else { now };
        let update = Update { released: one.granted, applied, doubted, confirm, hold };
        one.has_metrics = samples.is_some();
        let verdict =
            samples.map_or(Verdict::Delivering, |samples| baseline.judge(samples, update, others, now));
        if (one.verdict, verdict) == (Verdict::Delivering, Verdict::Pending) {
            one.doubted_since = Some(now);
        }
        one.verdict = verdict;
    }

    /// The telemetry gate's verdict on an agent.
    pub fn verdict(&self, uid: InstanceUid) -> Option<Verdict> {
        self.released.get(&uid).map(|one| one.verdict)
    }

    /// An agent reported progress with a download, so its time to answer starts again.
    pub fn progressed(&mut self, uid: InstanceUid, now: UnixMillis) {
        if let Some(released) = self.released.get_mut(&uid) {
            released.since = now;
        }
    }

    /// How long an agent has for its answer.
    pub fn patience(&self, uid: InstanceUid) -> Duration {
        self.released.get(&uid).map_or(ANSWER_WITHIN, |released| released.patience)
    }

    /// An agent that was released is gone for good, or another assignment has it now.
    pub fn forget(&mut self, uid: InstanceUid) {
        self.released.remove(&uid);
    }

    /// Starts the soak time of agents that have applied the revision. Returns the failures that are not recorded yet.
    pub fn evaluate(&mut self, now: UnixMillis) -> Vec<(InstanceUid, FaultKind)> {
        let (gates, mut new) = (self.gates(), Vec::new());
        for (uid, one) in &mut self.released {
            if one.standing == Standing::Applied && one.applied_at.is_none() {
                (one.applied_at, one.stable_since) = (Some(now), Some(now));
            }
            one.unhealthy_since = one.unhealthy_since.or(Some(now)).filter(|_| one.healthy == Some(false));
            new.extend(one.fault(gates, now).filter(|_| one.failure.is_none()).map(|kind| (*uid, kind)));
        }
        new
    }

    /// A failure was stored. It counts against the budget even if the agent recovers.
    pub fn record(&mut self, uid: InstanceUid, kind: FaultKind) {
        if let Some(released) = self.released.get_mut(&uid) {
            released.failure = Some(kind);
        }
    }

    /// An operator goes on in spite of what was seen; the agents that are forgiven.
    pub fn forgive(&mut self, now: UnixMillis) -> Vec<InstanceUid> {
        let gates = self.gates();
        let forgiven = self.matching(|one| one.fault(gates, now).is_some());
        forgiven.iter().for_each(|uid| self.pardon(*uid));
        forgiven
    }

    /// An operator goes on in spite of what this agent does.
    pub fn pardon(&mut self, uid: InstanceUid) {
        if let Some(released) = self.released.get_mut(&uid) {
            released.forgiven = true;
        }
    }

    fn matching(&self, test: impl Fn(&Released) -> bool) -> Vec<InstanceUid> {
        self.released.iter().filter(|(_, one)| test(one)).map(|(uid, _)| *uid).collect()
    }

    /// The agents whose connection matters: all of them if the rollout soaks, else those that have not answered.
    pub fn watched(&self) -> Vec<InstanceUid> {
        let soaks = self.gates().soaks;
        self.matching(|one| !one.forgiven && (soaks || !one.is_settled()))
    }

    /// The agents that left before they answered and were waited for, in an order that does not depend on chance.
    pub fn left(&self, now: UnixMillis) -> Vec<InstanceUid> {
        let mut left = self.matching(|one| one.has_left(self.gates(), now));
        left.sort_unstable();
        left
    }

    /// Whether an agent was released.
    pub fn has(&self, uid: InstanceUid) -> bool {
        self.released.contains_key(&uid)
    }

    /// The counts, and what the current stage waits for.
    pub fn status(&self, now: UnixMillis) -> Status {
        let (gates, released) = (self.gates(), self.released.len() as u64);
        let allowed = self.strategy.budget().allows(released);
        let mut status = Status { released, allowed, phase: self.phase(now), ..Status::default() };
        for one in self.released.values() {
            let is_failed = one.fault(gates, now).is_some();
            status.failed += u64::from(is_failed);
            status.healthy += u64::from(!is_failed && !one.forgiven && one.is_settled());
            status.measured += u64::from(one.is_measured(gates));
            status.coverage.health += u64::from(one.was_healthy && one.healthy.is_some());
            status.coverage.components += u64::from(one.has_components);
            status.coverage.telemetry += u64::from(one.has_metrics);
        }
        status.coverage =
            Coverage { agents: released, validation: self.record.coverage.validation, ..status.coverage };
        status
    }

    /// What to do now. `candidates`: how many agents could be released and are not.
    ///
    /// Who left before it answered is waited for for a while, and then left out: it is offered the revision when it is
    /// back. But where nobody of the last batch has applied the revision, the rollout stops: it may be what ended them.
    pub fn step(&self, now: UnixMillis, candidates: u64) -> Step {
        let (gates, status) = (self.gates(), self.status(now));
        let stop = |(uid, kind)| Step::Stop(Fault { kind, agent: Some(uid), text: String::new() });
        // No budget covers a revision that has worked nowhere.
        if status.failed > status.allowed || (status.failed > 0 && status.failed == status.released) {
            let faults =
                self.released.iter().filter_map(|(uid, one)| Some((one, *uid, one.fault(gates, now)?)));
            // The one that exceeded the budget is named, and which of several does not depend on chance.
            if let Some((_, uid, kind)) = faults.min_by_key(|(one, uid, _)| (one.failure.is_some(), *uid)) {
                return stop((uid, kind));
            }
        }
        if let Some(Phase::Applying(due)) = status.phase {
            return Step::Wait(Some(due));
        }
        let left = self.left(now);
        let may_return = |one: &Released| one.gone.is_some_and(|gone| now < gone.after(one.absence));
        match left.first().filter(|_| !self.last_batch_has_it()) {
            Some(_) if self.absence.is_none() => return Step::Wait(None),
            Some(_) if left.iter().filter_map(|uid| self.released.get(uid)).any(may_return) => {
                return Step::Wait(None);
            }
            Some(uid) => return stop((*uid, FaultKind::Left)),
            None => {}
        }
        match status.phase {
            Some(Phase::Soaking(until)) => return Step::Wait(Some(until)),
            Some(_) => return Step::Wait(None),
            None => {}
        }
        let early = self.departed_untested(now);
        let has_nobody = !early.is_empty() && early.len() as u64 == status.released;
        if let Some(uid) =
            early.first().filter(|_| self.is_exodus(early.len() as u64) || has_nobody && candidates == 0)
        {
            return stop((*uid, FaultKind::Left));
        }
        // Agents that replace departed ones are new candidates after every soak, but no growth of the fleet.
        let joined = candidates.saturating_sub(self.departed());
        if candidates == 0 || (gates.soaks && self.drained && !has_nobody && joined * 10 <= status.released) {
            Step::Finish
        } else if self.approval == ApprovalState::NotAsked && self.strategy.needs_approval(self.stage) {
            Step::AskApproval
        } else if has_nobody {
            Step::Release(1)
        } else if self.strategy.stages().is_empty() && joined <= self.batch_size {
            Step::Release(candidates)
        } else {
            let fleet = self.fleet(candidates);
            Step::Release(self.strategy.next_stage(self.batch_size, fleet, status.released, candidates))
        }
    }

    /// Whether an agent of an earlier stage, to which the gates apply, has run the revision for the long soak.
    fn is_tested(&self, now: UnixMillis) -> bool {
        let has_passed = |one: &Released| !one.forgiven && one.fault(self.gates(), now).is_none();
        self.released.values().any(|one| {
            one.batch < self.stage
                && one.was_healthy
                && one.is_settled()
                && has_passed(one)
                && !one.departed_within(self.soaks.0)
        })
    }

    /// The agents that said goodbye within their soak while the revision was untested, in a stable order.
    pub fn departed_untested(&self, now: UnixMillis) -> Vec<InstanceUid> {
        if !self.gates().soaks || self.is_tested(now) {
            return Vec::new();
        }
        let mut early = self.matching(|one| one.departed_within(self.soaks.0));
        early.sort_unstable();
        early
    }

    /// Whether so many goodbyes are far more than among the other agents: the revision may shut agents down.
    fn is_exodus(&self, departed: u64) -> bool {
        let released = self.released.len() as u64;
        let usual = self.others_departed as f64 / self.record.fleet.saturating_sub(released).max(1) as f64;
        departed >= EXODUS && departed as f64 / released as f64 > 0.25 + 2.0 * usual
    }

    /// What the current stage waits for; `None` once it has passed.
    fn phase(&self, now: UnixMillis) -> Option<Phase> {
        let gates = self.gates();
        let open = || self.released.values().filter(|one| !one.forgiven && one.fault(gates, now).is_none());
        let awaited = open().filter(|one| !one.is_settled() && !one.has_left(gates, now));
        let recovering = open().filter(|one| !one.departed).filter_map(|one| one.recovers_by(now));
        if let Some(due) = awaited.map(Released::due).chain(recovering).min() {
            return Some(Phase::Applying(due));
        }
        match self.approval {
            ApprovalState::Pending if self.strategy.needs_approval(self.stage) => {
                return Some(Phase::AwaitingApproval);
            }
            ApprovalState::NotAsked if gates.soaks => {}
            _ => return None,
        }
        // Until a stage had an agent that the gates apply to, the revision is untested.
        let soak = if self.is_tested(now) { self.soaks.1 } else { self.soaks.0 };
        let stage = open().filter(|one| one.batch == self.stage && one.is_settled());
        let until = stage.map(|one| one.stable_since.unwrap_or(now).after(soak)).max()?;
        if now < until {
            return Some(Phase::Soaking(until));
        }
        // Only doubts from within the soak hold the stage: in a large fleet there is always a newer one.
        let is_doubtful = |one: &Released| match one.gone {
            Some(gone) => gone <= until && !(one.departed && now >= one.due()),
            None if one.degraded_since.is_some_and(|since| since <= until) => true,
            None => {
                one.is_measured(gates)
                    && one.verdict == Verdict::Pending
                    && one.doubted_since.is_none_or(|since| since <= until)
            }
        };
        open().any(|one| one.was_healthy && one.is_settled() && is_doubtful(one)).then_some(Phase::Verifying)
    }

    /// Whether somebody of the last batch has applied the revision, or is not waited for.
    fn last_batch_has_it(&self) -> bool {
        let last = self.released.values().map(|released| released.batch).max();
        self.released.values().any(|released| Some(released.batch) == last && released.is_settled())
    }
}
