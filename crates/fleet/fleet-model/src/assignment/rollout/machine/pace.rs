//! Lets a waiting rollout rest until a released agent changes or a deadline passes. The machine notices every change to
//! its own state, so the caller only has to pass on the agents that may have changed.

use model::time::RunningTime;
use opamp_proto::InstanceUid;

use super::super::released::Released;
use super::super::{Phase, Status, Step};
use super::Rollout;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Pace {
    #[default]
    Changed,
    /// Nothing has changed since every watched agent was observed.
    Scanned,
    /// It waits with this status until then, unless something changes.
    Resting { until: Option<RunningTime>, status: Status },
}

impl Rollout {
    /// Changes a released agent. Other agents are ignored.
    pub(super) fn update(&mut self, uid: InstanceUid, change: impl FnOnce(&mut Released)) {
        let Some(agent) = self.released.get_mut(&uid) else { return };
        let before = (self.pace != Pace::Changed).then(|| agent.clone());
        change(agent);
        if before.is_some_and(|before| before != *agent) {
            self.pace = Pace::Changed;
        }
    }

    /// Records that every watched agent has just been observed. Only then may the rollout rest.
    pub const fn mark_scanned(&mut self) {
        self.pace = Pace::Scanned;
    }

    /// Whether it is enough to observe the agents that may have changed.
    pub fn is_resting(&self, now: RunningTime) -> bool {
        self.resting_status(now).is_some()
    }

    pub(super) fn resting_status(&self, now: RunningTime) -> Option<Status> {
        let Pace::Resting { until, status } = self.pace else { return None };
        until.is_none_or(|until| now < until).then_some(status)
    }

    /// Whether there is no failure to record and no step to take. Visits no agent while the rollout rests.
    pub fn waits(&mut self, now: RunningTime) -> bool {
        if let Some(status) = self.resting_status(now) {
            debug_assert!(self.would_wait_with(status, now), "a resting rollout missed a deadline");
            return true;
        }
        let waits = self.evaluate(now).is_empty() && matches!(self.step(now, 1), Step::Wait(_));
        // Each turn moves a held agent's deadline, and may change the verdict on a symptom.
        let is_restless = |agent: &Released| {
            agent.is_held() || agent.verdict_due(self.gates(), now).is_some_and(|due| due <= now)
        };
        let may_rest = waits && self.pace == Pace::Scanned && !self.released.values().any(is_restless);
        self.pace = if may_rest { self.rest(now) } else { Pace::Changed };
        waits
    }

    fn rest(&self, now: RunningTime) -> Pace {
        let status = self.status(now);
        let soak = if let Some(Phase::Soaking(until)) = status.phase { Some(until) } else { None };
        let verdicts = self.released.values().map(|agent| agent.verdict_due(self.gates(), now));
        let deadlines =
            self.released.values().flat_map(|agent| agent.deadlines(now)).chain(verdicts).chain([soak]);
        Pace::Resting { until: deadlines.flatten().filter(|due| *due > now).min(), status }
    }

    /// The oracle of debug builds: whether a full evaluation agrees with the rest.
    fn would_wait_with(&self, status: Status, now: RunningTime) -> bool {
        let mut awake = Self { pace: Pace::Changed, ..self.clone() };
        awake.waits(now) && awake.status(now) == status && awake.released == self.released
    }
}
