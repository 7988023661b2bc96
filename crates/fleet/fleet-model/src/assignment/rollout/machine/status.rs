//! Counts a rollout's agents, and derives what its current stage waits for.

use model::time::RunningTime;

use super::super::released::Released;
use super::super::{Coverage, Doubt, Phase, Status};
use super::Rollout;
use crate::assignment::ApprovalState;
use crate::assignment::delivery::Verdict;

impl Rollout {
    /// The counts, and what the current stage waits for.
    pub fn status(&self, now: RunningTime) -> Status {
        if let Some(status) = self.resting_status(now) {
            return status;
        }
        let gates = self.gates();
        let checks_delivery = gates.soaks && gates.telemetry && self.expectations.has_pipelines;
        let released = self.released.len() as u64;
        let mut status = Status {
            released,
            allowed: self.strategy.budget().allows(released),
            phase: self.phase(now),
            coverage: Coverage {
                agents: released,
                validation: self.record.coverage.validation,
                ..Coverage::default()
            },
            ..Status::default()
        };
        for agent in self.released.values() {
            let is_failed = agent.fault(gates, now).is_some();
            let has_verdict = agent.is_measured(gates) && !is_failed;
            let is_unjudged = has_verdict && agent.verdict == Verdict::NotJudged;
            status.failed += u64::from(is_failed);
            status.healthy += u64::from(!is_failed && !agent.forgiven && agent.is_settled());
            status.measured += u64::from(agent.is_measured(gates));
            let has_health = agent.was_healthy && agent.healthy.is_some();
            let never_answered = agent.owes_response() && agent.disconnected_at.is_some();
            status.coverage.health += u64::from(has_health && !never_answered);
            status.coverage.components += u64::from(agent.has_components);
            status.coverage.telemetry += u64::from(agent.has_metrics && !is_unjudged);
            status.coverage.unjudged += u64::from(is_unjudged);
            status.coverage.unseen += u64::from(checks_delivery && !is_failed && agent.is_unseen(gates));
            if has_verdict && status.phase == Some(Phase::Verifying) {
                match agent.verdict {
                    Verdict::Outage => status.doubt = Some(Doubt::Outage),
                    Verdict::AwaitingTraffic if status.doubt.is_none() => status.doubt = Some(Doubt::Traffic),
                    _ => {}
                }
            }
        }
        status
    }

    /// What the current stage waits for; `None` once it has passed.
    fn phase(&self, now: RunningTime) -> Option<Phase> {
        if let Some(due) = self.next_response_deadline(now) {
            return Some(Phase::Applying(due));
        }
        if self.approval == ApprovalState::Pending && self.strategy.needs_approval(self.stage) {
            return Some(Phase::AwaitingApproval);
        }
        // Approval is only requested for a stage that has passed.
        if self.approval != ApprovalState::NotRequested {
            return None;
        }
        let soak_end = self.soak_end(now)?;
        if now < soak_end {
            return Some(Phase::Soaking(soak_end));
        }
        let gates = self.gates();
        let is_verifying = self.passing_agents(now).any(|agent| agent.is_unverified(gates, soak_end, now));
        is_verifying.then_some(Phase::Verifying)
    }

    fn passing_agents(&self, now: RunningTime) -> impl Iterator<Item = &Released> {
        let gates = self.gates();
        self.released.values().filter(move |agent| agent.is_passing(gates, now))
    }

    /// The earliest time by which an agent must respond or be healthy again.
    fn next_response_deadline(&self, now: RunningTime) -> Option<RunningTime> {
        let gates = self.gates();
        let awaited =
            self.passing_agents(now).filter(|agent| agent.owes_response() && !agent.has_left(gates, now));
        let remaining = self.passing_agents(now).filter(|agent| !agent.departed);
        let recoveries = remaining.filter_map(|agent| agent.recovers_by(now));
        awaited.map(Released::due).chain(recoveries).min()
    }

    /// When the last agent of the current stage has soaked; `None` if none soaks.
    fn soak_end(&self, now: RunningTime) -> Option<RunningTime> {
        if !self.gates().soaks {
            return None;
        }
        // Until a stage had an agent that the gates apply to, the revision is untested.
        let soak = if self.is_tested(now) { self.soaks.later } else { self.soaks.first };
        let soaking =
            self.passing_agents(now).filter(|agent| agent.batch == self.stage && agent.is_settled());
        soaking.map(|agent| agent.stable_since.unwrap_or(now).after(soak)).max()
    }

    /// Whether an agent of an earlier stage, to which the gates apply, has run the revision for the long soak.
    pub(super) fn is_tested(&self, now: RunningTime) -> bool {
        let mut earlier =
            self.released.values().filter(|agent| agent.batch < self.stage && agent.was_healthy);
        earlier.any(|agent| {
            agent.is_settled()
                && agent.is_passing(self.gates(), now)
                && !agent.departed_within(self.soaks.first)
        })
    }
}
