//! Decides a rollout's next step: stop, wait, ask for approval, release a stage or finish.
//!
//! An agent that says goodbye has not failed, but a revision can shut agents down in an orderly way too. So until one
//! agent has run it for the first soak, departures count against it: the rollout stops if at least three have left and
//! their share exceeds a quarter plus twice that of the other agents. If all have left, the next stage is one agent.
//!
//! A settled revision goes to arriving agents without stages, so it must be proven: an agent has passed, and those that
//! are still missing are a small remainder that would fit in one stage.

use model::time::RunningTime;
use opamp_proto::InstanceUid;

use super::super::{Fault, FaultKind, Phase, Status, Step};
use super::Rollout;
use crate::assignment::{ApplyStatus, ApprovalState};

/// Minimum number of graceful disconnects that can implicate a revision.
const MIN_SUSPICIOUS_DEPARTURES: u64 = 3;

fn stop(agent: InstanceUid, kind: FaultKind) -> Step {
    Step::Stop(Fault { kind, agent: Some(agent), text: String::new() })
}

impl Rollout {
    /// Returns the next action. `candidates` is the number of eligible agents not yet released.
    pub fn step(&self, now: RunningTime, candidates: u64) -> Step {
        let status = self.status(now);
        if let Some(step) = self.check_failure_budget(&status, now) {
            return step;
        }
        if let Some(fault) = self.finding_fault() {
            return Step::Stop(fault);
        }
        if let Some(Phase::Applying(due)) = status.phase {
            return Step::Wait(Some(due));
        }
        if let Some(step) = self.check_vanished_batch(now) {
            return step;
        }
        match status.phase {
            Some(Phase::Soaking(until)) => Step::Wait(Some(until)),
            Some(_) => Step::Wait(None),
            None => self.step_after_stage(now, candidates),
        }
    }

    fn check_failure_budget(&self, status: &Status, now: RunningTime) -> Option<Step> {
        // The budget does not apply if every released agent failed.
        let have_all_failed = status.failed > 0 && status.failed == status.released;
        if status.failed <= status.allowed && !have_all_failed {
            return None;
        }
        let gates = self.gates();
        let failed = self.released.iter().filter(|(_, agent)| agent.fault(gates, now).is_some());
        // Name the agent that exceeded the budget, breaking ties deterministically.
        let (uid, agent) = failed.min_by_key(|(uid, agent)| (agent.failure.is_some(), **uid))?;
        Some(stop(*uid, agent.fault(gates, now)?))
    }

    /// An agent that disconnects before responding is skipped after a timeout, and is offered the revision when it
    /// reconnects. If no agent of the last batch applied the revision, the rollout stops, because the revision may have
    /// terminated them.
    fn check_vanished_batch(&self, now: RunningTime) -> Option<Step> {
        let vanished = self.timed_out_disconnects(now);
        let first = *vanished.first()?;
        if self.last_batch_applied() {
            return None;
        }
        let mut agents = vanished.iter().filter_map(|uid| self.released.get(uid));
        if self.gates().waits_indefinitely || agents.any(|agent| agent.may_return(now)) {
            return Some(Step::Wait(None));
        }
        Some(stop(first, FaultKind::Left))
    }

    /// The step once the current stage waits for nothing more.
    fn step_after_stage(&self, now: RunningTime, candidates: u64) -> Step {
        let released = self.released.len() as u64;
        let departed = self.departed_untested(now);
        let have_all_departed = !departed.is_empty() && departed.len() as u64 == released;
        // The revision may be what shuts agents down.
        let is_suspect =
            self.is_mass_departure(departed.len() as u64) || (have_all_departed && candidates == 0);
        if is_suspect && let Some(uid) = departed.first() {
            return stop(*uid, FaultKind::Left);
        }

        let held = || self.released.values().filter(|agent| agent.is_held());
        let awaits_hold = held().any(|agent| agent.disconnected_at.is_none() || now < agent.due());
        // A stage in which no agent was sent the revision has tested nothing.
        let is_untried = held().any(|agent| agent.batch == self.stage) && !self.last_batch_applied();
        if awaits_hold && (candidates == 0 || is_untried) {
            return Step::Wait(None);
        }
        if candidates == 0 {
            return Step::Finish;
        }

        // Agents that replace departed ones are new candidates after every soak, but do not count as fleet growth.
        let joined = candidates.saturating_sub(self.departed());
        let was_last_stage =
            self.gates().soaks && self.drained && !have_all_departed && joined * 10 <= released;
        if was_last_stage && !awaits_hold && self.is_proven(now, u64::MAX, 0) {
            return Step::Finish;
        }
        if self.approval == ApprovalState::NotRequested && self.strategy.needs_approval(self.stage) {
            return Step::AskApproval;
        }
        // The last stage proved nothing, so only one more agent takes the risk.
        if have_all_departed || is_untried {
            return Step::Release(1);
        }
        let fleet = self.fleet_size(candidates);
        let batch = self.batch(fleet);
        if self.strategy.stages().is_empty() && joined <= batch {
            return Step::Release(candidates);
        }
        Step::Release(self.strategy.next_stage(batch, fleet, released, candidates))
    }

    /// Whether the target may be settled, which gives it to all other agents at once: an agent has passed a stage, and
    /// no stage would be skipped. `unreleased` counts the known agents that lack the target, and `absent` those that
    /// recently disconnected without a goodbye, even before the rollout began.
    pub fn is_proven(&self, now: RunningTime, unreleased: u64, absent: u64) -> bool {
        let fleet = self.record.fleet;
        let released = self.released.len() as u64;
        if absent > released {
            return false;
        }
        let missing = fleet.saturating_sub(released).min(unreleased);
        // A few agents that never return must not keep the revision from new ones.
        let is_remainder = missing * 4 <= released
            && self.strategy.next_stage(self.batch(fleet), fleet, released, missing) == missing
            && !self.strategy.needs_approval(self.stage);
        if missing > 0 && !is_remainder {
            return false;
        }
        self.released.values().any(|agent| {
            let is_working = agent.apply_status == ApplyStatus::Applied && agent.healthy != Some(false);
            let has_failed = agent.failure.is_some() || agent.fault(self.gates(), now).is_some();
            is_working && !has_failed && !agent.departed_within(self.soaks.first)
        })
    }

    /// Returns the agents that disconnected gracefully during their soak while the revision was untested, sorted.
    pub fn departed_untested(&self, now: RunningTime) -> Vec<InstanceUid> {
        if !self.gates().soaks || self.is_tested(now) {
            return Vec::new();
        }
        let mut early = self.matching(|agent| agent.departed_within(self.soaks.first));
        early.sort_unstable();
        early
    }

    /// Whether departures far exceed the background churn, which suggests that the revision shuts agents down.
    fn is_mass_departure(&self, departed: u64) -> bool {
        let released = self.released.len() as u64;
        let background_rate =
            self.others_departed as f64 / self.record.fleet.saturating_sub(released).max(1) as f64;
        departed >= MIN_SUSPICIOUS_DEPARTURES
            && departed as f64 / released as f64 > 0.25 + 2.0 * background_rate
    }

    /// Whether an agent of the last batch has applied the revision or is exempt.
    fn last_batch_applied(&self) -> bool {
        let last = self.released.values().map(|released| released.batch).max();
        self.released.values().any(|released| Some(released.batch) == last && released.is_settled())
    }
}
