//! Chooses the agents whose data is compared with what it was, and asks some of their supervisors to compare the content.

use fleet_model::Assignment;
use fleet_model::assignment::delivery::{Baseline, CompareRequest};
use fleet_model::remote_config::COMPARE_CAPABILITY;
use fleet_plan::Plan;
use opamp_proto::wire::CustomMessage;
use server_base::clock;

use crate::opamp::LiveAgent;

/// How many supervisors each server asks.
const MAX_SUPERVISORS: usize = 3;

/// The comparisons of one stage.
pub(super) struct Comparisons<'p> {
    plan: &'p Plan,
    assignment: &'p Assignment,
    /// `None` if the stage compares nothing.
    request: Option<CompareRequest>,
    asked: usize,
}

impl<'p> Comparisons<'p> {
    pub(super) fn new(plan: &'p Plan, assignment: &'p Assignment) -> Self {
        let strategy = &assignment.rollout_strategy;
        let soak = assignment.soaks().first;
        let is_done = plan.grants(assignment.id).any(|(_, grant)| {
            assignment.target.is_some_and(|target| grant.is_for(target))
                && grant.was_healthy
                && grant.baseline.is_some_and(|baseline| baseline.is_compared)
        });
        let is_due = !is_done && !soak.is_zero() && strategy.telemetry_gate != Some(false);
        let request = CompareRequest { id: clock::now().0 as u32, seconds: (soak.as_secs() / 2) as u32 };
        Self { plan, assignment, request: is_due.then_some(request), asked: 0 }
    }

    /// Marks the baseline of an agent that is about to be released. One that runs a revision whose rollout stopped is no
    /// measure: it would show nothing of a fault that both revisions have.
    pub(super) fn enlist(&mut self, agent: &LiveAgent, mut baseline: Baseline) -> Baseline {
        let grant = self.plan.grant(self.assignment.id, agent.instance_uid());
        let is_settled =
            grant.is_none_or(|grant| grant.reverted || Some(grant.revision) == self.assignment.settled);
        let Some(request) = self.request else { return baseline };
        if !is_settled || agent.data().is_idle() {
            return baseline;
        }
        baseline.is_compared = true;
        if self.asked < MAX_SUPERVISORS && self.assignment.slot.is_config() {
            let data = agent_config::notes::encode(&request).into();
            let message =
                CustomMessage { capability: COMPARE_CAPABILITY.into(), r#type: "request".into(), data };
            baseline.comparison = agent.send_custom_message(&message).ok().map(|()| request.id);
            self.asked += usize::from(baseline.comparison.is_some());
        }
        baseline
    }
}
