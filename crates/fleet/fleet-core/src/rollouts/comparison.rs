//! Chooses the agents whose counters are compared with what they were, and asks their supervisors to compare the content.

use fleet_model::Assignment;
use fleet_model::assignment::Grant;
use fleet_model::assignment::delivery::{Baseline, Enlistment, Skipped};
use fleet_model::remote_config::COMPARE_CAPABILITY;
use fleet_plan::Plan;
use opamp_proto::wire::CustomMessage;
use server_base::clock;

use super::coverage::expectations;
use super::pairings::changes_config_of;
use crate::opamp::LiveAgent;

/// The comparisons of one stage.
pub(super) struct Comparisons<'p> {
    plan: &'p Plan,
    assignment: &'p Assignment,
    /// `None` if the stage compares nothing.
    enlistment: Option<Enlistment>,
    /// Counters need the long soak, so only one stage compares them, unless a listener closes.
    compares_counters: bool,
    /// Whether the goal has the files of the settled revision, as after `git revert`.
    repeats_settled: bool,
}

impl<'p> Comparisons<'p> {
    /// `known` has the sources that earlier stages compared.
    pub(super) fn new(plan: &'p Plan, assignment: &'p Assignment, known: Vec<u32>) -> Self {
        let soaks = assignment.soaks();
        let is_later = plan.grants(assignment.id).any(|(_, grant)| {
            assignment.target.is_some_and(|target| grant.is_for(target))
                && grant.was_healthy
                && grant.baseline.is_some_and(|baseline| baseline.is_compared)
        });
        let window = if is_later { soaks.later.min(soaks.first / 2) } else { soaks.first / 2 };
        let is_due = !soaks.first.is_zero() && assignment.rollout_strategy.telemetry_gate != Some(false);
        let edit = is_due.then(|| expectations(plan, assignment).edit);
        let enlistment = edit.map(|edit| Enlistment::new(clock::now().0 as u32, window, known, &edit));
        let compares_counters = !is_later || edit.is_some_and(|edit| edit.closes_listener);
        let [settled, goal] =
            [assignment.settled, assignment.goal()].map(|id| plan.revision(id?)?.files.as_ref());
        let repeats_settled = assignment.settled != assignment.goal() && settled.is_some() && settled == goal;
        Self { plan, assignment, enlistment, compares_counters, repeats_settled }
    }

    /// Marks the baseline of an agent that is about to be released.
    pub(super) fn enlist(&mut self, agent: &LiveAgent, mut baseline: Baseline) -> Baseline {
        let Some(enlistment) = self.enlistment.as_mut().filter(|_| !agent.data().is_idle()) else {
            return baseline;
        };
        // A revision whose rollout stopped is no measure: it would hide a fault that both revisions have.
        let grant = self.plan.grant(self.assignment.id, agent.instance_uid());
        let stopped =
            grant.filter(|grant| !grant.reverted && Some(grant.revision) != self.assignment.settled);
        if let Some(Grant { baseline: Some(earlier), .. }) = stopped.filter(|grant| grant.has_open_failure())
        {
            baseline = baseline.with_delivery_of(*earlier);
        }
        let base = stopped.and_then(|grant| grant.baseline?.comparison);
        baseline.is_compared = self.compares_counters && stopped.is_none();
        // This agent runs these files already. Without a restart, no result would come.
        if self.repeats_settled && stopped.is_none() {
            return baseline;
        }
        if !self.assignment.slot.is_config() && !changes_config_of(self.plan, self.assignment, agent) {
            baseline.skipped = Some(Skipped::NoConfiguration);
        } else if stopped.is_some() && base.is_none() {
            baseline.skipped = Some(Skipped::NoBase);
        } else {
            enlistment.ask(&mut baseline, base, |request| {
                let data = agent_config::notes::encode(request).into();
                let message =
                    CustomMessage { capability: COMPARE_CAPABILITY.into(), r#type: "request".into(), data };
                agent.send_custom_message(&message).is_ok()
            });
        }
        baseline
    }
}
