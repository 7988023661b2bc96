//! The state of one rollout, and the inputs that change it. `status` derives what its stage waits for, and `step` what
//! happens next.

mod pace;
mod review;
mod status;
mod step;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use model::time::RunningTime;
use opamp_proto::InstanceUid;
use pace::Pace;

use super::released::{Gates, Incarnation, Released};
use super::{APPLY_TIMEOUT, FaultKind, batch_size};
use crate::assignment::delivery::{
    Baseline, ChangedComponents, Expectations, Reading, Update, Verdict, Witnesses,
};
use crate::assignment::strategy::{DEFAULT_SOAK, RolloutRecord, Soaks, VolumeDrop};
use crate::assignment::{ApplyStatus, ApprovalState, Assignment, Grant, Slot, Strategy};
use crate::finding::Finding;

/// A rollout in progress.
#[derive(Debug, Clone, Default)]
pub struct Rollout {
    batch_size: u64,
    /// The batch size as a percentage, for a fleet that grows; 0 if the size is fixed.
    percent: u8,
    /// How long to wait for disconnected agents. `None` waits indefinitely if the whole batch disconnected.
    absence_timeout: Option<Duration>,
    strategy: Strategy,
    soaks: Soaks,
    /// The last stage that was released.
    stage: u32,
    approval: ApprovalState,
    /// Whether a stage has taken every candidate.
    drained: bool,
    record: RolloutRecord,
    expectations: Expectations,
    /// What the revision changes, which findings and faults name.
    pub changed: ChangedComponents,
    /// Number of unreleased agents that disconnected gracefully.
    others_departed: u64,
    pub(super) released: HashMap<InstanceUid, Released>,
    /// Baselines that have changed since their grants. The caller stores and clears them, because a new state machine
    /// would take an exporter that failed in an outage for one with a fault of its own.
    pub revised_baselines: HashMap<InstanceUid, Baseline>,
    /// The findings of the compared agents at the last scan, each with one agent that has it.
    findings: Vec<(Finding, InstanceUid)>,
    /// The sporadic streams of each stage's agents.
    sporadic: BTreeMap<u32, u64>,
    pace: Pace,
}

impl Rollout {
    /// Creates a rollout with no soak and no released agents. `absence_timeout` is how long to wait for agents that
    /// disconnect before responding; `None` waits indefinitely if the whole batch did.
    pub fn new(batch_size: u64, absence_timeout: Option<Duration>) -> Self {
        Self { batch_size: batch_size.max(1), absence_timeout, ..Self::default() }
    }

    /// Copies the assignment's strategy and stage, which can change at any time.
    pub fn configure(&mut self, assignment: &Assignment) {
        let before = self.settings();
        self.strategy.clone_from(&assignment.rollout_strategy);
        if assignment.slot == Slot::Telemetry {
            // Such a rollout may move the metrics elsewhere.
            self.strategy.telemetry_gate = Some(false);
        }
        self.soaks = self.strategy.soaks(assignment.rollout_percent);
        self.stage = assignment.batches;
        self.approval = assignment.approval;
        self.record = RolloutRecord::of(assignment).unwrap_or_default();
        // The stored size counts the agents that a catch-up leaves alone.
        self.batch_size = if self.record.is_catch_up { 1 } else { assignment.batch_size };
        self.percent = if assignment.has_implicit_grants() { 0 } else { assignment.rollout_percent };
        if self.settings() != before {
            self.pace = Pace::Changed;
        }
    }

    fn settings(&self) -> impl PartialEq + use<> {
        (
            self.strategy.clone(),
            self.soaks,
            self.stage,
            self.approval,
            self.record,
            self.batch_size,
            self.percent,
        )
    }

    /// Sets what the telemetry gate expects of the revision.
    pub const fn set_expectations(&mut self, expectations: Expectations) {
        self.expectations = expectations;
    }

    /// Sets the background churn: the number of unreleased agents that disconnected gracefully since the start.
    pub const fn set_others_departed(&mut self, count: u64) {
        if self.others_departed != count {
            self.others_departed = count;
            self.pace = Pace::Changed;
        }
    }

    /// Sets whether a released agent disconnected gracefully.
    pub fn set_departed(&mut self, uid: InstanceUid, departed: bool) {
        self.update(uid, |released| released.departed = departed);
    }

    /// Records a connected agent's set of unhealthy components; `None` if it reports no components.
    pub fn check_components(&mut self, uid: InstanceUid, unhealthy: Option<u64>, now: RunningTime) {
        let soaks = self.gates().soaks;
        self.update(uid, |agent| {
            if agent.failure.is_some() {
                return;
            }
            let newly_unhealthy =
                unhealthy.unwrap_or(0) & !agent.baseline.as_ref().map_or(0, |baseline| baseline.unhealthy);
            let is_checked = soaks && agent.was_healthy && agent.apply_status == ApplyStatus::Applied;
            agent.has_components = unhealthy.is_some() && is_checked;
            if is_checked && newly_unhealthy != 0 {
                agent.degraded_since.get_or_insert(now);
            } else {
                agent.degraded_since = None;
            }
        });
    }

    fn departed(&self) -> u64 {
        self.released.values().filter(|agent| agent.departed).count() as u64
    }

    /// The number of agents that stages are sized for: as at the first stage, unless the fleet has grown by half.
    pub fn fleet_size(&self, candidates: u64) -> u64 {
        let live = self.released.len() as u64 - self.departed() + candidates;
        if live * 2 <= self.record.fleet * 3 { self.record.fleet } else { live }
    }

    /// The batch size, which grows with the fleet.
    fn batch(&self, fleet: u64) -> u64 {
        if self.percent == 0 { self.batch_size } else { self.batch_size.max(batch_size(fleet, self.percent)) }
    }

    pub(super) fn gates(&self) -> Gates {
        Gates {
            soaks: self.stage > 0 && !self.soaks.longest().is_zero(),
            telemetry: self.strategy.telemetry_gate != Some(false),
            waits_indefinitely: self.absence_timeout.is_none(),
        }
    }

    /// Makes room for a stage, so that its agents are not moved each time that the table grows.
    pub fn reserve(&mut self, agents: usize) {
        self.released.reserve(agents);
    }

    /// Adds an agent released now or before a restart. Its status is reported separately.
    pub fn release(&mut self, uid: InstanceUid, grant: &Grant) {
        let mut agent = Released::new(grant, self.absence_timeout.unwrap_or(APPLY_TIMEOUT));
        agent.forgiven |= (1..=self.record.closed_stage).contains(&grant.batch);
        *self.sporadic.entry(grant.batch).or_default() |=
            grant.baseline.map_or(0, |baseline| baseline.sporadic());
        self.released.insert(uid, agent);
        self.pace = Pace::Changed;
    }

    /// Marks that the last stage took every candidate.
    pub const fn drain(&mut self) {
        self.drained = true;
        self.pace = Pace::Changed;
    }

    /// Updates a released agent's status. Other agents are ignored.
    pub fn update_status(&mut self, uid: InstanceUid, apply_status: ApplyStatus, healthy: Option<bool>) {
        self.update(uid, |released| {
            released.apply_status = apply_status;
            released.healthy = healthy;
        });
    }

    /// Sets whether an agent's status is assumed because it reports none.
    pub fn set_assumed(&mut self, uid: InstanceUid, assumed: bool) {
        self.update(uid, |released| released.assumed = assumed);
    }

    /// Updates a released agent's connection state and, if it polls, its poll interval. Reconnecting restarts its
    /// timeout. Timeouts are at least three poll intervals.
    pub fn update_presence(
        &mut self,
        uid: InstanceUid,
        is_connected: bool,
        poll_interval: Option<Duration>,
        now: RunningTime,
    ) {
        let absence_timeout = self.absence_timeout.unwrap_or(APPLY_TIMEOUT);
        self.update(uid, |released| {
            released.was_connected |= is_connected;
            if !is_connected {
                released.disconnected_at.get_or_insert(now);
            } else if released.disconnected_at.take().is_some() {
                released.since = now;
            }
            if let Some(poll_interval) = poll_interval {
                released.response_timeout = APPLY_TIMEOUT.max(poll_interval * 3);
                released.absence_timeout = absence_timeout.max(poll_interval * 3);
            }
        });
    }

    /// Records a connected agent's incarnation, to detect restarts.
    pub fn observe(&mut self, uid: InstanceUid, incarnation: Incarnation, now: RunningTime) {
        let soak = self.soaks.first;
        self.update(uid, |released| released.observe(incarnation, soak, now));
    }

    /// Whether the telemetry gate applies to an agent.
    pub fn is_measured(&self, uid: InstanceUid) -> bool {
        self.released.get(&uid).is_some_and(|agent| agent.is_measured(self.gates()))
    }

    /// Takes a connected agent's latest own metrics, if any have arrived. `is_collected` is whether they are still
    /// requested. [`Self::judge_delivery`] follows once every agent is measured, unless the rollout still rests.
    pub fn measure(
        &mut self,
        uid: InstanceUid,
        is_collected: bool,
        reading: Option<&Reading>,
        now: RunningTime,
    ) {
        let gates = self.gates();
        let accepted_drop = self.expected_drop(uid);
        let Some(agent) = self.released.get_mut(&uid).filter(|agent| agent.failure.is_none()) else { return };
        if agent.applied_at.is_none()
            && let Some(baseline) = &mut agent.baseline
            && let Some(reading) = reading
            && baseline.note_recoveries(reading)
        {
            self.revised_baselines.insert(uid, **baseline);
        }
        let (Some(baseline), Some(applied)) = (&agent.baseline, agent.applied_at) else { return };
        let update = Update {
            released: agent.granted,
            applied: applied.max(agent.since),
            confirm: self.soaks.longest().min(DEFAULT_SOAK),
            expectations: self.expectations,
            accepted_drop,
            is_in_last_stage: agent.batch == self.stage,
            is_compared: baseline.is_compared && agent.batch == self.stage,
            awaited: self.sporadic.range(..agent.batch).fold(0, |all, (_, set)| all | set),
        };
        let before = (agent.has_metrics, agent.verdict, agent.trial.comparison().is_some());
        agent.trial.observe(baseline, reading, update, now);
        agent.has_metrics = is_collected;
        if !is_collected {
            agent.set_verdict(Verdict::NotJudged, now);
        }
        if (agent.has_metrics, agent.verdict, agent.trial.comparison().is_some()) != before {
            self.pace = Pace::Changed;
        } else if let Pace::Resting { until, .. } = &mut self.pace {
            *until = [*until, agent.verdict_due(gates, now)].into_iter().flatten().min();
        }
    }

    /// Updates the telemetry gate's verdicts. `unchanged` returns the readings of the assignment's agents that are not
    /// released, and is called only if a released one has a symptom.
    pub fn judge_delivery(&mut self, unchanged: impl FnOnce() -> Vec<Reading>, now: RunningTime) {
        let trials = || self.released.values().filter(|agent| agent.is_judged()).map(|agent| &agent.trial);
        let witnesses = match trials().any(|trial| trial.has_symptom()) {
            true => Witnesses::new(&unchanged(), trials(), now),
            false => Witnesses::default(),
        };
        for (uid, agent) in self.released.iter_mut().filter(|(_, agent)| agent.is_judged()) {
            let verdict = agent.trial.judge(&witnesses, now);
            agent.set_verdict(verdict, now);
            if let Some(baseline) = &mut agent.baseline
                && agent.trial.note_outages(baseline)
            {
                self.revised_baselines.insert(*uid, **baseline);
            }
        }
        self.collect_findings(&witnesses);
    }

    /// Why the telemetry gate fails an agent, if it does.
    pub fn delivery_fault(&self, uid: InstanceUid) -> Option<String> {
        let agent = self.released.get(&uid).filter(|agent| agent.verdict == Verdict::Failing)?;
        Some(agent.trial.reason(&self.changed))
    }

    /// Like [`Self::delivery_fault`], without what the agent has logged.
    pub fn delivery_cause(&self, uid: InstanceUid) -> Option<String> {
        let agent = self.released.get(&uid).filter(|agent| agent.verdict == Verdict::Failing)?;
        Some(agent.trial.cause(&self.changed))
    }

    /// The largest drop in volume among the agents that fail the telemetry gate.
    pub fn observed_drop(&self) -> VolumeDrop {
        let failing =
            self.released.values().filter(|agent| agent.verdict == Verdict::Failing && !agent.forgiven);
        failing.map(|agent| agent.trial.observed_drop()).fold(VolumeDrop::default(), VolumeDrop::max)
    }

    /// Restarts an agent's response timeout after it reports download progress.
    pub fn record_progress(&mut self, uid: InstanceUid, now: RunningTime) {
        self.update(uid, |released| released.since = now);
    }

    /// Returns an agent's response timeout.
    pub fn response_timeout(&self, uid: InstanceUid) -> Duration {
        self.released.get(&uid).map_or(APPLY_TIMEOUT, |released| released.response_timeout)
    }

    /// Removes an agent that was deleted or moved to another assignment.
    pub fn forget(&mut self, uid: InstanceUid) {
        if self.released.remove(&uid).is_some() {
            self.pace = Pace::Changed;
        }
    }

    /// Starts the soak time of agents that have applied the revision. Returns the failures that are not recorded yet.
    pub fn evaluate(&mut self, now: RunningTime) -> Vec<(InstanceUid, FaultKind)> {
        let gates = self.gates();
        let mut failures = Vec::new();
        for (uid, agent) in &mut self.released {
            if agent.apply_status == ApplyStatus::Applied && agent.applied_at.is_none() {
                agent.applied_at = Some(now);
                agent.stable_since = Some(now);
                // It can be measured from here on.
                self.pace = Pace::Changed;
            }
            if agent.is_held() {
                agent.since = now;
            }
            if agent.healthy == Some(false) {
                agent.unhealthy_since.get_or_insert(now);
            } else {
                agent.unhealthy_since = None;
            }
            if agent.failure.is_none()
                && let Some(kind) = agent.fault(gates, now)
            {
                failures.push((*uid, kind));
            }
        }
        // A later rollback must not take the revision for one that worked on them.
        if self.finding_fault().is_some() && failures.is_empty() {
            let mut affected: Vec<_> = self.compared().map(|(uid, _)| *uid).collect();
            affected.extend(self.findings.iter().map(|(_, uid)| *uid));
            affected.sort_unstable();
            affected.dedup();
            affected.retain(|uid| self.released.get(uid).is_some_and(|agent| agent.failure.is_none()));
            failures.extend(affected.into_iter().map(|uid| (uid, FaultKind::Telemetry)));
        }
        failures
    }

    /// Marks a failure as persisted. It counts against the budget even if the agent recovers.
    pub fn record(&mut self, uid: InstanceUid, kind: FaultKind) {
        self.update(uid, |released| released.failure = Some(kind));
    }

    /// Ignores all current failures at an operator's request. Returns the affected agents.
    pub fn ignore_failures(&mut self, now: RunningTime) -> Vec<InstanceUid> {
        let gates = self.gates();
        let ignored = self.matching(|agent| agent.fault(gates, now).is_some());
        ignored.iter().for_each(|uid| self.ignore_agent(*uid));
        ignored
    }

    /// Exempts one agent from the gates at an operator's request.
    pub fn ignore_agent(&mut self, uid: InstanceUid) {
        self.update(uid, |released| released.forgiven = true);
    }

    /// Leaves an agent to the gates of a rollout that has released it since. One that is not known to have tested
    /// this revision, because of a hold, an outage or a restart of the server, must still pass its stage.
    pub fn supersede(&mut self, uid: InstanceUid) {
        let stage = self.stage;
        let gates = self.gates();
        let is_open = self.approval == ApprovalState::NotRequested;
        self.update(uid, |agent| {
            let has_not_applied = agent.applied_at.is_none();
            if has_not_applied && agent.is_held() {
                agent.is_shared = true;
            }
            if is_open && (has_not_applied || agent.is_in_doubt(gates)) {
                agent.is_shared = true;
            }
            if !agent.is_shared || agent.batch < stage {
                agent.forgiven = true;
            }
        });
    }

    fn matching(&self, test: impl Fn(&Released) -> bool) -> Vec<InstanceUid> {
        self.released.iter().filter(|(_, agent)| test(agent)).map(|(uid, _)| *uid).collect()
    }

    /// Returns the agents whose connection matters: all if the rollout soaks, otherwise those that have not responded.
    pub fn watched(&self) -> Vec<InstanceUid> {
        let gates = self.gates();
        self.matching(|agent| agent.is_watched(gates))
    }

    /// Whether an agent is among [`Self::watched`].
    pub fn is_watched(&self, uid: InstanceUid) -> bool {
        self.released.get(&uid).is_some_and(|agent| agent.is_watched(self.gates()))
    }

    /// Returns the agents that disconnected before responding and timed out, sorted.
    pub fn timed_out_disconnects(&self, now: RunningTime) -> Vec<InstanceUid> {
        let mut left = self.matching(|agent| agent.has_left(self.gates(), now));
        left.sort_unstable();
        left
    }

    /// Whether an agent has applied the revision without losing its health. A rollout can finish without one, if it has no
    /// agents or an operator has ignored every failure.
    pub fn has_working_agent(&self) -> bool {
        self.released
            .values()
            .any(|agent| agent.apply_status == ApplyStatus::Applied && !agent.has_lost_health())
    }

    /// Whether an agent was released.
    pub fn has(&self, uid: InstanceUid) -> bool {
        self.released.contains_key(&uid)
    }

    /// Whether a released agent's offer is withheld.
    pub fn is_held(&self, uid: InstanceUid) -> bool {
        self.released.get(&uid).is_some_and(Released::is_held)
    }

    /// Whether a released agent waits for the end of an outage, which has no deadline.
    pub fn awaits_outage(&self, uid: InstanceUid) -> bool {
        let awaits = |agent: &Released| agent.is_measured(self.gates()) && agent.verdict == Verdict::Outage;
        self.released.get(&uid).is_some_and(awaits)
    }
}
