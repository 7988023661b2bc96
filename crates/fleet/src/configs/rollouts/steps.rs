//! What the steps of a rollout change, and how they stand in the audit trail and the log.

use model::assignment::delivery::Verdict;
use model::assignment::rollout::{ANSWER_WITHIN, RESTART_LOOP};
use model::assignment::strategy::OnFailure;
use model::assignment::{ApprovalState, Fault, FaultKind};
use model::{Assignment, AssignmentId, AssignmentState, RevisionId, UnixMillis};
use opamp_proto::InstanceUid;
use serde_json::json;
use store::webhooks::{Event, EventKind};
use store::{AssignmentChange, AuditEntry, StoreError};

use super::super::Plan;
use super::super::change::told;
use super::Rollouts;

/// So many of those who left are named.
const NAMED: usize = 5;

impl Rollouts {
    /// Pauses a rollout, or rolls it back.
    pub(super) async fn stop(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        fault: Fault,
        now: UnixMillis,
    ) -> Result<AssignmentChange, StoreError> {
        let left = match fault.kind {
            FaultKind::Left => Some(self.left(assignment, now).await?),
            _ => None,
        };
        let live =
            |uid| Some(self.configs.observe(&self.server, assignment, uid, false)?.tracked?.place.reason);
        let said = left.or_else(|| {
            let uid =
                fault.agent.filter(|_| matches!(fault.kind, FaultKind::Failed | FaultKind::NoAnswer))?;
            self.faults.get(&(uid, assignment.slot)).cloned().or_else(|| live(uid))
        });
        let rollout = self.running.get(&assignment.id).map(|(_, rollout)| rollout);
        let mut text = said.filter(|text| !text.is_empty()).unwrap_or_else(|| match fault.kind {
            FaultKind::HealthLost => "it was healthy and became unhealthy".to_owned(),
            FaultKind::Failed => "it failed to apply the configuration and reported no reason".to_owned(),
            FaultKind::RestartLoop => format!("it restarted {RESTART_LOOP} times after the update"),
            FaultKind::Disconnected => "it disconnected after the update and has not come back".to_owned(),
            FaultKind::Telemetry => {
                match rollout.zip(fault.agent).and_then(|(rollout, uid)| rollout.verdict(uid)) {
                    Some(Verdict::Failing(symptom)) => symptom.describe().to_owned(),
                    _ => "it stopped delivering".to_owned(),
                }
            }
            _ => self.no_answer(assignment.id, fault.agent),
        });
        if let Some(status) = rollout.map(|rollout| rollout.status(now)).filter(|status| status.allowed > 0) {
            let (failed, released, allowed) = (status.failed, status.released, status.allowed);
            text += &format!(
                "; {failed} of {released} released agents failed, with a failure budget of {allowed}"
            );
        }
        // A revision that is already settled has no previous one to return to.
        let revert = assignment.rollout_strategy.on_failure == Some(OnFailure::Rollback)
            && assignment.settled != assignment.target;
        let state = if revert { AssignmentState::RollingBack } else { AssignmentState::Paused };
        let to =
            Assignment { state, pause: Some(Fault { text, ..fault }), updated_at: now, ..assignment.clone() };
        Ok(AssignmentChange { revert, event: event(plan, &to), ..AssignmentChange::of(to) })
    }

    /// Who left, by name.
    async fn left(&self, assignment: &Assignment, now: UnixMillis) -> Result<String, StoreError> {
        let rollout = self.running.get(&assignment.id);
        let left = rollout.map(|(_, rollout)| rollout.left(now)).unwrap_or_default();
        let mut names = Vec::new();
        for uid in left.iter().take(NAMED) {
            let facts = self.store.get_agent(*uid).await?.map(|agent| agent.summary.facts);
            let name = facts.and_then(|facts| [facts.host, facts.name].into_iter().find(|it| !it.is_empty()));
            names.push(name.unwrap_or_else(|| uid.to_string()));
        }
        let more = match left.len().saturating_sub(names.len()) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        Ok(format!(
            "no agent in batch {} applied the configuration; they disconnected before responding: {}{more}",
            assignment.batches,
            names.join(", ")
        ))
    }

    fn no_answer(&self, id: AssignmentId, agent: Option<InstanceUid>) -> String {
        let rollout = self.running.get(&id).map(|(_, rollout)| rollout).zip(agent);
        let patience = rollout.map_or(ANSWER_WITHIN, |(rollout, agent)| rollout.patience(agent));
        format!("it did not respond within {} minutes", patience.as_secs() / 60)
    }
}

/// What webhooks are told about a rollout that has stopped.
pub(super) fn event(plan: &Plan, to: &Assignment) -> Option<Event> {
    let (known, fault) = (plan.revision(to.target?)?, to.pause.as_ref()?);
    let (kind, what) = match to.state {
        AssignmentState::RollingBack => (EventKind::RolloutRolledBack, "rolled back"),
        _ => (EventKind::RolloutPaused, "paused"),
    };
    let (name, revision) = (&known.config, known.number);
    let reason = format!("{}: {}", fault.kind.as_str(), plan.secrets.mask(&fault.text));
    Some(Event {
        kind,
        text: format!("Rollout of {name} revision {revision} {what}: {reason}"),
        data: json!({ "assignment": to.id.to_string(), "name": name, "revision": revision, "reason": reason }),
    })
}

pub(super) fn finish(assignment: &Assignment, target: RevisionId, now: UnixMillis) -> AssignmentChange {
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

/// What the rollout itself does stands in the audit trail too.
pub(super) fn entry(plan: &Plan, change: &AssignmentChange) -> AuditEntry {
    let to = &change.assignment;
    let action = match to.state {
        AssignmentState::Done => "assignment.done",
        AssignmentState::Paused => "assignment.pause",
        AssignmentState::RollingBack => "assignment.rollback",
        AssignmentState::RolledBack => "assignment.rolled-back",
        _ if !change.grant.is_empty() => "assignment.release",
        _ if plan.assignment(to.id).is_some_and(|from| from.approval != to.approval) => {
            "assignment.await-approval"
        }
        _ => "assignment.failure",
    };
    let before = plan.assignment(to.id).map(|from| told(plan, from));
    let mut after = told(plan, to);
    after["released"] = change.grant.len().into();
    if !change.failed.is_empty() {
        let named =
            change.failed.iter().take(NAMED).map(|(uid, kind)| (uid.to_string(), json!(kind.as_str())));
        after["failed"] = change.failed.len().into();
        after["failed_agents"] = named.collect();
    }
    AuditEntry::of_system(to.updated_at, action, format!("assignment/{}", to.id)).with(before, Some(after))
}

pub(super) fn in_words(change: &AssignmentChange) -> String {
    let (assignment, released) = (&change.assignment, change.grant.len());
    match (assignment.state, &assignment.pause) {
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
