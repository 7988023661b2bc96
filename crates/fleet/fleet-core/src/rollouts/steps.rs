//! The changes made by rollout steps, and their audit entries and log messages.

use fleet_model::assignment::delivery::bit;
use fleet_model::assignment::rollout::{APPLY_TIMEOUT, RESTART_LOOP, Status};
use fleet_model::assignment::strategy::VolumeDrop;
use fleet_model::assignment::{ApprovalState, Fault, FaultKind};
use fleet_model::health::unhealthy_components;
use fleet_model::{Assignment, AssignmentState};
use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use model::alert::Owner;
use model::alert::event::{Event, Rollout};
use model::scope::required_labels;
use model::{AssignmentId, RevisionId, RunningTime};
use opamp_proto::wire::{ComponentHealth, Message as _};
use opamp_proto::{InstanceUid, Part};
use serde_json::json;
use store::{AuditEntry, StoreError};

use super::Rollouts;
use crate::assignments::audit_json;
use crate::configs::config_tracker::sanitize_text;

/// Maximum number of agents listed by name in a message or audit entry.
const MAX_NAMED_AGENTS: usize = 5;

impl Rollouts {
    /// Pauses a rollout, or rolls it back.
    pub(super) async fn stop(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        fault: Fault,
        now: RunningTime,
    ) -> Result<AssignmentChange, StoreError> {
        let mut text = match self.fault_detail(plan, assignment, &fault, now).await? {
            Some(detail) if !detail.is_empty() => detail,
            _ => self.describe_fault(assignment.id, &fault),
        };
        let rollout = self.rollout(assignment.id);
        if let Some(Status { failed, released, allowed, .. }) = rollout.map(|rollout| rollout.status(now))
            && allowed > 0
            && failed > 0
        {
            text += &format!(
                "; {failed} of {released} released agents failed, with a failure budget of {allowed}"
            );
        }
        let revert = assignment.rolls_back_for(fault.kind);
        let state = if revert { AssignmentState::RollingBack } else { AssignmentState::Paused };
        let observed_drop = match rollout {
            Some(rollout) if fault.kind == FaultKind::Telemetry => {
                rollout.observed_drop().max(rollout.review().volume_drop())
            }
            _ => VolumeDrop::default(),
        };
        let notice = self.notice(assignment.id, &fault);
        let mut updated =
            Assignment { state, pause: Some(Fault { text, ..fault }), updated_at: now, ..assignment.clone() };
        updated.record_mut().observed_drop = observed_drop;
        let mut event = event(plan, &updated);
        if let Some(event) = &mut event {
            event.notice.line = plan.secrets.mask(&notice);
        }
        Ok(AssignmentChange { revert, event, ..AssignmentChange::of(updated) })
    }

    /// What chat and mail say about a fault: the findings or the symptom, and the changed components. It quotes no error
    /// that a program has written.
    fn notice(&self, id: AssignmentId, fault: &Fault) -> String {
        let rollout = self.rollout(id);
        let cause = match fault.kind {
            FaultKind::Telemetry if fault.text.is_empty() => {
                fault.agent.and_then(|uid| rollout?.delivery_cause(uid))
            }
            FaultKind::Telemetry => Some(fault.text.clone()),
            _ => None,
        };
        let gate = fault.kind.as_str();
        match cause {
            Some(cause) => format!("The {gate} gate stopped it: {}.", sanitize_text(&cause)),
            None => {
                let changed = rollout.map(|rollout| rollout.changed.suffix(None)).unwrap_or_default();
                format!("A gate stopped it: {gate}{changed}.")
            }
        }
    }

    /// What the gate or the agent has said about a fault.
    async fn fault_detail(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        fault: &Fault,
        now: RunningTime,
    ) -> Result<Option<String>, StoreError> {
        if !fault.text.is_empty() {
            return Ok(Some(fault.text.replace(char::is_control, " ")));
        }
        Ok(match fault.kind {
            FaultKind::HealthLost => self.unhealthy_component(plan, assignment, fault.agent).await?,
            FaultKind::Left => Some(self.describe_departures(assignment, now).await?),
            FaultKind::Failed | FaultKind::NoAnswer => {
                fault.agent.and_then(|uid| self.reported_error(assignment, uid))
            }
            _ => None,
        })
    }

    fn reported_error(&self, assignment: &Assignment, uid: InstanceUid) -> Option<String> {
        if let Some(error) = self.faults.get(&(uid, assignment.slot)) {
            return Some(error.clone());
        }
        let agent = self.configs.observe(&self.server, assignment, uid, false)?;
        Some(agent.slot_status?.placement.reason)
    }

    fn describe_fault(&self, id: AssignmentId, fault: &Fault) -> String {
        match fault.kind {
            FaultKind::HealthLost => "it was healthy and became unhealthy".to_owned(),
            FaultKind::Failed => "it failed to apply the configuration and reported no reason".to_owned(),
            FaultKind::RestartLoop => format!("it restarted {RESTART_LOOP} times after the update"),
            FaultKind::Disconnected => "it disconnected after the update and has not come back".to_owned(),
            FaultKind::Telemetry => {
                let reason = fault.agent.and_then(|uid| self.rollout(id)?.delivery_fault(uid));
                sanitize_text(reason.as_deref().unwrap_or("it stopped delivering"))
            }
            _ => self.describe_timeout(id, fault.agent),
        }
    }

    /// Names the component that became unhealthy, if the agent as a whole has not.
    async fn unhealthy_component(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        agent: Option<InstanceUid>,
    ) -> Result<Option<String>, StoreError> {
        let Some(uid) = agent else { return Ok(None) };
        let before = plan
            .grant(assignment.id, uid)
            .and_then(|grant| grant.baseline)
            .map_or(0, |baseline| baseline.unhealthy);
        let stored = self.store.get_agent(uid).await?;
        let health =
            stored.and_then(|agent| ComponentHealth::decode(agent.parts.get(Part::Health)?.clone()).ok());
        let mut paths = health.iter().filter(|root| root.healthy).flat_map(unhealthy_components);
        let path = paths.find(|path| bit(&[path]) & before == 0);
        Ok(path.map(|path| sanitize_text(&format!("its component {path} became unhealthy"))))
    }

    /// Describes the agents that disconnected, by name.
    async fn describe_departures(
        &self,
        assignment: &Assignment,
        now: RunningTime,
    ) -> Result<String, StoreError> {
        let rollout = self.rollout(assignment.id);
        let unanswered = rollout.map(|rollout| rollout.timed_out_disconnects(now)).unwrap_or_default();
        let early = rollout.map(|rollout| rollout.departed_untested(now)).unwrap_or_default();
        if early.len() > unanswered.len() {
            let names = self.name_agents(&early).await?;
            return Ok(format!(
                "the revision may shut agents down; these left soon after the update: {names}"
            ));
        }
        let batch = assignment.batches;
        let names = self.name_agents(&unanswered).await?;
        Ok(format!(
            "no agent in batch {batch} applied the configuration; they disconnected before responding: {names}"
        ))
    }

    async fn name_agents(&self, agents: &[InstanceUid]) -> Result<String, StoreError> {
        let mut names = Vec::new();
        for uid in agents.iter().take(MAX_NAMED_AGENTS) {
            let facts = self.store.get_agent(*uid).await?.map(|agent| agent.summary.facts);
            let name =
                facts.and_then(|facts| [facts.host, facts.name].into_iter().find(|name| !name.is_empty()));
            names.push(name.unwrap_or_else(|| uid.to_string()));
        }
        let more = match agents.len().saturating_sub(names.len()) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        Ok(format!("{}{more}", names.join(", ")))
    }

    fn describe_timeout(&self, id: AssignmentId, agent: Option<InstanceUid>) -> String {
        let rollout = self.rollout(id).zip(agent);
        let timeout = rollout.map_or(APPLY_TIMEOUT, |(rollout, agent)| rollout.response_timeout(agent));
        format!("it did not respond within {} minutes", timeout.as_secs() / 60)
    }
}

/// Builds the event for a rollout that has stopped, or else asks for approval.
pub(super) fn event(plan: &Plan, assignment: &Assignment) -> Option<Event> {
    let loaded = plan.revision(assignment.target?)?;
    let owner = Owner::Assignment(loaded.config.clone(), required_labels(&assignment.selector, false));
    let rollout = Rollout { assignment: assignment.id, name: &loaded.config, revision: loaded.number, owner };
    let Some(fault) = &assignment.pause else { return Some(Event::rollout_awaiting_approval(rollout)) };
    let is_rolled_back = assignment.state == AssignmentState::RollingBack;
    Some(Event::rollout_stopped(
        rollout,
        is_rolled_back,
        fault.kind.as_str(),
        &plan.secrets.mask(&fault.text),
    ))
}

pub(super) fn finish(assignment: &Assignment, target: RevisionId, now: RunningTime) -> AssignmentChange {
    let assignment = Assignment {
        state: AssignmentState::Done,
        settled: Some(target),
        target: None,
        pause: None,
        updated_at: now,
        ..assignment.clone()
    };
    AssignmentChange { settle: true, ..AssignmentChange::of(assignment) }
}

fn is_reopened(plan: &Plan, updated: &Assignment) -> bool {
    plan.assignment(updated.id).is_some_and(|from| from.state == AssignmentState::Done)
}

/// Builds the audit entry for a change made by the rollout itself.
pub(super) fn audit_entry(plan: &Plan, change: &AssignmentChange) -> AuditEntry {
    let updated = &change.assignment;
    let action = match updated.state {
        AssignmentState::Done => "assignment.done",
        AssignmentState::Paused => "assignment.pause",
        AssignmentState::RollingBack => "assignment.rollback",
        AssignmentState::RolledBack => "assignment.rolled-back",
        _ if !change.grant.is_empty() => "assignment.release",
        _ if is_reopened(plan, updated) => "assignment.reopen",
        _ if plan.assignment(updated.id).is_some_and(|from| from.approval != updated.approval) => {
            "assignment.await-approval"
        }
        _ => "assignment.failure",
    };
    let before = plan.assignment(updated.id).map(|from| audit_json(plan, from));
    let mut after = audit_json(plan, updated);
    after["released"] = change.grant.len().into();
    if !change.failed.is_empty() {
        let named = change
            .failed
            .iter()
            .take(MAX_NAMED_AGENTS)
            .map(|(uid, kind)| (uid.to_string(), json!(kind.as_str())));
        after["failed"] = change.failed.len().into();
        after["failed_agents"] = named.collect();
    }
    AuditEntry::system(updated.updated_at, action, format!("assignment/{}", updated.id))
        .with(before, Some(after))
}

pub(super) fn describe(plan: &Plan, change: &AssignmentChange) -> String {
    let assignment = &change.assignment;
    let released = change.grant.len();
    if is_reopened(plan, assignment) {
        return "reopened for agents that have arrived".to_owned();
    }
    match (assignment.state, &assignment.pause) {
        (AssignmentState::Done, _) if !change.settle => {
            "done for the connected agents, but not proven".to_owned()
        }
        (AssignmentState::Rolling, _) if released > 0 => {
            format!("batch {} with {released} agents", assignment.batches)
        }
        (AssignmentState::Rolling, _)
            if change.failed.is_empty() && assignment.approval == ApprovalState::Pending =>
        {
            "awaiting approval".to_owned()
        }
        (AssignmentState::Rolling, _) => format!("{} agents failed, within the budget", change.failed.len()),
        (state @ (AssignmentState::Paused | AssignmentState::RollingBack), Some(fault)) => {
            let agent = fault.agent.map(|uid| format!(" on agent {uid}")).unwrap_or_default();
            format!("{state}, {}{agent}: {}", fault.kind.as_str(), fault.text)
        }
        (state, _) => state.to_string(),
    }
}
